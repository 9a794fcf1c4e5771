//! Patches a `componentize-py` component to free long object chains safely, to track its heap size, and not to leak.

use std::collections::BTreeMap;

use wasm_encoder::{BlockType, InstructionSink, MemArg};

use crate::bodies::{FunctionPatch, Indexes, code, patch_functions};
use crate::module::with_modules;

/// The linear-memory stack space to consume per level of `_Py_Dealloc`.
///
/// CPython frees objects recursively, and defers the work when its 1 MiB stack is nearly full. The unpatched functions
/// use none of that stack, so the host's stack would overflow first, after about 700 levels.
const DEALLOC_FRAME_BYTES: i32 = 4096;

/// Patches the interpreter, which must allocate directly from dlmalloc and keep no statistics.
pub(crate) fn patch_component(component: &[u8]) -> wasmparser::Result<Vec<u8>> {
    with_modules(component, patch_module)
}

fn patch_module(module: &[u8]) -> wasmparser::Result<Vec<u8>> {
    let indexes = Indexes::of(module)?;
    match changes(&indexes).or_else(|| empty_allocations(&indexes)) {
        Some(functions) => patch_functions(module, &indexes, &functions),
        None => Ok(module.to_vec()),
    }
}

/// Returns patches that make an allocation of no bytes take no memory, or `None` if the module is not written in Rust.
/// The bindings allocate a copy of each `bytes` object that Python passes to the host, and never free an empty one.
fn empty_allocations(indexes: &Indexes<'_>) -> Option<BTreeMap<u32, FunctionPatch>> {
    let allocate = code(|sink| {
        let (size, alignment) = (0, 1);
        sink.local_get(size).i32_eqz().if_(BlockType::Empty);
        sink.local_get(alignment).return_().end();
    });
    let free = code(|sink| {
        let size = 1;
        sink.local_get(size).i32_eqz().if_(BlockType::Empty);
        sink.return_().end();
    });
    let changes = [
        ("__rustc::__rust_alloc", allocate),
        ("__rustc::__rust_dealloc", free),
    ];
    let indexed = changes.map(|(name, before)| {
        let patch = FunctionPatch {
            before,
            after: Vec::new(),
            has_result: false,
        };
        Some((*indexes.named_functions.get(name)?, patch))
    });
    indexed.into_iter().collect()
}

/// Returns the patches by function index, or `None` if the module is not the interpreter. `coracle/collector.py` reads
/// the heap size through `sys.getallocatedblocks`.
fn changes(indexes: &Indexes<'_>) -> Option<BTreeMap<u32, FunctionPatch>> {
    let stack = *indexes.imported_globals.get("__stack_pointer")?;
    let blocks = indexes.next_global?;
    let moved = |by: i32| {
        code(|sink| {
            sink.global_get(stack).i32_const(by).i32_sub();
            sink.global_set(stack);
        })
    };
    // An allocator's first parameter is a context that it does not use, and the second is the address that it frees.
    let freed = || code(|sink| count(sink, blocks, 1, -1));
    let allocated = || code(|sink| count(sink.local_tee(0), blocks, 0, 1));
    let return_count = code(|sink| {
        sink.drop().global_get(blocks);
    });
    let (enter, leave) = (moved(DEALLOC_FRAME_BYTES), moved(-DEALLOC_FRAME_BYTES));
    let changes = [
        ("_Py_Dealloc", enter, leave, false),
        ("_PyMem_RawMalloc", Vec::new(), allocated(), true),
        ("_PyMem_RawCalloc", Vec::new(), allocated(), true),
        ("_PyMem_RawRealloc", freed(), allocated(), true),
        ("_PyMem_RawFree", freed(), Vec::new(), false),
        (
            "_Py_GetGlobalAllocatedBlocks",
            Vec::new(),
            return_count,
            true,
        ),
    ];
    let indexed = changes.map(|(name, before, after, has_result)| {
        let patch = FunctionPatch {
            before,
            after,
            has_result,
        };
        Some((*indexes.named_functions.get(name)?, patch))
    });
    indexed.into_iter().collect()
}

/// Emits code that adds `sign` times the size of the allocation in local `address` to global `blocks`, in 16-byte
/// units. dlmalloc stores the size in the word before the allocation, with flags in the lowest bits.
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
    fn only_the_interpreter_is_changed_and_it_stays_valid() {
        let patched = |dealloc| patch_component(&component(dealloc)).unwrap();
        assert_ne!(patched("_Py_Dealloc"), component("_Py_Dealloc"));
        wasmparser::validate(&patched("_Py_Dealloc")).unwrap();
        assert_eq!(patched("other"), component("other"));
    }
}
