//! Deadlines, and everything else that depends on time.
//!
//! A *promise* is a follower's commitment not to vote for a while, on which the leader's read lease depends.

use std::hash::{Hash, Hasher};
use std::time::Duration;

use crate::lease::Lease;
use crate::{Config, DEFAULT_PRIORITY, Instant, TimeView};

/// All deadlines of a replica. Two clocks always compare equal: a model checker then merges states
/// that differ in time only, and has finitely many to visit.
#[derive(Debug, Clone)]
pub(crate) struct Clock {
    /// The time of the current step.
    pub(crate) now: Instant,
    /// The election deadline, or the next quorum check on a leader.
    pub(crate) election: Instant,
    /// The deadline for the leader's next heartbeat.
    pub(crate) heartbeat: Instant,
    /// The deadline of a leadership transfer.
    pub(crate) transfer: Instant,
    /// The deadline for the leader's reply to a read index request.
    pub(crate) read: Instant,
    /// The lease state, used only on a leader.
    pub(crate) lease: Lease,
    /// When the leader of the term was last heard.
    last_leader_contact: Instant,
    /// The time until which this replica withholds its vote, because a leader may be serving lease reads.
    promised: Option<Instant>,
    /// The minimum election timeout: the base timeout T, plus T for each priority level below the default.
    min_timeout: Duration,
    /// The random jitter added to `min_timeout`, less than the base timeout.
    timeout_jitter: Duration,
}

impl Clock {
    /// Creates the clock. `bound` means that the replica may have made a lease promise before it restarted.
    pub(crate) fn new(config: &Config, now: Instant, jitter: u64, bound: bool) -> Self {
        let mut clock = Self {
            now,
            election: now,
            heartbeat: now,
            transfer: now,
            read: now,
            lease: Lease::default(),
            last_leader_contact: now,
            promised: bound.then(|| now + config.election_timeout),
            min_timeout: config.election_timeout,
            timeout_jitter: Duration::ZERO,
        };
        clock.randomize_timeout(config, jitter);
        clock.restart_election();
        clock
    }

    /// Draws the next election timeout from [T, 2T), or from a later range for a low-priority replica.
    pub(crate) fn randomize_timeout(&mut self, config: &Config, jitter: u64) {
        let base = u64::try_from(config.election_timeout.as_nanos()).unwrap_or(u64::MAX);
        self.timeout_jitter = Duration::from_nanos(jitter.checked_rem(base).unwrap_or(0));
        self.reconfigure(config);
    }

    /// Applies new settings, which take effect when the election timer next restarts.
    pub(crate) fn reconfigure(&mut self, config: &Config) {
        let steps = u32::from(DEFAULT_PRIORITY.saturating_sub(config.priority));
        self.min_timeout = config.election_timeout.saturating_mul(1 + steps);
    }

    /// Restarts the election timer. It never runs out before a promise ends, so that a replica which
    /// campaigns may vote for itself.
    pub(crate) fn restart_election(&mut self) {
        let due = self.now + self.min_timeout + self.timeout_jitter;
        self.election = self.promised.map_or(due, |until| until.max(due));
    }

    /// Restarts the timer by which a leader checks its quorum: T, without the random part that keeps
    /// candidates from campaigning at the same moment.
    pub(crate) fn restart_quorum_check(&mut self, config: &Config) {
        self.election = self.now + config.election_timeout;
    }

    /// Schedules the heartbeat at the next multiple of the interval, so that the heartbeats of all groups on a node
    /// coincide and can share packets.
    pub(crate) fn restart_heartbeat(&mut self, config: &Config) {
        let interval = u64::try_from(config.heartbeat_interval.as_nanos()).unwrap_or(u64::MAX);
        let since = self.now.0.checked_rem(interval).unwrap_or(0);
        self.heartbeat = Instant(self.now.0 - since) + config.heartbeat_interval;
    }

    pub(crate) fn restart_read(&mut self, config: &Config) {
        self.read = self.now + config.election_timeout;
    }

    /// Records a promise not to vote for `hold`. An existing promise is never shortened.
    pub(crate) fn promise(&mut self, hold: Duration) {
        self.promised = Some(self.now + hold).max(self.promised);
    }

    pub(crate) fn release_promise(&mut self) {
        self.promised = None;
    }

    pub(crate) fn is_promised(&self) -> bool {
        self.promised.is_some_and(|until| self.now < until)
    }

    pub(crate) fn restart_transfer(&mut self, config: &Config) {
        self.transfer = self.now + config.election_timeout;
    }

    /// Records contact with the leader and restarts the election timer.
    pub(crate) fn record_leader_contact(&mut self) {
        self.last_leader_contact = self.now;
        self.restart_election();
    }

    /// See [`TimeView`].
    pub(crate) fn view(&self, config: &Config, now: Instant) -> TimeView {
        let left = |until: Instant| until.since(now);
        TimeView {
            since_heard: now
                .since(self.last_leader_contact)
                .min(config.election_timeout),
            promise_left: self.promised.map_or(Duration::ZERO, left),
            election_left: left(self.election),
            lease: self.lease.view(config, now),
        }
    }

    /// Whether the leader was heard within the minimum election timeout (thesis §4.2.3).
    pub(crate) fn trusts_leader(&self, config: &Config) -> bool {
        self.now.since(self.last_leader_contact) < config.election_timeout
    }
}

impl PartialEq for Clock {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Clock {}

impl Hash for Clock {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}
