//! Splits commits into table rows.
//!
//! A commit is a stream of records, stored in one or more consecutive rows. redb rounds each value up to a power of
//! two, so a 268 KiB value would occupy and write 512 KiB. Rows of just under 32 KiB avoid this waste.
//!
//! The little-endian layout is: `u32` CRC-32C of the rest, `u64` the row's key, `u64` the lowest key in the table after
//! this commit, `u32` the row's position in the commit, `u32` the commit's row count, bytes of the stream.

use crate::fields::{Fields, Malformed};

/// The size of a row's header.
const ROW_HEADER_BYTES: usize = 4 + 8 + 8 + 4 + 4;

/// Largest value in the table: a little below 32 KiB, so that it fits a page with redb's header.
pub(crate) const MAX_ROW_BYTES: usize = 32 * 1024 - 64;

/// Bytes of the stream in each row but the last.
pub(crate) const ROW_BODY_BYTES: usize = MAX_ROW_BYTES - ROW_HEADER_BYTES;

/// The position of a record within the commit whose first key is `commit`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Location {
    pub(crate) commit: u64,
    pub(crate) offset: u32,
    pub(crate) len: u32,
}

/// A parsed row.
#[derive(Debug)]
pub(crate) struct Row<'a> {
    pub(crate) first: u64,
    pub(crate) position: u32,
    pub(crate) count: u32,
    pub(crate) body: &'a [u8],
    /// Whether the checksum matches.
    pub(crate) intact: bool,
}

/// How many rows a stream of `len` bytes takes.
pub(crate) fn row_count(len: usize) -> usize {
    len.div_ceil(ROW_BODY_BYTES)
}

/// The values of a commit's rows, in the order of their keys.
pub(crate) fn rows(commit: u64, first: u64, stream: &[u8]) -> impl Iterator<Item = (u64, Vec<u8>)> {
    let count = row_count(stream.len()) as u32;
    let bodies = stream.chunks(ROW_BODY_BYTES);
    bodies.zip(0_u32..).map(move |(body, position)| {
        let key = commit + u64::from(position);
        let mut row = Vec::with_capacity(ROW_HEADER_BYTES + body.len());
        row.extend_from_slice(&[0; 4]);
        row.extend_from_slice(&key.to_le_bytes());
        row.extend_from_slice(&first.to_le_bytes());
        row.extend_from_slice(&position.to_le_bytes());
        row.extend_from_slice(&count.to_le_bytes());
        row.extend_from_slice(body);
        let checksum = crc32c::crc32c(&row[4..]);
        row[..4].copy_from_slice(&checksum.to_le_bytes());
        (key, row)
    })
}

/// Parses a row. Checks its checksum only if `verify` is set, because readers of single records check the record
/// checksums instead.
pub(crate) fn parse(key: u64, value: &[u8], verify: bool) -> Result<Row<'_>, Malformed> {
    let mut fields = Fields(value);
    let checksum = fields.u32()?;
    let intact = !verify || crc32c::crc32c(fields.0) == checksum;
    let stored_key = fields.u64()?;
    let row = Row {
        first: fields.u64()?,
        position: fields.u32()?,
        count: fields.u32()?,
        body: fields.0,
        intact,
    };
    match intact && stored_key != key {
        true => Err(Malformed("a row is stored under the key of another row")),
        false => Ok(row),
    }
}
