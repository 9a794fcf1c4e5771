//! Lets an older build answer the first calls, and this one the rest, from every point on.

use coracle_contract::{Fault, Reply};

use super::play::of_guest;
use super::{Finding, places};
use crate::flaw::{Flaw, Rule, Values};
use crate::history::{Event, History, both};
use crate::subject::Lab;

/// Most points at which an upgrade is tried.
const MAX_UPGRADES: usize = 50;

pub(super) fn check(lab: &Lab, older: &Lab, history: &History) -> Result<Finding, Fault> {
    let mut subject = older.begin()?;
    let (mut done, mut tried) = (0, 0);
    for place in places(history, MAX_UPGRADES) {
        let calls = history.events[done..place].iter();
        for (event, answer) in calls.zip(&history.answers[done..]) {
            let same = match event.run(&mut subject, 0) {
                Ok(older) => refuses(&older) == refuses(answer),
                Err(fault) => of_guest(fault).map(|_| false)?,
            };
            if !same && !event.call.query {
                // From here on the two have another history, so another state is no wonder.
                return Ok(Finding::Good(format!(
                    "the older build's state is taken over at {tried} points; only one of the two accepts {}, so the rest is not compared",
                    event.call
                )));
            }
        }
        done = place;
        let at = history.after(place);
        let state = subject.snapshot(&at)?;
        let last = place.checked_sub(1).map(|last| &history.events[last]);
        let since = last.map_or_else(
            || "The upgrade was before the first command.".to_owned(),
            |event| format!("The upgrade was after {}.", event.call),
        );
        let mut upgraded = match lab.restore(&state, &at) {
            Ok(upgraded) => upgraded,
            Err(fault) => {
                let detail = format!("{since} {}", of_guest(fault)?);
                return Ok(flawed(None, None, detail));
            }
        };
        tried += 1;
        let rest = place..history.events.len();
        let compared = match history.compare(&mut upgraded, rest) {
            Ok(compared) => compared,
            Err(fault) => {
                let detail = format!("{since} {}", of_guest(fault)?);
                return Ok(flawed(None, None, detail));
            }
        };
        if let Some(difference) = compared {
            let expected = &history.answers[difference.place];
            let (first, second) = both(expected, &difference.found);
            let values = Values {
                first: ("new build from the beginning", first),
                second: ("new build after the upgrade", second),
            };
            let event = &history.events[difference.place];
            return Ok(flawed(Some(event), Some(values), since));
        }
    }
    Ok(Finding::Good(format!(
        "the older build's state is taken over at each of {tried} points"
    )))
}

fn refuses(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(_))
}

fn flawed(event: Option<&Event>, values: Option<Values>, detail: String) -> Finding {
    Finding::Flawed(vec![Flaw {
        rule: Rule::Upgrade,
        call: event.map(|event| event.call.clone()),
        values,
        detail: Some(detail),
    }])
}
