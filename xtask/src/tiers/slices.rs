//! The slices of the long tier.

use std::path::Path;

use super::{
    Tier, all,
    suite::{
        Program::{self, Node, Tests},
        Suite, Test,
    },
};
use crate::{
    chaos, clients, console, dist, failpoints, model, mutants, platforms, releases, runs::Failure,
    semver, sim,
};

const IT: &[Program] = &[Node, Tests("--test it")];
const HOSTILE: &[Program] = &[Node, Tests("--test hostile")];
const LANGUAGES: &[Program] = &[Node, Tests("--test languages")];
const RELEASES: &[Program] = &[Node, Tests("--test releases")];

/// The cached builds that only one slice needs: the slice, the path in Cargo's target directory, and the build time in
/// minutes.
pub(super) const FIRST_BUILDS: &[(&str, &str, u64)] = &[
    ("aarch64", "aarch64-unknown-linux-gnu", 5),
    ("macos", "aarch64-apple-darwin", 5),
    ("mixed", "dist-build/cargo/aarch64-unknown-linux-gnu", 14),
    ("mutants", "mutants", 1),
    ("packages", "dist-build/cargo/release", 14),
    ("rolling", "releases/642a4fd/coracle", 7),
    ("rolling-bb35cae", "releases/bb35cae/coracle", 6),
    ("rolling-944e5cb", "releases/944e5cb/coracle", 6),
    ("semver", "releases/642a4fd/rustdoc.json", 15),
    ("semver-bb35cae", "releases/bb35cae/rustdoc.json", 15),
];

