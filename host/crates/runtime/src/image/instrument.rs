//! The pass that lets the host reach globals, the sizes of memories and the table of handles.
//!
//! Each core module exports its memories and mutable globals, and an added module, the *accessor*, imports them all. No
//! instruction of the guest changes. Only the original component's memories and globals are numbered, in creation
//! order, so an image does not depend on what instrumentation adds.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls.

use wasm_encoder::{
    Alias, BlockType, CanonicalFunctionSection, CodeSection, ComponentAliasSection,
    ComponentExportKind, ComponentExportSection, ComponentSection as _, ComponentTypeSection,
    ComponentValType, ConstExpr, ExportKind, ExportSection, Function, FunctionSection,
    GlobalSection, GlobalType, ImportSection, InstanceSection, InstructionSink, MemoryType, Module,
    ModuleArg, ModuleSection, PrimitiveValType, SectionId, TypeSection, ValType,
};

use super::accessor::{ALL_GLOBALS, GET, GROW, PREFIX, PUT, SET, TAKE};
use super::survey::{Obstacle, Survey, survey};
use crate::inspect::{Inspection, ModuleFacts, walk_sections};
use crate::rewrite::{
    appended, encoded, miscounted, push_section, rewrite_modules, rewrite_sections, value_type,
};
use crate::stage::StageError;

/// The functions of the accessor with their types, in the order of their indexes.
const FUNCTIONS: [(&str, &[ValType], &[ValType]); 5] = [
    (GET, &[ValType::I32], &[ValType::I64]),
    (SET, &[ValType::I32, ValType::I64], &[]),
    (GROW, &[ValType::I32, ValType::I32], &[ValType::I32]),
    (PUT, &[ValType::I32], &[]),
    (TAKE, &[ValType::I32], &[ValType::I32]),
];

/// Adds the accessor to a component, and returns the number of globals in its images. Earlier passes must have
/// preserved the component's structure.
pub(crate) fn instrument(
    bytes: &[u8],
    inspection: &Inspection,
) -> Result<Result<(Vec<u8>, u32), Obstacle>, StageError> {
    let survey = match survey(bytes, inspection)? {
        Ok(survey) => survey,
        Err(obstacle) => return Ok(Err(obstacle)),
    };
    let mut modules = inspection.modules.iter();
    let mut export = |module: &[u8]| with_exports(module, modules.next().ok_or_else(miscounted)?);
    let mut out = rewrite_modules(bytes, &mut export)?;
    let (accessor, globals) = accessor(&survey, inspection);
    ModuleSection(&accessor).append_to_component(&mut out);
    instantiate(&survey, &mut out);
    lift(&survey, &mut out);
    // Earlier epochs accepted the component, so run it without images instead of rejecting it.
    Ok(match walk_sections(&out, |_, _| Ok(())) {
        Ok(()) => Ok((out, globals)),
        Err(_) => Err(Obstacle::Names),
    })
}

fn memory_name(index: u32) -> String {
    format!("{PREFIX}memory-{index}")
}

fn global_name(index: u32) -> String {
    format!("{PREFIX}global-{index}")
}

fn with_exports(module: &[u8], facts: &ModuleFacts) -> Result<Vec<u8>, StageError> {
    const EXPORT: u8 = SectionId::Export as u8;
    const SECTIONS_AFTER_EXPORTS: std::ops::RangeInclusive<u8> =
        SectionId::Start as u8..=SectionId::DataCount as u8;
    let mut exports = ExportSection::new();
    for index in facts.own_memories() {
        exports.export(&memory_name(index), ExportKind::Memory, index);
    }
    for (index, _) in &facts.mutable_globals {
        exports.export(&global_name(*index), ExportKind::Global, *index);
    }
    let mut unwritten_exports = Some(encoded(&exports));
    let mut out = rewrite_sections(module, |id, data, out| {
        match unwritten_exports.take_if(|_| id == EXPORT || SECTIONS_AFTER_EXPORTS.contains(&id)) {
            Some(exports) if id == EXPORT => push_section(out, id, &appended(data, &exports)?),
            Some(exports) => {
                push_section(out, EXPORT, &exports);
                push_section(out, id, data);
            }
            None => push_section(out, id, data),
        }
        Ok(())
    })?;
    unwritten_exports.inspect(|exports| push_section(&mut out, EXPORT, exports));
    Ok(out)
}

/// Builds the accessor module, and returns it with the number of globals that it imports.
fn accessor(survey: &Survey, inspection: &Inspection) -> (Module, u32) {
    const ANY_MEMORY: MemoryType = MemoryType {
        minimum: 0,
        maximum: None,
        memory64: false,
        shared: false,
        page_size_log2: None,
    };
    let (mut imports, mut memories, mut globals) = (ImportSection::new(), 0, Vec::new());
    let mut copies = GlobalSection::new();
    for (instance, module) in &survey.instances {
        let (from, facts) = (instance.to_string(), &inspection.modules[*module]);
        for index in facts.own_memories() {
            imports.import(&from, &memory_name(index), ANY_MEMORY);
            memories += 1;
        }
        for (index, ty) in &facts.mutable_globals {
            let ty = GlobalType {
                val_type: value_type(*ty),
                mutable: true,
                shared: false,
            };
            imports.import(&from, &global_name(*index), ty);
            globals.push(ty.val_type);
            copies.global(ty, &zero(ty.val_type));
        }
    }
    let (mut types, mut functions) = (TypeSection::new(), FunctionSection::new());
    let (mut exports, mut code) = (ExportSection::new(), CodeSection::new());
    for (index, (name, params, results)) in (0..).zip(FUNCTIONS) {
        types.ty().function(params.to_vec(), results.to_vec());
        functions.function(index);
        exports.export(name, ExportKind::Func, index);
        code.function(&body(name, memories, &globals));
    }
    let mut module = Module::new();
    module.section(&types).section(&imports).section(&functions);
    module.section(&copies).section(&exports).section(&code);
    (module, globals.len() as u32)
}

