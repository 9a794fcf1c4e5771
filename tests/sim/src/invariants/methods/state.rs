//! Models the state of a machine with methods and the steps of its commands, with the semantics of `NativeKv`.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::{FailureClass, MachineSpec};
use coracle_driver::task::Outcome;

use super::rows::Rows;

/// The bytes charged per timer in addition to its command (`docs/reference/limits.md`).
const TIMER_OVERHEAD: usize = 128;

/// Times closer than this count as equal (`docs/authors/methods.md`).
const MILLISECOND: u64 = 1_000_000;

/// The state that a snapshot restores.
#[derive(Debug, Clone, Default)]
pub(super) struct State {
    pub(super) numbers: BTreeMap<String, u64>,
    pub(super) rows: Rows,
    /// The consumed idempotency keys.
    pub(super) keys: BTreeSet<[u8; 16]>,
    /// The timers, in firing order.
    pub(super) timers: Vec<Timer>,
    pub(super) timers_set: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Timer {
    /// The later of the timer's due time and the time of the entry that set it.
    pub(super) ready: u64,
    pub(super) due: u64,
    pub(super) number: u64,
    pub(super) command: String,
    pub(super) is_dormant: bool,
    /// Whether the timer is dormant because its method has refused or waited. No upgrade revives such a timer.
    pub(super) is_refused: bool,
}

/// A command that has succeeded so far.
#[derive(Debug)]
pub(super) struct Done {
    /// The new state, without the idempotency keys, which commands do not change.
    pub(super) state: State,
    pub(super) events: Vec<(String, String)>,
    /// The result, or `None` if it is random.
    pub(super) result: Option<String>,
}

pub(crate) fn is_set(spec: &MachineSpec, setting: &str) -> bool {
    spec.config.iter().any(|(key, _)| key == setting)
}

impl State {
    pub(super) fn pending(&self) -> impl Iterator<Item = &Timer> {
        self.timers.iter().filter(|timer| !timer.is_dormant)
    }

    pub(super) fn set(&mut self, command: &str, due: u64, now: u64) {
        self.cancel(command);
        self.add(command, due, now);
    }

    fn add(&mut self, command: &str, due: u64, now: u64) {
        self.timers_set += 1;
        self.insert(Timer {
            ready: due.max(now),
            due,
            number: self.timers_set,
            command: command.into(),
            is_dormant: false,
            is_refused: false,
        });
    }

    pub(super) fn insert(&mut self, timer: Timer) {
        self.timers.push(timer);
        self.timers.sort();
    }

    /// Treats the timers numbered above `set`, which the timer `by` has just set, as set at the due time of `by`.
    /// Timers that the manual orders after the others are exempt. Returns the numbers of the backdated timers.
    pub(super) fn backdate(&mut self, set: u64, by: &Timer, least_step: u64, now: u64) -> Vec<u64> {
        let method = |timer: &Timer| timer.command.split(' ').next().map(str::to_owned);
        let mut overdue = Vec::new();
        for timer in self.timers.iter_mut().filter(|timer| timer.number > set) {
            let step = timer.due.saturating_sub(by.due);
            let repeats_at_once = method(timer) == method(by) && step < MILLISECOND;
            let is_for_now = now.saturating_sub(timer.due) < MILLISECOND;
            if !(repeats_at_once || is_for_now || step < least_step) {
                timer.ready = by.ready.max(timer.due);
                overdue.push(timer.number);
            }
        }
        self.timers.sort();
        overdue
    }

    pub(super) fn rewind(&mut self, now: u64) {
        for timer in self.timers.iter_mut().filter(|timer| timer.ready > now) {
            if timer.command.starts_with("on_") {
                timer.due = now;
            }
            timer.ready = timer.due.max(now);
        }
        self.timers.sort();
    }

    pub(super) fn cancel(&mut self, command: &str) {
        self.timers.retain(|timer| timer.command != command);
    }

    pub(super) fn forget_members(&mut self) {
        (self.timers).retain(|timer| !timer.command.starts_with("on_members"));
    }

    pub(super) fn forget_dormant_members(&mut self) {
        (self.timers)
            .retain(|timer| !(timer.is_dormant && timer.command.starts_with("on_members")));
    }

    fn timer_bytes(&self) -> u64 {
        let sizes = self
            .timers
            .iter()
            .map(|timer| TIMER_OVERHEAD + timer.command.len());
        sizes.sum::<usize>() as u64
    }

    /// Runs a command on a copy of the state. On failure, returns the outcome and whether anything had changed. `times`
    /// contains the entry's time and the command's due time.
    pub(super) fn after(
        &self,
        command: &str,
        times: (u64, u64),
        spec: &MachineSpec,
    ) -> Result<Done, (Outcome, bool)> {
        let mut done = Done {
            state: Self {
                numbers: self.numbers.clone(),
                rows: self.rows.clone(),
                keys: BTreeSet::new(),
                timers: self.timers.clone(),
                timers_set: self.timers_set,
            },
            events: Vec::new(),
            result: None,
        };
        let steps = command.split(';').filter(|step| !step.starts_with("note "));
        for (before, step) in steps.enumerate() {
            let stepped = done.step(command, step, times, spec);
            stepped.map_err(|outcome| (outcome, before > 0 || step == "refuse"))?;
        }
        match done.state.timer_bytes() > self.timer_bytes().max(spec.limits.timer_bytes) {
            true => Err((Outcome::Failed(FailureClass::Memory), true)),
            false => Ok(done),
        }
    }
}

impl Done {
    fn step(
        &mut self,
        own: &str,
        step: &str,
        (now, due): (u64, u64),
        spec: &MachineSpec,
    ) -> Result<(), Outcome> {
        let (name, rest) = step.split_once(' ').unwrap_or((step, ""));
        let (first, second) = rest.split_once(' ').unwrap_or((rest, ""));
        let number = |text: &str| text.parse::<u64>().unwrap_or(0);
        let is_frail = |how: &str| spec.config.contains(&("frail".into(), how.into()));
        let (state, timer) = (&mut self.state, second.replace(',', ";"));
        self.result = Some(String::new());
        match name {
            "on_start" | "on_members" => self.events.push((name.into(), rest.into())),
            "emit" => self.events.push((first.into(), second.into())),
            "at" => state.set(&timer, number(first), now),
            "after" => state.set(&timer, now + number(first), now),
            "also" => state.add(&timer, now + number(first), now),
            "again" => state.set(own, now + number(first), now),
            "every" => state.set(own, due + number(first), now),
            "cancel" => state.cancel(&rest.replace(',', ";")),
            "draw" => self.result = None,
            "add" | "take" => {
                let value = state.numbers.entry(first.into()).or_default();
                let left = (*value + number(second)).checked_sub(u64::from(name == "take"));
                *value = left.ok_or_else(|| Outcome::NotYet(first.into()))?;
                self.result = Some(value.to_string());
            }
            "count" | "erase" | "fill" | "pop" | "clear" | "list" | "back" => {
                let limit = spec.limits.store_bytes;
                self.result = Some(state.rows.step(name, (first, second), limit)?);
            }
            "refuse" => return Err(Outcome::Refused("asked for".into())),
            "frail" if is_frail("gone") => return Err(Outcome::BadCall("no such method".into())),
            "frail" if !is_frail("trap") => {}
            _ => return Err(Outcome::Failed(FailureClass::Trap)),
        }
        Ok(())
    }
}
