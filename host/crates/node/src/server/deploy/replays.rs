//! Replays commands with another plugin on a copy of an fsm: recent ones for a plan, or all since an upgrade for a
//! rollback.
//!
//! A *plan* is the report of a dry run of an upgrade or rollback. A *replay* applies logged commands with both plugins
//! and compares the results.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use coracle_client::{Code, Replayed};
use coracle_contract::Digest;
use coracle_driver::fsm::{CandidatePlugin, MemoryApproval, Rerun, SnapshotHeader, SoloError};
use coracle_driver::payload::{self, Attachment, Body};
use coracle_driver::{LogReader, SnapshotRef, SnapshotStore};
use coracle_log::SnapshotFiles;
use coracle_proto::{Entry, EntryKind, GroupId, Index};
use tempfile::TempDir;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::{Duration, Instant};
use tracing::warn;

use crate::backup::whole::{FlatSnapshot, unlinked_bytes};
use crate::server::artifacts::ArtifactStore;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::deploy::differences;
use crate::server::deploy::write_pauses::{WritePause, WritePauses};
use crate::server::features::Features;
use crate::server::fsms::checks::{CheckContext, Checks};
use crate::server::replicas::halfway;
use crate::server::rpc::Failure;

/// The maximum size of one log read.
const MAX_READ_BYTES: usize = 1 << 20;

/// The time limit of a plan's replay. After it, the plan reports partial results.
const PLAN_TIME: Duration = Duration::from_secs(20);

/// The number of catch-up rounds that a rollback's replay runs before pausing writes.
const MAX_ROUNDS: usize = 4;

/// The parameters of a rollback's replay.
#[derive(Debug)]
pub(super) struct RollbackParams {
    /// The snapshot retained at the upgrade.
    pub(super) snapshot: SnapshotRef,
    pub(super) old: Digest,
    /// The last entry to replay. Without one, the replay goes as far as the log.
    pub(super) through: Option<Index>,
    /// Whether to save the resulting state in a file that the rollback's log entry can refer to. False for a dry run.
    pub(super) is_wanted: bool,
}

/// The start of a replay: the preceding index, its snapshot (`None` at the fsm's creation), and the snapshot's store.
type Start<'a> = (Index, Option<SnapshotRef>, &'a SnapshotFiles);

/// A replay in progress.
struct ActiveReplay<'a> {
    rerun: Rerun,
    log: &'a dyn LogReader,
    group: GroupId,
    allowance: MemoryApproval<'a>,
    /// The range of replayed entries, with an exclusive start and an inclusive end.
    range: (Index, Index),
    /// The snapshot stores of the running plugin and the other plugin, in that order.
    scratch: [(SnapshotFiles, TempDir); 2],
}

/// Replays logs of this node.
#[derive(Debug)]
pub(crate) struct Replays {
    cluster: Arc<ClusterView>,
    artifacts: Arc<ArtifactStore>,
    checks: Arc<Checks>,
    inbox: Inbox,
    pauses: WritePauses,
}