fn zero(ty: ValType) -> ConstExpr {
    match ty {
        ValType::I32 => ConstExpr::i32_const(0),
        ValType::F32 => ConstExpr::f32_const(0.0.into()),
        ValType::F64 => ConstExpr::f64_const(0.0.into()),
        _ => ConstExpr::i64_const(0),
    }
}

fn body(name: &str, memories: u32, globals: &[ValType]) -> Function {
    let mut function = Function::new([]);
    let (code, count) = (&mut function.instructions(), globals.len() as u32);
    if matches!(name, GET | SET) {
        code.local_get(0).i32_const(ALL_GLOBALS.cast_signed());
        code.i32_eq().if_(BlockType::Empty);
        // The accessor's own globals, which hold the copies, follow the imported ones.
        let (from, to) = if name == GET { (0, count) } else { (count, 0) };
        for at in 0..count {
            code.global_get(from + at).global_set(to + at);
        }
        if name == GET {
            code.i64_const(0);
        }
        code.return_().end();
    }
    match name {
        GET => emit_switch(code, 0..count, &|code, at| {
            code.global_get(at);
            match globals[at as usize] {
                ValType::I32 => code.i64_extend_i32_u(),
                ValType::F32 => code.i32_reinterpret_f32().i64_extend_i32_u(),
                ValType::F64 => code.i64_reinterpret_f64(),
                _ => code,
            };
        }),
        SET => emit_switch(code, 0..count, &|code, at| {
            code.local_get(1);
            match globals[at as usize] {
                ValType::I32 => code.i32_wrap_i64(),
                ValType::F32 => code.i32_wrap_i64().f32_reinterpret_i32(),
                ValType::F64 => code.f64_reinterpret_i64(),
                _ => code,
            };
            code.global_set(at);
        }),
        GROW => emit_switch(code, 0..memories, &|code, at| {
            code.local_get(1).memory_grow(at);
        }),
        // For `take` and `put`, the engine does the work when it transfers the handle.
        TAKE => _ = code.local_get(0).return_(),
        _ => _ = code.return_(),
    }
    code.unreachable().end();
    function
}

/// Emits a binary search that runs the case selected by the first parameter, and returns.
fn emit_switch(
    code: &mut InstructionSink<'_>,
    cases: std::ops::Range<u32>,
    case: &dyn Fn(&mut InstructionSink<'_>, u32),
) {
    match cases.len() {
        0 => {}
        1 => {
            case(code, cases.start);
            code.return_();
        }
        _ => {
            let middle = cases.start.midpoint(cases.end);
            code.local_get(0).i32_const(middle as i32).i32_lt_u();
            code.if_(BlockType::Empty);
            emit_switch(code, cases.start..middle, case);
            code.end();
            emit_switch(code, middle..cases.end, case);
        }
    }
}

fn instantiate(survey: &Survey, out: &mut Vec<u8>) {
    let arguments = survey.instances.iter();
    let arguments = arguments.map(|(index, _)| (index.to_string(), ModuleArg::Instance(*index)));
    let mut instances = InstanceSection::new();
    instances.instantiate(survey.counts.modules, arguments);
    instances.append_to_component(out);
    let mut aliases = ComponentAliasSection::new();
    for (name, ..) in FUNCTIONS {
        aliases.alias(Alias::CoreInstanceExport {
            instance: survey.counts.core_instances,
            kind: ExportKind::Func,
            name,
        });
    }
    for (name, instance) in &survey.resources {
        aliases.alias(Alias::InstanceExport {
            instance: *instance,
            kind: ComponentExportKind::Type,
            name,
        });
    }
    aliases.append_to_component(out);
}

/// Exports the functions of the accessor from the component; those for handles once for each resource.
fn lift(survey: &Survey, out: &mut Vec<u8>) {
    const U32: ComponentValType = ComponentValType::Primitive(PrimitiveValType::U32);
    const U64: ComponentValType = ComponentValType::Primitive(PrimitiveValType::U64);
    let counts = &survey.counts;
    let first_type = counts.types + survey.resources.len() as u32;
    let mut types = ComponentTypeSection::new();
    let mut lifted = vec![
        (GET.to_owned(), 0, vec![U32], Some(U64)),
        (SET.to_owned(), 1, vec![U32, U64], None),
        (GROW.to_owned(), 2, vec![U32, U32], Some(U32)),
    ];
    for (resource, name) in (counts.types..).zip(survey.resources.keys()) {
        let handle = ComponentValType::Type(first_type + types.len());
        types.defined_type().own(resource);
        lifted.push((format!("{PUT}-{name}"), 3, vec![handle], None));
        lifted.push((format!("{TAKE}-{name}"), 4, vec![U32], Some(handle)));
    }
    let (mut lifts, mut exports) = (
        CanonicalFunctionSection::new(),
        ComponentExportSection::new(),
    );
    for (index, (name, core, params, result)) in (counts.functions..).zip(lifted) {
        lifts.lift(counts.core_functions + core, first_type + types.len(), []);
        let params = ["a", "b"].into_iter().zip(params);
        types.function().params(params).result(result);
        let name = format!("{PREFIX}{name}");
        exports.export(name.as_str(), ComponentExportKind::Func, index, None);
    }
    types.append_to_component(out);
    lifts.append_to_component(out);
    exports.append_to_component(out);
}
