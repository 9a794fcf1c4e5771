//! The benchmarks.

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

/// `bench --peers [applications] ARGS`. Without arguments it runs both parts. Its figures are published, so its
/// build is the full one.
fn peers(plugins: &Path, arguments: &[String]) -> Result<(), Failure> {
    let node = build::node(Profile::Release)?;
    let part = |script: &str, plugin: &Path, arguments: &[String]| {
        let mut bench = Command::new(root().join("tests/bench/peers").join(script));
        bench.arg(&node).arg(plugin).args(arguments);
        step("measuring beside etcd", &mut bench)
    };
    let plain = || part("measure.py", &plugins.join("kv.wasm"), arguments);
    match arguments {
        [] => plain().and_then(|()| part("applications.py", plugins, &[])),
        [first, rest @ ..] if first == "applications" => part("applications.py", plugins, rest),
        _ => plain(),
    }
}
