//! Runs all checks in order.

mod conversion;
mod disk;
mod groups;
mod input;
mod lockstep;
mod outcomes;
mod play;
mod size;
mod steps;
mod upgrade;

use std::collections::BTreeMap;

use coracle_contract::Fault;

use crate::flaw::Flaw;
use crate::history::History;
use crate::{Lab, Script};

/// The maximum number of flaws that one check reports. Later flaws usually have the same cause.
const MAX_FLAWS: usize = 3;

/// The name and result of one check.
#[derive(Debug)]
pub struct Check {
    /// The check's display name.
    pub name: &'static str,
    /// The check's result.
    pub finding: Finding,
}

/// The result of a check.
#[derive(Debug)]
pub enum Finding {
    /// The check passed. Contains a summary of what was tested.
    Good(String),
    /// The check found these flaws, in order of discovery.
    Flawed(Vec<Flaw>),
    /// The check did not run, for the given reason.
    Skipped(&'static str),
}

impl Finding {
    fn of(flaws: Vec<Flaw>, good: impl FnOnce() -> String) -> Self {
        match flaws.is_empty() {
            true => Self::Good(good()),
            false => Self::Flawed(flaws),
        }
    }

    /// If the check passed, adopts any flaws from the run in which every call was repeated.
    fn or_twice(&mut self, twice: Self) {
        if let (Self::Good(_), Self::Flawed(mut flaws)) = (&*self, twice) {
            for flaw in &mut flaws {
                let detail = flaw
                    .detail
                    .take()
                    .map(|detail| detail + " ")
                    .unwrap_or_default();
                flaw.detail = Some(detail + "Each call of the script was made twice.");
            }
            *self = Self::Flawed(flaws);
        }
    }
}

/// Runs all checks, passing each result to `report` as soon as it is ready. `older` is an earlier build from which to
/// test an upgrade. The calling thread needs a stack of `coracle_runtime::STACK_BYTES`.
///
/// # Errors
/// Fails if the plugin cannot start, or the host fails.
pub fn examine(
    lab: &Lab,
    older: Option<&Lab>,
    script: &Script,
    report: impl FnMut(Check),
) -> Result<(), Fault> {
    examine_joined(lab, older, &BTreeMap::new(), script, report)
}

/// Like [`examine`], for a script that joins other plugins. `joined` has a plugin for each of [`Script::files`].
///
/// # Errors
/// Fails if the plugin cannot start, or the host fails.
pub fn examine_joined(
    lab: &Lab,
    older: Option<&Lab>,
    joined: &BTreeMap<String, Lab>,
    script: &Script,
    mut report: impl FnMut(Check),
) -> Result<(), Fault> {
    let (history, answers) = play::play(lab, joined, script)?;
    let mut done = |name, finding| report(Check { name, finding });
    done("answers", answers);
    done("two instances", lockstep::check(lab, &history)?);
    let (mut restores, mut writes) = steps::check(lab, &history)?;
    if let Finding::Good(_) = restores
        && let Some(twice) = history.twice(lab)?
    {
        let again = steps::check(lab, &twice)?;
        restores.or_twice(again.0);
        // A repeated command is often refused, which exercises methods that declare `checks_first`.
        if lab.schema().is_some() {
            writes.or_twice(again.1);
        }
    }
    done("restores", restores);
    done("queries and refusals", writes);
    done("groups", groups::check(lab, &history)?);
    if lab.plugin.imports_store() {
        done("tables", disk::check(lab, &history)?);
    }
    if outcomes::is_needed(&history) {
        done("outcomes", outcomes::check(lab, &history)?);
    }
    done("odd input", input::check(lab, &history)?);
    done("ten times the state", size::check(lab, script, &history)?);
    if let Some(older) = older {
        done("upgrade", upgrade::check(lab, older, &history)?);
    }
    Ok(())
}

/// Returns a limited number of evenly spaced positions in a history, at which to run an expensive check.
fn places(history: &History, limit: usize) -> impl Iterator<Item = usize> + use<> {
    let count = history.events.len();
    let wanted = limit.min(count + 1);
    (0..wanted).map(move |nth| match wanted {
        1 => count,
        _ => nth * count / (wanted - 1),
    })
}
