//! Tokens for clients, and what was done with them.

use http::Method;

use super::send::Call;
use super::{Client, ClientError};
use crate::access::{AccessCreated, AccessList, AccessRevoked, CreateAccess};
use crate::{AuditTrail, Grant};

impl Client {
    /// Makes a token for a client. It may do no more than the token of this one.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn create_access(&self, access: &CreateAccess) -> Result<AccessCreated, ClientError> {
        self.grant(&access.clone().into()).await
    }

    /// Like [`create_access`](Self::create_access), for any role.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. A `monitor` is refused while a node of an earlier release is in the cluster.
    pub async fn grant(&self, grant: &Grant) -> Result<AccessCreated, ClientError> {
        self.send_json(Method::POST, "/v1/access".into(), grant)
            .await
    }

    /// Lists the tokens of clients.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn access(&self) -> Result<AccessList, ClientError> {
        self.get("/v1/access".into()).await
    }

    /// Looks up who has changed what lately, as far as the token of this client allows.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn audit_trail(&self) -> Result<AuditTrail, ClientError> {
        self.get("/v1/audit".into()).await
    }

    /// Revokes a token, and those that were made with it.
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
