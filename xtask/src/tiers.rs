//! Assigns tests to tiers. Every CI run includes the quick and extended tiers. All other tests are in the long tier,
//! which is divided into slices.

mod always; // the quick and extended tiers
mod slices; // the long tier
pub(crate) mod suite; // the test programs that cargo has built

use std::{collections::BTreeSet, path::Path};

use crate::runs::Failure;
pub(crate) use always::{EXTENDED, QUICK};
use slices::FIRST_BUILDS;
pub(crate) use slices::SLICES;
use suite::{Program, Suite, Test};

/// A package directory and a test name prefix. A directory that ends with a slash matches all packages below it. If
/// several rules match a test, the longest prefix wins.
type Rule = (&'static str, &'static str);

/// Tests that are run together.
#[derive(Debug)]
pub(crate) struct Tier {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    /// Minutes on two cores, rounded up, without [`DEBUG_BUILD`] and [`FIRST_BUILDS`].
    minutes: u64,
    /// The programs that a slice builds. Empty for the quick and extended tiers, which select their own.
    pub(crate) programs: &'static [Program],
    rules: &'static [Rule],
    /// Runs the tests that the rules select, and any checks outside the workspace's test binaries.
    pub(crate) run: fn(&Suite, &[&Test]) -> Result<(), Failure>,
}

/// The build that all slices with programs share: its file in cargo's target directory, and its minutes.
const DEBUG_BUILD: (&str, u64) = ("debug/coracle", 14);

/// Returns the first failure among steps that have all been run.
fn all<const N: usize>(steps: [Result<(), Failure>; N]) -> Result<(), Failure> {
    steps.into_iter().collect()
}

fn fits((folder, beginning): Rule, test: &Test) -> bool {
    let inside = folder.ends_with('/') && test.package.starts_with(folder);
    (inside || test.package == folder) && test.name.starts_with(beginning)
}

fn tiers() -> impl Iterator<Item = &'static Tier> {
    [&QUICK, &EXTENDED].into_iter().chain(SLICES)
}

/// Returns the best matching rule for a test, and its tier.
fn place(test: &Test) -> Option<(Rule, &'static Tier)> {
    let rules = tiers().flat_map(|tier| tier.rules.iter().map(move |rule| (*rule, tier)));
    let fitting = rules.filter(|(rule, _)| fits(*rule, test));
    fitting.max_by_key(|((_, beginning), _)| beginning.len())
}

impl Tier {
    /// Estimates the tier's duration in minutes, given the builds already in Cargo's target directory.
    pub(crate) fn estimate(&self, target: &Path) -> u64 {
        let own = FIRST_BUILDS
            .iter()
            .filter(|(slice, ..)| *slice == self.name);
        let missing = own.filter(|(_, path, _)| !target.join(path).exists());
        let (program, minutes) = DEBUG_BUILD;
        let is_ready = self.programs.is_empty() || target.join(program).exists();
        let shared = if is_ready { 0 } else { minutes };
        self.minutes + shared + missing.map(|(.., minutes)| minutes).sum::<u64>()
    }

    /// Returns the tests that belong to this tier.
    pub(crate) fn select<'a>(&self, tests: &'a [Test]) -> Vec<&'a Test> {
        let has = |test: &&Test| place(test).is_some_and(|(_, tier)| tier.name == self.name);
        tests.iter().filter(has).collect()
    }

    /// Fails if one of this tier's rules selects none of `tests`.
    pub(crate) fn check_rules(&self, tests: &[&Test]) -> Result<(), Failure> {
        refuse(self.unused_rules(tests).collect())
    }

    fn unused_rules(&self, tests: &[&Test]) -> impl Iterator<Item = String> {
        let used: BTreeSet<Rule> = tests
            .iter()
            .filter_map(|test| Some(place(test)?.0))
            .collect();
        let unused = self.rules.iter().filter(move |rule| !used.contains(rule));
        unused.map(|rule| format!("{rule:?} has no test"))
    }

    fn builds(&self, test: &Test) -> bool {
        let is_its =
            |program: &Program| matches!(program, Program::Tests(target) if *target == test.target);
        [QUICK.name, EXTENDED.name].contains(&self.name) || self.programs.iter().any(is_its)
    }
}

/// Checks that every test is built and run by a tier, and that no rule is unused. `tests` must be complete.
pub(crate) fn check(tests: &[Test]) -> Result<(), Failure> {
    let mut wrong = Vec::new();
    for test in tests {
        match place(test) {
            None => wrong.push(format!("{test} is in no tier")),
            Some(_) if test.is_ignored => wrong.push(format!("{test} is ignored: give it a slice")),
            Some((_, tier)) if !tier.builds(test) => wrong.push(format!(
                "{test} is in {}, which does not build `{}`",
                tier.name, test.target
            )),
            Some(_) => {}
        }
    }
    let tests: Vec<_> = tests.iter().collect();
    wrong.extend(tiers().flat_map(|tier| tier.unused_rules(&tests)));
    refuse(wrong)
}

