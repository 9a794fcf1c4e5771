//! Dispatches the output of a node's turn. It runs under the node's lock and never blocks.
//!
//! A *turn* is one step of the consensus state machine: it consumes the queued events, and produces log writes,
//! messages and other actions for this crate to perform.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coracle_client::Happening;
use coracle_driver::fsm::{self, ReaderOptions, Worker, WorkerContext};
use coracle_driver::task::{Answer, NotApplied, Task, UnknownReason};
use coracle_driver::{Event, Floor, LeaderChange, Outbox, SnapshotRef, Stranger};
use coracle_log::Reader;
use coracle_proto::{Configuration, GroupId, Index, NodeId, ReplicaId};
use coracle_runtime::Engine;
use coracle_transport::Lane;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tracing::{debug, error, info, trace, warn};

use crate::metrics::Metrics;
use crate::server::artifacts::machines::Sandboxes;
use crate::server::artifacts::transfers::Transfer;
use crate::server::consensus::log_writer::Backlog;
use crate::server::fsms::Fsms;
use crate::server::fsms::readers::ReaderActor;
use crate::server::fsms::workers::{Reports, WorkerActor};
use crate::server::peers::Peers;

/// Routes the node's actions to the log, the transport and the workers.
pub(crate) struct Dispatch {
    /// The last index of each log at startup. Events up to that index are not published again.
    pub(crate) inherited: BTreeMap<GroupId, Index>,
    pub(crate) fsms: Arc<Fsms>,
    pub(crate) engine: Arc<Engine>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) backlog: Arc<Backlog>,
    pub(crate) log: Reader,
    pub(crate) context: WorkerContext,
    pub(crate) sandboxes: Sandboxes,
    pub(crate) reports: Reports,
    pub(crate) transfers: mpsc::Sender<Transfer>,
    pub(crate) strangers: mpsc::Sender<Stranger>,
}

#[cfg(feature = "failpoints")]
fn pass_places(out: &Outbox) {
    use crate::server::failpoints::{Place, pass};
    use coracle_proto::Message;
    let append = |envelope: &coracle_proto::Envelope| match &envelope.message {
        Message::Append { entries, .. } => !entries.is_empty(),
        _ => false,
    };
    if out.sends.iter().any(append) {
        pass(Place::BeforeSend);
    }
    if !out.answers.is_empty() {
        pass(Place::BeforeAnswer);
    }
    if !out.snapshots.is_empty() {
        pass(Place::BeforeSnapshotSend);
    }
}

impl Dispatch {
    pub(crate) fn run(&mut self, out: &mut Outbox) {
        if out.is_empty() {
            return;
        }
        trace!(?out);
        for group in out.removed.drain(..) {
            self.remove(group);
        }
        // Start workers before queuing the writes, because one of those may remove the same group.
        for group in out.started.drain(..) {
            match self.log.floor(group) {
                Some(floor) => {
                    self.start_worker(group, &floor);
                    self.reports
                        .cluster
                        .events
                        .publish(group, Happening::FsmHosted);
                }
                None => {
                    let reason =
                        format!("group {group} started, but this node has no record of the group");
                    self.reports.alarm.raise(reason);
                }
            }
        }
        self.metrics.timeline.decided(&out.tasks);
        self.backlog.add(&mut out.writes, &self.metrics);
        #[cfg(feature = "failpoints")]
        pass_places(out);
        self.send(out);
        for (group, task) in out.tasks.drain(..) {
            self.send_to_worker(group, task);
        }
        for (waiter, answer) in out.answers.drain(..) {
            self.reports.inbox.answer(waiter, answer);
        }
        for send in out.snapshots.drain(..) {
            self.transfer(Transfer::Send(Box::new(send)));
        }
        for (offer, wanted) in out.offers.drain(..) {
            self.transfer(Transfer::Offer { offer, wanted });
        }
        for (group, keep) in out.retain.drain(..) {
            self.transfer(Transfer::Retain { group, keep });
        }
        for change in out.leadership.drain(..) {
            let leader = change.leader.map(|replica| replica.node.0);
            info!(group = %change.group, term = change.term, leader, leads = change.leads, "leadership");
            self.leadership(change);
        }
        for (group, configuration) in out.configurations.drain(..) {
            #[cfg(feature = "failpoints")]
            crate::server::failpoints::pass(crate::server::failpoints::Place::BeforeConfigured);
            self.configured(group, &configuration);
        }
        for stranger in out.strangers.drain(..) {
            // A dropped notice is repeated as long as the leader keeps contacting the replica.
            let _ = self.strangers.try_send(stranger);
        }
        // The announcement triggers reconciliation, which finds the evicted replicas.
        for (group, _) in out.evicted.drain(..) {
            self.reports.cluster.mark_group_changed(group);
            self.reports.cluster.changes.notify();
        }
        for (group, reason) in out.fatal.drain(..) {
            error!(%group, reason, "a group was stopped");
            let reason = format!("group {group} was stopped: {reason}");
            self.reports.alarm.raise(reason);
        }
    }

