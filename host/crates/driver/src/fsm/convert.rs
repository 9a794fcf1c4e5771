//! Converts an image into a portable snapshot, using the image's own plugin.
//!
//! One node does this before anything enters a log, so the result need not be deterministic.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A *portable snapshot* is the state as
//! serialized by the plugin itself.

use coracle_contract::{Digest, Explanation, Machines};

use super::header::SnapshotHeader;
use super::image_file::load;
use super::instance::FrozenImage;
use super::plain_sessions::plain_sessions;
use super::rows_file::read_rows;
use super::stop::{StepError, StopReason};
use crate::task::Step;
use crate::{Section, SnapshotError, SnapshotReader, SnapshotWriter};

/// An error from converting an image into a portable snapshot.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConvertError {
    /// The file has no image, or one that does not fit the plugin or the limits.
    #[error("the image cannot be loaded")]
    Load(Explanation),
    /// The plugin's `snapshot` is missing, has refused, or has failed.
    #[error("that plugin cannot write a portable snapshot")]
    Save(Explanation),
    /// This node lacks the memory for now.
    #[error("{0}")]
    NoMemory(String),
    /// This node is out of disk space.
    #[error("{0}")]
    NoRoom(String),
    /// Any other local failure.
    #[error("{0}")]
    Host(String),
}

/// Copies a snapshot's sessions and rows, and writes its state in portable form. Returns the new file's digest.
///
/// `header` is the source's header, with the limits and epoch for running its plugin. `create` receives the new header.
/// The thread's stack must be large enough for guest calls.
///
/// # Errors
/// See [`ConvertError`]. No file remains after an error.
pub fn convert(
    machines: &dyn Machines,
    mut header: SnapshotHeader,
    reader: &mut dyn SnapshotReader,
    create: impl FnOnce(&[u8]) -> Result<Box<dyn SnapshotWriter>, SnapshotError>,
) -> Result<Digest, ConvertError> {
    let Some(summary) = header.image.take() else {
        return Err(ConvertError::Load("the file has no image".into()));
    };
    header.keys.files = 0;
    let mut writer = create(&header.encode())?;
    plain_sessions(machines.store(), reader, &mut |bytes| {
        writer.write(Section::Sessions, bytes)
    })?;
    let rows = read_rows(machines.store(), reader)?;
    for chunk in rows.iter().flat_map(|rows| rows.plain()) {
        writer.write(Section::Rows, &chunk.map_err(SnapshotError::from)?)?;
    }
    let (spec, environment) = (&header.spec, &header.environment);
    let image = load(machines, spec, (&summary.outline, rows), reader)??;
    let instance = FrozenImage::after_entry(environment, image).fork(machines, spec, false)?;
    instance.write_state(environment, &spec.limits, writer.as_mut())?;
    Ok(writer.finish()?)
}

impl From<StepError> for ConvertError {
    fn from(error: StepError) -> Self {
        match error {
            StepError::Guest(failure) if failure.step == Step::Snapshot => {
                Self::Save(failure.detail)
            }
            StepError::Guest(failure) => Self::Load(failure.detail),
            StepError::Stop(StopReason::Unsupported(reason)) => Self::Load((&*reason).into()),
            StepError::Stop(StopReason::Starved(reason)) => Self::NoMemory(reason),
            StepError::Stop(StopReason::NoRoom(reason)) => Self::NoRoom(reason),
            StepError::Stop(stop) => Self::Host(stop.to_string()),
        }
    }
}

impl From<SnapshotError> for ConvertError {
    fn from(error: SnapshotError) -> Self {
        StepError::from(error).into()
    }
}
