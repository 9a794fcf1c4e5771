//! Writes and reads the session and state sections of a snapshot file.
//!
//! An fsm's *mark* records its progress in its last two-phase operation. The *host state* is the timers, events and
//! links that the host keeps for an fsm. A *guest* is a running instance of a plugin.

use std::collections::BTreeMap;

use coracle_contract::rows::Rows;
use coracle_contract::{Digest, Machines, Schema, Sink, Source, method_of};
use coracle_proto::GroupId;

use super::header::{HeaderError, SnapshotHeader};
use super::host_state::HostState;
use super::key_file::{read_archive, summary_of, unloadable};
use super::keys::Overflow;
use super::label::Label;
use super::options::{CHUNK_BYTES, MAX_SESSION_RECORD_BYTES, WorkerContext};
use super::pause::Pause;
use super::plugin_stats::PluginStats;
use super::rows_file::read_rows;
use super::sessions::{Record, Sessions};
use super::stop::{GuestFailure, StepError, StopReason};
use crate::links::LinkView;
use crate::operations::Mark;
use crate::task::Step;
use crate::{Hasher, Section, SnapshotError, SnapshotReader, SnapshotRef, SnapshotWriter};

/// The prefix of an encoded mark. Older releases decode it as a no-op record, so they can still read the file for
/// backups.
const MARK_PREFIX: (Record, u8, u8) = (Record::Ended(0), 0, 0);

/// Stands in place of a record's length if the [archived keys](super::key_file) follow.
pub(super) const END_OF_RECORDS: [u8; 4] = u32::MAX.to_le_bytes();

/// Why the session section of a snapshot cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum SessionsError {
    /// A record is larger than any reply can be.
    #[error("a session record of {claimed} bytes exceeds the limit of {MAX_SESSION_RECORD_BYTES}")]
    TooLarge {
        /// The record's declared length.
        claimed: usize,
    },
    /// A record cannot be decoded.
    #[error("invalid session record: {0}")]
    Malformed(#[from] postcard::Error),
    /// The last record is truncated.
    #[error("{bytes} trailing bytes after the last session")]
    Cut {
        /// The number of bytes that remain of the record.
        bytes: usize,
    },
}

/// Copies what is left of these sections from one file into another.
pub(super) fn copy_sections(
    reader: &mut dyn SnapshotReader,
    writer: &mut dyn SnapshotWriter,
    sections: &[Section],
) -> Result<(), SnapshotError> {
    for &section in sections {
        while let chunk = reader.read(section, CHUNK_BYTES)?
            && !chunk.is_empty()
        {
            writer.write(section, &chunk)?;
        }
    }
    Ok(())
}

/// A sink that writes a guest's state to a snapshot file.
pub(super) struct StateSink<'a> {
    writer: &'a mut dyn SnapshotWriter,
    left: u64,
    /// Set when the guest wrote more than its limit.
    overflow: bool,
    /// The error from writing the file, if any.
    failed: Option<SnapshotError>,
}

impl<'a> StateSink<'a> {
    pub(super) fn new(writer: &'a mut dyn SnapshotWriter, limit: u64) -> Self {
        Self {
            writer,
            left: limit,
            overflow: false,
            failed: None,
        }
    }

    /// Returns any overflow or file error, which takes precedence over the guest's result.
    pub(super) fn finish(self) -> Result<(), StepError> {
        if self.overflow {
            return Err(GuestFailure::overflow(Step::Snapshot).into());
        }
        self.failed.map_or(Ok(()), |error| Err(error.into()))
    }
}

impl Sink for StateSink<'_> {
    fn write(&mut self, chunk: &[u8]) -> Result<(), String> {
        let Some(left) = self.left.checked_sub(chunk.len() as u64) else {
            self.overflow = true;
            return Err("larger than its limit".into());
        };
        self.left = left;
        self.writer.write(Section::State, chunk).map_err(|error| {
            let reason = error.to_string();
            self.failed = Some(error);
            reason
        })
    }
}

/// A source that reads a guest's state from a snapshot file and hashes it.
pub(super) struct StateSource {
    reader: Box<dyn SnapshotReader>,
    rows: Option<Rows>,
    hasher: Hasher,
    /// The error from reading the file, if any.
    pub(super) failed: Option<SnapshotError>,
}

