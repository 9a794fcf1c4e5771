//! Patches two memory leaks in the bindings of `componentize-py`.
//!
//! The bindings copy every `bytes` object that Python passes to the host, as an argument or as a result, and never free
//! the copy. Without the patch, every row, key, log line, snapshot and reply stays in the guest's memory.
//!
//! The bindings also allocate memory for an empty string from the host, but free only strings that have a length. A
//! page of a table scan often contains an empty string.

use std::collections::BTreeMap;

use wasm_encoder::{BlockType, MemArg};

use crate::bodies::{FunctionPatch, Indexes, code, patch_functions};
use crate::interpreter::SUPPORTED_VERSIONS;
use crate::module::with_modules;

/// `(call, type, address_out) -> length` makes the copy. For other lists than `bytes`, the address is null.
const COPY: &str = "wit_dylib_pop_list";

/// `(call, address, length)` turns a string from the host into a Python object, and frees the string unless it is empty.
const RECEIVE: &str = "wit_dylib_push_string";

/// `(call, address, size, alignment, is_deferred)` frees memory, and accepts a null address. Deferred memory is freed
/// when the host function has returned, or when the host has read the result of the export.
const FREE: &str = "wit_dylib_dealloc_bytes";

/// Patches the component if `version`, the output of `componentize-py --version`, names a known release.
/// All known releases have the leaks. In a release without them, the patches would free memory twice.
pub(crate) fn patch_component(component: Vec<u8>, version: &str) -> wasmparser::Result<Vec<u8>> {
    match version
        .split(' ')
        .any(|word| SUPPORTED_VERSIONS.contains(&word))
    {
        true => with_modules(&component, patch_module),
        false => Ok(component),
    }
}

fn patch_module(module: &[u8]) -> wasmparser::Result<Vec<u8>> {
    let indexes = Indexes::of(module)?;
    let exports = &indexes.exported_functions;
    let (Some(&copy), Some(&free)) = (exports.get(COPY), exports.get(FREE)) else {
        return Ok(module.to_vec());
    };
    let mut functions = BTreeMap::from([(copy, deferred_free(free))]);
    if let Some(&receive) = exports.get(RECEIVE) {
        functions.insert(receive, free_if_empty(free));
    }
    patch_functions(module, &indexes, &functions, false)
}

/// Builds the patch that makes [`COPY`] pass its copy to [`FREE`].
fn deferred_free(free: u32) -> FunctionPatch {
    // The parameter `type` is no longer needed at the end, so its local takes the length.
    let (call, length, address_out) = (0, 1, 2);
    let (alignment, is_deferred) = (1, 1);
    let word = MemArg {
        offset: 0,
        align: 2,
        memory_index: 0,
    };
    FunctionPatch {
        // The function overwrites its parameters, so they are saved on the operand stack.
        before: code(|sink| {
            sink.local_get(call).local_get(address_out);
        }),
        after: code(|sink| {
            sink.local_set(length).i32_load(word).local_get(length);
            sink.i32_const(alignment).i32_const(is_deferred).call(free);
            sink.local_get(length);
        }),
        has_result: true,
    }
}

/// Builds the patch that makes [`RECEIVE`] pass an empty string to [`FREE`]. Nothing reads the address afterwards.
fn free_if_empty(free: u32) -> FunctionPatch {
    let (call, address, length) = (0, 1, 2);
    let (alignment, is_deferred) = (1, 0);
    FunctionPatch {
        before: code(|sink| {
            sink.local_get(length).i32_eqz().if_(BlockType::Empty);
            sink.local_get(call).local_get(address).local_get(length);
            sink.i32_const(alignment).i32_const(is_deferred).call(free);
            sink.end();
        }),
        ..FunctionPatch::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEAKING: &str = "local.get 1 if loop i32.const 7 return end end i32.const 8 return";

    fn component(copy: &str) -> Vec<u8> {
        let text = format!(
            r#"(component
              (core module (import "env" "{COPY}" (func)) (func (export "other")))
              (core module
                (import "env" "first" (func))
                (import "env" "memory" (memory 1))
                (func (export "{FREE}") (param i32 i32 i32 i32 i32))
                (func (export "{COPY}") (param i32 i32 i32) (result i32) (local i64) {copy})))"#
        );
        wat::parse_str(text).unwrap()
    }

    #[test]
    fn every_return_frees_the_copy() {
        let expected = "local.get 0 local.get 2
            block (result i32) local.get 1 if loop i32.const 7 br 2 end end i32.const 8 br 0 end
            local.set 1 i32.load local.get 1 i32.const 1 i32.const 1 call 1 local.get 1";
        let patched = patch_component(component(LEAKING), "componentize-py 0.25.1").unwrap();
        assert_eq!(patched, component(expected));
        wasmparser::validate(&patched).unwrap();
    }

    #[test]
    fn an_unknown_release_is_not_patched() {
        let built = patch_component(component(LEAKING), "componentize-py 0.25.10").unwrap();
        assert_eq!(built, component(LEAKING));
    }
}
