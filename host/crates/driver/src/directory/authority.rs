//! Online rotation of the cluster's certificate authority.
//!
//! A certificate works only with peers that trust its authority. All nodes therefore first trust the new authority
//! alongside the old one, then get certificates from it, and finally stop trusting the old one.

use serde::{Deserialize, Serialize};

use super::refusal::Refusal;
use super::state::CommandResult;

/// The maximum size of an authority's PEM certificate.
const MAX_CERTIFICATE_BYTES: usize = 4 << 10;

/// The certificates of the cluster's authorities, in PEM.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Authorities {
    /// The authorities that every node trusts, oldest first. Empty before the first rotation, when each node trusts the
    /// authority that it was started with.
    pub trusted: Vec<String>,
    /// Whether the newest signs certificates of nodes, or still the one before it.
    pub newest_signs: bool,
}

/// An idempotent step of the rotation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuthorityStep {
    /// Trust the authority `new` in addition to the current authority `old`.
    Trust { old: String, new: String },
    /// Sign with the newest authority, once all nodes trust it.
    Sign { new: String },
    /// Trust only the newest authority, once all nodes have certificates from it.
    Finish,
}

impl Authorities {
    /// Returns the authority that signs node certificates.
    pub fn signer(&self) -> Option<&String> {
        match self.newest_signs {
            true => self.trusted.last(),
            false => self.trusted.first(),
        }
    }

    /// Returns true if a rotation is in progress.
    pub fn is_changing(&self) -> bool {
        self.trusted.len() > 1
    }

    pub(super) fn replace(&mut self, step: AuthorityStep) -> CommandResult {
        match step {
            AuthorityStep::Trust { old, new } => {
                if self.is_changing() && self.newest_signs {
                    return Err(Refusal::AuthorityInUse);
                }
                if [&old, &new]
                    .iter()
                    .any(|certificate| certificate.len() > MAX_CERTIFICATE_BYTES)
                {
                    return Err(Refusal::Malformed);
                }
                // A pending authority that has signed nothing can be replaced too, since its key may be lost.
                self.trusted.truncate(1);
                if self.trusted.is_empty() {
                    self.trusted.push(old);
                }
                self.trusted.push(new);
                self.newest_signs = false;
            }
            // Another authority, which not all nodes trust yet, may have replaced `new`.
            AuthorityStep::Sign { new } if self.trusted.last() != Some(&new) => {
                return Err(Refusal::AuthorityUnused);
            }
            AuthorityStep::Sign { .. } => self.newest_signs = true,
            AuthorityStep::Finish if self.newest_signs => {
                let replaced = self.trusted.len().saturating_sub(1);
                self.trusted.drain(..replaced);
            }
            AuthorityStep::Finish => return Err(Refusal::AuthorityUnused),
        }
        Ok(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::super::DirectoryCommand as C;
    use super::super::DirectoryState;
    use super::*;

    fn trust(new: &str) -> AuthorityStep {
        AuthorityStep::Trust {
            old: "first".into(),
            new: new.into(),
        }
    }

    #[test]
    fn nobody_is_trusted_no_more_before_another_has_signed_in_its_place() {
        let mut state = DirectoryState::default();
        let mut step = |step| {
            let done = state.apply(1, 0, C::ReplaceAuthority(step));
            let authorities = &state.authorities;
            let signer = authorities.signer().cloned().unwrap_or_default();
            done.map(|_| (authorities.trusted.join(" "), signer))
        };
        let stands = |trusted: &str, signer: &str| Ok((trusted.to_owned(), signer.to_owned()));
        assert_eq!(step(AuthorityStep::Finish), Err(Refusal::AuthorityUnused));
        assert_eq!(step(trust("lost")), stands("first lost", "first"));
        assert_eq!(step(trust("second")), stands("first second", "first"));
        assert_eq!(step(AuthorityStep::Finish), Err(Refusal::AuthorityUnused));
        let sign = |new: &str| AuthorityStep::Sign { new: new.into() };
        assert_eq!(step(sign("lost")), Err(Refusal::AuthorityUnused));
        for _ in 0..2 {
            assert_eq!(step(sign("second")), stands("first second", "second"));
        }
        assert_eq!(step(trust("third")), Err(Refusal::AuthorityInUse));
        for _ in 0..2 {
            assert_eq!(step(AuthorityStep::Finish), stands("second", "second"));
        }
        assert_eq!(step(trust("third")), stands("second third", "second"));
    }
}