impl StateSource {
    pub(super) fn open(
        context: &WorkerContext,
        group: GroupId,
        snapshot: &SnapshotRef,
    ) -> Result<Self, StopReason> {
        let reader = context
            .snapshots
            .open(group, snapshot.last, &snapshot.digest)?;
        Ok(Self {
            reader,
            rows: None,
            hasher: Hasher::default(),
            failed: None,
        })
    }

    /// Reads the rows of the file, so that the guest gets them too.
    pub(super) fn with_rows(mut self, machines: &dyn Machines) -> Result<Self, StopReason> {
        self.rows = read_rows(machines.store(), self.reader.as_mut())?;
        Ok(self)
    }

    /// Returns the digest of the whole state, including any part that the guest did not read.
    pub(super) fn finish(mut self) -> Result<Digest, StopReason> {
        loop {
            match (self.read(CHUNK_BYTES), self.failed.take()) {
                (_, Some(error)) => return Err(error.into()),
                (Err(reason), None) => return Err(StopReason::Host(reason)),
                (Ok(bytes), None) if bytes.is_empty() => break,
                (Ok(_), None) => {}
            }
        }
        Ok(self.hasher.finish())
    }
}

impl Source for StateSource {
    fn rows(&self) -> Option<&Rows> {
        self.rows.as_ref()
    }

    fn read(&mut self, max: usize) -> Result<Vec<u8>, String> {
        let bytes = self.reader.read(Section::State, max).map_err(|error| {
            let reason = error.to_string();
            self.failed = Some(error);
            reason
        })?;
        self.hasher.update(&bytes);
        Ok(bytes)
    }
}

/// Writes the session section as postcard records, each prefixed with its length as a little-endian `u32`.
///
/// The keys come first. If anything follows, an empty record precedes the label, mark, statistics and sessions. For a
/// machine with methods, a second empty record precedes the host state.
pub(super) fn write_sessions(
    writer: &mut dyn SnapshotWriter,
    (sessions, host_state): (&Sessions, Option<&HostState>),
    label: Option<Label>,
) -> Result<(), StopReason> {
    let mut buffer = Vec::with_capacity(CHUNK_BYTES);
    let keys = sessions.keys.iter().map(postcard::to_stdvec);
    let label = label.iter().map(|label| Ok(label.encode()));
    let mark = sessions.mark.iter().map(|mark| Ok(encode_mark(mark)));
    let records = sessions
        .records()
        .map(|record| postcard::to_stdvec(&record));
    let host_state = host_state.into_iter().flat_map(|host_state| {
        let records = host_state
            .records()
            .map(|record| postcard::to_stdvec(&record));
        std::iter::once(Ok(Vec::new())).chain(records)
    });
    let mut records = label
        .chain(mark)
        .chain(sessions.stats.encode().map(Ok))
        .chain(sessions.pause.encode().map(Ok))
        .chain(records)
        .chain(host_state)
        .peekable();
    let separator = records.peek().map(|_| Ok(Vec::new()));
    for record in keys.chain(separator).chain(records) {
        let record = record.expect("invariant: serializing to memory cannot fail");
        buffer.extend((record.len() as u32).to_le_bytes());
        buffer.extend(record);
        if buffer.len() >= CHUNK_BYTES {
            writer.write(Section::Sessions, &buffer)?;
            buffer.clear();
        }
    }
    if !buffer.is_empty() {
        writer.write(Section::Sessions, &buffer)?;
    }
    Ok(())
}

/// What the session section holds: the sessions, and the host state of a machine with methods.
pub(super) type SessionSection = (Sessions, Option<HostState>);

/// Reads the header and the session section of a snapshot, without the archived keys.
pub(super) fn read_header(
    context: &WorkerContext,
    group: GroupId,
    snapshot: &SnapshotRef,
) -> Result<(SnapshotHeader, SessionSection), StopReason> {
    let mut reader = context
        .snapshots
        .open(group, snapshot.last, &snapshot.digest)?;
    let (header, (section, _)) = read_checked(reader.as_mut(), group, snapshot)?;
    Ok((header, section))
}

/// Like [`read_header`], with the archived keys.
pub(super) fn read_header_and_keys(
    context: &WorkerContext,
    group: GroupId,
    snapshot: &SnapshotRef,
) -> Result<(SnapshotHeader, SessionSection), StopReason> {
    let mut reader = context
        .snapshots
        .open(group, snapshot.last, &snapshot.digest)?;
    let (header, (mut section, rest)) = read_checked(reader.as_mut(), group, snapshot)?;
    let archive = read_archive(context.machines.store(), reader.as_mut(), &rest)?;
    section.0.keys.archive = archive.map_err(unloadable)?;
    Ok((header, section))
}

