//! The interface to snapshot files.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A *layer* is a snapshot file that may hold
//! only the changes since the file below it.

use std::fmt;

use coracle_contract::Digest;
use coracle_contract::rows::TreeFile;
use coracle_proto::{GroupId, Index, LogId};

use crate::SnapshotRef;

/// A part of a snapshot file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Section {
    /// The session table.
    Sessions = 1,
    /// The state machine's own bytes.
    State = 2,
    /// The pages of an image. They are read from all layers, the lowest first.
    Pages = 3,
    /// The table rows: linked if the snapshot has [files](SnapshotReader::files), and inline otherwise.
    Rows = 4,
}

impl Section {
    /// All sections, in file order. The rows come early, because creating an instance requires them.
    pub const ALL: [Self; 4] = [Self::Sessions, Self::Rows, Self::State, Self::Pages];

    pub fn is_before(self, other: Self) -> bool {
        let place = |section| Self::ALL.iter().position(|other| *other == section);
        place(self) < place(other)
    }
}

/// The maximum number of layers in a snapshot.
pub const MAX_LAYERS: usize = 16;

/// Snapshot files of this node.
pub trait SnapshotStore: Send + Sync + fmt::Debug {
    /// Creates a file, which gets its final name only at `finish`. `header` is an encoded `SnapshotHeader`.
    fn create(
        &self,
        group: GroupId,
        last: LogId,
        header: &[u8],
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError>;

    /// Creates a file as a layer on `below`. Opening or sending the file includes `below`, which is retained with it.
    /// `finish` returns [`SnapshotError::Missing`] if `below` has been deleted.
    fn create_above(
        &self,
        group: GroupId,
        last: LogId,
        header: &[u8],
        below: &SnapshotRef,
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError>;

    /// Like `create` or `create_above`, but also links the table `files`, which are sent with the snapshot.
    fn create_linked(
        &self,
        (group, last): (GroupId, LogId),
        header: &[u8],
        below: Option<&SnapshotRef>,
        files: &[TreeFile],
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        match (below, files) {
            (None, []) => self.create(group, last, header),
            (Some(below), []) => self.create_above(group, last, header, below),
            _ => Err(SnapshotError::Io {
                context: "linking table files".into(),
                source: std::io::ErrorKind::Unsupported.into(),
            }),
        }
    }

    /// Opens the file this reference names, and checks its header and trailer.
    fn open(
        &self,
        group: GroupId,
        last: LogId,
        digest: &Digest,
    ) -> Result<Box<dyn SnapshotReader>, SnapshotError>;

    /// Opens an uploaded snapshot file of any group, by the digest in its trailer.
    fn open_image(&self, digest: &Digest) -> Result<Box<dyn SnapshotReader>, SnapshotError>;

    /// Like `open_image`, for an fsm of engine epoch 1, whose entries may reference an image in their release's format.
    fn open_image_of_first_epoch(
        &self,
        digest: &Digest,
    ) -> Result<Box<dyn SnapshotReader>, SnapshotError> {
        self.open_image(digest)
    }

    /// Begins to receive a file from a peer as raw bytes.
    fn receive(&self, group: GroupId) -> Result<Box<dyn SnapshotReceiver>, SnapshotError>;

    /// Like `receive`, but resumes an interrupted transfer of a known file, and also returns the number of bytes
    /// already received. Starts from 0 if nothing was kept or another receiver has the file.
    fn resume(
        &self,
        group: GroupId,
        last: LogId,
        digest: &Digest,
    ) -> Result<(Box<dyn SnapshotReceiver>, u64), SnapshotError> {
        let _ = (last, digest);
        Ok((self.receive(group)?, 0))
    }

    /// The group's newest complete file of an entry up to `through`, if there is one.
    fn newest(
        &self,
        group: GroupId,
        through: Index,
    ) -> Result<Option<(LogId, Digest)>, SnapshotError> {
        let _ = (group, through);
        Ok(None)
    }

    /// Removes the group's files that are not in `keep` and are older than its newest (all files, if `keep` is empty),
    /// except the `older` newest of those. Newer files remain, because they are about to be referenced.
    fn retain(
        &self,
        group: GroupId,
        keep: &[SnapshotRef],
        older: usize,
    ) -> Result<(), SnapshotError>;

    /// Removes a finished file that is not needed.
    fn discard(&self, group: GroupId, snapshot: &SnapshotRef) -> Result<(), SnapshotError>;
}

/// A file being written: header, then its [sections](Section::ALL), then the trailer.
pub trait SnapshotWriter: Send + fmt::Debug {
    /// Appends bytes to a section; sections in ascending order.
    fn write(&mut self, section: Section, bytes: &[u8]) -> Result<(), SnapshotError>;
    /// Writes the trailer, syncs, renames, syncs the directory. Returns the digest in the trailer.
    fn finish(self: Box<Self>) -> Result<Digest, SnapshotError>;
}

/// A complete file. Every chunk's checksum is verified as it is read.
pub trait SnapshotReader: Send + fmt::Debug {
    /// The header as it was given.
    fn header(&self) -> &[u8];
    /// The next bytes of a section, at most `max`; empty at its end. Sections in ascending order;
    /// asking for a later one skips the rest of the earlier.
    fn read(&mut self, section: Section, max: usize) -> Result<Vec<u8>, SnapshotError>;
    /// Returns the linked table files. They live as long as this reader, and come first in the raw bytes.
    fn files(&self) -> &[TreeFile] {
        &[]
    }
    /// Length of the whole file.
    fn file_len(&self) -> u64;
    /// Reads raw bytes of the file, for sending.
    fn read_raw(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), SnapshotError>;
}

/// A snapshot file being received from a peer.
pub trait SnapshotReceiver: Send + fmt::Debug {
    /// Appends raw bytes.
    fn write(&mut self, bytes: &[u8]) -> Result<(), SnapshotError>;
    /// Verifies the whole file, and that it is the one that was `offered` if any was; only then
    /// syncs and renames it. Returns its digest and its header.
    fn finish(
        self: Box<Self>,
        offered: Option<(LogId, Digest)>,
    ) -> Result<(Digest, Vec<u8>), SnapshotError>;
}

/// An error from a snapshot file.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The disk failed.
    #[error("snapshot: {context}: {source}")]
    Io {
        /// The operation that failed.
        context: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The file is corrupt.
    #[error("snapshot {file}: {reason}")]
    Damaged {
        /// The file's name.
        file: String,
        /// A description of the corruption.
        reason: String,
    },
    /// There is no such file.
    #[error("snapshot {file} does not exist")]
    Missing {
        /// The file's name.
        file: String,
    },
}
