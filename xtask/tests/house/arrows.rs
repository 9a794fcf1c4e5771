//! Checks the allowed dependencies between crates (docs/internals/design.md, "Crate dependencies").

use std::collections::BTreeMap;

use crate::metadata::{Package, packages};

/// The workspace crates that each non-plugin package may depend on.
const ARROWS: &[(&str, &[&str])] = &[
    ("coracle-proto", &[]),
    ("coracle-contract", &[]),
    (
        "coracle-driver",
        &["coracle-contract", "coracle-doubles", "coracle-proto"],
    ),
    (
        "coracle-log",
        &[
            "coracle-contract",
            "coracle-doubles",
            "coracle-driver",
            "coracle-proto",
        ],
    ),
    ("coracle-transport", &["coracle-driver", "coracle-proto"]),
    ("coracle-os", &[]),
    ("coracle-store", &["coracle-contract"]),
    ("coracle-backup", &["coracle-os"]),
    (
        "coracle-runtime",
        &["coracle-contract", "coracle-os", "coracle-store"],
    ),
    ("coracle-plugin-build", &[]),
    (
        "coracle-plugin-test",
        &["coracle-contract", "coracle-driver", "coracle-runtime"],
    ),
    ("coracle-stubs", &["coracle-contract"]),
    ("coracle-client", &[]),
    (
        "coracle-node",
        &[
            "coracle-backup",
            "coracle-client",
            "coracle-contract",
            "coracle-doubles",
            "coracle-driver",
            "coracle-log",
            "coracle-os",
            "coracle-proto",
            "coracle-runtime",
            "coracle-store",
            "coracle-transport",
        ],
    ),
    (
        "coracle",
        &[
            "coracle-cli",
            "coracle-node",
            "coracle-os",
            "coracle-runtime",
        ],
    ),
    (
        "coracle-cli",
        &[
            "coracle-backup",
            "coracle-client",
            "coracle-contract",
            "coracle-doubles",
            "coracle-driver",
            "coracle-log",
            "coracle-node",
            "coracle-plugin-build",
            "coracle-plugin-test",
            "coracle-proto",
            "coracle-runtime",
            "coracle-store",
            "coracle-stubs",
            "coracle-transport",
        ],
    ),
    ("coracle-guest", &[]),
    ("coracle-history", &[]),
    ("coracle-doubles", &["coracle-contract", "coracle-driver"]),
    ("coracle-spec", &[]),
    (
        "coracle-sim",
        &[
            "coracle-contract",
            "coracle-doubles",
            "coracle-driver",
            "coracle-history",
            "coracle-log",
            "coracle-proto",
            "coracle-spec",
        ],
    ),
    ("coracle-golden", &[]),
    (
        "coracle-mutants",
        &[
            "coracle-contract",
            "coracle-doubles",
            "coracle-driver",
            "coracle-log",
            "coracle-proto",
            "coracle-sim",
            "coracle-transport",
        ],
    ),
    // This crate's tests create certificates that are about to expire.
    (
        "coracle-it",
        &["coracle-client", "coracle-proto", "coracle-transport"],
    ),
    ("coracle-clients", &["coracle-client", "coracle-it"]),
    ("coracle-hostile", &["coracle-client", "coracle-it"]),
    ("coracle-matrix", &["coracle-client", "coracle-it"]),
    (
        "coracle-releases",
        &[
            "coracle-client",
            "coracle-guest",
            "coracle-it",
            "coracle-languages",
            "release-461fb13",
            "release-944e5cb",
        ],
    ),
    (
        "coracle-languages",
        &[
            "coracle-client",
            "coracle-contract",
            "coracle-it",
            "coracle-node",
            "coracle-runtime",
        ],
    ),
    (
        "coracle-chaos",
        &[
            "coracle-client",
            "coracle-history",
            "coracle-it",
            "coracle-spec",
        ],
    ),
    (
        "coracle-fuzz",
        &[
            "coracle-client",
            "coracle-contract",
            "coracle-doubles",
            "coracle-driver",
            "coracle-guest",
            "coracle-hostile",
            "coracle-log",
            "coracle-node",
            "coracle-proto",
            "coracle-runtime",
            "coracle-transport",
        ],
    ),
    (
        "coracle-conformance",
        &["coracle-contract", "coracle-guest", "coracle-runtime"],
    ),
    (
        "coracle-bench",
        &[
            "coracle-client",
            "coracle-contract",
            "coracle-guest",
            "coracle-hostile",
            "coracle-runtime",
            "counter",
            "kv",
        ],
    ),
    ("xtask", &[]),
];

