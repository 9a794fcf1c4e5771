//! Images (snapshot files that users upload for a restore), and inspection of snapshot files.

use std::fs;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use coracle_contract::Digest;
use coracle_driver::fsm::{Label, read_label};
use coracle_driver::{File, Section, SnapshotError, SnapshotReader, SnapshotWriter};
use coracle_proto::{GroupId, LogId};

use crate::formats::NewerSnapshot;
use crate::snapshot_files::{EXTENSION, IMAGE_EXTENSION, SnapshotFiles, TEMPORARY_EXTENSION};
use crate::snapshot_format::{HEADER_START_BYTES, Head, io_error};
use crate::snapshot_layers::FileReader;

/// The metadata of a snapshot file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotInfo {
    pub group: GroupId,
    /// The last entry included in the snapshot.
    pub last: LogId,
    /// The digest in the file's trailer.
    pub digest: Digest,
    /// Length of the file.
    pub bytes: u64,
    /// The header supplied by the writer, unchanged.
    pub header: Vec<u8>,
}

/// A summary of a fully verified snapshot file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inspected {
    /// The file's metadata.
    pub info: SnapshotInfo,
    /// Identifies the source of the state. Absent in files from earlier releases.
    pub label: Option<Label>,
    /// Bytes of remembered commands, sessions and the label.
    pub session_bytes: u64,
    /// The size of the serialized state.
    pub state_bytes: u64,
    /// The compressed size of the memory pages.
    pub page_bytes: u64,
}

/// A read-only file outside the data directory.
#[derive(Debug)]
struct ReadOnly(fs::File);

impl File for ReadOnly {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }

    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads the whole snapshot file at `path`, verifying all checksums and the digest.
pub fn inspect_snapshot(path: &Path) -> Result<Inspected, SnapshotError> {
    let name = path.display().to_string();
    let file = fs::File::open(path).map_err(io_error("opening", &name))?;
    let open = || -> Result<_, SnapshotError> {
        let file = file.try_clone().map_err(io_error("opening", &name))?;
        FileReader::new(Box::new(ReadOnly(file)), name.clone())
    };
    let head = ReadOnly(file.try_clone().map_err(io_error("opening", &name))?);
    if let Some(newer) = NewerSnapshot::of(&head) {
        let reason = format!("{newer}: use the version of coracle that saved it, or a later one");
        return Err(SnapshotError::Damaged { file: name, reason });
    }
    let (mut reader, digest) = open()?;
    reader.verify()?;
    let (mut reader, _) = open()?;
    let session_bytes = section_bytes(&mut reader, Section::Sessions)?;
    let state_bytes = section_bytes(&mut reader, Section::State)?;
    Ok(Inspected {
        page_bytes: section_bytes(&mut reader, Section::Pages)?,
        info: info(&reader, digest),
        label: read_label(&mut open()?.0)?,
        session_bytes,
        state_bytes,
    })
}

/// Like [`SnapshotFiles::layers`], but for any self-contained file. `name` identifies it in errors.
pub fn layers_of_file(
    file: fs::File,
    name: String,
) -> Result<Vec<Box<dyn SnapshotReader>>, SnapshotError> {
    Ok(FileReader::new(Box::new(ReadOnly(file)), name)?
        .0
        .into_layers())
}

fn section_bytes(reader: &mut FileReader, section: Section) -> Result<u64, SnapshotError> {
    let mut bytes = 0;
    loop {
        match reader.read(section, usize::MAX)?.len() {
            0 => return Ok(bytes),
            some => bytes += some as u64,
        }
    }
}

fn info(reader: &FileReader, digest: Digest) -> SnapshotInfo {
    SnapshotInfo {
        group: reader.group(),
        last: reader.last(),
        digest,
        bytes: reader.file_len(),
        header: reader.header().to_vec(),
    }
}

impl SnapshotFiles {
    /// Lists the local snapshots of a group, oldest first. Skips corrupt files.
    pub fn list(&self, group: GroupId) -> Result<Vec<SnapshotInfo>, SnapshotError> {
        let mut found = Vec::new();
        for file in self.0.files_of(group, EXTENSION)? {
            match FileReader::within(&self.0, &file) {
                Ok((reader, digest)) if reader.group() == group => {
                    found.push(info(&reader, digest));
                }
                Err(error @ SnapshotError::Io { .. }) => return Err(error),
                // The file was just removed, or is corrupt. A restore from it reports the corruption.
                _ => {}
            }
        }
        Ok(found)
    }

