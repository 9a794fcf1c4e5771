//! Wraps a core module that implements the plugin contract in a WebAssembly component.

use std::fs;
use std::path::Path;

use wasmparser::Parser;
use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};
use wit_parser::{Resolve, WorldId};

use crate::module::{shrink, shrink_component};
use crate::{BuildError, quickjs};

/// The WIT interface that every plugin implements.
pub(crate) const CONTRACT: &str = include_str!("../sdk/coracle-fsm.wit");

/// The adapter that implements WASI preview 1 for core modules.
const ADAPTER: &str = include_str!("../sdk/adapter.wat");

/// The WIT world of the adapter's imports.
const ADAPTER_CALLS: &str = "package coracle:sdk;
world adapter {
  import coracle:fsm/environment@0.1.0;
  import coracle:fsm/log@0.1.0;
}";

/// The module name under which core modules import the adapter's functions.
const WASI: &str = "wasi_snapshot_preview1";

/// Returns the contract without the imports marked as unused, for toolchains that import every interface. A plugin that
/// imports `caller` cannot receive batches, `methods`, `store` and `rows` each require a cluster feature, and
/// `version5` changes the rules for which an older SDK was written.
pub(crate) fn contract(imports: &[(&str, bool)]) -> String {
    let unused = imports.iter().filter(|(_, is_used)| !is_used);
    unused.fold(CONTRACT.to_owned(), |contract, (name, _)| {
        contract.replace(&format!("  import {name};\n"), "")
    })
}

/// Converts a core module to a component.
pub(crate) fn component(module: &[u8]) -> Result<Vec<u8>, BuildError> {
    encode(module).map_err(|error| BuildError::Component(format!("{error:#}")))
}

/// Reads a compiler's output and converts it to a plugin.
///
/// # Errors
/// Fails if the file cannot be read, or is neither a component nor a core module that implements the contract.
pub fn finished(path: &Path) -> Result<Vec<u8>, BuildError> {
    let made = fs::read(path).map_err(BuildError::file("read", path))?;
    if Parser::is_core_wasm(&made) {
        return component(&made);
    }
    if !Parser::is_component(&made) {
        let why = format!("{} is not WebAssembly", path.display());
        return Err(BuildError::Component(why));
    }
    finish(&made).map_err(|error| BuildError::Component(format!("{error:#}")))
}

fn finish(component: &[u8]) -> anyhow::Result<Vec<u8>> {
    let unwrapped = quickjs::unwrapped(component)?;
    Ok(shrink_component(unwrapped.as_deref().unwrap_or(component))?)
}

fn encode(module: &[u8]) -> anyhow::Result<Vec<u8>> {
    let mut resolve = Resolve::default();
    let fsm = resolve.push_str("coracle-fsm.wit", CONTRACT)?;
    let sdk = resolve.push_str("adapter.wit", ADAPTER_CALLS)?;
    let mut adapter = wat::parse_str(ADAPTER)?;
    embed(
        &mut adapter,
        &resolve,
        resolve.select_world(&[sdk], Some("adapter"))?,
    )?;
    let mut module = shrink(module)?;
    embed(
        &mut module,
        &resolve,
        resolve.select_world(&[fsm], Some("plugin"))?,
    )?;
    ComponentEncoder::default()
        .module(&module)?
        .adapter(WASI, &adapter)?
        .validate(true)
        .encode()
}

fn embed(module: &mut Vec<u8>, resolve: &Resolve, world: WorldId) -> anyhow::Result<()> {
    embed_component_metadata(module, resolve, world, StringEncoding::UTF8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_those_who_ask_for_the_caller_import_it() {
        assert!(contract(&[("caller", true)]).contains("import caller;"));
        assert!(!contract(&[("caller", false)]).contains("import caller;"));
    }

    #[test]
    fn only_those_who_have_methods_import_them() {
        assert!(contract(&[("methods", true)]).contains("import methods;"));
        assert!(!contract(&[("methods", false)]).contains("import methods;"));
    }

    #[test]
    fn only_those_who_have_tables_import_the_store() {
        assert!(contract(&[("store", true)]).contains("import store;"));
        assert!(!contract(&[("store", false)]).contains("import store;"));
    }
}
