//! The rows of one instance, and the memory that they take.

use std::time::Instant;

use coracle_contract::Fault;
use coracle_contract::rows::Rows;

use crate::budget::{NoMemory, Share};
use crate::exports::Guest;
use crate::flush::Flusher;

#[derive(Debug)]
pub(crate) struct Tables {
    pub(crate) rows: Rows,
    /// Whether the current call may change the rows.
    pub(crate) is_writable: bool,
    share: Share,
    /// The memory reserved in `share`. It excludes `shared`, which another instance has reserved.
    counted: u64,
    shared: u64,
}

impl Tables {
    /// Creates a new instance's tables from `rows`, or returns `None` if the plugin cannot have tables. A query
    /// instance reserves memory only for its own writes.
    pub(crate) fn of(
        guest: &Guest,
        rows: Option<&Rows>,
        is_query_instance: bool,
    ) -> Result<Option<Box<Self>>, Fault> {
        if !guest.imports_store || guest.schema.is_none() {
            let summary = rows.and_then(Rows::summary).unwrap_or_default();
            return summary.visible().next().map_or(Ok(None), |table| {
                let (name, rows) = (&table.name, table.rows());
                let words = format!("it has no tables, and `{name}` has {rows} rows: have the machine clear its tables first");
                Err(Fault::Refused(words.into_bytes()))
            });
        }
        let rows = rows
            .cloned()
            .unwrap_or_else(|| Rows::new(guest.budgets.store.clone()));
        let mut tables = Box::new(Self {
            shared: if is_query_instance {
                rows.memory_bytes()
            } else {
                0
            },
            rows,
            is_writable: false,
            share: guest.budgets.memory.share(),
            counted: 0,
        });
        tables
            .count()
            .map_err(|none| Fault::NoRoom(none.to_string()))?;
        Ok(Some(tables))
    }

    /// Updates the reservation of the node's memory.
    pub(crate) fn count(&mut self) -> Result<(), NoMemory> {
        let bytes = self.rows.memory_bytes().saturating_sub(self.shared);
        match bytes > self.counted {
            true => self.share.grow(bytes - self.counted)?,
            false => self.share.set(bytes),
        }
        self.counted = bytes;
        Ok(())
    }

    /// Returns the rows for an image. Flushes first if due, so that every fork starts from the newest tree.
    pub(crate) fn freeze(&mut self, flusher: &Flusher) -> Result<Rows, Fault> {
        if self.rows.is_flush_due() {
            let flushed = flusher.try_flush(&mut self.rows, Instant::now);
            flushed.map_err(|error| Fault::from(&error))?;
            self.count()
                .map_err(|none| Fault::NoRoom(none.to_string()))?;
        }
        Ok(self.rows.clone())
    }
}
