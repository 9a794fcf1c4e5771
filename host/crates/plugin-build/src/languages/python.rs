//! Builds Python plugins.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::component::{contract, finished};
use crate::languages::{files, templates};
use crate::project::write;
use crate::python_paths::{SYSTEM_ZONES, copy_zones, package_folders};
use crate::reproducible::python_inputs::Recorder;
use crate::tool::Tool;
use crate::{BuildError, Language, interpreter, python_imports};

static COMPONENTIZE: Tool = Tool {
    name: "componentize-py",
    calls: &[&["componentize-py"]],
    probe: &["--version"],
    // The build patches the tool's interpreter, so every new version needs a review.
    is_supported: |printed| printed.ends_with(" 0.26.0"),
    wanted: Some("0.26.0"),
    install: "pip install componentize-py==0.26.0",
};

/// The package that runs around the author's code in the plugin's interpreter.
const BUILD_PACKAGE: &[(&str, &str)] = files!(
    "__init__.py" = "python/coracle_build/__init__.py"
    "archive.py" = "python/coracle_build/archive.py"
    "entry.py" = "python/coracle_build/entry.py"
    "failure.py" = "python/coracle_build/failure.py"
    "files.py" = "python/coracle_build/files.py"
    "generators.py" = "python/coracle_build/generators.py"
    "packages.py" = "python/coracle_build/packages.py"
    "word_size.py" = "python/coracle_build/word_size.py"
    "zones.py" = "python/coracle_build/zones.py"
);

/// A line that the interpreter prints at every start, although it does find its library.
const FALSE_WARNING: &str = "WARN: Could not find the standard library directory!";

/// A script that quickly checks a project with the system's Python. It exits with `FOUND` for a definite error.
const CHECK: &str = include_str!("../../sdk/python/check.py");
const FOUND: i32 = 3;
/// The exit code of `CHECK` for an error that may occur only with the system's Python. The plugin embeds its own
/// interpreter, whose version may differ, so the build continues.
const SUSPECTED: i32 = 4;
/// The exit code of `CHECK` if the machine loads, but has warnings.
const WARNINGS: i32 = 5;

