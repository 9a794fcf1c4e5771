//! The tables of the machine with methods, which the setting `rows` enables. Each row is a number.
//!
//! | step | what it does |
//! |---|---|
//! | `count TABLE KEY NUMBER` | adds to a row, which begins at 0, and returns the sum |
//! | `erase TABLE KEY` | deletes a row, and returns whether there was one |
//! | `fill TABLE NUMBER` | sets `NUMBER` rows to 0, from the key `000` on |
//! | `pop TABLE NUMBER` | deletes the first `NUMBER` rows |
//! | `clear TABLE` | deletes all |
//! | `list TABLE`, `back TABLE` | returns `KEY=NUMBER` for each row, ascending or descending; `list` is also a query |
//!
//! With the setting `stamp=NUMBER`, `init` and `restore` write that into the row `stamp` of the table `meta`. With
//! `restores`, each `restore` adds 1 to the row of that name there.

use coracle_contract::rows::{Range, Row, Rows, RowsError, StoreError};
use coracle_contract::{FailureClass, Fault};

use super::NativeKv;

const META: &str = "meta";

impl NativeKv {
    /// Takes over the rows of a state or an image.
    pub(super) fn take_rows(&mut self, rows: Option<&Rows>) -> Result<(), Fault> {
        match (&mut self.rows, rows) {
            (Some(own), Some(rows)) => own.clone_from(rows),
            (None, Some(rows)) if !rows.is_empty() => {
                return Err(Fault::Refused(b"it has no tables".to_vec()));
            }
            _ => {}
        }
        Ok(())
    }

    /// Writes the rows that `init` and `restore` create.
    pub(super) fn write_first_rows(&mut self, is_restored: bool) -> Result<(), Fault> {
        if let Some(stamp) = self
            .settings
            .get("stamp")
            .map(|text| number(text.as_bytes()))
        {
            self.on_rows(|rows, limit| set(rows, (META, "stamp"), stamp, limit))?;
        }
        if is_restored && self.settings.contains_key("restores") {
            self.on_rows(|rows, limit| count(rows, (META, "restores"), 1, limit))?;
        }
        Ok(())
    }

    /// Returns the rows for an image, which are flushed first if that is due.
    pub(super) fn frozen_rows(&mut self) -> Result<Option<Rows>, Fault> {
        if let Some(rows) = self.rows.as_mut().filter(|rows| rows.is_flush_due()) {
            rows.flush().map_err(|error| Fault::from(&error))?;
        }
        Ok(self.rows.clone())
    }

    pub(super) fn step_on_rows(&mut self, name: &str, rest: &str) -> Result<String, Fault> {
        self.on_rows(|rows, limit| step(rows, name, rest, limit))
    }

    pub(super) fn on_rows<T>(
        &mut self,
        work: impl FnOnce(&mut Rows, u64) -> Result<T, RowsError>,
    ) -> Result<T, Fault> {
        let limit = self.limits.store_bytes;
        match self.rows.as_mut().map(|rows| work(rows, limit)) {
            Some(Ok(done)) => Ok(done),
            Some(Err(RowsError::Store(error))) => Err(Fault::from(&error)),
            Some(Err(RowsError::Full { .. })) => Err(self.fail(FailureClass::Memory)),
            Some(Err(_)) | None => Err(self.fail(FailureClass::Trap)),
        }
    }
}

fn step(rows: &mut Rows, name: &str, rest: &str, limit: u64) -> Result<String, RowsError> {
    let mut words = rest.split(' ');
    let [table, second, third] = [(); 3].map(|()| words.next().unwrap_or_default());
    let [many, more] = [second, third].map(|text| number(text.as_bytes()));
    match name {
        "count" => return Ok(count(rows, (table, second), more, limit)?.to_string()),
        "erase" => return Ok(rows.remove(table, second.as_bytes())?.to_string()),
        "fill" => {
            (0..many).try_for_each(|key| set(rows, (table, &format!("{key:03}")), 0, limit))?
        }
        "pop" => {
            for (key, _) in first(rows, table, many, false)? {
                rows.remove(table, key.as_bytes())?;
            }
        }
        "clear" => rows.clear(table),
        _ => {
            let all = first(rows, table, u64::MAX, name == "back")?;
            let all = all.iter().map(|(key, value)| format!("{key}={value}"));
            return Ok(Vec::from_iter(all).join(" "));
        }
    }
    Ok(String::new())
}

fn first(
    rows: &mut Rows,
    table: &str,
    most: u64,
    is_reverse: bool,
) -> Result<Vec<(String, u64)>, StoreError> {
    let range = Range {
        is_reverse,
        ..Range::default()
    };
    let mut found = Vec::new();
    rows.scan(table, range, &mut |key, row| {
        let is_wanted = (found.len() as u64) < most;
        if is_wanted {
            found.push((
                String::from_utf8_lossy(key).into_owned(),
                number(row.value()),
            ));
        }
        is_wanted
    })?;
    Ok(found)
}

fn count(
    rows: &mut Rows,
    (table, key): (&str, &str),
    more: u64,
    limit: u64,
) -> Result<u64, RowsError> {
    let old = rows.get(table, key.as_bytes())?;
    let sum = old.map_or(0, |row| number(row.value())) + more;
    set(rows, (table, key), sum, limit).map(|()| sum)
}

fn set(
    rows: &mut Rows,
    (table, key): (&str, &str),
    value: u64,
    limit: u64,
) -> Result<(), RowsError> {
    let row = Row::new(1, value.to_string().as_bytes());
    rows.put(table, key.as_bytes(), row, limit)
}

fn number(digits: &[u8]) -> u64 {
    String::from_utf8_lossy(digits).parse().unwrap_or(0)
}
