//! Detects the format versions of a data directory's files without modifying them.
//!
//! All formats, including future ones, store their number in the same places: at the start of the log's identity, at
//! byte 8 of each anchor record, and after the magic of a snapshot file.
//!
//! The *anchor* is a separate small file that records the last durable write, to detect lost data.

use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;

use coracle_driver::fsm::SNAPSHOT_FORMAT;
use coracle_driver::{Disk, File};

use crate::anchor;
use crate::identity::Identity;
use crate::overlay::Overlay;
use crate::snapshot_format::{HEADER_START_BYTES, Head, LINKED_FORMAT, MAGIC};
use crate::store::{ANCHOR, LOG};
use crate::table::Table;

/// The current log format, which covers the table, rows, records, journal and anchor.
///
/// The earlier release 461fb13 used number 2, so the next format must be 3.
pub const LOG_FORMAT: u32 = 1;

/// Another format of the log, which differs only in the records of a replica's state.
#[derive(Debug, Clone, Copy)]
pub struct OtherFormat {
    pub number: u32,
    pub state: TranslateState,
}

/// Converts the cause and body of a state record to [`LOG_FORMAT`]. Returns `None` for a malformed record.
pub type TranslateState = fn(u8, &[u8]) -> Option<(u8, Vec<u8>)>;

/// The format numbers of a log's files, with `None` for a missing or corrupt file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogFormats {
    pub table: Option<u32>,
    pub anchor: Option<u32>,
}

impl LogFormats {
    /// Reads the format numbers of the log in a data directory.
    pub fn of(disk: &Arc<dyn Disk>) -> io::Result<Self> {
        // Use an in-memory overlay, because redb writes to any file that it opens.
        let overlay = Overlay::new(Arc::clone(disk));
        let table = Table::open(&overlay, Path::new(LOG), 0, false);
        let table = match table.and_then(|table| table.identity_bytes()) {
            Ok(identity) => Identity::format_of(&identity),
            Err(coracle_driver::LogError::Io { source, .. })
                if source.kind() != io::ErrorKind::NotFound =>
            {
                return Err(source);
            }
            Err(_) => None,
        };
        let anchor = match disk.open(Path::new(ANCHOR), false) {
            Ok(file) => anchor::format_of(&*file)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        Ok(Self { table, anchor })
    }
}

/// Describes a part of a snapshot file whose format is newer than this build supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewerSnapshot {
    part: &'static str,
    found: u32,
    newest: u32,
}

impl NewerSnapshot {
    /// Checks the head of a file for a newer format. A corrupt format number does not count as newer.
    pub fn of(file: &dyn File) -> Option<Self> {
        let mut start = [0; HEADER_START_BYTES];
        file.read_at(0, &mut start).ok()?;
        let format = u32::from_le_bytes(*start.strip_prefix(&MAGIC)?.first_chunk()?);
        if format > LINKED_FORMAT {
            let is_number_corrupt =
                (1..=LINKED_FORMAT).any(|known| decode_head_as(file, start, known).is_some());
            return (!is_number_corrupt).then_some(Self {
                part: "head",
                found: format,
                newest: LINKED_FORMAT,
            });
        }
        let found = u32::from_le_bytes(*decode_head_as(file, start, format)?.header.first_chunk()?);
        (found > SNAPSHOT_FORMAT).then_some(Self {
            part: "header",
            found,
            newest: SNAPSHOT_FORMAT,
        })
    }
}

impl fmt::Display for NewerSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            part,
            found,
            newest,
        } = self;
        write!(
            f,
            "its {part} has format {found}, but this version supports formats 1 to {newest}"
        )
    }
}

/// Returns the head if its checksum matches when the format number is replaced by `format`.
fn decode_head_as(
    file: &dyn File,
    mut start: [u8; HEADER_START_BYTES],
    format: u32,
) -> Option<Head> {
    start[MAGIC.len()..][..4].copy_from_slice(&format.to_le_bytes());
    let len = Head::encoded_len(&start).ok()?;
    if !file.len().is_ok_and(|file_len| file_len >= len as u64) {
        return None;
    }
    let mut head = start.to_vec();
    head.resize(len, 0);
    let rest = file.read_at(HEADER_START_BYTES as u64, &mut head[HEADER_START_BYTES..]);
    rest.ok().and_then(|()| Head::decode(&head).ok())
}
