//! `bench`: builds and runs the benchmarks.

use std::{path::Path, process::Command};

use crate::{
    build::{self, Profile, build_programs},
    plugins,
    runs::{Failure, step},
    workspace::root,
};

/// `bench [--release] ARGS`.
pub(crate) fn run(arguments: &[String]) -> Result<(), Failure> {
    let plugins = plugins::build()?;
    if let [first, rest @ ..] = arguments
        && first == "--peers"
    {
        return peers(&plugins, rest);
    }
    let (profile, arguments) = match arguments {
        [first, rest @ ..] if first == "--release" => (Profile::Release, rest),
        _ => (Profile::Optimised, arguments),
    };
    let programs = build_programs(&["coracle-bench"], profile)?;
    let mut bench = Command::new(programs.join("coracle-bench"));
    bench.args(arguments).env("CORACLE_PLUGINS", plugins);
    step("running the benchmarks", &mut bench)
}

/// Runs `bench --peers [PART] ARGS`. The results are published, so this uses the release build.
///
/// Without arguments, it skips the much slower parts with many fsms, rows or messages.
fn peers(plugins: &Path, arguments: &[String]) -> Result<(), Failure> {
    let (node, kv) = (build::node(Profile::Release)?, plugins.join("kv.wasm"));
    let (node, kv) = (node.as_path(), kv.as_path());
    let parts = [
        ("etcd", "peers/measure.py", vec![node, kv]),
        ("applications", "peers/applications.py", vec![node, plugins]),
        ("sleeps", "peers/sleeps.py", vec![kv, node]),
        ("loading", "loading.py", vec![node]),
    ];
    let rows = plugins.join("rows.wasm");
    let teller = plugins.join("teller.wasm");
    let sized = [
        (
            "messages",
            "messages.py",
            vec![Path::new("--plugin"), &teller, node],
        ),
        ("idle", "many_fsms.py", vec![node, kv]),
        ("shops", "shops.py", vec![node]),
        ("neighbours", "neighbours.py", vec![plugins, node]),
        ("schema", "schema_changes.py", vec![node]),
        ("placement", "placement.py", vec![node, kv]),
        (
            "tables",
            "tables.py",
            vec![Path::new("--plugin"), &rows, node],
        ),
    ];
    let run = |(name, script, files): &(&str, &str, Vec<&Path>), arguments: &[String]| {
        let mut bench = Command::new(root().join("tests/bench").join(script));
        step(
            &format!("measuring: {name}"),
            bench.args(files).args(arguments),
        )
    };
    let Some((first, rest)) = arguments.split_first() else {
        return parts.iter().try_for_each(|part| run(part, &[]));
    };
    match parts.iter().chain(&sized).find(|(name, ..)| name == first) {
        Some(part) => run(part, rest),
        None => run(&parts[0], arguments),
    }
}
