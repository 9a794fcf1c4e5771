//! Executes the driver's decisions about the states retained for rollbacks.
//!
//! After an upgrade, replicas keep the previous state and the later log entries, up to `snapshot.rollback_ms` and
//! `snapshot.rollback_bytes`. This module measures that data and deletes it when it expires.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::Context as _;
use coracle_client::Code;
use coracle_driver::SnapshotStore as _;
use coracle_driver::directory::HistoryStep;
use coracle_driver::rollback::retention::{self, LocalRevisions, RetainedRange, RetentionTask};
use coracle_proto::{GroupId, Index};
use tokio::time::{Duration, Instant, sleep};
use tracing::{debug, warn};

use crate::backup::whole::unlinked_bytes;
use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::transfers::blocking;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::deploy::replays::read_log;
use crate::server::deploy::revisions::{HISTORY_TIMEOUT, Revisions};
use crate::server::router::Router;
use crate::server::rpc::Failure;

const INTERVAL: Duration = Duration::from_secs(1);

/// The size charged per entry in addition to its payload, for its disk record and index slot.
const ENTRY_OVERHEAD: u64 = 128;

/// Measures and expires the states that this node retains for rollbacks.
#[derive(Debug)]
pub(crate) struct Retention {
    cluster: Arc<ClusterView>,
    router: Arc<Router>,
    artifacts: Arc<ArtifactStore>,
    revisions: Arc<Revisions>,
    inbox: Inbox,
    policy: retention::Retention,
    /// For each kept state, the index of the snapshot with which its table files were last compared.
    last_compared: BTreeMap<(GroupId, Index), Index>,
}

impl Retention {
    pub(crate) fn new(parts: &Components, revisions: &Arc<Revisions>) -> Self {
        let limits = &parts.settings.file.snapshot;
        Self {
            cluster: Arc::clone(&parts.cluster),
            router: Arc::clone(&parts.router),
            artifacts: Arc::clone(&parts.artifacts),
            revisions: Arc::clone(revisions),
            inbox: parts.inbox.clone(),
            policy: retention::Retention::new(limits.rollback_ms, limits.rollback_bytes),
            last_compared: BTreeMap::new(),
        }
    }

    /// Polls the retention for as long as the node runs.
    pub(crate) async fn run(mut self) {
        // The last directory version with nothing retained or pending, including on this node. It need not be scanned
        // again.
        let mut idle_directory = None;
        loop {
            sleep(INTERVAL).await;
            let (cluster, local_revisions) = (&self.cluster, self.artifacts.kept.list());
            let (time, directory) = (cluster.time.now(), cluster.directory());
            if local_revisions.is_empty()
                && idle_directory
                    .as_ref()
                    .is_some_and(|previous| Arc::ptr_eq(previous, &directory))
            {
                continue;
            }
            let is_idle = local_revisions.is_empty() && {
                let mut histories = directory.histories.iter();
                histories.all(|(_, history)| history.pending.is_none() && history.kept.is_none())
            };
            idle_directory = is_idle.then(|| Arc::clone(&directory));
            let tasks = self.policy.poll(
                time,
                &directory,
                |group| cluster.replica(group),
                &local_revisions,
            );
            for task in tasks {
                if let Err(failure) = self.execute(task).await {
                    debug!(%failure, "cannot update the retained rollback data; will retry");
                }
            }
            self.measure_tables(&local_revisions).await;
        }
    }

    /// Compares each kept state with its fsm's newest snapshot, once for each snapshot.
    async fn measure_tables(&mut self, local_revisions: &LocalRevisions) {
        self.last_compared
            .retain(|place, _| local_revisions.contains_key(place));
        for &(group, upgrade) in local_revisions.keys() {
            let newest = self
                .cluster
                .workers
                .get(group)
                .map_or(0, |status| status.snapshot_index);
            if newest
                <= self
                    .last_compared
                    .get(&(group, upgrade))
                    .copied()
                    .unwrap_or(upgrade)
            {
                continue;
            }
            let artifacts = Arc::clone(&self.artifacts);
            match blocking(move || unshared_bytes(&artifacts, group, upgrade)).await {
                Ok(bytes) => {
                    self.last_compared.insert((group, upgrade), newest);
                    self.policy.measured_tables(group, upgrade, bytes);
                }
                Err(reason) => {
                    debug!(%group, reason, "cannot measure the tables retained for a rollback")
                }
            }
        }
    }

    async fn execute(&mut self, task: RetentionTask) -> Result<(), Failure> {
        match task {
            RetentionTask::Settle(group) => self.revisions.settle_pending(group).await?,
            // Do not expire the data while a rollback is using it.
            RetentionTask::Note(group, HistoryStep::Expire(_))
                if self.cluster.workers.is_rolling_back(group) => {}
            RetentionTask::Note(group, step) => self.revisions.record(group, step).await?,
            RetentionTask::Measure(range) => {
                let artifacts = Arc::clone(&self.artifacts);
                let bytes = blocking(move || measure(&artifacts, range)).await;
                let bytes = bytes.map_err(|reason| Failure::not_applied(Code::Internal, reason))?;
                self.policy.measured(range, bytes);
            }
            RetentionTask::CatchUp => {
                self.router
                    .catch_up(Instant::now() + HISTORY_TIMEOUT)
                    .await?;
                self.policy.caught_up();
            }
            RetentionTask::Remove(group, index) => {
                let (kept, inbox) = (Arc::clone(&self.artifacts.kept), self.inbox.clone());
                if let Err(reason) = blocking(move || kept.remove(group, index, &inbox)).await {
                    warn!(%group, reason, "cannot delete a snapshot retained for a rollback; will retry at the \
                         next start");
                }
            }
        }
        Ok(())
    }
}

/// The bytes of the table files that a kept state links and the fsm's newest snapshot does not.
fn unshared_bytes(
    artifacts: &ArtifactStore,
    group: GroupId,
    upgrade: Index,
) -> anyhow::Result<u64> {
    let Some(kept) = artifacts.kept.get(group, upgrade) else {
        return Ok(0);
    };
    let old = artifacts.kept.files.open(group, kept.last, &kept.digest)?;
    if old.files().is_empty() {
        return Ok(0);
    }
    let newest = artifacts
        .files
        .list(group)?
        .pop()
        .context("the fsm has no snapshot")?;
    let new = artifacts.files.open(group, newest.last, &newest.digest)?;
    let shared = BTreeSet::from_iter(new.files().iter().map(|file| file.checksum));
    let unshared = old
        .files()
        .iter()
        .filter(|file| !shared.contains(&file.checksum));
    Ok(unshared.map(|file| file.bytes).sum())
}

/// Returns the size of a range of rollback data, excluding the table files that [`unshared_bytes`] measures.
fn measure(artifacts: &ArtifactStore, range: RetainedRange) -> anyhow::Result<u64> {
    let (kept, group) = (&artifacts.kept, range.group);
    let file = kept
        .get(group, range.upgrade)
        .filter(|_| range.after.is_none());
    let file =
        file.and_then(|snapshot| kept.files.open(group, snapshot.last, &snapshot.digest).ok());
    let mut bytes = file.map_or(0, |file| unlinked_bytes(file.as_ref()));
    let entries = (range.after.unwrap_or(range.upgrade), range.through);
    read_log(&**kept, group, entries, |entry| {
        bytes += entry.payload.len() as u64 + ENTRY_OVERHEAD;
        Ok(true)
    })?;
    Ok(bytes)
}
