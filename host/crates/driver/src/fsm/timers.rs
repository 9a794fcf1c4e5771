//! The timers of an fsm: commands with a due time. The bytes of its command name a timer, so to set it again moves it.

mod lazy_index;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::timer_values::TimerIndex;
use coracle_contract::{Effect, Returned, Schema, answered_link, method_of};
use serde::{Deserialize, Serialize};

use self::lazy_index::LazyIndex;
use super::options::{KEPT_TIMER_FAILURES, TIMER_OVERHEAD, TIMER_TEXT_BYTES};
use crate::links::PendingAnswers;
use crate::task::Outcome;

/// The timers of one fsm. They are bounded in bytes by whoever [drafts](Draft) its changes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Timers {
    by_command: BTreeMap<Bytes, Place>,
    /// All but the dormant ones.
    pending: BTreeMap<Place, Bytes>,
    /// The dormant ones, so that listing a page takes no pass over all timers.
    dormant: BTreeMap<Place, Bytes>,
    bytes: u64,
    log: TimerLog,
    /// The counts of the timers that bring the answer to a message, by its link.
    answers: BTreeMap<String, PendingAnswers>,
    /// The dormant ones that wait for room on a link, with its name.
    blocked: BTreeMap<Bytes, String>,
    by_value: LazyIndex,
}

/// A timer's place in the order of firing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Place {
    /// Its due time, or when it was set if that is later: one that is set into the past overtakes none that was ready
    /// before. One that is [overdue](super::overdue) was set when the timer that has set it was ready.
    pub(super) ready: u64,
    pub(super) due: u64,
    /// Of timers that are due together, that which was set first comes first.
    pub(super) number: u64,
}

impl Place {
    pub(super) fn new(ready: u64, due: u64, number: u64) -> Self {
        Self { ready, due, number }
    }
}

/// What is known of timers beside those that are set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TimerLog {
    /// How many were ever set.
    set: u64,
    /// How many have fired without success since the last upgrade, and the last of them.
    failed: u64,
    failures: VecDeque<TimerFailure>,
}

/// A timer that has fired without success.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TimerFailure {
    /// Only its name: the arguments are for those who may read the fsm's log.
    pub method: String,
    /// What its time was set to, in nanoseconds since the Unix epoch.
    pub due: u64,
    /// With the beginning of the machine's words.
    pub outcome: Outcome,
}

/// A picture of the timers of an fsm.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TimerStatus {
    pub pending: u64,
    /// When the first of them is due.
    pub next: Option<u64>,
    /// Those whose method has trapped or is gone. They are due again after an upgrade or new limits.
    pub dormant: u64,
    /// How many have fired without success since then.
    pub failed: u64,
    /// The last of those.
    pub failures: Vec<TimerFailure>,
}

/// What a timer counts toward the limit.
pub(super) fn size(command: &[u8]) -> u64 {
    TIMER_OVERHEAD + command.len() as u64
}

/// The name of a timer's method, as a failure shows it.
pub(super) fn shown_method(command: &[u8]) -> String {
    String::from_utf8_lossy(shortened(method_of(command))).into_owned()
}

fn shortened(text: &[u8]) -> &[u8] {
    &text[..text.len().min(TIMER_TEXT_BYTES)]
}

impl Timers {
    /// Calls `read` with an index of the timers by the values of their arguments.
    pub(super) fn with_value_index(&self, schema: &Arc<Schema>, read: impl FnOnce(&TimerIndex)) {
        self.by_value.with(schema, self.by_command.keys(), read);
    }

    /// Those of a snapshot, before its timers are [restored](Self::restore).
    pub(super) fn with_log(log: TimerLog) -> Self {
        Self {
            log,
            ..Self::default()
        }
    }

    /// Takes a timer of a snapshot in.
    pub(super) fn restore(&mut self, command: &[u8], place: Place, is_dormant: bool) {
        // A file that a user has brought may give one place twice.
        if is_dormant || !self.pending.contains_key(&place) {
            self.log.set = self.log.set.max(place.number.saturating_add(1));
            self.insert(command, place, is_dormant);
        }
    }

    pub(super) fn log(&self) -> &TimerLog {
        &self.log
    }

