//! Reads an upload: a user's snapshot file from which an fsm is restored. Log entries call it an image.
//!
//! A *portable snapshot* is the state as serialized by the plugin itself.

use std::fmt::Display;
use std::sync::Arc;

use coracle_contract::rows::{Rows, RowsError};
use coracle_contract::{
    Digest, Explanation, FailureClass, Fault, HitLimit, Image, MachineSpec, Machines, Source,
    is_first_epoch,
};

use super::header::SnapshotHeader;
use super::host_state::HostState;
use super::image_file::load;
use super::key_file::read_archive;
use super::keys::IdempotencyKeys;
use super::options::CHUNK_BYTES;
use super::rows_file::read_within;
use super::state_file::{Overread, read_up_to_archive};
use super::stop::{GuestFailure, StepError, StopReason};
use crate::task::Step;
use crate::version::ClusterVersion;
use crate::{Hasher, Section, SnapshotError, SnapshotReader, SnapshotStore, SnapshotWriter};

/// Digits of an upload's digest that a replica's status may show.
const SHOWN_DIGITS: usize = 12;

/// An open upload. Read its keys first, then its rows, and then its image or portable snapshot.
#[derive(Debug)]
pub(super) struct Upload {
    digest: Digest,
    header: SnapshotHeader,
    reader: Box<dyn SnapshotReader>,
    first_archived: Overread,
    /// Whether the fsm was paused when it was saved. Known once the session section is read.
    pub(super) was_paused: bool,
}

impl Upload {
    /// Opens an upload for an fsm that runs with `spec`.
    pub(super) fn open(
        files: &dyn SnapshotStore,
        digest: Digest,
        spec: &MachineSpec,
    ) -> Result<Self, StepError> {
        let opened = match is_first_epoch(spec.epoch) {
            true => files.open_image_of_first_epoch(&digest),
            false => files.open_image(&digest),
        };
        let reader = opened.map_err(|error| match error {
            SnapshotError::Io { .. } => error.into(),
            _ => missing(digest, error),
        })?;
        let header = SnapshotHeader::decode(reader.header()).map_err(unreadable)?;
        Ok(Self {
            digest,
            header,
            reader,
            first_archived: Overread::new(),
            was_paused: false,
        })
    }

    /// The cluster version of the fsm that saved the file.
    pub(super) fn version(&self) -> ClusterVersion {
        self.header.version
    }

    /// Reads the newest keys and the host state. `has_methods` describes the target fsm.
    pub(super) fn read_session_section(
        &mut self,
        has_methods: bool,
    ) -> Result<(IdempotencyKeys, Option<HostState>), StepError> {
        let read = read_up_to_archive(self.reader.as_mut());
        let read = read.map_err(|_| missing(self.digest, "the file is damaged"))?;
        match read.map_err(unreadable)? {
            // Releases without methods cannot read the host state, so fail as they do to keep replicas identical.
            ((_, Some(_)), _) if !has_methods => Err(unreadable(
                "the file was saved by a machine with methods, but the fsm has none: upgrade the fsm first",
            )),
            ((sessions, host_state), rest) => {
                self.first_archived = rest;
                self.was_paused = sessions.pause.is_paused();
                Ok((sessions.keys, host_state))
            }
        }
    }

    /// Adds the archived keys, which directly follow what [`read_session_section`](Self::read_session_section) reads.
    pub(super) fn read_archive(
        &mut self,
        machines: &dyn Machines,
        keys: &mut IdempotencyKeys,
    ) -> Result<(), StepError> {
        let read = read_archive(machines.store(), self.reader.as_mut(), &self.first_archived);
        keys.archive = match read.map_err(|error| missing(self.digest, error))? {
            Err(RowsError::Store(error)) => return Err(StopReason::from(error).into()),
            archive => archive.map_err(unreadable)?,
        };
        // Archiving such a key again would falsify the archive's totals, which stops the fsm.
        match keys.has_duplicate().map_err(StopReason::from)? {
            true => Err(unreadable("the file contains an idempotency key twice")),
            false => Ok(()),
        }
    }

    /// Reads the rows and recomputes their totals.
    pub(super) fn rows(
        &mut self,
        machines: &dyn Machines,
        spec: &MachineSpec,
    ) -> Result<Option<Rows>, StepError> {
        let read = read_within(
            machines.store(),
            self.reader.as_mut(),
            spec.limits.store_bytes,
        );
        match read.map_err(|error| missing(self.digest, error))? {
            Ok(Some(mut rows)) if rows.is_flush_due() => {
                rows.flush().map_err(StopReason::from)?;
                Ok(Some(rows))
            }
            Ok(rows) => Ok(rows),
            Err(RowsError::Store(error)) => Err(StopReason::from(error).into()),
            Err(RowsError::Full { needed, .. }) => {
                let detail = Explanation {
                    limit: Some(HitLimit::new(&spec.limits, "store_bytes", Some(needed))),
                    .."the file's rows exceed the fsm's size limit".into()
                };
                let class = FailureClass::Memory;
                Err(StepError::of(
                    Step::Restore,
                    Fault::Failed { class, detail },
                ))
            }
            Err(error) => Err(unreadable(error)),
        }
    }

