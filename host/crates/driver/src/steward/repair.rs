//! Repairs stalled workers.
//!
//! A worker stalls if it lacks a plugin, an image, a snapshot or disk space, or if it failed to apply an entry that
//! other replicas may have applied.
//!
//! The *image* of a restore is an uploaded snapshot file. A *worker* applies one group's committed entries to its state
//! machine.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_proto::{GroupId, Index, Instant, NodeId};

use crate::directory::NodeRole;
use crate::fsm::{WorkerState, WorkerStatus};

use super::{Fetch, Peer, ReconcileAction, ReconcileTask, TaskOutcome, View};

/// The initial backoff between attempts to repair a halted worker. It doubles with each attempt.
const INITIAL_BACKOFF: Duration = Duration::from_secs(1);

/// The backoff stops doubling once it reaches this duration.
const BACKOFF_LIMIT: Duration = Duration::from_secs(60);

/// The state of each group's repair attempts.
#[derive(Debug, Default)]
pub(super) struct WorkerRepair {
    /// The groups whose worker is still stalled after a snapshot was fetched.
    stalled_after_fetch: BTreeSet<GroupId>,
    /// The groups that wait for a plugin that no node could supply.
    plugin_unavailable: BTreeSet<GroupId>,
    /// The backoff of each group whose worker is still halted after a repair attempt.
    repair_backoff: BTreeMap<GroupId, RepairBackoff>,
    /// The group whose fetch finished last. Concurrent fetches are limited, so groups take turns from here. Otherwise,
    /// unrepairable groups would starve the others.
    last: Option<GroupId>,
}

/// The backoff of a halted worker for which no peer had a newer snapshot. Such a snapshot may never exist.
#[derive(Debug, Clone, Copy)]
struct RepairBackoff {
    /// The commit index at the last attempt. No new snapshot can exist until it rises.
    commit: Index,
    pause: Duration,
    until: Instant,
}

impl WorkerRepair {
    /// Returns the actions that repair stalled workers.
    pub(super) fn turn(&mut self, now: Instant, view: &View) -> Vec<ReconcileAction> {
        self.record_outcomes(now, view);
        let workers = view.workers.values();
        let (before, behind): (Vec<_>, Vec<_>) =
            workers.partition(|worker| Some(worker.group) <= self.last);
        let workers = behind.into_iter().chain(before);
        let repair_actions = |worker| self.repair_actions(now, view, worker);
        workers.flat_map(repair_actions).collect()
    }

    /// Records finished fetches, and forgets the groups that have recovered.
    fn record_outcomes(&mut self, now: Instant, view: &View) {
        for TaskOutcome { errand, done } in &view.ended {
            let ReconcileTask::Fetch { what, .. } = errand else {
                continue;
            };
            match what {
                Fetch::Snapshot { group, .. } => {
                    self.last = Some(*group);
                    self.back_off(now, view, *group);
                    match done {
                        true => self.stalled_after_fetch.insert(*group),
                        false => self.stalled_after_fetch.remove(group),
                    };
                }
                Fetch::Plugin { group, .. } => {
                    self.last = Some(*group);
                    match done {
                        true => self.plugin_unavailable.remove(group),
                        false => self.plugin_unavailable.insert(*group),
                    };
                }
                Fetch::Image { group, .. } => self.last = Some(*group),
                Fetch::AuthorityKey => {}
            }
        }
        let may_be_in_state = |group: &GroupId, is: fn(&WorkerState) -> bool| {
            !view.shows(*group)
                || view
                    .workers
                    .get(group)
                    .is_some_and(|worker| is(&worker.state))
        };
        self.stalled_after_fetch.retain(|group| {
            may_be_in_state(group, |state| {
                matches!(state, WorkerState::WaitingForSnapshot { .. })
            })
        });
        self.plugin_unavailable.retain(|group| {
            may_be_in_state(group, |state| {
                matches!(state, WorkerState::WaitingForPlugin { .. })
            })
        });
        self.repair_backoff.retain(|group, _| {
            may_be_in_state(group, |state| {
                matches!(
                    state,
                    WorkerState::Halted { .. } | WorkerState::Quarantined(_)
                )
            })
        });
    }

