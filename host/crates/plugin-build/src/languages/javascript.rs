//! Builds JavaScript and TypeScript plugins.

use std::path::Path;

use crate::component::{self, finished};
use crate::languages::{files, templates};
use crate::project::write;
use crate::reproducible::source_digest;
use crate::tool::{Tool, release, run};
use crate::{BuildError, Language};

static NODE: Tool = Tool {
    name: "node",
    calls: &[&["node"]],
    probe: &["--version"],
    is_supported: |printed| release(printed) >= [20, 0],
    wanted: Some("20 or later"),
    install: "apt-get install nodejs npm (20 or later), or see https://nodejs.org",
};

static NPM: Tool = Tool {
    name: "npm",
    calls: &[&["npm"]],
    probe: &["--version"],
    is_supported: |_| true,
    wanted: None,
    install: "apt-get install npm",
};

static TYPES: Tool = Tool {
    name: "typescript",
    calls: &[&["tsc"]],
    probe: &["--version"],
    is_supported: |_| true,
    wanted: None,
    install: "npm install --save-dev typescript",
};

/// The npm package that compiles JavaScript to a component.
const QUICKJS: &str = "componentize-qjs";

/// The packages that `build.js` imports. Executables of the same names on `PATH` are not sufficient.
const PACKAGES: [&str; 2] = [QUICKJS, "esbuild"];

