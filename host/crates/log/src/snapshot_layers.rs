//! A snapshot with the layers below it.
//!
//! Each layer is written to its own file, so that a checkpoint writes only the changes. Readers see the concatenation
//! of all layers, lowest first, and a receiving node stores that as one file. A lower layer is therefore either earlier
//! in the same file, or in another file of the directory:
//!
//! ```text
//! here:    [5]  [9 on 5]  [12 on 9]            three files
//! there:   [5 | 9 on 5]   [12 on 9]            it has received 9, and written 12 itself
//! ```

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coracle_contract::Digest;
use coracle_contract::rows::TreeFile;
use coracle_driver::{Disk, File, MAX_LAYERS, Section, SnapshotError, SnapshotReader};
use coracle_proto::{GroupId, LogId};

use crate::snapshot_files::Folder;
use crate::snapshot_format::{Head, io_error};
use crate::snapshot_links::{PinnedFiles, read_at};
use crate::snapshot_reader::Layer;

/// Reads a snapshot whose layers are all present and have valid heads and trailers.
#[derive(Debug)]
pub(crate) struct FileReader {
    top: Layer,
    /// The layers below `top`, lowest first.
    below: Vec<Layer>,
    /// The number of lower layers whose pages have been fully read.
    read: usize,
    /// The other files that contain lower layers.
    pub(crate) needs: Vec<PathBuf>,
    /// The table files linked by the top layer. The links of lower layers are ignored.
    linked: Option<PinnedFiles>,
}

impl FileReader {
    /// Opens a self-contained file, and returns the reader and the top layer's digest.
    pub(crate) fn open(disk: &dyn Disk, path: &Path) -> Result<(Self, Digest), SnapshotError> {
        Self::open_self_contained(top(disk, path)?)
    }

    /// Creates a reader for an open, self-contained file, and returns it with the digest.
    pub(crate) fn new(file: Box<dyn File>, name: String) -> Result<(Self, Digest), SnapshotError> {
        Self::open_self_contained(last_layer(file, name)?)
    }

    /// Opens a file with the layers and links that it needs from its folder; also returns its digest.
    pub(crate) fn within(folder: &Folder, path: &Path) -> Result<(Self, Digest), SnapshotError> {
        let (mut reader, digest) = Self::above(top(&*folder.disk, path)?, Some(folder))?;
        if !reader.top.head.links.is_empty() {
            reader.linked = Some(folder.links.read(path, &reader.top.head)?);
        }
        Ok((reader, digest))
    }

    /// Opens a snapshot, rejecting linked files. Users upload such snapshots, and a node must never parse a
    /// user-supplied LSM tree.
    fn open_self_contained(top: Layer) -> Result<(Self, Digest), SnapshotError> {
        match top.head.links.is_empty() {
            true => Self::above(top, None),
            false => Err(top.damaged(
                "the snapshot's rows are in separate files on the node; use `coracle snapshot save` to get a \
                 self-contained snapshot",
            )),
        }
    }

    /// Opens the layers below `top`, but not its linked files.
    pub(crate) fn above(
        top: Layer,
        folder: Option<&Folder>,
    ) -> Result<(Self, Digest), SnapshotError> {
        let (mut below, mut needs) = (Vec::new(), Vec::new());
        while let upper = below.last().unwrap_or(&top)
            && let Some((last, digest)) = upper.head.below
        {
            // A layer at offset 0 has its base in another file. Otherwise the base ends where the layer starts.
            let lower = match (upper.bytes.start, folder) {
                _ if below.len() + 1 == MAX_LAYERS => Err(upper.damaged("the snapshot has too many layers")),
                (0, None) => Err(upper.damaged(
                    "the snapshot is incremental (a layer on another file); use `coracle snapshot save --last` to \
                     get a self-contained snapshot",
                )),
                (0, Some(folder)) => {
                    let path = needs.push_mut(folder.named(top.head.group, last, &digest));
                    self::top(&*folder.disk, path)
                }
                (end, _) => Layer::ending(Arc::clone(&upper.file), upper.name.clone(), end),
            }?;
            if (lower.head.last, lower.digest) != (last, digest) {
                return Err(upper.damaged(
                    "the base layer does not match the layer that this snapshot refers to",
                ));
            }
            below.push(lower);
        }
        below.reverse();
        let digest = top.digest;
        let reader = Self {
            top,
            below,
            read: 0,
            needs,
            linked: None,
        };
        Ok((reader, digest))
    }

