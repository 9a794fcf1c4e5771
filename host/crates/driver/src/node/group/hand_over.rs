//! Transfers leadership away from a replica whose state machine is stalled or whose node is unfit.
//!
//! The leader does not know the state of other replicas' machines, so it tries the voters in turn. If all are stalled,
//! leadership soon returns and stays for a while, because skipping the offending entry requires a leader. This backoff
//! grows, because every new leader appends an entry to a log that cannot be compacted.
//!
//! An unfit node also backs off if leadership keeps returning. It may be the only voter that is meant to remain, in
//! which case the others can be removed only while it leads.
//!
//! An unfit node first lets the host *drain* a group's webhooks: finish the requests in flight and log their results.
//! The group keeps serving meanwhile, because the node would store the same entries as a follower.
//!
//! A node is *unfit* while it should not lead, for example because its disk is nearly full.

use std::time::Duration;

use coracle_proto::{GroupId, Input, Instant, NodeId, TransferId};

use super::availability::Availability;
use super::replica::Replica;
use super::{Group, Turn};
use crate::Unfit;
use crate::task::NotApplied;

/// If leadership returns within this many election timeouts per voter, all voters are assumed to be stalled. The value
/// allows for transfers that time out.
const RETURN_TIMEOUTS: u32 = 2;

/// The initial backoff after leadership has returned, in election timeouts.
const INITIAL_BACKOFF_TIMEOUTS: u32 = 10;

/// The backoff stops doubling once it reaches this duration.
const BACKOFF_LIMIT: Duration = Duration::from_secs(60);

/// The election timeouts within which leadership counts as having returned to an unfit node. Also its maximum backoff.
const UNFIT_TIMEOUTS: u32 = 10;

/// The maximum time for which a transfer waits for the host to drain webhooks.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);

/// The state of the webhooks that this node sends for a group in the current term.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Hooks {
    #[default]
    Unused,
    Active,
    Draining {
        until: Instant,
    },
    Drained,
}

/// Whether a hand-over is being tried, and when it is tried again.
#[derive(Debug, Default)]
pub(in crate::node) struct HandOver {
    in_flight: Option<TransferId>,
    due: Option<Instant>,
    /// The target of the last transfer.
    last_target: Option<NodeId>,
    /// The time of the last successful transfer.
    done: Option<Instant>,
    /// The backoff used when leadership last returned.
    backoff: Duration,
    /// The backoff to use if leadership returns again while the node is unfit.
    next_unfit_backoff: Duration,
    /// The time until which the node keeps leadership despite being unfit.
    unfit_backoff_until: Instant,
    hooks: Hooks,
}

impl HandOver {
    pub(super) fn on_leader_changed(&mut self) {
        self.hooks = Hooks::Unused;
    }

    pub(in crate::node) fn on_hooks_started(&mut self) {
        if self.hooks == Hooks::Unused {
            self.hooks = Hooks::Active;
        }
    }

    pub(in crate::node) fn on_hooks_drained(&mut self, now: Instant) {
        if self.is_draining() {
            (self.hooks, self.due) = (Hooks::Drained, Some(now));
        }
    }

    pub(in crate::node) fn is_draining(&self) -> bool {
        matches!(self.hooks, Hooks::Draining { .. })
    }

    /// Returns true if another node could take over, and the transfer only waits for webhooks.
    fn awaits_drain(&self, replica: &Replica, turn: &Turn<'_>) -> bool {
        matches!(self.hooks, Hooks::Active | Hooks::Draining { .. })
            && turn.shared.fitness.allows_drain()
            && !replica.health.is_stalled()
            && self.next_target(replica, turn).is_some()
    }

    /// Begins, expires or cancels the drain that precedes a transfer.
    fn update_drain(&mut self, replica: &Replica, turn: &Turn<'_>) {
        let is_leaving =
            replica.should_hand_over(turn) && self.next_target(replica, turn).is_some();
        self.hooks = match self.hooks {
            Hooks::Draining { .. } | Hooks::Drained if !is_leaving => Hooks::Active,
            Hooks::Active if is_leaving && self.awaits_drain(replica, turn) => Hooks::Draining {
                until: turn.now + DRAIN_TIMEOUT,
            },
            Hooks::Draining { until } if until <= turn.now => Hooks::Drained,
            unchanged => unchanged,
        };
    }

    pub(super) fn forget_transfers(&mut self) {
        (self.done, self.backoff) = (None, Duration::ZERO);
    }

    fn reset_unfit_backoff(&mut self) {
        (self.next_unfit_backoff, self.unfit_backoff_until) = Default::default();
    }

