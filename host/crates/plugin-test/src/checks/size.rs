//! Checks for memory leaks, and checks resource usage with ten times the script's state.

use coracle_contract::{Fault, Limits};

use super::Finding;
use super::play::{of_timer, plugin_error, rule_of};
use crate::answer::Answer;
use crate::flaw::{Flaw, Rule};
use crate::guest::CALLER;
use crate::history::{History, Kind};
use crate::request::Fill;
use crate::script::Action;
use crate::states::State;
use crate::subject::{Lab, Subject, environment};
use crate::{Call, Script};

/// The factor by which each `fill` is extended.
const GROWTH_FACTOR: u64 = 10;

/// The number of commands over which fuel usage is averaged.
const SAMPLE: u64 = 100;

/// The factor by which a command's fuel usage may grow with the state.
const MAX_FUEL_GROWTH: u64 = 4;

/// Growth is reported only if the usage also exceeds the fuel limit or [`USUAL_FUEL`], divided by this number.
const FUEL_DIVISOR: u64 = 100;

/// A reasonable fuel budget for a command. The default limit is higher, for rare commands that resize a hash table.
const USUAL_FUEL: u64 = 50_000_000;

/// The number of consecutive rounds in which memory must grow to count as a leak.
const LEAK_ROUNDS: u64 = 3;

/// The fuel per round of the leak check, which takes about a second.
const LEAK_FUEL: u64 = 4_000_000_000;

/// The batch size in the leak check.
const BATCH_SIZE: usize = 64;

/// The maximum number of timers that fire after each batch.
const GROUP_TIMERS: usize = 4;

/// The maximum simulated time per batch, which keeps the clock from overflowing.
const MAX_GROUP_SECONDS: u64 = 86_400;

/// The leak check drops a command after this many rollbacks. A rollback is slow and cannot leak memory.
const MAX_UNDONE: u32 = 8;

/// The memory growth per round that is tolerated as allocator overhead.
const LEAK_BYTES: u64 = 4 << 20;

pub(super) fn check(lab: &Lab, script: &Script, history: &History) -> Result<Finding, Fault> {
    let mut flaws = Vec::new();
    flaws.extend(find_leak(lab, history)?);
    let fills = Vec::from_iter(
        history
            .events
            .iter()
            .filter_map(|event| event.fill.as_ref()),
    );
    if fills.is_empty() && flaws.is_empty() {
        let mut actions = script.steps.iter().map(|step| &step.action);
        let has_fill = actions.any(|action| matches!(action, Action::Fill(..)));
        return Ok(Finding::Skipped(match (has_fill, lab.schema()) {
            (true, _) => "no `fill` step in the script completed",
            (false, Some(_)) => {
                "the script has no line such as `fill 1000 call put key=key-%n` to grow the state"
            }
            (false, None) => {
                "the script has no line such as `fill 1000 put key-%n value` to grow the state"
            }
        }));
    }
    let mut grown = GrowthTest {
        lab,
        subject: history.replay(lab, history.events.len(), 0)?,
        seconds: history.events.last().map_or(0, |last| last.seconds),
        index: history.events.len() as u64,
    };
    let mut commands = 0;
    for fill in fills {
        match grown.fill(fill)? {
            Some(flaw) => {
                flaws.push(flaw);
                return Ok(Finding::Flawed(flaws));
            }
            None => commands += fill.count * GROWTH_FACTOR,
        }
    }
    let saved = grown.save()?;
    Ok(match saved {
        Err(flaw) => {
            flaws.push(flaw);
            Finding::Flawed(flaws)
        }
        Ok(state) => Finding::of(flaws, || {
            let memory = grown.subject.memory_bytes() >> 20;
            let rows = state
                .rows
                .map(|rows| format!(" and {} KiB of rows", rows.bytes() >> 10));
            format!(
                "{commands} commands make {} KiB of state in {memory} MiB of memory{}, within all limits",
                state.bytes.len() >> 10,
                rows.unwrap_or_default()
            )
        }),
    })
}