    fn leadership(&self, change: LeaderChange) {
        let raft = &self.metrics.raft;
        let leader = change.leader.map(|replica| replica.node.0);
        if change.leads {
            raft.elections_won.inc();
        }
        if leader.is_some() {
            raft.leader_changes.inc();
        }
        let cluster = &self.reports.cluster;
        cluster.set_leader(change);
        let what = Happening::LeaderChanged {
            term: change.term,
            leader,
            leads: change.leads,
        };
        cluster.events.publish(change.group, what);
        cluster.changes.notify();
    }

    fn configured(&self, group: GroupId, configuration: &Configuration) {
        self.metrics.raft.config_changes.inc();
        let nodes = |replicas: &BTreeSet<ReplicaId>| -> Vec<u64> {
            replicas.iter().map(|replica| replica.node.0).collect()
        };
        let what = Happening::ConfigurationChanged {
            index: configuration.index,
            voters: nodes(&configuration.voters),
            learners: nodes(&configuration.learners),
        };
        if configuration.index > self.inherited(group) {
            self.reports.cluster.events.publish(group, what);
        }
        self.reports.cluster.mark_group_changed(group);
        self.reports.cluster.changes.notify();
    }

    fn inherited(&self, group: GroupId) -> Index {
        self.inherited.get(&group).copied().unwrap_or(0)
    }

    fn send(&self, out: &mut Outbox) {
        let mut lanes: BTreeMap<(NodeId, Lane), Vec<_>> = BTreeMap::new();
        for envelope in out.sends.drain(..) {
            let lane = Lane::of(&envelope);
            lanes
                .entry((envelope.to.node, lane))
                .or_default()
                .push(envelope);
        }
        for ((node, lane), envelopes) in lanes {
            if let Err(overflow) = self.peers.transport.send(node, lane, envelopes) {
                debug!(%overflow, "dropped outgoing Raft messages; they will be retransmitted");
            }
        }
    }

    /// Starts the worker and the reader of a group.
    pub(crate) fn start_worker(&self, group: GroupId, floor: &Floor) {
        let output = Some(Arc::clone(&self.reports.cluster.output));
        let context = WorkerContext {
            machines: self.sandboxes.writing_to(group, output).for_workers(),
            ..self.context.clone()
        };
        let worker = Worker::new(group, context.clone(), floor);
        let published = worker.published();
        let options = ReaderOptions::default();
        let reader = fsm::Reader::new(group, context, published, options);
        let times = &self.metrics.fsms;
        let (reports, memory) = (self.reports.clone(), self.engine.share());
        let worker = WorkerActor::new(
            group,
            worker,
            reports,
            times.apply.of(group),
            memory,
            self.inherited(group),
        );
        let cluster = Arc::clone(&self.reports.cluster);
        let reader = ReaderActor::new(group, reader, cluster, times.query.of(group));
        self.fsms.add(group, worker, reader);
        self.reports.cluster.changes.notify();
    }

    fn send_to_worker(&self, group: GroupId, task: Task) {
        if let Task::Install { snapshot } = &task {
            let index = snapshot.last.index;
            let what = Happening::SnapshotInstalled { index };
            self.reports.cluster.events.publish(group, what);
        }
        // Answer directly, because the worker may be busy with later entries that this read does not need.
        if let Task::Read { waiter, index } = task
            && let Some(status) = self.reports.cluster.workers.get(group)
            && status.state == fsm::WorkerState::Running
            && status.applied >= index
        {
            return self.reports.inbox.answer(waiter, Answer::ReadAt { index });
        }
        let Some(task) = self.fsms.send(group, task) else {
            return;
        };
        let inbox = &self.reports.inbox;
        let gone = || Answer::NotApplied(NotApplied::NoGroup);
        match task {
            Task::Read { waiter, .. } | Task::Recall { waiter, .. } => inbox.answer(waiter, gone()),
            Task::Expect { waiters, .. } => {
                for waiter in waiters.into_iter().flatten() {
                    let reason = UnknownReason::Removed;
                    inbox.answer(waiter, Answer::Unknown { reason });
                }
            }
            Task::Apply { .. }
            | Task::Install { .. }
            | Task::Retry
            | Task::Saved
            | Task::SnapshotDamaged
            | Task::Rest
            | Task::Reclaim
            | Task::Sleep
            | Task::Wake
            | Task::Hold { .. }
            | Task::Release { .. }
            | Task::Rule(_)
            | Task::PluginArrived { .. } => {}
        }
    }

    fn transfer(&self, transfer: Transfer) {
        match self.transfers.try_send(transfer) {
            Ok(()) => {}
            // Report the failure, so that the Raft core retries.
            Err(TrySendError::Full(Transfer::Send(send))) => {
                self.reports.inbox.push(Event::SnapshotSent {
                    group: send.group,
                    to: send.to,
                    delivered: false,
                });
            }
            Err(error) => warn!(%error, "cannot queue a snapshot transfer"),
        }
    }

    fn remove(&mut self, group: GroupId) {
        self.inherited.remove(&group);
        self.fsms.remove(group);
        self.metrics.fsms.forget(group);
        self.metrics.timeline.forget(group);
        self.reports
            .cluster
            .events
            .publish(group, Happening::FsmRemoved);
        self.reports.cluster.forget(group);
        self.transfer(Transfer::Retain {
            group,
            keep: Vec::<SnapshotRef>::new(),
        });
        self.reports.cluster.changes.notify();
    }
}