/// The project files and toolchain for JavaScript.
pub(crate) const JAVASCRIPT: Language = Language {
    name: "javascript",
    main: "main.js",
    templates: templates!("javascript" "js" "counter" "kv" "lock" "queue" "config" "ledger" "shop"),
    files: files!(
        ".gitignore" = "gitignore" "package.json" = "javascript/package.json"
        "tsconfig.json" = "javascript/tsconfig.json" "build.js" = "javascript/build.js"
        "coracle.js" = "javascript/coracle.js" "coracle.d.ts" = "javascript/coracle.d.ts"
        "coracle/answered.js" = "javascript/coracle/answered.js"
        "coracle/answers.js" = "javascript/coracle/answers.js"
        "coracle/bare.js" = "javascript/coracle/bare.js"
        "coracle/bases.js" = "javascript/coracle/bases.js"
        "coracle/build/engine.js" = "javascript/coracle/build/engine.js"
        "coracle/build/imports.js" = "javascript/coracle/build/imports.js"
        "coracle/build/intl.js" = "javascript/coracle/build/intl.js"
        "coracle/build/patterns.js" = "javascript/coracle/build/patterns.js"
        "coracle/build/zone-aliases.js" = "javascript/coracle/build/zone-aliases.js"
        "coracle/build/zones.js" = "javascript/coracle/build/zones.js"
        "coracle/bytes.js" = "javascript/coracle/bytes.js"
        "coracle/classes.js" = "javascript/coracle/classes.js"
        "coracle/collector.js" = "javascript/coracle/collector.js"
        "coracle/commands.js" = "javascript/coracle/commands.js"
        "coracle/copies.js" = "javascript/coracle/copies.js"
        "coracle/defaults.js" = "javascript/coracle/defaults.js"
        "coracle/described.js" = "javascript/coracle/described.js"
        "coracle/dispatch.js" = "javascript/coracle/dispatch.js"
        "coracle/effects.js" = "javascript/coracle/effects.js"
        "coracle/endings.js" = "javascript/coracle/endings.js"
        "coracle/entropy.js" = "javascript/coracle/entropy.js"
        "coracle/generated.js" = "javascript/coracle/generated.js"
        "coracle/kind.js" = "javascript/coracle/kind.js"
        "coracle/lacks.js" = "javascript/coracle/lacks.js"
        "coracle/load.js" = "javascript/coracle/load.js"
        "coracle/locale-warning.js" = "javascript/coracle/locale-warning.js"
        "coracle/methods.js" = "javascript/coracle/methods.js"
        "coracle/narrow.js" = "javascript/coracle/narrow.js"
        "coracle/outputs.js" = "javascript/coracle/outputs.js"
        "coracle/parse.js" = "javascript/coracle/parse.js"
        "coracle/places.js" = "javascript/coracle/places.js"
        "coracle/promise.js" = "javascript/coracle/promise.js"
        "coracle/rewrite.js" = "javascript/coracle/rewrite.js"
        "coracle/runs.js" = "javascript/coracle/runs.js"
        "coracle/save.js" = "javascript/coracle/save.js"
        "coracle/schema.js" = "javascript/coracle/schema.js"
        "coracle/sends.js" = "javascript/coracle/sends.js"
        "coracle/standard.js" = "javascript/coracle/standard.js"
        "coracle/string_kinds.js" = "javascript/coracle/string_kinds.js"
        "coracle/survey.js" = "javascript/coracle/survey.js"
        "coracle/table.js" = "javascript/coracle/table.js"
        "coracle/tables/catalog.js" = "javascript/coracle/tables/catalog.js"
        "coracle/tables/codecs.js" = "javascript/coracle/tables/codecs.js"
        "coracle/tables/declared.js" = "javascript/coracle/tables/declared.js"
        "coracle/tables/fingerprint.js" = "javascript/coracle/tables/fingerprint.js"
        "coracle/tables/json.js" = "javascript/coracle/tables/json.js"
        "coracle/tables/kept.js" = "javascript/coracle/tables/kept.js"
        "coracle/tables/draws.js" = "javascript/coracle/tables/draws.js"
        "coracle/tables/state-reads.js" = "javascript/coracle/tables/state-reads.js"
        "coracle/tables/lookups.js" = "javascript/coracle/tables/lookups.js"
        "coracle/tables/map-order.js" = "javascript/coracle/tables/map-order.js"
        "coracle/tables/forms.js" = "javascript/coracle/tables/forms.js"
        "coracle/tables/indexes.js" = "javascript/coracle/tables/indexes.js"
        "coracle/tables/key-types.js" = "javascript/coracle/tables/key-types.js"
        "coracle/testing/iterators.js" = "javascript/coracle/testing/iterators.js"
        "coracle/tables/keys.js" = "javascript/coracle/tables/keys.js"
        "coracle/tables/queried.js" = "javascript/coracle/tables/queried.js"
        "coracle/tables/ranges.js" = "javascript/coracle/tables/ranges.js"
        "coracle/tables/rows.js" = "javascript/coracle/tables/rows.js"
        "coracle/tables/scans.js" = "javascript/coracle/tables/scans.js"
        "coracle/tables/sought.js" = "javascript/coracle/tables/sought.js"
        "coracle/tables/store.js" = "javascript/coracle/tables/store.js"
        "coracle/tables/tables.js" = "javascript/coracle/tables/tables.js"
        "coracle/tables/unbuilt.js" = "javascript/coracle/tables/unbuilt.js"
        "coracle/tables/values.js" = "javascript/coracle/tables/values.js"
        "coracle/tables/variables.js" = "javascript/coracle/tables/variables.js"
        "coracle/tables/watches.js" = "javascript/coracle/tables/watches.js"
        "coracle/testing.js" = "javascript/coracle/testing.js"
        "coracle/testing.d.ts" = "javascript/coracle/testing.d.ts"
        "coracle/testing/catalog.js" = "javascript/coracle/testing/catalog.js"
        "coracle/testing/compatibility.js" = "javascript/coracle/testing/compatibility.js"
        "coracle/testing/copies.js" = "javascript/coracle/testing/copies.js"
        "coracle/testing/definition.js" = "javascript/coracle/testing/definition.js"
        "coracle/testing/engine.js" = "javascript/coracle/testing/engine.js"
        "coracle/testing/host.js" = "javascript/coracle/testing/host.js"
        "coracle/testing/network.js" = "javascript/coracle/testing/network.js"
        "coracle/testing/privates.js" = "javascript/coracle/testing/privates.js"
        "coracle/testing/store.js" = "javascript/coracle/testing/store.js"
        "coracle/testing/timer_keys.js" = "javascript/coracle/testing/timer_keys.js"
        "coracle/testing/timers.js" = "javascript/coracle/testing/timers.js"
        "coracle/testing/turns.js" = "javascript/coracle/testing/turns.js"
        "coracle/testing/undo.js" = "javascript/coracle/testing/undo.js"
        "coracle/testing/upgrade.js" = "javascript/coracle/testing/upgrade.js"
        "coracle/timer_names.js" = "javascript/coracle/timer_names.js"
        "coracle/types.js" = "javascript/coracle/types.js"
        "coracle/caller.js" = "javascript/coracle/caller.js"
        "coracle/plugin.js" = "javascript/coracle/plugin.js"
        "coracle/world.js" = "javascript/coracle/world.js"
        "coracle/web.js" = "javascript/coracle/web.js"
        "coracle/web/clone.js" = "javascript/coracle/web/clone.js"
        "coracle/web/collation.js" = "javascript/coracle/web/collation.js"
        "coracle/web/date-class.js" = "javascript/coracle/web/date-class.js"
        "coracle/web/date-parser.js" = "javascript/coracle/web/date-parser.js"
        "coracle/web/dates.js" = "javascript/coracle/web/dates.js"
        "coracle/web/intl.js" = "javascript/coracle/web/intl.js"
        "coracle/web/patterns.js" = "javascript/coracle/web/patterns.js"
        "coracle/web/unsupported.js" = "javascript/coracle/web/unsupported.js"
        "coracle/web/zones.js" = "javascript/coracle/web/zones.js"
        "coracle/web/hosts.js" = "javascript/coracle/web/hosts.js"
        "coracle/web/locale.js" = "javascript/coracle/web/locale.js"
        "coracle/web/search.js" = "javascript/coracle/web/search.js"
        "coracle/web/sort.js" = "javascript/coracle/web/sort.js"
        "coracle/web/text.js" = "javascript/coracle/web/text.js"
        "coracle/web/url.js" = "javascript/coracle/web/url.js"
    ),
    tools: &[&NODE, &NPM],
    build,
};