/// The project files and toolchain for Python.
pub(crate) const PYTHON: Language = Language {
    name: "python",
    main: "main.py",
    templates: templates!("python" "py" "counter" "kv" "lock" "queue" "ledger" "config" "shop"),
    files: files!(
        ".gitignore" = "gitignore"
        "pytest.ini" = "python/templates/tests/pytest.ini.txt"
        "coracle/__init__.py" = "python/coracle/__init__.py"
        "coracle/answers.py" = "python/coracle/answers.py"
        "coracle/anything.py" = "python/coracle/anything.py"
        "coracle/base.py" = "python/coracle/base.py"
        "coracle/catalog.py" = "python/coracle/catalog.py"
        "coracle/classes.py" = "python/coracle/classes.py"
        "coracle/collector.py" = "python/coracle/collector.py"
        "coracle/definition.py" = "python/coracle/definition.py"
        "coracle/dispatch.py" = "python/coracle/dispatch.py"
        "coracle/enums.py" = "python/coracle/enums.py"
        "coracle/faults.py" = "python/coracle/faults.py"
        "coracle/forms.py" = "python/coracle/forms.py"
        "coracle/functions.py" = "python/coracle/functions.py"
        "coracle/host.py" = "python/coracle/host.py"
        "coracle/layouts.py" = "python/coracle/layouts.py"
        "coracle/library.py" = "python/coracle/library.py"
        "coracle/mappings.py" = "python/coracle/mappings.py"
        "coracle/messages.py" = "python/coracle/messages.py"
        "coracle/methods.py" = "python/coracle/methods.py"
        "coracle/migration.py" = "python/coracle/migration.py"
        "coracle/names.py" = "python/coracle/names.py"
        "coracle/options.py" = "python/coracle/options.py"
        "coracle/packing.py" = "python/coracle/packing.py"
        "coracle/plugin.py" = "python/coracle/plugin.py"
        "coracle/records.py" = "python/coracle/records.py"
        "coracle/scalars.py" = "python/coracle/scalars.py"
        "coracle/schema.py" = "python/coracle/schema.py"
        "coracle/sends.py" = "python/coracle/sends.py"
        "coracle/sequences.py" = "python/coracle/sequences.py"
        "coracle/signatures.py" = "python/coracle/signatures.py"
        "coracle/specialised.py" = "python/coracle/specialised.py"
        "coracle/splitting.py" = "python/coracle/splitting.py"
        "coracle/standard.py" = "python/coracle/standard.py"
        "coracle/state.py" = "python/coracle/state.py"
        "coracle/string_kinds.py" = "python/coracle/string_kinds.py"
        "coracle/storage/__init__.py" = "python/coracle/storage/__init__.py"
        "coracle/storage/conversion.py" = "python/coracle/storage/conversion.py"
        "coracle/storage/database.py" = "python/coracle/storage/database.py"
        "coracle/storage/declaration.py" = "python/coracle/storage/declaration.py"
        "coracle/storage/held.py" = "python/coracle/storage/held.py"
        "coracle/storage/indexes.py" = "python/coracle/storage/indexes.py"
        "coracle/storage/key_types.py" = "python/coracle/storage/key_types.py"
        "coracle/storage/keys.py" = "python/coracle/storage/keys.py"
        "coracle/storage/draws.py" = "python/coracle/storage/draws.py"
        "coracle/storage/state_reads.py" = "python/coracle/storage/state_reads.py"
        "coracle/storage/lookups.py" = "python/coracle/storage/lookups.py"
        "coracle/storage/query_rows.py" = "python/coracle/storage/query_rows.py"
        "coracle/storage/row_types.py" = "python/coracle/storage/row_types.py"
        "coracle/storage/rows.py" = "python/coracle/storage/rows.py"
        "coracle/storage/shapes.py" = "python/coracle/storage/shapes.py"
        "coracle/storage/store.py" = "python/coracle/storage/store.py"
        "coracle/storage/transaction.py" = "python/coracle/storage/transaction.py"
        "coracle/storage/unbuilt.py" = "python/coracle/storage/unbuilt.py"
        "coracle/storage/values.py" = "python/coracle/storage/values.py"
        "coracle/storage/variables.py" = "python/coracle/storage/variables.py"
        "coracle/table_fields.py" = "python/coracle/table_fields.py"
        "coracle/tables.py" = "python/coracle/tables.py"
        "coracle/testing/__init__.py" = "python/coracle/testing/__init__.py"
        "coracle/testing/clock.py" = "python/coracle/testing/clock.py"
        "coracle/testing/compatibility.py" = "python/coracle/testing/compatibility.py"
        "coracle/testing/harness.py" = "python/coracle/testing/harness.py"
        "coracle/testing/network.py" = "python/coracle/testing/network.py"
        "coracle/testing/outbox.py" = "python/coracle/testing/outbox.py"
        "coracle/testing/store.py" = "python/coracle/testing/store.py"
        "coracle/testing/tables.py" = "python/coracle/testing/tables.py"
        "coracle/testing/timer_keys.py" = "python/coracle/testing/timer_keys.py"
        "coracle/testing/timers.py" = "python/coracle/testing/timers.py"
        "coracle/testing/undo.py" = "python/coracle/testing/undo.py"
        "coracle/testing/versions.py" = "python/coracle/testing/versions.py"
        "coracle/text.py" = "python/coracle/text.py"
        "coracle/timer_names.py" = "python/coracle/timer_names.py"
        "coracle/typecheck.py" = "python/coracle/typecheck.py"
        "coracle/times.py" = "python/coracle/times.py"
        "coracle/unions.py" = "python/coracle/unions.py"
        "coracle/walks.py" = "python/coracle/walks.py"
    ),
    tools: &[&COMPONENTIZE],
    build,
};

