//! The checks, in the order in which they are made.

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

/// Most flaws that one check reports: the first ones explain the others.
const MAX_FLAWS: usize = 3;

/// One check and what it found.
#[derive(Debug)]
pub struct Check {
    /// What was looked at, for people.
    pub name: &'static str,
    /// What came of it.
    pub finding: Finding,
}

/// What came of a check.
#[derive(Debug)]
pub enum Finding {
    /// All is well; so much was looked at.
    Good(String),
    /// Flaws, the first one first.
    Flawed(Vec<Flaw>),
    /// There was nothing to look at, or something else is in the way.
    Skipped(&'static str),
}

impl Finding {
    fn of(flaws: Vec<Flaw>, good: impl FnOnce() -> String) -> Self {
        match flaws.is_empty() {
            true => Self::Good(good()),
            false => Self::Flawed(flaws),
        }
    }

    /// If all was well, takes the flaws that show when each call is made twice.
    fn or_twice(&mut self, twice: Self) {
        if let (Self::Good(_), Self::Flawed(mut flaws)) = (&*self, twice) {
            for flaw in &mut flaws {
                let detail = flaw.detail.take().map(|it| it + " ").unwrap_or_default();
                flaw.detail = Some(detail + "Each call of the script was made twice.");
            }
            *self = Self::Flawed(flaws);
        }
    }
}

/// Makes all checks, and tells of each as soon as it is done. `older` is an earlier build of the plugin, for the check of an
/// upgrade. Needs a stack of `coracle_runtime::STACK_BYTES`.
///
/// # Errors
/// The plugin does not start, or this machine fails.
pub fn examine(
    lab: &Lab,
    older: Option<&Lab>,
    script: &Script,
    tell: impl FnMut(Check),
) -> Result<(), Fault> {
    examine_joined(lab, older, &BTreeMap::new(), script, tell)
}

/// Like [`examine`], for a script that joins other plugins. `joined` has those of [`Script::files`].
///
/// # Errors
/// The plugin does not start, or this machine fails.
pub fn examine_joined(
    lab: &Lab,
    older: Option<&Lab>,
    joined: &BTreeMap<String, Lab>,
    script: &Script,
    mut tell: impl FnMut(Check),
) -> Result<(), Fault> {
    let (history, answers) = play::play(lab, joined, script)?;
    let mut done = |name, finding| tell(Check { name, finding });
    done("answers", answers);
    done("two instances", lockstep::check(lab, &history)?);
    let (mut restores, mut writes) = steps::check(lab, &history)?;
    if let Finding::Good(_) = restores
        && let Some(twice) = history.twice(lab)?
    {
        let again = steps::check(lab, &twice)?;
        restores.or_twice(again.0);
        // The second of two equal commands is often refused, which a method that checks first has to stand.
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

/// The places of a history at which something dear is done: all of them, or so many, evenly spread.
fn places(history: &History, most: usize) -> impl Iterator<Item = usize> + use<> {
    let count = history.events.len();
    let wanted = most.min(count + 1);
    (0..wanted).map(move |nth| match wanted {
        1 => count,
        _ => nth * count / (wanted - 1),
    })
}