    /// Removes the files of groups that are not hosted here: a checkpoint may have been finished
    /// after its group was removed.
    pub fn retain_groups(&self, hosted: impl Fn(GroupId) -> bool) -> Result<(), SnapshotError> {
        let name = self.0.path.display().to_string();
        let failed = || io_error("cleaning up the directory", &name);
        for file in self.0.disk.list(&self.0.path).map_err(failed())? {
            let group = file
                .file_name()
                .and_then(|name| name.to_str()?.strip_prefix('g')?.split_once('-'))
                .and_then(|(group, _)| group.parse().ok());
            if group.is_some_and(|group| !hosted(GroupId(group))) {
                self.0.disk.remove(&file).map_err(failed())?;
                self.0.links.remove(&file);
            }
        }
        Ok(())
    }

    /// Returns whether the complete image is stored locally.
    pub fn has_image(&self, digest: &Digest) -> bool {
        let path = self.0.image(digest, IMAGE_EXTENSION);
        FileReader::open(&*self.0.disk, &path).is_ok_and(|(_, found)| found == *digest)
    }

    /// Verifies a stored image in full. A corrupt image is deleted, because [`has_image`](Self::has_image) reads only
    /// the header and the trailer, so the file would keep an intact copy from being fetched or uploaded.
    pub fn verify_or_remove_image(&self, digest: &Digest) -> Result<SnapshotInfo, SnapshotError> {
        let path = self.0.image(digest, IMAGE_EXTENSION);
        match self.verify_image(&path, digest) {
            Err(SnapshotError::Damaged { file, reason }) if self.has_image(digest) => {
                let removed = self.0.disk.remove(&path);
                removed.map_err(io_error("removing", &file))?;
                let reason = format!("{reason}; the stored copy was deleted, so upload it again");
                Err(SnapshotError::Damaged { file, reason })
            }
            verified => verified,
        }
    }

    /// Starts writing a locally created image. The file gets its final name when the writer finishes.
    pub fn create_image(
        &self,
        group: GroupId,
        last: LogId,
        header: &[u8],
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        Ok(Box::new(
            self.begin(group, last, header, None, &[])?.of_image(),
        ))
    }

    /// Writes part of an incoming image at `offset`, and returns the length received so far. If that is less than
    /// `offset`, nothing was written. Concurrent uploads of an image are safe: they write identical bytes, and a
    /// complete image is never modified.
    pub fn add_to_image(
        &self,
        digest: &Digest,
        offset: u64,
        bytes: &[u8],
    ) -> Result<u64, SnapshotError> {
        if self.has_image(digest) {
            return Ok(self.image(digest)?.bytes);
        }
        let path = self.0.image(digest, TEMPORARY_EXTENSION);
        let name = path.display().to_string();
        let failed = || io_error("receiving", &name);
        let file = self.0.disk.open(&path, true).map_err(failed())?;
        let len = file.len().map_err(failed())?;
        let end = offset.saturating_add(bytes.len() as u64);
        if len < offset || end <= len {
            return Ok(len);
        }
        file.write_at(offset, bytes).map_err(failed())?;
        Ok(end)
    }

    /// Returns the header of a complete or partial image, if it has been received.
    pub fn image_header(&self, digest: &Digest) -> Option<Vec<u8>> {
        let paths =
            [TEMPORARY_EXTENSION, IMAGE_EXTENSION].map(|extension| self.0.image(digest, extension));
        let file = paths
            .iter()
            .find_map(|path| self.0.disk.open(path, false).ok())?;
        let mut start = [0; HEADER_START_BYTES];
        file.read_at(0, &mut start).ok()?;
        let mut head = vec![0; Head::encoded_len(&start).ok()?];
        file.read_at(0, &mut head).ok()?;
        Some(Head::decode(&head).ok()?.header)
    }

