//! The service interface for tenants.

use std::any::Any;
use std::sync::Arc;

use coracle_client::{
    Expected, RestoreTenant, SetSigners, SetTenant, TenantInfo, TenantList, TenantRemoved,
};
use tokio::time::Instant;

use super::service::not_served;
use super::{ApiError, Caller, Future};

/// A guard that charges a connection to a tenant.
pub type Connected = Box<dyn Any + Send + Sync>;

/// The tenants and their quotas.
#[expect(unused_variables, reason = "default methods ignore arguments")]
pub trait TenantService: Send + Sync {
    /// Returns the tenant's relative share of a busy node.
    fn weight(&self, tenant: &str) -> u64 {
        1
    }

    /// Charges a connection to a tenant until the returned guard is dropped.
    ///
    /// # Errors
    /// Fails if the tenant has reached its connection quota.
    fn connect(&self, tenant: &str) -> Result<Connected, ApiError> {
        Ok(Box::new(()))
    }

    /// Replaces a tenant's quotas, creating the tenant if necessary.
    fn set_tenant(
        self: Arc<Self>,
        name: String,
        tenant: SetTenant,
        deadline: Instant,
    ) -> Future<TenantInfo> {
        not_served()
    }

    /// Like `set_tenant`, if the setting has the `expected` value.
    fn set_tenant_if(
        self: Arc<Self>,
        name: String,
        tenant: SetTenant,
        expected: Expected,
        deadline: Instant,
    ) -> Future<TenantInfo> {
        not_served()
    }

    /// Creates a tenant with the identity that it has in a backup.
    fn restore_tenant(
        self: Arc<Self>,
        name: String,
        saved: RestoreTenant,
        deadline: Instant,
    ) -> Future<TenantInfo> {
        not_served()
    }

    /// Sets the signers that a tenant trusts for its plugins.
    fn set_signers(
        self: Arc<Self>,
        name: String,
        signers: SetSigners,
        deadline: Instant,
    ) -> Future<TenantInfo> {
        not_served()
    }

    /// The tenants that the caller may read, sorted by name.
    fn list_tenants(self: Arc<Self>, caller: Caller, deadline: Instant) -> Future<TenantList> {
        not_served()
    }

    /// Returns a tenant by name.
    fn get_tenant(self: Arc<Self>, name: String, deadline: Instant) -> Future<TenantInfo> {
        not_served()
    }

    /// Removes a tenant that has no fsm, with its access tokens.
    fn remove_tenant(self: Arc<Self>, name: String, deadline: Instant) -> Future<TenantRemoved> {
        not_served()
    }
}