    pub(crate) fn group(&self) -> GroupId {
        self.top.head.group
    }

    pub(crate) fn last(&self) -> LogId {
        self.top.head.last
    }

    /// Returns a separate reader for each layer, lowest first. Each verifies its digest when it reaches the end.
    pub(crate) fn into_layers(self) -> Vec<Box<dyn SnapshotReader>> {
        let single_layer_reader = |(mut top, linked): (Layer, _)| -> Box<dyn SnapshotReader> {
            top.check_digest();
            let (below, needs) = (Vec::new(), Vec::new());
            Box::new(Self {
                top,
                below,
                read: 0,
                needs,
                linked,
            })
        };
        self.below
            .into_iter()
            .map(|layer| (layer, None))
            .chain([(self.top, self.linked)])
            .map(single_layer_reader)
            .collect()
    }

    pub(crate) fn into_head(self) -> Head {
        self.top.head
    }

    /// Verifies the checksums and digests of all layers and linked files.
    pub(crate) fn verify(&mut self) -> Result<(), SnapshotError> {
        self.below.iter_mut().try_for_each(Layer::verify)?;
        self.linked.iter().try_for_each(PinnedFiles::verify)?;
        self.top.verify()
    }

    fn layers(&self) -> impl Iterator<Item = &Layer> {
        self.below.iter().chain([&self.top])
    }
}

impl SnapshotReader for FileReader {
    fn header(&self) -> &[u8] {
        &self.top.head.header
    }

    fn read(&mut self, section: Section, max: usize) -> Result<Vec<u8>, SnapshotError> {
        while section == Section::Pages
            && let Some(layer) = self.below.get_mut(self.read)
        {
            match layer.read(section, max)? {
                bytes if bytes.is_empty() => self.read += 1,
                bytes => return Ok(bytes),
            }
        }
        self.top.read(section, max)
    }

    fn files(&self) -> &[TreeFile] {
        self.linked.as_ref().map_or(&[], |linked| &linked.files)
    }

    fn file_len(&self) -> u64 {
        let layers = self
            .layers()
            .map(|layer| layer.bytes.end - layer.bytes.start);
        layers
            .chain(self.files().iter().map(|file| file.bytes))
            .sum()
    }

    fn read_raw(&mut self, mut offset: u64, mut buffer: &mut [u8]) -> Result<(), SnapshotError> {
        // For the next segment of `len` bytes, returns the offset to read from and the part of the buffer to fill.
        let mut next_part = |len: u64| {
            let (at, part_len) = (
                offset,
                len.saturating_sub(offset).min(buffer.len() as u64) as usize,
            );
            offset = offset.saturating_sub(len);
            buffer
                .split_off_mut(..part_len)
                .filter(|_| part_len > 0)
                .map(|part| (at, part))
        };
        for file in self.files() {
            if let Some((at, part)) = next_part(file.bytes) {
                read_at(file, at, part)?;
            }
        }
        for layer in self.layers() {
            if let Some((at, part)) = next_part(layer.bytes.end - layer.bytes.start) {
                layer.fill(layer.bytes.start + at, part)?;
            }
        }
        match buffer {
            [] => Ok(()),
            _ => Err(self.top.damaged("the file is truncated")),
        }
    }
}

pub(crate) fn top(disk: &dyn Disk, path: &Path) -> Result<Layer, SnapshotError> {
    let name = path.display().to_string();
    match disk.open(path, false) {
        Ok(file) => last_layer(file, name),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(SnapshotError::Missing { file: name })
        }
        Err(error) => Err(io_error("opening", &name)(error)),
    }
}

fn last_layer(file: Box<dyn File>, name: String) -> Result<Layer, SnapshotError> {
    let len = file.len().map_err(io_error("opening", &name))?;
    Layer::ending(file.into(), name, len)
}