    /// Loads the image if the upload has no portable snapshot. `is_imaged` describes the target fsm.
    pub(super) fn only_image(
        &mut self,
        machines: &dyn Machines,
        spec: &MachineSpec,
        is_imaged: bool,
        rows: Option<&Rows>,
    ) -> Result<Option<Arc<dyn Image>>, StepError> {
        let Some(summary) = self.header.image.as_ref().filter(|image| !image.has_state) else {
            return Ok(None);
        };
        let plugin = self.header.spec.plugin;
        if plugin != spec.plugin || !is_imaged {
            return Err(unreadable(format_args!(
                "the file has only an image of plugin {plugin}, which the fsm is not running: try again, so that \
                 a leader of this release can convert the file"
            )));
        }
        let loaded = load(
            machines,
            spec,
            (&summary.outline, rows.cloned()),
            self.reader.as_mut(),
        );
        loaded
            .map_err(|error| missing(self.digest, error))?
            .map(Some)
    }

    /// Copies the portable snapshot, which must not exceed `limit` bytes.
    pub(super) fn copy_state(
        &mut self,
        limit: u64,
        writer: &mut dyn SnapshotWriter,
    ) -> Result<(), StepError> {
        let mut left = limit;
        while let chunk = self.next_chunk(CHUNK_BYTES, &mut left)?
            && !chunk.is_empty()
        {
            writer.write(Section::State, &chunk)?;
        }
        Ok(())
    }

    /// Passes the portable snapshot, of at most `limit` bytes, to `restore`. Also returns the snapshot's digest.
    pub(super) fn read_state<T>(
        self,
        limit: u64,
        rows: Option<&Rows>,
        restore: impl FnOnce(&mut dyn Source) -> Result<T, StepError>,
    ) -> Result<(T, Digest), StepError> {
        let mut source = UploadSource {
            upload: self,
            rows,
            left: limit,
            hasher: Hasher::default(),
            error: None,
        };
        let restored = restore(&mut source);
        // A damaged or oversized file takes precedence over the guest's result, however far the guest has read.
        while source.error.is_none()
            && source
                .read(CHUNK_BYTES)
                .is_ok_and(|chunk| !chunk.is_empty())
        {}
        match source.error {
            Some(error) => Err(error),
            None => Ok((restored?, source.hasher.finish())),
        }
    }

    fn next_chunk(&mut self, max: usize, left: &mut u64) -> Result<Vec<u8>, StepError> {
        let chunk = self.reader.read(Section::State, max);
        let chunk = chunk.map_err(|error| missing(self.digest, error))?;
        let rest = left.checked_sub(chunk.len() as u64);
        *left = rest.ok_or_else(|| GuestFailure::overflow(Step::Restore))?;
        Ok(chunk)
    }
}

struct UploadSource<'a> {
    upload: Upload,
    rows: Option<&'a Rows>,
    left: u64,
    hasher: Hasher,
    error: Option<StepError>,
}

impl Source for UploadSource<'_> {
    fn rows(&self) -> Option<&Rows> {
        self.rows
    }

    fn read(&mut self, max: usize) -> Result<Vec<u8>, String> {
        let chunk = self
            .upload
            .next_chunk(max, &mut self.left)
            .map_err(|error| {
                self.error = Some(error);
                "the upload is damaged or too large"
            })?;
        self.hasher.update(&chunk);
        Ok(chunk)
    }
}

/// Returns the error for an unusable local copy, which another node's copy may fix.
fn missing(digest: Digest, reason: impl Display) -> StepError {
    // Truncate the digest: all roles can see this reason, and earlier releases let anyone restore a known digest.
    let whole = digest.to_string();
    let message = format!("upload {whole}: {reason}").replace(&whole, &whole[..SHOWN_DIGITS]);
    StopReason::ImageMissing(digest, message).into()
}

/// Returns the error for invalid content, which is the same on every replica.
fn unreadable(reason: impl Display) -> StepError {
    GuestFailure::bad_result(Step::Restore, &reason.to_string()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_for_waiting_does_not_give_the_upload_away() {
        let digest = Digest([0xab; 32]);
        let StepError::Stop(stop) = missing(digest, format!("no file {digest}.image")) else {
            panic!("it does not wait");
        };
        let shown = "upload abababababab: no file abababababab.image";
        assert_eq!(stop.to_string(), shown);
    }
}
