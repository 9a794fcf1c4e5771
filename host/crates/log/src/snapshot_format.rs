//! The format of a snapshot file.
//!
//! ```text
//! head      "coracles" | u32 format | u64 group | u64 term | u64 index
//!           | u32 length | in format 2: below | in format 3: links | header of the fsm | u32 CRC-32C of all that
//! chunk     u8 section | u32 length | u32 CRC-32C of section, length and bytes | bytes
//! trailer   u8 0 | u64 length of the file | SHA-256 of all before the trailer | u32 CRC-32C of the trailer
//! below     u64 term | u64 index | SHA-256 in its trailer
//! links     u8 0, or 1 and below | u32 n | n x (u64 length | u128 XXH3)
//! ```
//!
//! A file of format 2 is a *layer*: it holds the changes since the snapshot that `below` identifies (see
//! [`crate::snapshot_layers`]). A file of format 3 also refers to table files (see [`crate::snapshot_links`]).
//!
//! Numbers are little-endian. `header` is the driver's encoded `SnapshotHeader`, which this crate does not interpret.

use coracle_contract::Digest;
use coracle_driver::{Section, SnapshotError};
use coracle_proto::{GroupId, LogId};

use crate::fields::{Fields, Malformed, put_log_id};

pub(crate) const MAGIC: [u8; 8] = *b"coracles";
const FORMAT: u32 = 1;
const LAYER_FORMAT: u32 = 2;
pub(crate) const LINKED_FORMAT: u32 = 3;

/// The size of the fixed part of the head.
pub(crate) const HEADER_START_BYTES: usize = 8 + 4 + 8 + 16 + 4;

/// The maximum size of the caller's header.
pub(crate) const MAX_HEADER_BYTES: usize = 16 * 1024 * 1024;

/// The size of a chunk header.
pub(crate) const CHUNK_HEADER_BYTES: usize = 1 + 4 + 4;

/// The maximum size of a chunk, which bounds a reader's buffer.
pub(crate) const MAX_CHUNK_BYTES: usize = 64 * 1024;

pub(crate) const TRAILER_BYTES: usize = 1 + 8 + 32 + 4;

const TRAILER_TAG: u8 = 0;

/// The metadata at the start of a snapshot file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) group: GroupId,
    pub(crate) last: LogId,
    /// The last entry and digest of the layer below this file.
    pub(crate) below: Option<(LogId, Digest)>,
    /// The length and checksum of each linked file.
    pub(crate) links: Vec<(u64, u128)>,
    pub(crate) header: Vec<u8>,
}

/// The header of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChunkHead {
    pub(crate) section: Section,
    pub(crate) len: usize,
    checksum: u32,
}

impl Head {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        let (mut format, mut references) = (FORMAT, Vec::new());
        if let Some((last, digest)) = self.below {
            format = LAYER_FORMAT;
            put_log_id(&mut references, last);
            references.extend(digest.0);
        }
        if !self.links.is_empty() {
            format = LINKED_FORMAT;
            references.insert(0, self.below.is_some().into());
            references.extend((self.links.len() as u32).to_le_bytes());
            for (bytes, checksum) in &self.links {
                references.extend(bytes.to_le_bytes());
                references.extend(checksum.to_le_bytes());
            }
        }
        out.extend_from_slice(&format.to_le_bytes());
        out.extend_from_slice(&self.group.0.to_le_bytes());
        put_log_id(&mut out, self.last);
        out.extend_from_slice(&((references.len() + self.header.len()) as u32).to_le_bytes());
        out.extend_from_slice(&references);
        out.extend_from_slice(&self.header);
        out.extend_from_slice(&crc32c::crc32c(&out).to_le_bytes());
        out
    }

    /// Returns the total size of the linked files.
    pub(crate) fn linked_bytes(&self) -> u64 {
        self.links
            .iter()
            .map(|link| link.0)
            .fold(0, u64::saturating_add)
    }

    /// Returns the length of the whole head, including its checksum, given the first [`HEADER_START_BYTES`].
    pub(crate) fn encoded_len(start: &[u8; HEADER_START_BYTES]) -> Result<usize, Malformed> {
        let mut fields = Fields(start);
        if fields.array()? != MAGIC {
            return Err(Malformed("not a snapshot file"));
        }
        if !(FORMAT..=LINKED_FORMAT).contains(&fields.u32()?) {
            return Err(Malformed("this version does not support the file's format"));
        }
        fields.bytes(8 + 16)?;
        let len = fields.u32()? as usize;
        if len > MAX_HEADER_BYTES {
            return Err(Malformed("its header is too long"));
        }
        Ok(HEADER_START_BYTES + len + 4)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let covered = bytes.len().checked_sub(4).map(|len| bytes.split_at(len));
        let (covered, checksum) = covered.ok_or(Malformed("the file is truncated"))?;
        if checksum != crc32c::crc32c(covered).to_le_bytes() {
            return Err(Malformed("the checksum of its header does not match"));
        }
        let mut fields = Fields(covered);
        fields.bytes(8)?;
        let format = fields.u32()?;
        let group = GroupId(fields.u64()?);
        let last = fields.log_id()?;
        fields.u32()?;
        let is_linked = format == LINKED_FORMAT;
        let below = match format == LAYER_FORMAT || (is_linked && fields.u8()? == 1) {
            true => Some((fields.log_id()?, Digest(fields.array()?))),
            false => None,
        };
        let count = if is_linked { fields.u32()? } else { 0 };
        let links = (0..count).map(|_| Ok((fields.u64()?, u128::from_le_bytes(fields.array()?))));
        let links = links.collect::<Result<_, Malformed>>()?;
        Ok(Self {
            group,
            last,
            below,
            links,
            header: fields.0.to_vec(),
        })
    }
}

