//! Typed tables: fields of a machine with methods whose rows the host keeps on disk (docs/authors/tables-rust.md).

pub(crate) mod catalog; // what the host stores about a table
pub(crate) mod convert; // converts a row for the host
pub(crate) mod declared; // the declaration of a table
pub(crate) mod defaults; // the defaults of a row type
pub(crate) mod fields; // the tables of a machine
mod index; // entries of indexes
mod instant; // times as ordered texts
pub(crate) mod key; // keys as ordered bytes
pub(crate) mod open; // a table without its types
pub(crate) mod scan; // ranges of rows
mod time_text; // times in custom formats
pub(crate) mod unwritten; // names that a row type only reads

use std::borrow::Borrow;
use std::cell::{OnceCell, RefCell};
use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;

use serde::de::{DeserializeOwned, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use scan::Scan;

use crate::json::{MISPLACED_TABLE, TABLE, Writer};
use crate::methods::Shape;
use crate::methods::shape::table_shape;
use crate::store::Row;
use crate::{Error, state};
use convert::Request;
use declared::{Attributes, Declared};
use defaults::Echo;
use fields::{Field, Typed};
use open::{Before, Open, unreadable};

/// An ordered map on disk. It must be a field of the struct in [`methods!`](crate::methods!).
///
/// A key is a string, an integer, a `bool`, a `Vec<u8>`, a time, a type that serde writes as one of these (such as a
/// UUID, a date or an enum without data), or a tuple of them. The field takes `#[index(a, b)]`, `#[unique(a, b)]` and
/// `#[version(2, migrate)]`.
///
/// A key or row that is too long, or a duplicate in a unique index, refuses the call when the method returns. Reading a
/// row that its type rejects causes a panic; [`insert`](Self::insert) and [`delete`](Self::delete) still work on it.
pub struct Table<K, V> {
    version: u32,
    migrate: Option<Migration<V>>,
    indexes: Vec<(Vec<&'static str>, bool)>,
    debug: fn(&V) -> Option<&dyn fmt::Debug>,
    open: OnceCell<Open>,
    /// A borrow ends before the next use of the table, so only one row is ever unwritten.
    lent: RefCell<Option<Lent<V>>>,
    /// The entries of a map in the saved state, until they are rows.
    moved: RefCell<Vec<(K, V)>>,
}

type Migration<V> = fn(u32, OldRow<'_>) -> Result<V, Error>;

struct Lent<V> {
    /// The key, or none if it cannot be written, which has refused the command.
    key: Option<Vec<u8>>,
    /// The JSON of the row that it replaces, if that was read.
    before: Option<Before>,
    row: V,
}

impl<K: Serialize + DeserializeOwned, V: Serialize + DeserializeOwned> Table<K, V> {
    /// The row with this key, to read.
    pub fn get<Q: Serialize + ?Sized>(&self, key: &Q) -> Option<Ref<'_, V>>
    where
        K: Borrow<Q>,
    {
        let row = self.flushed().find(&key)?;
        Some(Ref(sure(self.decode(&row)), PhantomData))
    }

    /// The row with this key, to change. It is written only if it differs afterwards.
    pub fn get_mut<Q: Serialize + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let key = self.open().declared.keys.encode(&key).ok()?;
        if self.lent.get_mut().as_ref().and_then(|it| it.key.as_ref()) == Some(&key) {
            return self.lent.get_mut().as_mut().map(|it| &mut it.row);
        }
        let stored = self.flushed().get(&key)?;
        Some(self.lend(stored))
    }

    /// The row with this key, which is made if there is none.
    pub fn get_or_insert_with(&mut self, key: K, make: impl FnOnce() -> V) -> &mut V {
        match self.flushed().find(&key) {
            Some(stored) => self.lend(stored),
            None => self.insert(key, make()),
        }
    }

    /// Whether there is a row with this key.
    pub fn contains_key<Q: Serialize + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.flushed().find(&key).is_some()
    }

    /// Adds or replaces a row, and answers the new one.
    pub fn insert(&mut self, key: K, row: V) -> &mut V {
        let lent = self.replacement(&key, row);
        &mut self.lent.get_mut().insert(lent).row
    }

    /// Deletes a row, and answers it.
    pub fn remove<Q: Serialize + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let stored = self.flushed().find(&key)?;
        self.lend(stored);
        self.remove_lent()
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
        self.open().write(&key, Some(&self.before(stored)), None);
        true
    }

    /// How many rows there are.
    pub fn len(&self) -> u64 {
        self.flushed().count()
    }

    /// Whether there is no row.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Deletes all rows, in constant time.
    pub fn clear(&mut self) {
        self.lent.take();
        self.open().clear();
    }

    /// The rows in the order of their keys, to read.
    pub fn iter(&self) -> Scan<&Self> {
        Scan::new(self)
    }

    /// The rows in the order of their keys, to change or delete.
    pub fn iter_mut(&mut self) -> Scan<&mut Self> {
        Scan::new(self)
    }

    /// Short for `iter().by(index, values)`.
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

    /// The table, with the lent row written.
    fn flushed(&self) -> &Open {
        let open = self.open();
        if let Some(Lent {
            key: Some(key),
            before,
            row,
        }) = self.lent.take()
        {
            let (after, has_skipped) = sure(self.encode(&row));
            if before.as_ref().and_then(|before| before.rewritten.as_ref()) != Some(&after) {
                if has_skipped || open.declared.is_opaque {
                    let checked = state::check::read_back(&row, self.debug, &after, has_skipped);
                    open.or_refuse(
                        checked.map_err(|why| format!("the row {}: {why}", key::shown(&key))),
                    );
                }
                open.write(&key, before.as_ref(), Some(&after));
            }
        }
        open
    }

    fn lend(&mut self, stored: Row) -> &mut V {
        let row = sure(self.decode(&stored));
        // The stored bytes would not show whether the row changes, because a `HashMap` has a new order each time.
        let rewritten = Some(sure(self.encode(&row)).0);
        let before = Some(Before {
            stored: stored.value,
            rewritten,
        });
        let lent = Lent {
            key: Some(stored.key),
            before,
            row,
        };
        &mut self.lent.get_mut().insert(lent).row
    }

    fn remove_lent(&mut self) -> Option<V> {
        let lent = self.lent.take()?;
        self.open().write(&lent.key?, lent.before.as_ref(), None);
        Some(lent.row)
    }

    fn replacement(&self, key: &K, row: V) -> Lent<V> {
        let open = self.flushed();
        let key = open.or_refuse(open.declared.keys.encode(key));
        // Only indexes need the old row, to delete its entries.
        let old = key.as_ref().filter(|_| !self.indexes.is_empty());
        let old = old.and_then(|key| open.get(key));
        Lent {
            key,
            before: old.map(|old| self.before(old)),
            row,
        }
    }

    fn before(&self, stored: Row) -> Before {
        let rewritten = self.decode(&stored).and_then(|row| self.encode(&row));
        Before {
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

/// What fails here is a bug of the machine.
fn sure<T>(result: Result<T, String>) -> T {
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

    fn echo(&self, example: &Shape) -> Option<Echo> {
        let row: V = state::read_row(example.to_string().as_bytes(), false).ok()?;
        let (json, skipped) = Writer::with_skipped(&row).ok()?;
        Some(Echo {
            skipped,
            written: serde_json::from_slice(&json).ok()?,
            debug: (self.debug)(&row).map_or_else(String::new, |row| format!("{row:?}")),
        })
    }

    fn finish(&self, has_succeeded: bool) -> Result<(), String> {
        if !has_succeeded {
            self.lent.take();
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
            self.lent.replace(Some(self.replacement(&key, row)));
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
            lent: RefCell::default(),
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

/// A row that can only be read.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct Ref<'a, V>(V, #[serde(skip)] PhantomData<&'a ()>);

impl<V> Ref<'_, V> {
    /// A copy, whose changes do not reach the table.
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
    /// Reads it as the type that it had.
    ///
    /// # Errors
    /// It has a field or a value that `T` cannot hold.
    pub fn read<T: DeserializeOwned>(self) -> Result<T, Error> {
        state::read_row(self.0, false)
    }
}

/// The type of a field that was a [`Table`]. An upgrade deletes its rows and indexes.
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
