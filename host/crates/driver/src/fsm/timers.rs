//! An fsm's timers: commands with a due time. A timer's name, which is its command, identifies it in this table.
//!
//! A value that is *part of the semantics* affects replicated results, so it must be the same on all nodes and in all
//! releases. A timer is *dormant* if its method has failed: it is kept, but does not fire until it is retried. A
//! timer is *refused* if its method has refused or waited: it is kept too, but only an operator retries it. A *rewind*
//! is an operator's request to set the replicated time back after a clock error.

mod lazy_index;

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeBounds;
use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::timer_values::TimerIndex;
use coracle_contract::{Effect, Returned, Schema, answered_link, method_of, timer_names};
use serde::{Deserialize, Serialize};

use self::lazy_index::LazyIndex;
use super::options::{KEPT_TIMER_FAILURES, TIMER_OVERHEAD, TIMER_TEXT_BYTES};
use crate::links::PendingAnswers;
use crate::task::Outcome;

/// The timers of one fsm. [`TimerDraft`] enforces their size limit.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Timers {
    by_command: BTreeMap<Bytes, FiringOrder>,
    /// The timers that are not dormant, in firing order.
    pending: BTreeMap<FiringOrder, Bytes>,
    /// The dormant timers in firing order, so that listing a page needs no full scan.
    dormant: BTreeMap<FiringOrder, Bytes>,
    /// The refused timers in firing order, each with its reason. They are neither in `pending` nor in `dormant`.
    refused: BTreeMap<FiringOrder, (Bytes, String)>,
    bytes: u64,
    log: TimerLog,
    /// The counts of the timers that deliver answers to messages, by link.
    answers: BTreeMap<String, PendingAnswers>,
    /// The dormant timers that wait for queue space, with the name of their link.
    blocked: BTreeMap<Bytes, String>,
    by_value: LazyIndex,
}

/// A timer's place in the order of firing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct FiringOrder {
    /// The later of the due time and the time of setting, so that a timer set in the past cannot overtake others. An
    /// [overdue](super::overdue) timer counts as set when the timer that set it was ready.
    pub(super) ready: u64,
    pub(super) due: u64,
    /// A sequence number that breaks ties in the order of setting.
    pub(super) number: u64,
}

impl FiringOrder {
    pub(super) fn new(ready: u64, due: u64, number: u64) -> Self {
        Self { ready, due, number }
    }
}

/// The counters and recent failures of an fsm's timers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TimerLog {
    /// The total number of timers ever set.
    set: u64,
    /// The number of unsuccessful firings since the last upgrade.
    failed: u64,
    failures: VecDeque<TimerFailure>,
}

/// A timer that has fired without success.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TimerFailure {
    /// The method's name. Arguments are omitted, because they require read access to the fsm's log.
    pub method: String,
    /// The due time, in nanoseconds since the Unix epoch.
    pub due: u64,
    /// The outcome, with a truncated message.
    pub outcome: Outcome,
}

/// The status of an fsm's timers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TimerStatus {
    pub pending: u64,
    /// The due time of the first pending timer.
    pub next: Option<u64>,
    /// The number of timers whose method trapped or is missing. They are retried after an upgrade or new limits.
    pub dormant: u64,
    /// The number of unsuccessful firings since the last upgrade or change of limits.
    pub failed: u64,
    /// The most recent unsuccessful firings.
    pub failures: Vec<TimerFailure>,
    /// The number of timers whose method refused or waited. The status that travels between nodes omits it.
    #[serde(skip)]
    pub refused: u64,
}

/// Returns the bytes that a timer counts toward the limit. The number in its name is part of the overhead, so that a
/// timer can always set itself again.
pub(super) fn size(name: &[u8]) -> u64 {
    TIMER_OVERHEAD + timer_names::timer_call(name).len() as u64
}

