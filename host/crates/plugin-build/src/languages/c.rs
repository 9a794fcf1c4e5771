//! Builds C and C++ plugins with Zig, which includes a C library for WebAssembly.

use std::path::Path;

use crate::component::component;
use crate::languages::zig::COMPILER;
use crate::languages::{files, templates};
use crate::reproducible::line_tables;
use crate::tool::run;
use crate::{BuildError, Language};

/// The project files and toolchain for C.
pub(crate) const C: Language = Language {
    name: "c",
    main: "main.c",
    templates: templates!("c" "c" "counter" "kv"),
    files: files!(
        "coracle.h" = "c/coracle.h" "coracle_store.h" = "c/coracle_store.h" ".gitignore" = "gitignore"
        "plugin-name.txt" = "c/plugin-name.txt"
    ),
    tools: &[&COMPILER],
    build: |folder, _| {
        let name = format!("-DCORACLE_NAME={:?}", plugin_name(folder));
        build(folder, "cc", &[&name, "main.c"])
    },
};

/// The project files and toolchain for C++.
pub(crate) const CPP: Language = Language {
    name: "cpp",
    main: "main.cpp",
    templates: templates!("cpp" "cpp" "counter" "kv"),
    files: files!("coracle.hpp" = "cpp/coracle.hpp" "coracle_store.hpp" = "cpp/coracle_store.hpp" ".gitignore" = "gitignore"),
    tools: &[&COMPILER],
    build: |folder, _| {
        build(
            folder,
            "c++",
            &["-std=c++26", "-fno-exceptions", "-fno-rtti", "main.cpp"],
        )
    },
};

/// Sanitizers that turn otherwise silent undefined behaviour into a trap.
const CHECKED: &str = "-fsanitize=signed-integer-overflow,integer-divide-by-zero,shift,array-bounds,local-bounds,null";

/// Reads the name from `plugin-name.txt`, since C has no manifest. Projects from before 0.4.0 use the directory's name.
fn plugin_name(folder: &Path) -> String {
    let text = std::fs::read_to_string(folder.join("plugin-name.txt")).unwrap_or_default();
    match text.trim_start_matches('\u{feff}').trim() {
        "" => folder.file_name().unwrap_or_default().display().to_string(),
        name => name.to_owned(),
    }
}

fn build(folder: &Path, compiler: &str, arguments: &[&str]) -> Result<Vec<u8>, BuildError> {
    let scratch = crate::tool::scratch()?;
    let module = scratch.path().join("module.wasm");
    let mut zig = COMPILER.command(folder)?;
    zig.args([compiler, "-target", "wasm32-wasi", "-mexec-model=reactor"]);
    zig.args([
        "-O2",
        "-g",
        "-Wall",
        "-Werror=return-type",
        CHECKED,
        "-Wl,-z,stack-size=1048576",
    ]);
    // These checks and the assertions of libc++ would otherwise store the absolute paths of the compiler's headers.
    zig.arg("-fsanitize-undefined-strip-path-components=-1");
    zig.args(["-D__FILE__=__FILE_NAME__", "-Wno-builtin-macro-redefined"]);
    // A macro's expansion rarely helps to explain an error in its use.
    zig.arg("-fmacro-backtrace-limit=1");
    run(COMPILER.name, zig.args(arguments).arg("-o").arg(&module))?;
    let module = std::fs::read(&module).map_err(BuildError::file("read", &module))?;
    line_tables::without_directories(&component(&module)?)
}
