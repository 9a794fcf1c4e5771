//! Validates a component's size, imports and exports before compilation, and collects facts for the depth counter.
//!
//! The *depth counter* is code added to a plugin that makes stack overflows deterministic.

use wasmparser::{
    ComponentExternalKind, ElementItems, ElementKind, Encoding, FuncValidatorAllocations,
    FunctionBody, Operator, Parser, Payload, TypeRef, ValType, ValidPayload, Validator,
    WasmFeatures,
};

use crate::engine::{CONTRACTS, FEATURES};
use crate::sections::check_item_count;
use crate::stage::{Caps, StageError};
use crate::structure::Structure;

/// The minimum estimated size of a native frame: the return address, saved registers and call overhead.
const FRAME_BASE: u64 = 128;

/// Native bytes per local and per operand: without SIMD no value is wider.
const SLOT: u64 = 8;

/// Alignment of a stack in linear memory.
const SHADOW_ALIGN: i32 = 16;

/// The interface that identifies a command's caller. A plugin that imports it gets one command per call.
pub(crate) const CALLER: &str = "coracle:fsm/caller";

/// The interface of machines with methods. Nodes without the feature `methods` refuse a plugin that imports it.
pub(crate) const METHODS: &str = "coracle:fsm/methods";

/// The interface of machines with tables, which needs the feature `store`.
pub(crate) const STORE: &str = "coracle:fsm/store";

/// The interface for faster access to tables, which needs the feature `rows`.
pub(crate) const ROWS: &str = "coracle:fsm/rows";

/// The interface that selects the rules of release 0.5, which needs that cluster version.
pub(crate) const VERSION5: &str = "coracle:fsm/version5";

/// Interfaces of the contract that a plugin may import, of any patch version.
const CONTRACT_IMPORTS: &[&str] = &[
    CALLER,
    METHODS,
    STORE,
    ROWS,
    VERSION5,
    "coracle:fsm/environment",
    "coracle:fsm/log",
    "coracle:fsm/state",
];

/// Interfaces of WASI 0.2 that a plugin may import; all are deterministic here.
const WASI_IMPORTS: &[&str] = &[
    "wasi:cli/environment",
    "wasi:cli/exit",
    "wasi:cli/stdin",
    "wasi:cli/stdout",
    "wasi:cli/stderr",
    "wasi:cli/terminal-input",
    "wasi:cli/terminal-output",
    "wasi:cli/terminal-stdin",
    "wasi:cli/terminal-stdout",
    "wasi:cli/terminal-stderr",
    "wasi:io/error",
    "wasi:io/poll",
    "wasi:io/streams",
    "wasi:clocks/wall-clock",
    "wasi:clocks/monotonic-clock",
    "wasi:random/random",
    "wasi:random/insecure",
    "wasi:random/insecure-seed",
    "wasi:filesystem/preopens",
    "wasi:filesystem/types",
    "wasi:sockets/instance-network",
    "wasi:sockets/ip-name-lookup",
    "wasi:sockets/network",
    "wasi:sockets/tcp",
    "wasi:sockets/tcp-create-socket",
    "wasi:sockets/udp",
    "wasi:sockets/udp-create-socket",
];

/// The interface every plugin exports.
pub(crate) const MACHINE: &str = "coracle:fsm/machine@0.1.0";

/// The facts collected about a component.
#[derive(Debug, Default)]
pub(crate) struct Inspection {
    /// Core modules in the order of their bytes.
    pub(crate) modules: Vec<ModuleFacts>,
    /// The module of each instance of a core module; none if that is not known.
    pub(crate) instances: Vec<Option<usize>>,
    /// The engine's memory per instance of the component, excluding linear memories and tables.
    pub(crate) instance_bytes: u64,
}

/// The facts about a core module that the instrumentation passes need.
#[derive(Debug, Default)]
pub(crate) struct ModuleFacts {
    /// Results of each type.
    pub(crate) results: Vec<Vec<ValType>>,
    imports: u64,
    pub(crate) imported_functions: u32,
    pub(crate) globals: u32,
    imported_memories: u32,
    memories: u64,
    /// The index and type of each mutable global that it defines.
    pub(crate) mutable_globals: Vec<(u32, ValType)>,
    /// Whether the module has an instruction that changes a table or drops a segment.
    pub(crate) changes_tables: bool,
    /// The number of passive elements that each instance keeps.
    elements: u64,
    /// Per global whether it may be a toolchain's stack pointer.
    stack_pointers: Vec<bool>,
    /// Defined functions in order.
    pub(crate) functions: Vec<FunctionFacts>,
}

