//! Checks that native stack frames do not exceed the estimates of the *depth counter*, which is code added to a plugin
//! that makes stack overflows deterministic.
//!
//! The counter estimates a frame from the function's locals and operands ([`crate::inspect`]), so that all replicas
//! count alike. Compiled code may need more. If a function computes 1,500 products, calls itself, and computes them
//! again, the optimiser keeps them all across the call. That recursion would overflow the native stack before the
//! counter trips. The machine code is therefore measured, and recompiled without the optimiser if it does not fit. The
//! estimate, and thus the replicated behaviour, does not change.
//!
//! Only x86-64 and aarch64 code can be measured. Other processors always run unoptimised code.

mod aarch64;
mod x86_64;

use std::collections::BTreeSet;

use wasmtime::component::Component;
use wasmtime::{Module, ModuleFunction};

use crate::inspect::ModuleFacts;
use crate::stage::StageError;

/// Whether the code for this processor can be measured.
pub(crate) const MEASURED: bool = cfg!(any(target_arch = "x86_64", target_arch = "aarch64"));

/// The native bytes allowed per estimated byte. The native stack is this multiple of the counter's budget.
const NATIVE_PER_ESTIMATED: u64 = 4;

/// The maximum native frame of a leaf function.
const LEAF_BYTES: u64 = 1 << 20;

/// The maximum native frame of a function that the engine or the host generated, and that therefore has no estimate.
/// Such a function runs on the extra space (`Epoch::import_frame`) of its caller, and may use a quarter of that space.
const GENERATED_FRAME_BYTES: u64 = 512;

/// Returns true if every frame is within its estimate. `modules` lists the plugin's modules in this component.
///
/// # Errors
/// [`StageError::Composed`] if the engine's adapter functions call each other. No estimate covers them, and
/// wasmtime#14354 is an infinite recursion in such code.
pub(crate) fn fit(component: &Component, modules: &[&ModuleFacts]) -> Result<bool, StageError> {
    let text = component.text();
    // Modules after the plugin's own are adapters, which the engine generates for calls between components.
    let is_adapter = |function: &ModuleFunction| function.module.as_u32() >= modules.len() as u32;
    let adapter_offsets: BTreeSet<usize> = component
        .functions()
        .filter(is_adapter)
        .map(|function| function.offset)
        .collect();
    let mut fits = true;
    for function in component.functions() {
        let code = &text[function.offset..][..function.len];
        if is_adapter(&function) && calls(code, function.offset, &adapter_offsets) {
            return Err(StageError::Composed);
        }
        let module = modules.get(function.module.as_u32() as usize);
        fits &= native_frame(code) <= max_frame_bytes(&function, module.copied());
    }
    Ok(fits)
}

/// Whether each frame is within its estimate, in a module that was compiled apart from its component.
pub(crate) fn fit_library(library: &Module, facts: &ModuleFacts) -> bool {
    library.functions().all(|function| {
        let code = &library.text()[function.offset..][..function.len];
        native_frame(code) <= max_frame_bytes(&function, Some(facts))
    })
}

fn max_frame_bytes(function: &ModuleFunction, module: Option<&ModuleFacts>) -> u64 {
    let estimate = module.and_then(|module| {
        let defined_index = function
            .index
            .as_u32()
            .checked_sub(module.imported_functions)?;
        module.functions.get(defined_index as usize)
    });
    match estimate {
        // A leaf appears at most once, at the top of the stack.
        Some(function) if function.calls.is_empty() && !function.indirect => LEAF_BYTES,
        Some(function) => NATIVE_PER_ESTIMATED * function.frame,
        // The depth counter's trap function, and adapters between components, whose callers' estimates cover them.
        None => GENERATED_FRAME_BYTES,
    }
}

fn calls(code: &[u8], offset: usize, functions: &BTreeSet<usize>) -> bool {
    match cfg!(target_arch = "aarch64") {
        true => aarch64::calls(code, offset, functions),
        false => x86_64::calls(code, offset, functions),
    }
}

fn native_frame(code: &[u8]) -> u64 {
    match cfg!(target_arch = "aarch64") {
        true => aarch64::native_frame(code),
        false => x86_64::native_frame(code),
    }
}
