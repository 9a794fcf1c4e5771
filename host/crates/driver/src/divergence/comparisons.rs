//! Schedules a leader's comparisons of outcome chains, and the checkpoints that repair outvoted replicas.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_proto::{GroupId, Index, Instant};

use super::ChainReports;
use crate::fsm::{CHAIN_INTERVAL, Mode, WorkerStatus};

/// The comparison interval of an idle fsm. A replica may have restarted and reached a different result.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// The minimum and maximum delay between repair checkpoints, so that a repeatedly diverging node cannot overload
/// others.
const REPAIR_BACKOFF: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(300));

/// The number of rounds to wait for all replicas to report a checkpoint's digest, which each knows only after saving
/// its memory image.
const CHECKPOINT_ROUNDS: u8 = 60;

/// The comparisons of the groups that a node leads. Each round calls [`due`](Self::due), asks the replicas, calls
/// [`heard`](Self::heard) and [`judge`](super::judge()) for each group, and brings the verdicts to the replicas.
#[derive(Debug, Default)]
pub struct Comparisons(BTreeMap<GroupId, Comparison>);

/// The comparison state of one group.
#[derive(Debug, Default)]
struct Comparison {
    /// The leader's applied index one round ago, which the other replicas should have reached by now.
    applied: Index,
    /// An earlier index to compare next: the start of an open dispute, or a lagging replica's position.
    earlier: Option<Index>,
    /// The index of the checkpoint to compare in every other round, and the number of rounds left to do so.
    checkpoint: (Index, u8),
    /// The index and time at which all responding replicas agreed.
    agreed: Option<(Index, Instant)>,
    /// The time of the last repair checkpoint, and the backoff after it.
    last_repair: (Instant, Duration),
}

impl Comparisons {
    /// The pause between two rounds.
    pub const INTERVAL: Duration = Duration::from_secs(1);

    /// Returns the index at which to compare one group now. Unlike [`due`](Self::due), keeps the other groups' state.
    pub fn due_of(&mut self, now: Instant, own: &WorkerStatus) -> Option<Index> {
        if own.group == GroupId::SYSTEM {
            return None;
        }
        self.0.entry(own.group).or_default().due(now, own)
    }

    /// Forgets a group that this node no longer leads.
    pub fn forget(&mut self, group: GroupId) {
        self.0.remove(&group);
    }

    /// Returns the led groups to compare now, each with an index. The directory is excluded: it is not a guest, and two
    /// releases may encode it differently.
    pub fn due<'a>(
        &mut self,
        now: Instant,
        led: impl IntoIterator<Item = &'a WorkerStatus>,
    ) -> Vec<(GroupId, Index)> {
        let (mut before, mut due) = (std::mem::take(&mut self.0), Vec::new());
        for own in led
            .into_iter()
            .filter(|status| status.group != GroupId::SYSTEM)
        {
            let mut comparison = before.remove(&own.group).unwrap_or_default();
            due.extend(comparison.due(now, own).map(|index| (own.group, index)));
            self.0.insert(own.group, comparison);
        }
        due
    }

    /// Schedules idle groups for another comparison, because the set of reachable peers has changed.
    pub fn peers_changed(&mut self) {
        self.0
            .values_mut()
            .for_each(|comparison| comparison.agreed = None);
    }

    /// Records the replicas' reports. Returns true if the leader should propose a checkpoint.
    pub fn heard(
        &mut self,
        now: Instant,
        own: &WorkerStatus,
        index: Index,
        reports: &ChainReports,
    ) -> bool {
        let Some(comparison) = self.0.get_mut(&own.group) else {
            return false;
        };
        let head = reports.values().find_map(|report| report.head);
        let agree = reports
            .values()
            .all(|report| report.head == head && report.quarantine.is_none());
        if index == comparison.checkpoint.0 && reports.values().all(|report| report.head.is_some())
        {
            comparison.checkpoint.1 = 0;
        }
        comparison.agreed = agree.then_some((index, now));
        let mut quarantines = reports.values().filter_map(|report| report.quarantine);
        let undecided = quarantines
            .clone()
            .filter(|quarantine| !quarantine.is_outvoted());
        let disputed = undecided
            .map(|quarantine| quarantine.ruling.index)
            .filter(|at| *at < index)
            .max();
        let applied_by_healthy = reports
            .values()
            .filter(|report| report.quarantine.is_none())
            .map(|report| report.applied);
        let behind = applied_by_healthy
            .clone()
            .filter(|at| (1..index).contains(at))
            .min();
        // Replicas retain older chain heads only at multiples of `CHAIN_INTERVAL`.
        let retained_index = |at| match index - at > CHAIN_INTERVAL {
            true => at - at % CHAIN_INTERVAL,
            false => at,
        };
        comparison.earlier = disputed.or(behind.map(retained_index));
        let repairable = own.snapshot_index..=applied_by_healthy.max().unwrap_or(0);
        quarantines
            .any(|quarantine| quarantine.is_outvoted() && repairable.contains(&quarantine.through))
            && comparison.try_start_repair(now)
    }
}

impl Comparison {
    fn due(&mut self, now: Instant, own: &WorkerStatus) -> Option<Index> {
        let before = std::mem::replace(&mut self.applied, own.applied);
        let index = match own.quarantine() {
            Some(quarantine) => quarantine.ruling.index,
            // Prefer a multiple of `CHAIN_INTERVAL`, because replicas retain those chain heads for longer.
            None if own.applied > before + CHAIN_INTERVAL => {
                before.next_multiple_of(CHAIN_INTERVAL)
            }
            None => before,
        };
        if own.quarantine().is_none()
            && self.earlier.is_none()
            && let Some(checkpoint) = self.checkpoint_due(own)
        {
            return Some(checkpoint);
        }
        let index = self.earlier.take().unwrap_or(index);
        let agreed_recently = self
            .agreed
            .is_some_and(|(at, when)| at == index && now.since(when) < IDLE_INTERVAL);
        (index > 0 && !agreed_recently).then_some(index)
    }

    fn checkpoint_due(&mut self, own: &WorkerStatus) -> Option<Index> {
        let (index, left) = &mut self.checkpoint;
        if *left == 0 && *index != own.snapshot_index && own.mode != Mode::Logical {
            (*index, *left) = (own.snapshot_index, CHECKPOINT_ROUNDS);
        }
        *left = left.checked_sub(1)?;
        (*left % 2 == 1).then_some(*index)
    }

    fn try_start_repair(&mut self, now: Instant) -> bool {
        let ((last, pause), (first, longest)) = (self.last_repair, REPAIR_BACKOFF);
        self.last_repair = match now.since(last) {
            since if since < pause => return false,
            since if since > longest * 2 => (now, first),
            _ => (now, (pause * 2).clamp(first, longest)),
        };
        true
    }
}