impl Replays {
    pub(crate) fn new(parts: &Components, features: &Arc<Features>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            artifacts: Arc::clone(&parts.artifacts),
            checks: Arc::clone(&parts.checks),
            inbox: parts.inbox.clone(),
            pauses: WritePauses::new(parts, features),
        })
    }

    /// Replays, with the plugin `new`, the commands in the log that the plugin `running_plugin` has applied.
    pub(super) async fn forward(
        self: &Arc<Self>,
        group: GroupId,
        (running_plugin, new): (Digest, Digest),
        deadline: Instant,
    ) -> Result<Replayed, Failure> {
        self.run_in_background(group, deadline, move |this, check_context| {
            let through = this.applied(group);
            let from = this.find_start(group, running_plugin, through)?;
            let mut run =
                this.begin(group, from, CandidatePlugin::Successor(new), check_context)?;
            run.advance(
                through,
                Some(halfway(deadline).min(Instant::now() + PLAN_TIME)),
            )?;
            let mut shown = run.summarize();
            shown.log_end = (shown.through < through).then_some(through);
            Ok(shown)
        })
        .await
    }

    /// Replays the commands since an upgrade with the old plugin. Returns the comparison, the digest of the resulting
    /// state, and a write pause that the caller must hold until the rollback entry is decided.
    pub(super) async fn backward(
        self: &Arc<Self>,
        group: GroupId,
        params: RollbackParams,
        deadline: Instant,
    ) -> Result<(Replayed, Digest, Option<WritePause>), Failure> {
        let runtime = Handle::current();
        self.run_in_background(group, deadline, move |this, check_context| {
            let artifacts = &this.artifacts;
            let from = (
                params.snapshot.last.index,
                Some(params.snapshot),
                &artifacts.kept.files,
            );
            let mut run = this.begin(
                group,
                from,
                CandidatePlugin::Predecessor(params.old),
                check_context,
            )?;
            for _ in 0..MAX_ROUNDS {
                run.advance(
                    this.applied(group)
                        .min(params.through.unwrap_or(Index::MAX)),
                    None,
                )?;
            }
            let mut pause = None;
            if params.is_wanted && params.through.is_none() {
                // Without a pause, the rollback still succeeds if the fsm is idle.
                match runtime.block_on(this.pauses.begin(group, deadline)) {
                    Ok(begun) => pause = Some(begun),
                    Err(failure) => warn!(%group, %failure, "cannot pause writes for a rollback"),
                }
                run.advance(this.applied(group), None)?;
            }
            let (shown, saved) = (run.summarize(), run.rerun.save()?);
            if !params.is_wanted {
                return Ok((shown, saved.digest, pause));
            }
            let layers = run.scratch[1].0.layers(group, saved.last, &saved.digest)?;
            let flat_snapshot = FlatSnapshot::of(layers, artifacts.plugins.engine.store())?;
            artifacts.room.check(flat_snapshot.bytes, 0)?;
            let mut file =
                artifacts
                    .files
                    .create_image(group, saved.last, &flat_snapshot.header.encode())?;
            flat_snapshot.sections(&mut |section, bytes| Ok(file.write(section, bytes)?))?;
            let image = file.finish()?;
            artifacts.uses.record_use(Attachment::Image(image));
            Ok((shown, image, pause))
        })
        .await
    }

    /// Discards the group's retained states whose files are corrupt. Returns true if there were any.
    pub(super) async fn detect_damage(self: &Arc<Self>, group: GroupId) -> bool {
        let this = Arc::clone(self);
        let found = spawn_blocking(move || this.artifacts.kept.remove_damaged(group, &this.inbox));
        found.await.unwrap_or(false)
    }

    async fn run_in_background<T: Send + 'static>(
        self: &Arc<Self>,
        group: GroupId,
        deadline: Instant,
        work: impl FnOnce(&Self, CheckContext<'_>) -> anyhow::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let this = Arc::clone(self);
        let done = self
            .checks
            .run_on_copy(group, deadline, move |check| work(&this, check))
            .await;
        if matches!(done, Ok(Err(_))) {
            // Discard corrupt files, or every retry would start from the same one.
            self.detect_damage(group).await;
        }
        done.unwrap_or_else(|reason| Err(reason.into()))
            .map_err(|error| {
                let code = match error.downcast_ref() {
                    Some(SoloError::Guest(_)) => Code::Conflict,
                    // Another node may have more memory or an intact file.
                    _ => Code::Unavailable,
                };
                Failure::not_applied(
                    code,
                    format!("the replay on {} has failed: {error}", self.cluster.node),
                )
            })
    }

    fn applied(&self, group: GroupId) -> Index {
        self.cluster
            .workers
            .get(group)
            .map_or(0, |status| status.applied)
    }

    /// Finds the earliest start that no successful upgrade or restore follows: a snapshot, or the fsm's creation.
    fn find_start(
        &self,
        group: GroupId,
        running_plugin: Digest,
        through: Index,
    ) -> anyhow::Result<Start<'_>> {
        let (files, kept) = (&self.artifacts.files, &self.artifacts.kept);
        let floor = self
            .artifacts
            .log
            .floor(group)
            .context("the fsm was removed")?;
        let (mut after, mut base) = (floor.last.index, floor.base());
        read_log(&self.artifacts.log, group, (after, through), |entry| {
            match body(entry) {
                Some(Body::Create(spec)) if spec.plugin != running_plugin => base = None,
                Some(body) if body.creates_from_upload() => base = None,
                Some(body) if body.restored_upload().is_some() => after = entry.index,
                // This is a change of limits, or the upgrade itself. Neither needs handling here, because snapshots of
                // other plugins are filtered out below.
                Some(Body::Activate(spec) | Body::ActivateDroppingTimers(spec))
                    if spec.plugin == running_plugin => {}
                Some(Body::Activate(_) | Body::ActivateDroppingTimers(_) | Body::Rollback(_)) => {
                    after = entry.index;
                }
                _ => {}
            }
            Ok(true)
        })?;
        let mut snapshots = Vec::new();
        // Search the rollback store too, which keeps the last upgrade's snapshot after the regular store has deleted
        // it.
        for store in [files, &kept.files] {
            for file in store.list(group)? {
                snapshots.push((SnapshotHeader::decode(&file.header)?, file.digest, store));
            }
        }
        snapshots.sort_by_key(|(header, ..)| header.last.index);
        let mut candidates = Vec::from_iter(base.map(|base| (base, None, files)));
        for (header, digest, store) in snapshots {
            let index = header.last.index;
            if header.spec.plugin != running_plugin {
                candidates.clear();
            } else if index >= floor.last.index {
                candidates.push((index, Some(header.reference(digest)), store));
            }
        }
        // A successful upgrade or restore always writes a snapshot. If there is none at or after `after`, that change
        // failed, and the newest candidate is still valid.
        let chosen = candidates
            .iter()
            .find(|start| start.0 >= after)
            .or(candidates.last());
        chosen
            .cloned()
            .context("the node has no snapshot of the running plugin")
    }

    fn begin<'a, 'b: 'a>(
        &'a self,
        group: GroupId,
        (after, snapshot, files): Start<'_>,
        other: CandidatePlugin,
        check_context: CheckContext<'b>,
    ) -> anyhow::Result<ActiveReplay<'a>> {
        let artifacts = &self.artifacts;
        let scratch = [artifacts.kept.scratch()?, artifacts.kept.scratch()?];
        if let Some(SnapshotRef { last, digest, .. }) = &snapshot {
            let file = files.open(group, *last, digest)?;
            for (store, _) in &scratch {
                artifacts.room.check(unlinked_bytes(file.as_ref()), 0)?;
                store.copy_from(files, group, *last, digest)?;
            }
        }
        let stores = scratch
            .each_ref()
            .map(|store| Arc::new(store.0.clone()) as Arc<dyn SnapshotStore>);
        Ok(ActiveReplay {
            rerun: Rerun::begin(
                group,
                &check_context.context.machines,
                stores,
                snapshot,
                other,
            )?,
            log: &*artifacts.kept,
            group,
            allowance: check_context.allowance,
            range: (after, after),
            scratch,
        })
    }
}

