//! What the HTTP layer asks of a node about tenants.

use std::any::Any;
use std::sync::Arc;

use coracle_client::{RestoreTenant, SetSigners, SetTenant, TenantInfo, TenantList, TenantRemoved};
use tokio::time::Instant;

use super::service::not_served;
use super::{ApiError, Caller, Future};

/// A connection that counts for a tenant.
pub type Connected = Box<dyn Any + Send + Sync>;

/// The tenants and their quotas.
#[expect(unused_variables, reason = "what is not served needs no arguments")]
pub trait TenantService: Send + Sync {
    /// The part of a busy node that this tenant gets, beside those of others.
    fn weight(&self, tenant: &str) -> u64 {
        1
    }

    /// Counts a connection for a tenant, until what is answered is dropped.
    ///
    /// # Errors
    /// If the tenant has as many as it may have.
    fn connect(&self, tenant: &str) -> Result<Connected, ApiError> {
        Ok(Box::new(()))
    }

    /// Gives a tenant quotas instead of those it had; creates it if there is none.
    fn set_tenant(
        self: Arc<Self>,
        name: String,
        tenant: SetTenant,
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

    /// Chooses whose signature a tenant wants on its plugins.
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

    /// One tenant.
    fn get_tenant(self: Arc<Self>, name: String, deadline: Instant) -> Future<TenantInfo> {
        not_served()
    }

    /// Removes a tenant that has no fsm, with its access tokens.
    fn remove_tenant(self: Arc<Self>, name: String, deadline: Instant) -> Future<TenantRemoved> {
        not_served()
    }
}
