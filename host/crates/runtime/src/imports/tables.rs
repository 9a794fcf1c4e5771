//! Implements `coracle:fsm/store@0.1.0`. Fuel depends only on the arguments and the result.
//!
//! A value that is *part of the semantics* affects replicated results, so it must be the same on all nodes and in all
//! releases. *Fuel* is a deterministic measure of the instructions that a plugin executes.

use coracle_contract::rows::{ALL_DATA, MAX_NAME_BYTES, Range, Row, Rows, RowsError, is_internal};
use wasmtime::Result;
use wasmtime::component::{Linker, WasmList};

use crate::fault::GuestError;
use crate::store::{Context, Data, charge};

/// Fuel of a call. Part of the semantics, like the next three.
pub(super) const CALL_FUEL: u64 = 20_000;
pub(super) const SCANNED_ROW_FUEL: u64 = 500;
pub(super) const WRITTEN_BYTE_FUEL: u64 = 16;

/// The answer to a scan ends with the row that brings it to this size.
pub(super) const SCAN_BYTES: usize = 1 << 20;

type List = WasmList<u8>;

pub(super) fn define(linker: &mut Linker<Data>) -> Result<()> {
    let mut instance = linker.instance("coracle:fsm/store@0.1.0")?;
    instance.func_wrap("get", get)?;
    instance.func_wrap("put", put)?;
    instance.func_wrap("remove", remove)?;
    instance.func_wrap("scan", scan)?;
    instance.func_wrap("count", count)?;
    instance.func_wrap("clear", clear)?;
    instance.func_wrap("tables", tables)
}

fn get(mut store: Context<'_>, (table, key): (List, List)) -> Result<(Vec<u8>,)> {
    let table = charge_call(&mut store, &table, key.len() as u64)?;
    let key = key.as_le_slice(&store).to_vec();
    let row = readable_table(store.data_mut(), &table)?.get(&table, &key)?;
    charge_result(
        &mut store,
        row.map_or_else(Vec::new, |row| row.as_bytes().to_vec()),
        0,
    )
}

fn put(
    mut store: Context<'_>,
    (table, key, version, value): (List, List, u32, List),
) -> Result<()> {
    let bytes = key.len() as u64 + value.len() as u64;
    let table = charge_call(&mut store, &table, WRITTEN_BYTE_FUEL * bytes)?;
    let key = key.as_le_slice(&store).to_vec();
    let row = Row::new(version, value.as_le_slice(&store));
    put_row(store.data_mut(), &table, &key, row)
}

pub(super) fn put_row(data: &mut Data, table: &str, key: &[u8], row: Row) -> Result<()> {
    let limit = data.limits.store_bytes;
    match writable_rows(data)?.put(table, key, row, limit) {
        Ok(()) => Ok(data.count_rows()?),
        Err(RowsError::Store(error)) => Err(error.into()),
        Err(error @ RowsError::Full { .. }) => Err(error.into()),
        Err(error) => Err(GuestError::trap(error.to_string()).into()),
    }
}

fn remove(mut store: Context<'_>, (table, key): (List, List)) -> Result<(bool,)> {
    let table = charge_call(&mut store, &table, WRITTEN_BYTE_FUEL * key.len() as u64)?;
    let key = key.as_le_slice(&store).to_vec();
    Ok((remove_row(store.data_mut(), &table, &key)?,))
}

pub(super) fn remove_row(data: &mut Data, table: &str, key: &[u8]) -> Result<bool> {
    let existed = writable_rows(data)?.remove(table, key)?;
    data.count_rows()?;
    Ok(existed)
}

fn scan(
    mut store: Context<'_>,
    (table, start, end, is_reverse, max_rows): (List, List, List, bool, u32),
) -> Result<(Vec<u8>,)> {
    let table = charge_call(&mut store, &table, start.len() as u64 + end.len() as u64)?;
    let [start, end] = [start, end].map(|bound| bound.as_le_slice(&store).to_vec());
    let range = Range {
        start: &start,
        end: Some(&end[..]).filter(|end| !end.is_empty()),
        is_reverse,
    };
    let (rows, mut bytes, mut count) = (readable_table(store.data_mut(), &table)?, Vec::new(), 0);
    if max_rows > 0 {
        rows.scan(&table, range, &mut |key, row| {
            append_row(&mut bytes, key, row);
            count += 1;
            count < max_rows && bytes.len() < SCAN_BYTES
        })?;
    }
    charge_result(&mut store, bytes, count.into())
}

