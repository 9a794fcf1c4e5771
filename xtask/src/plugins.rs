//! Builds the example and test plugins as Wasm components.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    runs::{Failure, not_started, output, say, step},
    workspace::{cargo, root, target_folder},
};

const TARGET: &str = "wasm32-wasip2";
const PROFILE: &str = "plugin";

/// The plugins that `coracle demo` embeds, and the directory in which they are checked in.
const EXAMPLES: [&str; 2] = ["kv", "kv-v2"];
const EXAMPLES_FOLDER: &str = "host/crates/cli/src/demo";

/// `plugins [NAME ...]`.
pub(crate) fn run(wanted: &[String]) -> Result<(), Failure> {
    let known = names()?;
    if let Some(name) = wanted.iter().find(|name| !known.contains(name)) {
        let known = known.join(", ");
        return Err(Failure::Usage(format!(
            "unknown plugin `{name}`; expected one of {known}"
        )));
    }
    build_only(if wanted.is_empty() { &known } else { wanted }).map(drop)
}

/// Builds every plugin, and returns the directory that contains `NAME.wasm` for each.
pub(crate) fn build() -> Result<PathBuf, Failure> {
    build_only(&names()?)
}

/// Like [`build`], but only for the plugins that the manual uses.
pub(crate) fn build_examples() -> Result<PathBuf, Failure> {
    build_only(&EXAMPLES.map(String::from))
}

/// Copies the checked-in examples to `target/plugins` unless they are there, so the demo need not compile them.
pub(crate) fn copy_examples() -> Result<(), Failure> {
    let folder = target_folder()?.join("plugins");
    let failed = |error| Failure::io(format_args!("write to {}", folder.display()), &error);
    fs::create_dir_all(&folder).map_err(failed)?;
    for file in EXAMPLES.map(|name| format!("{name}.wasm")) {
        let copy = folder.join(&file);
        if !copy.exists() {
            place(&root().join(EXAMPLES_FOLDER).join(file), &copy).map_err(failed)?;
        }
    }
    Ok(())
}

/// Rebuilds the plugins that `coracle demo` embeds, and writes them into the source tree.
pub(crate) fn carry_examples() -> Result<(), Failure> {
    ensure_target()?;
    let (target, home) = (
        target_folder()?.join("examples"),
        std::env::home_dir().unwrap_or_default(),
    );
    let mut build = cargo(&format!(
        "build --profile {PROFILE} --target {TARGET} -p kv -p kv-v2 --target-dir"
    ));
    // The files are checked in, so their panic locations must not contain local registry paths.
    let cargo_home = std::env::var_os("CARGO_HOME").map_or(home.join(".cargo"), PathBuf::from);
    let registries = fs::read_dir(cargo_home.join("registry/src"))
        .into_iter()
        .flatten()
        .flatten();
    let flags = registries
        .map(|registry| format!("--remap-path-prefix={}=crates", registry.path().display()));
    build.env(
        "CARGO_ENCODED_RUSTFLAGS",
        flags.collect::<Vec<_>>().join("\x1f"),
    );
    step("building the examples of the demo", build.arg(&target))?;
    EXAMPLES
        .iter()
        .try_for_each(|name| collect(name, &target, &root().join(EXAMPLES_FOLDER)))
}

/// Copies a plugin from cargo's target directory to `folder`.
fn collect(name: &str, target: &Path, folder: &Path) -> Result<(), Failure> {
    let built = target
        .join(TARGET)
        .join(PROFILE)
        .join(format!("{}.wasm", name.replace('-', "_")));
    let placed = folder.join(format!("{name}.wasm"));
    place(&built, &placed)
        .map_err(|error| Failure::io(format_args!("write {}", placed.display()), &error))
}

/// Builds the named plugins and returns their directory.
pub(crate) fn build_only(names: &[String]) -> Result<PathBuf, Failure> {
    ensure_target()?;
    let mut build = cargo(&format!("build --profile {PROFILE} --target {TARGET}"));
    for name in names {
        build.args(["-p", name]);
    }
    step(
        &format!("building the plugins {}", names.join(", ")),
        &mut build,
    )?;
    let target = target_folder()?;
    let folder = target.join("plugins");
    fs::create_dir_all(&folder)
        .map_err(|error| Failure::io(format_args!("create {}", folder.display()), &error))?;
    for name in names {
        collect(name, &target, &folder)?;
    }
    say(&format!("the plugins are in {}", folder.display()));
    Ok(folder)
}

/// Installs the Wasm target if it is missing.
pub(crate) fn ensure_target() -> Result<(), Failure> {
    install_target(TARGET)
}

pub(crate) fn install_target(target: &str) -> Result<(), Failure> {
    let sysroot = output(
        Command::new("rustc")
            .current_dir(root())
            .args(["--print", "sysroot"]),
    )?;
    let installed = Path::new(sysroot.trim())
        .join("lib/rustlib")
        .join(target)
        .join("lib");
    if installed.is_dir() {
        return Ok(());
    }
    let mut add = Command::new("rustup");
    add.current_dir(root()).args(["target", "add", target]);
    if let Err(error) = Command::new("rustup").arg("--version").output() {
        return Err(Failure::Other(format!(
            "the target {target} is not installed, and {}; then run `rustup target add {target}`",
            not_started(&add, &error)
        )));
    }
    step(&format!("installing the target {target}"), &mut add)
}

/// Returns the package names of all example and test plugins, sorted. Each package is named after its directory.
pub(crate) fn names() -> Result<Vec<String>, Failure> {
    let mut names = Vec::new();
    for parent in ["plugins", "tests/plugins"] {
        let parent = root().join(parent);
        let failed = |error| Failure::io(format_args!("list {}", parent.display()), &error);
        for entry in fs::read_dir(&parent).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            if entry.path().join("Cargo.toml").is_file() {
                names.push(entry.file_name().to_string_lossy().into_owned());
            }
        }
    }
    names.sort();
    Ok(names)
}

/// Atomically replaces a file if it changed, so that a concurrent test never sees a partial file.
fn place(built: &Path, placed: &Path) -> io::Result<()> {
    let bytes = fs::read(built)?;
    if fs::read(placed).is_ok_and(|current| current == bytes) {
        return Ok(());
    }
    let partial = placed.with_extension("tmp");
    fs::write(&partial, bytes)?;
    fs::rename(partial, placed)
}
