//! Converts snapshot files of 461fb13 on read: those saved by users, and those that old entries refer to.
//!
//! 461fb13 is Coracle's first release, which is named by its commit. Its fsms ran under the first engine epoch (version
//! of the rules for running plugins). Here, an *image* is a snapshot file that a user has uploaded for a restore. In
//! function names, *present* means "in the current format".

use std::sync::Arc;

use coracle_contract::Digest;
use coracle_contract::rows::TreeFile;
use coracle_driver::fsm::{HeaderError, SnapshotHeader};
use coracle_driver::{
    Section, SnapshotError, SnapshotReader, SnapshotReceiver, SnapshotRef, SnapshotStore,
    SnapshotWriter,
};
use coracle_log::SnapshotFiles;
use coracle_proto::{GroupId, Index, LogId};

use super::encoding;

/// The chunk size for reads.
const PIECE_BYTES: usize = 64 << 10;

/// The maximum size of an idempotency record.
const MAX_RECORD_BYTES: usize = 16 << 20;

/// The header of a saved snapshot of any release.
pub fn header(bytes: &[u8]) -> Result<SnapshotHeader, HeaderError> {
    SnapshotHeader::decode(bytes).or_else(|error| encoding::header(bytes).ok_or(error))
}

/// Returns the digest of `image` in the current format, converting a file from 461fb13 first. New entries must use this
/// digest, so that all later releases restore the same state.
pub(crate) fn present_image(files: &SnapshotFiles, image: Digest) -> Result<Digest, SnapshotError> {
    match Translated::of(files.open_image(&image)?) {
        Ok(mut old) => {
            let writer = files.create_image(old.header.group, old.header.last, &old.encoded)?;
            copy(&mut old, writer)
        }
        Err(_) => Ok(image),
    }
}

/// Returns a group's snapshot in the current format, converting a file from 461fb13 first.
pub fn present_snapshot(
    files: &SnapshotFiles,
    group: GroupId,
    snapshot: SnapshotRef,
) -> Result<SnapshotRef, SnapshotError> {
    match Translated::of(files.open(group, snapshot.last, &snapshot.digest)?) {
        Ok(mut old) => {
            let writer = files.create(group, snapshot.last, &old.encoded)?;
            let digest = copy(&mut old, writer)?;
            Ok(SnapshotRef { digest, ..snapshot })
        }
        Err(_) => Ok(snapshot),
    }
}

/// Wraps `files` so that workers can read old images. An entry from 461fb13 refers to the digest of the old bytes, and
/// cannot be rewritten because a node may have the entry but not the file.
pub(crate) fn for_workers(files: SnapshotFiles) -> Arc<dyn SnapshotStore> {
    Arc::new(WithOldImages(files))
}

/// Writes the sections of a file into another one.
pub(super) fn copy(
    from: &mut Translated,
    mut to: Box<dyn SnapshotWriter>,
) -> Result<Digest, SnapshotError> {
    for section in [Section::Sessions, Section::State] {
        while let piece = from.read(section, PIECE_BYTES)?
            && !piece.is_empty()
        {
            to.write(section, &piece)?;
        }
    }
    to.finish()
}

/// Reads a whole section.
pub(super) fn section(from: &mut Translated, section: Section) -> Result<Vec<u8>, SnapshotError> {
    let mut all = Vec::new();
    while let piece = from.read(section, PIECE_BYTES)?
        && !piece.is_empty()
    {
        all.extend(piece);
    }
    Ok(all)
}

/// A reader that presents an old snapshot in the current format.
#[derive(Debug)]
pub(super) struct Translated {
    pub(super) header: SnapshotHeader,
    encoded: Vec<u8>,
    old: Box<dyn SnapshotReader>,
    /// The current idempotency record, of which `taken` bytes were returned.
    record: Vec<u8>,
    taken: usize,
}

impl Translated {
    /// Wraps an old snapshot, or returns the reader as the error if it is not one.
    pub(super) fn of(old: Box<dyn SnapshotReader>) -> Result<Self, Box<dyn SnapshotReader>> {
        let is_current_format = SnapshotHeader::decode(old.header()).is_ok();
        match encoding::header(old.header()).filter(|_| !is_current_format) {
            Some(header) => Ok(Self {
                encoded: header.encode(),
                header,
                old,
                record: Vec::new(),
                taken: 0,
            }),
            None => Err(old),
        }
    }

