//! Chunks: content-addressed pieces of states and plugins.

use std::fmt;

use bytes::Bytes;
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use lz4_flex::block;
use ring::digest::{SHA256, digest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::key::SEAL_BYTES;
use crate::{Key, Packing};

/// The maximum size of a chunk. Only a snapshot header can be this large.
pub const MAX_CHUNK_BYTES: usize = 16 << 20;

/// The maximum size of a chunk's file.
pub(crate) const MAX_FILE_BYTES: usize = 1 + MAX_CHUNK_BYTES + SEAL_BYTES;

const UNCOMPRESSED: u8 = 0;
const LZ4: u8 = 1;

/// 32 bytes, written in hex: the name of a chunk, a digest or a public key.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "String", into = "String")]
pub struct Hash(pub [u8; 32]);

impl Hash {
    /// The SHA-256 of these bytes.
    pub fn of(bytes: &[u8]) -> Self {
        Self::from_digest(digest(&SHA256, bytes).as_ref())
    }

    pub(crate) fn from_digest(digest: &[u8]) -> Self {
        Self(digest.try_into().expect("invariant: SHA-256 has 32 bytes"))
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let bytes = HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok()?;
        bytes.try_into().ok().map(Self)
    }
}

impl fmt::Display for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&HEXLOWER.encode(&self.0))
    }
}

impl From<Hash> for String {
    fn from(hash: Hash) -> Self {
        hash.to_string()
    }
}

impl TryFrom<String> for Hash {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::parse(&text).ok_or("expected 64 hex digits")
    }
}

pub(crate) fn name(key: Option<&Key>, contents: &[u8]) -> Hash {
    key.map_or_else(|| Hash::of(contents), |key| key.name(contents))
}

/// Encodes a chunk's file, before encryption.
pub(crate) fn pack(contents: &[u8], packing: Packing) -> Vec<u8> {
    let packed = (packing == Packing::Compress).then(|| block::compress_prepend_size(contents));
    let (method, body) = match &packed {
        Some(packed) if packed.len() < contents.len() => (LZ4, &packed[..]),
        _ => (UNCOMPRESSED, contents),
    };
    let mut file = Vec::with_capacity(1 + body.len() + SEAL_BYTES);
    file.push(method);
    file.extend_from_slice(body);
    file
}

/// Decrypts and decompresses a chunk's file. Returns `None` unless the contents match `id`.
pub(crate) fn unpack(key: Option<&Key>, id: Hash, file: Bytes) -> Option<Bytes> {
    let file = match key {
        Some(key) => key.open(&id.0, &file)?.into(),
        None => file,
    };
    let contents = match file.split_first()? {
        (&UNCOMPRESSED, _) => file.slice(1..),
        (&LZ4, packed) => {
            let sized = block::uncompressed_size(packed).ok();
            let (size, packed) = sized.filter(|(size, _)| *size <= MAX_CHUNK_BYTES)?;
            block::decompress(packed, size).ok()?.into()
        }
        _ => return None,
    };
    (name(key, &contents) == id).then_some(contents)
}
