//! Checks that releases contain no test code: no mutants, fuzzing entry points, test doubles or failpoints.

use crate::files::{File, files, none};
use crate::metadata::{Package, packages};

/// The directories of shipped code.
const PRODUCT: &[&str] = &["guest-sdk/", "host/", "proto/"];

/// The test-only features, each with the packages that may enable it.
const FOR_TESTS: &[(&str, &[&str])] = &[("failpoints", &[]), ("fuzzing", &["coracle-fuzz"])];

/// The attributes required above `mod fuzzing;`: the feature gate, and a path into the fuzz tests.
const GUARD: &str = "#[cfg(feature = \"fuzzing\")]\n#[path = \"";
const ENTRIES: &str = "/tests/fuzz/entries/";

fn is_product(path: &str) -> bool {
    PRODUCT.iter().any(|folder| path.starts_with(folder))
}

#[test]
fn only_the_tests_of_the_product_use_packages_for_tests() {
    let packages = packages();
    let for_tests = |name: &str| {
        let found = packages.iter().find(|package| package.name == name);
        found.is_some_and(|package| package.folder.starts_with("tests/"))
    };
    let used = |package: &Package| {
        let uses = package.uses.iter().filter(|used| !used.dev);
        let uses = uses.filter(|used| for_tests(&used.name));
        let lines = uses.map(|used| format!("{} must not use {}", package.name, used.name));
        lines.collect::<Vec<_>>()
    };
    let product = packages
        .iter()
        .filter(|package| is_product(&package.folder));
    none(product.flat_map(used).collect());
}

#[test]
fn features_for_tests_are_off() {
    for (feature, askers) in FOR_TESTS {
        for package in packages() {
            let mut asked = package.uses.iter().flat_map(|used| &used.features);
            // `coracle` may forward its feature of the same name to the node.
            let others = package.features.iter().filter(|(name, _)| name != feature);
            let mut implied = others.flat_map(|(_, implied)| implied);
            let turns_on =
                |enabled: &String| enabled == feature || enabled.ends_with(&format!("/{feature}"));
            assert!(
                askers.contains(&package.name.as_str())
                    || !asked.any(turns_on) && !implied.any(turns_on),
                "{} turns `{feature}` on",
                package.name
            );
        }
    }
}

#[test]
fn sources_of_the_product_hold_nothing_of_its_tests() {
    let wrong = |file: &File| {
        if file.text.contains("mutant") {
            return Some("holds a mutant: it belongs into tests/mutants/src/list/");
        }
        let mut entries = file.text.match_indices("mod fuzzing");
        let unguarded = entries.any(|(at, _)| {
            let above = file.text[..at].rsplit_once(GUARD).map(|(_, path)| path);
            !above.is_some_and(|path| path.contains(ENTRIES) && path.lines().count() == 2)
        });
        unguarded.then_some("holds a way in for a fuzzer: it belongs into tests/fuzz/entries")
    };
    let sources = files(&[".rs"]).into_iter();
    let sources = sources.filter(|file| is_product(&file.path) && file.path.contains("/src/"));
    let told = sources.filter_map(|file| Some(format!("{}: {}", file.path, wrong(&file)?)));
    none(told.collect());
}
