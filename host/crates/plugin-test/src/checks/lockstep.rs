//! Two instances get the same calls, and must give the same answers, use the same fuel and arrive at the same state.

use coracle_contract::Fault;

use super::Finding;
use crate::flaw::{Flaw, Rule, Values};
use crate::history::History;
use crate::subject::Lab;

pub(super) fn check(lab: &Lab, history: &History) -> Result<Finding, Fault> {
    let mut pair = [lab.begin()?, lab.begin()?];
    let [one, other] = &mut pair;
    for event in &history.events {
        let (first, second) = (event.run(one, 0)?, event.run(other, 0)?);
        let fuel = (one.fuel_used(), other.fuel_used());
        if first != second || fuel.0 != fuel.1 {
            let (first, second) = first.beside(&second);
            let values = Values {
                first: ("first instance", first),
                second: ("second instance", second),
            };
            return Ok(Finding::Flawed(vec![Flaw {
                rule: Rule::Chance,
                call: Some(event.call.clone()),
                values: Some(values),
                detail: Some(format!("They have used {} and {} fuel.", fuel.0, fuel.1)),
            }]));
        }
    }
    Ok(Finding::Good(format!(
        "the same answers for the same fuel ({} units)",
        one.fuel_used()
    )))
}
