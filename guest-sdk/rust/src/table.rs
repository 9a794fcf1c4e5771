//! Typed tables, whose rows the host stores on disk (docs/authors/tables-rust.md).

pub(crate) mod catalog; // what the host stores about a table
pub(crate) mod convert; // converts a row for the host
mod decimal; // decimals as sortable strings
pub(crate) mod declared; // the declaration of a table
pub(crate) mod defaults; // the defaults of a row type
pub(crate) mod fields; // the tables of a machine
mod index; // entries of indexes
mod index_probe; // indexed fields whose types serde hides
mod index_source; // aliases and defaults of indexed fields
pub(crate) mod instant; // times as sortable strings
pub(crate) mod key; // keys as ordered bytes
pub(crate) mod open; // a table without its types
pub(crate) mod scan; // ranges of rows
mod spellings; // equal decimals in keys
mod time_text; // times in custom formats
pub(crate) mod unwritten; // names that a row type only reads
mod years; // the order of far dates in keys

use std::borrow::Borrow;
use std::cell::{OnceCell, RefCell};
use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;

use serde::de::{DeserializeOwned, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use scan::Scan;

use crate::json::{Dialect, MISPLACED_TABLE, Reader, TABLE, Writer};
use crate::methods::Shape;
use crate::methods::shape::table_shape;
use crate::store::Row;
use crate::{Error, state};
use convert::Request;
use declared::{Attributes, Declared};
use defaults::RoundTrip;
use fields::{Field, Typed};
use index_probe::Reread;
use open::{Open, PreviousRow, unreadable};

/// An ordered map stored on disk. A table must be a field of the struct in [`methods!`](crate::methods!).
///
/// A key is a string, an integer, a `bool`, a `Vec<u8>`, a time, a type that serde writes as one of these (such as a
/// UUID, a date or an enum without data), or a tuple of them. The field accepts the attributes `#[index(a, b)]`,
/// `#[unique(a, b)]` and `#[version(2, migrate)]`.
///
/// If a key or row is too long, or a unique index has a duplicate, the call is refused when the method returns. Reading
/// a row that cannot be deserialized panics, but [`insert`](Self::insert) and [`delete`](Self::delete) still work on
/// it.
pub struct Table<K, V> {
    version: u32,
    migrate: Option<Migration<V>>,
    indexes: Vec<(Vec<&'static str>, bool)>,
    debug: fn(&V) -> Option<&dyn fmt::Debug>,
    open: OnceCell<Open>,
    /// The row most recently borrowed mutably. The next table operation writes it back, so at most one row is pending.
    borrowed: RefCell<Option<BorrowedRow<V>>>,
    /// The entries to import, if this field was a map in the saved state.
    moved: RefCell<Vec<(K, V)>>,
}

type Migration<V> = fn(u32, OldRow<'_>) -> Result<V, Error>;

struct BorrowedRow<V> {
    /// The encoded key, or `None` if encoding failed, in which case the command will be refused.
    key: Option<Vec<u8>>,
    /// The previous JSON of the row, if it was read.
    before: Option<PreviousRow>,
    row: V,
}

impl<K: Serialize + DeserializeOwned, V: Serialize + DeserializeOwned> Table<K, V> {
    /// Returns the row with the given key, for reading.
    pub fn get<Q: Serialize + ?Sized>(&self, key: &Q) -> Option<Ref<'_, V>>
    where
        K: Borrow<Q>,
    {
        let row = self.flushed().find(&key)?;
        Some(Ref(or_panic(self.decode(&row)), PhantomData))
    }

    /// Returns a mutable reference to the row with the given key. The row is written back only if it changes.
    pub fn get_mut<Q: Serialize + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let key = self.open().declared.keys.encode(&key).ok()?;
        if self
            .borrowed
            .get_mut()
            .as_ref()
            .and_then(|pending| pending.key.as_ref())
            == Some(&key)
        {
            return self
                .borrowed
                .get_mut()
                .as_mut()
                .map(|pending| &mut pending.row);
        }
        let stored = self.flushed().find_encoded(key)?;
        Some(self.borrow_row(stored))
    }

    /// Returns the row with the given key, first inserting the result of `make` if the row does not exist.
    pub fn get_or_insert_with(&mut self, key: K, make: impl FnOnce() -> V) -> &mut V {
        match self.flushed().find(&key) {
            Some(stored) => self.borrow_row(stored),
            None => self.insert(key, make()),
        }
    }

    /// Returns whether a row with the given key exists.
    pub fn contains_key<Q: Serialize + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.flushed().find(&key).is_some()
    }

    /// Adds or replaces a row, and returns a mutable reference to the new row.
    pub fn insert(&mut self, key: K, row: V) -> &mut V {
        let borrowed = self.replacement(&key, row);
        &mut self.borrowed.get_mut().insert(borrowed).row
    }

    /// Deletes a row, and returns it if it existed.
    pub fn remove<Q: Serialize + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let stored = self.flushed().find(&key)?;
        self.borrow_row(stored);
        self.remove_borrowed()
    }

    /// Deletes a row, even if its type cannot read it. Returns whether the row existed.
    pub fn delete<Q: Serialize + ?Sized>(&mut self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        let Some(stored) = self.flushed().find(&key) else {
            return false;
        };
        let key = stored.key.clone();
        self.open()
            .write(self, &key, Some(&self.before(stored)), None);
        true
    }

    /// Returns the number of rows.
    pub fn len(&self) -> u64 {
        self.flushed().count()
    }

    /// Returns whether the table has no rows.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Deletes all rows, in constant time.
    pub fn clear(&mut self) {
        self.borrowed.take();
        self.open().clear();
    }

    /// Returns a read-only scan of the rows in key order.
    pub fn iter(&self) -> Scan<&Self> {
        Scan::new(self)
    }

    /// Returns a scan in key order that can modify or delete rows.
    pub fn iter_mut(&mut self) -> Scan<&mut Self> {
        Scan::new(self)
    }

    /// Returns the rows that have the given values in an index. Equivalent to `iter().by(index, values)`.
    pub fn by(&self, index: &str, values: impl Serialize) -> Scan<&Self> {
        self.iter().by(index, values)
    }

    #[doc(hidden)]
    pub fn declare_index(&mut self, fields: &[&'static str], is_unique: bool) {
        self.indexes.push((fields.to_vec(), is_unique));
    }

    #[doc(hidden)]
    pub fn declare_version(&mut self, version: u32, migrate: &[Migration<V>]) {
        (self.version, self.migrate) = (version, migrate.first().copied());
    }

    fn open(&self) -> &Open {
        self.open.get().expect(MISPLACED_TABLE)
    }

    /// Writes back the pending row if it has changed, and returns the underlying table.
    fn flushed(&self) -> &Open {
        let open = self.open();
        if let Some(BorrowedRow {
            key: Some(key),
            before,
            row,
        }) = self.borrowed.take()
        {
            let (after, has_skipped) = or_panic(self.encode(&row));
            if before.as_ref().and_then(|before| before.rewritten.as_ref()) != Some(&after) {
                if has_skipped || open.declared.is_opaque {
                    let checked = state::check::read_back(&row, self.debug, &after, has_skipped);
                    open.or_refuse(
                        checked.map_err(|why| format!("the row {}: {why}", key::display(&key))),
                    );
                }
                open.write(self, &key, before.as_ref(), Some(&after));
            }
        }
        open
    }

    fn borrow_row(&mut self, stored: Row) -> &mut V {
        let row = or_panic(self.decode(&stored));
        // The stored bytes would not show whether the row changes, because a `HashMap` has a new order each time.
        let rewritten = Some(or_panic(self.encode(&row)).0);
        let before = Some(PreviousRow {
            stored: stored.value,
            rewritten,
        });
        let borrowed = BorrowedRow {
            key: Some(stored.key),
            before,
            row,
        };
        &mut self.borrowed.get_mut().insert(borrowed).row
    }

    fn remove_borrowed(&mut self) -> Option<V> {
        let borrowed = self.borrowed.take()?;
        self.open()
            .write(self, &borrowed.key?, borrowed.before.as_ref(), None);
        Some(borrowed.row)
    }

    fn replacement(&self, key: &K, row: V) -> BorrowedRow<V> {
        let open = self.flushed();
        let key = open.declared.keys.encode(key);
        let key =
            open.or_refuse(key.and_then(|key| key::check_length(spellings::as_stored(open, key))));
        // Only indexes need the old row, to delete its entries.
        let old = key.as_ref().filter(|_| !self.indexes.is_empty());
        let old = old.and_then(|key| open.get(key));
        BorrowedRow {
            key,
            before: old.map(|old| self.before(old)),
            row,
        }
    }

    fn before(&self, stored: Row) -> PreviousRow {
        let rewritten = self.decode(&stored).and_then(|row| self.encode(&row));
        PreviousRow {
            stored: stored.value,
            rewritten: rewritten.ok().map(|(json, _)| json),
        }
    }

    /// Returns the JSON, and whether it omits a field.
    fn encode(&self, row: &V) -> Result<(Vec<u8>, bool), String> {
        let mut json = Vec::new();
        let has_skipped = state::write(row, &mut json).map_err(|why| self.open().named(why))?;
        Ok((json, has_skipped))
    }

    fn decode(&self, row: &Row) -> Result<V, String> {
        let open = self.open();
        // A migration has no access to the machine, so no table is read before the host has converted it.
        let read = match row.version == open.layout {
            true => state::read_row(&row.value, false),
            false => Err(Error::new("its version is unknown")),
        };
        read.map_err(|why| open.named(unreadable(&row.key, why)))
    }
}

/// Unwraps a result whose error indicates a bug in the machine.
fn or_panic<T>(result: Result<T, String>) -> T {
    result.unwrap_or_else(|why| panic!("{why}"))
}

impl<K: Serialize + DeserializeOwned, V: Serialize + DeserializeOwned> Field for Table<K, V> {
    fn typed(&self) -> Option<&dyn Typed> {
        Some(self)
    }
}

impl<K: Serialize + DeserializeOwned, V: Serialize + DeserializeOwned> Typed for Table<K, V> {
    fn attributes(&self) -> Attributes<'_> {
        Attributes {
            key: table_shape::<K>(),
            row: table_shape::<V>(),
            version: self.version,
            migrates: self.migrate.is_some(),
            indexes: &self.indexes,
        }
    }

    fn slot(&self) -> &OnceCell<Open> {
        &self.open
    }

    fn convert_key(&self, declared: &Declared, request: &Request<'_>) -> Result<Vec<u8>, String> {
        if request.has_former_key
            && let Some(time) = declared.keys.zoned_time(request.key)
            && (request.version >= self.version
                || catalog::had_version(declared.name, self.version))
        {
            return Err(format!(
                "time keys are stored in UTC, so {time:?} would lose its offset or zone: to keep it, make the key a \
                 `String`; to discard it, raise the table's version, with a migration that returns `row.read()`"
            ));
        }
        let key = match request.has_former_key {
            true => declared.keys.assemble::<K>(&key::decode(request.key)),
            false => declared.keys.decode(request.key),
        };
        declared
            .keys
            .encode(&key.map_err(|why| format!("the key does not fit its type: {why}"))?)
    }

    fn convert_value(&self, request: &Request<'_>) -> Result<Vec<u8>, Error> {
        let version = request.version;
        let row = match self.migrate {
            _ if version == self.version => {
                state::read_row(request.value, request.drops_unknown_fields)?
            }
            Some(migrate) if version < self.version => migrate(version, OldRow(request.value))?,
            _ => {
                return Err(Error::new(format!(
                    "there is no migration from version {version}"
                )));
            }
        };
        let mut json = Vec::new();
        let has_skipped = state::write(&row, &mut json)?;
        state::check::read_back(&row, self.debug, &json, has_skipped).map(|()| json)
    }

    fn echo(&self, example: &Shape) -> Option<RoundTrip> {
        let row: V = state::read_row(example.to_string().as_bytes(), false).ok()?;
        let (json, skipped) = Writer::with_skipped(&row).ok()?;
        Some(RoundTrip {
            skipped,
            written: serde_json::from_slice(&json).ok()?,
            debug: (self.debug)(&row).map_or_else(String::new, |row| format!("{row:?}")),
        })
    }

    fn reread(&self, json: &[u8]) -> Result<Reread, Error> {
        let row: V = Reader::new(str::from_utf8(json)?, Dialect::Marked)
            .without_probes()
            .all()?;
        let mut json = Vec::new();
        state::write(&row, &mut json)?;
        Ok(Reread {
            written: state::read_row(&json, false)?,
            debug: (self.debug)(&row).map_or_else(String::new, |row| format!("{row:?}")),
        })
    }

    fn finish(&self, has_succeeded: bool) -> Result<(), String> {
        if !has_succeeded {
            self.borrowed.take();
        }
        for (key, row) in self.moved.take() {
            let open = self.flushed();
            if self.version > 1 {
                return Err(open.named("the entries of a map have no version: move them into a table of version 1 first"));
            }
            if open.find(&key).is_some() {
                let key = key::json(&key);
                return Err(open.named(format!(
                    "the saved map would replace the row {key}: remove one of the two first"
                )));
            }
            self.borrowed.replace(Some(self.replacement(&key, row)));
        }
        self.flushed().finish(has_succeeded)
    }
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self {
            version: 1,
            migrate: None,
            indexes: Vec::new(),
            debug: |_| None,
            open: OnceCell::new(),
            borrowed: RefCell::default(),
            moved: RefCell::default(),
        }
    }
}

