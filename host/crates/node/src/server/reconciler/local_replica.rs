//! Verifies the checksums of a leader's stored state before it deletes one of the last other copies.
//!
//! A *checkpoint* is a log entry at which every replica writes a snapshot. A snapshot *links* table files: it has hard
//! links to them instead of copies.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_client::Code;
use coracle_driver::features::Feature;
use coracle_driver::fsm::{Mode, WorkerState};
use coracle_driver::payload::Body;
use coracle_driver::placement::disk_time;
use coracle_driver::steward::leaves_few_copies;
use coracle_driver::{Event, GroupStatus};
use coracle_proto::{Change, GroupId, Index, NodeId};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::transfers::{blocking, on_disk};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::membership::recoveries::request_survivor;
use crate::server::peers::Peers;
use crate::server::placement::report::need_of;
use crate::server::replicas::{Replicas, is_stuck_replica};
use crate::server::rpc::Failure;

/// How long a successful verification is cached. A rejected change is retried several times a second.
const VERIFICATION_TTL: Duration = Duration::from_secs(600);

/// The timeout for the checkpoint that links the current table files.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(300);

/// How long a learner's node may take to describe its replica.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The polling interval while waiting for consensus to register a checkpoint.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The time allowed for repairing a corrupt copy before it is read again.
const REPAIR_PAUSE: Duration = Duration::from_secs(1);

/// How long a check may take, besides the time for the size of the state.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// A check that times out starts from the beginning, so its limit allows for a disk that other work slows down.
const BUSY_DISK_FACTOR: u32 = 8;

/// The maximum number of concurrent reads. A read cannot be interrupted, so a hung read occupies a thread.
const MAX_READS: usize = 16;

/// Verifies this node's copies of the groups that it leads.
#[derive(Debug)]
pub(super) struct LocalReplicaVerifier {
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    artifacts: Arc<ArtifactStore>,
    /// The configuration index and time of each successful verification within the last [`VERIFICATION_TTL`].
    verified_groups: Mutex<BTreeMap<GroupId, (Index, Instant)>>,
    reads: Arc<Semaphore>,
}

impl LocalReplicaVerifier {
    pub(super) fn new(parts: &Components) -> Self {
        Self {
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            artifacts: Arc::clone(&parts.artifacts),
            verified_groups: Mutex::default(),
            reads: Arc::new(Semaphore::new(MAX_READS)),
        }
    }

    /// Verifies the local copy if `changes` require it, and returns whether it did. On corruption, starts a repair and
    /// fails.
    pub(super) async fn verify_before(
        &self,
        group: GroupId,
        changes: &[Change],
    ) -> Result<bool, Failure> {
        let raft = self.status(group).await?.raft;
        let (configuration, directory) = (raft.configuration, self.cluster.directory());
        let is_placed = directory
            .fsm_of(group)
            .is_some_and(|(_, fsm)| fsm.replica_set().is_some());
        let is_given_up = |node| !self.peers.reaches(node) && !directory.members.runs_fsms(node);
        if !leaves_few_copies(&configuration, changes, is_given_up) {
            return Ok(false);
        }
        let verified = self.verified_groups().get(&group).map(|entry| entry.0);
        if verified == Some(configuration.index) {
            return Ok(false);
        }
        // The learner of a cancelled move may have received nothing, so it could repair nothing either.
        let mut empty_learners = Vec::new();
        for peer in &raft.peers {
            if is_placed
                && peer.matched == 0
                && configuration.learners.contains(&peer.id)
                && self.confirms_empty_log(group, peer.id.node).await
            {
                empty_learners.push(peer.id.node);
            }
        }
        let is_unusable = |node| is_given_up(node) || empty_learners.contains(&node);
        if !leaves_few_copies(&configuration, changes, is_unusable) {
            return Ok(false);
        }
        self.link_tables(group).await?;
        self.verify_snapshot(group).await?;
        self.verify_plugin(group).await?;
        self.verify_log(group).await?;
        let found = (configuration.index, Instant::now());
        self.verified_groups().insert(group, found);
        Ok(true)
    }

    /// Returns true if `node` answers that it has stored nothing for `group`. The match index cannot show that, because
    /// every election resets the index to 0.
    async fn confirms_empty_log(&self, group: GroupId, node: NodeId) -> bool {
        let hello = self.peers.introduction(node);
        if !hello.is_some_and(|hello| hello.features.contains(Feature::Operations.name())) {
            return false;
        }
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        request_survivor(&self.peers, node, group, deadline)
            .await
            .is_ok_and(|replica| replica.is_none_or(|replica| replica.last.term == 0))
    }