fn count(mut store: Context<'_>, (table,): (List,)) -> Result<(u64,)> {
    let table = charge_call(&mut store, &table, 0)?;
    Ok((readable_table(store.data_mut(), &table)?.count(&table),))
}

fn clear(mut store: Context<'_>, (table,): (List,)) -> Result<()> {
    let table = charge_call(&mut store, &table, 0)?;
    writable_rows(store.data_mut())?.clear(&table);
    Ok(store.data_mut().count_rows()?)
}

fn tables(mut store: Context<'_>, (): ()) -> Result<(Vec<u8>,)> {
    charge(&mut store, CALL_FUEL)?;
    let (summary, mut bytes) = (
        readable_table(store.data_mut(), ALL_DATA)?
            .summary()
            .unwrap_or_default(),
        Vec::new(),
    );
    for table in &summary.tables {
        append(&mut bytes, table.name.as_bytes());
        bytes.extend((table.versions.len() as u32).to_le_bytes());
        for (version, rows) in &table.versions {
            bytes.extend(version.to_le_bytes());
            bytes.extend(rows.to_le_bytes());
        }
    }
    charge_result(&mut store, bytes, summary.tables.len() as u64)
}

/// Charges for a call and returns its table's name. An invalid name becomes empty, which matches no table.
fn charge_call(store: &mut Context<'_>, table: &List, fuel: u64) -> Result<String> {
    charge(store, CALL_FUEL + fuel)?;
    let name = Some(table.as_le_slice(&*store)).filter(|name| name.len() <= MAX_NAME_BYTES);
    let name = name.and_then(|name| str::from_utf8(name).ok());
    Ok(table_name(name.unwrap_or_default()).to_owned())
}

/// Replaces a name that a guest may not use with the empty name.
pub(super) fn table_name(name: &str) -> &str {
    match name.len() > MAX_NAME_BYTES || is_internal(name) {
        true => "",
        false => name,
    }
}

fn charge_result(store: &mut Context<'_>, bytes: Vec<u8>, rows: u64) -> Result<(Vec<u8>,)> {
    charge(store, bytes.len() as u64 + rows * SCANNED_ROW_FUEL)?;
    Ok((bytes,))
}

pub(super) fn append_row(out: &mut Vec<u8>, key: &[u8], row: &Row) {
    append(out, key);
    out.extend(row.version().to_le_bytes());
    append(out, row.value());
}

fn append(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend((bytes.len() as u32).to_le_bytes());
    out.extend(bytes);
}

fn readable_rows(data: &mut Data) -> Result<&mut Rows, GuestError> {
    let tables = data.tables.as_mut().map(|tables| &mut tables.rows);
    tables.ok_or_else(|| {
        GuestError::trap(
            "only a machine with methods has tables, and not before `init` or `restore`",
        )
    })
}

pub(super) fn readable_table<'a>(
    data: &'a mut Data,
    table: &str,
) -> Result<&'a mut Rows, GuestError> {
    let rows = readable_rows(data)?;
    rows.note_read(table);
    match rows.is_unavailable(table) {
        true => Err(GuestError::trap(format!(
            "a migration cannot read `{table}`, because the same upgrade rebuilds it: split the change into two upgrades"
        ))),
        false => Ok(rows),
    }
}

fn writable_rows(data: &mut Data) -> Result<&mut Rows, GuestError> {
    match data
        .tables
        .as_ref()
        .is_some_and(|tables| !tables.is_writable)
    {
        true => Err(GuestError::trap(
            "a query or a snapshot cannot change a table: use a command",
        )),
        false => readable_rows(data),
    }
}
