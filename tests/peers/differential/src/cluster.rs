//! Replicas and the network between them.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Members, Replica, Sends};

/// The maximum number of rounds for the network to become idle.
const MAX_ROUNDS: usize = 500;

/// The externally visible state of a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct View {
    /// Whether the replica is a leader.
    pub leads: bool,
    /// The current term.
    pub term: u64,
    /// The current configuration.
    pub members: Members,
    /// The committed payloads.
    pub committed: Vec<u64>,
}

struct Letter<M> {
    from: u64,
    to: u64,
    message: M,
}

/// Replicas in one process.
pub struct Cluster<R: Replica> {
    replicas: BTreeMap<u64, R>,
    /// The crashed nodes.
    down: BTreeSet<u64>,
    /// The pairs of nodes that are disconnected in both directions.
    cut: BTreeSet<(u64, u64)>,
    under_way: Vec<Letter<R::Message>>,
}

impl<R: Replica> Cluster<R> {
    /// Nodes 1 to `nodes`, the first `voters` of which are the group at its start.
    pub fn new(nodes: u64, voters: u64) -> Self {
        let first: Vec<u64> = (1..=voters).collect();
        Self {
            replicas: (1..=nodes).map(|id| (id, R::start(id, &first))).collect(),
            down: BTreeSet::new(),
            cut: BTreeSet::new(),
            under_way: Vec::new(),
        }
    }

    /// Lets `node` do something, if it is up.
    pub fn on(&mut self, node: u64, act: impl FnOnce(&mut R, &mut Sends<R::Message>)) {
        if self.down.contains(&node) {
            return;
        }
        let Some(replica) = self.replicas.get_mut(&node) else {
            return;
        };
        let mut sends = Sends::new();
        act(replica, &mut sends);
        let letters = sends.into_iter().map(|(to, message)| Letter {
            from: node,
            to,
            message,
        });
        self.under_way.extend(letters);
    }

    /// Returns the leaders in ascending order of term.
    pub fn leaders(&self) -> Vec<u64> {
        let up = self
            .replicas
            .iter()
            .filter(|(id, _)| !self.down.contains(id));
        let mut leaders: Vec<_> = up
            .filter(|(_, replica)| replica.leads())
            .map(|(id, replica)| (replica.term(), *id))
            .collect();
        leaders.sort_unstable();
        leaders.into_iter().map(|(_, id)| id).collect()
    }

    /// Delivers all messages in flight, dropping those on cut links.
    pub fn round(&mut self) {
        let mut letters = std::mem::take(&mut self.under_way);
        letters.sort_by_key(|letter| (letter.from, letter.to));
        for letter in letters {
            if self.passes(letter.from, letter.to) {
                self.on(letter.to, |replica, sends| {
                    replica.receive(letter.from, letter.message, sends);
                });
            }
        }
    }

    /// Runs rounds until no message is in flight. Leaders send heartbeats in between to detect lost messages.
    pub fn settle(&mut self) {
        for _ in 0..4 {
            self.run();
            for leader in self.leaders() {
                self.on(leader, |replica, sends| replica.heartbeat(sends));
            }
        }
        self.run();
    }

    fn run(&mut self) {
        for _ in 0..MAX_ROUNDS {
            if self.under_way.is_empty() {
                return;
            }
            self.round();
        }
        panic!("the network does not come to rest within {MAX_ROUNDS} rounds");
    }

    /// Drops all messages in flight.
    pub fn lose(&mut self) {
        self.under_way.clear();
    }

    /// Partitions `side` from the other nodes.
    pub fn partition(&mut self, side: &BTreeSet<u64>) {
        let ids: Vec<u64> = self.replicas.keys().copied().collect();
        self.cut = ids
            .iter()
            .flat_map(|a| ids.iter().map(move |b| (*a, *b)))
            .filter(|(a, b)| side.contains(a) != side.contains(b))
            .collect();
    }

    /// Removes the partition.
    pub fn heal(&mut self) {
        self.cut.clear();
    }

    /// Crashes a node.
    pub fn crash(&mut self, node: u64) {
        self.down.insert(node);
    }

    /// Restarts a crashed node.
    pub fn restart(&mut self, node: u64) {
        if self.down.remove(&node)
            && let Some(replica) = self.replicas.get_mut(&node)
        {
            replica.restart();
        }
    }

    /// Returns the visible state of every replica.
    pub fn view(&self) -> BTreeMap<u64, View> {
        let view = |(id, replica): (&u64, &R)| {
            let view = View {
                leads: replica.leads() && !self.down.contains(id),
                term: replica.term(),
                members: replica.members(),
                committed: replica.committed(),
            };
            (*id, view)
        };
        self.replicas.iter().map(view).collect()
    }

    /// Whether a message would arrive.
    pub fn passes(&self, from: u64, to: u64) -> bool {
        let up = self.replicas.contains_key(&to) && !self.down.contains(&to);
        up && !self.cut.contains(&(from, to))
    }
}
