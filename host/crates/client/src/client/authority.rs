//! Requests to show and replace the cluster's certificate authority (CA).

use http::Method;

use super::send::Call;
use super::{Client, ClientError};
use crate::authority::{AuthorityInfo, FinishAuthority};

impl Client {
    /// Returns the CA certificates that clients must trust.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn authority(&self) -> Result<AuthorityInfo, ClientError> {
        self.get("/v1/authority".into()).await
    }

    /// Creates a new CA and reissues all node certificates. The old CA stays trusted until
    /// [`finish_authority`](Self::finish_authority) is called.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn replace_authority(&self) -> Result<AuthorityInfo, ClientError> {
        let path = "/v1/authority/replace".to_owned();
        let call = Call::new(Method::POST, path, self.inner.admin_timeout);
        self.send(&call).await?.json()
    }

    /// Completes the replacement of the CA, so that the old CA is no longer trusted.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn finish_authority(
        &self,
        finish: &FinishAuthority,
    ) -> Result<AuthorityInfo, ClientError> {
        let path = "/v1/authority/finish".to_owned();
        self.send_json(Method::POST, path, finish).await
    }
}
