//! The join tokens with which new nodes enter the cluster.

use serde::{Deserialize, Serialize};

use super::members::ClusterMembers;
use super::node::NodeRole;
use super::refusal::Refusal;
use super::state::CommandResult;

/// The maximum number of unexpired join tokens.
pub const MAX_TOKENS: usize = 256;

/// The maximum number of nodes that may join with one token.
pub const MAX_TOKEN_USES: u32 = 64;

/// A join token. Its secret is in the ticket only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// The key for the joining node's proof, which can be derived only from the secret.
    pub verifier: [u8; 32],
    /// The role of a node that joins with the token.
    pub role: NodeRole,
    /// The expiry time, in nanoseconds since the Unix epoch. Compared with entry timestamps.
    pub expires: u64,
    /// The number of nodes that may still join with the token.
    pub uses_left: u32,
}

impl JoinToken {
    /// Returns the role that `token` grants. Fails if the token is unknown, expired at `time`, or used up.
    pub fn check(token: Option<&Self>, time: u64) -> Result<NodeRole, Refusal> {
        match token {
            None => Err(Refusal::UnknownToken),
            Some(token) if token.expires <= time => Err(Refusal::TokenExpired),
            Some(token) if token.uses_left == 0 => Err(Refusal::TokenUsed),
            Some(token) => Ok(token.role),
        }
    }
}

impl ClusterMembers {
    pub(super) fn create_token(&mut self, time: u64, id: u64, token: JoinToken) -> CommandResult {
        if let Some(known) = self.tokens.get(&id) {
            let same = known.verifier == token.verifier;
            return same.then(Vec::new).ok_or(Refusal::TokenExists);
        }
        if token.uses_left == 0 || token.uses_left > MAX_TOKEN_USES {
            return Err(Refusal::BadUses {
                uses: token.uses_left,
            });
        }
        // Used and expired tokens are purged only here, so that a join attempt gets a specific error until then.
        self.tokens.retain(|_, token| token.expires > time);
        if self.tokens.len() >= MAX_TOKENS {
            return Err(Refusal::TooManyTokens);
        }
        self.tokens.insert(id, token);
        Ok(Vec::new())
    }

    pub(super) fn revoke_token(&mut self, id: u64) -> CommandResult {
        self.tokens.remove(&id);
        Ok(Vec::new())
    }
}
