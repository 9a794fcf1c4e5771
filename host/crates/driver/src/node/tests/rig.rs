//! A test node with the real Raft core, and a log whose writes become durable immediately or on request.

use bytes::Bytes;
use coracle_contract::{Digest, MachineSpec};
use coracle_proto::{Change, ConfigurationChange, Transition};
use coracle_proto::{Entry, LogId, ReplicaId};

use std::sync::Arc;

use coracle_proto::{Configuration, GroupId, Index, Instant, NodeId};

use crate::node::{Entropy, Event, Node, NodeConfig, Outbox};
use crate::payload::{Body, decode};
use crate::task::{Answer, Command, NotApplied, Progress, WaiterId};
use crate::{LogError, LogReader, Recovered, SnapshotRef, WriteKind};

pub(super) const GROUP: GroupId = GroupId(7);
pub(super) const SECOND: u64 = 1_000_000_000;

/// A node whose clock and disk the test controls.
pub(super) struct Bench {
    pub(super) node: Node,
    pub(super) now: Instant,
    voters: Vec<NodeId>,
    pub(super) wall: u64,
}

impl Bench {
    pub(super) fn new(voters: &[u64]) -> Self {
        Self {
            node: bare_node(NodeConfig::new(NodeId(1)), 1),
            voters: voters.iter().copied().map(NodeId).collect(),
            now: Instant(0),
            wall: 1_700_000_000 * SECOND,
        }
    }

    /// Creates the only voter of a group, with its first entry applied.
    pub(super) fn leading() -> Self {
        let mut bench = Self::new(&[1]);
        let mut out = bench.turn([bench.host()]);
        while !out.writes.is_empty() {
            out = bench.persist(&out);
        }
        bench.turn([applied(1)]);
        bench
    }

    /// Creates a replica that was added by entry `born` and has an empty log.
    pub(super) fn joining(born: Index) -> Self {
        let mut bench = Self::new(&[]);
        let out = bench.turn([bench.host_born(born)]);
        bench.persist(&out);
        bench
    }

    /// Removes the replica that is hosted.
    pub(super) fn end(&mut self) -> Outbox {
        let raft = self.node.status(GROUP).unwrap().raft;
        self.remove(raft.id.born, raft.configuration.index)
    }

    /// Requests the removal of the replica with the given `born` and configuration indexes.
    pub(super) fn remove(&mut self, born: Index, configuration: Index) -> Outbox {
        self.turn([Event::Remove {
            group: GROUP,
            born,
            configuration,
        }])
    }

    pub(super) fn host_born(&self, born: Index) -> Event {
        Event::Host {
            group: GROUP,
            born,
            configuration: Configuration::default(),
            base: 0,
            create: None,
        }
    }

    pub(super) fn config(&mut self, change: impl FnOnce(&mut NodeConfig)) {
        change(&mut self.node.config);
    }

    pub(super) fn host(&self) -> Event {
        Event::Host {
            group: GROUP,
            born: 0,
            configuration: Configuration::initial(self.voters.iter().copied()),
            base: 0,
            create: Some(spec()),
        }
    }

    pub(super) fn turn(&mut self, events: impl IntoIterator<Item = Event>) -> Outbox {
        let mut out = Outbox::default();
        self.node.turn(self.now, self.wall, events, &mut out);
        out
    }

    /// Makes the writes durable.
    pub(super) fn persist(&mut self, out: &Outbox) -> Outbox {
        let writes = out.writes.iter();
        let durable = writes.filter_map(|write| {
            let group = write.group;
            write.id.map(|id| Event::Persisted { group, id })
        });
        self.turn(durable.collect::<Vec<_>>())
    }
}

/// Creates a node that hosts no group.
pub(super) fn bare_node(config: NodeConfig, seed: u64) -> Node {
    restarted_node(config, &Recovered::default(), seed)
}

