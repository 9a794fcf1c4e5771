//! Patches function bodies in a core WebAssembly module.

use std::collections::BTreeMap;

use wasm_encoder::{
    BlockType, CodeSection, ConstExpr, Encode as _, GlobalType, InstructionSink, Module,
    RawSection, ValType,
};
use wasmparser::{
    BinaryReader, FunctionBody, KnownCustom, Name, Operator, Parser, Payload, TypeRef,
};

/// The indexes of a module's functions and globals, by name.
#[derive(Default)]
pub(crate) struct Indexes<'a> {
    pub(crate) imported_globals: BTreeMap<&'a str, u32>,
    /// The functions in the `name` section, which stack traces use.
    pub(crate) named_functions: BTreeMap<&'a str, u32>,
    /// The index of the first function that is not imported.
    first_body: u32,
    /// The index that an added global would have, or `None` if the module has no global section.
    pub(crate) next_global: Option<u32>,
}

impl<'a> Indexes<'a> {
    pub(crate) fn of(module: &'a [u8]) -> wasmparser::Result<Self> {
        let (mut found, mut globals) = (Self::default(), 0);
        for payload in Parser::new(0).parse_all(module) {
            match payload? {
                Payload::ImportSection(imports) => {
                    for import in imports.into_imports() {
                        let import = import?;
                        match import.ty {
                            TypeRef::Func(_) => found.first_body += 1,
                            TypeRef::Global(_) => {
                                found.imported_globals.entry(import.name).or_insert(globals);
                                globals += 1;
                            }
                            _ => {}
                        }
                    }
                }
                Payload::GlobalSection(own) => found.next_global = Some(globals + own.count()),
                Payload::CustomSection(custom) => {
                    let KnownCustom::Name(names) = custom.as_known() else {
                        continue;
                    };
                    // The name section is only debug information, so ignore errors in it.
                    for names in names.map_while(Result::ok) {
                        if let Name::Function(functions) = names {
                            let named = functions.into_iter().map_while(Result::ok);
                            found.named_functions = named
                                .map(|function| (function.name, function.index))
                                .collect();
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(found)
    }
}

/// Instructions to insert before and after a function's body. When `after` runs, the stack holds the function's
/// result.
pub(crate) struct FunctionPatch {
    pub(crate) before: Vec<u8>,
    pub(crate) after: Vec<u8>,
    /// Whether the function returns an `i32` instead of nothing. Used only if `after` is not empty.
    pub(crate) has_result: bool,
}

/// Encodes the instructions that `write` emits.
pub(crate) fn code(write: impl FnOnce(&mut InstructionSink<'_>)) -> Vec<u8> {
    let mut bytes = Vec::new();
    write(&mut InstructionSink::new(&mut bytes));
    bytes
}

/// Returns the module with the given functions patched. Also appends a mutable `i32` global that is initially 0.
pub(crate) fn patch_functions(
    module: &[u8],
    indexes: &Indexes<'_>,
    functions: &BTreeMap<u32, FunctionPatch>,
) -> wasmparser::Result<Vec<u8>> {
    let (mut changed, mut code, mut bodies) = (Module::new(), CodeSection::new(), 0);
    for payload in Parser::new(0).parse_all(module) {
        let payload = payload?;
        match (&payload, payload.as_section()) {
            (Payload::CodeSectionStart { count, .. }, _) => bodies = *count,
            (Payload::CodeSectionEntry(body), _) => {
                match functions.get(&(indexes.first_body + code.len())) {
                    Some(patch) => code.raw(&patch_body(body, patch)?),
                    None => code.raw(body.as_bytes()),
                };
                if code.len() == bodies {
                    changed.section(&code);
                }
            }
            (Payload::GlobalSection(_), Some((id, range))) => {
                let data = &with_global(&module[range])?;
                changed.section(&RawSection { id, data });
            }
            (_, Some((id, range))) => {
                let data = &module[range];
                changed.section(&RawSection { id, data });
            }
            (_, None) => {}
        }
    }
    Ok(changed.finish())
}

fn with_global(section: &[u8]) -> wasmparser::Result<Vec<u8>> {
    let (mut reader, mut data) = (BinaryReader::new(section, 0), Vec::new());
    (reader.read_var_u32()? + 1).encode(&mut data);
    data.extend(&section[reader.current_position()..]);
    let global = GlobalType {
        val_type: ValType::I32,
        mutable: true,
        shared: false,
    };
    global.encode(&mut data);
    ConstExpr::i32_const(0).encode(&mut data);
    Ok(data)
}

fn patch_body(body: &FunctionBody<'_>, patch: &FunctionPatch) -> wasmparser::Result<Vec<u8>> {
    let (own, start) = (body.as_bytes(), body.range().start);
    let mut operators = body.get_operators_reader()?;
    let mut copied = operators.original_position() - start;
    let mut bytes = [&own[..copied], &patch.before[..]].concat();
    if patch.after.is_empty() {
        bytes.extend(&own[copied..]);
        return Ok(bytes);
    }
    // The block takes the place of the function's implicit label, so branch depths stay valid.
    InstructionSink::new(&mut bytes).block(match patch.has_result {
        true => BlockType::Result(ValType::I32),
        false => BlockType::Empty,
    });
    // Each `return` becomes a branch out of that block, so that `after` runs.
    let mut depth = 0_u32;
    while !operators.eof() {
        let (operator, at) = operators.read_with_offset()?;
        match operator {
            Operator::Block { .. }
            | Operator::Loop { .. }
            | Operator::If { .. }
            | Operator::Try { .. }
            | Operator::TryTable { .. } => depth += 1,
            Operator::End | Operator::Delegate { .. } => depth = depth.saturating_sub(1),
            Operator::Return => {
                bytes.extend(&own[copied..at - start]);
                InstructionSink::new(&mut bytes).br(depth);
                copied = operators.original_position() - start;
            }
            _ => {}
        }
    }
    bytes.extend(&own[copied..]);
    bytes.extend(&patch.after);
    InstructionSink::new(&mut bytes).end();
    Ok(bytes)
}
