//! Builds Zig plugins.

use std::path::Path;

use crate::component::component;
use crate::languages::{files, templates};
use crate::reproducible::line_tables;
use crate::tool::{Tool, release, run};
use crate::{BuildError, Language};

/// Zig's compiler, which compiles C and C++ too.
pub(crate) static COMPILER: Tool = Tool {
    name: "zig",
    calls: &[
        &["zig"],
        &["python3", "-m", "ziglang"],
        &["python", "-m", "ziglang"],
    ],
    probe: &["version"],
    // Every Zig release has breaking changes, so only one version is supported.
    is_supported: |printed| release(printed) == [0, 17],
    wanted: Some("0.17"),
    install: "pip install ziglang==0.17.1",
};

/// The project files and toolchain for Zig.
pub(crate) const ZIG: Language = Language {
    name: "zig",
    main: "main.zig",
    templates: templates!("zig" "zig" "counter" "kv"),
    files: files!(
        "coracle.zig" = "zig/coracle.zig" "coracle_json.zig" = "zig/coracle_json.zig" ".gitignore" = "gitignore"
        "coracle_methods.zig" = "zig/coracle_methods.zig" "coracle_schema.zig" = "zig/coracle_schema.zig"
        "coracle_store.zig" = "zig/coracle_store.zig"
    ),
    tools: &[&COMPILER],
    build,
};

fn build(folder: &Path, _: bool) -> Result<Vec<u8>, BuildError> {
    let scratch = crate::tool::scratch()?;
    let module = scratch.path().join("module.wasm");
    let mut zig = COMPILER.command(folder)?;
    zig.args(["build-exe", "coracle.zig", "-target", "wasm32-wasi"]);
    zig.args([
        "-fno-entry",
        "-rdynamic",
        "-O",
        "safe",
        "--stack",
        "1048576",
    ]);
    zig.arg(format!("-femit-bin={}", module.display()));
    run(COMPILER.name, &mut zig)?;
    let module = std::fs::read(&module).map_err(BuildError::file("read", &module))?;
    line_tables::without_directories(&component(&module)?)
}
