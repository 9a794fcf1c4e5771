//! The journal: a small file in front of redb, in which a commit costs one write and one sync.
//!
//! redb writes seven pages for even the smallest transaction, so small commits are appended here instead. When the file
//! is full, one transaction *merges* them into redb, and the journal restarts from its beginning.
//!
//! ```text
//! frame   u64 first key of the commit | u64 lowest key in the table | u32 length | seal | stream | zeros to the block's end
//! seal    SHA-256 of: name of the store | the 20 bytes before the seal | SHA-256 of the stream
//! ```
//!
//! Frames never share a block, so a torn write cannot corrupt acknowledged data. The stale bytes after the last frame
//! include client commands. A client cannot forge a frame there, because it does not know the store's random id.
//!
//! A *commit* here is one atomic write to the node's log file, not a Raft commit. It is stored as *rows* of a redb
//! table.

use std::path::Path;

use coracle_contract::Digest;
use coracle_driver::{Disk, File, Hasher, LogError};

use crate::anchor::DurableCommit;
use crate::errors::io_error;
use crate::fields::Fields;
use crate::row::row_count;

const BLOCK_BYTES: usize = 4096;
const HEAD_BYTES: usize = 8 + 8 + 4 + 32;
/// The maximum journal size, regardless of the options or the file's length.
const MAX_BYTES: usize = 8 << 20;
/// The minimum number of frames that must fit. Larger commits bypass the journal, to avoid writing them twice.
const MIN_FRAMES: usize = 8;

/// One commit, as stored in the journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Frame<'a> {
    pub(crate) synced: DurableCommit,
    /// The lowest key in the table.
    pub(crate) first: u64,
    pub(crate) stream: &'a [u8],
}

/// An open journal file.
#[derive(Debug)]
pub(crate) struct Journal {
    file: Box<dyn File>,
    /// The store's random id.
    store: [u8; 16],
    /// The capacity of the file.
    bytes: usize,
    /// The offset of the next frame.
    at: usize,
}

impl Journal {
    /// Opens or creates the file. The journal accepts no frames until [`wipe`](Self::wipe) is called.
    pub(crate) fn open(disk: &dyn Disk, path: &Path, store: [u8; 16]) -> Result<Self, LogError> {
        let context = "opening the journal";
        let file = disk.open(path, true).map_err(io_error(context))?;
        disk.sync_dir(path.parent().unwrap_or(path))
            .map_err(io_error(context))?;
        Ok(Self {
            file,
            store,
            bytes: 0,
            at: 0,
        })
    }

    /// Passes the consecutive commits from `next_key` on to `on_frame`. Returns a description of the loss if a commit
    /// follows a gap, since that proves that the missing commits were once durable.
    pub(crate) fn replay(
        &self,
        mut next_key: u64,
        mut on_frame: impl FnMut(Frame<'_>),
    ) -> Result<Option<String>, LogError> {
        let context = "reading the journal";
        let len = self.file.len().map_err(io_error(context))?;
        let mut bytes = vec![0; len.min(MAX_BYTES as u64) as usize];
        self.file
            .read_at(0, &mut bytes)
            .map_err(io_error(context))?;
        for at in (0..bytes.len()).step_by(BLOCK_BYTES) {
            let block = &bytes[at..bytes.len().min(at + MAX_BYTES / MIN_FRAMES)];
            match Frame::decode(block, &self.store).map(|frame| (frame.synced.commit, frame)) {
                Some((commit, frame)) if commit == next_key => {
                    next_key = next_key.saturating_add(row_count(frame.stream.len()) as u64);
                    on_frame(frame);
                }
                Some((commit, _)) if commit > next_key => {
                    return Ok(Some(format!(
                        "the journal contains commit {commit}, but the earlier commit {next_key} is missing"
                    )));
                }
                _ => {}
            }
        }
        Ok(None)
    }

    /// Preallocates the file with `bytes` zeros, so that later syncs need not wait for the file system's journal.
    pub(crate) fn wipe(&mut self, bytes: usize) -> Result<(), LogError> {
        let context = "preparing the journal";
        (self.bytes, self.at) = (bytes.min(MAX_BYTES) / BLOCK_BYTES * BLOCK_BYTES, 0);
        self.file
            .set_len(self.bytes as u64)
            .map_err(io_error(context))?;
        // Write block by block. After one large write, the kernel would cache large pages and process a whole one per
        // frame.
        for at in (0..self.bytes as u64).step_by(BLOCK_BYTES) {
            self.file
                .write_at(at, &[0; BLOCK_BYTES])
                .map_err(io_error(context))?;
        }
        self.file.sync().map_err(io_error(context))
    }

    pub(crate) fn has_room_for(&self, frame: Frame<'_>) -> bool {
        frame.bytes() <= (self.bytes - self.at).min(self.bytes / MIN_FRAMES)
    }

    /// Appends a frame and syncs it. The caller must check that it fits.
    pub(crate) fn append(&mut self, frame: Frame<'_>) -> Result<(), LogError> {
        let context = "writing the log's journal";
        let mut blocks = frame.encode(&self.store);
        blocks.resize(frame.bytes(), 0);
        self.file
            .write_at(self.at as u64, &blocks)
            .map_err(io_error(context))?;
        self.file.sync().map_err(io_error(context))?;
        self.at += blocks.len();
        Ok(())
    }

    /// Restarts at the beginning of the file. All frames must already be durable in redb.
    pub(crate) fn rewind(&mut self) {
        self.at = 0;
    }
}

impl<'a> Frame<'a> {
    fn bytes(&self) -> usize {
        (HEAD_BYTES + self.stream.len()).next_multiple_of(BLOCK_BYTES)
    }

    fn head(&self) -> Vec<u8> {
        let length = (self.stream.len() as u32).to_le_bytes();
        [
            &self.synced.commit.to_le_bytes()[..],
            &self.first.to_le_bytes(),
            &length,
        ]
        .concat()
    }

    fn seal(&self, store: &[u8; 16]) -> Digest {
        Hasher::digest(&[store, &self.head(), &self.synced.digest.0])
    }

    pub(crate) fn encode(&self, store: &[u8; 16]) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.bytes());
        out.extend(self.head());
        out.extend(self.seal(store).0);
        out.extend(self.stream);
        out
    }

    /// Decodes the frame at the start of `bytes`, if it is valid.
    pub(crate) fn decode(bytes: &'a [u8], store: &[u8; 16]) -> Option<Self> {
        let mut fields = Fields(bytes);
        let (commit, first) = (fields.u64().ok()?, fields.u64().ok()?);
        let (length, seal) = (fields.u32().ok()?, Digest(fields.array().ok()?));
        let stream = fields
            .bytes(length as usize)
            .ok()
            .filter(|stream| !stream.is_empty())?;
        let frame = Self {
            synced: DurableCommit::of(commit, stream),
            first,
            stream,
        };
        (frame.seal(store) == seal).then_some(frame)
    }
}