/// The facts about a function that the depth counter needs.
#[derive(Debug)]
pub(crate) struct FunctionFacts {
    pub(crate) ty: u32,
    /// Estimated native bytes of its frame.
    pub(crate) frame: u64,
    /// The indexes of the functions that it calls directly.
    pub(crate) calls: Vec<u32>,
    /// Whether the function calls through a table.
    pub(crate) indirect: bool,
    /// The shadow stack frame, if the function starts by allocating one.
    pub(crate) shadow: Option<ShadowFrame>,
}

/// A frame on the stack that C-like toolchains keep in linear memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ShadowFrame {
    /// The global that is the stack pointer.
    pub(crate) pointer: u32,
    /// The size of the frame.
    pub(crate) bytes: i32,
}

/// Runs all static checks on a component.
pub(crate) fn inspect(bytes: &[u8], caps: &Caps) -> Result<Inspection, StageError> {
    caps.check("bytes", bytes.len() as u64, caps.component_bytes)?;
    if Parser::is_core_wasm(bytes) {
        return Err(StageError::CoreModule);
    }
    if !Parser::is_component(bytes) {
        return Err(StageError::NotWasm);
    }
    Walk::new(caps).run(bytes)
}

/// Validates an inspected component except for its function bodies, and calls `each` for every payload.
pub(crate) fn walk_sections(
    bytes: &[u8],
    mut each: impl FnMut(Payload<'_>, ValidPayload<'_>) -> Result<(), StageError>,
) -> Result<(), StageError> {
    let (parser, mut validator) = reader();
    for payload in parser.parse_all(bytes) {
        let payload = payload?;
        let valid = validator.payload(&payload)?;
        each(payload, valid)?;
    }
    Ok(())
}

fn reader() -> (Parser, Validator) {
    let features = FEATURES.union(WasmFeatures::MULTI_MEMORY);
    let mut parser = Parser::new(0);
    // The valid encodings of immediates depend on the enabled features.
    parser.set_features(features);
    (parser, Validator::new_with_features(features))
}

impl Inspection {
    /// Returns the number of memories in all instances.
    pub(crate) fn memories(&self) -> u64 {
        self.sum_over_instances(|module| module.memories)
    }

    /// Returns the number of imports of all instances.
    pub(crate) fn core_imports(&self) -> u64 {
        self.sum_over_instances(|module| module.imports)
    }

    /// Sums a value over all core instances. An instance of an unknown module counts as the maximum.
    fn sum_over_instances(&self, value_of: fn(&ModuleFacts) -> u64) -> u64 {
        let largest = self.modules.iter().map(value_of).max().unwrap_or(0);
        let instances = self.instances.iter();
        let each = instances
            .map(|module| module.map_or(largest, |module| value_of(&self.modules[module])));
        each.sum()
    }
}

impl ModuleFacts {
    /// The indexes of the memories that it defines.
    pub(crate) fn own_memories(&self) -> std::ops::Range<u32> {
        self.imported_memories..self.imported_memories + self.memories as u32
    }

    fn add_global(&mut self, may_be_stack_pointer: bool) {
        self.globals += 1;
        self.stack_pointers.push(may_be_stack_pointer);
    }

    /// Estimates the engine's memory per instance, excluding linear memories and tables.
    fn instance_bytes(&self) -> u64 {
        const GLOBAL: u64 = 16;
        const FUNCTION: u64 = 32;
        const ELEMENT: u64 = 16;
        let functions = self.functions.len() as u64 + u64::from(self.imported_functions);
        GLOBAL * u64::from(self.globals) + FUNCTION * functions + ELEMENT * self.elements
    }
}

/// Returns true if `value` looks like LLVM's initial stack pointer: aligned, and not small.
fn is_stack_top(value: i32) -> bool {
    value >= 1024 && value % SHADOW_ALIGN == 0
}

struct Walk<'a> {
    caps: &'a Caps,
    open: Vec<Encoding>,
    structure: Structure,
    functions: u64,
    memories: u64,
    imports: Vec<String>,
    exports_machine: bool,
    inspection: Inspection,
}

impl<'a> Walk<'a> {
    fn new(caps: &'a Caps) -> Self {
        Self {
            caps,
            open: Vec::new(),
            structure: Structure::default(),
            functions: 0,
            memories: 0,
            imports: Vec::new(),
            exports_machine: false,
            inspection: Inspection::default(),
        }
    }

