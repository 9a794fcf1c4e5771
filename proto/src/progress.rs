//! A leader's view of one peer.

use std::collections::VecDeque;

use crate::{Config, DEFAULT_PRIORITY, Index, LogId, ProgressState};

/// The replication mode of a peer.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum ReplicationMode {
    /// The match index is unknown, so the leader sends one message at a time.
    Probe {
        /// Whether sending is paused until an append reply or heartbeat reply arrives.
        paused: bool,
    },
    /// The logs match, so appends are pipelined.
    Replicate(Inflight),
    /// The peer needs compacted entries and is being sent a snapshot.
    Snapshot {
        /// A lower bound on the last index of the snapshot in flight.
        last: Index,
    },
}

/// The replication progress of one peer.
///
/// `matched` is confirmed by the peer and counts towards commits. `next` is a guess, which costs a message if it is
/// wrong. A new leader starts with `matched` at 0 and `next` after its last entry. `matched < next` always holds.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Progress {
    /// The highest index known to be durable on the peer and to match the leader's log.
    pub(crate) matched: Index,
    /// Next index to send.
    pub(crate) next: Index,
    pub(crate) mode: ReplicationMode,
    /// The first index of the pending `ReadLog` for this peer.
    pub(crate) reading: Option<Index>,
    /// Whether the peer has responded since the last quorum check.
    pub(crate) active: bool,
    /// The value of `active` at the last quorum check.
    was_active: bool,
    /// The highest ReadIndex round that the peer has echoed.
    pub(crate) round: u64,
    /// The election priority that the peer last reported.
    pub(crate) priority: u8,
    /// The highest commit index sent to the peer.
    pub(crate) sent_commit: Index,
    /// Whether the peer is a witness, which receives no payloads or snapshot files.
    pub(crate) witness: bool,
}

impl Progress {
    /// Creates the progress of a new peer. Probing starts at `last`, the leader's last index.
    pub(crate) fn new(last: Index, witness: bool) -> Self {
        Self {
            matched: 0,
            next: last + 1,
            mode: ReplicationMode::Probe { paused: false },
            reading: None,
            active: false,
            was_active: false,
            round: 0,
            priority: DEFAULT_PRIORITY,
            sent_commit: 0,
            witness,
        }
    }

    /// Starts a new quorum check period, in which the peer must respond again.
    pub(crate) fn begin_period(&mut self) {
        self.was_active = std::mem::take(&mut self.active);
    }

    /// Returns whether the peer responded in the current or previous quorum check period.
    pub(crate) fn is_active(&self) -> bool {
        self.active || self.was_active
    }

    /// Switches to probing, starting after the confirmed match index.
    pub(crate) fn probe(&mut self, paused: bool) {
        self.next = self.matched + 1;
        self.mode = ReplicationMode::Probe { paused };
    }

    /// Records that the peer matches up to `index`. Returns whether the match index advanced.
    pub(crate) fn on_matched(&mut self, index: Index, floor: Index) -> bool {
        let advanced = index > self.matched;
        self.matched = self.matched.max(index);
        self.next = self.next.max(self.matched + 1);
        match &mut self.mode {
            ReplicationMode::Probe { .. } if index == self.matched => self.replicate(),
            ReplicationMode::Snapshot { .. } if self.matched >= floor => self.replicate(),
            ReplicationMode::Replicate(inflight) => inflight.release(index),
            ReplicationMode::Probe { .. } | ReplicationMode::Snapshot { .. } => {}
        }
        advanced
    }

    /// Records that the peer lacks the leader's entry at `rejected`. `agree` is the highest entry at which the logs may
    /// still match (see `Terms::at_most`). Returns `false` for a stale rejection.
    pub(crate) fn on_rejected(&mut self, rejected: Index, agree: LogId) -> bool {
        if rejected <= self.matched {
            return false;
        }
        match self.mode {
            ReplicationMode::Snapshot { .. } => false,
            ReplicationMode::Replicate(_) => {
                self.probe(false);
                true
            }
            ReplicationMode::Probe { .. } if rejected + 1 != self.next => false,
            ReplicationMode::Probe { .. } => {
                self.next = rejected.min(agree.index + 1).max(self.matched + 1);
                self.mode = ReplicationMode::Probe { paused: false };
                true
            }
        }
    }

    /// Records that the entries up to `last` were sent.
    pub(crate) fn on_sent(&mut self, last: Index, bytes: usize) {
        match &mut self.mode {
            ReplicationMode::Probe { paused } => *paused = true,
            ReplicationMode::Replicate(inflight) => {
                if last >= self.next {
                    inflight.add(last, bytes);
                    self.next = last + 1;
                }
            }
            ReplicationMode::Snapshot { .. } => {}
        }
    }

    /// Treats the appends in flight as lost. A snapshot uses its own connection, and its result is reported separately.
    pub(crate) fn on_connection_lost(&mut self) {
        match &mut self.mode {
            // Keep `next`: a value that is too high costs only one rejection. Resetting it to 1 would offer a peer that
            // has never answered a snapshot that it may not need.
            ReplicationMode::Probe { paused } => *paused = true,
            ReplicationMode::Replicate(_) => self.probe(true),
            ReplicationMode::Snapshot { .. } => {}
        }
    }

