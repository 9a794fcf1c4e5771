//! Converts one stored row to this plugin's layout. The host calls this for each row during an upgrade.

use super::declared::Declared;
use super::fields::Typed;
use super::index::{IndexEntry, IndexedRow};
use crate::methods::sized;
use crate::store::HAS_WRITTEN;

pub(crate) const METHOD: &str = "coracle_convert";

const DROPS_UNKNOWN_FIELDS: u8 = 1;
const HAS_FORMER_KEY: u8 = 2;

/// The host's request to convert a row that an earlier plugin stored.
pub struct Request<'a> {
    pub(crate) drops_unknown_fields: bool,
    pub(crate) has_former_key: bool,
    /// The table's `#[version]` at the time the row was written.
    pub(crate) version: u32,
    pub(crate) table: &'a [u8],
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
}

pub(crate) struct Converted {
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
    /// An entry for each declared index.
    pub(crate) entries: Vec<IndexEntry>,
}

impl<'a> Request<'a> {
    /// Reads the bytes that follow the method's name and the space.
    pub(super) fn parse(mut rest: &'a [u8]) -> Option<Self> {
        let number =
            |rest: &mut &[u8]| Some(u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?));
        let flags = *rest.split_off_first()?;
        let version = number(&mut rest)?;
        let mut bytes = || {
            let length = number(&mut rest)? as usize;
            rest.split_off(..length)
        };
        let request = Self {
            drops_unknown_fields: flags & DROPS_UNKNOWN_FIELDS != 0,
            has_former_key: flags & HAS_FORMER_KEY != 0,
            version,
            table: bytes()?,
            key: bytes()?,
            value: bytes()?,
        };
        rest.is_empty().then_some(request)
    }

    pub(crate) fn convert(
        &self,
        table: &dyn Typed,
        declared: &Declared,
    ) -> Result<Converted, String> {
        let key = table.convert_key(declared, self)?;
        if key != self.key && !self.has_former_key {
            return Err(format!(
                "the new key type writes this key as {}: move the row to that key first",
                super::key::display(&key)
            ));
        }
        HAS_WRITTEN.set(false);
        let value = table.convert_value(self).map_err(|why| why.to_string())?;
        if HAS_WRITTEN.get() {
            return Err(
                "the migration has written to the store: do that in `on_start` instead".into(),
            );
        }
        let mut entries = Vec::new();
        if !declared.indexes.is_empty() {
            let row = IndexedRow::new(table, &value, &declared.indexes)?;
            for index in &declared.indexes {
                entries.push(index.entry(&key, &row)?);
            }
        }
        Ok(Converted {
            key,
            value,
            entries,
        })
    }
}

impl Converted {
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let entries = self.entries.iter().map(|entry| &entry.key);
        for part in [&self.key, &self.value].into_iter().chain(entries) {
            sized(out, |out| out.extend_from_slice(part));
        }
    }
}
