//! Checks that restores preserve behaviour, and that queries and refused commands leave the state unchanged.
//!
//! The history is replayed. Between calls, a second instance is restored from a snapshot and must behave like the
//! first.

use coracle_contract::Fault;

use super::play::{restore_flaw, snapshot_flaw};
use super::{Finding, MAX_FLAWS, places};
use crate::flaw::{Flaw, Rule, Values};
use crate::history::{Difference, History};
use crate::states::{self, State};
use crate::subject::{Lab, Pending};

/// The maximum number of points at which a restore is tested.
const MAX_RESTORES: usize = 200;

/// The budget of calls to restored instances, across all restores.
const MAX_CALLS: usize = 20_000;

pub(super) fn check(lab: &Lab, history: &History) -> Result<(Finding, Finding), Fault> {
    let mut walk = Walk {
        lab,
        history,
        last_state: history.last_state(lab)?,
        calls: 0,
        round_trips: true,
        restores: Vec::new(),
        writes: Vec::new(),
    };
    let mut subject = lab.begin()?;
    let mut done = 0;
    let mut state = match subject.snapshot(&history.after(0)) {
        Ok(state) => state,
        Err(fault) => {
            let flaw = snapshot_flaw(fault, None)?;
            return Ok((Finding::Flawed(vec![flaw]), Finding::Skipped(NO_STATE)));
        }
    };
    let mut restored = 0;
    for position in places(history, MAX_RESTORES) {
        for event in &history.events[done..position] {
            let answer = event.run(&mut subject, 0)?;
            let after = subject.snapshot(&event.at(0));
            let after = match after {
                Ok(after) => after,
                Err(fault) => {
                    let flaw = snapshot_flaw(fault, Some(event.call.clone()))?;
                    walk.restores.push(flaw);
                    return Ok((Finding::Flawed(walk.restores), Finding::Skipped(NO_STATE)));
                }
            };
            if let Some(rule) = answer.unchanged_rule
                && walk.round_trips
                && after != state
                && walk.writes.len() < MAX_FLAWS
            {
                walk.writes
                    .push(write_flaw(rule, event.call.clone(), &state, &after));
            }
            state = after;
        }
        done = position;
        restored += 1;
        if walk.restores.len() < MAX_FLAWS && walk.calls < MAX_CALLS {
            walk.restore(position, &state, subject.pending())?;
        }
    }
    // Consecutive violations of one rule usually have the same cause.
    walk.restores
        .dedup_by(|later, first| later.rule == first.rule);
    let restores = Finding::of(walk.restores, || {
        format!("behaves identically after a restore at each of {restored} points")
    });
    let writes = Finding::of(walk.writes, || "leave the state unchanged".to_owned());
    Ok((restores, writes))
}

const NO_STATE: &str = "there is no snapshot to compare";

struct Walk<'a> {
    lab: &'a Lab,
    history: &'a History,
    last_state: Option<State>,
    calls: usize,
    /// Whether snapshots have round-tripped byte for byte so far, so that comparing their bytes is meaningful.
    round_trips: bool,
    restores: Vec<Flaw>,
    writes: Vec<Flaw>,
}