    /// Returns the next length-prefixed idempotency record, or no bytes at the end. Malformed data is passed through
    /// for the consumer to reject.
    fn next_record(&mut self) -> Result<Vec<u8>, SnapshotError> {
        let length = self.sessions(4)?;
        let claimed = length
            .first_chunk()
            .map(|bytes| u32::from_le_bytes(*bytes) as usize);
        let Some(claimed) = claimed.filter(|claimed| *claimed <= MAX_RECORD_BYTES) else {
            return Ok(length);
        };
        let old = self.sessions(claimed)?;
        Ok(
            match encoding::idempotency_record(&old).filter(|_| old.len() == claimed) {
                Some(new) => [&(new.len() as u32).to_le_bytes(), &new[..]].concat(),
                None => [length, old].concat(),
            },
        )
    }

    /// Reads `count` bytes of the sessions section, or fewer at its end.
    fn sessions(&mut self, count: usize) -> Result<Vec<u8>, SnapshotError> {
        let mut bytes = Vec::new();
        while bytes.len() < count
            && let piece = self.old.read(Section::Sessions, count - bytes.len())?
            && !piece.is_empty()
        {
            bytes.extend(piece);
        }
        Ok(bytes)
    }
}

impl SnapshotReader for Translated {
    fn header(&self) -> &[u8] {
        &self.encoded
    }

    fn read(&mut self, section: Section, max: usize) -> Result<Vec<u8>, SnapshotError> {
        if section != Section::Sessions {
            return self.old.read(section, max);
        }
        if self.taken == self.record.len() {
            (self.record, self.taken) = (self.next_record()?, 0);
        }
        let rest = &self.record[self.taken..];
        let piece = rest[..max.min(rest.len())].to_vec();
        self.taken += piece.len();
        Ok(piece)
    }

    fn file_len(&self) -> u64 {
        self.old.file_len()
    }

    fn read_raw(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), SnapshotError> {
        self.old.read_raw(offset, buffer)
    }
}

#[derive(Debug)]
struct WithOldImages(SnapshotFiles);

type Writer = Result<Box<dyn SnapshotWriter>, SnapshotError>;
type Reader = Result<Box<dyn SnapshotReader>, SnapshotError>;

impl SnapshotStore for WithOldImages {
    fn open_image_of_first_epoch(&self, digest: &Digest) -> Reader {
        Ok(match Translated::of(self.0.open_image(digest)?) {
            Ok(old) => Box::new(old),
            Err(current) => current,
        })
    }

    fn open_image(&self, digest: &Digest) -> Reader {
        self.0.open_image(digest)
    }

    fn create(&self, group: GroupId, last: LogId, header: &[u8]) -> Writer {
        self.0.create(group, last, header)
    }

    fn create_above(&self, group: GroupId, last: LogId, header: &[u8], on: &SnapshotRef) -> Writer {
        self.0.create_above(group, last, header, on)
    }

    fn create_linked(
        &self,
        place: (GroupId, LogId),
        header: &[u8],
        below: Option<&SnapshotRef>,
        files: &[TreeFile],
    ) -> Writer {
        self.0.create_linked(place, header, below, files)
    }

    fn open(&self, group: GroupId, last: LogId, digest: &Digest) -> Reader {
        self.0.open(group, last, digest)
    }

    fn receive(&self, group: GroupId) -> Result<Box<dyn SnapshotReceiver>, SnapshotError> {
        self.0.receive(group)
    }

    fn resume(
        &self,
        group: GroupId,
        last: LogId,
        digest: &Digest,
    ) -> Result<(Box<dyn SnapshotReceiver>, u64), SnapshotError> {
        self.0.resume(group, last, digest)
    }

    fn newest(
        &self,
        group: GroupId,
        through: Index,
    ) -> Result<Option<(LogId, Digest)>, SnapshotError> {
        self.0.newest(group, through)
    }

    fn retain(
        &self,
        group: GroupId,
        keep: &[SnapshotRef],
        older: usize,
    ) -> Result<(), SnapshotError> {
        self.0.retain(group, keep, older)
    }

    fn discard(&self, group: GroupId, snapshot: &SnapshotRef) -> Result<(), SnapshotError> {
        self.0.discard(group, snapshot)
    }
}