pub(super) fn restarted_node(config: NodeConfig, found: &Recovered, seed: u64) -> Node {
    node_with_log(config, found, Vec::new(), seed)
}

pub(super) fn node_with_log(
    config: NodeConfig,
    found: &Recovered,
    log: Vec<Entry>,
    seed: u64,
) -> Node {
    let log = Arc::new(FixedLog(log));
    Node::new(config, found, log, Box::new(Ones), Instant(0), seed)
}

#[derive(Debug)]
struct Ones;

impl Entropy for Ones {
    fn bytes(&mut self) -> [u8; 32] {
        [1; 32]
    }
}

/// A log that ignores writes, and returns one entry per read.
#[derive(Debug)]
struct FixedLog(Vec<Entry>);

impl LogReader for FixedLog {
    fn entries(
        &self,
        group: GroupId,
        index: Index,
        _: Index,
        _: usize,
    ) -> Result<Vec<Entry>, LogError> {
        let entry = self.0.iter().find(|entry| entry.index == index);
        Ok(vec![
            entry.ok_or(LogError::Compacted { group, index })?.clone(),
        ])
    }
}

pub(super) fn propose(waiter: u64, body: &'static [u8]) -> Event {
    Event::Propose {
        group: GROUP,
        proposal: crate::Proposal::Command(Command {
            body: Bytes::from_static(body),
            key: None,
            caller: None,
        }),
        waiter: WaiterId(waiter),
    }
}

pub(super) fn applied(index: Index) -> Event {
    worker(Progress::Applied(index))
}

pub(super) fn due(urgent: bool) -> Event {
    worker(Progress::CheckpointDue { urgent })
}

pub(super) fn worker(progress: Progress) -> Event {
    Event::Worker {
        group: GROUP,
        progress,
    }
}

pub(super) fn refused(why: NotApplied) -> Answer {
    Answer::NotApplied(why)
}

pub(super) fn replica(node: u64) -> ReplicaId {
    ReplicaId {
        node: NodeId(node),
        born: 0,
    }
}

pub(super) fn born(node: u64, born: Index) -> ReplicaId {
    ReplicaId {
        node: NodeId(node),
        born,
    }
}

pub(super) fn change(waiter: u64, change: Change) -> Event {
    Event::ChangeMembers {
        group: GROUP,
        change: ConfigurationChange {
            expect: None,
            changes: vec![change],
            transition: Transition::Auto,
        },
        waiter: WaiterId(waiter),
    }
}

pub(super) fn transfer(waiter: u64, to: Option<NodeId>) -> Event {
    Event::Transfer {
        group: GROUP,
        to,
        waiter: WaiterId(waiter),
    }
}

pub(super) fn snapshot(last: LogId) -> SnapshotRef {
    SnapshotRef {
        last,
        configuration: Configuration::initial([1, 2, 3].map(NodeId)),
        digest: Digest([9; 32]),
        plugin: Digest([3; 32]),
    }
}

pub(super) fn fetched(snapshot: SnapshotRef, last_skipped: Index) -> Event {
    Event::SnapshotFetched {
        group: GROUP,
        snapshot,
        last_skipped,
    }
}

pub(super) fn spec() -> MachineSpec {
    MachineSpec {
        plugin: Digest([3; 32]),
        config: Vec::new(),
        limits: coracle_contract::Limits::default(),
        contract: "0.1.0".into(),
        epoch: 1,
    }
}

pub(super) fn appended(out: &Outbox) -> Vec<Entry> {
    let kinds = out.writes.iter().map(|write| &write.kind);
    let entries = kinds.filter_map(|kind| match kind {
        WriteKind::Append { entries, .. } => Some(entries.clone()),
        _ => None,
    });
    entries.flatten().collect()
}

pub(super) fn bodies(out: &Outbox) -> Vec<Body> {
    let entries = appended(out).into_iter();
    entries
        .map(|entry| decode(&entry.payload).unwrap().body)
        .collect()
}
