//! Mends the Python in a component of `componentize-py`, so that it frees long chains and knows the size of its heap.

use std::collections::BTreeMap;

use wasm_encoder::{BlockType, InstructionSink, MemArg};

use crate::bodies::{Around, Indexes, code, surrounded};
use crate::module::with_modules;

/// The releases whose Python takes all memory from dlmalloc, and so counts none itself.
pub(crate) const KNOWN: [&str; 2] = ["0.25.0", "0.25.1"];

/// What each level of freeing takes of the stack in linear memory. Python frees by a recursion, and puts the rest off when
/// the MiB of that stack is nearly used. But its functions for that use none, and the host's stack ends after 700 levels.
const FREEING_BYTES: i32 = 4096;

/// The component, mended if the tool that says this of its `version` is known.
pub(crate) fn mended(component: Vec<u8>, version: &str) -> wasmparser::Result<Vec<u8>> {
    match version.split(' ').any(|word| KNOWN.contains(&word)) {
        true => with_modules(&component, mended_module),
        false => Ok(component),
    }
}

fn mended_module(module: &[u8]) -> wasmparser::Result<Vec<u8>> {
    let indexes = Indexes::of(module)?;
    match changes(&indexes) {
        Some(functions) => surrounded(module, &indexes, &functions, true),
        None => Ok(module.to_vec()),
    }
}

/// None for any other module than the interpreter. `coracle/collector.py` reads the count through `sys.getallocatedblocks`.
fn changes(indexes: &Indexes<'_>) -> Option<BTreeMap<u32, Around>> {
    let stack = *indexes.imported_globals.get("__stack_pointer")?;
    let blocks = indexes.next_global?;
    let moved = |by: i32| {
        code(|it| {
            it.global_get(stack).i32_const(by).i32_sub();
            it.global_set(stack);
        })
    };
    // An allocator's first parameter is a context that it does not use, and the second is the address that it frees.
    let freed = || code(|it| count(it, blocks, 1, -1));
    let given = || code(|it| count(it.local_tee(0), blocks, 0, 1));
    let told = code(|it| {
        it.drop().global_get(blocks);
    });
    let (enter, leave) = (moved(FREEING_BYTES), moved(-FREEING_BYTES));
    let changes = [
        ("_Py_Dealloc", enter, leave, false),
        ("_PyMem_RawMalloc", Vec::new(), given(), true),
        ("_PyMem_RawCalloc", Vec::new(), given(), true),
        ("_PyMem_RawRealloc", freed(), given(), true),
        ("_PyMem_RawFree", freed(), Vec::new(), false),
        ("_Py_GetGlobalAllocatedBlocks", Vec::new(), told, true),
    ];
    let indexed = changes.map(|(name, before, after, has_result)| {
        let around = Around {
            before,
            after,
            has_result,
        };
        Some((*indexes.named_functions.get(name)?, around))
    });
    indexed.into_iter().collect()
}

/// Adds the size of the chunk whose address a local has, in blocks of 16 bytes, with this sign. dlmalloc keeps the size in the
/// word before the address, with flags in its lowest bits.
fn count(code: &mut InstructionSink<'_>, blocks: u32, address: u32, sign: i32) {
    let word = MemArg {
        offset: 0,
        align: 2,
        memory_index: 0,
    };
    code.local_get(address).if_(BlockType::Empty);
    code.global_get(blocks);
    code.local_get(address).i32_const(4).i32_sub();
    code.i32_load(word).i32_const(4).i32_shr_u();
    code.i32_const(sign).i32_mul().i32_add();
    code.global_set(blocks).end();
}

#[cfg(test)]
mod tests {
    use super::*;

    fn component(dealloc: &str) -> Vec<u8> {
        let text = format!(
            r#"(component (core module
              (import "env" "memory" (memory 1))
              (import "env" "__stack_pointer" (global (mut i32)))
              (import "env" "free" (func (param i32)))
              (global i32 (i32.const 7))
              (func ${dealloc} (param i32) local.get 0 br_if 0 local.get 0 if return end)
              (func $_PyMem_RawMalloc (param i32 i32) (result i32) local.get 1 return)
              (func $_PyMem_RawCalloc (param i32 i32 i32) (result i32) local.get 1)
              (func $_PyMem_RawRealloc (param i32 i32 i32) (result i32) local.get 1)
              (func $_PyMem_RawFree (param i32 i32) local.get 1 call 0)
              (func $_Py_GetGlobalAllocatedBlocks (result i32) i32.const 0)))"#
        );
        wat::parse_str(text).unwrap()
    }

    #[test]
    fn only_the_interpreter_of_a_known_release_is_changed_and_it_stays_valid() {
        let by = |dealloc, version| mended(component(dealloc), version).unwrap();
        let changed = by("_Py_Dealloc", "componentize-py 0.25.1");
        assert_ne!(changed, component("_Py_Dealloc"));
        wasmparser::validate(&changed).unwrap();
        let later = by("_Py_Dealloc", "componentize-py 0.25.10");
        assert_eq!(later, component("_Py_Dealloc"));
        assert_eq!(by("other", "componentize-py 0.25.1"), component("other"));
    }
}
