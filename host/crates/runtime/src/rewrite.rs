//! Rewrites a component section by section, for the passes that instrument it.

use wasm_encoder::{ComponentSectionId, Encode, ValType};
use wasmparser::BinaryReader;

use crate::stage::StageError;

/// A function that rewrites one core module.
type Pass<'a> = &'a mut dyn FnMut(&[u8]) -> Result<Vec<u8>, StageError>;

/// Replaces every core module of a component, in the order of their bytes.
pub(crate) fn rewrite_modules(bytes: &[u8], pass: Pass<'_>) -> Result<Vec<u8>, StageError> {
    const CORE_MODULE: u8 = ComponentSectionId::CoreModule as u8;
    const COMPONENT: u8 = ComponentSectionId::Component as u8;
    rewrite_sections(bytes, |id, data, out| {
        match id {
            CORE_MODULE => push_section(out, id, &pass(data)?),
            COMPONENT => push_section(out, id, &rewrite_modules(data, pass)?),
            _ => push_section(out, id, data),
        }
        Ok(())
    })
}

/// Copies the header, and calls `section` to write each section.
pub(crate) fn rewrite_sections(
    bytes: &[u8],
    mut section: impl FnMut(u8, &[u8], &mut Vec<u8>) -> Result<(), StageError>,
) -> Result<Vec<u8>, StageError> {
    const HEADER: usize = 8;
    let header = bytes.get(..HEADER).ok_or_else(miscounted)?;
    let mut out = header.to_vec();
    let mut reader = BinaryReader::new(&bytes[HEADER..], 0);
    while !reader.eof() {
        let id = reader.read_u8()?;
        let len = reader.read_var_u32()? as usize;
        section(id, reader.read_bytes(len)?, &mut out)?;
    }
    Ok(out)
}

pub(crate) fn push_section(out: &mut Vec<u8>, id: u8, data: &[u8]) {
    out.push(id);
    data.encode(out);
}

/// A section (count, items) with the items of another added.
pub(crate) fn appended(section: &[u8], more: &[u8]) -> Result<Vec<u8>, StageError> {
    let mut first = BinaryReader::new(section, 0);
    let mut second = BinaryReader::new(more, 0);
    let count = first.read_var_u32()? + second.read_var_u32()?;
    let mut out = Vec::with_capacity(section.len() + more.len() + 5);
    count.encode(&mut out);
    out.extend(&section[first.original_position()..]);
    out.extend(&more[second.original_position()..]);
    Ok(out)
}

/// A section's content without its length.
pub(crate) fn encoded(section: &impl Encode) -> Vec<u8> {
    let mut with_len = Vec::new();
    section.encode(&mut with_len);
    let mut reader = BinaryReader::new(&with_len, 0);
    let skip = reader
        .read_var_u32()
        .map_or(0, |_| reader.original_position());
    with_len.split_off(skip)
}

pub(crate) fn value_type(ty: wasmparser::ValType) -> ValType {
    match ty {
        wasmparser::ValType::I32 => ValType::I32,
        wasmparser::ValType::I64 => ValType::I64,
        wasmparser::ValType::F32 => ValType::F32,
        wasmparser::ValType::F64 => ValType::F64,
        wasmparser::ValType::V128 => ValType::V128,
        wasmparser::ValType::Ref(reference) if reference.is_extern_ref() => ValType::EXTERNREF,
        wasmparser::ValType::Ref(_) => ValType::FUNCREF,
    }
}

pub(crate) fn miscounted() -> StageError {
    StageError::Invalid("the instrumentation pass lost count of the sections".into())
}
