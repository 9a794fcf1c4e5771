//! Implements `coracle:fsm/rows@0.1.0`. Fuel depends only on the arguments and the result.
//!
//! A value that is *part of the semantics* affects replicated results, so it must be the same on all nodes and in all
//! releases. *Fuel* is a deterministic measure of the instructions that a plugin executes.

mod page;

use coracle_contract::rows::{Range, Row};
use wasmtime::Result;
use wasmtime::component::{ComponentType, Lift, Linker};

use super::tables::{
    CALL_FUEL, SCAN_BYTES, SCANNED_ROW_FUEL, WRITTEN_BYTE_FUEL, append_row, put_row,
    readable_table, remove_row, table_name,
};
use crate::fault::GuestError;
use crate::store::{Context, Data, charge};
use page::{Page, PageWriter};

/// Fuel for finding the row of an index entry. Part of the semantics, like the other constants here.
const LOOKUP_FUEL: u64 = 10_000;
const ENCODE_FUEL: u64 = 1_000;
/// Fuel for each byte of a key that is converted from or to a string.
const TEXT_KEY_BYTE_FUEL: u64 = 32;
/// Fuel for each byte of a value that is returned in a string.
const TEXT_VALUE_BYTE_FUEL: u64 = 4;
/// The two lengths and the version of a row count towards the size of a page.
const ROW_HEADER_BYTES: usize = 3 * size_of::<u32>();

#[derive(ComponentType, Lift)]
#[component(record)]
struct Index {
    table: String,
    fields: u32,
}

#[derive(ComponentType, Lift)]
#[component(record)]
struct Selection {
    table: String,
    version: u32,
    index: Option<Index>,
}

struct Scan {
    table: String,
    index: Option<Index>,
    start: Vec<u8>,
    end: Vec<u8>,
    is_reverse: bool,
    limit: u32,
}

pub(super) fn define(linker: &mut Linker<Data>) -> Result<()> {
    let mut instance = linker.instance("coracle:fsm/rows@0.1.0")?;
    instance.func_wrap("get-text", get_text)?;
    instance.func_wrap("set-text", set_text)?;
    instance.func_wrap("scan-json", scan_json)?;
    instance.func_wrap("scan-index", scan_index)?;
    instance.func_wrap("encode-text", encode_text)
}

fn encode_text(mut store: Context<'_>, (text,): (String,)) -> Result<(Vec<u8>,)> {
    charge(
        &mut store,
        ENCODE_FUEL + TEXT_VALUE_BYTE_FUEL * text.len() as u64,
    )?;
    Ok((text.into_bytes(),))
}

fn get_text(
    mut store: Context<'_>,
    (table, key, version): (String, String, u32),
) -> Result<(Option<String>,)> {
    charge(&mut store, CALL_FUEL + name_fuel(&table))?;
    let (table, key) = (table_name(&table), key_bytes(&mut store, key)?);
    let Some(row) = readable_table(store.data_mut(), table)?.get(table, &key)? else {
        return Ok((None,));
    };
    charge(&mut store, TEXT_VALUE_BYTE_FUEL * row.value().len() as u64)?;
    Ok((Some(text_of(&row, version).to_owned()),))
}

fn set_text(
    mut store: Context<'_>,
    (table, key, version, value): (String, String, u32, Option<String>),
) -> Result<()> {
    let value_fuel = WRITTEN_BYTE_FUEL * value.as_ref().map_or(0, String::len) as u64;
    charge(&mut store, CALL_FUEL + name_fuel(&table) + value_fuel)?;
    let (table, key) = (table_name(&table), key_bytes(&mut store, key)?);
    match value {
        Some(value) => put_row(
            store.data_mut(),
            table,
            &key,
            Row::new(version, value.as_bytes()),
        ),
        None => remove_row(store.data_mut(), table, &key).map(drop),
    }
}

