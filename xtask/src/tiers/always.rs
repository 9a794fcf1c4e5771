//! The two tiers that every CI run includes. Both reuse the demo's build.

use super::{
    Rule, Tier, all, fits,
    suite::{Suite, Test},
};
use crate::{
    runs::{Failure, step},
    workspace::cargo,
};

/// A three-node cluster goes through a kill and an upgrade. The quick tier ends with this test.
pub(super) const FINALE: Rule = ("tests/it", "whole_line::");

/// The cargo arguments that select the quick tier's test programs from the workspace.
///
/// `coracle-fuzz` must stay selected: it enables features of dependencies, and without them cargo would compile
/// the demo's crates a second time.
pub(super) const QUICK_TARGETS: &str = "--lib \
    --test conformance --test it --test json --test leaders --test library --test log --test members \
    --test methods --test newer_nodes --test releases --test runtime --test store --test suite --test tables \
    --test transport --test written \
    --exclude coracle-chaos --exclude coracle-doubles --exclude coracle-golden --exclude coracle-history \
    --exclude coracle-hostile --exclude coracle-languages --exclude coracle-mutants --exclude coracle-sim \
    --exclude coracle-spec";

/// Prefixes of the plugins that no quick test loads.
pub(super) const PLUGINS_OF_OTHER_TIERS: &[&str] = &["bank", "scores", "teller-v2"];

/// The README's test command. These tests may only use the tools that the README lists.
pub(crate) const QUICK: Tier = Tier {
    name: "quick",
    about: "unit tests, formats, earlier releases, and the main paths with real processes",
    minutes: 5,
    programs: &[],
    rules: &[
        ("guest-sdk/rust", ""),
        ("host", ""),
        ("host/crates/", ""),
        ("proto", ""),
        ("tests/conformance", ""),
        ("tests/fuzz", "allocation::"),
        ("tests/fuzz", "seeded::"),
        ("tests/it", "access::"),
        ("tests/it", "alerts::"),
        ("tests/it", "answers::queries::"),
        ("tests/it", "answers::removed::a_new_"),
        ("tests/it", "answers::roles::"),
        ("tests/it", "backups::new_cluster::"),
        ("tests/it", "backups::running::"),
        ("tests/it", "bootstrap::"),
        ("tests/it", "command_line::"),
        ("tests/it", "config::"),
        ("tests/it", "console_sessions::"),
        ("tests/it", "exactly_once::"),
        ("tests/it", "failover::"),
        ("tests/it", "golden_folder::"),
        ("tests/it", "messages::hooks::a_charge_is_signed"),
        ("tests/it", "messages::transfers::a_transfer_arrives"),
        ("tests/it", "methods::"),
        ("tests/it", "readme::"),
        ("tests/it", "recipes::no_command_"),
        ("tests/it", "requests::"),
        ("tests/it", "upgrade::"),
        ("tests/releases", ""),
        FINALE,
    ],
    run: |suite, tests| {
        let (finale, others): (Vec<_>, Vec<_>) = tests.iter().partition(|test| fits(FINALE, test));
        all([suite.run(&others, &[]), suite.run(&finale, &[])])
    },
};

/// Tests that need more tools or more time than the quick tier allows.
pub(crate) const EXTENDED: Tier = Tier {
    name: "extended",
    about: "the simulator and other test tools, example plugins, doc examples, and tests that need more tools",
    minutes: 5,
    programs: &[],
    rules: &[
        ("plugins/", ""),
        ("tests/chaos", ""),
        ("tests/history", ""),
        ("tests/it", "backups::"),
        ("tests/it", "command_line::people::a_terminal_"),
        ("tests/it", "command_line::the_demo_works_on_a_terminal"),
        ("tests/it", "manual::"),
        ("tests/it", "pauses::a_restored_copy_"),
        ("tests/languages", "schema::rust_"),
        ("tests/matrix", ""),
        ("tests/mutants", ""),
        ("tests/plugins/", ""),
        ("tests/releases", "folder_0a26aa28::the_backup_"),
        ("tests/releases", "folder_642a4fd::the_backup_"),
        ("tests/releases", "interrupted::a_committed_restore_"),
        ("tests/releases", "interrupted::an_undecided_restore_"),
        ("tests/sim", ""),
        ("tests/sim", "seeds::a_few_seeds_with_methods"),
        ("tests/sim", "seeds::a_few_seeds_with_replicas"),
        ("tests/sim", "seeds::a_few_seeds_with_rows"),
        ("tests/sim", "seeds::online_schema_changes"),
        ("tests/spec", ""),
        ("xtask", ""),
    ],
    run: |suite, tests| {
        let (simulator, others): (Vec<&Test>, Vec<_>) =
            tests.iter().partition(|test| test.package == "tests/sim");
        all([
            suite.run(&others, &[]),
            run_simulator_tests(&simulator),
            Suite::run_doc_tests(),
        ])
    },
};

/// Simulations are so slow in the demo's profile that a second, optimised build of their few crates takes less time.
fn run_simulator_tests(tests: &[&Test]) -> Result<(), Failure> {
    let mut command = cargo("test -p coracle-sim --tests --no-fail-fast -- --exact");
    step(
        "testing tests/sim",
        command.args(tests.iter().map(|test| &test.name)),
    )
}