impl ActiveReplay<'_> {
    fn advance(&mut self, through: Index, until: Option<Instant>) -> anyhow::Result<()> {
        let (range, mut skipped) = ((self.range.1, through), BTreeSet::new());
        read_log(self.log, self.group, range, |entry| {
            skipped
                .extend(payload::skips(&entry.payload).filter(|_| entry.kind == EntryKind::Normal));
            Ok(true)
        })?;
        read_log(self.log, self.group, range, |entry| {
            // Requesting 0 bytes only checks that the replay may continue.
            (self.allowance)(0).map_err(|reason| anyhow!(reason))?;
            self.rerun.step(entry, skipped.contains(&entry.index))?;
            self.range.1 = entry.index;
            Ok(until.is_none_or(|deadline| Instant::now() < deadline))
        })
    }

    fn summarize(&mut self) -> Replayed {
        let ends = self.rerun.ends(&mut *self.allowance);
        differences::replayed(self.range, self.rerun.comparison(), ends)
    }
}

/// Passes the entries in `after + 1..=through` to `visit`, until it returns false.
pub(super) fn read_log(
    log: &dyn LogReader,
    group: GroupId,
    (mut after, through): (Index, Index),
    mut visit: impl FnMut(&Entry) -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    while after < through {
        let entries = log.entries(group, after + 1, through, MAX_READ_BYTES)?;
        after = entries
            .last()
            .context("the log no longer contains the required entries")?
            .index;
        for entry in &entries {
            if !visit(entry)? {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// The decoded body of an entry, unless the entry is Raft's own.
pub(super) fn body(entry: &Entry) -> Option<Body> {
    let payload = (entry.kind == EntryKind::Normal).then(|| payload::decode(&entry.payload));
    Some(payload?.ok()?.body)
}
