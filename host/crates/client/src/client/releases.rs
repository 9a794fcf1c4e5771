//! Requests for node releases, cluster features, and enabling authentication.

use http::Method;

use super::methods::percent_encode;
use super::{Call, Client, ClientError};
use crate::releases::{ClusterVersionInfo, EnableTokens, Releases, TokensEnabled};

impl Client {
    /// Returns each node's release and the enabled features. Nodes of version 0.1.0 return `not-found`.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn releases(&self) -> Result<Releases, ClientError> {
        self.get("/v1/releases".into()).await
    }

    /// Enables a feature that upgraded clusters do not enable automatically, such as `timer-order`. Afterwards, nodes
    /// cannot be downgraded to a release without the feature.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn use_feature(&self, name: &str) -> Result<Releases, ClientError> {
        let path = format!("/v1/features/{}", percent_encode(name));
        let call = Call::new(Method::POST, path, self.inner.admin_timeout);
        self.send(&call).await?.json()
    }

    /// Returns the cluster version, and what the adoption of the newest one waits for.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn cluster_version(&self) -> Result<ClusterVersionInfo, ClientError> {
        self.get("/v1/cluster-version".into()).await
    }

    /// Adopts the newest cluster version now. Afterwards, nodes cannot be downgraded.
    ///
    /// # Errors
    ///
    /// `Conflict` if a node is down or runs an earlier release.
    pub async fn adopt_cluster_version(&self) -> Result<ClusterVersionInfo, ClientError> {
        let call = Call::new(
            Method::POST,
            "/v1/cluster-version/adopt".into(),
            self.inner.admin_timeout,
        );
        self.send(&call).await?.json()
    }

    /// Keeps the cluster from adopting the newest version by itself, so that nodes can still be downgraded.
    ///
    /// # Errors
    ///
    /// `Conflict` if the cluster has already adopted the version.
    pub async fn delay_cluster_version(&self) -> Result<ClusterVersionInfo, ClientError> {
        let call = Call::new(
            Method::POST,
            "/v1/cluster-version/delay".into(),
            self.inner.admin_timeout,
        );
        self.send(&call).await?.json()
    }

    /// Permanently enables authentication in a cluster without tokens, with `token` as the first admin token.
    ///
    /// Save the token before calling this method. If the response is lost, retry with a client that uses the token.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn enable_tokens(&self, token: &str) -> Result<TokensEnabled, ClientError> {
        let token = token.to_owned();
        let path = "/v1/access/enable".to_owned();
        self.send_json(Method::POST, path, &EnableTokens { token })
            .await
    }
}
