//! Models a machine's rows as a plain map, with the semantics of `NativeKv`.

use std::collections::BTreeMap;

use coracle_contract::rows::{self, Row, RowsSummary};
use coracle_contract::{FailureClass, MachineSpec};
use coracle_driver::task::Outcome;

/// The bytes charged per row in addition to its key and value (`docs/reference/contract-tables.md`).
const ROW_OVERHEAD: usize = 32;

/// The number in each row, by table and key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Rows(BTreeMap<(String, String), u64>);

/// The totals over the rows of all tables.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Totals {
    rows: u64,
    bytes: u64,
    sum: u64,
}

impl Totals {
    pub(super) fn of(summary: &RowsSummary) -> Self {
        let tables = || summary.tables.iter();
        Self {
            rows: tables().map(|table| table.rows()).sum(),
            bytes: summary.bytes(),
            sum: tables().map(|table| table.sum).fold(0, u64::wrapping_add),
        }
    }
}

impl Rows {
    /// Computes the totals. Only the hash of a single row uses production code.
    pub(super) fn totals(&self) -> Totals {
        let hashes = self.0.iter().map(|((table, key), value)| {
            let mut alone = rows::Rows::default();
            let row = Row::new(1, value.to_string().as_bytes());
            let put = alone.put(table, key.as_bytes(), row, u64::MAX);
            put.expect("invariant: callers write small rows");
            alone.sum()
        });
        Totals {
            rows: self.0.len() as u64,
            bytes: self.bytes(),
            sum: hashes.fold(0, u64::wrapping_add),
        }
    }

    /// Writes the row that `init` and `restore` write.
    pub(super) fn stamp(&mut self, spec: &MachineSpec) {
        let stamp = spec.config.iter().find(|(key, _)| key == "stamp");
        if let Some(stamp) = stamp.and_then(|(_, value)| value.parse().ok()) {
            self.0.insert(("meta".into(), "stamp".into()), stamp);
        }
    }

    /// Runs a step on a table and returns its result.
    pub(super) fn step(
        &mut self,
        name: &str,
        (table, rest): (&str, &str),
        limit: u64,
    ) -> Result<String, Outcome> {
        let (first, second) = rest.split_once(' ').unwrap_or((rest, ""));
        let number = |text: &str| text.parse::<u64>().unwrap_or(0);
        let place = |key: &str| (table.to_owned(), key.to_owned());
        let own = self.0.iter().filter(|(place, _)| place.0 == table);
        let texts = own
            .clone()
            .map(|((_, key), value)| format!("{key}={value}"));
        let mut result = String::new();
        match name {
            "list" => result = Vec::from_iter(texts).join(" "),
            "back" => result = Vec::from_iter(texts.rev()).join(" "),
            "count" => {
                let value = self.0.entry(place(first)).or_default();
                *value += number(second);
                result = value.to_string();
            }
            "erase" => result = self.0.remove(&place(first)).is_some().to_string(),
            "fill" => {
                let keys = (0..number(first)).map(|key| format!("{key:03}"));
                self.0.extend(keys.map(|key| (place(&key), 0)));
            }
            "pop" => {
                let gone = own.take(number(first) as usize).map(|row| row.0.clone());
                for place in Vec::from_iter(gone) {
                    self.0.remove(&place);
                }
            }
            _ => self.0.retain(|place, _| place.0 != table),
        }
        match self.bytes() > limit {
            true => Err(Outcome::Failed(FailureClass::Memory)),
            false => Ok(result),
        }
    }

    fn bytes(&self) -> u64 {
        let sizes = self
            .0
            .iter()
            .map(|((_, key), value)| key.len() + value.to_string().len());
        sizes.map(|size| (size + ROW_OVERHEAD) as u64).sum()
    }
}