    /// Handles the end of a snapshot transfer by probing at the snapshot's last entry, even if the transfer failed.
    ///
    /// A peer whose log already covers the snapshot refuses the file. Probing at a lower index would offer it the same
    /// snapshot forever.
    pub(crate) fn on_snapshot_sent(&mut self) {
        if let ReplicationMode::Snapshot { last } = self.mode {
            self.probe(true);
            self.next = self.next.max(last + 1);
        }
    }

    /// Returns the number of appends in flight and their payload bytes.
    pub(crate) fn inflight(&self) -> (usize, usize) {
        match &self.mode {
            ReplicationMode::Replicate(inflight) => (inflight.appends.len(), inflight.bytes),
            ReplicationMode::Probe { .. } | ReplicationMode::Snapshot { .. } => (0, 0),
        }
    }

    pub(crate) fn state(&self) -> ProgressState {
        match self.mode {
            ReplicationMode::Probe { .. } => ProgressState::Probe,
            ReplicationMode::Replicate(_) => ProgressState::Replicate,
            ReplicationMode::Snapshot { .. } => ProgressState::Snapshot,
        }
    }

    fn replicate(&mut self) {
        self.next = self.matched + 1;
        self.mode = ReplicationMode::Replicate(Inflight::default());
    }
}

/// Appends that were sent and not answered: last index and payload bytes of each, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(crate) struct Inflight {
    appends: VecDeque<(Index, usize)>,
    bytes: usize,
}

impl Inflight {
    pub(crate) fn is_full(&self, config: &Config) -> bool {
        self.appends.len() >= config.max_inflight_appends.max(1)
            || self.bytes >= config.max_inflight_bytes.max(1)
    }

    fn add(&mut self, last: Index, bytes: usize) {
        self.appends.push_back((last, bytes));
        self.bytes += bytes;
    }

    /// Releases the appends acknowledged up to `index`.
    fn release(&mut self, index: Index) {
        while let Some((_, bytes)) = self.appends.pop_front_if(|(last, _)| *last <= index) {
            self.bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixtures::config;

    fn id(index: Index) -> LogId {
        LogId { term: 1, index }
    }

    #[test]
    fn a_match_turns_probing_into_pipelining() {
        let mut peer = Progress::new(10, false);
        assert!(peer.on_rejected(10, id(6)));
        assert_eq!((peer.matched, peer.next), (0, 7));
        assert!(peer.on_matched(6, 0));
        assert_eq!(peer.mode, ReplicationMode::Replicate(Inflight::default()));
        assert_eq!((peer.matched, peer.next), (6, 7));
    }

    #[test]
    fn stale_answers_change_nothing() {
        let mut peer = Progress::new(10, false);
        peer.on_matched(8, 0);
        peer.on_sent(12, 30);
        let before = peer.clone();
        assert!(
            !peer.on_rejected(7, id(3)),
            "a rejection at or below the match"
        );
        assert!(!peer.on_matched(5, 0), "an older match");
        assert_eq!(peer, before);

        peer.probe(true);
        assert!(!peer.on_rejected(10, id(3)), "a rejection of another probe");
        assert_eq!(
            (peer.next, &peer.mode),
            (9, &ReplicationMode::Probe { paused: true })
        );
    }

    #[test]
    fn the_window_closes_by_count_and_by_bytes_and_opens_with_answers() {
        let config = Config {
            max_inflight_appends: 3,
            max_inflight_bytes: 100,
            ..config(1)
        };
        let mut window = Inflight::default();
        for last in 1..=3 {
            assert!(!window.is_full(&config));
            window.add(last, 10);
        }
        assert!(window.is_full(&config), "by count");
        window.release(2);
        assert!(!window.is_full(&config));
        window.add(4, 90);
        assert!(window.is_full(&config), "by bytes");
        window.release(4);
        assert_eq!(window, Inflight::default());
    }

    #[test]
    fn a_rejection_while_pipelining_goes_back_to_the_match() {
        let mut peer = Progress::new(10, false);
        peer.on_matched(10, 0);
        peer.on_sent(14, 1);
        assert!(peer.on_rejected(14, id(12)));
        assert_eq!((peer.matched, peer.next), (10, 11));
        assert_eq!(peer.mode, ReplicationMode::Probe { paused: false });
    }

    #[test]
    fn a_snapshot_ends_when_the_match_reaches_the_log() {
        let mut peer = Progress::new(10, false);
        peer.mode = ReplicationMode::Snapshot { last: 8 };
        peer.on_matched(3, 5);
        assert_eq!(peer.mode, ReplicationMode::Snapshot { last: 8 });
        peer.on_matched(6, 5);
        assert_eq!(peer.mode, ReplicationMode::Replicate(Inflight::default()));
        assert_eq!(peer.next, 7);
    }
}