    fn run(mut self, bytes: &[u8]) -> Result<Inspection, StageError> {
        let (parser, mut validator) = reader();
        let mut allocations = FuncValidatorAllocations::default();
        for payload in parser.parse_all(bytes) {
            let payload = payload?;
            check_item_count(&payload)?;
            match validator.payload(&payload)? {
                ValidPayload::Func(function, body) => {
                    self.caps.check(
                        "bytes in a function",
                        body.range().len() as u64,
                        self.caps.body_bytes,
                    )?;
                    let ty = function.ty;
                    let mut function = function.into_validator(allocations);
                    let module = self.module()?;
                    let mut facts = function_facts(ty, &mut function, &body, module)?;
                    facts.shadow = facts
                        .shadow
                        .filter(|f| module.stack_pointers[f.pointer as usize]);
                    self.caps.check(
                        "bytes in a stack frame",
                        facts.frame,
                        self.caps.frame_bytes,
                    )?;
                    self.module()?.functions.push(facts);
                    allocations = function.into_allocations();
                }
                ValidPayload::Ok | ValidPayload::Parser(_) | ValidPayload::End(_) => {}
            }
            self.payload(payload)?;
        }
        self.finish_checks()
    }

    fn payload(&mut self, payload: Payload<'_>) -> Result<(), StageError> {
        if self.open.last() == Some(&Encoding::Component) {
            self.structure.section(&payload, self.caps)?;
        }
        match payload {
            Payload::Version { encoding, .. } => {
                self.open.push(encoding);
                let nesting = self.open.len() as u64;
                self.caps
                    .check("levels of nested components", nesting, self.caps.nesting)?;
                if encoding == Encoding::Component {
                    self.structure.begin();
                }
                if encoding == Encoding::Module {
                    self.structure.module(self.inspection.modules.len());
                    self.inspection.modules.push(ModuleFacts::default());
                    let modules = self.inspection.modules.len() as u64;
                    self.caps
                        .check("core modules", modules, self.caps.modules)?;
                }
            }
            Payload::End(_) => {
                let ended = self.open.pop();
                if ended == Some(Encoding::Component) {
                    self.structure.end();
                }
            }
            Payload::TypeSection(section) => {
                for ty in section.into_iter_err_on_gc_types() {
                    let results = ty?.results().to_vec();
                    self.module()?.results.push(results);
                }
            }
            Payload::ImportSection(section) => {
                for import in section.into_imports() {
                    self.module()?.imports += 1;
                    match import?.ty {
                        TypeRef::Func(_) => self.module()?.imported_functions += 1,
                        TypeRef::Global(_) => self.module()?.add_global(true),
                        TypeRef::Memory(_) => self.module()?.imported_memories += 1,
                        _ => {}
                    }
                }
            }
            Payload::MemorySection(section) => {
                self.module()?.memories += u64::from(section.count());
                self.memories += u64::from(section.count());
                self.caps
                    .check("memories", self.memories, self.caps.memories)?;
            }
            Payload::GlobalSection(section) => {
                for global in section {
                    let (global, module) = (global?, self.module()?);
                    if global.ty.mutable {
                        let ty = global.ty.content_type;
                        module.mutable_globals.push((module.globals, ty));
                    }
                    let first = global.init_expr.get_operators_reader().read()?;
                    let pointer =
                        matches!(first, Operator::I32Const { value } if is_stack_top(value));
                    module.add_global(pointer);
                }
            }
            Payload::ElementSection(section) => {
                for element in section {
                    let element = element?;
                    let count = match element.items {
                        ElementItems::Functions(functions) => functions.count(),
                        ElementItems::Expressions(_, expressions) => expressions.count(),
                    };
                    if matches!(element.kind, ElementKind::Passive) {
                        self.module()?.elements += u64::from(count);
                    }
                }
            }
            Payload::CodeSectionStart { count, .. } => {
                self.functions += u64::from(count);
                self.caps
                    .check("functions", self.functions, self.caps.functions)?;
            }
            Payload::ComponentImportSection(section) if self.open.len() == 1 => {
                for import in section {
                    self.imports.push(import?.name.name.to_owned());
                }
            }
            Payload::ComponentExportSection(section) if self.open.len() == 1 => {
                for export in section {
                    let export = export?;
                    self.exports_machine |= export.name.name == MACHINE
                        && export.kind == ComponentExternalKind::Instance;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn module(&mut self) -> Result<&mut ModuleFacts, StageError> {
        self.inspection
            .modules
            .last_mut()
            .ok_or_else(|| StageError::Invalid("a core section outside of a core module".into()))
    }

    fn finish_checks(mut self) -> Result<Inspection, StageError> {
        self.inspection.instances = std::mem::take(&mut self.structure.instances);
        self.caps
            .check("memories", self.inspection.memories(), self.caps.memories)?;
        let bytes = self
            .inspection
            .sum_over_instances(ModuleFacts::instance_bytes);
        self.caps.check(
            "bytes for globals, functions and elements",
            bytes,
            self.caps.instance_bytes,
        )?;
        self.inspection.instance_bytes = bytes;
        let foreign: Vec<String> = self
            .imports
            .into_iter()
            .filter(|name| !is_known_import(name))
            .collect();
        if !foreign.is_empty() {
            return Err(StageError::Imports(foreign));
        }
        if !self.exports_machine {
            return Err(StageError::NoMachine);
        }
        Ok(self.inspection)
    }
}

/// Returns true if `name` is an allowed interface of the contract or of WASI, in a compatible version.
fn is_known_import(name: &str) -> bool {
    let Some((interface, version)) = name.split_once('@') else {
        return false;
    };
    let is_patch_of = |track: &str| {
        version
            .strip_prefix(track)
            .and_then(|rest| rest.strip_prefix('.'))
            .is_some_and(|patch| patch.parse::<u32>().is_ok())
    };
    let is_contract_version = || {
        let mut tracks = CONTRACTS
            .iter()
            .filter_map(|contract| contract.rsplit_once('.'));
        tracks.any(|(track, _)| is_patch_of(track))
    };
    (CONTRACT_IMPORTS.contains(&interface) && is_contract_version())
        || (WASI_IMPORTS.contains(&interface) && is_patch_of("0.2"))
}

fn function_facts<T: wasmparser::WasmModuleResources>(
    ty: u32,
    function: &mut wasmparser::FuncValidator<T>,
    body: &FunctionBody<'_>,
    module: &mut ModuleFacts,
) -> Result<FunctionFacts, StageError> {
    let mut reader = body.get_binary_reader();
    function.read_locals(&mut reader)?;
    let mut operators = body.get_operators_reader()?;
    let (mut height, mut calls, mut indirect) = (0, Vec::new(), false);
    while !operators.eof() {
        let (operator, offset) = operators.read_with_offset()?;
        function.op(offset, &operator)?;
        height = height.max(function.operand_stack_height());
        match operator {
            Operator::Call { function_index } => calls.push(function_index),
            Operator::CallIndirect { .. } => indirect = true,
            Operator::TableSet { .. }
            | Operator::TableGrow { .. }
            | Operator::TableFill { .. }
            | Operator::TableCopy { .. }
            | Operator::TableInit { .. }
            | Operator::ElemDrop { .. }
            | Operator::DataDrop { .. } => module.changes_tables = true,
            _ => {}
        }
    }
    operators.finish()?;
    calls.sort_unstable();
    calls.dedup();
    let slots = u64::from(function.len_locals()) + u64::from(height);
    let shadow = shadow_frame(body)?;
    Ok(FunctionFacts {
        ty,
        frame: FRAME_BASE + SLOT * slots,
        calls,
        indirect,
        shadow,
    })
}

/// LLVM's prologue: `global.get SP, i32.const BYTES, i32.sub, local.tee _, global.set SP`.
fn shadow_frame(body: &FunctionBody<'_>) -> Result<Option<ShadowFrame>, StageError> {
    let mut operators = body.get_operators_reader()?;
    let mut next = || {
        if operators.eof() {
            Ok(Operator::End)
        } else {
            operators.read()
        }
    };
    Ok(match (next()?, next()?, next()?, next()?, next()?) {
        (
            Operator::GlobalGet {
                global_index: pointer,
            },
            Operator::I32Const { value: bytes },
            Operator::I32Sub,
            Operator::LocalTee { .. },
            Operator::GlobalSet { global_index },
        ) if pointer == global_index && bytes > 0 && bytes % SHADOW_ALIGN == 0 => {
            Some(ShadowFrame { pointer, bytes })
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn imports_are_known_by_interface_and_version_track() {
        for known in [
            "coracle:fsm/log@0.1.0",
            "coracle:fsm/state@0.1.7",
            "wasi:io/poll@0.2.11",
        ] {
            assert!(is_known_import(known), "{known}");
        }
        for foreign in [
            "coracle:fsm/log",
            "coracle:fsm/log@0.2.0",
            "coracle:fsm/machine@0.1.0",
            "wasi:io/poll@0.3.0",
            "wasi:io/poll@0.2.0-rc",
            "wasi:http/types@0.2.0",
            "run",
        ] {
            assert!(!is_known_import(foreign), "{foreign}");
        }
    }
}
