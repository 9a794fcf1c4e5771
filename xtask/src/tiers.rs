//! Which test is in which tier. The quick tier is what everybody runs; the slices have the rest.

pub(crate) mod suite; // the test programs that cargo has built

use std::{collections::BTreeSet, path::Path};

use crate::{
    chaos, clients, console, dist, failpoints, model, mutants, platforms, previous, runs::Failure,
    sim,
};
use suite::{Suite, Test};

/// How long a slice may take on two cores, and all those of one turn together.
pub(crate) const MAX_MINUTES: u32 = 15;

/// The tests of the package in a folder whose names begin so. A folder that ends with a slash
/// stands for all packages in it. Where several rules fit a test, the one with the longest name counts.
type Rule = (&'static str, &'static str);

/// Tests that are run together.
#[derive(Debug)]
pub(crate) struct Tier {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    /// An estimate for two cores, with what only it has to build.
    pub(crate) minutes: u32,
    rules: &'static [Rule],
    /// Runs the tests of the rules, and what no test program of the workspace holds.
    pub(crate) run: fn(&Suite, &[&Test]) -> Result<(), Failure>,
}

/// A three-node cluster goes through a kill and an upgrade. The quick tier ends with it.
pub(crate) const FINALE: Rule = ("tests/it", "whole_line::");

pub(crate) const QUICK: Tier = Tier {
    name: "quick",
    about: "units, formats, earlier releases, and the main ways with real processes",
    minutes: 10,
    rules: &[
        ("guest-sdk/rust", ""),
        ("host", ""),
        ("host/crates/", ""),
        ("plugins/", ""),
        ("proto", ""),
        ("tests/chaos", ""),
        ("tests/conformance", ""),
        ("tests/history", ""),
        ("tests/sim", "tests::a_few_seeds_with_methods"),
        ("tests/it", "access::"),
        ("tests/it", "alerts::"),
        ("tests/it", "backups::"),
        ("tests/it", "bootstrap::"),
        ("tests/it", "command_line::"),
        ("tests/it", "config::"),
        ("tests/it", "console_sessions::"),
        ("tests/it", "exactly_once::"),
        ("tests/it", "failover::"),
        ("tests/it", "golden_folder::"),
        ("tests/it", "methods::"),
        ("tests/it", "readme::"),
        ("tests/it", "requests::"),
        ("tests/it", "upgrade::"),
        ("tests/releases", ""),
        ("tests/spec", ""),
        ("xtask", ""),
        FINALE,
    ],
    run: |suite, tests| {
        let (finale, others): (Vec<_>, Vec<_>) = tests.iter().partition(|test| fits(FINALE, test));
        all([
            suite.run(&others, &[]),
            Suite::run_doc_tests(),
            suite.run(&finale, &[]),
        ])
    },
};