fn read_checked(
    reader: &mut dyn SnapshotReader,
    group: GroupId,
    snapshot: &SnapshotRef,
) -> Result<(SnapshotHeader, (SessionSection, Overread)), StopReason> {
    let damaged =
        |reason: String| StopReason::Gone(format!("snapshot {}: {reason}", snapshot.last));
    let header = SnapshotHeader::decode(reader.header())
        .map_err(|error: HeaderError| damaged(error.to_string()))?;
    if header.group != group || header.last != snapshot.last {
        let reason = format!(
            "the file belongs to {} at {}, which does not match the expected snapshot of {group}",
            header.group, header.last
        );
        return Err(damaged(reason));
    }
    let read = read_up_to_archive(reader)?;
    let ((sessions, host_state), rest) = read.map_err(|error| damaged(error.to_string()))?;
    if sessions.keys.len() as u64 != header.sessions.commands {
        let reason = format!(
            "the file contains {} sessions, but its header declares {}",
            sessions.keys.len(),
            header.sessions.commands
        );
        return Err(damaged(reason));
    }
    Ok((header, ((sessions, host_state), rest)))
}

/// The first bytes of the archived keys, which were read along with the last records.
pub(super) type Overread = Vec<u8>;

pub(super) fn read_sessions(
    reader: &mut dyn SnapshotReader,
) -> Result<Result<SessionSection, SessionsError>, StopReason> {
    Ok(read_up_to_archive(reader)?.map(|(section, _)| section))
}

pub(super) fn read_up_to_archive(
    reader: &mut dyn SnapshotReader,
) -> Result<Result<(SessionSection, Overread), SessionsError>, StopReason> {
    let (mut sessions, mut is_past_keys) = (Sessions::default(), false);
    let mut host_state: Option<HostState> = None;
    let read = read_records(reader, &mut |record| {
        if let Some(host_state) = &mut host_state {
            host_state.restore(postcard::from_bytes(record)?);
        } else if is_past_keys && record.is_empty() {
            host_state = Some(HostState::default());
        } else if is_past_keys && let Some(mark) = decode_mark(record) {
            sessions.mark = Some(mark);
        } else if is_past_keys && let Some(stats) = PluginStats::decode(record) {
            sessions.stats = stats;
        } else if is_past_keys && let Some(pause) = Pause::decode(record) {
            sessions.pause = pause;
        } else if is_past_keys {
            sessions.restore(postcard::from_bytes(record)?);
        } else if record.is_empty() {
            is_past_keys = true;
        } else {
            // The archive is read separately, and only a malformed upload has keys that do not fit.
            sessions
                .keys
                .insert(postcard::from_bytes(record)?, Overflow::Forget);
        }
        Ok(())
    })?;
    Ok(read.map(|rest| ((sessions, host_state), rest)))
}

pub(super) fn encode_mark(mark: &Mark) -> Vec<u8> {
    postcard::to_stdvec(&(MARK_PREFIX, mark)).expect("invariant: serializing to memory cannot fail")
}

pub(super) fn decode_mark(record: &[u8]) -> Option<Mark> {
    let (prefix, mark) = postcard::from_bytes::<((Record, u8, u8), Mark)>(record).ok()?;
    (prefix == MARK_PREFIX).then_some(mark)
}

/// Reads the last operation's mark from a newly opened file.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn read_mark(reader: &mut dyn SnapshotReader) -> Result<Option<Mark>, String> {
    let read = read_sessions(reader).map_err(|error| error.to_string())?;
    Ok(read.map_err(|error| error.to_string())?.0.mark)
}

/// Reads the label from a newly opened file. Files of earlier releases have none.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn read_label(reader: &mut dyn SnapshotReader) -> Result<Option<Label>, SnapshotError> {
    // The label, if any, directly follows the first empty record.
    let (mut label, mut is_label_next, mut is_past_label) = (None, false, false);
    // Malformed sessions are reported when the file is restored.
    let _malformed = read_records(reader, &mut |record| {
        if std::mem::replace(&mut is_label_next, record.is_empty() && !is_past_label) {
            (label, is_label_next, is_past_label) = (Label::decode(record), false, true);
        }
        Ok(())
    })?;
    Ok(label)
}

