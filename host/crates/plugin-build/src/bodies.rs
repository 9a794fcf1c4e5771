//! Changes the functions of a core module that another tool has made.

use std::collections::BTreeMap;

use wasm_encoder::{
    BlockType, CodeSection, ConstExpr, Encode as _, GlobalType, InstructionSink, Module,
    RawSection, ValType,
};
use wasmparser::{
    BinaryReader, ExternalKind, FunctionBody, KnownCustom, Name, Operator, Parser, Payload, TypeRef,
};

/// The indexes of what has a name in a module.
#[derive(Default)]
pub(crate) struct Indexes<'a> {
    pub(crate) imported_globals: BTreeMap<&'a str, u32>,
    pub(crate) exported_functions: BTreeMap<&'a str, u32>,
    /// The functions as a stack shows them.
    pub(crate) named_functions: BTreeMap<&'a str, u32>,
    /// That of the first function with a body.
    first_body: u32,
    /// That which one more global would have, if the module has globals of its own.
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
                Payload::ExportSection(exports) => {
                    for export in exports {
                        let export = export?;
                        if export.kind == ExternalKind::Func {
                            found.exported_functions.insert(export.name, export.index);
                        }
                    }
                }
                Payload::CustomSection(custom) => {
                    let KnownCustom::Name(names) = custom.as_known() else {
                        continue;
                    };
                    // Names are no part of the program, so faulty ones are no fault of it.
                    for names in names.map_while(Result::ok) {
                        if let Name::Function(functions) = names {
                            let named = functions.into_iter().map_while(Result::ok);
                            found.named_functions = named.map(|it| (it.name, it.index)).collect();
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(found)
    }
}

/// Instructions around a function's own. `after` finds the operands that `before` has pushed and then the function's
/// result, and must leave only a result.
#[derive(Default)]
pub(crate) struct Around {
    pub(crate) before: Vec<u8>,
    pub(crate) after: Vec<u8>,
    /// Whether the function returns an `i32`, and not nothing. It matters only if instructions come after it.
    pub(crate) has_result: bool,
}

/// The code that a function writes.
pub(crate) fn code(write: impl FnOnce(&mut InstructionSink<'_>)) -> Vec<u8> {
    let mut bytes = Vec::new();
    write(&mut InstructionSink::new(&mut bytes));
    bytes
}

/// The module with instructions around the functions of these indexes. `adds_global`: with one more, a mutable `i32` of 0.
pub(crate) fn surrounded(
    module: &[u8],
    indexes: &Indexes<'_>,
    functions: &BTreeMap<u32, Around>,
    adds_global: bool,
) -> wasmparser::Result<Vec<u8>> {
    let (mut changed, mut code, mut bodies) = (Module::new(), CodeSection::new(), 0);
    for payload in Parser::new(0).parse_all(module) {
        let payload = payload?;
        match (&payload, payload.as_section()) {
            (Payload::CodeSectionStart { count, .. }, _) => bodies = *count,
            (Payload::CodeSectionEntry(body), _) => {
                match functions.get(&(indexes.first_body + code.len())) {
                    Some(around) => code.raw(&within(body, around)?),
                    None => code.raw(body.as_bytes()),
                };
                if code.len() == bodies {
                    changed.section(&code);
                }
            }
            (Payload::GlobalSection(_), Some((id, range))) if adds_global => {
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

fn within(body: &FunctionBody<'_>, around: &Around) -> wasmparser::Result<Vec<u8>> {
    let (own, start) = (body.as_bytes(), body.range().start);
    let mut operators = body.get_operators_reader()?;
    let mut copied = operators.original_position() - start;
    let mut bytes = [&own[..copied], &around.before[..]].concat();
    if around.after.is_empty() {
        bytes.extend(&own[copied..]);
        return Ok(bytes);
    }
    // The block stands where the function's own label was, so branches to that keep their depths.
    InstructionSink::new(&mut bytes).block(match around.has_result {
        true => BlockType::Result(ValType::I32),
        false => BlockType::Empty,
    });
    // Each `return` becomes a branch out of that block, where the operands that `before` has pushed are accessible.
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
    bytes.extend(&around.after);
    InstructionSink::new(&mut bytes).end();
    Ok(bytes)
}
