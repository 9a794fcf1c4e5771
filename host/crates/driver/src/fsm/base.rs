//! Describes the point from which a plugin instance is rebuilt, and starts an instance there: by `init`, from a
//! portable snapshot, or from an image.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A *portable snapshot* is the state as
//! serialized by the plugin itself.

use coracle_contract::{Digest, Environment, MachineSpec};
use coracle_proto::{GroupId, Index};

use super::baseline::ImageBaseline;
use super::header::SnapshotHeader;
use super::image_file::load;
use super::instance::{FrozenImage, Instance};
use super::options::WorkerContext;
use super::rows_file::read_rows;
use super::state_file::StateSource;
use super::stop::{StepError, StopReason};
use crate::SnapshotRef;

/// The starting point of an instance's history, which continues with the entries after `from`.
#[derive(Debug, Clone)]
pub(super) struct Base {
    /// The plugin and its settings.
    pub(super) spec: MachineSpec,
    /// The environment of the `init` or `restore` call.
    pub(super) environment: Environment,
    /// The snapshot to restore, or `None` to call `init`.
    pub(super) snapshot: Option<SnapshotRef>,
    /// Whether to load the snapshot's image instead of calling `restore`.
    pub(super) is_image: bool,
    /// The index of the last entry that the base includes. A rebuild replays the later entries.
    pub(super) from: Index,
    /// Time of the group as of `from`.
    pub(super) time: u64,
}

/// How an instance was created.
#[derive(Debug)]
pub(super) enum StartKind {
    ByInit,
    /// Restored from the portable snapshot with this digest.
    Restored(Digest),
    Loaded(FrozenImage, ImageBaseline),
}

impl Base {
    /// Creates a base at the entry of `environment`, which starts by `init` or from a portable snapshot.
    pub(super) fn new(
        spec: &MachineSpec,
        environment: &Environment,
        snapshot: Option<&SnapshotRef>,
    ) -> Self {
        Self {
            spec: spec.clone(),
            environment: *environment,
            snapshot: snapshot.cloned(),
            is_image: false,
            from: environment.index,
            time: environment.time,
        }
    }

    /// Creates a base from a snapshot and its header.
    pub(super) fn of(header: &SnapshotHeader, snapshot: &SnapshotRef) -> Self {
        Self {
            from: snapshot.last.index,
            is_image: header.image.is_some(),
            ..Self::new(&header.spec, &header.environment, Some(snapshot))
        }
    }

    /// Adapts this base for another plugin. Returns `None` unless the base is a portable snapshot: `init` would lose
    /// the compacted entries, and an image is specific to its plugin.
    pub(super) fn for_successor(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
    ) -> Option<Self> {
        (self.snapshot.is_some() && !self.is_image).then(|| Self {
            spec: spec.clone(),
            environment: *environment,
            ..self.clone()
        })
    }

    /// Starts an instance from a base that was started before, and suppresses the guest's repeated log output.
    pub(super) fn start(
        &self,
        context: &WorkerContext,
        group: GroupId,
        relax_limits: bool,
    ) -> Result<(Instance, StartKind), StepError> {
        self.begin(context, group, relax_limits, true)
    }

    /// Starts an instance. If `is_repeat` is true, the guest's log output is suppressed.
    pub(super) fn begin(
        &self,
        context: &WorkerContext,
        group: GroupId,
        relax_limits: bool,
        is_repeat: bool,
    ) -> Result<(Instance, StartKind), StepError> {
        let (machines, plugin) = (&*context.machines, self.spec.plugin);
        if !machines.has(&plugin) {
            return Err(StopReason::PluginMissing(plugin).into());
        }
        let mut source = match &self.snapshot {
            Some(snapshot) if self.is_image => {
                return self.load(context, group, snapshot, relax_limits);
            }
            Some(snapshot) => {
                Some(StateSource::open(context, group, snapshot)?.with_rows(machines)?)
            }
            None => None,
        };
        let state = source.as_mut().map(|source| source as _);
        let start = match is_repeat {
            true => Instance::start_again,
            false => Instance::start,
        };
        let started = start(machines, &self.spec, &self.environment, state, relax_limits);
        // A read error takes precedence, because it makes the guest's result meaningless.
        if let Some(error) = source.as_mut().and_then(|source| source.failed.take()) {
            return Err(error.into());
        }
        let mut instance = started?;
        instance.advance_to(self.from, self.time);
        let digest = source.map(StateSource::finish).transpose()?;
        Ok((
            instance,
            digest.map_or(StartKind::ByInit, StartKind::Restored),
        ))
    }

    fn load(
        &self,
        context: &WorkerContext,
        group: GroupId,
        snapshot: &SnapshotRef,
        relax_limits: bool,
    ) -> Result<(Instance, StartKind), StepError> {
        let (machines, files) = (&*context.machines, &context.snapshots);
        let mut reader = files.open(group, snapshot.last, &snapshot.digest)?;
        let header = SnapshotHeader::decode(reader.header()).ok();
        let no_image = || StopReason::Gone(format!("snapshot {} has no image", snapshot.last));
        let summary = header
            .and_then(|header| header.image)
            .ok_or_else(no_image)?;
        let rows = read_rows(machines.store(), reader.as_mut())?;
        let frozen = FrozenImage {
            image: load(
                machines,
                &self.spec,
                (&summary.outline, rows),
                reader.as_mut(),
            )??,
            at: self.from,
            time: self.time,
        };
        let instance = frozen.fork(machines, &self.spec, relax_limits)?;
        let baseline = ImageBaseline::loaded(snapshot, &summary, &*frozen.image);
        Ok((instance, StartKind::Loaded(frozen, baseline)))
    }
}