fn build(folder: &Path, _: bool) -> Result<Vec<u8>, BuildError> {
    let version = COMPONENTIZE.check(folder)?;
    check(folder)?;
    let scratch = crate::tool::scratch()?;
    let output = scratch.path().join("out.wasm");
    let has_sdk = folder.join("coracle/methods.py").is_file();
    let has_methods = has_sdk
        && mentions(
            folder,
            &["@command", "@query", "@coracle.command", "@coracle.query"],
        )?;
    let has_store = has_methods && has_tables(folder)?;
    // Import the interface `rows` only if the project's copy of the SDK is new enough to use it.
    let bindings = std::fs::read_to_string(folder.join("coracle/host.py")).unwrap_or_default();
    let contract = contract(&[
        ("caller", mentions(folder, &["caller"])?),
        ("methods", has_methods),
        ("store", has_store),
        ("rows", has_store && bindings.contains("import rows")),
        ("version5", bindings.contains("import version5")),
    ]);
    write(&scratch.path().join("wit/fsm.wit"), &contract)?;
    let mut componentize = COMPONENTIZE.command(folder)?;
    componentize
        .arg("-q")
        .arg("-d")
        .arg(scratch.path().join("wit"));
    componentize.args(["-w", "plugin"]);
    componentize.args(binding_names(&contract));
    componentize.args(["componentize", "coracle_build.entry", "-p", "."]);
    for packages in package_folders(folder) {
        componentize.arg("-p").arg(packages);
    }
    let recorder = Recorder::install(scratch.path())?;
    for (name, text) in BUILD_PACKAGE {
        write(&recorder.folder.join("coracle_build").join(name), text)?;
    }
    copy_zones(SYSTEM_ZONES.as_ref(), &recorder.folder.join("zones"))?;
    componentize.arg("-p").arg(&recorder.folder);
    // componentize-py is written in Rust, and its backtrace would not help a plugin author.
    componentize.env("RUST_BACKTRACE", "0");
    componentize.arg("-o").arg(&output).stdin(Stdio::null());
    let failed = || BuildError::Failed {
        program: COMPONENTIZE.name,
    };
    let ran = componentize.output().map_err(|_| failed())?;
    let printed = [&ran.stdout, &ran.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    let diagnostics = format!("{}{}", printed[0], extract_plugin_error(&printed[1]));
    // A closed stderr must not fail the build.
    let _ = std::io::stderr().write_all(diagnostics.as_bytes());
    match ran.status.success() {
        true => python_imports::with_known_imports(&finished(&output)?)
            .and_then(|component| interpreter::patch_component(&component))
            .map_err(|error| BuildError::Component(error.to_string()))
            .and_then(|component| recorder.append_digest(component, &[&version, &contract])),
        false => Err(failed()),
    }
}

/// Returns the options that name the bindings `wit_world.imports.log` and so on, without the contract's version.
fn binding_names(contract: &str) -> Vec<String> {
    let interfaces = contract.lines().filter_map(|line| {
        let name = line.strip_prefix("interface ")?.strip_suffix(" {")?;
        let side = if name == "machine" {
            "export"
        } else {
            "import"
        };
        Some(format!(
            "--{side}-interface-name=coracle:fsm/{name}@0.1.0={name}"
        ))
    });
    let module = "--bindings-module=wit_world".to_owned();
    interfaces.chain([module]).collect()
}

/// Returns whether the machine declares or drops a table. Requires both `Table[` and `table(`, because either name
/// alone could be the author's own.
fn has_tables(folder: &Path) -> Result<bool, BuildError> {
    if !folder.join("coracle/tables.py").is_file() {
        return Ok(false);
    }
    let declares = mentions(folder, &[" Table[", ":Table[", ".Table[", "\"Table["])?
        && mentions(folder, &["= table(", "=table(", "coracle.table("])?;
    Ok(declares || mentions(folder, &["(dropped_tables", " dropped_tables="])?)
}

/// Runs `CHECK` and reports its errors. If no suitable Python is installed, the compiler finds the same errors later.
fn check(folder: &Path) -> Result<(), BuildError> {
    // The compiler also finds packages through this interpreter.
    let mut python = Command::new("python3");
    python.args(["-B", "-P", "-c", CHECK]);
    python.args(package_folders(folder)).current_dir(folder);
    match python.stdin(Stdio::null()).output() {
        Ok(ran) if ran.status.code() == Some(FOUND) => {
            let diagnostics = with_remedy(&String::from_utf8_lossy(&ran.stderr));
            // A closed stderr must not hide the result of the check.
            let _ = std::io::stderr().write_all(diagnostics.as_bytes());
            Err(BuildError::Failed { program: "Python" })
        }
        Ok(ran) if ran.status.code() == Some(SUSPECTED) => {
            let _ = writeln!(
                std::io::stderr(),
                "warning: your python3 cannot load the machine:\n{}\
                 The build continues, because the plugin's Python 3.15 may accept this code.",
                String::from_utf8_lossy(&ran.stderr)
            );
            Ok(())
        }
        Ok(ran) if ran.status.code() == Some(WARNINGS) => {
            // A closed stderr must not fail the build.
            let _ = std::io::stderr().write_all(&ran.stderr);
            Ok(())
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Extracts the plugin's error from componentize-py's output, dropping the tool's own tracebacks.
fn extract_plugin_error(printed: &str) -> String {
    let within = printed.split_once("\nAssertionError: ");
    let within = within.and_then(|(_, rest)| rest.rsplit_once("\n\nCaused by:"));
    match within.filter(|(traceback, _)| traceback.ends_with('\n')) {
        Some((traceback, _)) => {
            let lines = traceback.split_inclusive('\n');
            let own: String = lines
                .filter(|line| !line.starts_with(FALSE_WARNING))
                .collect();
            with_remedy(&own)
        }
        None => printed.to_owned(),
    }
}

/// Appends a hint to the plugin's error output if a module is missing.
fn with_remedy(traceback: &str) -> String {
    let missing = traceback.rsplit_once("ModuleNotFoundError: No module named '");
    match missing.and_then(|(_, rest)| rest.split(['\'', '.']).next()) {
        Some(module) => format!("{traceback}{}\n", remedy_for_missing(module)),
        None => traceback.to_owned(),
    }
}

/// Returns the hint for a missing module. It suggests no package, because a package with that name may be untrusted.
fn remedy_for_missing(module: &str) -> String {
    match module {
        "coracle" => {
            "The SDK is the directory `coracle` next to main.py, not a PyPI package. To restore it, run \
                      `coracle sdk update --force`."
                .to_owned()
        }
        "coracle_client" => {
            "`coracle_client` is for programs that call a cluster. A machine has no network, and \
                             imports `coracle`."
                .to_owned()
        }
        _ => format!(
            "If `{module}` comes from a package in pure Python, look up that package's name, which may differ, \
             and install it in the project's directory:\n  python3 -m venv .venv && .venv/bin/pip install PACKAGE"
        ),
    }
}

/// Returns whether the author's modules contain any of `words`. A text search is used because the component's imports
/// must be chosen before the code runs.
fn mentions(folder: &Path, words: &[&str]) -> Result<bool, BuildError> {
    for entry in std::fs::read_dir(folder).map_err(BuildError::file("read", folder))? {
        let path = entry.map_err(BuildError::file("read", folder))?.path();
        let is_match = if path.join("__init__.py").is_file() {
            path.file_name() != Some("coracle".as_ref()) && mentions(&path, words)?
        } else {
            let python = path.extension() == Some("py".as_ref());
            python
                && std::fs::read_to_string(&path)
                    .is_ok_and(|text| words.iter().any(|word| text.contains(word)))
        };
        if is_match {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wrapped(program: &str) -> String {
        format!(
            "Traceback (most recent call last):\n    sys.exit(script())\nAssertionError: {program}\n\n\
             Caused by:\n    0: error while executing at wasm backtrace:\n"
        )
    }

    #[test]
    fn the_author_reads_only_what_the_program_has_said() {
        let fault = "main.py, line 3: Shop.total: it needs a value to begin with\n";
        assert_eq!(extract_plugin_error(&wrapped(fault)), fault);
        let warned = wrapped(&format!("{FALSE_WARNING} Is this correct?\n{fault}"));
        assert_eq!(extract_plugin_error(&warned), fault);
        let own = wrapped("the tool has a fault of its own");
        assert_eq!(extract_plugin_error(&own), own);
    }

    #[test]
    fn a_missing_module_gets_a_remedy_that_guesses_no_package() {
        let diagnostics = |module: &str| {
            let error = format!("ModuleNotFoundError: No module named '{module}'\n");
            extract_plugin_error(&wrapped(&error))
        };
        assert!(diagnostics("shelves.oak").contains("If `shelves` comes from a package"));
        assert!(diagnostics("shelves.oak").ends_with("pip install PACKAGE\n"));
        assert!(diagnostics("coracle").contains("coracle sdk update"));
        for ours in ["coracle", "coracle.host", "coracle_client"] {
            assert!(!diagnostics(ours).contains("pip"), "{ours}");
        }
    }

    #[test]
    fn a_project_gets_every_file_of_the_sdk() {
        let sdk = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../guest-sdk/python/coracle");
        for entry in std::fs::read_dir(sdk).expect("the SDK") {
            let name = entry.expect("an entry").file_name();
            let path = format!("coracle/{}", name.to_string_lossy());
            let mut known = PYTHON.files.iter().map(|(known, _)| Path::new(known));
            let listed = known.any(|file| file.starts_with(&path));
            assert!(listed || name == "__pycache__", "{path}");
        }
    }
}
