//! Table storage provided by the node.
//!
//! Only this module uses the `store` and `rows` interfaces, so a plugin without tables imports neither.

use std::collections::BTreeMap;

use super::{IndexTarget, Row};
use crate::guest::bindings::coracle::fsm::{rows, store};

#[derive(Debug, Clone)]
pub(crate) struct Store;

impl Store {
    pub(crate) fn current() -> Self {
        Self
    }

    pub(crate) fn get(&self, table: &str, key: &[u8]) -> Option<Row> {
        let mut value = store::get(table.as_bytes(), key);
        let version = number(&mut &value[..])?;
        value.drain(..size_of::<u32>());
        let key = key.to_vec();
        Some(Row {
            key,
            version,
            value,
        })
    }

    pub(super) fn put(&self, table: &str, key: &[u8], version: u32, value: &[u8]) {
        store::put(table.as_bytes(), key, version, value);
    }

    pub(super) fn remove(&self, table: &str, key: &[u8]) -> bool {
        store::remove(table.as_bytes(), key)
    }

    pub(crate) fn scan(
        &self,
        table: &str,
        start: &[u8],
        end: &[u8],
        reverse: bool,
        max_rows: u32,
    ) -> Vec<Row> {
        unpack(&store::scan(
            table.as_bytes(),
            start,
            end,
            reverse,
            max_rows,
        ))
    }

    /// Returns the entries of an index, each with the version and the value of its row.
    pub(crate) fn scan_index(
        &self,
        index: &str,
        target: IndexTarget,
        (start, end): (&[u8], &[u8]),
        reverse: bool,
        max_rows: u32,
    ) -> Vec<Row> {
        let index = rows::Index {
            table: index.to_owned(),
            fields: target.fields as u32,
        };
        unpack(&rows::scan_index(
            target.table,
            &index,
            start,
            end,
            reverse,
            max_rows,
        ))
    }

    pub(crate) fn count(&self, table: &str) -> u64 {
        store::count(table.as_bytes())
    }

    pub(super) fn clear(&self, table: &str) {
        store::clear(table.as_bytes());
    }

    pub(super) fn tables(&self) -> BTreeMap<String, BTreeMap<u32, u64>> {
        let rest = &mut &store::tables()[..];
        let table = || {
            let name = String::from_utf8(sized(rest)?).ok()?;
            let versions = 0..number(rest)?;
            let counts = versions.map(|_| Some((number(rest)?, u64::from_le_bytes(array(rest)?))));
            Some((name, counts.collect::<Option<_>>()?))
        };
        std::iter::from_fn(table).collect()
    }
}

fn unpack(mut page: &[u8]) -> Vec<Row> {
    let rest = &mut page;
    let row = || {
        Some(Row {
            key: sized(rest)?,
            version: number(rest)?,
            value: sized(rest)?,
        })
    };
    std::iter::from_fn(row).collect()
}

fn array<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

fn number(rest: &mut &[u8]) -> Option<u32> {
    array(rest).map(u32::from_le_bytes)
}

fn sized(rest: &mut &[u8]) -> Option<Vec<u8>> {
    let length = number(rest)? as usize;
    rest.split_off(..length).map(<[u8]>::to_vec)
}