/// Checks that every quick test among `all` is in one of the programs that the quick tier has `built`.
///
/// A program that was compiled with other features has another file name, so this also detects a second build.
pub(crate) fn check_quick_targets(all: &[Test], built: &[Test]) -> Result<(), Failure> {
    let built: BTreeSet<_> = built.iter().map(|test| &test.program).collect();
    let missing: BTreeSet<_> = QUICK
        .select(all)
        .into_iter()
        .filter(|test| !built.contains(&test.program))
        .map(|test| {
            format!(
                "QUICK_TARGETS omits `{}`, or changes its features",
                test.target
            )
        })
        .collect();
    refuse(missing.into_iter().collect())
}

fn refuse(wrong: Vec<String>) -> Result<(), Failure> {
    match wrong.is_empty() {
        true => Ok(()),
        false => Err(Failure::Other(format!(
            "{}\nthe tiers are in xtask/src/tiers/always.rs and xtask/src/tiers/slices.rs",
            wrong.join("\n")
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn test(package: &str, name: &str) -> Test {
        Test {
            program: format!("{package}/program").into(),
            target: "--lib it".into(),
            package: package.into(),
            name: name.into(),
            is_ignored: false,
        }
    }

    /// One test for each rule.
    fn complete() -> Vec<Test> {
        let mut tests = Vec::new();
        for tier in tiers() {
            for (folder, beginning) in tier.rules {
                let mut test = test(folder, &format!("{beginning}it"));
                if let Some(Program::Tests(target)) = tier.programs.last() {
                    test.target = (*target).into();
                }
                tests.push(test);
            }
        }
        tests
    }

    fn complaint(tests: &[Test]) -> String {
        check(tests).expect_err("something is wrong").to_string()
    }

    #[test]
    fn each_test_is_in_exactly_one_tier() {
        let tests = complete();
        check(&tests).expect("no rule stands twice or hides another");
        let selected: usize = tiers().map(|tier| tier.select(&tests).len()).sum();
        assert_eq!(selected, tests.len());
        let rules: BTreeSet<_> = tiers().flat_map(|tier| tier.rules).collect();
        assert_eq!(rules.len(), tests.len());
    }

    #[test]
    fn the_rule_with_the_longest_name_counts() {
        let tier = |name| place(&test("tests/it", name)).map(|(_, tier)| tier.name);
        assert_eq!(tier("failover::a"), Some("quick"));
        assert_eq!(tier("epochs::a"), Some("failpoints"));
        assert_eq!(tier("new::a"), Some("cluster"));
    }

    #[test]
    fn a_test_that_nothing_runs_and_a_rule_without_tests_are_named() {
        let mut tests = complete();
        tests.push(test("tests/italic", "lost"));
        assert!(complaint(&tests).contains("tests/italic lost is in no tier"));

        let mut tests = complete();
        tests[0].is_ignored = true;
        assert!(complaint(&tests).contains("guest-sdk/rust it is ignored"));

        let mut tests = complete();
        tests.retain(|test| !fits(always::FINALE, test));
        assert!(complaint(&tests).contains("\"whole_line::\") has no test"));
    }

    #[test]
    fn a_quick_test_whose_program_is_not_selected_is_named() {
        let all = [test("proto", "a"), test("host", "b"), test("xtask", "c")];
        check_quick_targets(&all, &all[..2]).expect("xtask is in the extended tier");
        let error = check_quick_targets(&all, &all[..1]).expect_err("host is missing");
        assert!(error.to_string().contains("omits `--lib it`"));
    }

    #[test]
    fn an_estimate_holds_a_first_build_until_it_is_there() {
        for (name, path, minutes) in FIRST_BUILDS {
            let slice = SLICES.iter().find(|slice| slice.name == *name).expect(name);
            let target = tempfile::tempdir().expect("a folder");
            let cold = slice.estimate(target.path());
            std::fs::create_dir_all(target.path().join(path)).expect("a folder");
            assert_eq!(slice.estimate(target.path()), cold - minutes, "{name}");
        }
    }

    #[test]
    fn a_test_whose_program_its_slice_does_not_build_is_named() {
        let mut tests = complete();
        tests.push(test("tests/hostile", "unit"));
        assert!(complaint(&tests).contains("is in hostile, which does not build `--lib it`"));
    }
}
