//! Two instances get the same calls, and must give the same answers, use the same fuel and arrive at the same state.

use coracle_contract::Fault;

use super::Finding;
use crate::flaw::{Flaw, Rule, Values};
use crate::history::{Event, History};
use crate::subject::{Lab, Subject};

pub(super) fn check(lab: &Lab, history: &History) -> Result<Finding, Fault> {
    let mut pair = [lab.begin()?, lab.begin()?];
    let flaw = run(
        &mut pair,
        &history.events,
        ("first instance", "second instance"),
    )?;
    Ok(Finding::of(Vec::from_iter(flaw), || {
        format!(
            "the same answers for the same fuel ({} units)",
            pair[0].fuel_used()
        )
    }))
}

/// Gives the calls to both, up to the first at which they differ.
pub(super) fn run(
    [one, other]: &mut [Subject; 2],
    events: &[Event],
    names: (&'static str, &'static str),
) -> Result<Option<Flaw>, Fault> {
    for event in events {
        let (first, second) = (event.run(one, 0)?, event.run(other, 0)?);
        let fuel = (one.fuel_used(), other.fuel_used());
        if first != second || fuel.0 != fuel.1 {
            let (first, second) = first.beside(&second);
            let values = Values {
                first: (names.0, first),
                second: (names.1, second),
            };
            return Ok(Some(Flaw {
                rule: Rule::Chance,
                call: Some(event.call.clone()),
                values: Some(values),
                detail: Some(format!("They have used {} and {} fuel.", fuel.0, fuel.1)),
            }));
        }
    }
    Ok(None)
}
