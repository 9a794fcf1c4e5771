//! Checks upgrades at many points in the history: an older build runs the earlier calls, and the new build runs the
//! rest.

use coracle_contract::{Environment, Fault};

use super::conversion::Conversion;
use super::play::{of_timer, plugin_error};
use super::{Finding, places};
use crate::answer::Answer;
use crate::flaw::{Flaw, Rule, Values};
use crate::history::{Difference, History, Kind};
use crate::states::{self, State};
use crate::subject::{Lab, Pending, Subject, timer_flaw};

/// The maximum number of points at which an upgrade is tested.
const MAX_UPGRADES: usize = 50;

const ACCEPTS: &str = "only one build accepts";

pub(super) fn check(lab: &Lab, older: &Lab, history: &History) -> Result<Finding, Fault> {
    let mut subject = older.begin()?;
    // The history includes the lifecycle calls only if the new build has lifecycle methods.
    if !lab.has_lifecycle_methods() {
        subject.wait(&history.after(0))?;
    }
    let last_state = history.last_state(lab)?.unwrap_or_default();
    let (mut done, mut tried, mut note) = (0, 0, String::new());
    // An upgrade cannot occur between the creation of an fsm and its `on_start`.
    for place in
        places(history, MAX_UPGRADES).filter(|place| *place > 0 || !lab.has_lifecycle_methods())
    {
        let calls = history.events[done..place].iter();
        for (event, answer) in calls.zip(&history.answers[done..]) {
            // Queries do not change the state, and a query for the new build may trap in the older build.
            if event.call.kind == Kind::Query {
                continue;
            }
            let (divergence, is_accepted) = match event.run(&mut subject, 0) {
                Ok(older) => (divergence(&older, answer), older.is_ok()),
                Err(fault) => plugin_error(fault).map(|_| (Some(ACCEPTS), false))?,
            };
            if let Some(divergence) = divergence {
                if let Some(flaw) = subject.pending().outbox.check_handlers(lab.schema()) {
                    let call = Some(event.call.clone());
                    return Ok(Finding::Flawed(vec![Flaw { call, ..flaw }]));
                }
                let warning = match is_accepted {
                    true => blocking_rows(lab, &mut subject, event.at(0))?,
                    false => String::new(),
                };
                // The builds have diverged, so their later states are not comparable.
                return Ok(Finding::Good(format!(
                    "the upgrade succeeds at {tried} points; {divergence} {}, so the rest is not compared{warning}",
                    event.call
                )));
            }
        }
        done = place;
        let state = match subject.snapshot(&history.after(place)) {
            Ok(state) => state,
            Err(fault) => {
                return plugin_error(fault)
                    .map(|_| Finding::Skipped("the older build cannot save its state"));
            }
        };
        let old = (&state, subject.pending());
        // The lifecycle calls after an upgrade may change the state, so the reference run must include them too.
        let started = lab
            .has_lifecycle_methods()
            .then(|| history.started_at(lab, place));
        let taken = match started.transpose()?.flatten() {
            Some(started) => {
                let last_state = started.last_state(lab)?.unwrap_or_default();
                run_upgrade(lab, &started, place, old, &last_state)
            }
            None => run_upgrade(lab, history, place, old, &last_state),
        };
        match taken.or_else(|fault| {
            Ok::<_, Fault>(UpgradeOutcome::Flawed(flaw(Some(plugin_error(fault)?))))
        })? {
            UpgradeOutcome::Preserved => {}
            UpgradeOutcome::FieldRemoved(field) => {
                note = format!("; the new build does not keep `{field}`")
            }
            UpgradeOutcome::FieldAdded(field) => {
                note = format!(
                    "; some answers differ, because `{field}` is new and is initialized at the upgrade"
                )
            }
            UpgradeOutcome::Varying(field) => {
                note = format!("; `{field}` is random or depends on the time of the upgrade");
            }
            UpgradeOutcome::Flawed(mut flaw) => {
                let since = match place.checked_sub(1) {
                    Some(last) => format!("The upgrade was after {}. ", history.events[last].call),
                    None => "The upgrade was before the first command. ".to_owned(),
                };
                flaw.detail.get_or_insert_default().insert_str(0, &since);
                return Ok(Finding::Flawed(vec![flaw]));
            }
        }
        tried += 1;
    }
    Ok(Finding::Good(format!(
        "the upgrade succeeds at each of {tried} points{note}"
    )))
}

/// Returns a warning if the older build has written rows that would abort the upgrade, such as duplicates. This is not
/// a flaw, because a script must be able to test that the new build refuses such rows.
fn blocking_rows(lab: &Lab, older: &mut Subject, at: Environment) -> Result<String, Fault> {
    let upgraded = older.snapshot(&at).and_then(|state| {
        let conversion = Conversion::plan(lab, (&state, older.pending()), at)?;
        conversion.has_rows().then(|| conversion.run()).transpose()
    });
    Ok(match upgraded {
        Ok(_) => String::new(),
        Err(fault) => format!(
            "; an upgrade after that call would abort: {}",
            plugin_error(fault)?
        ),
    })
}

/// Describes how two builds diverged on a call, if the rest of the script is no longer comparable as a result.
fn divergence(older: &Answer, newer: &Answer) -> Option<&'static str> {
    if older.is_ok() != newer.is_ok() {
        return Some(ACCEPTS);
    }
    let [older, newer] =
        [older, newer].map(|answer| answer.messages().map(|message| &message.link));
    older
        .ne(newer)
        .then_some("the builds send different messages for")
}

