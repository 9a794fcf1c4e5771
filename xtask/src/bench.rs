//! The benchmarks, on the fully optimised build.

use std::process::Command;

use crate::{
    build::{self, build_programs},
    plugins,
    runs::{Failure, step},
    workspace::root,
};

/// `bench ARGS`.
pub(crate) fn run(arguments: &[String]) -> Result<(), Failure> {
    let plugins = plugins::build()?;
    if let [first, rest @ ..] = arguments
        && first == "--peers"
    {
        let mut bench = Command::new(root().join("tests/bench/peers/measure.py"));
        bench.arg(build::node(true)?);
        return step(
            "measuring beside etcd",
            bench.arg(plugins.join("kv.wasm")).args(rest),
        );
    }
    let programs = build_programs(&["coracle-bench"], true)?;
    let mut bench = Command::new(programs.join("coracle-bench"));
    bench.args(arguments).env("CORACLE_PLUGINS", plugins);
    step("running the benchmarks", &mut bench)
}
