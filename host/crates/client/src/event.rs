//! Events of nodes.

mod heard;

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::Deed;

/// Something that has happened on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Event {
    /// A number that rises from event to event of a node, also over restarts. A follower that was
    /// cut off continues after the last one that it has seen.
    pub id: u64,
    /// Milliseconds since 1970, by that node's clock.
    pub time_ms: u64,
    /// The node on which it happened.
    pub node: u64,
    /// The group it is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<u64>,
    /// The name of the group's fsm, if the node knows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fsm: Option<String>,
    /// The event itself.
    #[serde(flatten)]
    pub what: Happening,
}

/// The kinds of events, with their details.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Happening {
    /// The leader or the term of a group has changed.
    LeaderChanged {
        /// The term.
        term: u64,
        /// The leader, if known.
        leader: Option<u64>,
        /// Whether this node leads now.
        leads: bool,
    },
    /// A configuration was committed.
    ConfigurationChanged {
        /// A log index at which the configuration is in force.
        index: u64,
        /// Nodes that vote.
        voters: Vec<u64>,
        /// Nodes that follow without a vote.
        learners: Vec<u64>,
    },
    /// A snapshot was taken here.
    SnapshotTaken {
        /// Last log index in the snapshot.
        index: u64,
    },
    /// A snapshot was sent to another node and has arrived.
    SnapshotSent {
        /// The other node.
        to: u64,
        /// Last log index in the snapshot.
        index: u64,
        /// Its size.
        bytes: u64,
    },
    /// A snapshot of another node has arrived.
    SnapshotReceived {
        /// The other node.
        from: u64,
        /// Last log index in the snapshot.
        index: u64,
    },
    /// The state was replaced by a received snapshot.
    SnapshotInstalled {
        /// Last log index in the snapshot.
        index: u64,
    },
    /// This node begins to run an fsm.
    FsmHosted,
    /// The state machine has started on this node.
    FsmStarted {
        /// SHA-256 of its plugin, in hex.
        plugin: String,
    },
    /// An fsm runs another plugin now.
    FsmUpgraded {
        /// The plugin before.
        from: String,
        /// The new plugin.
        plugin: String,
        /// The log index from which on it runs.
        index: u64,
    },
    /// This node does not run the fsm any more.
    FsmRemoved,
    /// A fault has stopped the fsm on this node.
    FsmHalted {
        /// The reason, for people.
        reason: String,
    },
    /// The replica on this node has stopped, because its outcome chain differs from that of another.
    FsmQuarantined {
        /// The log index at which the chains were compared.
        index: u64,
        /// Whether another state counts. If not, the whole fsm stands still.
        outvoted: bool,
    },
    /// The replica on this node serves again.
    FsmQuarantineEnded,
    /// This node has a connection to another one.
    PeerUp {
        /// The other node.
        peer: u64,
    },
    /// The connection to another node is lost.
    PeerDown {
        /// The other node.
        peer: u64,
    },
    /// A setting was changed at run time.
    ConfigChanged {
        /// Its key.
        key: String,
        /// Its value.
        value: String,
    },
    /// The node is drained (it hands its leaderships over), or takes part again.
    Draining {
        /// Whether it is drained.
        on: bool,
    },
    /// Somebody wants to change something, or it is known what came of it. Only for admins of the cluster.
    Administered(Deed),
    /// This follower missed events: it was too slow, or was away for too long. It also stands for one event
    /// that is newer than this crate, see [`EventStream::next_exact`](crate::EventStream::next_exact).
    Lagged {
        /// Number of missed events, if known.
        missed: Option<u64>,
    },
}

/// Kinds of events that can be selected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EventKind {
    /// Leaders and terms.
    Leader,
    /// Configurations of groups.
    Membership,
    /// Snapshots taken, sent, received, installed.
    Snapshot,
    /// Fsms created, started, upgraded, removed, halted.
    Fsm,
    /// Connections to peers.
    Peer,
    /// The node itself: settings, draining.
    Node,
    /// The audit trail. Each node tells it.
    Audit,
}

impl EventKind {
    /// Every kind.
    pub const ALL: [Self; 7] = [
        Self::Leader,
        Self::Membership,
        Self::Snapshot,
        Self::Fsm,
        Self::Peer,
        Self::Node,
        Self::Audit,
    ];

