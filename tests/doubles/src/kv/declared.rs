//! Two declared tables, which the machine with methods and rows has with the setting `declared`. The plugin's digest
//! selects their [`Variant`].
//!
//! | step | what it does |
//! |---|---|
//! | `insert TABLE KEY NUMBER` | adds or replaces a row, unless a unique index has the number |
//! | `delete TABLE KEY` | deletes a row |
//! | `swap TABLE KEY KEY` | exchanges the values of two rows, if both exist |
//! | `truncate TABLE` | deletes all rows |
//!
//! A value is a number of five digits, and in some variants a token of nine digits.

use bytes::Bytes;
use coracle_contract::catalog::CATALOG;
use coracle_contract::migration::CONVERT;
use coracle_contract::rows::{Range, Row, Rows, RowsError, StoreError};
use coracle_contract::{Digest, Ending, Environment, FILL_INDEXES, Fault};
use sha2::{Digest as _, Sha256};

use super::NativeKv;

pub const TABLES: [&str; 2] = ["left", "right"];
pub const NUMBER_DIGITS: usize = 5;
/// The migration to version 2 adds this to each number.
pub const MIGRATION_OFFSET: u64 = 1;
/// The migration refuses a row with this number.
pub const BAD_NUMBER: u64 = 13;
/// The token of a row that a command inserts. A converted row gets a random token.
pub const INSERTED_TOKEN: &str = "000000000";

/// The schema of both tables.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Variant {
    /// There is an index on the number.
    pub has_index: bool,
    /// That index is unique.
    pub is_unique: bool,
    /// Rows have a field with a random default.
    pub has_token: bool,
    /// Rows have version 2 instead of 1.
    pub is_migrated: bool,
    /// Keys have a new encoding, in lower case, so that two former keys can collide.
    pub folds_keys: bool,
    /// The plugin manages the catalog itself, like an SDK of release 0.3.0. The previous three fields must be false.
    pub is_legacy: bool,
}

impl Variant {
    pub fn plugin(self) -> Digest {
        let flags = [
            self.has_index,
            self.is_unique,
            self.has_token,
            self.is_migrated,
            self.folds_keys,
            self.is_legacy,
        ];
        let mut digest = [u8::MAX; 32];
        digest[..flags.len()].copy_from_slice(&flags.map(u8::from));
        Digest(digest)
    }

    pub fn of(plugin: Digest) -> Self {
        let [
            has_index,
            is_unique,
            has_token,
            is_migrated,
            folds_keys,
            is_legacy,
            ..,
        ] = plugin.0.map(|flag| flag == 1);
        Self {
            has_index,
            is_unique,
            has_token,
            is_migrated,
            folds_keys,
            is_legacy,
        }
    }

