//! Requests for access tokens and the audit trail.

use http::Method;

use super::send::Call;
use super::{Client, ClientError};
use crate::access::{AccessCreated, AccessList, AccessRevoked, CreateAccess};
use crate::{AuditTrail, Grant};

impl Client {
    /// Creates an access token, whose permissions cannot exceed those of this client's token.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn create_access(&self, access: &CreateAccess) -> Result<AccessCreated, ClientError> {
        self.grant(&access.clone().into()).await
    }

    /// Creates an access token. Unlike [`create_access`](Self::create_access), supports the `monitor` role.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. The `monitor` role is rejected while any node runs a release that lacks it.
    pub async fn grant(&self, grant: &Grant) -> Result<AccessCreated, ClientError> {
        self.send_json(Method::POST, "/v1/access".into(), grant)
            .await
    }

    /// Lists the access tokens.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn access(&self) -> Result<AccessList, ClientError> {
        self.get("/v1/access".into()).await
    }

    /// Returns the recent audit records that this client's token may read.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn audit_trail(&self) -> Result<AuditTrail, ClientError> {
        self.get("/v1/audit".into()).await
    }

    /// Revokes an access token and all tokens that were created with it.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn revoke_access(&self, id: &str) -> Result<AccessRevoked, ClientError> {
        let path = format!("/v1/access/{id}");
        let call = Call::new(Method::DELETE, path, self.inner.timeout);
        self.send(&call).await?.json()
    }
}