    /// Its word on the wire and on the command line.
    pub fn word(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Membership => "membership",
            Self::Snapshot => "snapshot",
            Self::Fsm => "fsm",
            Self::Peer => "peer",
            Self::Node => "node",
            Self::Audit => "audit",
        }
    }
}

impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

/// Error for a text that names no kind of events.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{text:?} is no kind of event: want leader, membership, snapshot, fsm, peer, node or audit"
)]
pub struct InvalidKind {
    text: String,
}

impl FromStr for EventKind {
    type Err = InvalidKind;

    fn from_str(text: &str) -> Result<Self, InvalidKind> {
        let found = Self::ALL.into_iter().find(|kind| kind.word() == text);
        found.ok_or_else(|| InvalidKind {
            text: text.chars().take(80).collect(),
        })
    }
}

impl Happening {
    /// The kind of the event; none for events that everybody receives.
    pub fn kind(&self) -> Option<EventKind> {
        Some(match self {
            Self::LeaderChanged { .. } => EventKind::Leader,
            Self::ConfigurationChanged { .. } => EventKind::Membership,
            Self::SnapshotTaken { .. }
            | Self::SnapshotSent { .. }
            | Self::SnapshotReceived { .. }
            | Self::SnapshotInstalled { .. } => EventKind::Snapshot,
            Self::FsmHosted
            | Self::FsmStarted { .. }
            | Self::FsmUpgraded { .. }
            | Self::FsmRemoved
            | Self::FsmQuarantined { .. }
            | Self::FsmQuarantineEnded
            | Self::FsmHalted { .. } => EventKind::Fsm,
            Self::PeerUp { .. } | Self::PeerDown { .. } => EventKind::Peer,
            Self::ConfigChanged { .. } | Self::Draining { .. } => EventKind::Node,
            Self::Administered(_) => EventKind::Audit,
            Self::Lagged { .. } => return None,
        })
    }
}

/// A selection of events.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EventFilter {
    /// Kinds of events; all if it is empty.
    pub kinds: BTreeSet<EventKind>,
    /// Name of an fsm, to receive only its events.
    pub fsm: Option<String>,
}

impl EventFilter {
    /// Whether an event is selected. [`Happening::Lagged`] always is.
    pub fn wants(&self, event: &Event) -> bool {
        let Some(kind) = event.what.kind() else {
            return true;
        };
        let named = self.fsm.is_none() || self.fsm == event.fsm;
        named && (self.kinds.is_empty() || self.kinds.contains(&kind))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(what: Happening, fsm: Option<&str>) -> Event {
        Event {
            id: 7,
            time_ms: 1,
            node: 1,
            group: fsm.map(|_| 3),
            fsm: fsm.map(str::to_owned),
            what,
        }
    }

    #[test]
    fn an_event_comes_back_from_one_flat_object() {
        let what = Happening::LeaderChanged {
            term: 4,
            leader: Some(2),
            leads: false,
        };
        let before = event(what, Some("kv"));
        let json = serde_json::to_string(&before).expect("events are json");
        assert_eq!(
            json,
            r#"{"id":7,"time_ms":1,"node":1,"group":3,"fsm":"kv","type":"leader_changed","term":4,"leader":2,"leads":false}"#
        );
        assert_eq!(serde_json::from_str::<Event>(&json).expect(&json), before);
    }

    #[test]
    fn a_filter_lets_through_what_was_asked_for_and_that_some_were_missed() {
        let filter = EventFilter {
            kinds: BTreeSet::from([EventKind::Snapshot]),
            fsm: Some("kv".into()),
        };
        let taken = || Happening::SnapshotTaken { index: 1 };
        let lagged = Happening::Lagged { missed: None };
        assert!(filter.wants(&event(taken(), Some("kv"))));
        assert!(filter.wants(&event(lagged, None)));
        assert!(!filter.wants(&event(taken(), Some("other"))));
        assert!(!filter.wants(&event(Happening::FsmRemoved, Some("kv"))));
        assert!(EventFilter::default().wants(&event(Happening::FsmRemoved, None)));
    }
}