    pub(super) fn schema(self) -> String {
        let swap = r#"{"name":"swap","kind":"command"}"#;
        if self.is_legacy {
            return format!(r#"{{"methods":[{swap},{{"name":"{FILL_INDEXES}","kind":"timer"}}]}}"#);
        }
        let (version, row) = (1 + u8::from(self.is_migrated), self.row_type());
        let key = if self.folds_keys { "instant" } else { "string" };
        let index = format!(
            r#"{{"name":"number","unique":{},"encoding":"kv"}}"#,
            self.is_unique
        );
        let index = if self.has_index { &index } else { "" };
        let [left, right] = TABLES.map(|name| format!(
            r#"{{"name":"{name}","key":["{key}"],"former_key":["string"],"version":{version},"migrates":true,
                "type":{row},"indexes":[{index}]}}"#
        ));
        format!(
            r#"{{"methods":[{swap},{{"name":"{CONVERT}","kind":"table_conversion"}}],
                "tables":{{"sdk":"kv","declared":[{left},{right}]}}}}"#
        )
    }

    fn row_type(self) -> String {
        let token = if self.has_token { r#","token":{}"# } else { "" };
        format!(r#"{{"type":"object","properties":{{"number":{{}}{token}}}}}"#)
    }

    /// Answers the host's request to convert a row.
    pub(super) fn convert(self, request: &[u8], environment: &Environment, stream: u32) -> Ending {
        let (flags, version, mut rest) = (request[0], request[1], &request[5..]);
        let [_table, key, value] = [(); 3].map(|()| {
            let part;
            (part, rest) = rest[4..].split_at(rest[0].into());
            String::from_utf8_lossy(part).into_owned()
        });
        let key = if flags & 2 == 0 {
            key
        } else {
            key.to_lowercase()
        };
        let (number, token) = value.split_at(NUMBER_DIGITS);
        let number = match number.parse().expect("invariant: a row starts with digits") {
            number if version == 2 || !self.is_migrated => number,
            BAD_NUMBER => return Ending::Refused("the number cannot be migrated".into()),
            number => number + MIGRATION_OFFSET,
        };
        let token = match (token, self.has_token) {
            ("", true) => {
                let random = Sha256::new()
                    .chain_update(environment.seed)
                    .chain_update(stream.to_le_bytes())
                    .finalize();
                random[..INSERTED_TOKEN.len()]
                    .iter()
                    .map(|byte| char::from(b'0' + byte % 10))
                    .collect()
            }
            ("", false) | (_, true) => token.to_owned(),
            _ if flags & 1 != 0 || (version == 1 && self.is_migrated) => String::new(),
            _ => return Ending::Refused("the token would be lost".into()),
        };
        let value = format!("{number:0NUMBER_DIGITS$}{token}");
        let entry = self.has_index.then(|| index_entry(&key, &value));
        let parts = [key, value].into_iter().chain(entry);
        Ending::Ok(
            parts
                .flat_map(|part| [&(part.len() as u32).to_le_bytes(), part.as_bytes()].concat())
                .collect(),
        )
    }
}

/// Encodes a text as a part of a key.
pub fn key_part(text: &str) -> String {
    format!("\x07{text}\0\x01")
}

pub fn index_entry(key: &str, value: &str) -> String {
    key_part(&value[..NUMBER_DIGITS]) + key
}

/// The keys and values of a table or an index.
///
/// # Errors
/// If the store fails.
pub fn all_rows(rows: &mut Rows, table: &str) -> Result<Vec<(String, String)>, StoreError> {
    let mut found = Vec::new();
    rows.scan(table, Range::default(), &mut |key, row| {
        found.push(
            [key, row.value()]
                .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
                .into(),
        );
        true
    })?;
    Ok(found)
}

impl NativeKv {
    pub(super) fn step_on_declared(&mut self, name: &str, rest: &str) -> Result<Ending, Fault> {
        let mut words = rest.split(' ');
        let [table, first, second] = [(); 3].map(|()| words.next().unwrap_or_default());
        let is_accepted = match name {
            FILL_INDEXES => self.on_tables(&TABLES, |table| table.fill().map(|()| true))?,
            _ => self.on_tables(&[table], |table| table.step(name, &key_part(first), second))?,
        };
        Ok(match is_accepted {
            true => Ending::Ok(Bytes::new()),
            false => Ending::Refused("duplicate".into()),
        })
    }

    /// The part of `init` and `restore` that the host does for any plugin that declares its tables.
    pub(super) fn open_legacy_tables(&mut self) -> Result<(), Fault> {
        let is_legacy = self.variant.is_some_and(|variant| variant.is_legacy);
        match !is_legacy || self.on_tables(&TABLES, |table| table.open())? {
            true => Ok(()),
            false => Err(Fault::Refused(b"the rows have an unknown layout".into())),
        }
    }

    /// Returns whether the work returns true for all these tables.
    fn on_tables(
        &mut self,
        names: &[&str],
        work: impl Fn(&mut Table<'_>) -> Result<bool, RowsError>,
    ) -> Result<bool, Fault> {
        let variant = self.variant.unwrap_or_default();
        self.on_rows(|rows, limit| {
            names.iter().try_fold(true, |all, name| {
                let index = format!("{name}.number");
                Ok(all
                    && work(&mut Table {
                        variant,
                        rows,
                        limit,
                        name,
                        index,
                    })?)
            })
        })
    }
}

struct Table<'a> {
    variant: Variant,
    rows: &'a mut Rows,
    limit: u64,
    name: &'a str,
    index: String,
}

impl Table<'_> {
    /// Returns false for a duplicate.
    fn step(&mut self, name: &str, key: &str, argument: &str) -> Result<bool, RowsError> {
        match name {
            "insert" => {
                let token = if self.variant.has_token {
                    INSERTED_TOKEN
                } else {
                    ""
                };
                self.write(key, Some(&format!("{argument:0>NUMBER_DIGITS$}{token}")))?;
                return Ok(!self.has_duplicate()?);
            }
            "delete" => self.write(key, None)?,
            "swap" => {
                let other = key_part(argument);
                if let Some((first, second)) = self
                    .read(self.name, key)?
                    .zip(self.read(self.name, &other)?)
                {
                    self.write(key, Some(&second))?;
                    self.write(&other, Some(&first))?;
                }
            }
            _ => {
                self.rows.clear(self.name);
                self.rows.clear(&self.index);
            }
        }
        Ok(true)
    }

    fn read(&mut self, table: &str, key: &str) -> Result<Option<String>, StoreError> {
        let row = self.rows.get(table, key.as_bytes())?;
        Ok(row.map(|row| String::from_utf8_lossy(row.value()).into_owned()))
    }

    fn write(&mut self, key: &str, value: Option<&str>) -> Result<(), RowsError> {
        if let Some(old) = self.read(self.name, key)? {
            self.rows
                .remove(&self.index, index_entry(key, &old).as_bytes())?;
        }
        let Some(value) = value else {
            return Ok(self.rows.remove(self.name, key.as_bytes()).map(drop)?);
        };
        let row = Row::new(self.layout()?, value.as_bytes());
        self.rows.put(self.name, key.as_bytes(), row, self.limit)?;
        self.add_entry(key, value)
    }

    fn add_entry(&mut self, key: &str, value: &str) -> Result<(), RowsError> {
        match self.variant.has_index {
            true => self.rows.put(
                &self.index,
                index_entry(key, value).as_bytes(),
                Row::new(0, &[]),
                self.limit,
            ),
            false => Ok(()),
        }
    }

    fn has_duplicate(&mut self) -> Result<bool, StoreError> {
        let entries = all_rows(self.rows, &self.index)?;
        let is_same =
            |pair: &[(String, String)]| pair[0].0[..=NUMBER_DIGITS] == pair[1].0[..=NUMBER_DIGITS];
        Ok(self.variant.is_unique && entries.windows(2).any(is_same))
    }

    fn catalog_entry(&mut self) -> Result<String, StoreError> {
        Ok(self.read(CATALOG, self.name)?.unwrap_or_default())
    }

    /// Returns the number of the only layout in the catalog.
    fn layout(&mut self) -> Result<u32, StoreError> {
        let entry = self.catalog_entry()?;
        let mut words = entry.split('"').skip_while(|word| *word != "layouts");
        Ok(words
            .nth(2)
            .and_then(|number| number.parse().ok())
            .unwrap_or(1))
    }

    fn legacy_entry(&mut self, state: &str) -> Result<String, StoreError> {
        let (layout, row, unique) = (
            self.layout()?,
            self.variant.row_type(),
            self.variant.is_unique,
        );
        let index =
            format!(r#""number":{{"unique":{unique},"version":1,"sdk":"kv","state":"{state}"}}"#);
        let index = if self.variant.has_index { &index } else { "" };
        Ok(format!(
            r#"{{"key":["string"],"layouts":{{"{layout}":{{"version":1,"type":{row}}}}},"indexes":{{{index}}}}}"#
        ))
    }

    fn set_state(&mut self, state: &str) -> Result<(), RowsError> {
        let row = Row::new(0, self.legacy_entry(state)?.as_bytes());
        self.rows
            .put(CATALOG, self.name.as_bytes(), row, self.limit)
    }

    /// Returns false if a legacy plugin cannot read the rows.
    fn open(&mut self) -> Result<bool, RowsError> {
        let (entry, is_empty) = (self.catalog_entry()?, self.rows.count(self.name) == 0);
        if entry != self.legacy_entry("ready")? {
            self.rows.clear(&self.index);
            self.set_state(if is_empty { "ready" } else { "filling" })?;
        }
        Ok(is_empty
            || !["token", "instant", r#""version":2"#]
                .iter()
                .any(|word| entry.contains(word)))
    }

    /// Adds the next row to an index that is being filled.
    fn fill(&mut self) -> Result<(), RowsError> {
        if self.catalog_entry()? == self.legacy_entry("ready")? {
            return Ok(());
        }
        match all_rows(self.rows, self.name)?.get(self.rows.count(&self.index) as usize) {
            Some((key, value)) => self.add_entry(key, value),
            None if self.has_duplicate()? => self.set_state("failed"),
            None => self.set_state("ready"),
        }
    }
}
