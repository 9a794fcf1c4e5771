//! SHA-256 for the log, snapshots and the outcome chain.
//!
//! Every byte of the log and of snapshots is hashed, so this uses `ring`: without SHA instructions, `sha2` takes nearly
//! twice as long.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence.

use std::fmt;

use coracle_contract::Digest;
use ring::digest::{Context, SHA256};

/// An incremental SHA-256 hasher.
#[derive(Clone)]
pub struct Hasher(Context);

impl Hasher {
    /// Returns the digest of the concatenated `parts`.
    pub fn digest(parts: &[&[u8]]) -> Digest {
        let mut hasher = Self::default();
        parts.iter().for_each(|part| hasher.update(part));
        hasher.finish()
    }

    /// Adds `part` to the input.
    pub fn update(&mut self, part: impl AsRef<[u8]>) {
        self.0.update(part.as_ref());
    }

    /// Returns the digest of all input.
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