/// Counts, by method name, the timers in a newly opened file that have no method in `schema`.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn stranded_timers(
    reader: &mut dyn SnapshotReader,
    schema: Option<&Schema>,
) -> Result<BTreeMap<String, u64>, String> {
    let host_state = read_host_state(reader)?;
    let mut counts = BTreeMap::new();
    for command in host_state.iter().flat_map(|state| state.stranded(schema)) {
        let method = String::from_utf8_lossy(method_of(command));
        *counts.entry(method.into_owned()).or_default() += 1;
    }
    Ok(counts)
}

/// Counts, by method name, the received and expected answers in a newly opened file that have no method in `schema`. A
/// plugin that lacks such a method is refused.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn stranded_answers(
    reader: &mut dyn SnapshotReader,
    schema: Option<&Schema>,
) -> Result<BTreeMap<String, u64>, String> {
    Ok(read_host_state(reader)?
        .unwrap_or_default()
        .stranded_answers(schema))
}

/// Reads the links from a newly opened file, with index 0. Returns `None` unless the file needs the feature `messages`.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn read_links(reader: &mut dyn SnapshotReader) -> Result<Option<LinkView>, String> {
    Ok(read_host_state(reader)?.and_then(|state| state.link_view(0)))
}

fn read_host_state(reader: &mut dyn SnapshotReader) -> Result<Option<HostState>, String> {
    let read = read_sessions(reader).map_err(|error| error.to_string())?;
    Ok(read.map_err(|error| error.to_string())?.1)
}

pub(super) type RecordHandler<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), SessionsError>;

/// Gives each record of the session section to `take`.
pub(super) fn read_records(
    reader: &mut dyn SnapshotReader,
    take: RecordHandler<'_>,
) -> Result<Result<Overread, SessionsError>, SnapshotError> {
    let (mut buffer, has_archive) = (Vec::new(), summary_of(reader).rows.is_some());
    loop {
        let chunk = reader.read(Section::Sessions, CHUNK_BYTES)?;
        let end = chunk.is_empty();
        buffer.extend(chunk);
        let used = match take_records(&buffer, has_archive, take) {
            Ok(used) => used,
            Err(error) => return Ok(Err(error)),
        };
        buffer.drain(..used);
        if let Some(rest) = buffer.strip_prefix(&END_OF_RECORDS) {
            return Ok(Ok(rest.to_vec()));
        }
        if end {
            break;
        }
    }
    Ok(match buffer.len() {
        0 => Ok(buffer),
        bytes => Err(SessionsError::Cut { bytes }),
    })
}

/// Consumes the complete records at the start of `buffer`, and returns their size.
fn take_records(
    buffer: &[u8],
    has_archive: bool,
    take: RecordHandler<'_>,
) -> Result<usize, SessionsError> {
    let mut rest = buffer;
    while let Some((len, after)) = rest.split_first_chunk() {
        if has_archive && *len == END_OF_RECORDS {
            break;
        }
        let claimed = u32::from_le_bytes(*len) as usize;
        if claimed > MAX_SESSION_RECORD_BYTES {
            return Err(SessionsError::TooLarge { claimed });
        }
        let Some((record, after)) = after.split_at_checked(claimed) else {
            break;
        };
        take(record)?;
        rest = after;
    }
    Ok(buffer.len() - rest.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A section that begins with these bytes and never ends.
    #[derive(Debug)]
    struct Endless {
        begin: Vec<u8>,
        given: usize,
    }

    impl SnapshotReader for Endless {
        fn header(&self) -> &[u8] {
            &[]
        }

        fn read(&mut self, _: Section, max: usize) -> Result<Vec<u8>, SnapshotError> {
            assert!(self.given <= MAX_SESSION_RECORD_BYTES, "it goes on reading");
            let mut bytes = std::mem::take(&mut self.begin);
            bytes.resize(max, 0);
            self.given += max;
            Ok(bytes)
        }

        fn file_len(&self) -> u64 {
            u64::MAX
        }

        fn read_raw(&mut self, _: u64, _: &mut [u8]) -> Result<(), SnapshotError> {
            Ok(())
        }
    }

    #[test]
    fn a_session_larger_than_any_reply_is_refused_before_it_is_read() {
        let claimed = MAX_SESSION_RECORD_BYTES + 1;
        let mut reader = Endless {
            begin: (claimed as u32).to_le_bytes().to_vec(),
            given: 0,
        };

        let read = read_sessions(&mut reader).ok();

        assert_eq!(read, Some(Err(SessionsError::TooLarge { claimed })));
        assert_eq!(reader.given, CHUNK_BYTES);
    }
}