struct GrowthTest<'a> {
    lab: &'a Lab,
    subject: Subject,
    seconds: u64,
    index: u64,
}

impl GrowthTest<'_> {
    fn fill(&mut self, fill: &Fill) -> Result<Option<Flaw>, Fault> {
        let (mut first, mut last) = (0, 0);
        let all = fill.count * GROWTH_FACTOR;
        // The script has already applied the first `fill.count` commands.
        for number in fill.count + 1..=all {
            let before = self.subject.fuel_used();
            let text = fill.command(number);
            self.index += 1;
            let at = environment(self.index, self.seconds, 0);
            match self.subject.apply(&at, CALLER, &text) {
                Ok(answer) if answer.timer_flaw.is_some() => {
                    return Ok(of_timer(&answer, generated(text)));
                }
                Ok(_) => {}
                Err(fault) => return self.command_flaw(fault, text).map(Some),
            }
            let used = self.subject.fuel_used() - before;
            if number <= fill.count + SAMPLE {
                first += used;
            }
            if number + SAMPLE > all {
                last += used;
            }
        }
        let sample = SAMPLE.min(all - fill.count).max(1);
        let (first, last) = (first / sample, last / sample);
        let limit = self.lab.spec.limits.command_fuel;
        if last > first.saturating_mul(MAX_FUEL_GROWTH)
            && last > limit.min(USUAL_FUEL) / FUEL_DIVISOR
        {
            let text = fill.command(all);
            return Ok(Some(Flaw {
                rule: Rule::Cost,
                call: Some(generated(text)),
                values: None,
                detail: Some(format!(
                    "The command uses {first} fuel initially and {last} after {all} commands; the limit is {limit}."
                )),
            }));
        }
        Ok(None)
    }

    fn command_flaw(&self, fault: Fault, text: Vec<u8>) -> Result<Flaw, Fault> {
        let rule = match rule_of(&fault, Rule::Trap) {
            Rule::Dear => Rule::Limit,
            rule => rule,
        };
        let detail = plugin_error(fault)?;
        Ok(Flaw {
            rule,
            call: Some(generated(text)),
            values: None,
            detail: Some(detail),
        })
    }

    /// Checks that the state can be saved and restored within the limits, and returns it.
    fn save(&mut self) -> Result<Result<State, Flaw>, Fault> {
        let at = environment(self.index, self.seconds, 0);
        let state = match self.subject.snapshot(&at) {
            Ok(state) => state,
            Err(fault) => return Ok(Err(self.snapshot_flaw(fault, None)?)),
        };
        if let Err(fault) = self.lab.restore(&state, self.subject.pending(), &at) {
            return Ok(Err(self.snapshot_flaw(fault, Some(&state))?));
        }
        Ok(Ok(state))
    }

    fn snapshot_flaw(&self, fault: Fault, state: Option<&State>) -> Result<Flaw, Fault> {
        let call = if state.is_some() {
            "restore"
        } else {
            "snapshot"
        };
        let rule = match rule_of(&fault, Rule::Limit) {
            Rule::Dear => Rule::Limit,
            rule => rule,
        };
        let needed = state.and_then(|state| self.needed(state));
        let needed = needed.map_or_else(String::new, |needed| {
            format!(" `--limit state_fuel_per_mib={needed}` would be sufficient.")
        });
        Ok(Flaw {
            rule,
            call: None,
            values: None,
            detail: Some(format!("`{call}`: {}.{needed}", plugin_error(fault)?)),
        })
    }

    /// Searches for a `state_fuel_per_mib` limit that is sufficient to restore the state.
    fn needed(&self, state: &State) -> Option<u64> {
        let at = environment(self.index, self.seconds, 0);
        let limits = self.lab.spec.limits;
        (1..=8).find_map(|doublings| {
            let fuel = limits.state_fuel_per_mib << doublings;
            let mut lab = self.lab.clone();
            lab.spec.limits = Limits {
                state_fuel_per_mib: fuel,
                ..limits
            };
            lab.restore(state, self.subject.pending(), &at)
                .ok()
                .map(|_| fuel)
        })
    }
}