impl ChunkHead {
    pub(crate) fn of(section: Section, bytes: &[u8]) -> Self {
        Self {
            section,
            len: bytes.len(),
            checksum: chunk_checksum(section, bytes),
        }
    }

    pub(crate) fn encode(&self) -> [u8; CHUNK_HEADER_BYTES] {
        let mut out = [0; CHUNK_HEADER_BYTES];
        out[0] = self.section as u8;
        out[1..5].copy_from_slice(&(self.len as u32).to_le_bytes());
        out[5..].copy_from_slice(&self.checksum.to_le_bytes());
        out
    }

    pub(crate) fn decode(bytes: &[u8; CHUNK_HEADER_BYTES]) -> Result<Self, Malformed> {
        let mut fields = Fields(bytes);
        let section = match fields.u8()? {
            1 => Section::Sessions,
            2 => Section::State,
            3 => Section::Pages,
            4 => Section::Rows,
            _ => return Err(Malformed("a chunk belongs to an unknown section")),
        };
        let len = fields.u32()? as usize;
        if len == 0 || len > MAX_CHUNK_BYTES {
            return Err(Malformed("a chunk has an invalid length"));
        }
        let checksum = fields.u32()?;
        Ok(Self {
            section,
            len,
            checksum,
        })
    }

    pub(crate) fn verify(&self, bytes: &[u8]) -> Result<(), Malformed> {
        match chunk_checksum(self.section, bytes) == self.checksum {
            true => Ok(()),
            false => Err(Malformed("the checksum of a chunk does not match")),
        }
    }
}

fn chunk_checksum(section: Section, bytes: &[u8]) -> u32 {
    let start = crc32c::crc32c(&[section as u8]);
    let len = crc32c::crc32c_append(start, &(bytes.len() as u32).to_le_bytes());
    crc32c::crc32c_append(len, bytes)
}

/// Encodes the trailer. `len` is the file length including the trailer.
pub(crate) fn encode_trailer(len: u64, digest: &Digest) -> Vec<u8> {
    let mut out = vec![TRAILER_TAG];
    out.extend_from_slice(&len.to_le_bytes());
    out.extend_from_slice(&digest.0);
    out.extend_from_slice(&crc32c::crc32c(&out).to_le_bytes());
    out
}

/// The length and the digest in a trailer.
pub(crate) fn decode_trailer(bytes: &[u8; TRAILER_BYTES]) -> Result<(u64, Digest), Malformed> {
    let (covered, checksum) = bytes.split_at(TRAILER_BYTES - 4);
    if checksum != crc32c::crc32c(covered).to_le_bytes() {
        return Err(Malformed("the checksum of its trailer does not match"));
    }
    let mut fields = Fields(covered);
    if fields.u8()? != TRAILER_TAG {
        return Err(Malformed("the trailer is missing"));
    }
    Ok((fields.u64()?, Digest(fields.array()?)))
}

/// Returns a function that converts a decoding error into a corruption error for `file`.
pub(crate) fn damaged(file: &str) -> impl Fn(Malformed) -> SnapshotError {
    move |Malformed(reason)| SnapshotError::Damaged {
        file: file.to_owned(),
        reason: reason.to_owned(),
    }
}

pub(crate) fn io_error(context: &str, file: &str) -> impl Fn(std::io::Error) -> SnapshotError {
    move |source| SnapshotError::Io {
        context: format!("{context} {file}"),
        source,
    }
}