impl Walk<'_> {
    fn restore(&mut self, position: usize, state: &State, pending: &Pending) -> Result<(), Fault> {
        let at = self.history.after(position);
        let mut restored_subject = match self.lab.restore(state, pending, &at) {
            Ok(restored_subject) => restored_subject,
            Err(fault) => {
                let call = position
                    .checked_sub(1)
                    .map(|last| &self.history.events[last]);
                let call = call.map(|event| event.call.clone());
                self.restores.push(restore_flaw(fault, call)?);
                return Ok(());
            }
        };
        let again = restored_subject.snapshot(&at)?;
        if again != *state && self.round_trips {
            self.round_trips = false;
            self.restores.push(Flaw {
                rule: match is_state_reordered(state, &again)? {
                    true => Rule::SnapshotOrder,
                    false => Rule::Unread,
                },
                call: None,
                values: Some(Values::of_states(
                    state,
                    &again,
                    ("written", "restored, and written again"),
                )),
                detail: Some(self.since(position)),
            });
        }
        let count = self.history.events.len();
        self.calls += count - position;
        match self
            .history
            .compare(&mut restored_subject, position..count, PartialEq::eq)
        {
            // If the snapshot did not round-trip, that flaw already explains any different outcomes.
            Ok(Some(difference)) if self.round_trips => {
                self.restores.push(self.answered(position, difference));
            }
            Ok(None) if self.round_trips && self.last_state.is_some() => {
                if restored_subject.snapshot(&self.history.after(count)).ok() != self.last_state {
                    self.restores.extend(self.drifted(position, state)?);
                }
            }
            Ok(_) => {}
            Err(fault) => {
                let detail = super::play::plugin_error(fault)?;
                self.restores.push(Flaw {
                    rule: Rule::Lost,
                    call: None,
                    values: None,
                    detail: Some(format!("The restored machine failed: {detail}")),
                });
            }
        }
        Ok(())
    }

    /// Finds the first call after which an instance restored at `position` has a different state from the original.
    fn drifted(&self, position: usize, state: &State) -> Result<Option<Flaw>, Fault> {
        let mut subject = self.history.replay(self.lab, position, 0)?;
        let mut restored_subject =
            self.lab
                .restore(state, subject.pending(), &self.history.after(position))?;
        for event in &self.history.events[position..] {
            let after = [&mut subject, &mut restored_subject].map(|machine| {
                event.run(machine, 0)?;
                machine.snapshot(&event.at(0))
            });
            // Snapshot failures are reported separately.
            let [Ok(expected), Ok(found)] = after else {
                break;
            };
            if expected != found {
                return Ok(Some(Flaw {
                    rule: match is_state_reordered(&expected, &found)? {
                        true => Rule::SnapshotOrder,
                        false => Rule::Drift,
                    },
                    call: Some(event.call.clone()),
                    values: Some(Values::of_states(
                        &expected,
                        &found,
                        ("never stopped", "restored"),
                    )),
                    detail: Some(self.since(position)),
                }));
            }
        }
        Ok(None)
    }

    fn since(&self, restored: usize) -> String {
        match restored.checked_sub(1) {
            Some(last) => format!(
                "The machine was restored after {}.",
                self.history.events[last].call
            ),
            None => "The machine was restored from the state before the first command.".to_owned(),
        }
    }

    fn answered(&self, restored: usize, difference: Difference) -> Flaw {
        let event = &self.history.events[difference.place];
        let expected = &self.history.answers[difference.place];
        let (first, second) = expected.format_difference(&difference.found);
        let rule = match is_reordered(&expected.bytes(), &difference.found.bytes()) {
            true => Rule::Order,
            false => Rule::Lost,
        };
        Flaw {
            rule,
            call: Some(event.call.clone()),
            values: Some(Values {
                first: ("never stopped", first),
                second: ("restored", second),
            }),
            detail: Some(self.since(restored)),
        }
    }
}

/// Creates the flaw for a call that changed the state although it must not.
pub(super) fn write_flaw(rule: Rule, call: crate::Call, before: &State, after: &State) -> Flaw {
    Flaw {
        rule,
        call: Some(call),
        values: Some(Values::of_change(before, after)),
        detail: None,
    }
}

/// Returns whether two states differ only in ordering. Counting bytes is not enough, because it would also accept two
/// swapped values.
fn is_state_reordered(one: &State, other: &State) -> Result<bool, Fault> {
    let is_alike = one.bytes == other.bytes || is_reordered(&one.bytes, &other.bytes);
    Ok(is_alike
        && one.rows().bytes() == other.rows().bytes()
        && states::differences(one, other)?.is_empty())
}

/// Returns whether two byte strings are different permutations of the same bytes.
fn is_reordered(one: &[u8], other: &[u8]) -> bool {
    let count = |bytes: &[u8]| {
        let mut counts = [0usize; 256];
        bytes
            .iter()
            .for_each(|byte| counts[usize::from(*byte)] += 1);
        counts
    };
    one != other && count(one) == count(other)
}
