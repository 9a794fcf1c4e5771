//! Lets an older build answer the first calls, and this one the rest, from every point on.

use coracle_contract::{Environment, Fault};

use super::conversion::Conversion;
use super::play::{of_guest, of_timer};
use super::{Finding, places};
use crate::answer::Answer;
use crate::flaw::{Flaw, Rule, Values};
use crate::history::{Difference, History, Kind};
use crate::states::{self, State};
use crate::subject::{Lab, Pending, Subject, mishap};

/// Most points at which an upgrade is tried.
const MAX_UPGRADES: usize = 50;

const ACCEPTS: &str = "only one of the two accepts";

pub(super) fn check(lab: &Lab, older: &Lab, history: &History) -> Result<Finding, Fault> {
    let mut subject = older.begin()?;
    // The history has the start only if the new build hears of it.
    if !lab.has_hooks() {
        subject.wait(&history.after(0))?;
    }
    let last_state = history.last_state(lab)?.unwrap_or_default();
    let (mut done, mut tried, mut note) = (0, 0, String::new());
    // No upgrade comes between the creation and its `on_start`.
    for place in places(history, MAX_UPGRADES).filter(|place| *place > 0 || !lab.has_hooks()) {
        let calls = history.events[done..place].iter();
        for (event, answer) in calls.zip(&history.answers[done..]) {
            // A query leaves no trace, and one that is meant for the new build may trap in the older.
            if event.call.kind == Kind::Query {
                continue;
            }
            let (parting, is_accepted) = match event.run(&mut subject, 0) {
                Ok(older) => (parting(&older, answer), older.is_ok()),
                Err(fault) => of_guest(fault).map(|_| (Some(ACCEPTS), false))?,
            };
            if let Some(parting) = parting {
                if let Some(flaw) = subject.pending().outbox.stranded(lab.schema()) {
                    let call = Some(event.call.clone());
                    return Ok(Finding::Flawed(vec![Flaw { call, ..flaw }]));
                }
                let warning = match is_accepted {
                    true => blocking_rows(lab, &mut subject, event.at(0))?,
                    false => String::new(),
                };
                // From here on the two have another history, so another state is no wonder.
                return Ok(Finding::Good(format!(
                    "the older build's state is taken over at {tried} points; {parting} {}, so the rest is not \
                     compared{warning}",
                    event.call
                )));
            }
        }
        done = place;
        let state = match subject.snapshot(&history.after(place)) {
            Ok(state) => state,
            Err(fault) => {
                return of_guest(fault)
                    .map(|_| Finding::Skipped("the older build cannot save its state"));
            }
        };
        let old = (&state, subject.pending());
        // What the host calls after an upgrade may change the state, so the new build is compared with itself after the same.
        let started = lab.has_hooks().then(|| history.started_at(lab, place));
        let taken = match started.transpose()?.flatten() {
            Some(started) => {
                let last_state = started.last_state(lab)?.unwrap_or_default();
                take_over(lab, &started, place, old, &last_state)
            }
            None => take_over(lab, history, place, old, &last_state),
        };
        match taken.or_else(|fault| Ok::<_, Fault>(Taken::Badly(flaw(Some(of_guest(fault)?)))))? {
            Taken::Well => {}
            Taken::Without(field) => note = format!("; the new build does not keep `{field}`"),
            Taken::ButFor(field) => {
                note = format!(
                    "; some answers differ, because `{field}` is new and begins at the upgrade"
                )
            }
            Taken::Varying(field) => {
                note = format!("; `{field}` is random or depends on the time of the upgrade");
            }
            Taken::Badly(mut flaw) => {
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
        "the older build's state is taken over at each of {tried} points{note}"
    )))
}

/// A warning if the older build has just written rows that would abort the upgrade, such as a duplicate. This is not a
/// flaw, because a script must be able to test that the new build refuses such rows.
fn blocking_rows(lab: &Lab, older: &mut Subject, at: Environment) -> Result<String, Fault> {
    let upgraded = older.snapshot(&at).and_then(|state| {
        let conversion = Conversion::plan(lab, (&state, older.pending()), at)?;
        conversion.has_rows().then(|| conversion.run()).transpose()
    });
    Ok(match upgraded {
        Ok(_) => String::new(),
        Err(fault) => format!(
            "; an upgrade after that call would abort: {}",
            of_guest(fault)?
        ),
    })
}

