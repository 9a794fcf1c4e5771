//! Decides to which endpoints a client may send its token.

use super::ClientBuilder;
use crate::{ClientError, Endpoint};

/// The context from which a token was loaded.
#[derive(Debug, Clone)]
pub(super) struct TokenSource {
    pub(super) context: String,
    /// The context's endpoints and cached members.
    pub(super) endpoints: Vec<Endpoint>,
}

impl ClientBuilder {
    /// Refuses an endpoint at which the token would be readable on a network, or a saved token would leave its cluster.
    pub(super) fn check_destinations(&self) -> Result<(), ClientError> {
        if self.token.is_none() {
            return Ok(());
        }
        for endpoint in &self.endpoints {
            if !endpoint.is_confidential() {
                return Err(ClientError::Request(format!(
                    "a token is never sent to {endpoint}, because plain HTTP to another machine is not encrypted: use \
                     https:// and the cluster's ca.crt"
                )));
            }
            if let Some(TokenSource { context, endpoints }) = &self.token_source
                && !endpoints.iter().any(|own| own.has_same_address(endpoint))
            {
                return Err(ClientError::Request(format!(
                    "{endpoint} is not a known address of the context {context}, so its token is not sent there: pass \
                     a token, set CORACLE_TOKEN, or use another context"
                )));
            }
        }
        Ok(())
    }
}