fn generated(text: Vec<u8>) -> Call {
    Call::generated(Kind::Command, text)
}

/// Repeats the script's commands and answers, and reports memory growth that the size of the state does not explain.
fn find_leak(lab: &Lab, history: &History) -> Result<Option<Flaw>, Fault> {
    let commands = history.events.iter().filter(|event| event.is_command());
    // Pair each command with its number of rollbacks.
    let mut commands: Vec<_> = commands.map(|event| (&event.call.text[..], 0)).collect();
    if commands.is_empty() {
        return Ok(None);
    }
    let mut subject = lab.begin()?;
    let size = if subject.is_called_singly() {
        1
    } else {
        BATCH_SIZE
    };
    // Advance the clock by the script's duration for each batch, so that timers fire.
    let last = history.events.last().filter(|_| lab.schema().is_some());
    let span = last.map_or(0, |last| last.seconds.min(MAX_GROUP_SECONDS));
    let (mut at, mut next, mut seconds) = (history.after(0), 0, 0);
    // A garbage-collected heap may grow at first and then stabilize, whereas a leak grows in every round.
    let (mut memory, mut state) = (subject.memory_bytes(), 0);
    let mut growth_per_round = Vec::new();
    let receipts = history
        .events
        .iter()
        .filter_map(|event| event.receipt.as_ref());
    let (mut receipts, mut failed_callbacks) = (Vec::from_iter(receipts).into_iter().cycle(), 0);
    for round in 1..=LEAK_ROUNDS {
        while subject.fuel_used() < round * LEAK_FUEL {
            let places = (next..next + size).map(|place| place % commands.len());
            let places: Vec<_> = places.collect();
            let group: Vec<_> = places.iter().map(|place| commands[*place].0).collect();
            let Ok(answers) = subject.apply_group(&at, CALLER, &group) else {
                return Ok(None);
            };
            for (place, answer) in places.into_iter().zip(answers) {
                commands[place].1 += u32::from(answer.undone);
            }
            for receipt in receipts.by_ref().take(size) {
                if failed_callbacks == MAX_UNDONE {
                    break;
                }
                let Ok(answer) = subject.settle(&at, receipt) else {
                    return Ok(None);
                };
                failed_callbacks += u32::from(!answer.is_ok() || answer.timer_flaw.is_some());
            }
            commands.retain(|(_, undone)| *undone < MAX_UNDONE);
            (next, seconds) = (next + size, seconds + span);
            at = environment(0, seconds, 0);
            let mut fired = Answer::empty();
            let failed = subject.fire(&at, GROUP_TIMERS, &mut fired).is_err();
            if failed || fired.timer_flaw.is_some() || commands.is_empty() {
                return Ok(None);
            }
        }
        // Ignore rows, because they are stored by the host and use no plugin memory.
        let Ok(State { bytes: saved, .. }) = subject.snapshot(&at) else {
            return Ok(None);
        };
        // Allow eight bytes of memory for each byte by which the saved state grew.
        let explained = 8 * (saved.len() as u64).saturating_sub(state);
        let unexplained = subject.memory_bytes().saturating_sub(memory + explained);
        if unexplained <= LEAK_BYTES {
            return Ok(None);
        }
        growth_per_round.push(format!("{} MiB", unexplained >> 20));
        (memory, state) = (subject.memory_bytes(), saved.len() as u64);
    }
    Ok(Some(Flaw {
        rule: Rule::Leak,
        call: None,
        values: None,
        detail: Some(format!(
            "Repeating the script's commands increased memory usage by {}.",
            growth_per_round.join(", then ")
        )),
    }))
}