/// The project files and toolchain for TypeScript.
pub(crate) const TYPESCRIPT: Language = Language {
    name: "typescript",
    main: "main.ts",
    templates: templates!("javascript" "ts" "counter" "kv" "lock" "queue" "config" "ledger" "shop"),
    ..JAVASCRIPT
};

fn build(folder: &Path, quick: bool) -> Result<Vec<u8>, BuildError> {
    install_packages(folder)?;
    if !quick && folder.join(TYPESCRIPT.main).is_file() {
        // The bundler strips types without checking them.
        run(TYPES.name, &mut TYPES.command(folder)?)?;
    }
    let scratch = crate::tool::scratch()?;
    let (contract, output) = (
        scratch.path().join("contract.wit"),
        scratch.path().join("out.wasm"),
    );
    // Offer only the interfaces that the project's `build.js` knows about. It removes those that the machine does not
    // use.
    let script = std::fs::read_to_string(folder.join("build.js")).unwrap_or_default();
    let glue = std::fs::read_to_string(folder.join("coracle/plugin.js")).unwrap_or_default();
    write(
        &contract,
        component::contract(&[
            ("methods", script.contains("methods")),
            ("store", script.contains("import store;")),
            ("rows", script.contains("import rows;")),
            ("version5", glue.contains("coracle:fsm/version5")),
        ]),
    )?;
    let mut node = NODE.command(folder)?;
    run(NODE.name, node.arg("build.js").arg(contract).arg(&output))?;
    let component = finished(&output)?;
    // The build script of an SDK before 0.4.0 does not report its inputs.
    let Ok(inputs) = std::fs::read_to_string(output.with_added_extension("inputs")) else {
        return Ok(component);
    };
    let version = installed(folder, QUICKJS).unwrap_or_default();
    source_digest::append(component, &[&version, &script, &inputs])
}

fn install_packages(folder: &Path) -> Result<(), BuildError> {
    let missing = || {
        PACKAGES
            .into_iter()
            .find(|package| installed(folder, package).is_none())
    };
    if missing().is_some() {
        let mut npm = NPM.command(folder)?;
        // `NODE_ENV=production` would otherwise skip development dependencies.
        npm.args(["install", "--include=dev"]);
        run(
            NPM.name,
            npm.args(["--no-audit", "--no-fund", "--loglevel=error"]),
        )?;
    }
    let install = "npm install --save-dev --save-exact componentize-qjs@0.5.0 esbuild";
    if let Some(program) = missing() {
        return Err(BuildError::Missing { program, install });
    }
    match installed(folder, QUICKJS) {
        Some(found) if release(&found) < [0, 4] => Err(BuildError::Release {
            program: QUICKJS,
            found,
            wanted: "0.4 or later",
            install,
        }),
        _ => Ok(()),
    }
}

/// Returns the version of a package as Node would resolve it from the given directory.
fn installed(folder: &Path, package: &str) -> Option<String> {
    folder.ancestors().find_map(|folder| {
        let manifest = folder
            .join("node_modules")
            .join(package)
            .join("package.json");
        let manifest: serde_json::Value =
            serde_json::from_slice(&std::fs::read(manifest).ok()?).ok()?;
        Some(manifest["version"].as_str()?.to_owned())
    })
}