impl<K, V> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table").finish_non_exhaustive()
    }
}

impl<K, V> Serialize for Table<K, V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.moved.borrow().is_empty() {
            true => to.serialize_unit_struct(TABLE),
            false => Err(serde::ser::Error::custom(MISPLACED_TABLE)),
        }
    }
}

impl<'de, K: Deserialize<'de>, V: Deserialize<'de>> Deserialize<'de> for Table<K, V> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let moved = from.deserialize_map(Entries(Vec::new()))?.into();
        Ok(Self {
            moved,
            ..Self::default()
        })
    }
}

struct Entries<K, V>(Vec<(K, V)>);

impl<'de, K: Deserialize<'de>, V: Deserialize<'de>> Visitor<'de> for Entries<K, V> {
    type Value = Vec<(K, V)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map to move into the table")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self::Value, A::Error> {
        while let Some(entry) = map.next_entry()? {
            self.0.push(entry);
        }
        Ok(self.0)
    }
}

/// A read-only copy of a row. A change through a `Cell` or a similar type affects only the copy; use
/// [`Table::get_mut`] to change the row.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct Ref<'a, V>(V, #[serde(skip)] PhantomData<&'a ()>);

impl<V> Ref<'_, V> {
    /// Returns an owned copy of the row. Changing the copy does not affect the table.
    pub fn into_owned(self) -> V {
        self.0
    }
}

impl<V> Deref for Ref<'_, V> {
    type Target = V;

    fn deref(&self) -> &V {
        &self.0
    }
}

/// A row of an earlier version. A migration is a `fn(version: u32, row: OldRow) -> Result<V, Error>`.
#[derive(Debug, Clone, Copy)]
pub struct OldRow<'a>(&'a [u8]);

impl OldRow<'_> {
    /// Deserializes the row as its old type `T`.
    ///
    /// # Errors
    /// Fails if the row has a field or a value that `T` cannot represent.
    pub fn read<T: DeserializeOwned>(self) -> Result<T, Error> {
        state::read_row(self.0, false)
    }
}

/// Replaces the type of a [`Table`] field to drop the table. The upgrade deletes the table's rows and indexes.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct DroppedTable;

impl Field for DroppedTable {
    fn typed(&self) -> Option<&dyn Typed> {
        None
    }
}

impl Serialize for DroppedTable {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_unit_struct(TABLE)
    }
}

impl<'de> Deserialize<'de> for DroppedTable {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        IgnoredAny::deserialize(from).map(|_| Self)
    }
}