    /// Records the election of a replica that should not lead. Leadership may return once by chance, so the backoff
    /// starts with the second return.
    pub(super) fn on_elected(&mut self, now: Instant, timeout: Duration) {
        let longest = timeout * UNFIT_TIMEOUTS;
        if self.done.is_some_and(|at| now.since(at) < longest) {
            self.unfit_backoff_until = now + self.next_unfit_backoff;
            self.next_unfit_backoff = (self.next_unfit_backoff * 2).clamp(timeout, longest);
        } else {
            self.reset_unfit_backoff();
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.due
    }

    /// Returns the refusal for clients while the disk is nearly full. It asks for a retry if another node is about to
    /// lead.
    pub(super) fn disk_space_refusal(
        &self,
        replica: &Replica,
        turn: &Turn<'_>,
    ) -> Option<NotApplied> {
        let lacks_space = turn.shared.fitness.has(Unfit::Disk)
            || replica.health.availability == Availability::NoRoom;
        if !lacks_space || self.awaits_drain(replica, turn) {
            return None;
        }
        let is_due = self.due.is_some_and(|at| at <= turn.now);
        let is_leaving = self.in_flight.is_some() || is_due;
        Some(
            match is_leaving && self.next_target(replica, turn).is_some() {
                true => NotApplied::Transferring,
                false => NotApplied::DiskFull,
            },
        )
    }

    /// Schedules a transfer for the next timer tick, or after the backoff.
    pub(super) fn schedule(&mut self, replica: &Replica, turn: &Turn<'_>) {
        if self.in_flight.is_some() {
            return;
        }
        let timeout = turn.config.raft.election_timeout;
        let done = self.done;
        if turn.shared.fitness.is_unfit() {
            // Two nodes that do not yet know that both are unfit must not bounce leadership without a pause.
            let earliest = turn.now.max(self.unfit_backoff_until);
            self.due = Some(done.map_or(earliest, |at| earliest.max(at + timeout)));
            return;
        }
        let return_window =
            timeout * RETURN_TIMEOUTS * replica.raft.configuration().voters.len() as u32;
        let has_returned = done.is_some_and(|at| turn.now.since(at) < return_window);
        if !has_returned {
            self.due = Some(turn.now);
            return;
        }
        let backoff = &mut self.backoff;
        if *backoff < BACKOFF_LIMIT {
            *backoff = (*backoff * 2).max(timeout * INITIAL_BACKOFF_TIMEOUTS);
        }
        self.due = Some(turn.now + *backoff);
    }

    /// Resets the backoff, so that a later stall starts afresh.
    pub(super) fn reset_backoff(&mut self) {
        self.backoff = Duration::ZERO;
    }

    /// Handles a reconnected peer. The peer may have been repaired, so any backoff ends.
    pub(in crate::node) fn on_peer_up(&mut self, turn: &Turn<'_>) {
        if self.due.is_some() {
            self.reset_backoff();
            self.due = Some(turn.now);
        }
    }

    /// Returns the transfer to start, if one is due. Schedules a retry for as long as the replica should not lead.
    pub(super) fn poll_transfer(
        &mut self,
        replica: &Replica,
        turn: &mut Turn<'_>,
    ) -> Option<Input> {
        if self.due.is_none_or(|at| at > turn.now) {
            return None;
        }
        self.due = None;
        self.update_drain(replica, turn);
        if !replica.should_hand_over(turn) {
            return None;
        }
        let timeout = turn.config.raft.election_timeout;
        self.due = Some(turn.now + timeout);
        if self.in_flight.is_none()
            && !self.awaits_drain(replica, turn)
            && let Some(to) = self.next_target(replica, turn)
        {
            let id = TransferId(turn.shared.next_id());
            self.in_flight = Some(id);
            self.last_target = Some(to);
            if turn.shared.fitness.is_unfit() {
                // A transfer blocks proposals. If it fails, leave time for entries that free disk space.
                self.due = Some(turn.now + timeout * 2);
            }
            return Some(Input::Transfer { id, to: Some(to) });
        }
        None
    }

    /// Returns the next voter, in round-robin order, that can lead and is connected and willing.
    fn next_target(&self, replica: &Replica, turn: &Turn<'_>) -> Option<NodeId> {
        let configuration = replica.raft.configuration();
        let full_voters = configuration.voters.difference(&configuration.witnesses);
        let others = full_voters
            .map(|replica| replica.node)
            .filter(|node| *node != replica.id.node && !turn.shared.down.contains(node))
            .filter(|node| !turn.shared.fitness.unwilling.contains(node));
        let last_target = self.last_target.unwrap_or(replica.id.node);
        others
            .clone()
            .find(|node| *node > last_target)
            .or(others.min())
    }

    /// Records the end of transfer `id`, if this module started it.
    pub(super) fn on_transfer_ended(&mut self, now: Instant, id: TransferId, done: bool) {
        if self.in_flight.take_if(|own| *own == id).is_some() && done {
            self.done = Some(now);
        }
    }
}

impl Replica {
    pub(super) fn should_hand_over(&self, turn: &Turn<'_>) -> bool {
        self.leads() && (self.health.is_stalled() || turn.shared.fitness.is_unfit())
    }
}

impl Group {
    /// Handles a new reason why the node must not lead.
    pub(in crate::node) fn on_unfit(&mut self, turn: &mut Turn<'_>) {
        self.hand_over.reset_unfit_backoff();
        self.snapshots.release_log(&mut self.replica, turn);
        if !self.replica.leads() {
            return;
        }
        self.hand_over.schedule(&self.replica, turn);
        if let Some(refusal) = self.hand_over.disk_space_refusal(&self.replica, turn)
            && self.replica.group != GroupId::SYSTEM
        {
            self.proposals.refuse_queued(turn, &refusal);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leadership_that_keeps_coming_back_to_an_unfit_node_stays_longer_each_time() {
        let timeout = Duration::from_secs(1);
        let mut hand_over = HandOver::default();
        let mut now = Instant::default();
        let stays = [2, 2, 2, 2, 2, 2, 2, 10, 2, 2].map(|away| {
            hand_over.done = Some(now);
            now = now + timeout * away;
            hand_over.on_elected(now, timeout);
            let stay = hand_over.unfit_backoff_until.max(now).since(now);
            now = now + stay;
            stay.as_secs()
        });
        assert_eq!(stays, [0, 1, 2, 4, 8, 10, 10, 0, 0, 1]);
    }
}