/// The allowed dependencies of a plugin. Its tests may use a few more.
const PLUGIN: &[&str] = &["coracle-guest"];
const PLUGIN_TESTS: &[&str] = &["kv"];

/// The crates that any package may use in tests.
const TESTS: &[&str] = &["coracle-golden", "coracle-hostile"];

/// The dependencies whose types or runtime must stay contained, each with the crates that may use it directly.
const KEPT_IN: &[(&str, &[&str])] = &[
    ("lsm-tree", &["coracle-store"]),
    ("redb", &["coracle-log"]),
    ("object_store", &["coracle-backup"]),
    ("seccompiler", &["coracle-os"]),
    ("linux-raw-sys", &["coracle-os"]),
    ("quinn", &["coracle-transport"]),
    ("wasmtime", &["coracle-runtime"]),
    ("wasmparser", &["coracle-plugin-build", "coracle-runtime"]),
    ("wit-bindgen", &["coracle-guest"]),
    (
        "tokio",
        &[
            "coracle-backup",
            "coracle-cli",
            "coracle-client",
            "coracle-clients",
            "coracle-it",
            "coracle-bench",
            "coracle-chaos",
            "coracle-fuzz",
            "coracle-hostile",
            "coracle-languages",
            "coracle-mutants",
            "coracle-node",
            "coracle-releases",
            "coracle-transport",
        ],
    ),
    ("axum", &["coracle-node"]),
    (
        "clap",
        &[
            "coracle-bench",
            "coracle-chaos",
            "coracle-cli",
            "coracle-node",
            "coracle-sim",
        ],
    ),
];

/// The crates that must not use clocks, randomness, logging or a runtime.
const PURE: &[&str] = &["coracle-proto", "coracle-contract", "coracle-driver"];
const IMPURE: &[&str] = &[
    "async-trait",
    "fastrand",
    "futures",
    "getrandom",
    "log",
    "rand",
    "tokio",
    "tracing",
];

fn is_plugin(package: &Package) -> bool {
    package.folder.starts_with("plugins/") || package.folder.starts_with("tests/plugins/")
}

#[test]
fn every_package_uses_only_those_it_may() {
    let arrows: BTreeMap<_, _> = ARROWS.iter().copied().collect();
    for package in packages() {
        let allowed = match arrows.get(package.name.as_str()) {
            Some(allowed) => *allowed,
            None if is_plugin(&package) => PLUGIN,
            None => panic!("{} has no line in ARROWS", package.name),
        };
        for used in package.uses.iter().filter(|used| used.ours) {
            let in_tests = is_plugin(&package) && used.dev;
            assert!(
                allowed.contains(&used.name.as_str())
                    || in_tests && PLUGIN_TESTS.contains(&used.name.as_str())
                    || used.dev && TESTS.contains(&used.name.as_str()),
                "{} must not use {}",
                package.name,
                used.name
            );
        }
    }
}

#[test]
fn every_arrow_is_of_a_package_that_exists() {
    let packages = packages();
    for (name, _) in ARROWS {
        assert!(
            packages.iter().any(|package| package.name == *name),
            "no package {name}"
        );
    }
}

#[test]
fn heavy_dependencies_stay_in_their_crate() {
    for package in packages() {
        for used in &package.uses {
            if let Some((_, keepers)) = KEPT_IN.iter().find(|(kept, _)| *kept == used.name) {
                assert!(
                    keepers.contains(&package.name.as_str()),
                    "{} must not use {}, which is kept in {keepers:?}",
                    package.name,
                    used.name
                );
            }
        }
    }
}

#[test]
fn core_contract_and_driver_stay_pure() {
    for package in packages()
        .iter()
        .filter(|package| PURE.contains(&package.name.as_str()))
    {
        for used in package.uses.iter().filter(|used| !used.dev) {
            assert!(
                !IMPURE.contains(&used.name.as_str()),
                "{} must not use {}",
                package.name,
                used.name
            );
        }
    }
}

#[test]
fn every_dependency_is_explained() {
    let page = std::fs::read_to_string(crate::root().join("docs/internals/dependencies.md"))
        .expect("docs/internals/dependencies.md is there");
    for package in packages() {
        for used in package.uses.iter().filter(|used| !used.ours) {
            assert!(
                page.contains(&format!("`{}`", used.name)),
                "{} uses {}, which docs/internals/dependencies.md does not explain",
                package.name,
                used.name
            );
        }
    }
}

#[test]
fn xtask_is_compiled_without_dependencies() {
    let packages = packages();
    let xtask = packages
        .iter()
        .find(|package| package.name == "xtask")
        .expect("this one");
    assert!(xtask.uses.iter().all(|used| used.dev));
}
