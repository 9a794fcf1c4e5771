//! Removes directories from DWARF line tables. They show where the compiler, its cache and the project were, and Zig
//! has no option to remap them. A stack trace uses only file names and line numbers.

use wasm_encoder::{CustomSection, Module, RawSection};
use wasmparser::{BinaryReader, Parser, Payload};

use crate::BuildError;
use crate::module::with_modules;

const SECTION_NAME: &str = ".debug_line";

/// The version that Zig and Clang write for WebAssembly.
const DWARF_VERSION: [u8; 2] = 4_u16.to_le_bytes();

/// The offset of `opcode_base` in a header, counted from the end of `header_length`.
const OPCODE_BASE_OFFSET: usize = 5;

/// Rewrites the line tables of all modules. The sections that refer to these tables must already be removed.
pub(crate) fn without_directories(component: &[u8]) -> Result<Vec<u8>, BuildError> {
    with_modules(component, rewrite_module)
        .map_err(|error| BuildError::Component(error.to_string()))
}

fn rewrite_module(module: &[u8]) -> wasmparser::Result<Vec<u8>> {
    let mut rewritten = Module::new();
    for payload in Parser::new(0).parse_all(module) {
        let payload = payload?;
        if let Payload::CustomSection(section) = &payload
            && section.name() == SECTION_NAME
            && let Some(data) = rewrite_section(section.data())
        {
            let (name, data) = (SECTION_NAME.into(), data.into());
            rewritten.section(&CustomSection { name, data });
        } else if let Some((id, range)) = payload.as_section() {
            let data = &module[range];
            rewritten.section(&RawSection { id, data });
        }
    }
    Ok(rewritten.finish())
}

/// Returns `None` if the section has an unknown format.
fn rewrite_section(mut section: &[u8]) -> Option<Vec<u8>> {
    let mut rewritten = Vec::new();
    while !section.is_empty() {
        let mut table = take_sized(&mut section)?.strip_prefix(&DWARF_VERSION)?;
        let header = sized(&rewrite_header(take_sized(&mut table)?)?)?;
        rewritten.extend(sized(&[&DWARF_VERSION, &header[..], table].concat())?);
    }
    Some(rewritten)
}

fn rewrite_header(mut header: &[u8]) -> Option<Vec<u8>> {
    let opcode_base = usize::from(*header.get(OPCODE_BASE_OFFSET)?);
    let mut rewritten = header
        .split_off(..OPCODE_BASE_OFFSET + opcode_base)?
        .to_vec();
    // An empty string ends the list of directories, and then the list of files.
    while !take_string(&mut header)?.is_empty() {}
    rewritten.push(0);
    while let path @ [_, ..] = take_string(&mut header)? {
        rewritten.extend(
            path.rsplit(|byte| *byte == b'/')
                .find(|name| !name.is_empty())?,
        );
        rewritten.push(0);
        let mut numbers = BinaryReader::new(header, 0);
        for _attribute in ["directory", "modification time", "size"] {
            numbers.read_var_u64().ok()?;
            rewritten.push(0);
        }
        header = &header[numbers.current_position()..];
    }
    rewritten.push(0);
    Some(rewritten)
}

fn take_string<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = bytes.iter().position(|byte| *byte == 0)?;
    bytes.split_off(..=length)?.get(..length)
}

fn take_sized<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u32::from_le_bytes(bytes.split_off(..size_of::<u32>())?.try_into().ok()?);
    bytes.split_off(..length as usize)
}

fn sized(bytes: &[u8]) -> Option<Vec<u8>> {
    Some([&u32::try_from(bytes.len()).ok()?.to_le_bytes(), bytes].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(paths: &[u8]) -> Vec<u8> {
        let header = sized(&[&[1, 1, 1, 251, 14, 3, 0, 1], paths].concat()).unwrap();
        sized(&[&DWARF_VERSION, &header[..], b"line program"].concat()).unwrap()
    }

    #[test]
    fn file_names_and_line_programs_stay() {
        let original = table(b"/opt/zig\0/cache\0\0main.c\0\0\0\0libc/exit.c\0\x02\x81\x01\x07\0");
        let expected = table(b"\0main.c\0\0\0\0exit.c\0\0\0\0\0");
        assert_eq!(
            rewrite_section(&original.repeat(2)),
            Some(expected.repeat(2))
        );
    }

    #[test]
    fn an_unknown_format_is_not_rewritten() {
        let mut section = table(b"/opt\0\0main.c\0\x01\0\0\0");
        for length in 1..section.len() {
            assert_eq!(rewrite_section(&section[..length]), None);
        }
        section[size_of::<u32>()] = 5;
        assert_eq!(rewrite_section(&section), None);
        assert_eq!(rewrite_section(&table(b"/opt\0\0main.c")), None);
    }
}
