//! Encodes a snapshot file as a stream, without writing it to the local disk.

use coracle_contract::Digest;
use coracle_driver::{Hasher, Section};
use coracle_proto::{GroupId, LogId};

use crate::snapshot_format::{ChunkHead, Head, MAX_CHUNK_BYTES, TRAILER_BYTES, encode_trailer};

/// A deterministic streaming encoder of snapshot files.
#[derive(Debug)]
pub struct SnapshotStream {
    length: u64,
    hasher: Hasher,
}

impl SnapshotStream {
    /// Appends the beginning of the file to `out`.
    pub fn begin(group: GroupId, last: LogId, header: &[u8], out: &mut Vec<u8>) -> Self {
        let (length, hasher) = (0, Hasher::default());
        let (below, header) = (None, header.to_vec());
        let mut stream = Self { length, hasher };
        stream.put(
            &Head {
                group,
                last,
                below,
                links: Vec::new(),
                header,
            }
            .encode(),
            out,
        );
        stream
    }

    /// Appends bytes of a section; sections in ascending order.
    pub fn add(&mut self, section: Section, bytes: &[u8], out: &mut Vec<u8>) {
        for chunk in bytes.chunks(MAX_CHUNK_BYTES) {
            self.put(&ChunkHead::of(section, chunk).encode(), out);
            self.put(chunk, out);
        }
    }

    /// Appends the trailer and returns the digest.
    pub fn finish(self, out: &mut Vec<u8>) -> Digest {
        let digest = self.hasher.finish();
        out.extend(encode_trailer(self.length + TRAILER_BYTES as u64, &digest));
        digest
    }

    fn put(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        self.hasher.update(bytes);
        self.length += bytes.len() as u64;
        out.extend_from_slice(bytes);
    }
}
