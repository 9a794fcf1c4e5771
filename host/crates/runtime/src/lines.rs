//! The files and lines of a plugin's source, for the stack that its author sees when it traps.
//!
//! Toolchains write them as DWARF, by places in the code that they made. The engine names places in the code with
//! the depth counter. The process that compiles reads the one and makes a plain table for the other, so that a node
//! never reads DWARF.

use std::collections::BTreeMap;

use gimli::{DebugLine, DebugLineOffset, DebugLineStr, Dwarf, EndianSlice, LittleEndian};
use serde::{Deserialize, Serialize};
use wasmparser::{FunctionBody, Parser, Payload};

use crate::depth::prologue_len;

/// Most rows that are read of one module. Code beyond them has no lines.
const MAX_ROWS: usize = 1 << 19;

/// Most files that are named.
const MAX_FILES: usize = 1 << 12;

/// Bytes at the end of a file's name that are kept.
const MAX_FILE_NAME: usize = 120;

/// Which line each instruction of a component comes from.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Lines {
    files: Vec<String>,
    /// Sorted by the offset in the component from which on each holds.
    rows: Vec<(u32, Option<Line>)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Line {
    file: u16,
    number: u32,
}

/// Lines by the offset in a module's code section from which on each holds.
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
    /// The lines of a valid component, for the code that the depth counter has made of it.
    pub(crate) fn read(original: &[u8], instrumented: &[u8]) -> wasmparser::Result<Self> {
        let (mut lines, mut files) = (Self::default(), Files::new());
        for (old, new) in modules(original)?.iter().zip(modules(instrumented)?) {
            let mut table = Table::new();
            // The section ends in an error, and one that is damaged is no reason to refuse a plugin.
            let _end = read_table(&old.dwarf, &mut files, &mut table);
            if table.is_empty() {
                continue;
            }
            for (body, changed) in old.bodies.iter().zip(&new.bodies) {
                let (before, after) = (offsets(body)?, offsets(changed)?);
                let prologue = prologue_len(after.len().saturating_sub(before.len()));
                for (was, is) in before.iter().zip(after.iter().skip(prologue)) {
                    let row = table.range(..=(was - old.code) as u64).next_back();
                    lines.push(*is, row.and_then(|(_, line)| *line));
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

    /// What a node needs to keep them.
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
            Payload::CustomSection(it) if it.name() == ".debug_line" => {
                module.dwarf.debug_line = DebugLine::new(it.data(), LittleEndian);
            }
            Payload::CustomSection(it) if it.name() == ".debug_line_str" => {
                module.dwarf.debug_line_str = DebugLineStr::new(it.data(), LittleEndian);
            }
            Payload::End(_) => modules.push(std::mem::take(&mut module)),
            _ => {}
        }
    }
    Ok(modules)
}

/// Where the instructions of a function are.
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
