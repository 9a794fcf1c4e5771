//! Checks that flushing rows to disk does not affect a plugin, by comparing a flushed instance with an unflushed one.

use coracle_contract::{Environment, Fault};

use super::play::plugin_error;
use super::{Finding, lockstep, places};
use crate::flaw::{Flaw, Rule, Values};
use crate::history::History;
use crate::subject::{Lab, Subject};

/// The maximum number of flushes, each of which waits for the disk.
const MAX_FLUSHES: usize = 100;

const NAMES: (&str, &str) = ("rows in memory", "rows on disk");

pub(super) fn check(lab: &Lab, history: &History) -> Result<Finding, Fault> {
    // The restore check already reports plugin failures of this kind.
    let skipped = |_| Finding::Skipped("the machine cannot be restored from its snapshot");
    compare(lab, history).or_else(|fault| plugin_error(fault).map(skipped))
}

fn compare(lab: &Lab, history: &History) -> Result<Finding, Fault> {
    let mut pair = [lab.begin()?, lab.begin()?];
    let (mut done, mut flushes) = (0, 0);
    for position in places(history, MAX_FLUSHES) {
        let flaw = match lockstep::run(&mut pair, &history.events[done..position], NAMES)? {
            None => flush(lab, &mut pair, &history.after(position))?,
            flaw => flaw,
        };
        if let Some(flaw) = flaw {
            return Ok(Finding::Flawed(vec![flaw]));
        }
        (done, flushes) = (position, flushes + 1);
    }
    // An export reads every row and verifies each table's checksum.
    for chunk in pair[1].snapshot(&history.after(done))?.rows().plain() {
        chunk.map_err(|error| Fault::from(&error))?;
    }
    Ok(Finding::Good(format!(
        "the same answers, rows and fuel when rows are flushed to disk at {flushes} points"
    )))
}

/// Compares both states and flushes the second. Both instances are restored, because a restore affects later fuel
/// usage.
fn flush(
    lab: &Lab,
    [one, other]: &mut [Subject; 2],
    at: &Environment,
) -> Result<Option<Flaw>, Fault> {
    let (first, mut second) = (one.snapshot(at)?, other.snapshot(at)?);
    if first != second {
        return Ok(Some(Flaw {
            rule: Rule::Chance,
            call: None,
            values: Some(Values::of_states(&first, &second, NAMES)),
            detail: None,
        }));
    }
    if let Some(rows) = &mut second.rows {
        rows.flush().map_err(|error| Fault::from(&error))?;
    }
    *one = lab.restore(&first, one.pending(), at)?;
    *other = lab.restore(&second, other.pending(), at)?;
    Ok(None)
}
