//! The addresses at which a node dials its peers.
//!
//! Any source can be stale. The directory changes only through a leader, which cannot be elected if all nodes have
//! moved. The configuration is as old as its last edit, and a node that was down has missed announcements. A node
//! therefore dials the addresses from all sources. A wrong address is harmless, since only the right node has the
//! certificate.
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};

use coracle_proto::{Index, NodeId};
use serde::{Deserialize, Serialize};

use crate::directory::ClusterMembers;

/// The addresses of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub id: u64,
    pub quic: String,
    pub http: String,
}

/// The persistent part of the address book. A restarted node must reach its peers before it has a directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredAddresses {
    /// The configured addresses, from which the next start detects edits.
    pub configured: Vec<Entry>,
    /// All nodes, with their addresses from the directory where available.
    pub nodes: Vec<Entry>,
    /// The index of the last membership change seen. Earlier changes are replayed after a restart, and ignored.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub index: Index,
    /// Addresses that an edit has replaced. They are not dialled, so that a copy of a cluster leaves the original
    /// alone.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub left: BTreeMap<u64, String>,
}

fn is_zero(index: &Index) -> bool {
    *index == 0
}

/// The known addresses of a node's peers.
#[derive(Debug, Clone)]
pub struct AddressBook {
    node: NodeId,
    kept: StoredAddresses,
    /// Addresses that peers have announced, kept until the directory has them too.
    told: BTreeMap<NodeId, String>,
    /// The source addresses of incoming connections. A node listens on the socket from which it dials.
    callers: BTreeMap<NodeId, String>,
}

impl AddressBook {
    /// Creates the address book from the persisted state and the current configuration.
    pub fn new(node: NodeId, mut kept: StoredAddresses, configured: Vec<Entry>) -> Self {
        for entry in &configured {
            if find(&kept.configured, entry.id) == Some(&entry.quic) {
                continue;
            }
            match find(&kept.nodes, entry.id) {
                None => kept.nodes.push(entry.clone()),
                Some(was) if *was == entry.quic => drop(kept.left.remove(&entry.id)),
                Some(was) => drop(kept.left.insert(entry.id, was.clone())),
            }
        }
        kept.configured = configured;
        Self {
            node,
            kept,
            told: BTreeMap::new(),
            callers: BTreeMap::new(),
        }
    }

    /// Returns the state to persist for the next start.
    pub fn kept(&self) -> &StoredAddresses {
        &self.kept
    }

    /// The other nodes.
    pub fn peers(&self) -> BTreeSet<NodeId> {
        let known = self.kept.nodes.iter().map(|entry| NodeId(entry.id));
        let contacted = self.told.keys().chain(self.callers.keys()).copied();
        known
            .chain(contacted)
            .filter(|peer| *peer != self.node)
            .collect()
    }

    /// Returns the candidate addresses of `node`, most likely first.
    pub fn addresses(&self, node: NodeId) -> Vec<&str> {
        let left = self.kept.left.get(&node.0);
        let sources = [
            self.told.get(&node),
            find(&self.kept.nodes, node.0).filter(|entry| Some(*entry) != left),
            find(&self.kept.configured, node.0),
            self.callers.get(&node),
        ];
        let mut addresses = Vec::new();
        for address in sources.into_iter().flatten().map(String::as_str) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses
    }

    /// Records the address that `node` has announced.
    pub fn told(&mut self, node: NodeId, quic: String) {
        if self.kept.left.get(&node.0) == Some(&quic) {
            self.kept.left.remove(&node.0);
        }
        self.told.insert(node, quic);
    }

    /// Records the source address of a connection from an otherwise unreachable node.
    pub fn called(&mut self, node: NodeId, from: String) {
        self.callers.insert(node, from);
    }