/// The result of testing an upgrade at one point.
enum UpgradeOutcome {
    Preserved,
    /// Only this new field differs, because it does not reflect the commands before the upgrade.
    FieldAdded(String),
    /// The new build removed this field, without affecting any outcome.
    FieldRemoved(String),
    /// The migration gives this row field a random or time-dependent value. All other values match.
    Varying(String),
    Flawed(Flaw),
}

/// Upgrades at `place` and runs the remaining calls. `wanted` is the new build's final state without an upgrade.
fn run_upgrade(
    lab: &Lab,
    history: &History,
    place: usize,
    (state, pending): (&State, &Pending),
    wanted: &State,
) -> Result<UpgradeOutcome, Fault> {
    let (at, count) = (history.after(place), history.events.len());
    if let Some(flaw) = check_handlers(lab, pending) {
        return Ok(UpgradeOutcome::Flawed(flaw));
    }
    let conversion = Conversion::plan(lab, (state, pending), at)?;
    let mut upgraded = conversion.run()?;
    let converted = upgraded.snapshot(&at)?;
    // A migration changes rows on purpose, so only the answers can show that it is wrong.
    let (migrated, changes): (Vec<_>, Vec<_>) = states::differences(state, &converted)?
        .into_iter()
        .partition(|change| conversion.covers(change));
    let unless_varying = |flaw: Flaw| -> Result<UpgradeOutcome, Fault> {
        if migrated.is_empty() {
            return Ok(UpgradeOutcome::Flawed(flaw));
        }
        let expected = history.replay(lab, place, 0)?.snapshot(&at)?;
        let new_fields = Vec::from_iter(states::added(&changes));
        let field = conversion.varying_field(&converted, &expected, &new_fields)?;
        Ok(field.map_or(UpgradeOutcome::Flawed(flaw), UpgradeOutcome::Varying))
    };
    let difference = history.compare(&mut upgraded, place..count, Answer::is_equivalent)?;
    if let Some(Difference { place, found }) = &difference
        && let Some(flaw) = of_timer(found, history.events[*place].call.clone())
    {
        return Ok(UpgradeOutcome::Flawed(flaw));
    }
    for event in &history.events[difference
        .as_ref()
        .map_or(count, |difference| difference.place + 1)..]
    {
        event.run(&mut upgraded, 0)?;
    }
    let end = upgraded.snapshot(&history.after(count))?;
    let gone = states::gone(&changes);
    let inherited = State {
        bytes: state.bytes.clone(),
        rows: match migrated.is_empty() {
            true => state.rows.clone(),
            false => converted.rows.clone(),
        },
    };
    let at_end = states::differences_since(wanted, &end, &inherited)?;
    // A removed field is not a loss if the final state matches that of the reference run.
    let lost = gone.filter(|_| !at_end.is_empty());
    let lost = lost.map(|field| format!("The state has lost `{field}`."));
    let lost = lost.or_else(|| {
        let change = states::first_corrupted(&changes, &at_end)?;
        let (was, is) = change.was.as_ref().zip(change.would_be.as_ref())?;
        Some(format!("`{}` was {was}, and has become {is}.", change.at))
    });
    let Some(difference) = difference else {
        return Ok(match lost {
            Some(_) => unless_varying(flaw(lost))?,
            None => gone.map_or(UpgradeOutcome::Preserved, |field| {
                UpgradeOutcome::FieldRemoved(field.to_owned())
            }),
        });
    };
    // Do not mistake a renamed row field for a new field, whose value is allowed to differ.
    let known = states::gone(&migrated).map_or(state, |_| &inherited);
    if gone.is_none()
        && !states::differences(wanted, &end)?.is_empty()
        && states::agree(known, &end, wanted)?
    {
        let field = match states::added(&changes).next() {
            Some(field) => Some(field.to_owned()),
            None => new_in_rows(lab, history, place, state)?,
        };
        if let Some(field) = field {
            return Ok(UpgradeOutcome::FieldAdded(field));
        }
    }
    let (first, second) = history.answers[difference.place].format_difference(&difference.found);
    unless_varying(Flaw {
        call: Some(history.events[difference.place].call.clone()),
        values: Some(Values {
            first: ("new build from the beginning", first),
            second: ("new build after the upgrade", second),
        }),
        ..flaw(lost)
    })
}

/// Finds a table or row field that the new build has at `place` and the older build lacks.
fn new_in_rows(
    lab: &Lab,
    history: &History,
    place: usize,
    older: &State,
) -> Result<Option<String>, Fault> {
    if !lab.plugin.imports_store() {
        return Ok(None);
    }
    let own = history
        .replay(lab, place, 0)?
        .snapshot(&history.after(place))?;
    let found = states::differences(older, &own)?;
    // If another field was removed, the new field comes from a migration and must have the correct value.
    let field = states::added(&found)
        .next()
        .filter(|_| states::gone(&found).is_none());
    Ok(field.map(str::to_owned))
}

/// Returns a flaw if the new build cannot handle the older build's pending timers or callbacks.
fn check_handlers(lab: &Lab, Pending { timers, outbox }: &Pending) -> Option<Flaw> {
    if let Some(flaw) = outbox.check_handlers(lab.schema()) {
        return Some(flaw);
    }
    let Some(schema) = lab.schema() else {
        let count = timers.len();
        let detail =
            format!("The new build has no methods, so it cannot run the pending timers ({count}).");
        return (count > 0).then(|| Flaw::of(Rule::TimerGone, detail));
    };
    let (command, why) = timers.first_mismatch(schema)?;
    Some(timer_flaw(Rule::TimerGone, command, &why))
}

fn flaw(detail: Option<String>) -> Flaw {
    Flaw {
        rule: Rule::Upgrade,
        call: None,
        values: None,
        detail,
    }
}
