//! The entries of an index, and how a new index gets them.

use data_encoding::HEXLOWER_PERMISSIVE as HEX;

use super::catalog::{Progress, SDK_WITH_INSTANTS, State};
use super::fields::Typed;
use super::open::Open;
use super::{instant, key};
use crate::store::Row;
use crate::{Environment, Level, Value, state, store};

/// A slice ends after so many rows, or once it has so many bytes.
const MAX_SLICE_ROWS: u32 = 500;
const MAX_SLICE_BYTES: usize = 256 << 10;
/// The rows at the start of a slice that are read twice, to notice a default or migration that draws random numbers.
const REREAD_ROWS: u32 = 8;

#[derive(Clone)]
pub(super) struct Index {
    pub(super) name: String,
    pub(super) fields: Vec<&'static str>,
    pub(super) is_unique: bool,
}

/// What an index has for one row.
#[derive(PartialEq)]
pub(super) struct IndexEntry {
    pub(super) key: Vec<u8>,
    /// The beginning of the key, if no other entry may have it.
    pub(super) claim: Option<Vec<u8>>,
}

pub(super) fn parsed(json: &[u8]) -> Result<Value, String> {
    state::read_row(json).map_err(|it| it.to_string())
}

pub(super) fn holds_time(open: &Open, field: &str) -> bool {
    let shape = &open.declared.row["properties"][field];
    instant::is_instant(shape) || instant::is_instant(&shape["anyOf"][0])
}

impl Index {
    pub(super) fn new(fields: &[&'static str], is_unique: bool) -> Self {
        let fields = Vec::from_iter(fields.iter().map(|it| it.trim_start_matches("r#")));
        Self {
            name: fields.join(","),
            fields,
            is_unique,
        }
    }

    pub(super) fn table(&self, of: &str) -> String {
        [of, ".", &self.name].concat()
    }

    /// Whether the index must have the entry of a stored row.
    pub(super) fn is_filled_to(&self, open: &Open, key: &[u8]) -> bool {
        let Progress { state, after, .. } = open.progress(self);
        state == State::Ready || Some(HEX.encode(key)) <= after
    }

    /// Whether the entry of a row is missing, because the row was read otherwise when the index was filled.
    pub(super) fn misses(&self, open: &Open, key: &[u8], json: &[u8]) -> bool {
        self.is_filled_to(open, key)
            && !parsed(json)
                .and_then(|row| self.entry(open, key, &row))
                .is_ok_and(|it| store::get(&self.table(open.name), &it.key).is_some())
    }

    /// The refusal of a call that meets a row whose entry has other values.
    pub(super) fn wrong_entry(&self, open: &Open, key: &[u8]) -> String {
        let (name, key) = (&self.name, key::shown(key));
        let next = open.declared.version.saturating_add(1);
        format!(
            "the index `{name}` has the row {key} under another value: let its defaults and migration always give the same, and raise the version with `#[version({next}, migrate)]`"
        )
    }

    /// The entry that a stored row has for this plugin.
    pub(super) fn stored_entry(
        &self,
        table: &dyn Typed,
        open: &Open,
        row: &Row,
    ) -> Result<IndexEntry, String> {
        self.entry(open, &row.key, &parsed(&table.renewed(row)?)?)
    }

    /// Encodes the values of the first fields, for an entry or a bound.
    pub(super) fn encode(&self, open: &Open, parts: &[Value]) -> Result<Vec<u8>, String> {
        if open.entry.borrow().indexes[&self.name].sdk != SDK_WITH_INSTANTS {
            return key::encode(parts);
        }
        let mut parts = parts.to_vec();
        for (part, field) in parts.iter_mut().zip(&self.fields) {
            if holds_time(open, field) {
                instant::normalize(part);
            }
        }
        key::encode(&parts)
    }

    pub(super) fn entry(&self, open: &Open, key: &[u8], row: &Value) -> Result<IndexEntry, String> {
        let named = |why| {
            format!(
                "the row {} does not fit the index `{}`: {why}",
                key::shown(key),
                self.name
            )
        };
        let part = |field: &&str| match row.get(field) {
            Some(list @ Value::List(_)) => Err(named(key::unfit(list))),
            part => Ok(part.cloned().unwrap_or_default()),
        };
        let parts: Vec<_> = self.fields.iter().map(part).collect::<Result<_, _>>()?;
        let values = self.encode(open, &parts).map_err(named)?;
        Ok(IndexEntry {
            key: key::limited([&values, key].concat()).map_err(named)?,
            claim: (self.is_unique && !parts.contains(&Value::Null)).then_some(values),
        })
    }

    /// The key of the row that an entry stands for.
    pub(super) fn row_key<'e>(&self, mut entry: &'e [u8]) -> &'e [u8] {
        for _ in &self.fields {
            key::take(&mut entry);
        }
        entry
    }

    pub(super) fn check_unique(&self, table: &str, values: &[u8]) -> Result<(), String> {
        if store::scan(&self.table(table), values, &key::above(values), false, 2).len() < 2 {
            return Ok(());
        }
        let (name, values) = (&self.name, key::shown(values));
        Err(format!(
            "`{name}` is unique, and two rows have {values}: give one of them another value"
        ))
    }
}

/// Fills the next slice. A row that does not fit fails the index.
pub(super) fn fill_slice(table: &dyn Typed, open: &Open, index: &Index, environment: &Environment) {
    let mut progress = open.progress(index).entering(State::Filling);
    match add_entries(table, open, index) {
        Ok(Some(last)) => progress.after = Some(HEX.encode(&last)),
        Ok(None) => progress.state = State::Ready,
        Err(why) => {
            let name = index.table(open.name);
            store::clear(&name);
            environment.log(
                Level::Error,
                format!("the index `{name}` has failed: {why}"),
            );
            (progress.state, progress.reason) = (State::Failed, Some(why));
        }
    }
    open.set_progress(index, progress);
}

/// Answers the last key that is done, if more may follow.
fn add_entries(table: &dyn Typed, open: &Open, index: &Index) -> Result<Option<Vec<u8>>, String> {
    let after = open.progress(index).after.unwrap_or_default();
    let mut start = HEX.decode(after.as_bytes()).unwrap_or_default();
    start.push(0);
    let (name, mut bytes) = (index.table(open.name), 0);
    for (row, done) in store::scan(open.name, &start, &[], false, MAX_SLICE_ROWS)
        .into_iter()
        .zip(1..)
    {
        let json = table.renewed(&row)?;
        let entry = index.entry(open, &row.key, &parsed(&json)?)?;
        if done <= REREAD_ROWS && row.version != open.layout {
            if index.stored_entry(table, open, &row)? != entry {
                let key = key::shown(&row.key);
                return Err(format!(
                    "the row {key} gives another value each time it is read, by a fault of a default or the migration"
                ));
            }
            bytes += json.len();
        }
        store::put(&name, &entry.key, 0, &[]);
        if let Some(values) = entry.claim {
            index.check_unique(open.name, &values)?;
        }
        bytes += row.bytes().max(json.len());
        if done == MAX_SLICE_ROWS || bytes >= MAX_SLICE_BYTES {
            return Ok(Some(row.key));
        }
    }
    Ok(None)
}
