//! Three in-memory replicas elect a leader and commit a command.
//!
//! `cargo run -p coracle-proto --example three_nodes`

#![allow(clippy::print_stdout, reason = "the example prints its result")]

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use coracle_proto::{
    Config, Configuration, Effect, Entry, EntryKind, GroupId, Index, Initial, Input, Instant,
    NodeId, ProposalId, Raft, ReplicaId, Role,
};

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// A replica, with a map as its disk and a list of commands as its state machine.
struct Node {
    raft: Raft,
    log: BTreeMap<Index, Entry>,
    applied: Index,
    commands: Vec<Bytes>,
}

impl Node {
    fn new(node: NodeId) -> Self {
        let config = Config::new(GroupId(1), ReplicaId { node, born: 0 });
        let initial = Initial {
            configurations: vec![Configuration::initial(NODES)],
            ..Initial::default()
        };
        // A real driver passes a random number, so that replicas rarely time out together.
        let jitter = node.0;
        Self {
            raft: Raft::new(config, initial, Instant(0), jitter),
            log: BTreeMap::new(),
            applied: 0,
            commands: Vec::new(),
        }
    }

    /// Stores entries. An entry at an existing index replaces that entry and all later ones.
    fn store(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            self.log.retain(|index, _| *index < entry.index);
            self.log.insert(entry.index, entry);
        }
    }

    /// Applies the commands up to `commit`, skipping the entries that Raft itself wrote.
    fn apply(&mut self, commit: Index) {
        for (_, entry) in self.log.range(self.applied + 1..=commit) {
            if entry.kind == EntryKind::Normal {
                self.commands.push(entry.payload.clone());
            }
        }
        self.applied = commit;
    }
}

/// Passes `input` to the node `to`, then performs effects until the cluster is idle.
fn run(nodes: &mut BTreeMap<NodeId, Node>, now: Instant, to: NodeId, input: Input) {
    let mut queue = VecDeque::from([(to, input)]);
    while let Some((to, input)) = queue.pop_front() {
        let node = nodes.get_mut(&to).expect("the recipient is a member");
        let mut effects = Vec::new();
        node.raft.step(now, input, &mut effects);
        for effect in effects {
            match effect {
                // A real driver also stores `hard_state`, and syncs the disk before it reports the write.
                Effect::Persist { id, entries, .. } => {
                    node.store(entries);
                    queue.push_back((to, Input::Persisted { id }));
                }
                Effect::Send(envelope) => {
                    queue.push_back((envelope.to.node, Input::Received(envelope)))
                }
                Effect::Commit { index } => node.apply(index),
                Effect::Accepted { .. } | Effect::LeaderChanged { .. } => {}
                other => panic!("unexpected effect on {to}: {other}"),
            }
        }
    }
}

fn main() {
    let mut nodes = BTreeMap::from(NODES.map(|id| (id, Node::new(id))));

    // Advance the clock to the earliest election timeout. That node campaigns unopposed.
    let (leader, (now, kind)) = nodes
        .iter()
        .filter_map(|(id, node)| Some((*id, node.raft.deadline()?)))
        .min_by_key(|(_, (deadline, _))| *deadline)
        .expect("every follower has an election timer");
    run(&mut nodes, now, leader, Input::Timeout { kind, jitter: 0 });
    assert_eq!(nodes[&leader].raft.role(), Role::Leader);
    println!("{leader} is the leader");

    let proposal = Input::Propose {
        id: ProposalId(1),
        payload: Bytes::from("x = 1"),
    };
    run(&mut nodes, now, leader, proposal);
    for (id, node) in &nodes {
        assert_eq!(node.commands, ["x = 1"]);
        println!("{id} applied {:?}", node.commands);
    }
}

#[test]
fn three_nodes_elect_a_leader_and_apply_a_command() {
    main();
}