pub(crate) const SLICES: &[Tier] = &[
    Tier {
        name: "cluster",
        about: "membership, recovery, snapshots, tenants and other multi-process tests",
        minutes: 7,
        programs: IT,
        rules: &[("tests/it", "")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "machines",
        about: "host names, wrong clocks, full disks, limits and a proxy; the manual's procedures",
        minutes: 3,
        programs: IT,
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
        name: "answers",
        about: "responses from nodes that are joining, lack memory or have a hung disk; overdue timers; reports",
        minutes: 4,
        programs: IT,
        rules: &[("tests/it", "answers::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "backups",
        about: "backups to a slow or unavailable S3 server; crashes at each step of backups and rollbacks",
        minutes: 8,
        programs: IT,
        rules: &[("tests/it", "backup_faults::"), ("tests/it", "rollback::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "messages",
        about: "links and webhooks under faults and overload, and their administration",
        minutes: 6,
        programs: &[Node, Tests("--test it"), Tests("--test hostile")],
        rules: &[
            ("tests/it", "backups::links::"),
            ("tests/it", "backups::operations::"),
            ("tests/it", "messages::"),
            ("tests/hostile", "messages::"),
        ],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "console",
        about: "the console in a headless browser, and the alert rules under promtool",
        minutes: 4,
        programs: IT,
        rules: &[("tests/it", "alerts::promtool")],
        run: |suite, tests| all([suite.run(tests, &[]), console::test()]),
    },
    Tier {
        name: "sim",
        about: "the simulator: fixed seeds, the regression corpus, and new seeds",
        minutes: 5,
        programs: &[Tests("--test sim")],
        rules: &[("tests/sim", "seeds::")],
        run: |suite, tests| all([suite.run(tests, &[]), sim::test()]),
    },
    Tier {
        name: "interleavings",
        about: "every interleaving of each pair of restores, removals and other changes",
        minutes: 2,
        programs: &[Tests("--test sim")],
        rules: &[("tests/sim", "operations::every_")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "hostile",
        about: "hostile plugins and clients beside a healthy fsm",
        minutes: 7,
        programs: &[Node, Tests("--test hostile"), Tests("--test clients")],
        rules: &[("tests/hostile", "")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "greedy",
        about: "plugins that use their full time or memory limit, alongside a healthy fsm",
        minutes: 4,
        programs: HOSTILE,
        rules: &[
            ("tests/hostile", "long_calls_"),
            ("tests/hostile", "memory_is_"),
        ],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "floods",
        about: "floods of timers, events, refusals and watchers beside a healthy fsm",
        minutes: 1,
        programs: HOSTILE,
        rules: &[("tests/hostile", "floods::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "fuzz",
        about: "every decoder, with its corpus and fresh inputs",
        minutes: 4,
        programs: &[Tests("--test fuzz")],
        rules: &[("tests/fuzz", "")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "chaos",
        about: "scenarios of real faults on real processes; needs root",
        minutes: 10,
        programs: &[Node],
        rules: &[],
        run: |_, _| chaos::test(),
    },
    Tier {
        name: "chaos-health",
        about: "health and the alert rules against a probe of progress, under long faults; needs root",
        minutes: 10,
        programs: &[Node, Tests("--test progress")],
        rules: &[("tests/chaos", "promtool_")],
        run: |suite, tests| suite.run(tests, &[]).and_then(|()| chaos::test_health()),
    },
    Tier {
        name: "failpoints",
        about: "nodes that hit failpoints, diverge, or run another epoch",
        minutes: 3,
        programs: IT,
        rules: &[("tests/it", "divergence::"), ("tests/it", "epochs::")],
        run: |suite, tests| {
            failpoints::build()?;
            all([suite.run(tests, &[]), failpoints::test()])
        },
    },
    Tier {
        name: "matrix",
        about: "each operation on an fsm through a node in each condition, checked against the state",
        minutes: 4,
        programs: &[Node, Tests("--test matrix")],
        rules: &[("tests/matrix", "conditions::")],
        run: |suite, tests| failpoints::build().and_then(|_| suite.run(tests, &[])),
    },
    Tier {
        name: "languages",
        about: "the SDKs: their documentation, one state upgraded through every language, and `coracle dev`",
        minutes: 17,
        programs: &[Node, Tests("--test languages"), Tests("--bin xtask")],
        rules: &[("tests/languages", ""), ("xtask", "lint::planted::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "clients",
        about: "the client libraries from their packages: one suite for all, a browser, a queue with workers",
        minutes: 15,
        programs: &[Node, Tests("--test libraries")],
        rules: &[("tests/clients", "")],
        run: |suite, tests| clients::build().and_then(|_| suite.run(tests, &[])),
    },
    Tier {
        name: "states",
        about: "states of all types through backups, upgrades and migrations, in each language",
        minutes: 8,
        programs: LANGUAGES,
        rules: &[
            ("tests/languages", "state_"),
            ("tests/languages", "voyage::"),
        ],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "model",
        about: "model checking of small clusters, and differential tests against the raft crate",
        minutes: 3,
        programs: &[],
        rules: &[],
        run: |_, _| model::test(),
    },
    Tier {
        name: "templates",
        about: "every template passes its own test, and the tutorial works as it stands",
        minutes: 11,
        programs: LANGUAGES,
        rules: &[
            ("tests/languages", "templates::"),
            ("tests/languages", "tutorial::"),
        ],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "values",
        about: "every type on every path: calls, rows, timers, messages between languages, clients and kits",
        minutes: 7,
        programs: LANGUAGES,
        rules: &[("tests/languages", "values::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "schema",
        about: "schema changes, cancellations and rollbacks under load agree with a model, in four languages",
        minutes: 20,
        programs: LANGUAGES,
        rules: &[("tests/languages", "schema::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "deployments",
        about: "reproducible builds, the manual's deployment script, and updates of a project's SDK",
        minutes: 8,
        programs: LANGUAGES,
        rules: &[
            ("tests/languages", "deployment::"),
            ("tests/languages", "reproducible::"),
            ("tests/languages", "sdk_update::"),
        ],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "kits",
        about: "the kits for unit tests agree with a node, and every template passes its unit test",
        minutes: 7,
        programs: LANGUAGES,
        rules: &[("tests/languages", "kits::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "tables",
        about: "tables in every language, and upgrades of them from one to another",
        minutes: 15,
        programs: LANGUAGES,
        rules: &[("tests/languages", "tables::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "messages-sdks",
        about: "a transfer with its refund in every language, and messages in `coracle test`",
        minutes: 6,
        programs: LANGUAGES,
        rules: &[("tests/languages", "messages::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "wit",
        about: "the manual's plugins without an SDK, built with wit-bindgen and jco",
        minutes: 3,
        programs: LANGUAGES,
        rules: &[("tests/languages", "wit::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "engines",
        about: "JavaScript and Python plugins compute what Node.js and CPython compute, also with packages",
        minutes: 5,
        programs: LANGUAGES,
        rules: &[("tests/languages", "engines::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "flaws",
        about: "the plugin defects that `coracle test` must report",
        minutes: 4,
        programs: LANGUAGES,
        rules: &[("tests/languages", "flawed::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "endurance",
        about: "ten million commands for each language, without memory growth",
        minutes: 6,
        programs: LANGUAGES,
        rules: &[("tests/languages", "endurance::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "memory",
        about: "guest memory stays flat while data passes through each host function, in each SDK",
        minutes: 15,
        programs: LANGUAGES,
        rules: &[("tests/languages", "memory::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "capacity",
        about: "machines in Rust, Go and JavaScript fill their memory, are upgraded, and are drained",
        minutes: 12,
        programs: LANGUAGES,
        rules: &[("tests/languages", "capacity::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "capacity-python",
        about: "machines in Python fill their memory, are upgraded, and are drained",
        minutes: 16,
        programs: LANGUAGES,
        rules: &[("tests/languages", "capacity::python::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "mutants",
        about: "mutation tests: the tests must detect every deliberate bug",
        minutes: 4,
        programs: &[],
        rules: &[],
        run: |_, _| mutants::run(&[]),
    },
    Tier {
        name: "rolling",
        about: "a rolling upgrade from 0.3.0, which is built from git",
        minutes: 2,
        programs: RELEASES,
        rules: &[("tests/releases", "rolling::")],
        run: |suite, tests| roll(suite, tests, releases::LAST),
    },
    Tier {
        name: "rolling-bb35cae",
        about: "a rolling upgrade from 0.2.0, and the features that it lacks",
        minutes: 2,
        programs: RELEASES,
        rules: &[
            ("tests/releases", "rolling::messages::"),
            ("tests/releases", "rolling::tables::"),
        ],
        run: |suite, tests| {
            let shared = suite.named(&["rolling::any_release::", "rolling::methods::"])?;
            roll(suite, &[tests, &shared].concat(), releases::V0_2_0)
        },
    },
    Tier {
        name: "rolling-944e5cb",
        about: "a rolling upgrade from 944e5cb, and the features that it lacks",
        minutes: 3,
        programs: RELEASES,
        rules: &[("tests/releases", "rolling::features::")],
        run: |suite, _| {
            let tests = suite.named(&["rolling::features::", "rolling::any_release::"])?;
            roll(suite, &tests, releases::OLDEST_PEER)
        },
    },
    Tier {
        name: "sdks",
        about: "the plugins and exports of each SDK of 0.2.0 and 0.3.0, and upgrades to today's SDKs",
        minutes: 6,
        programs: RELEASES,
        rules: &[
            ("tests/releases", "sdks::"),
            ("tests/releases", "sdks_642a4fd::"),
        ],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "old-json",
        about: "the command line prints every JSON field that 0.2.0 and 0.3.0 printed",
        minutes: 2,
        programs: RELEASES,
        rules: &[("tests/releases", "json_output::v0_")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "old-templates",
        about: "the released templates in Rust, Go, C, C++ and Zig, with today's SDKs",
        minutes: 15,
        programs: RELEASES,
        rules: &[("tests/releases", "templates::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "old-templates-js",
        about: "the released templates in JavaScript and TypeScript, with today's SDK",
        minutes: 12,
        programs: RELEASES,
        rules: &[
            ("tests/releases", "templates::javascript::"),
            ("tests/releases", "templates::typescript::"),
        ],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "old-templates-python",
        about: "the released templates in Python, with today's SDK",
        minutes: 15,
        programs: RELEASES,
        rules: &[("tests/releases", "templates::python::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "old-programs",
        about: "client programs of 0.2.0 and 0.3.0, with today's libraries",
        minutes: 12,
        programs: &[Node, Tests("--test libraries")],
        rules: &[("tests/clients", "released::programs::")],
        run: |suite, tests| clients::build().and_then(|_| suite.run(tests, &[])),
    },
    Tier {
        name: "old-libraries",
        about: "the client libraries of 0.2.0 and 0.3.0, against today's nodes",
        minutes: 12,
        programs: &[Node, Tests("--test libraries")],
        rules: &[("tests/clients", "released::libraries::")],
        run: |suite, tests| suite.run(tests, &[]),
    },
    Tier {
        name: "semver",
        about: "no public Rust item of 0.3.0 is removed or changes its signature",
        minutes: 2,
        programs: &[],
        rules: &[],
        run: |_, _| semver::test(releases::LAST),
    },
    Tier {
        name: "semver-bb35cae",
        about: "no public Rust item of 0.2.0 is removed or changes its signature",
        minutes: 2,
        programs: &[],
        rules: &[],
        run: |_, _| semver::test(releases::V0_2_0),
    },
    Tier {
        name: "packages",
        about: "each package in an empty home, the unit under systemd, the manifests in namespaces; needs root",
        minutes: 9,
        programs: &[],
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
        minutes: 8,
        programs: &[],
        rules: &[],
        run: |_, _| dist::pytest(&["sources"]),
    },
    Tier {
        name: "portable",
        about: "the build without Linux-specific features",
        minutes: 4,
        programs: IT,
        rules: &[],
        run: |suite, _| platforms::test_portable(suite),
    },
    Tier {
        name: "aarch64",
        about: "the sandbox and its golden fuel under qemu",
        minutes: 2,
        programs: &[],
        rules: &[],
        run: |_, _| platforms::test_aarch64(),
    },
    Tier {
        name: "macos",
        about: "the program compiles and links for Apple silicon",
        minutes: 2,
        programs: &[],
        rules: &[],
        run: |_, _| platforms::macos(),
    },
    Tier {
        name: "mixed",
        about: "a node from the release for aarch64, under qemu, in a cluster with two others",
        minutes: 6,
        programs: &[Node],
        rules: &[],
        run: |_, _| dist::test("aarch64", &["mixed"]),
    },
];

/// Runs tests of a mixed cluster with the program of a release.
fn roll(suite: &Suite, tests: &[&Test], release: &str) -> Result<(), Failure> {
    // Run the tests one at a time, because each makes nodes compile plugins and fails if any command fails meanwhile.
    let alone = ("RUST_TEST_THREADS", Path::new("1"));
    let program = releases::build(release)?;
    suite.run(tests, &[(releases::VARIABLE, &program), alone])
}
