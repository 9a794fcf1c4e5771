//! Python.

use std::path::Path;

use crate::component::{contract, finished};
use crate::languages::{files, templates};
use crate::project::write;
use crate::tool::{Tool, release, run};
use crate::{BuildError, Language};

static COMPONENTIZE: Tool = Tool {
    name: "componentize-py",
    calls: &[&["componentize-py"]],
    probe: &["--version"],
    fits: |said| release(said) >= [0, 25],
    wanted: Some("0.25 or later"),
    install: "pip install componentize-py==0.25.1",
};

/// Python.
pub(crate) const PYTHON: Language = Language {
    name: "python",
    main: "main.py",
    templates: templates!("python" "py" "counter" "kv" "lock" "queue" "ledger"),
    files: files!(
        ".gitignore" = "gitignore"
        "coracle/__init__.py" = "python/coracle/__init__.py"
        "coracle/forms.py" = "python/coracle/forms.py"
        "coracle/host.py" = "python/coracle/host.py"
        "coracle/plugin.py" = "python/coracle/plugin.py"
    ),
    tools: &[&COMPONENTIZE],
    build,
};

fn build(folder: &Path, _: bool) -> Result<Vec<u8>, BuildError> {
    let scratch = crate::tool::scratch()?;
    let output = scratch.path().join("out.wasm");
    let contract = contract(asks_for_caller(folder)?);
    write(&scratch.path().join("wit/fsm.wit"), contract)?;
    let mut componentize = COMPONENTIZE.command(folder)?;
    componentize
        .arg("-q")
        .arg("-d")
        .arg(scratch.path().join("wit"));
    componentize.args(["-w", "plugin", "componentize", "main", "-o"]);
    // It is written in Rust, whose stack says nothing to anybody here.
    componentize.env("RUST_BACKTRACE", "0");
    run(COMPONENTIZE.name, componentize.arg(&output))?;
    finished(&output)
}

/// Whether a module of the author's has the word `caller`. What is imported must be known before the code runs.
fn asks_for_caller(folder: &Path) -> Result<bool, BuildError> {
    for entry in std::fs::read_dir(folder).map_err(BuildError::file("read", folder))? {
        let path = entry.map_err(BuildError::file("read", folder))?.path();
        let asks = if path.join("__init__.py").is_file() {
            path.file_name() != Some("coracle".as_ref()) && asks_for_caller(&path)?
        } else {
            let python = path.extension() == Some("py".as_ref());
            python && std::fs::read_to_string(&path).is_ok_and(|text| text.contains("caller"))
        };
        if asks {
            return Ok(true);
        }
    }
    Ok(false)
}