    /// Verifies a fully received image and durably renames it. Removes an invalid image.
    pub fn finish_image(&self, digest: &Digest) -> Result<SnapshotInfo, SnapshotError> {
        match self.finish_image_from(digest, digest, || Ok(())) {
            // A concurrent upload finished the image first.
            Err(_) if self.has_image(digest) => self.image(digest),
            finished => finished,
        }
    }

    /// Like [`finish_image`](Self::finish_image), for bytes that were added under the temporary name `parts`. Those
    /// bytes must be complete even if the image is already stored. Calls `verified` before the file is renamed.
    pub fn finish_image_from(
        &self,
        parts: &Digest,
        digest: &Digest,
        verified: impl FnOnce() -> io::Result<()>,
    ) -> Result<SnapshotInfo, SnapshotError> {
        let temporary = self.0.image(parts, TEMPORARY_EXTENSION);
        let finished = self.verify_image(&temporary, digest).and_then(|found| {
            verified().map_err(io_error("recording", &temporary.display().to_string()))?;
            self.publish_image(&temporary, digest)?;
            Ok(found)
        });
        if finished.is_err() {
            // If the removal fails, the next startup retries it.
            let _ = self.0.disk.remove(&temporary);
        }
        finished
    }

    fn publish_image(&self, temporary: &Path, digest: &Digest) -> Result<(), SnapshotError> {
        let name = temporary.display().to_string();
        let failed = || io_error("naming", &name);
        let file = self.0.disk.open(temporary, false).map_err(failed())?;
        file.sync().map_err(failed())?;
        let path = self.0.image(digest, IMAGE_EXTENSION);
        self.0.publish(temporary, &path)
    }

    fn verify_image(&self, path: &Path, digest: &Digest) -> Result<SnapshotInfo, SnapshotError> {
        let (mut reader, found) = FileReader::open(&*self.0.disk, path)?;
        reader.verify()?;
        if found != *digest {
            return Err(SnapshotError::Damaged {
                file: path.display().to_string(),
                reason: format!("its digest is {found}, not {digest}"),
            });
        }
        Ok(info(&reader, found))
    }

    /// The headers of all layers of an image.
    pub fn image_layer_headers(&self, digest: &Digest) -> Result<Vec<Vec<u8>>, SnapshotError> {
        let path = self.0.image(digest, IMAGE_EXTENSION);
        let layers = FileReader::open(&*self.0.disk, &path)?.0.into_layers();
        Ok(layers.iter().map(|layer| layer.header().to_vec()).collect())
    }

    /// Returns the metadata of an image.
    pub fn image(&self, digest: &Digest) -> Result<SnapshotInfo, SnapshotError> {
        let path = self.0.image(digest, IMAGE_EXTENSION);
        let (reader, found) = FileReader::open(&*self.0.disk, &path)?;
        Ok(info(&reader, found))
    }

    /// Lists the complete images left by an earlier run, and removes invalid image files.
    pub fn images(&self) -> Result<Vec<Digest>, SnapshotError> {
        let mut images = Vec::new();
        for file in self.0.files(IMAGE_EXTENSION)? {
            let name = file.display().to_string();
            match FileReader::open(&*self.0.disk, &file) {
                Ok((_, digest)) if self.0.image(&digest, IMAGE_EXTENSION) == file => {
                    images.push(digest);
                }
                Err(error @ SnapshotError::Io { .. }) => return Err(error),
                _ => {
                    let removed = self.0.disk.remove(&file);
                    removed.map_err(io_error("removing", &name))?;
                }
            }
        }
        Ok(images)
    }

    /// Removes a complete or partial image, and returns its size in bytes.
    pub fn remove_image(&self, digest: &Digest) -> Result<u64, SnapshotError> {
        let mut bytes = 0;
        for extension in [IMAGE_EXTENSION, TEMPORARY_EXTENSION] {
            let path = self.0.image(digest, extension);
            let name = path.display().to_string();
            let failed = || io_error("removing", &name);
            if let Ok(file) = self.0.disk.open(&path, false) {
                bytes += file.len().map_err(failed())?;
                self.0.disk.remove(&path).map_err(failed())?;
            }
        }
        Ok(bytes)
    }
}
