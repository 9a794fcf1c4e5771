//! Requests for the caller's identity and for console sign-in links.

use std::time::Duration;

use http::Method;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Client;
use crate::ClientError;

impl Client {
    /// Returns the principal and permissions of this client's token. Works without a leader.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn whoami(&self) -> Result<WhoAmI, ClientError> {
        self.get("/v1/whoami".into()).await
    }

    /// Creates a single-use sign-in link for the console. The link is valid only on the node that responds.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn console_link(&self, ttl: Option<Duration>) -> Result<ConsoleLink, ClientError> {
        let ttl_seconds = ttl.map(|ttl| ttl.as_secs());
        let wanted = CreateConsoleLink { ttl_seconds };
        self.send_json(Method::POST, "/v1/console/links".into(), &wanted)
            .await
    }
}

/// Response to `GET /v1/whoami`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct WhoAmI {
    /// The name of the user or service that the token identifies.
    pub principal: String,
    /// The token's role.
    pub role: String,
    /// The tenant to which the token is restricted, if any.
    pub tenant: Option<String>,
    /// The fsm to which the token is restricted, if any.
    pub fsm: Option<String>,
    /// The token's id. Absent in a cluster without tokens.
    pub token: Option<String>,
    /// The token's expiry time, in milliseconds since the Unix epoch.
    pub expires_ms: Option<u64>,
    /// The remaining lifetime of the console session, if the request used one.
    pub session_seconds: Option<u64>,
    /// The responding node.
    pub node: u64,
}

/// Body of `POST /v1/console/links`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateConsoleLink {
    /// The lifetime of the session. The default is one hour.
    pub ttl_seconds: Option<u64>,
}

/// Response to `POST /v1/console/links`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ConsoleLink {
    /// The part of the URL after the node's address. Keep the path secret until the link is used.
    pub path: String,
    /// The time until the link expires.
    pub link_seconds: u64,
    /// The lifetime of the session that the link opens.
    pub ttl_seconds: u64,
}
