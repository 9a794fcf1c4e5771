//! JavaScript and TypeScript.

use std::path::Path;

use crate::component::{CONTRACT, finished};
use crate::languages::{files, templates};
use crate::project::write;
use crate::tool::{Tool, release, run};
use crate::{BuildError, Language};

static NODE: Tool = Tool {
    name: "node",
    calls: &[&["node"]],
    probe: &["--version"],
    fits: |said| release(said) >= [20, 0],
    install: "apt-get install nodejs npm (20 or later), or see https://nodejs.org",
};

static NPM: Tool = Tool {
    name: "npm",
    calls: &[&["npm"]],
    probe: &["--version"],
    fits: |_| true,
    install: "apt-get install npm",
};

static TYPES: Tool = Tool {
    name: "typescript",
    calls: &[&["tsc"]],
    probe: &["--version"],
    fits: |_| true,
    install: "npm install --save-dev typescript",
};

/// They are packages of the project, and only this one tells its version.
static PACKAGES: Tool = Tool {
    name: "esbuild and componentize-qjs",
    calls: &[&["esbuild"]],
    probe: &["--version"],
    fits: |_| true,
    install: "npm install (in the project)",
};

/// JavaScript.
pub(crate) const JAVASCRIPT: Language = Language {
    name: "javascript",
    main: "main.js",
    templates: templates!("javascript" "js" "counter" "kv" "lock" "queue" "ledger"),
    files: files!(
        ".gitignore" = "gitignore" "package.json" = "javascript/package.json"
        "tsconfig.json" = "javascript/tsconfig.json" "build.js" = "javascript/build.js"
        "coracle.js" = "javascript/coracle.js" "coracle.d.ts" = "javascript/coracle.d.ts"
    ),
    tools: &[&NODE, &NPM],
    build,
};

/// TypeScript.
pub(crate) const TYPESCRIPT: Language = Language {
    name: "typescript",
    main: "main.ts",
    templates: templates!("javascript" "ts" "counter" "kv" "lock" "queue" "ledger"),
    ..JAVASCRIPT
};

fn build(folder: &Path, quick: bool) -> Result<Vec<u8>, BuildError> {
    if PACKAGES.command(folder).is_err() {
        let mut npm = NPM.command(folder)?;
        run(
            NPM.name,
            npm.args(["install", "--no-audit", "--no-fund", "--loglevel=error"]),
        )?;
        PACKAGES.command(folder)?;
    }
    if !quick && folder.join(TYPESCRIPT.main).is_file() {
        // The other tools only leave out the types.
        run(TYPES.name, &mut TYPES.command(folder)?)?;
    }
    let scratch = crate::tool::scratch()?;
    let (contract, output) = (
        scratch.path().join("contract.wit"),
        scratch.path().join("out.wasm"),
    );
    write(&contract, CONTRACT)?;
    let mut node = NODE.command(folder)?;
    run(NODE.name, node.arg("build.js").arg(contract).arg(&output))?;
    finished(&output)
}