fn scan_json(
    mut store: Context<'_>,
    (selection, start, end, is_reverse, limit): (Selection, String, String, bool, u32),
) -> Result<(Page,)> {
    let mut page = PageWriter::new(selection.index.is_some());
    let scan = Scan {
        table: selection.table,
        index: selection.index,
        start: key_bytes(&mut store, start)?,
        end: key_bytes(&mut store, end)?,
        is_reverse,
        limit,
    };
    let is_full = scan.run(&mut store, |entry, key, row| {
        page.push(entry, key, text_of(row, selection.version));
        TEXT_KEY_BYTE_FUEL * entry.len() as u64 + TEXT_VALUE_BYTE_FUEL * row.value().len() as u64
    })?;
    Ok((page.finish(is_full),))
}

fn scan_index(
    mut store: Context<'_>,
    (table, index, start, end, is_reverse, limit): (String, Index, Vec<u8>, Vec<u8>, bool, u32),
) -> Result<(Vec<u8>,)> {
    let scan = Scan {
        table,
        index: Some(index),
        start,
        end,
        is_reverse,
        limit,
    };
    let mut bytes = Vec::new();
    scan.run(&mut store, |entry, _, row| {
        append_row(&mut bytes, entry, row);
        0
    })?;
    Ok((bytes,))
}

impl Scan {
    /// Passes the scanned key, the row's key and the row to `on_row`, which returns the fuel for its own work.
    /// Returns whether the page is full.
    fn run(
        &self,
        store: &mut Context<'_>,
        mut on_row: impl FnMut(&[u8], &[u8], &Row) -> u64,
    ) -> Result<bool> {
        let index_name = self.index.as_ref().map_or("", |index| &index.table);
        let bounds = (self.start.len() + self.end.len()) as u64;
        charge(
            store,
            CALL_FUEL + name_fuel(&self.table) + name_fuel(index_name) + bounds,
        )?;
        let available = store.get_fuel()?;
        let (table, index_name) = (table_name(&self.table), table_name(index_name));
        readable_table(store.data_mut(), index_name)?;
        let rows = readable_table(store.data_mut(), table)?;
        let range = Range {
            start: &self.start,
            end: Some(&self.end[..]).filter(|end| !end.is_empty()),
            is_reverse: self.is_reverse,
        };
        let row_fuel = SCANNED_ROW_FUEL + self.index.as_ref().map_or(0, |_| LOOKUP_FUEL);
        let (mut count, mut bytes, mut fuel, mut is_full) = (0, 0, 0, false);
        let mut visit = |entry: &[u8], key: &[u8], row: &Row| {
            let size = ROW_HEADER_BYTES + entry.len() + row.value().len();
            fuel += row_fuel + size as u64 + on_row(entry, key, row);
            (count, bytes) = (count + 1, bytes + size);
            is_full = count == self.limit || bytes >= SCAN_BYTES;
            // Each lookup may read the disk, so the scan stops as soon as the guest cannot pay.
            !is_full && fuel <= available
        };
        match &self.index {
            _ if self.limit == 0 => {}
            Some(index) => rows.scan_index(table, (index_name, index.fields), range, &mut visit)?,
            None => rows.scan(table, range, &mut |key, row| visit(key, key, row))?,
        }
        charge(store, fuel)?;
        Ok(is_full)
    }
}

/// Returns the fuel for a name of any length, which the engine has copied and may have converted from UTF-16.
fn name_fuel(name: &str) -> u64 {
    WRITTEN_BYTE_FUEL * name.len() as u64
}

/// Decodes a key from Latin-1.
fn key_bytes(store: &mut Context<'_>, key: String) -> Result<Vec<u8>> {
    charge(store, TEXT_KEY_BYTE_FUEL * key.len() as u64)?;
    if key.is_ascii() {
        return Ok(key.into_bytes());
    }
    let bytes = key.chars().map(|character| {
        u8::try_from(character).map_err(|_| {
            GuestError::trap(format!(
                "a key has the character U+{:04X}: pass one character up to U+00FF for each byte",
                u32::from(character)
            ))
        })
    });
    Ok(bytes.collect::<Result<_, _>>()?)
}

/// Returns an empty string if the guest must read the row as bytes.
fn text_of(row: &Row, version: u32) -> &str {
    match row.version() == version {
        true => str::from_utf8(row.value()).unwrap_or_default(),
        false => "",
    }
}