    /// Each with its place, and whether it is dormant.
    pub(super) fn all(&self) -> impl Iterator<Item = (&Bytes, Place, bool)> {
        let all = self.by_command.iter();
        all.map(|(command, place)| (command, *place, self.pending.get(place) != Some(command)))
    }

    /// The commands of either the dormant or the pending timers, in firing order.
    pub(super) fn by_place(&self, are_dormant: bool) -> &BTreeMap<Place, Bytes> {
        match are_dormant {
            true => &self.dormant,
            false => &self.pending,
        }
    }

    /// The commands of the dormant timers, each with what its time was set to.
    pub(super) fn dormant(&self) -> impl Iterator<Item = (&Bytes, u64)> {
        let dormant = self.all().filter(|(.., is_dormant)| *is_dormant);
        dormant.map(|(command, place, _)| (command, place.due))
    }

    /// Returns true if this timer is dormant for another reason than a full queue, which passes by itself.
    pub(super) fn is_broken(&self, command: &[u8]) -> bool {
        let place = self.by_command.get(command);
        place.is_some_and(|it| self.pending.get(it).is_none_or(|it| it != command))
            && !self.blocked.contains_key(command)
    }

    /// Memory that they take.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn answers(&self) -> &BTreeMap<String, PendingAnswers> {
        &self.answers
    }

    /// When the first is due.
    pub(super) fn next(&self) -> Option<u64> {
        self.pending.keys().next().map(|place| place.ready)
    }

    /// The commands that are due at this time with their places, in their order.
    pub(super) fn due_at(&self, time: u64) -> impl Iterator<Item = (&Bytes, Place)> {
        let due = self.pending.iter();
        let due = due.take_while(move |(place, _)| place.ready <= time);
        due.map(|(place, command)| (command, *place))
    }

    /// Sets or moves a timer, in an entry with the time `now`.
    pub(super) fn set(&mut self, command: &[u8], due: u64, now: u64) {
        let (ready, number) = (due.max(now), self.log.set);
        self.log.set = number.wrapping_add(1);
        self.insert(command, Place { ready, due, number }, false);
    }

    /// Gives a timer that is pending an earlier place.
    pub(super) fn bring_forward(&mut self, command: &[u8], ready: u64) {
        if let Some(&place) = self.by_command.get(command) {
            self.insert(command, Place { ready, ..place }, false);
        }
    }

    /// Follows the time back to `now`. Timers that were set into the past stay ready, and so do those that `is_immediate` picks.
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
            let new = Place::new(due.max(now), due, place.number);
            (new != place).then(|| (command.clone(), new, is_dormant))
        });
        for (command, place, is_dormant) in moved.collect::<Vec<_>>() {
            self.insert(&command, place, is_dormant);
        }
    }

    fn insert(&mut self, command: &[u8], place: Place, is_dormant: bool) {
        self.cancel(command);
        // A copy, or it would keep all that the guest has answered.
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
        self.by_command.insert(command, place);
    }

    pub(super) fn cancel(&mut self, command: &[u8]) {
        if let Some(place) = self.by_command.remove(command) {
            self.bytes -= size(command);
            self.blocked.remove(command);
            self.dormant.remove(&place);
            self.by_value.update(|index| index.remove(command));
            let was_dormant = self.pending.remove(&place).is_none();
            if let Some(link) = answered_link(command)
                && let Some(answers) = self.answers.get_mut(link)
            {
                answers.count -= 1;
                answers.bytes -= size(command);
                answers.dormant = answers.dormant.saturating_sub(was_dormant.into());
                if answers.count == 0 {
                    self.answers.remove(link);
                }
            }
        }
    }

    /// Cancels the timers of a method, or only the dormant ones. Answers whether there were any.
    pub(super) fn cancel_method(&mut self, method: &str, only_dormant: bool) -> bool {
        let its = self.all().filter(|(command, _, is_dormant)| {
            method_of(command) == method.as_bytes() && (*is_dormant || !only_dormant)
        });
        let its: Vec<_> = its.map(|(command, ..)| command.clone()).collect();
        for command in &its {
            self.cancel(command);
        }
        !its.is_empty()
    }

    /// A timer has fired. One that a method has refused is used up too, unless it `stays`; one that no method could judge
    /// stays, dormant.
    pub(super) fn fired(&mut self, command: &[u8], due: u64, outcome: &Outcome, stays: bool) {
        let is_unjudged = matches!(
            outcome,
            Outcome::Failed(_) | Outcome::BadCall(_) | Outcome::Skipped
        );
        match self.by_command.get(command) {
            Some(&place) if is_unjudged || stays => self.insert(command, place, true),
            _ => self.cancel(command),
        }
        let outcome = match outcome {
            Outcome::Ok(_) => return,
            Outcome::Refused(words) => Outcome::Refused(shortened(words).to_vec()),
            Outcome::BadCall(words) => Outcome::BadCall(shortened(words).to_vec()),
            other => other.clone(),
        };
        let log = &mut self.log;
        log.failed = log.failed.saturating_add(1);
        log.failures.push_back(TimerFailure {
            method: shown_method(command),
            due,
            outcome,
        });
        let older = log.failures.len().saturating_sub(KEPT_TIMER_FAILURES);
        log.failures.drain(..older);
    }

    /// A dormant timer waits for room on this link.
    pub(super) fn block(&mut self, command: &[u8], link: &str) {
        if let Some((command, _)) = self.by_command.get_key_value(command) {
            self.blocked.insert(command.clone(), link.to_owned());
        }
    }

    /// The commands of the timers that wait for room, each with its link.
    pub(super) fn blocked(&self) -> impl Iterator<Item = (&Bytes, &String)> {
        self.blocked.iter()
    }

    /// Makes the timers that wait for this link due again. Other dormant ones would only fail once more, or stop the host.
    pub(super) fn unblock(&mut self, link: &str) {
        let its: Vec<_> = self.blocked.extract_if(.., |_, it| it == link).collect();
        for (command, _) in its {
            if let Some(&place) = self.by_command.get(&command) {
                self.insert(&command, place, false);
            }
        }
    }

    /// Another plugin or other limits may mend what has failed: the dormant timers are due again.
    pub(super) fn revive(&mut self) {
        if self.pending.len() < self.by_command.len() {
            self.dormant.clear();
            let all = self.by_command.iter();
            self.pending = all
                .map(|(command, place)| (*place, command.clone()))
                .collect();
        }
        self.answers.values_mut().for_each(|it| it.dormant = 0);
        self.blocked.clear();
        self.log.failed = 0;
        self.log.failures.clear();
    }

    pub(super) fn status(&self) -> TimerStatus {
        TimerStatus {
            pending: self.pending.len() as u64,
            next: self.next(),
            dormant: self.by_command.len().saturating_sub(self.pending.len()) as u64,
            failed: self.log.failed,
            failures: self.log.failures.iter().cloned().collect(),
        }
    }
}

