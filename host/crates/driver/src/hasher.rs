//! SHA-256 for the log, the snapshots and the chain.
//!
//! It is that of `ring`, because every byte of the log and of a snapshot goes through it: on a processor without
//! instructions for SHA, that of `sha2` takes nearly twice as long.

use std::fmt;

use coracle_contract::Digest;
use ring::digest::{Context, SHA256};

/// Makes the digest of bytes that come in parts.
#[derive(Clone)]
pub struct Hasher(Context);

impl Hasher {
    /// The digest of these parts, one after the other.
    pub fn digest(parts: &[&[u8]]) -> Digest {
        let mut hasher = Self::default();
        parts.iter().for_each(|part| hasher.update(part));
        hasher.finish()
    }

    /// Takes the next part.
    pub fn update(&mut self, part: impl AsRef<[u8]>) {
        self.0.update(part.as_ref());
    }

    /// The digest of all that it has taken.
    pub fn finish(self) -> Digest {
        let mut digest = Digest([0; 32]);
        digest.0.copy_from_slice(self.0.finish().as_ref());
        digest
    }
}

impl Default for Hasher {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl fmt::Debug for Hasher {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Hasher")
    }
}
