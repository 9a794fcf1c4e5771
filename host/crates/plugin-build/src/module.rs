//! Makes a toolchain's core module smaller, and quicker to compile.

use std::collections::BTreeMap;

use wasm_encoder::{ComponentSection as _, ConstExpr, DataSection, Module, RawSection};
use wasmparser::{BinaryReader, DataKind, DataSectionReader, Operator, Parser, Payload};

/// Segments of data with fewer zeros than this between them become one. The code that copies them is compiled anew for
/// each build, and the heap of Python has some 3,000 smaller gaps.
const GAP: usize = 512;

/// The module without what only a debugger reads, which is ten times as large as the rest, and with few segments of data. The
/// names of functions and the lines stay: a stack shows them.
pub(crate) fn tidy(module: &[u8]) -> wasmparser::Result<Vec<u8>> {
    let mut tidied = Module::new();
    let data = joined(module)?;
    for payload in Parser::new(0).parse_all(module) {
        let payload = payload?;
        let Some((id, range)) = payload.as_section() else {
            continue;
        };
        match &payload {
            Payload::CustomSection(custom) if is_for_debuggers(custom.name()) => {}
            Payload::DataCountSection { .. } if data.is_some() => {}
            Payload::DataSection(_) if let Some(data) = &data => {
                tidied.section(data);
            }
            _ => {
                let data = &module[range];
                tidied.section(&RawSection { id, data });
            }
        }
    }
    Ok(tidied.finish())
}

fn is_for_debuggers(section: &str) -> bool {
    section.starts_with(".debug_") && !section.starts_with(".debug_line")
}

/// The component of a tool that makes one itself, with tidy modules.
pub(crate) fn tidy_component(component: &[u8]) -> wasmparser::Result<Vec<u8>> {
    with_modules(component, tidy)
}

/// The component with what a function makes of each of its own modules.
pub(crate) fn with_modules(
    component: &[u8],
    change: fn(&[u8]) -> wasmparser::Result<Vec<u8>>,
) -> wasmparser::Result<Vec<u8>> {
    const MODULE: u8 = 1;
    const HEADER: usize = 8;
    let mut changed = component[..HEADER.min(component.len())].to_vec();
    let mut reader = BinaryReader::new(&component[changed.len()..], changed.len());
    while !reader.eof() {
        let (id, length) = (reader.read_u8()?, reader.read_var_u32()?);
        let data = reader.read_bytes(length as usize)?;
        match id {
            MODULE => RawSection {
                id,
                data: &change(data)?,
            }
            .append_to_component(&mut changed),
            _ => RawSection { id, data }.append_to_component(&mut changed),
        }
    }
    Ok(changed)
}

/// All data in as few segments as possible. Go writes 37 000 of them, and the engine makes code for each. None if a segment
/// is not simply copied to its place when the module starts.
fn joined(module: &[u8]) -> wasmparser::Result<Option<DataSection>> {
    for payload in Parser::new(0).parse_all(module) {
        if let Payload::DataSection(section) = payload? {
            return Ok(segments(section)?.map(join));
        }
    }
    Ok(None)
}

type Segments<'a> = BTreeMap<usize, &'a [u8]>;

fn segments(section: DataSectionReader<'_>) -> wasmparser::Result<Option<Segments<'_>>> {
    let mut segments = BTreeMap::new();
    for data in section {
        let data = data?;
        let DataKind::Active {
            memory_index: 0,
            offset_expr,
        } = data.kind
        else {
            return Ok(None);
        };
        let Operator::I32Const { value } = offset_expr.get_operators_reader().read()? else {
            return Ok(None);
        };
        if segments.insert(value as u32 as usize, data.data).is_some() {
            return Ok(None);
        }
    }
    // Where segments overlap, their order counts.
    let ends = segments.iter().map(|(place, data)| place + data.len());
    let apart = ends
        .zip(segments.keys().skip(1))
        .all(|(end, next)| end <= *next);
    Ok(apart.then_some(segments))
}

fn join(segments: Segments<'_>) -> DataSection {
    let mut all: Vec<(usize, Vec<u8>)> = Vec::new();
    for (place, data) in segments {
        match all.last_mut() {
            Some((begin, bytes))
                if (*begin + bytes.len()..*begin + bytes.len() + GAP).contains(&place) =>
            {
                bytes.resize(place - *begin, 0);
                bytes.extend(data);
            }
            _ => all.push((place, data.to_vec())),
        }
    }
    let mut section = DataSection::new();
    for (place, bytes) in all {
        section.active(0, &ConstExpr::i32_const(place as i32), bytes);
    }
    section
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_that_overlaps_keeps_its_order() {
        for second in [7, 8] {
            let text = format!(
                r#"(module (memory 1) (data (i32.const 8) "abc") (data (i32.const {second}) "de"))"#
            );
            let module = wat::parse_str(text).expect("a module");
            assert_eq!(tidy(&module).expect("a module"), module);
        }
    }

    #[test]
    fn data_that_is_close_becomes_one_segment() {
        let text = r#"(module (memory 1)
            (data (i32.const 8) "ab") (data (i32.const 1000) "z") (data (i32.const 12) "cd"))"#;
        let module = wat::parse_str(text).expect("a module");
        let tidied = tidy(&module).expect("a module");
        let mut found = Vec::new();
        for payload in Parser::new(0).parse_all(&tidied) {
            if let Payload::DataSection(section) = payload.expect("a section") {
                found.extend(
                    section
                        .into_iter()
                        .map(|data| data.expect("data").data.to_vec()),
                );
            }
        }
        assert_eq!(found, [b"ab\0\0cd".to_vec(), b"z".to_vec()]);
    }
}