/// The timers as they will be once the calls of an entry so far are recorded, as far as further calls depend on it.
#[derive(Debug, Clone)]
pub(super) struct Draft<'a> {
    table: &'a Timers,
    limit: u64,
    /// The timers that were set or cancelled: true for each that is there now.
    changed: BTreeMap<Bytes, bool>,
    bytes: u64,
}

impl<'a> Draft<'a> {
    /// `limit`: the bytes that all timers may have.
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

    /// Notes that a timer is there, or is gone.
    pub(super) fn put(&mut self, command: &Bytes, is_there: bool) {
        let was_there = self.changed.insert(command.clone(), is_there);
        let was_there = was_there.unwrap_or_else(|| self.table.by_command.contains_key(command));
        match (was_there, is_there) {
            (false, true) => self.bytes += size(command),
            (true, false) => self.bytes -= size(command),
            _ => {}
        }
    }

    /// Notes the effects of these commands.
    pub(super) fn take(&mut self, commands: &[Returned]) {
        for effect in commands.iter().flat_map(|it| &it.effects) {
            match effect {
                Effect::Set { command, .. } => self.put(command, true),
                Effect::Cancel { command } => self.put(command, false),
                Effect::Emit { .. } | Effect::Send(_) => {}
            }
        }
    }

    /// The first of these commands whose effects make the timers grow beyond their limit, with the bytes that they would have.
    pub(super) fn first_beyond(&self, commands: &[Returned]) -> Option<(usize, u64)> {
        let effects = commands.iter().flat_map(|it| &it.effects);
        let most = effects.map(|effect| match effect {
            Effect::Set { command, .. } => size(command),
            _ => 0,
        });
        let most: u64 = most.sum();
        if most == 0 || self.bytes + most <= self.limit {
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
