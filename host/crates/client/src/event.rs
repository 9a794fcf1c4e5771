//! Operational events of nodes, such as leader changes and snapshots.

mod deserialize;

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::Deed;

/// An operational event on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Event {
    /// The event's id. A node's ids increase, even across restarts, so a subscriber can resume after the last id that
    /// it received.
    pub id: u64,
    /// The time on the node's clock, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The node on which the event occurred.
    pub node: u64,
    /// The affected Raft group, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<u64>,
    /// The name of the group's fsm, if the node knows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fsm: Option<String>,
    /// The event's type and details.
    #[serde(flatten)]
    pub what: Happening,
}

/// The type and details of a node event.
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
    /// A group's membership configuration was committed.
    ConfigurationChanged {
        /// A log index at which the configuration is in force.
        index: u64,
        /// The voting nodes.
        voters: Vec<u64>,
        /// The nodes that replicate the log without voting.
        learners: Vec<u64>,
    },
    /// This node took a snapshot.
    SnapshotTaken {
        /// Last log index in the snapshot.
        index: u64,
    },
    /// This node finished sending a snapshot.
    SnapshotSent {
        /// The receiving node.
        to: u64,
        /// Last log index in the snapshot.
        index: u64,
        /// The snapshot's size.
        bytes: u64,
    },
    /// This node received a snapshot.
    SnapshotReceived {
        /// The sending node.
        from: u64,
        /// Last log index in the snapshot.
        index: u64,
    },
    /// The state was replaced by a received snapshot.
    SnapshotInstalled {
        /// Last log index in the snapshot.
        index: u64,
    },
    /// This node started hosting an fsm.
    FsmHosted,
    /// The state machine has started on this node.
    FsmStarted {
        /// The SHA-256 of the fsm's plugin, in hex.
        plugin: String,
    },
    /// An fsm switched to another plugin.
    FsmUpgraded {
        /// The previous plugin.
        from: String,
        /// The new plugin.
        plugin: String,
        /// The log index at which the new plugin took over.
        index: u64,
    },
    /// This node no longer hosts the fsm.
    FsmRemoved,
    /// A fault has stopped the fsm on this node.
    FsmHalted {
        /// A human-readable reason.
        reason: String,
    },
    /// This node's replica stopped because its outcome chain (a running hash of command results) differs from another
    /// replica's.
    FsmQuarantined {
        /// The log index at which the chains were compared.
        index: u64,
        /// Whether another replica's state was accepted as correct. Otherwise, the whole fsm is stopped.
        outvoted: bool,
    },
    /// This node's replica left quarantine and is serving requests again.
    FsmQuarantineEnded,
    /// This node connected to another node.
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
        /// The setting's name.
        key: String,
        /// The new value.
        value: String,
    },
    /// The node was drained or undrained. A drained node transfers its leaderships to other nodes.
    Draining {
        /// Whether the node is now drained.
        on: bool,
    },
    /// An audited operation started or completed. Only cluster admins receive this event.
    Administered(Deed),
    /// The subscriber missed events because it was too slow or was disconnected for too long.
    ///
    /// An event type that is newer than this crate is also reported as one missed event. See
    /// [`EventStream::next_exact`](crate::EventStream::next_exact).
    Lagged {
        /// Number of missed events, if known.
        missed: Option<u64>,
    },
}

/// A category of events, for filtering.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EventKind {
    /// Leaders and terms.
    Leader,
    /// Changes to group membership.
    Membership,
    /// Snapshots taken, sent, received, installed.
    Snapshot,
    /// Fsms created, started, upgraded, removed, halted.
    Fsm,
    /// Connections to peers.
    Peer,
    /// The node itself: settings, draining.
    Node,
    /// Audit records, which every node publishes.
    Audit,
}

impl EventKind {
    /// All event kinds.
    pub const ALL: [Self; 7] = [
        Self::Leader,
        Self::Membership,
        Self::Snapshot,
        Self::Fsm,
        Self::Peer,
        Self::Node,
        Self::Audit,
    ];

    /// Returns the kind's name, as used in the API and on the command line.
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

/// The error from parsing an unknown event kind.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{text:?} is not an event kind: expected leader, membership, snapshot, fsm, peer, node or audit"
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
    /// Returns the event's kind, or `None` for events that cannot be filtered out.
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

/// A filter for node events.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EventFilter {
    /// The kinds to receive. An empty set selects all kinds.
    pub kinds: BTreeSet<EventKind>,
    /// Name of an fsm, to receive only its events.
    pub fsm: Option<String>,
}

impl EventFilter {
    /// Returns whether `event` matches the filter. [`Happening::Lagged`] always matches.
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
