//! Builds Go plugins.

use std::path::Path;

use crate::component::component;
use crate::languages::{files, templates};
use crate::tool::{Tool, release, run};
use crate::{BuildError, Language};

static COMPILER: Tool = Tool {
    name: "go",
    calls: &[&["go"]],
    probe: &["version"],
    is_supported: |printed| release(printed) >= [1, 24],
    wanted: Some("1.24 or later"),
    install: "conda install -c conda-forge go, or get Go 1.24 or later from https://go.dev/dl",
};

/// The project files and toolchain for Go.
pub(crate) const GO: Language = Language {
    name: "go",
    main: "main.go",
    templates: templates!("go" "go" "counter" "kv" "lock" "queue" "ledger" "config" "shop"),
    files: files!(
        "go.mod" = "go/go.mod" ".gitignore" = "gitignore"
        "coracle/answer.go" = "go/coracle/answer.go"
        "coracle/arguments.go" = "go/coracle/arguments.go"
        "coracle/calls.go" = "go/coracle/calls.go"
        "coracle/check.go" = "go/coracle/check.go"
        "coracle/collector_fallback_wasip1.go" = "go/coracle/collector_fallback_wasip1.go"
        "coracle/collector_steps_wasip1.go" = "go/coracle/collector_steps_wasip1.go"
        "coracle/collector_wasip1.go" = "go/coracle/collector_wasip1.go"
        "coracle/collector_wasip1.s" = "go/coracle/collector_wasip1.s"
        "coracle/command.go" = "go/coracle/command.go"
        "coracle/coracle.go" = "go/coracle/coracle.go"
        "coracle/coracle_wasip1.go" = "go/coracle/coracle_wasip1.go"
        "coracle/coracletest/clock.go" = "go/coracle/coracletest/clock.go"
        "coracle/coracletest/clock_old.go" = "go/coracle/coracletest/clock_old.go"
        "coracle/coracletest/errors.go" = "go/coracle/coracletest/errors.go"
        "coracle/coracletest/harness.go" = "go/coracle/coracletest/harness.go"
        "coracle/coracletest/messages.go" = "go/coracle/coracletest/messages.go"
        "coracle/coracletest/network.go" = "go/coracle/coracletest/network.go"
        "coracle/coracletest/timers.go" = "go/coracle/coracletest/timers.go"
        "coracle/coracletest/undo.go" = "go/coracle/coracletest/undo.go"
        "coracle/coracletest/upgrade.go" = "go/coracle/coracletest/upgrade.go"
        "coracle/internal/native/native.go" = "go/coracle/internal/native/native.go"
        "coracle/native.go" = "go/coracle/native.go"
        "coracle/stage.go" = "go/coracle/stage.go"
        "coracle/dynamic.go" = "go/coracle/dynamic.go"
        "coracle/effects.go" = "go/coracle/effects.go"
        "coracle/enum.go" = "go/coracle/enum.go"
        "coracle/fault.go" = "go/coracle/fault.go"
        "coracle/fields.go" = "go/coracle/fields.go"
        "coracle/foreign.go" = "go/coracle/foreign.go"
        "coracle/globals_wasip1.go" = "go/coracle/globals_wasip1.go"
        "coracle/globals_wasip1.s" = "go/coracle/globals_wasip1.s"
        "coracle/maps.go" = "go/coracle/maps.go"
        "coracle/marshal.go" = "go/coracle/marshal.go"
        "coracle/methods.go" = "go/coracle/methods.go"
        "coracle/numbers.go" = "go/coracle/numbers.go"
        "coracle/plan.go" = "go/coracle/plan.go"
        "coracle/read.go" = "go/coracle/read.go"
        "coracle/refs.go" = "go/coracle/refs.go"
        "coracle/scan.go" = "go/coracle/scan.go"
        "coracle/schema.go" = "go/coracle/schema.go"
        "coracle/send.go" = "go/coracle/send.go"
        "coracle/sharing.go" = "go/coracle/sharing.go"
        "coracle/state.go" = "go/coracle/state.go"
        "coracle/structs.go" = "go/coracle/structs.go"
        "coracle/structs_ordered.go" = "go/coracle/structs_ordered.go"
        "coracle/store.go" = "go/coracle/store.go"
        "coracle/store_wasip1.go" = "go/coracle/store_wasip1.go"
        "coracle/table.go" = "go/coracle/table.go"
        "coracle/table_calls.go" = "go/coracle/table_calls.go"
        "coracle/table_catalog.go" = "go/coracle/table_catalog.go"
        "coracle/table_codec.go" = "go/coracle/table_codec.go"
        "coracle/table_declare.go" = "go/coracle/table_declare.go"
        "coracle/table_indexes.go" = "go/coracle/table_indexes.go"
        "coracle/table_key_types.go" = "go/coracle/table_key_types.go"
        "coracle/table_keys.go" = "go/coracle/table_keys.go"
        "coracle/table_ranges.go" = "go/coracle/table_ranges.go"
        "coracle/table_rows.go" = "go/coracle/table_rows.go"
        "coracle/table_convert.go" = "go/coracle/table_convert.go"
        "coracle/map_order.go" = "go/coracle/map_order.go"
        "coracle/table_decimals.go" = "go/coracle/table_decimals.go"
        "coracle/table_index_fields.go" = "go/coracle/table_index_fields.go"
        "coracle/table_kept.go" = "go/coracle/table_kept.go"
        "coracle/table_schema.go" = "go/coracle/table_schema.go"
        "coracle/native_row_types.go" = "go/coracle/native_row_types.go"
        "coracle/native_tables.go" = "go/coracle/native_tables.go"
        "coracle/string_kinds.go" = "go/coracle/string_kinds.go"
        "coracle/internal/native/retained.go" = "go/coracle/internal/native/retained.go"
        "coracle/internal/native/store.go" = "go/coracle/internal/native/store.go"
        "coracle/time.go" = "go/coracle/time.go"
        "coracle/types.go" = "go/coracle/types.go"
        "coracle/write.go" = "go/coracle/write.go"
    ),
    tools: &[&COMPILER],
    build,
};

fn build(folder: &Path, _: bool) -> Result<Vec<u8>, BuildError> {
    let scratch = crate::tool::scratch()?;
    let module = scratch.path().join("module.wasm");
    let mut go = COMPILER.command(folder)?;
    go.envs([("GOOS", "wasip1"), ("GOARCH", "wasm")]);
    go.args([
        "build",
        "-buildmode=c-shared",
        "-trimpath",
        // Otherwise every commit to the surrounding repository changes the plugin.
        "-buildvcs=false",
        "-ldflags=-s -w -checklinkname=0",
        "-o",
    ]);
    run(COMPILER.name, go.arg(&module).arg("."))?;
    component(&std::fs::read(&module).map_err(BuildError::file("read", &module))?)
}
