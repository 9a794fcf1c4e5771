//! The secret that all nodes of a cluster are given, and what is derived from it.

use std::fmt;

use ring::{aead, hkdf, hmac};

use crate::access;

/// The minimum length of a secret. Anyone who can reach a node can test guesses offline, so a password is too weak.
const MIN_CHARACTERS: usize = 32;

/// The minimum number of distinct characters. Random hex digits fail this check once in a trillion times.
const MIN_DIFFERENT: usize = 6;

#[derive(Debug, thiserror::Error)]
#[error(
    "the cluster secret must have at least {MIN_CHARACTERS} random characters; generate one with `openssl \
     rand -hex 32`"
)]
pub struct WeakSecret;

#[derive(Clone)]
pub struct ClusterSecret(String);

impl ClusterSecret {
    pub fn new(text: &str) -> Result<Self, WeakSecret> {
        let different: std::collections::BTreeSet<_> = text.chars().collect();
        let will_do = text.chars().count() >= MIN_CHARACTERS && different.len() >= MIN_DIFFERENT;
        will_do.then(|| Self(text.to_owned())).ok_or(WeakSecret)
    }

    /// Derives the first admin token of a cluster founded with this secret.
    pub fn admin_token(&self) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.0.as_bytes());
        let tag = hmac::sign(&key, b"coracle admin 1");
        access::from_bits(
            tag.as_ref()
                .first_chunk()
                .expect("invariant: 16 of 32 bytes"),
        )
    }

    /// Derives a connection's key from both greetings.
    pub(super) fn key(&self, greetings: &[u8]) -> aead::LessSafeKey {
        let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, greetings).extract(self.0.as_bytes());
        let expanded = extracted.expand(&[b"coracle bootstrap 1"], &aead::CHACHA20_POLY1305);
        aead::LessSafeKey::new(
            expanded
                .expect("invariant: the key length is within the HKDF limit")
                .into(),
        )
    }
}

impl fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterSecret(redacted)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_of_a_secret_never_changes() {
        let secret = ClusterSecret::new("0123456789abcdef0123456789abcdef").unwrap();
        assert_eq!(secret.admin_token(), "cra1a601bf17968dc7f72b1204f9a8a9f826");
    }

    #[test]
    fn what_can_be_guessed_is_refused() {
        for weak in ["", "correct horse battery staple", &"ab".repeat(32)] {
            assert!(ClusterSecret::new(weak).is_err(), "{weak}");
        }
    }
}