/// The name of a timer's method, as a failure shows it.
pub(super) fn method_label(command: &[u8]) -> String {
    String::from_utf8_lossy(truncate_text(method_of(command))).into_owned()
}

/// Returns the reason that a timer with this outcome keeps, if its method has refused or waited.
pub(super) fn refusal_reason(outcome: &Outcome) -> Option<String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(truncate_text(bytes)).into_owned();
    match outcome {
        Outcome::Refused(reason) => Some(text(reason)),
        Outcome::NotYet(topic) => Some(format!("not yet: it waits for {}", text(topic))),
        _ => None,
    }
}

fn truncate_text(text: &[u8]) -> &[u8] {
    &text[..text.len().min(TIMER_TEXT_BYTES)]
}

impl Timers {
    /// Calls `read` with an index of the timers by the values of their arguments.
    pub(super) fn with_value_index(&self, schema: &Arc<Schema>, read: impl FnOnce(&TimerIndex)) {
        self.by_value.with(schema, self.by_command.keys(), read);
    }

    /// Returns the [names](timer_names) of the timers that make exactly this call.
    pub(super) fn names_of(&self, call: &[u8]) -> Vec<Bytes> {
        timer_names::names_of(&self.by_command, call)
    }

    pub(super) fn has_name(&self, name: &[u8]) -> bool {
        self.by_command.contains_key(name)
    }

    /// Creates an empty table with a snapshot's counters, into which timers are then [restored](Self::restore).
    pub(super) fn with_log(log: TimerLog) -> Self {
        Self {
            log,
            ..Self::default()
        }
    }

    /// Restores a timer from a snapshot.
    pub(super) fn restore(&mut self, command: &[u8], place: FiringOrder, is_dormant: bool) {
        // An uploaded file may contain the same position twice.
        if is_dormant || !self.pending.contains_key(&place) {
            self.log.set = self.log.set.max(place.number.saturating_add(1));
            self.insert(command, place, is_dormant);
        }
    }

    pub(super) fn log(&self) -> &TimerLog {
        &self.log
    }

    /// Iterates over all timers, with each timer's position and whether it is dormant or refused.
    pub(super) fn all(&self) -> impl Iterator<Item = (&Bytes, FiringOrder, bool)> {
        let all = self.by_command.iter();
        all.map(|(command, place)| (command, *place, self.pending.get(place) != Some(command)))
    }

    /// The commands of either the dormant or the pending timers, in firing order.
    pub(super) fn by_place(&self, are_dormant: bool) -> &BTreeMap<FiringOrder, Bytes> {
        match are_dormant {
            true => &self.dormant,
            false => &self.pending,
        }
    }

    /// Iterates over the commands and due times of the dormant timers.
    pub(super) fn dormant(&self) -> impl Iterator<Item = (&Bytes, u64)> {
        let dormant = self
            .all()
            .filter(|(_, place, is_dormant)| *is_dormant && !self.refused.contains_key(place));
        dormant.map(|(command, place, _)| (command, place.due))
    }

    /// Iterates over the refused timers and their reasons, in firing order.
    pub(super) fn refused(&self) -> impl Iterator<Item = (FiringOrder, &Bytes, &str)> {
        self.refused_within(..)
    }

    /// Like [`refused`](Self::refused), for a part of the firing order.
    pub(super) fn refused_within(
        &self,
        range: impl RangeBounds<FiringOrder>,
    ) -> impl Iterator<Item = (FiringOrder, &Bytes, &str)> {
        let refused = self.refused.range(range);
        refused.map(|(place, (command, reason))| (*place, command, reason.as_str()))
    }

    /// Returns true if a timer is dormant for a reason other than a full queue, which is temporary.
    pub(super) fn is_broken(&self, command: &[u8]) -> bool {
        let place = self.by_command.get(command);
        place.is_some_and(|place| {
            self.pending
                .get(place)
                .is_none_or(|pending| pending != command)
                && !self.refused.contains_key(place)
        }) && !self.blocked.contains_key(command)
    }