pub(crate) const SLICES: &[Tier] = &[
    Tier {
        name: "cluster",
        about: "members, recovery, snapshots, tenants and the rest with real processes",
        minutes: 8,
        rules: &[("tests/it", "")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "machines",
        about: "hosts with names, wrong clocks, full disks, limits and a proxy; the recipes of the manual",
        minutes: 6,
        rules: &[
            ("tests/it", "addresses::"),
            ("tests/it", "clocks::"),
            ("tests/it", "containers::"),
            ("tests/it", "disks::"),
            ("tests/it", "hosts::"),
            ("tests/it", "output::"),
            ("tests/it", "proxy::"),
            ("tests/it", "recipes::"),
            ("tests/it", "zones::"),
        ],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "backups",
        about: "backups to a real S3 server that is slow or away; kills at each step of backups and rollbacks",
        minutes: 8,
        rules: &[("tests/it", "backup_faults::"), ("tests/it", "rollback::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "console",
        about: "the console in a headless browser, and the alert rules under promtool",
        minutes: 6,
        rules: &[("tests/it", "alerts::promtool")],
        run: |suite, tests| all([suite.run(tests, &[]), console::test()]),
    },
    Tier {
        name: "sim",
        about: "the simulator: fixed seeds, runs that failed once, and fresh seeds",
        minutes: 5,
        rules: &[("tests/sim", "")],
        run: |suite, tests| all([suite.run(tests, &[]), sim::test()]),
    },
    Tier {
        name: "hostile",
        about: "hostile plugins and clients beside a healthy fsm",
        minutes: 8,
        rules: &[("tests/hostile", "")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "greedy",
        about: "plugins that take all the time or memory that they may, beside a healthy fsm",
        minutes: 8,
        rules: &[
            ("tests/hostile", "long_calls_"),
            ("tests/hostile", "memory_is_"),
        ],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "floods",
        about: "floods of timers, events, refusals and watchers beside a healthy fsm",
        minutes: 4,
        rules: &[("tests/hostile", "floods::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "fuzz",
        about: "every decoder, with its corpus and fresh inputs",
        minutes: 3,
        rules: &[("tests/fuzz", "")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "chaos",
        about: "every scenario of real faults on real processes; needs root",
        minutes: 8,
        rules: &[],
        run: |_, _| chaos::test(),
    },
    Tier {
        name: "failpoints",
        about: "nodes that fail at places in their code, diverge, or run another epoch",
        minutes: 5,
        rules: &[("tests/it", "divergence::"), ("tests/it", "epochs::")],
        run: |suite, tests| {
            failpoints::build()?;
            all([suite.run(tests, &[]), failpoints::test()])
        },
    },
    Tier {
        name: "languages",
        about: "the SDKs: their pages, one state through all of them, `coracle dev`",
        minutes: 11,
        rules: &[("tests/languages", ""), ("xtask", "lint::planted::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "clients",
        about: "the client libraries from their packages: one suite for all, a browser, a queue with workers",
        minutes: 10,
        rules: &[("tests/clients", "")],
        run: |suite, tests| clients::build().and_then(|_| suite.run(tests, &[])),
    },
    Tier {
        name: "states",
        about: "states of all types through backups, upgrades and migrations, in each language",
        minutes: 8,
        rules: &[
            ("tests/languages", "state_"),
            ("tests/languages", "voyage::"),
        ],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "model",
        about: "every state of small clusters, and the core beside the raft crate",
        minutes: 5,
        rules: &[],
        run: |_, _| model::test(),
    },
    Tier {
        name: "templates",
        about: "every template passes its own test",
        minutes: 5,
        rules: &[("tests/languages", "templates::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "flaws",
        about: "the flaws of plugins that `coracle test` has to name",
        minutes: 6,
        rules: &[("tests/languages", "flawed::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "endurance",
        about: "ten million commands for each language, in flat memory",
        minutes: 9,
        rules: &[("tests/languages", "endurance::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "mutants",
        about: "every deliberate bug, which the tests have to notice",
        minutes: 10,
        rules: &[("tests/mutants", "")],
        run: |suite, tests| all([suite.run(tests, &[]), mutants::run(&[])]),
    },
    Tier {
        name: "rolling",
        about: "a rolling upgrade from the previous release, which is built from git",
        minutes: 13,
        rules: &[("tests/releases", "rolling::")],
        run: |suite, tests| {
            // Each test has nodes compile, and judges by whether any command fails meanwhile.
            let alone = ("RUST_TEST_THREADS", Path::new("1"));
            suite.run(tests, &[(previous::VARIABLE, &previous::build()?), alone])
        },
    },
    Tier {
        name: "packages",
        about: "each package in an empty home, the unit under systemd, the manifests in namespaces; needs root",
        minutes: 15,
        rules: &[],
        run: |_, _| {
            dist::test(
                std::env::consts::ARCH,
                &["packages", "service", "manifests"],
            )
        },
    },
    Tier {
        name: "sources",
        about: "`cargo install` from git, and from the crates",
        minutes: 15,
        rules: &[],
        run: |_, _| dist::pytest(&["sources"]),
    },
    Tier {
        name: "portable",
        about: "the program without what only Linux has",
        minutes: 5,
        rules: &[],
        run: |suite, _| platforms::test_portable(suite),
    },
    Tier {
        name: "aarch64",
        about: "the sandbox and its golden fuel under qemu",
        minutes: 10,
        rules: &[],
        run: |_, _| platforms::test_aarch64(),
    },
    Tier {
        name: "mixed",
        about: "a node from the release for aarch64, under qemu, in a cluster with two others",
        minutes: 15,
        rules: &[],
        run: |_, _| dist::test("aarch64", &["mixed"]),
    },
];

/// The first failure of steps that have all been taken.
fn all<const N: usize>(steps: [Result<(), Failure>; N]) -> Result<(), Failure> {
    steps.into_iter().collect()
}

fn fits((folder, beginning): Rule, test: &Test) -> bool {
    let inside = folder.ends_with('/') && test.package.starts_with(folder);
    (inside || test.package == folder) && test.name.starts_with(beginning)
}

fn tiers() -> impl Iterator<Item = &'static Tier> {
    std::iter::once(&QUICK).chain(SLICES)
}

/// The rule that counts for a test, and its tier.
fn place(test: &Test) -> Option<(Rule, &'static Tier)> {
    let rules = tiers().flat_map(|tier| tier.rules.iter().map(move |rule| (*rule, tier)));
    let fitting = rules.filter(|(rule, _)| fits(*rule, test));
    fitting.max_by_key(|((_, beginning), _)| beginning.len())
}

impl Tier {
    /// Those of `tests` that it has.
    pub(crate) fn select<'a>(&self, tests: &'a [Test]) -> Vec<&'a Test> {
        let has = |test: &&Test| place(test).is_some_and(|(_, tier)| tier.name == self.name);
        tests.iter().filter(has).collect()
    }
}

/// Proves that each of `tests`, which are all there are, is run by a tier, and that no rule is stale.
pub(crate) fn check(tests: &[Test]) -> Result<(), Failure> {
    let mut wrong = Vec::new();
    let mut unused: BTreeSet<Rule> = tiers().flat_map(|tier| tier.rules).copied().collect();
    for test in tests {
        match place(test) {
            None => wrong.push(format!("{test} is in no tier")),
            Some(_) if test.is_ignored => wrong.push(format!("{test} is ignored: give it a slice")),
            Some((rule, _)) => drop(unused.remove(&rule)),
        }
    }
    wrong.extend(unused.iter().map(|rule| format!("{rule:?} has no test")));
    match wrong.is_empty() {
        true => Ok(()),
        false => Err(Failure::Other(format!(
            "{}\nthe tiers are in xtask/src/tiers.rs",
            wrong.join("\n")
        ))),
    }
}

/// The slices of one turn: from the one whose turn it is, as many as fit into the time of one.
pub(crate) fn turn(number: usize) -> Vec<&'static Tier> {
    let round = SLICES.iter().cycle().skip(number % SLICES.len());
    let mut minutes = 0;
    let in_time = |slice: &&Tier| {
        minutes += slice.minutes;
        minutes <= MAX_MINUTES
    };
    round.take_while(in_time).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn test(package: &str, name: &str) -> Test {
        Test {
            program: format!("{package}/program").into(),
            package: package.into(),
            name: name.into(),
            is_ignored: false,
        }
    }

    /// One test for each rule.
    fn complete() -> Vec<Test> {
        let rules = tiers().flat_map(|tier| tier.rules);
        let tests = rules.map(|(folder, beginning)| test(folder, &format!("{beginning}it")));
        tests.collect()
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
        tests.retain(|test| !fits(FINALE, test));
        assert!(complaint(&tests).contains("\"whole_line::\") has no test"));
    }

    #[test]
    fn every_slice_begins_a_turn_and_no_turn_is_too_long() {
        for (number, slice) in SLICES.iter().enumerate() {
            let turn = turn(number + 3 * SLICES.len());
            assert_eq!(turn.first().map(|first| first.name), Some(slice.name));
            assert!(turn.iter().map(|it| it.minutes).sum::<u32>() <= MAX_MINUTES);
        }
    }
}
