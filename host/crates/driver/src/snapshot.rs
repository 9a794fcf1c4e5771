//! What the driver asks of the snapshot files.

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
    /// The rows of its tables: linked if the snapshot has [files](SnapshotReader::files), and else plain.
    Rows = 4,
}

impl Section {
    /// All of them, in the order of a file. The rows come early, because no instance can be made without them.
    pub const ALL: [Self; 4] = [Self::Sessions, Self::Rows, Self::State, Self::Pages];

    pub fn is_before(self, other: Self) -> bool {
        let place = |section| Self::ALL.iter().position(|it| *it == section);
        place(self) < place(other)
    }
}

/// Layers of one snapshot, at most.
pub const MAX_LAYERS: usize = 16;

/// Snapshot files of this node.
pub trait SnapshotStore: Send + Sync + fmt::Debug {
    /// Begins a file; nothing under its final name until `finish`. `header` is an encoded
    /// `SnapshotHeader`.
    fn create(
        &self,
        group: GroupId,
        last: LogId,
        header: &[u8],
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError>;

    /// As `create`, for a file that is a layer on another one. Whoever opens or sends it gets both, and the one below stays
    /// for as long as this one does. [`SnapshotError::Missing`], at `finish`, if it is gone by then.
    fn create_above(
        &self,
        group: GroupId,
        last: LogId,
        header: &[u8],
        below: &SnapshotRef,
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError>;

    /// As `create` or `create_above`, for a snapshot that keeps links to these files of a tree. Whoever sends it sends them.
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
                context: "linking the files of tables".into(),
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

    /// Opens an image: a snapshot file of any group that a user brought, by the digest in its
    /// trailer.
    fn open_image(&self, digest: &Digest) -> Result<Box<dyn SnapshotReader>, SnapshotError>;

    /// The same for an fsm of engine epoch 1, whose entries may name an image that is of their own release.
    fn open_image_of_first_epoch(
        &self,
        digest: &Digest,
    ) -> Result<Box<dyn SnapshotReader>, SnapshotError> {
        self.open_image(digest)
    }

    /// Begins to receive a file from a peer as raw bytes.
    fn receive(&self, group: GroupId) -> Result<Box<dyn SnapshotReceiver>, SnapshotError>;

    /// As `receive`, for a file whose name is known beforehand: what came of it before a connection
    /// broke is kept, and the answer says how many bytes that is. From the beginning, if nothing is
    /// kept or another receiver is at it.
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

    /// Removes the group's files that are older than the newest named one and not named (all, if
    /// none is named), but for the `older` newest of those. A newer one is on its way to be named.
    fn retain(
        &self,
        group: GroupId,
        keep: &[SnapshotRef],
        older: usize,
    ) -> Result<(), SnapshotError>;

    /// Removes one file that was finished and turned out to be of no use.
    fn discard(&self, group: GroupId, snapshot: &SnapshotRef) -> Result<(), SnapshotError>;
}

/// A file being written: header, then its [sections](Section::ALL), then the trailer.
pub trait SnapshotWriter: Send + fmt::Debug {
    /// Appends bytes to a section; sections in ascending order.
    fn write(&mut self, section: Section, bytes: &[u8]) -> Result<(), SnapshotError>;
    /// Writes the trailer, syncs, renames, syncs the folder. Returns the digest in the trailer.
    fn finish(self: Box<Self>) -> Result<Digest, SnapshotError>;
}

/// A complete file. Every chunk's checksum is verified as it is read.
pub trait SnapshotReader: Send + fmt::Debug {
    /// The header as it was given.
    fn header(&self) -> &[u8];
    /// The next bytes of a section, at most `max`; empty at its end. Sections in ascending order;
    /// asking for a later one skips the rest of the earlier.
    fn read(&mut self, section: Section, max: usize) -> Result<Vec<u8>, SnapshotError>;
    /// The files of a tree that it links. They stay while this does, and come first among its raw bytes.
    fn files(&self) -> &[TreeFile] {
        &[]
    }
    /// Length of the whole file.
    fn file_len(&self) -> u64;
    /// Raw bytes of the file, to send it.
    fn read_raw(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), SnapshotError>;
}

/// A file on its way in.
pub trait SnapshotReceiver: Send + fmt::Debug {
    /// The next raw bytes.
    fn write(&mut self, bytes: &[u8]) -> Result<(), SnapshotError>;
    /// Verifies the whole file, and that it is the one that was `offered` if any was; only then
    /// syncs and renames it. Returns its digest and its header.
    fn finish(
        self: Box<Self>,
        offered: Option<(LogId, Digest)>,
    ) -> Result<(Digest, Vec<u8>), SnapshotError>;
}

/// What can go wrong with a snapshot file.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The disk failed.
    #[error("snapshot: {context}: {source}")]
    Io {
        /// What was being done.
        context: String,
        /// The operating system's answer.
        source: std::io::Error,
    },
    /// The file is not what was written.
    #[error("snapshot {file}: {reason}")]
    Damaged {
        /// Which file.
        file: String,
        /// What does not fit.
        reason: String,
    },
    /// There is no such file.
    #[error("snapshot {file} does not exist")]
    Missing {
        /// Which file.
        file: String,
    },
}
