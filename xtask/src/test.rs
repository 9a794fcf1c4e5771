//! `test`: the quick tier, or slices of the long one.

use std::{cmp::Reverse, env, os::unix::process::CommandExt as _, process::Command, time::Instant};

use crate::{
    passed::{self, Age, Record},
    runs::{Failure, minutes, not_started, say},
    tiers::{self, QUICK, SLICES, Tier, suite::Suite},
    workspace::{root, target_folder},
};

/// The time that CI has for slices.
const TURN_MINUTES: u64 = 15;

/// `test [--long [SLICE ...] | --stale [--minutes M] | --turn | --list]`.
pub(crate) fn run(arguments: &[String]) -> Result<(), Failure> {
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let record = Record::of(root());
    let (queue, limit) = match words.as_slice() {
        [] => return quick(),
        ["--list"] => return list(&record),
        ["--long"] => (SLICES.iter().collect(), None),
        ["--long", names @ ..] => (slices(names)?, None),
        ["--searches"] => (slices(&["model"])?, None),
        ["--stale"] => (stale(|it| record.age(it))?, None),
        ["--stale", "--minutes", limit] => (stale(|it| record.age(it))?, Some(number(limit)?)),
        ["--turn"] => (stale(|it| record.age(it))?, Some(TURN_MINUTES)),
        _ => {
            let words = words.join(" ");
            return Err(Failure::Usage(format!("`test` does not know `{words}`")));
        }
    };
    forbid_skipping()?;
    if queue.is_empty() {
        say("every slice has passed on this code");
    }
    let target = target_folder()?;
    let (began, mut failed) = (Instant::now(), Vec::new());
    for slice in queue {
        let (name, needs) = (slice.name, slice.estimate(&target));
        if !fits(needs, began.elapsed().as_secs(), limit) {
            say(&format!(
                "{name} is left for later: it needs {needs} minutes"
            ));
        } else if !run_and_note(slice, &record)? {
            failed.push(name);
        }
    }
    let what = failed.join(", ");
    let passed = failed.is_empty().then_some(());
    passed.ok_or(Failure::Failed { what })
}

fn quick() -> Result<(), Failure> {
    let suite = Suite::build_all()?;
    tiers::check(&suite.tests)?;
    say(&format!("each of {} tests has a tier", suite.tests.len()));
    reported(&QUICK, || (QUICK.run)(&suite, &QUICK.select(&suite.tests)))
}

/// Starts this program anew with `CI` set, unless it is. A slice that skips a test has not passed whole.
fn forbid_skipping() -> Result<(), Failure> {
    if env::var_os("CI").is_some() {
        return Ok(());
    }
    let program = env::current_exe().map_err(|error| Failure::io("find xtask", &error))?;
    let mut again = Command::new(program);
    let error = again.args(env::args_os().skip(1)).env("CI", "true").exec();
    Err(not_started(&again, &error))
}

/// Builds and runs a slice, and returns whether it has passed.
fn run_and_note(slice: &Tier, record: &Record) -> Result<bool, Failure> {
    let commit = record.clean_commit();
    let ran = reported(slice, || {
        let suite = Suite::build(slice.programs)?;
        let tests = slice.select(&suite.tests);
        slice.check_rules(&tests)?;
        (slice.run)(&suite, &tests)
    });
    if ran.is_ok() && !record.note(slice.name, commit.as_deref())? {
        let file = passed::FILE;
        say(&format!(
            "{file} stays as it is: the tree was not clean at one commit all the time"
        ));
    }
    Ok(ran.is_ok())
}

fn reported(tier: &Tier, run: impl FnOnce() -> Result<(), Failure>) -> Result<(), Failure> {
    let (name, began) = (tier.name, Instant::now());
    let estimate = tier.estimate(&target_folder()?);
    say(&format!("{name}: {}", tier.about));
    let ran = run();
    let verdict = ran
        .as_ref()
        .map_or_else(ToString::to_string, |()| "passed".into());
    let took = minutes(began);
    say(&format!(
        "{name}, after {took} (estimate: {estimate}): {verdict}"
    ));
    ran
}

/// Returns the slices that have not passed on this code, the oldest first.
fn stale(age: impl Fn(&str) -> Result<Age, Failure>) -> Result<Vec<&'static Tier>, Failure> {
    let aged = SLICES.iter().map(|slice| Ok((age(slice.name)?, slice)));
    let mut aged = aged.collect::<Result<Vec<_>, Failure>>()?;
    aged.retain(|(age, _)| *age != Age::FRESH);
    aged.sort_by_key(|(age, _)| Reverse(*age));
    Ok(aged.into_iter().map(|(_, slice)| slice).collect())
}

/// Whether a slice that `needs` some minutes and begins after so many seconds should end within `limit` minutes.
fn fits(needs: u64, seconds: u64, limit: Option<u64>) -> bool {
    limit.is_none_or(|limit| seconds / 60 + needs <= limit)
}

fn number(minutes: &str) -> Result<u64, Failure> {
    let number = minutes.parse().ok().filter(|it| *it > 0);
    number.ok_or_else(|| Failure::Usage(format!("`--minutes` wants 1 or more, not `{minutes}`")))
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

#[expect(clippy::print_stdout, reason = "the list is the output")]
fn list(record: &Record) -> Result<(), Failure> {
    let target = target_folder()?;
    for slice in SLICES {
        let age = match record.age(slice.name)? {
            Age::Unknown => "not known to pass".to_owned(),
            Age::FRESH => "passed on this code".to_owned(),
            Age::Commits(1) => "1 commit ago".to_owned(),
            Age::Commits(count) => format!("{count} commits ago"),
        };
        let (name, minutes, about) = (slice.name, slice.estimate(&target), slice.about);
        println!("{name:<16}{minutes:>3} min  {age:<21}{about}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stale_slices_come_oldest_first_and_fresh_ones_not_at_all() {
        let queue = stale(|slice| {
            Ok(match slice {
                "cluster" => Age::Commits(2),
                "sim" => Age::Commits(10),
                "chaos" => Age::Unknown,
                _ => Age::FRESH,
            })
        });
        let names: Vec<_> = queue.expect("ages").iter().map(|it| it.name).collect();
        assert_eq!(names, ["chaos", "sim", "cluster"]);
    }

    #[test]
    fn a_slice_begins_only_if_its_estimate_fits_into_what_is_left() {
        assert!(fits(8, 120, Some(10)));
        assert!(!fits(8, 180, Some(10)));
        assert!(fits(8, 100_000, None));
    }
}
