//! Check-quorum (thesis §6.2): a leader that loses contact with a quorum steps down within a bounded time on its own
//! clock.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_proto::{Configuration, Envelope, Index, Instant, Message, NodeId, ReplicaId, Term};

use super::membership::is_quorum;
use super::{Check, violated};

/// The maximum time without a quorum, in quarters of the election timeout. A leader checks once per timeout, so a
/// message just after one check also satisfies the next. Another half timeout allows for late timers.
const MAX_SILENT_QUARTERS: u32 = 10;

/// Tracks each leader's contact with its peers.
#[derive(Debug, Default)]
pub(super) struct CheckQuorum {
    election_timeout: Duration,
    leaders: BTreeMap<NodeId, LeaderState>,
}

/// The state of one leader.
#[derive(Debug)]
struct LeaderState {
    own: ReplicaId,
    term: Term,
    /// The leader's clock at its last turn.
    now: Instant,
    /// The time spent as leader. A pause counts as one election timeout.
    awake: Duration,
    /// The value of `awake` when each peer's last message arrived.
    heard: BTreeMap<ReplicaId, Duration>,
    /// The start of the period in which a quorum of this configuration is required. A pause restarts the period,
    /// because the time of the leader's previous check is unknown and its next check is one timeout later.
    since: Duration,
    configuration: Index,
    /// Whether the group is quiescent, so that no messages are expected.
    quiet: bool,
    /// The time of the next check.
    next: Duration,
}

impl CheckQuorum {
    /// Creates a checker for this election timeout.
    pub(super) fn new(election_timeout: Duration) -> Self {
        Self {
            election_timeout,
            ..Self::default()
        }
    }

    /// Records the leader that a node reports. `now` is the node's clock.
    pub(super) fn leads(
        &mut self,
        at: NodeId,
        now: Instant,
        term: Term,
        leader: Option<ReplicaId>,
    ) {
        let Some(own) = leader.filter(|leader| leader.node == at) else {
            self.leaders.remove(&at);
            return;
        };
        if self.leaders.get(&at).is_none_or(|reign| reign.term != term) {
            let reign = LeaderState {
                own,
                term,
                now,
                awake: Duration::ZERO,
                heard: BTreeMap::new(),
                since: Duration::ZERO,
                configuration: 0,
                quiet: false,
                next: Duration::ZERO,
            };
            self.leaders.insert(at, reign);
        }
    }

    /// Discards the volatile state of a node that has stopped.
    pub(super) fn crashed(&mut self, at: NodeId) {
        self.leaders.remove(&at);
    }

    /// Records the start of a node's turn.
    pub(super) fn takes(&mut self, at: NodeId, now: Instant) {
        if let Some(reign) = self.leaders.get_mut(&at) {
            let passed = now.since(reign.now);
            reign.awake += passed.min(self.election_timeout);
            reign.now = now;
            if passed > self.election_timeout / 2 {
                reign.since = reign.awake;
            }
        }
    }

    /// Records a message that the node's replica receives in the current turn.
    pub(super) fn heard(&mut self, envelope: &Envelope) {
        if let Some(reign) = self.leaders.get_mut(&envelope.to.node)
            && reign.term == envelope.term
        {
            reign.heard.insert(envelope.from, reign.awake);
        }
    }

    /// Observes an outgoing message.
    pub(super) fn sent(&mut self, envelope: &Envelope) {
        let Some(reign) = self.leaders.get_mut(&envelope.from.node) else {
            return;
        };
        match &envelope.message {
            Message::Quiesce { .. } => reign.quiet = true,
            // A late reply can make a quiescent leader probe that peer without waking.
            Message::Append { entries, .. } if entries.is_empty() => {}
            Message::Heartbeat { .. } | Message::Append { .. } if reign.quiet => {
                reign.quiet = false;
                reign.since = reign.awake;
            }
            _ => {}
        }
    }

    /// Checks a node at the end of its turn. `configuration` returns the last configuration in the node's log.
    pub(super) fn turned(
        &mut self,
        at: NodeId,
        configuration: impl FnOnce() -> Option<Configuration>,
    ) -> Check {
        let step = self.election_timeout / 4;
        let Some(reign) = self.leaders.get_mut(&at) else {
            return Ok(());
        };
        if reign.quiet || reign.awake < reign.next {
            return Ok(());
        }
        reign.next = reign.awake + step;
        match configuration() {
            Some(configuration) => reign.look(&configuration, step * MAX_SILENT_QUARTERS),
            None => Ok(()),
        }
    }
}

impl LeaderState {
    fn look(&mut self, configuration: &Configuration, patience: Duration) -> Check {
        if self.configuration != configuration.index {
            self.configuration = configuration.index;
            self.since = self.awake;
        }
        let hears = |id: &ReplicaId| {
            let heard = self.heard.get(id).copied().unwrap_or_default();
            *id == self.own || self.awake - heard.max(self.since) <= patience
        };
        if is_quorum(configuration, hears) {
            return Ok(());
        }
        let (own, term) = (self.own, self.term);
        violated(
            "check-quorum",
            format!(
                "{own} leads term {term} and has heard no quorum of {configuration} for {patience:?}"
            ),
        )
    }
}
