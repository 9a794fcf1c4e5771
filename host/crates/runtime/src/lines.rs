//! Maps code offsets to source files and lines, for a plugin's stack traces.
//!
//! Toolchains emit DWARF for the original code, but the engine reports offsets in the instrumented code. The compiler
//! process translates the DWARF into a plain table for those offsets, so that a node never parses DWARF.

use std::collections::BTreeMap;

use gimli::{DebugLine, DebugLineOffset, DebugLineStr, Dwarf, EndianSlice, LittleEndian};
use serde::{Deserialize, Serialize};
use wasmparser::{FunctionBody, Parser, Payload};

use crate::depth::prologue_len;

/// The maximum number of DWARF rows read per module. Code beyond them has no line numbers.
const MAX_ROWS: usize = 1 << 19;

/// The maximum number of file names.
const MAX_FILES: usize = 1 << 12;

/// The maximum length of a file name. Longer names keep their end.
const MAX_FILE_NAME: usize = 120;

/// Which line each instruction of a component comes from.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Lines {
    files: Vec<String>,
    /// The lines, sorted by their start offset in the component.
    rows: Vec<(u32, Option<Line>)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Line {
    file: u16,
    number: u32,
}

/// Lines by their start offset in a module's code section.
type Table = BTreeMap<u64, Option<Line>>;

/// The number of each file.
type Files = BTreeMap<String, u16>;

type Section<'a> = EndianSlice<'a, LittleEndian>;

#[derive(Default)]
struct Module<'a> {
    /// Where its code section begins in the component.
    code: usize,
    bodies: Vec<FunctionBody<'a>>,
    dwarf: Dwarf<Section<'a>>,
}

impl Lines {
    /// Reads a valid component's lines, and maps them to offsets in the instrumented code.
    pub(crate) fn read(original: &[u8], instrumented: &[u8]) -> wasmparser::Result<Self> {
        let (mut lines, mut files) = (Self::default(), Files::new());
        for (old, new) in modules(original)?.iter().zip(modules(instrumented)?) {
            let mut table = Table::new();
            // Reading normally ends with an error, and corrupt debug data is no reason to reject a plugin.
            let _end = read_table(&old.dwarf, &mut files, &mut table);
            if table.is_empty() {
                continue;
            }
            for (body, changed) in old.bodies.iter().zip(&new.bodies) {
                let (before, after) = (offsets(body)?, offsets(changed)?);
                let prologue = prologue_len(after.len().saturating_sub(before.len()));
                for (old_offset, new_offset) in before.iter().zip(after.iter().skip(prologue)) {
                    let row = table.range(..=(old_offset - old.code) as u64).next_back();
                    lines.push(*new_offset, row.and_then(|(_, line)| *line));
                }
                lines.push(changed.range().end, None);
            }
        }
        let by_number: BTreeMap<_, _> = files.into_iter().map(|(name, n)| (n, name)).collect();
        lines.files = by_number.into_values().collect();
        Ok(lines)
    }

    /// The file and the line of the instruction at this offset.
    pub(crate) fn at(&self, offset: usize) -> Option<(&str, u32)> {
        let after = self.rows.partition_point(|row| row.0 as usize <= offset);
        let line = self.rows[after.checked_sub(1)?].1?;
        Some((self.files.get(usize::from(line.file))?, line.number))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the table's memory use in bytes.
    pub(crate) fn bytes(&self) -> usize {
        size_of_val(&self.rows[..]) + self.files.iter().map(String::len).sum::<usize>()
    }

    fn push(&mut self, offset: usize, line: Option<Line>) {
        if self.rows.last().and_then(|row| row.1) != line {
            self.rows.push((offset as u32, line));
        }
    }
}

fn modules(component: &[u8]) -> wasmparser::Result<Vec<Module<'_>>> {
    let mut modules = Vec::new();
    let mut module = Module::default();
    for payload in Parser::new(0).parse_all(component) {
        match payload? {
            Payload::CodeSectionStart { range, .. } => module.code = range.start,
            Payload::CodeSectionEntry(body) => module.bodies.push(body),
            Payload::CustomSection(custom) if custom.name() == ".debug_line" => {
                module.dwarf.debug_line = DebugLine::new(custom.data(), LittleEndian);
            }
            Payload::CustomSection(custom) if custom.name() == ".debug_line_str" => {
                module.dwarf.debug_line_str = DebugLineStr::new(custom.data(), LittleEndian);
            }
            Payload::End(_) => modules.push(std::mem::take(&mut module)),
            _ => {}
        }
    }
    Ok(modules)
}

/// Returns the offsets of a function's instructions.
fn offsets(body: &FunctionBody<'_>) -> wasmparser::Result<Vec<usize>> {
    let operators = body.get_operators_reader()?.into_iter_with_offsets();
    operators.map(|operator| Ok(operator?.1)).collect()
}

/// Runs one line program after the other. That needs none of the other sections, which are ten times as large.
fn read_table(
    dwarf: &Dwarf<Section<'_>>,
    files: &mut Files,
    table: &mut Table,
) -> gimli::Result<()> {
    const ADDRESS_BYTES: u8 = 4;
    let mut offset = DebugLineOffset(0);
    loop {
        let program = dwarf
            .debug_line
            .program(offset, ADDRESS_BYTES, None, None)?;
        let header = program.header();
        offset.0 += header.unit_length() + usize::from(header.format().initial_length_size());
        let mut rows = program.rows();
        while let Some((header, row)) = rows.next_row()? {
            if table.len() == MAX_ROWS {
                table.insert(row.address(), None);
                return Ok(());
            }
            if row.end_sequence() {
                // The next function may begin here, and may have been read already.
                table.entry(row.address()).or_default();
                continue;
            }
            let name = row.file(header).map(|file| file.path_name());
            let name = name.and_then(|name| dwarf.attr_line_string(name).ok());
            let file = name.and_then(|name| number_of(name.slice(), files));
            let number = row.line().and_then(|line| u32::try_from(line.get()).ok());
            let line = file.zip(number).map(|(file, number)| Line { file, number });
            table.insert(row.address(), line);
        }
    }
}

fn number_of(name: &[u8], files: &mut Files) -> Option<u16> {
    let name = String::from_utf8_lossy(&name[name.len().saturating_sub(MAX_FILE_NAME)..]);
    if files.len() < MAX_FILES && !files.contains_key(&*name) {
        files.insert(name.to_string(), files.len() as u16);
    }
    files.get(&*name).copied()
}