    /// Starts or extends a group's backoff after a snapshot fetch.
    fn back_off(&mut self, now: Instant, view: &View, group: GroupId) {
        let commit = commit(view, group);
        let before = self.repair_backoff.get(&group);
        let before = before.filter(|before| before.commit == commit);
        let pause = before.map_or(INITIAL_BACKOFF, |before| {
            match before.pause < BACKOFF_LIMIT {
                true => before.pause * 2,
                false => before.pause,
            }
        });
        let until = now + pause;
        let repair_backoff = RepairBackoff {
            commit,
            pause,
            until,
        };
        self.repair_backoff.insert(group, repair_backoff);
    }

    fn is_backing_off(&self, now: Instant, view: &View, group: GroupId) -> bool {
        let repair_backoff = self.repair_backoff.get(&group);
        repair_backoff
            .is_some_and(|backoff| backoff.until > now && backoff.commit == commit(view, group))
    }

    fn repair_actions(
        &self,
        now: Instant,
        view: &View,
        worker: &WorkerStatus,
    ) -> Vec<ReconcileAction> {
        let group = worker.group;
        let needed: Vec<_> = match &worker.state {
            WorkerState::WaitingForRoom { .. } => return vec![ReconcileAction::Retry(group)],
            // If no node has the plugin any more, they all have snapshots after the entry that references it.
            WorkerState::WaitingForPlugin { plugin } => {
                let (plugin, at_least) = (*plugin, worker.applied + 1);
                let behind = Fetch::Snapshot { group, at_least };
                let behind = self.plugin_unavailable.contains(&group).then_some(behind);
                let plugin = Fetch::Plugin { group, plugin };
                std::iter::once(plugin).chain(behind).collect()
            }
            // If no node has the image any more, the snapshot of one that has restored from it will
            // do.
            WorkerState::WaitingForSnapshot { image, .. } => {
                let image = image.map(|image| Fetch::Image { group, image });
                let images = image.into_iter();
                images.chain([self.snapshot(view, group)]).collect()
            }
            WorkerState::Halted { .. } | WorkerState::Quarantined(_)
                if self.is_backing_off(now, view, group) =>
            {
                return Vec::new();
            }
            WorkerState::Quarantined(quarantine) if quarantine.is_outvoted() => {
                vec![Fetch::Snapshot {
                    group,
                    at_least: quarantine.through + 1,
                }]
            }
            // A failure, such as a full disk, may have kept an undecided replica from computing its chain head.
            WorkerState::Quarantined(_) => return vec![ReconcileAction::Retry(group)],
            WorkerState::Halted { .. } => vec![Fetch::Snapshot {
                group,
                at_least: worker.applied + 1,
            }],
            _ => return Vec::new(),
        };
        let from = sources(view, group);
        let fetch = |what| {
            let from = from.clone();
            ReconcileAction::Begin(ReconcileTask::Fetch { what, from })
        };
        needed.into_iter().map(fetch).collect()
    }

    /// Returns a fetch for the lost snapshot or a newer one. If a fetched snapshot did not help, only a newer one can:
    /// a replica that is stalled at the same entry has nothing better.
    fn snapshot(&self, view: &View, group: GroupId) -> Fetch {
        let status = view.groups.get(&group);
        let lost = status.and_then(|status| status.snapshot.as_ref());
        let lost = lost.map_or(0, |snapshot| snapshot.last.index);
        let at_least = lost + u64::from(self.stalled_after_fetch.contains(&group));
        Fetch::Snapshot { group, at_least }
    }
}

fn commit(view: &View, group: GroupId) -> Index {
    view.groups
        .get(&group)
        .map_or(0, |status| status.raft.commit)
}

/// Returns the peers to fetch from: connected ones first, and the busy leader late. Nodes that are leaving or no longer
/// run fsms come last, but may have the only copy.
fn sources(view: &View, group: GroupId) -> Vec<NodeId> {
    let leader = view
        .groups
        .get(&group)
        .and_then(|status| status.raft.leader);
    let leads = |node: NodeId| leader.is_some_and(|leader| leader.node == node);
    let nodes = &view.directory.1.members.nodes;
    let runs_fsms = |node: NodeId| {
        let known = nodes.get(&node);
        known.is_some_and(|member| !member.leaving && member.role != NodeRole::Witness)
    };
    let rank = |node, peer| (peer != Peer::Connected, !runs_fsms(node), leads(node), node);
    let peers = view.peers.iter().map(|(node, peer)| rank(*node, *peer));
    let mut peers: Vec<_> = peers.collect();
    peers.sort_unstable();
    peers.into_iter().map(|(.., node)| node).collect()
}