    /// Returns the timers' memory use in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn answers(&self) -> &BTreeMap<String, PendingAnswers> {
        &self.answers
    }

    /// Returns the time at which the first pending timer is ready.
    pub(super) fn next(&self) -> Option<u64> {
        self.pending.keys().next().map(|place| place.ready)
    }

    /// Iterates over the timers that are due at `time`, in firing order.
    pub(super) fn due_at(&self, time: u64) -> impl Iterator<Item = (&Bytes, FiringOrder)> {
        let due = self.pending.iter();
        let due = due.take_while(move |(place, _)| place.ready <= time);
        due.map(|(place, command)| (command, *place))
    }

    /// Sets or moves a timer, in an entry with the time `now`.
    pub(super) fn set(&mut self, command: &[u8], due: u64, now: u64) {
        let (ready, number) = (due.max(now), self.log.set);
        self.log.set = number.wrapping_add(1);
        self.insert(command, FiringOrder { ready, due, number }, false);
    }

    /// Moves a pending timer earlier in the firing order, to the time `ready`.
    pub(super) fn bring_forward(&mut self, command: &[u8], ready: u64) {
        if let Some(&place) = self.by_command.get(command) {
            self.insert(command, FiringOrder { ready, ..place }, false);
        }
    }

    /// Adjusts the timers for a rewind to `now`. Timers set in the past, and those that `is_immediate` selects, stay
    /// ready.
    ///
    /// A timer that moves is no longer blocked. That is part of the semantics, unless the rewind is
    /// [prepared](crate::links::LinkEntry::PrepareRewind).
    pub(super) fn rewind(&mut self, now: u64, is_immediate: impl Fn(&[u8]) -> bool) {
        let ahead = self.all().filter(|(_, place, _)| place.ready > now);
        let moved = ahead.filter_map(|(command, place, is_dormant)| {
            let due = match is_immediate(command) {
                true => now.max(1),
                false => place.due,
            };
            let new = FiringOrder::new(due.max(now), due, place.number);
            (new != place).then(|| (command.clone(), new, is_dormant))
        });
        for (command, place, is_dormant) in moved.collect::<Vec<_>>() {
            let old_place = self.by_command.get(&command);
            let refusal = old_place.and_then(|old_place| self.refused.remove(old_place));
            self.insert(&command, place, is_dormant);
            if let Some((_, reason)) = refusal {
                self.refuse(&command, reason);
            }
        }
    }

    fn insert(&mut self, command: &[u8], place: FiringOrder, is_dormant: bool) {
        self.cancel(command);
        // Copy the bytes, because a slice would keep the guest's whole reply alive.
        let command = Bytes::copy_from_slice(command);
        self.bytes += size(&command);
        if let Some(link) = answered_link(&command) {
            let answers = self.answers.entry(link.to_owned()).or_default();
            answers.count += 1;
            answers.bytes += size(&command);
            answers.dormant += u64::from(is_dormant);
        }
        if !is_dormant {
            self.pending.insert(place, command.clone());
        } else {
            self.dormant.insert(place, command.clone());
        }
        self.by_value.update(|index| index.insert(&command));
        debug_assert!(
            !self.blocked.contains_key(&command),
            "a timer that was just set must not be blocked"
        );
        self.by_command.insert(command, place);
    }

    pub(super) fn cancel(&mut self, command: &[u8]) {
        if let Some(place) = self.by_command.remove(command) {
            self.bytes -= size(command);
            self.blocked.remove(command);
            debug_assert_eq!(
                self.by_command.is_empty(),
                self.bytes == 0,
                "the byte count must match the timers"
            );
            self.dormant.remove(&place);
            self.refused.remove(&place);
            self.by_value.update(|index| index.remove(command));
            let was_dormant = self.pending.remove(&place).is_none();
            if let Some(link) = answered_link(command)
                && let Some(answers) = self.answers.get_mut(link)
            {
                answers.count -= 1;
                answers.bytes -= size(command);
                answers.dormant = answers.dormant.saturating_sub(was_dormant.into());
                if answers.count == 0 {
                    debug_assert_eq!(
                        answers.bytes, 0,
                        "a link without pending answers must count no bytes"
                    );
                    self.answers.remove(link);
                }
            }
        }
    }

    /// Cancels a method's timers, or only its dormant ones. Returns true if there were any.
    pub(super) fn cancel_method(&mut self, method: &str, only_dormant: bool) -> bool {
        let matching = self.all().filter(|(command, _, is_dormant)| {
            method_of(command) == method.as_bytes() && (*is_dormant || !only_dormant)
        });
        let matching: Vec<_> = matching.map(|(command, ..)| command.clone()).collect();
        for command in &matching {
            self.cancel(command);
        }
        !matching.is_empty()
    }

    /// Records a firing. The timer becomes dormant if its call failed, was invalid or was skipped, or if
    /// `keep_dormant` is true. Otherwise it is removed, even after a refusal.
    pub(super) fn fired(
        &mut self,
        command: &[u8],
        due: u64,
        outcome: &Outcome,
        keep_dormant: bool,
    ) {
        let has_no_result = matches!(
            outcome,
            Outcome::Failed(_) | Outcome::BadCall(_) | Outcome::Skipped
        );
        match self.by_command.get(command) {
            Some(&place) if has_no_result || keep_dormant => self.insert(command, place, true),
            _ => self.cancel(command),
        }
        let outcome = match outcome {
            Outcome::Ok(_) => return,
            Outcome::Refused(reason) => Outcome::Refused(truncate_text(reason).to_vec()),
            Outcome::BadCall(reason) => Outcome::BadCall(truncate_text(reason).to_vec()),
            other => other.clone(),
        };
        let log = &mut self.log;
        log.failed = log.failed.saturating_add(1);
        log.failures.push_back(TimerFailure {
            method: method_label(command),
            due,
            outcome,
        });
        let older = log.failures.len().saturating_sub(KEPT_TIMER_FAILURES);
        log.failures.drain(..older);
    }

    /// Turns a dormant timer into a refused one.
    pub(super) fn refuse(&mut self, command: &[u8], reason: String) {
        if let Some(&place) = self.by_command.get(command)
            && let Some(command) = self.dormant.remove(&place)
        {
            self.refused.insert(place, (command, reason));
        }
    }

    /// Makes a dormant or refused timer due again.
    pub(super) fn retry(&mut self, command: &[u8]) {
        if let Some(&place) = self.by_command.get(command) {
            self.insert(command, place, false);
        }
    }

    /// Marks a dormant timer as waiting for queue space on `link`.
    pub(super) fn block(&mut self, command: &[u8], link: &str) {
        if let Some((command, _)) = self.by_command.get_key_value(command) {
            self.blocked.insert(command.clone(), link.to_owned());
        }
    }

    /// Iterates over the timers that wait for queue space, with their links.
    pub(super) fn blocked(&self) -> impl Iterator<Item = (&Bytes, &String)> {
        self.blocked.iter()
    }

    /// Iterates over the timers that wait for `link` and are due at `time`, in firing order.
    pub(super) fn blocked_on(
        &self,
        link: &str,
        time: u64,
    ) -> impl Iterator<Item = (&Bytes, FiringOrder)> {
        self.dormant
            .iter()
            .take_while(move |(place, _)| place.ready <= time)
            .filter(move |(_, command)| {
                self.blocked
                    .get(*command)
                    .is_some_and(|awaited| awaited == link)
            })
            .map(|(place, command)| (command, *place))
    }

    /// Makes the timers that wait for `link` due again. Other dormant timers are left alone, because they would only
    /// fail again or halt the replica.
    pub(super) fn unblock(&mut self, link: &str) {
        let matching: Vec<_> = self
            .blocked
            .extract_if(.., |_, awaited| awaited == link)
            .collect();
        for (command, _) in matching {
            if let Some(&place) = self.by_command.get(&command) {
                self.insert(&command, place, false);
            }
        }
    }

    /// Makes all dormant timers due again, since a new plugin or new limits may fix their failures. Refused
    /// timers stay, because a refusal is a decision of the machine and not a fault.
    pub(super) fn revive(&mut self) {
        if self.pending.len() < self.by_command.len() {
            self.dormant.clear();
            let all = self.by_command.iter();
            self.pending = all
                .filter(|(_, place)| !self.refused.contains_key(place))
                .map(|(command, place)| (*place, command.clone()))
                .collect();
        }
        self.answers
            .values_mut()
            .for_each(|pending| pending.dormant = 0);
        self.blocked.clear();
        self.log.failed = 0;
        self.log.failures.clear();
    }

    pub(super) fn status(&self) -> TimerStatus {
        let others = self.pending.len() + self.refused.len();
        TimerStatus {
            pending: self.pending.len() as u64,
            next: self.next(),
            dormant: self.by_command.len().saturating_sub(others) as u64,
            refused: self.refused.len() as u64,
            failed: self.log.failed,
            failures: self.log.failures.iter().cloned().collect(),
        }
    }
}

