//! `test`: the quick tier, the extended tier, or slices of the long tier.

use std::{cmp::Reverse, env, os::unix::process::CommandExt as _, process::Command, time::Instant};

use crate::{
    passed::{self, Age, Record},
    runs::{Failure, minutes, not_started, say},
    tiers::{self, EXTENDED, QUICK, SLICES, Tier, suite::Suite},
    workspace::{root, target_folder},
};

/// The maximum time that CI spends on slices, including their debug build.
const TURN_MINUTES: u64 = 34;

/// The time that a whole run of CI should take. On a slow machine, its builds leave less for slices.
const CI_MINUTES: u64 = 60;

/// `test [--extended | --long [SLICE ...] | --stale [--minutes M] | --turn [--spent M] | --list]`.
pub(crate) fn run(arguments: &[String]) -> Result<(), Failure> {
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let record = Record::of(root());
    // The commit is read once, because this program has the slices of the commit at which it was built.
    let commit = record.clean_commit();
    // Edits that are not committed have passed no slice.
    let stale = || oldest_first(|slice| record.age(slice), commit.is_some());
    let (queue, limit) = match words.as_slice() {
        [] => return quick(),
        ["--extended"] => return extended(),
        ["--list"] => return list(&record),
        ["--long"] => (SLICES.iter().collect(), None),
        ["--long", names @ ..] => (slices(names)?, None),
        ["--searches"] => (slices(&["model"])?, None),
        ["--stale"] => (stale()?, None),
        ["--stale", "--minutes", limit] => (stale()?, Some(number(limit)?)),
        ["--turn"] => (stale()?, Some(TURN_MINUTES)),
        ["--turn", "--spent", spent] => (stale()?, Some(turn_after(number(spent)?))),
        _ => {
            let words = words.join(" ");
            return Err(Failure::Usage(format!(
                "unexpected arguments for `test`: `{words}`"
            )));
        }
    };
    forbid_skipping()?;
    if queue.is_empty() {
        say("every slice has passed on this code");
    }
    let mut names = env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
    let steering = names.find(|name| steers_tests(name));
    if let Some(name) = &steering {
        say(&format!(
            "no slice is recorded as passed while {name} is set"
        ));
    }
    let (commit, target) = (commit.filter(|_| steering.is_none()), target_folder()?);
    let (began, mut failed) = (Instant::now(), Vec::new());
    for slice in queue {
        let (name, needs) = (slice.name, slice.estimate(&target));
        if !fits(needs, began.elapsed().as_secs(), limit) {
            say(&format!(
                "{name} is left for later: it needs {needs} minutes"
            ));
        } else if !run_and_note(slice, &record, commit.as_deref())? {
            failed.push(name);
        }
    }
    let what = failed.join(", ");
    let passed = failed.is_empty().then_some(());
    passed.ok_or(Failure::Failed { what })
}

fn quick() -> Result<(), Failure> {
    let suite = Suite::build_quick()?;
    let tests = QUICK.select(&suite.tests);
    QUICK.check_rules(&tests)?;
    reported(&QUICK, || (QUICK.run)(&suite, &tests))
}

/// Checks that every test belongs to a tier that builds it, and runs the extended tier.
fn extended() -> Result<(), Failure> {
    let (quick, suite) = (Suite::build_quick()?, Suite::build_all()?);
    tiers::check(&suite.tests)?;
    tiers::check_quick_targets(&suite.tests, &quick.tests)?;
    say(&format!("each of {} tests has a tier", suite.tests.len()));
    let tests = EXTENDED.select(&suite.tests);
    reported(&EXTENDED, || (EXTENDED.run)(&suite, &tests))
}

/// Restarts xtask with `CI` set, unless it already is, so that a skipped test fails its slice.
fn forbid_skipping() -> Result<(), Failure> {
    if env::var_os("CI").is_some() {
        return Ok(());
    }
    let program = env::current_exe().map_err(|error| Failure::io("find xtask", &error))?;
    let mut again = Command::new(program);
    let error = again.args(env::args_os().skip(1)).env("CI", "true").exec();
    Err(not_started(&again, &error))
}

