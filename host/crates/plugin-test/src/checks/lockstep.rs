//! Checks determinism: two instances that receive the same calls must have the same outcomes and fuel usage.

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
            "the same answers and fuel usage ({} units)",
            pair[0].fuel_used()
        )
    }))
}

/// Runs the calls on both instances, and returns the first difference.
pub(super) fn run(
    [one, other]: &mut [Subject; 2],
    events: &[Event],
    names: (&'static str, &'static str),
) -> Result<Option<Flaw>, Fault> {
    for event in events {
        let (first, second) = (event.run(one, 0)?, event.run(other, 0)?);
        let fuel = (one.fuel_used(), other.fuel_used());
        if first != second || fuel.0 != fuel.1 {
            let (first, second) = first.format_difference(&second);
            let values = Values {
                first: (names.0, first),
                second: (names.1, second),
            };
            return Ok(Some(Flaw {
                rule: Rule::Chance,
                call: Some(event.call.clone()),
                values: Some(values),
                detail: Some(format!(
                    "The instances used {} and {} units of fuel.",
                    fuel.0, fuel.1
                )),
            }));
        }
    }
    Ok(None)
}