/// Tracks an entry's unrecorded changes to the timers, as far as its later calls depend on them.
#[derive(Debug, Clone)]
pub(super) struct TimerDraft<'a> {
    table: &'a Timers,
    limit: u64,
    /// The changed timers: true if now set, and false if cancelled.
    changed: BTreeMap<Bytes, bool>,
    bytes: u64,
}

impl<'a> TimerDraft<'a> {
    /// Starts a draft. `limit` is the maximum total size of the timers in bytes.
    pub(super) fn new(table: &'a Timers, limit: u64) -> Self {
        Self {
            table,
            limit,
            changed: BTreeMap::new(),
            bytes: table.bytes,
        }
    }

    /// Returns true if this entry has moved or cancelled the timer.
    pub(super) fn has_changed(&self, command: &[u8]) -> bool {
        self.changed.contains_key(command)
    }

    /// Records whether a timer exists.
    pub(super) fn put(&mut self, command: &Bytes, exists: bool) {
        let existed = self.changed.insert(command.clone(), exists);
        let existed = existed.unwrap_or_else(|| self.table.by_command.contains_key(command));
        match (existed, exists) {
            (false, true) => self.bytes += size(command),
            (true, false) => self.bytes -= size(command),
            _ => {}
        }
    }

    /// Applies the timer effects of `commands` to the draft.
    pub(super) fn take(&mut self, commands: &[Returned]) {
        for effect in commands.iter().flat_map(|result| &result.effects) {
            match effect {
                Effect::Set { command, .. } | Effect::Add { command, .. } => {
                    self.put(command, true)
                }
                Effect::Cancel { command } => self.put(command, false),
                Effect::Emit { .. } | Effect::Send(_) => {}
            }
        }
    }

    /// Returns the first command that grows the timers beyond their limit, and the resulting size.
    pub(super) fn first_over_limit(&self, commands: &[Returned]) -> Option<(usize, u64)> {
        let effects = commands.iter().flat_map(|result| &result.effects);
        let max_growth = effects.map(|effect| match effect {
            Effect::Set { command, .. } => size(command),
            _ => 0,
        });
        let max_growth: u64 = max_growth.sum();
        if max_growth == 0 || self.bytes + max_growth <= self.limit {
            return None;
        }
        let mut trial = self.clone();
        commands.chunks(1).enumerate().find_map(|(at, command)| {
            let before = trial.bytes;
            trial.take(command);
            (trial.bytes > self.limit.max(before)).then_some((at, trial.bytes))
        })
    }
}
