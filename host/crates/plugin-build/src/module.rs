//! Shrinks core modules so that they compile faster.

use std::collections::BTreeMap;

use wasm_encoder::{ComponentSection as _, ConstExpr, DataSection, Module, RawSection};
use wasmparser::{BinaryReader, DataKind, DataSectionReader, Operator, Parser, Payload};

/// Data segments separated by fewer bytes than this are merged. The engine compiles initialization code for each
/// segment, and Python's heap has about 3,000 smaller gaps.
const GAP: usize = 512;

/// Merges data segments and strips debug information, which can be ten times the size of the rest. Function names and
/// line tables are kept for stack traces.
pub(crate) fn shrink(module: &[u8]) -> wasmparser::Result<Vec<u8>> {
    let mut shrunk = Module::new();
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
                shrunk.section(data);
            }
            _ => {
                let data = &module[range];
                shrunk.section(&RawSection { id, data });
            }
        }
    }
    Ok(shrunk.finish())
}

fn is_for_debuggers(section: &str) -> bool {
    section.starts_with(".debug_") && !section.starts_with(".debug_line")
}

/// Shrinks each top-level module of a component.
pub(crate) fn shrink_component(component: &[u8]) -> wasmparser::Result<Vec<u8>> {
    with_modules(component, shrink)
}

/// Returns the component with `change` applied to each top-level module.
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

/// Merges a module's data segments. Go emits about 37,000 segments, and the engine generates code for each. Returns
/// `None` unless all segments are active, have constant offsets and do not overlap.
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
    // Overlapping segments cannot be merged, because their order matters.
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
            assert_eq!(shrink(&module).expect("a module"), module);
        }
    }

    #[test]
    fn data_that_is_close_becomes_one_segment() {
        let text = r#"(module (memory 1)
            (data (i32.const 8) "ab") (data (i32.const 1000) "z") (data (i32.const 12) "cd"))"#;
        let module = wat::parse_str(text).expect("a module");
        let shrunk = shrink(&module).expect("a module");
        let mut found = Vec::new();
        for payload in Parser::new(0).parse_all(&shrunk) {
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