    /// Updates the addresses from the directory.
    pub fn follow(&mut self, members: &ClusterMembers) {
        if members.index < self.kept.index {
            return;
        }
        let kept = &mut self.kept;
        kept.index = members.index;
        // Group 0 may need a removed node until it has left, and the directory may not know a configured node yet.
        kept.nodes.retain(|entry| {
            let id = NodeId(entry.id);
            let is_configured = find(&kept.configured, entry.id).is_some();
            !members.nodes.contains_key(&id) && (members.is_removed(id) || is_configured)
        });
        let said = members.nodes.iter().map(|(id, node)| Entry {
            id: id.0,
            quic: node.quic.clone(),
            http: node.http.clone(),
        });
        kept.nodes.extend(said);
        kept.nodes.sort_by_key(|entry| entry.id);
        self.told.retain(|node, quic| {
            kept.left.contains_key(&node.0) || find(&kept.nodes, node.0) != Some(&*quic)
        });
    }

    /// Forgets a node that has left the cluster.
    pub fn forget(&mut self, node: NodeId) {
        self.kept.nodes.retain(|entry| entry.id != node.0);
        self.kept.left.remove(&node.0);
        self.told.remove(&node);
        self.callers.remove(&node);
    }
}

fn find(entries: &[Entry], id: u64) -> Option<&String> {
    Some(&entries.iter().find(|entry| entry.id == id)?.quic)
}

/// The former name of `StoredAddresses`.
#[deprecated(note = "renamed to `StoredAddresses`")]
pub use StoredAddresses as Kept;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::NodeRole;
    use crate::features::tests::cluster;

    const TWO: NodeId = NodeId(2);

    /// Starts node 1 with a configuration that lists nodes 1, 2, ... at the given addresses.
    fn start(kept: &StoredAddresses, configured: &[&str]) -> AddressBook {
        let entries = (1..).zip(configured).map(|(id, quic)| Entry {
            id,
            quic: (*quic).to_owned(),
            http: String::new(),
        });
        AddressBook::new(NodeId(1), kept.clone(), entries.collect())
    }

    /// Returns nodes 1 and 2, with node 2 at the given address.
    fn directory(index: Index, second: &str) -> ClusterMembers {
        let mut members = cluster(&[NodeRole::Voter; 2]).members;
        members.index = index;
        members.nodes.get_mut(&TWO).expect("a founder").quic = second.to_owned();
        members
    }

    fn founded() -> AddressBook {
        let mut book = start(&StoredAddresses::default(), &["q1", "a"]);
        book.follow(&directory(1, "a"));
        book
    }

    #[test]
    fn an_edit_holds_over_restarts_against_a_directory_that_has_not_heard_of_it() {
        let mut book = founded();
        for _ in 0..3 {
            book = start(book.kept(), &["q1", "b"]);
            book.follow(&directory(1, "a"));
            assert_eq!(book.addresses(TWO), ["b"]);
        }
        book.follow(&directory(2, "c"));
        assert_eq!(book.addresses(TWO), ["c", "b"]);
    }

    #[test]
    fn a_directory_that_is_replayed_takes_nothing_back() {
        let mut book = founded();
        book.follow(&directory(5, "c"));
        let mut book = start(book.kept(), &["q1", "a"]);
        book.follow(&directory(3, "b"));
        assert_eq!(book.addresses(TWO), ["c", "a"]);
    }

    #[test]
    fn a_node_is_looked_for_where_it_says_and_where_it_calls_from() {
        let mut book = start(founded().kept(), &["q1", "b"]);
        book.told(TWO, "a".into());
        book.called(TWO, "c".into());
        book.called(NodeId(7), "d".into());
        book.follow(&directory(1, "a"));
        assert_eq!(book.addresses(TWO), ["a", "b", "c"]);
        assert_eq!(book.addresses(NodeId(7)), ["d"]);
        assert_eq!(book.peers(), [TWO, NodeId(7)].into());
    }

    #[test]
    fn a_removed_node_is_dialled_until_it_has_left_and_never_after() {
        let mut book = founded();
        let mut without = directory(2, "a");
        without.nodes.remove(&TWO);
        book.follow(&without);
        assert_eq!(book.peers(), [TWO].into());
        book.forget(TWO);
        assert_eq!(start(book.kept(), &["q1", "a"]).peers(), [].into());
    }
}