    /// Takes a checkpoint of an fsm whose tables are open. They may have files that only the next snapshot would link.
    async fn link_tables(&self, group: GroupId) -> Result<(), Failure> {
        let has_open_tables = self.cluster.workers.get(group).is_some_and(|status| {
            status.rows.is_some()
                && status.state == WorkerState::Running
                && status.mode != Mode::Asleep
        });
        let Some(mut worker) = self
            .cluster
            .workers
            .watch(group)
            .filter(|_| has_open_tables)
        else {
            return Ok(());
        };
        let deadline = Instant::now() + CHECKPOINT_TIMEOUT;
        let becomes_stuck = async {
            worker
                .wait_for(|status| is_stuck_replica(status))
                .await
                .is_ok()
        };
        let taken = tokio::select! {
            taken = self.replicas.host_entry(group, Body::Checkpoint, deadline) => taken,
            _ = becomes_stuck => Err(unverified("the replica is stuck")),
        };
        let index = match taken {
            Ok(entered) => entered.index,
            // The entry was applied, but the plugin failed to save its state. A restart would use the existing
            // snapshot, so that is the snapshot to verify.
            Err(failure) if failure.index.is_some() => return Ok(()),
            Err(failure) => return Err(failure),
        };
        while Instant::now() < deadline {
            let newest = self.status(group).await?.snapshot;
            if newest.is_some_and(|snapshot| snapshot.last.index >= index) {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(unverified("the snapshot has not been written yet"))
    }

    /// Reads the newest snapshot with its layers and tables. Later ones add only files that are newly written.
    async fn verify_snapshot(&self, group: GroupId) -> Result<(), Failure> {
        let Some(snapshot) = self.status(group).await?.snapshot else {
            return Ok(());
        };
        let files = self.artifacts.files.clone();
        let verified = on_disk(move || files.verify(group, snapshot.last, &snapshot.digest));
        let Err(error) = self.read(group, "snapshot", verified).await? else {
            return Ok(());
        };
        // A busy fsm may have a newer snapshot on the same files. Only a report about the newest starts a repair.
        if let Some(last) = self
            .status(group)
            .await?
            .snapshot
            .map(|snapshot| snapshot.last)
        {
            self.inbox.push(Event::SnapshotDamaged { group, last });
        }
        sleep(REPAIR_PAUSE).await;
        Err(unverified(&error.to_string()))
    }

    /// Replaces a damaged or missing plugin file while another node still has the plugin.
    async fn verify_plugin(&self, group: GroupId) -> Result<(), Failure> {
        let Some(plugin) = self
            .cluster
            .workers
            .get(group)
            .and_then(|status| Some(status.spec.as_ref()?.plugin))
        else {
            return Ok(());
        };
        if group == GroupId::SYSTEM {
            // Group 0 runs a built-in state machine, which has no plugin file.
            return Ok(());
        }
        let artifacts = Arc::clone(&self.artifacts);
        let verified = async move { artifacts.plugin_file(plugin).await.map(drop) };
        self.read(group, "plugin", verified)
            .await?
            .map_err(|failure| unverified(&failure.to_string()))
    }

    async fn verify_log(&self, group: GroupId) -> Result<(), Failure> {
        let log = self.artifacts.log.clone();
        let Err(reason) = self
            .read(group, "log", blocking(move || log.verify(group)))
            .await?
        else {
            return Ok(());
        };
        sleep(REPAIR_PAUSE).await;
        Err(unverified(&format!(
            "{reason}; replace {}",
            self.cluster.node
        )))
    }

    async fn read<T: Send + 'static>(
        &self,
        group: GroupId,
        file: &str,
        read: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Failure> {
        let bytes = self
            .cluster
            .workers
            .get(group)
            .map_or(0, |status| need_of(&status).disk);
        let limit = READ_TIMEOUT + disk_time(bytes) * BUSY_DISK_FACTOR;
        let timeout_error = || {
            unverified(&format!(
                "cannot read the {file} within {} s; check the disk",
                limit.as_secs()
            ))
        };
        with_timeout(limit, &self.reads, read)
            .await
            .ok_or_else(timeout_error)
    }

    async fn status(&self, group: GroupId) -> Result<GroupStatus, Failure> {
        let status = self.inbox.status(group).await;
        status.ok_or_else(|| unverified("the replica was removed, or the node is busy"))
    }

    fn verified_groups(&self) -> MutexGuard<'_, BTreeMap<GroupId, (Index, Instant)>> {
        let mut verified_groups = self
            .verified_groups
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        verified_groups.retain(|_, (_, at)| at.elapsed() < VERIFICATION_TTL);
        verified_groups
    }
}

/// Stops waiting for a read after `limit`. The read keeps its permit until it really ends.
async fn with_timeout<T: Send + 'static>(
    limit: Duration,
    permits: &Arc<Semaphore>,
    read: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    let finished = async {
        let permit = Arc::clone(permits).acquire_owned().await.ok()?;
        let task = tokio::spawn(async move {
            let _permit = permit;
            read.await
        });
        task.await.ok()
    };
    timeout(limit, finished).await.ok()?
}

fn unverified(reason: &str) -> Failure {
    let message =
        format!("the other replicas are kept until the leader's replica is verified: {reason}");
    Failure::not_applied(Code::Unavailable, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_read_that_hangs_times_out_and_keeps_only_its_own_permit() {
        let permits = Arc::new(Semaphore::new(2));
        let hung = with_timeout(
            Duration::from_millis(1),
            &permits,
            std::future::pending::<()>(),
        );
        assert_eq!(hung.await, None);
        assert_eq!(
            with_timeout(READ_TIMEOUT, &permits, async { 7 }).await,
            Some(7)
        );
        assert_eq!(permits.available_permits(), 1);
    }
}