/// Why the rest of the script means something else to two builds that have answered a call like this.
fn parting(older: &Answer, newer: &Answer) -> Option<&'static str> {
    if older.is_ok() != newer.is_ok() {
        return Some(ACCEPTS);
    }
    let [older, newer] = [older, newer].map(|it| it.messages().map(|it| &it.link));
    older
        .ne(newer)
        .then_some("the two send different messages for")
}

/// How a state was taken over.
enum Taken {
    Well,
    /// This field is new. It cannot know what happened before, and all the others are right.
    ButFor(String),
    /// This field is gone, and the new build does not miss it.
    Without(String),
    /// The conversion gives this field of a row a random or time-dependent value. All other values are right.
    Varying(String),
    Badly(Flaw),
}

/// Goes on from the older build's state at this place. `wanted` is the state in which the new build ends by itself.
fn take_over(
    lab: &Lab,
    history: &History,
    place: usize,
    (state, pending): (&State, &Pending),
    wanted: &State,
) -> Result<Taken, Fault> {
    let (at, count) = (history.after(place), history.events.len());
    if let Some(flaw) = stranded(lab, pending) {
        return Ok(Taken::Badly(flaw));
    }
    let conversion = Conversion::plan(lab, (state, pending), at)?;
    let mut upgraded = conversion.run()?;
    let converted = upgraded.snapshot(&at)?;
    // A migration changes rows on purpose, so only the answers can show that it is wrong.
    let (migrated, changes): (Vec<_>, Vec<_>) = states::differences(state, &converted)?
        .into_iter()
        .partition(|change| conversion.covers(change));
    let unless_varying = |flaw: Flaw| -> Result<Taken, Fault> {
        if migrated.is_empty() {
            return Ok(Taken::Badly(flaw));
        }
        let expected = history.replay(lab, place, 0)?.snapshot(&at)?;
        let new_fields = Vec::from_iter(states::added(&changes));
        let field = conversion.varying_field(&converted, &expected, &new_fields)?;
        Ok(field.map_or(Taken::Badly(flaw), Taken::Varying))
    };
    let difference = history.compare(&mut upgraded, place..count, Answer::is_like)?;
    if let Some(Difference { place, found }) = &difference
        && let Some(flaw) = of_timer(found, history.events[*place].call.clone())
    {
        return Ok(Taken::Badly(flaw));
    }
    for event in &history.events[difference.as_ref().map_or(count, |it| it.place + 1)..] {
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
    // A build that converts a field, or has no use for it, ends as if it had always run.
    let lost = gone.filter(|_| !at_end.is_empty());
    let lost = lost.map(|field| format!("The state has lost `{field}`."));
    let lost = lost.or_else(|| {
        let it = states::spoilt(&changes, &at_end)?;
        let (was, is) = it.was.as_ref().zip(it.would_be.as_ref())?;
        Some(format!("`{}` was {was}, and has become {is}.", it.at))
    });
    let Some(difference) = difference else {
        return Ok(match lost {
            Some(_) => unless_varying(flaw(lost))?,
            None => gone.map_or(Taken::Well, |field| Taken::Without(field.to_owned())),
        });
    };
    // A renamed field of a row must not pass for a new field, whose value may differ.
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
            return Ok(Taken::ButFor(field));
        }
    }
    let (first, second) = history.answers[difference.place].beside(&difference.found);
    unless_varying(Flaw {
        call: Some(history.events[difference.place].call.clone()),
        values: Some(Values {
            first: ("new build from the beginning", first),
            second: ("new build after the upgrade", second),
        }),
        ..flaw(lost)
    })
}

/// A table or a field of a row that the new build would have at this place, and the older one lacks.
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
    // Beside one that is gone, it is the work of a migration, which has to get it right.
    let field = states::added(&found)
        .next()
        .filter(|_| states::gone(&found).is_none());
    Ok(field.map(str::to_owned))
}

/// The flaw of a build that cannot take the timers of the older one, or the answers to its messages.
fn stranded(lab: &Lab, Pending { timers, outbox }: &Pending) -> Option<Flaw> {
    if let Some(flaw) = outbox.stranded(lab.schema()) {
        return Some(flaw);
    }
    let Some(schema) = lab.schema() else {
        let count = timers.len();
        let detail = format!("The new build has no methods, and timers are set: {count}.");
        return (count > 0).then(|| Flaw::of(Rule::TimerGone, detail));
    };
    let (command, why) = timers.first_unfit(schema)?;
    Some(mishap(Rule::TimerGone, command, &why))
}

fn flaw(detail: Option<String>) -> Flaw {
    Flaw {
        rule: Rule::Upgrade,
        call: None,
        values: None,
        detail,
    }
}
