//! Requests for tenants, their quotas and their trusted signers.

use http::Method;

use super::send::Call;
use super::{Client, ClientError};
use crate::tenants::{RestoreTenant, SetSigners, SetTenant, TenantInfo, TenantList, TenantRemoved};

impl Client {
    /// Replaces a tenant's quotas, creating the tenant if necessary.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn set_tenant(
        &self,
        name: &str,
        tenant: &SetTenant,
    ) -> Result<TenantInfo, ClientError> {
        self.send_json(Method::PUT, format!("/v1/tenants/{name}"), tenant)
            .await
    }

    /// Creates a tenant without quotas, using the identity recorded in a backup.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. The code is `conflict` if a tenant with another id has the name.
    pub async fn restore_tenant(
        &self,
        name: &str,
        saved: &RestoreTenant,
    ) -> Result<TenantInfo, ClientError> {
        self.send_json(Method::POST, format!("/v1/tenants/{name}/restore"), saved)
            .await
    }

    /// Sets the public keys that a tenant trusts to sign its plugins.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn set_signers(
        &self,
        name: &str,
        signers: &SetSigners,
    ) -> Result<TenantInfo, ClientError> {
        let path = format!("/v1/tenants/{name}/signers");
        self.send_json(Method::PUT, path, signers).await
    }

    /// Looks up one tenant.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn get_tenant(&self, name: &str) -> Result<TenantInfo, ClientError> {
        self.get(format!("/v1/tenants/{name}")).await
    }

    /// Lists the tenants that the token of this client may read.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn list_tenants(&self) -> Result<TenantList, ClientError> {
        self.get("/v1/tenants".into()).await
    }

    /// Removes a tenant and its access tokens. The tenant must have no fsms.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn remove_tenant(&self, name: &str) -> Result<TenantRemoved, ClientError> {
        let path = format!("/v1/tenants/{name}");
        let call = Call::new(Method::DELETE, path, self.inner.timeout);
        self.send(&call).await?.json()
    }
}