/// Returns true if a variable may give tests another program, fewer cases or other expectations.
fn steers_tests(name: &str) -> bool {
    let is_ours = ["CORACLE_", "BOLERO_", "PROPTEST_", "PYTEST_", "GOLDEN"]
        .iter()
        .any(|prefix| name.starts_with(prefix));
    is_ours && !["CORACLE_VECTORS", "CORACLE_CACHE"].contains(&name)
}

/// Builds and runs a slice, and returns whether it passed. The result is recorded only if `commit` is given.
fn run_and_note(slice: &Tier, record: &Record, commit: Option<&str>) -> Result<bool, Failure> {
    let commit = commit.filter(|commit| record.clean_commit().as_deref() == Some(commit));
    let ran = reported(slice, || {
        let suite = Suite::build(slice.programs)?;
        let tests = slice.select(&suite.tests);
        slice.check_rules(&tests)?;
        (slice.run)(&suite, &tests)
    });
    if ran.is_ok() && !record.note(slice.name, commit)? {
        let file = passed::FILE;
        say(&format!(
            "{file} is not updated: the tree must stay clean and at one commit during the run"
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
fn oldest_first(
    age: impl Fn(&str) -> Result<Age, Failure>,
    is_clean: bool,
) -> Result<Vec<&'static Tier>, Failure> {
    let aged = SLICES.iter().map(|slice| Ok((age(slice.name)?, slice)));
    let mut aged = aged.collect::<Result<Vec<_>, Failure>>()?;
    aged.retain(|(age, _)| *age != Age::FRESH || !is_clean);
    aged.sort_by_key(|(age, _)| Reverse(*age));
    Ok(aged.into_iter().map(|(_, slice)| slice).collect())
}

/// Returns true if a slice that takes `needs` minutes and starts after `seconds` should end within `limit` minutes.
fn fits(needs: u64, seconds: u64, limit: Option<u64>) -> bool {
    limit.is_none_or(|limit| seconds / 60 + needs <= limit)
}

fn turn_after(spent_minutes: u64) -> u64 {
    CI_MINUTES.saturating_sub(spent_minutes).min(TURN_MINUTES)
}

fn number(minutes: &str) -> Result<u64, Failure> {
    let number = minutes.parse().ok().filter(|number| *number > 0);
    number.ok_or_else(|| Failure::Usage(format!("invalid minutes `{minutes}`: expected 1 or more")))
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
            Age::FRESH => "passed on this commit".to_owned(),
            Age::Commits(1) => "1 commit ago".to_owned(),
            Age::Commits(count) => format!("{count} commits ago"),
        };
        let (name, minutes, about) = (slice.name, slice.estimate(&target), slice.about);
        println!("{name:<22}{minutes:>3} min  {age:<23}{about}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stale_slices_come_oldest_first_and_fresh_ones_not_at_all() {
        let age = |slice: &str| {
            Ok(match slice {
                "cluster" => Age::Commits(2),
                "sim" => Age::Commits(10),
                "chaos" => Age::Unknown,
                _ => Age::FRESH,
            })
        };
        let names = |is_clean| {
            let queue = oldest_first(age, is_clean).expect("ages");
            queue.iter().map(|slice| slice.name).collect::<Vec<_>>()
        };
        assert_eq!(names(true), ["chaos", "sim", "cluster"]);
        assert_eq!(
            names(false).len(),
            SLICES.len(),
            "with edits, none is fresh"
        );
    }

    #[test]
    fn variables_that_swap_the_program_or_narrow_the_tests_are_known() {
        assert!(
            ["CORACLE_BINARY", "CORACLE_HOSTILE", "GOLDEN"]
                .into_iter()
                .all(steers_tests)
        );
        assert!(!["CORACLE_VECTORS", "PATH"].into_iter().any(steers_tests));
    }

    #[test]
    fn a_slice_begins_only_if_its_estimate_fits_into_what_is_left() {
        assert!(fits(8, 120, Some(10)));
        assert!(!fits(8, 180, Some(10)));
        assert!(fits(8, 100_000, None));
    }

    #[test]
    fn a_turn_has_what_the_steps_before_it_have_left() {
        assert_eq!([20, 53, 70].map(turn_after), [34, 7, 0]);
    }
}
