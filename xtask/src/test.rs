//! `test`: the quick tier, or slices of the long one.

use std::time::Instant;

use crate::{
    runs::{Failure, minutes, output, say},
    tiers::{self, QUICK, SLICES, Tier, suite::Suite},
    workspace::git,
};

/// `test [--long [SLICE ...] | --turn | --list]`.
pub(crate) fn run(arguments: &[String]) -> Result<(), Failure> {
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let chosen = match words.as_slice() {
        [] => vec![&QUICK],
        ["--long"] => SLICES.iter().collect(),
        ["--long", names @ ..] => slices(names)?,
        ["--searches"] => slices(&["model"])?,
        ["--turn"] => tiers::turn(commits()),
        ["--list"] => {
            list();
            return Ok(());
        }
        _ => {
            let words = words.join(" ");
            return Err(Failure::Usage(format!("`test` does not know `{words}`")));
        }
    };
    let suite = Suite::build()?;
    tiers::check(&suite.tests)?;
    say(&format!("each of {} tests has a tier", suite.tests.len()));
    let mut failed = Vec::new();
    for tier in chosen {
        say(&format!("{}: {}", tier.name, tier.about));
        let began = Instant::now();
        let ran = (tier.run)(&suite, &tier.select(&suite.tests));
        let verdict = ran
            .as_ref()
            .map_or_else(ToString::to_string, |()| "passed".into());
        say(&format!(
            "{}, after {}: {verdict}",
            tier.name,
            minutes(began)
        ));
        failed.extend(ran.is_err().then_some(tier.name));
    }
    let what = failed.join(", ");
    let passed = failed.is_empty().then_some(());
    passed.ok_or(Failure::Failed { what })
}

fn slices(names: &[&str]) -> Result<Vec<&'static Tier>, Failure> {
    let slice = |name: &&str| {
        let found = SLICES.iter().find(|slice| slice.name == *name);
        found.ok_or_else(|| {
            let known: Vec<_> = SLICES.iter().map(|slice| slice.name).collect();
            let known = known.join(", ");
            Failure::Usage(format!("there is no slice `{name}`; there are {known}"))
        })
    };
    names.iter().map(slice).collect()
}

/// How many commits lead to this one: a turn is the same for all who test it, and another for the next.
fn commits() -> usize {
    let counted = output(&mut git("rev-list --count HEAD")).unwrap_or_default();
    counted.trim().parse().unwrap_or(0)
}

#[expect(clippy::print_stdout, reason = "the list is the output")]
fn list() {
    for slice in SLICES {
        println!(
            "{:<11}{:>3} min  {}",
            slice.name, slice.minutes, slice.about
        );
    }
}
