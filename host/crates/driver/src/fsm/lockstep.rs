//! Records one replica's calls, so that a replica with another plugin can replay them with the same random numbers.
//!
//! A *verdict* is the replicated result of a command: its outcome, or the reason why it did not run. A command's
//! *ordinal* is its position in its log entry.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use coracle_contract::{Draws, timer_call};
use coracle_proto::GroupId;

use super::options::{MAX_FIRED_TIMERS, WorkerContext};
use super::replicated::BatchRecord;
use super::shared::Published;
use super::verdict::Verdict;

/// The state of one of the two replicas in a lockstep replay.
#[derive(Debug, Default)]
pub(super) struct Lockstep {
    /// The verdicts and the calls of the replica's last batch.
    pub(super) verdicts: Vec<Verdict>,
    pub(super) steps: Vec<RecordedCall>,
    /// How the first replica applied the next entry. This and `fired` are set only on the second replica.
    pub(super) guide: Option<RecordedBatch>,
    pub(super) fired: Option<FiredTimers>,
}

/// A call whose effects were kept, or a single refused command whose call was undone.
#[derive(Debug, Clone)]
pub(super) struct RecordedCall {
    /// The commands' ordinals: non-empty and ascending.
    pub(super) ordinals: Vec<usize>,
    pub(super) draws: Draws,
    pub(super) is_kept: bool,
}

/// How the first replica has applied a batch.
#[derive(Debug)]
pub(super) struct RecordedBatch {
    pub(super) verdicts: Vec<Verdict>,
    pub(super) steps: Vec<RecordedCall>,
    /// Whether the original entry was a delivery with priority. The replay gets its messages as plain commands.
    pub(super) has_priority: bool,
    /// The data needed to recreate the first replica's instance before the batch.
    pub(super) first: (WorkerContext, GroupId, Published),
    /// The random bytes of each command that shared a call, computed on demand.
    pub(super) shares: Option<BTreeMap<usize, Draws>>,
}

/// The timers that an entry fired on the first replica.
#[derive(Debug)]
pub(super) struct FiredTimers {
    /// The random streams that each timer used, keyed by its command. A stream is removed when the second replica uses
    /// it.
    streams: BTreeMap<Bytes, VecDeque<u32>>,
    /// The timers that were due and had to wait for a later entry.
    postponed: BTreeSet<Bytes>,
}

impl Lockstep {
    /// Records a batch's verdicts and calls. `is_single` is true if the guest takes one command per call.
    pub(super) fn note(&mut self, recorded: &BatchRecord, is_single: bool) {
        self.verdicts.clone_from(&recorded.result.verdicts);
        self.steps.clear();
        if self.guide.is_some() {
            return;
        }
        let step = |ordinals: Vec<usize>, is_kept| RecordedCall {
            draws: recorded
                .draws
                .get(&ordinals[0])
                .copied()
                .unwrap_or_default(),
            ordinals,
            is_kept,
        };
        let calls = recorded.call_record.calls(self.verdicts.len(), is_single);
        self.steps
            .extend(calls.into_iter().map(|ordinals| step(ordinals, true)));
        for &ordinal in &recorded.call_record.left_out {
            if self.verdicts[ordinal].acknowledged().is_some() {
                self.steps.push(step(vec![ordinal], false));
            }
        }
        self.steps.sort_by_key(|step| step.ordinals[0]);
    }
}

impl RecordedBatch {
    /// Returns the ordinals of the commands to omit from the replay: all except those that ran and succeeded or were
    /// refused.
    pub(super) fn withheld(&self) -> Vec<usize> {
        let all = 0..self.verdicts.len();
        all.filter(|ordinal| self.verdicts[*ordinal].acknowledged().is_none())
            .collect()
    }
}

/// Strips the number from a timer's name, which may differ between the two plugins.
fn call_of(name: &Bytes) -> Bytes {
    name.slice_ref(timer_call(name))
}

impl FiredTimers {
    /// Records the timers that `fired`, in order, and those that are still `due` after the entry.
    pub(super) fn new<'a>(
        fired: impl Iterator<Item = &'a Bytes>,
        due: impl Iterator<Item = &'a Bytes>,
    ) -> Self {
        let mut streams = BTreeMap::<_, VecDeque<_>>::new();
        for (stream, command) in (0..).zip(fired) {
            streams
                .entry(call_of(command))
                .or_default()
                .push_back(stream);
        }
        let postponed = due.take(MAX_FIRED_TIMERS).map(call_of).collect();
        Self { streams, postponed }
    }

    /// Takes a timer's original random bytes, which are empty if it did not fire. Returns `None` if it was postponed.
    pub(super) fn take(&mut self, name: &Bytes) -> Option<Draws> {
        let command = timer_call(name);
        let Some(streams) = self.streams.get_mut(command) else {
            return (!self.postponed.contains(command)).then(Draws::default);
        };
        let stream = streams.pop_front()?;
        if streams.is_empty() {
            self.streams.remove(command);
        }
        Some(Draws::whole(stream))
    }

    /// Returns true if the replay must fire more timers in this entry. Random streams belong to an entry, so a timer
    /// that fired later would get different numbers. `fired` bounds the extra work.
    pub(super) fn has_more(&self, fired: u32) -> bool {
        !self.streams.is_empty() && (fired as usize) < 2 * MAX_FIRED_TIMERS
    }
}
