//! Who the caller is, and links to the console.

use std::time::Duration;

use http::Method;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Client;
use crate::ClientError;

impl Client {
    /// Says whom the access token names and what it is good for. Needs no leader.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn whoami(&self) -> Result<WhoAmI, ClientError> {
        self.get("/v1/whoami".into()).await
    }

    /// Makes a link that begins one session of the console. It is good only at the node that answers.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn console_link(&self, ttl: Option<Duration>) -> Result<ConsoleLink, ClientError> {
        let ttl_seconds = ttl.map(|it| it.as_secs());
        let wanted = CreateConsoleLink { ttl_seconds };
        self.send_json(Method::POST, "/v1/console/links".into(), &wanted)
            .await
    }
}

/// Reply to `GET /v1/whoami`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct WhoAmI {
    /// Whom the token names.
    pub principal: String,
    /// Its role.
    pub role: String,
    /// The tenant to which it is confined.
    pub tenant: Option<String>,
    /// The fsm to which it is confined.
    pub fsm: Option<String>,
    /// Its id; none in a cluster without tokens.
    pub token: Option<String>,
    /// When it ends, in milliseconds since 1970.
    pub expires_ms: Option<u64>,
    /// What is left of the console's session, if the request came in one.
    pub session_seconds: Option<u64>,
    /// The node that has answered.
    pub node: u64,
}

/// Body of `POST /v1/console/links`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateConsoleLink {
    /// How long the session lasts; by default an hour.
    pub ttl_seconds: Option<u64>,
}

/// Reply to `POST /v1/console/links`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ConsoleLink {
    /// What follows the node's address in the link. It is a secret until it is used.
    pub path: String,
    /// How soon it must be opened.
    pub link_seconds: u64,
    /// How long the session then lasts.
    pub ttl_seconds: u64,
}
