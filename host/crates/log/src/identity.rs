//! The identity of a store: its format, its random name and the node that it belongs to.

use coracle_proto::NodeId;

use crate::fields::{Fields, Malformed};

/// The identity of a store, written when the store is created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    /// See [`LOG_FORMAT`](crate::LOG_FORMAT).
    pub(crate) format: u32,
    pub(crate) store: [u8; 16],
    pub(crate) node: NodeId,
}

impl Identity {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = self.format.to_le_bytes().to_vec();
        out.extend_from_slice(&self.store);
        out.extend_from_slice(&self.node.0.to_le_bytes());
        out.extend_from_slice(&crc32c::crc32c(&out).to_le_bytes());
        out
    }

    /// Returns the format number if the checksum matches. In every format, the number comes first and the checksum
    /// last.
    pub(crate) fn format_of(bytes: &[u8]) -> Option<u32> {
        let (covered, checksum) = bytes.split_last_chunk()?;
        let checksum_matches = *checksum == crc32c::crc32c(covered).to_le_bytes();
        Fields(covered).u32().ok().filter(|_| checksum_matches)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut fields = Fields(bytes);
        let identity = Self {
            format: fields.u32()?,
            store: fields.array()?,
            node: NodeId(fields.u64()?),
        };
        fields.u32()?;
        fields.end()?;
        match Self::format_of(bytes) {
            Some(_) => Ok(identity),
            None => Err(Malformed("the checksum of the identity does not match")),
        }
    }
}
