//! Finds a machine's table fields for [`methods!`](crate::methods!), opens the tables, and flushes them after each
//! call.

use std::cell::OnceCell;
use std::fmt::Debug;
use std::marker::PhantomData;

use serde::Serialize;
use serde_json::json;

use super::convert::Request;
use super::declared::{Attributes, Declared};
use super::defaults::RoundTrip;
use super::index_probe::Reread;
use super::open::Open;
use super::{Table, catalog};
use crate::json::Writer;
use crate::methods::{Failure, Methods, Shape};
use crate::store::Store;
use crate::{Error, state};

/// A field of type `Table` or `DroppedTable`.
pub trait Field {
    /// Returns the table, or `None` for a dropped table.
    fn typed(&self) -> Option<&dyn Typed>;
}

/// The table operations that depend on the key and row types.
pub trait Typed {
    fn attributes(&self) -> Attributes<'_>;
    fn slot(&self) -> &OnceCell<Open>;
    /// Validates a stored key, and encodes it as this plugin does.
    fn convert_key(&self, declared: &Declared, request: &Request<'_>) -> Result<Vec<u8>, String>;
    /// Applies the migration and the defaults to a stored row.
    fn convert_value(&self, request: &Request<'_>) -> Result<Vec<u8>, Error>;
    /// Reads an example as a row, and writes it again.
    fn echo(&self, example: &Shape) -> Option<RoundTrip>;
    /// Like `echo`, but keeps type tags, and returns serde's error without a path.
    fn reread(&self, json: &[u8]) -> Result<Reread, Error>;
    /// Flushes the table and checks its constraints at the end of a call. An error refuses the call.
    fn finish(&self, has_succeeded: bool) -> Result<(), String>;
}

/// The name of a table, and the table unless it is dropped.
pub(crate) type NamedField<'a> = (&'static str, Option<&'a dyn Typed>);

/// Detects whether a field's type is a table. A table uses the inherent items, which take precedence, and other types
/// fall back to [`NoTable`].
#[derive(Debug)]
pub struct FieldOf<T>(PhantomData<T>);

impl<T: Field> FieldOf<T> {
    /// The field is a table.
    pub const IS_TABLE: bool = true;

    /// Returns the field as a table.
    pub fn as_table(field: &T) -> Option<&dyn Field> {
        Some(field)
    }
}

impl<K, V: Debug> FieldOf<Table<K, V>> {
    /// Gives the table the `Debug` of its rows, which shows values that serde hides.
    pub fn declare_debug(table: &mut Table<K, V>) {
        table.debug = |row| Some(row);
    }
}

/// The fallback for fields that are not tables, and for machines without tables.
pub trait NoTable: Sized {
    /// The field is not a table.
    const IS_TABLE: bool = false;
    /// A struct declared outside the macro has no tables.
    const CORACLE_TABLES: Option<Tables<Self>> = None;

    /// Does nothing, because the field is not a table whose rows implement `Debug`.
    fn declare_debug<T>(_: &mut T) {}

    /// Returns `None`, because the field is not a table.
    fn as_table<T>(_: &T) -> Option<&dyn Field> {
        None
    }
}

impl<T> NoTable for T {}

/// The table operations of `M`. The store is reachable only through these function pointers, so the linker removes the
/// store's imports from a machine without tables.
#[derive(Debug)]
pub struct Tables<M> {
    declare: fn(&mut M),
    fields: Fields<M>,
    open: fn(&Self, &mut M, Opening) -> Result<(), String>,
    pub(crate) schema: fn(&Self) -> Result<Shape, String>,
    pub(crate) convert: Convert<M>,
}

type Convert<M> = fn(&Tables<M>, &M, &[u8], &mut Vec<u8>) -> Result<(), String>;
type Fields<M> = fn(&M) -> Vec<Option<&dyn Field>>;

/// The reason for opening a machine's tables.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Opening {
    /// The plugin runs `init` or `restore`.
    Start,
    /// A unit test has loaded the state to undo a call.
    #[cfg(not(target_family = "wasm"))]
    Undo,
}

impl<M: Default + Serialize> Tables<M> {
    /// Creates the operations. `declare` applies the tables' attributes, and `fields` lists the machine's fields.
    pub const fn new(declare: fn(&mut M), fields: Fields<M>) -> Self {
        Self {
            declare,
            fields,
            open: Self::open,
            schema: Self::schema,
            convert: Self::convert,
        }
    }

    fn named<'m>(&self, machine: &'m mut M) -> Result<Vec<NamedField<'m>>, String> {
        (self.declare)(machine);
        // Serialize a default state to learn the field names in a snapshot, which serde attributes may change.
        let names = Writer::state(&M::default(), &mut std::io::sink())
            .map_err(|error| error.to_string())?
            .tables;
        if names.len() != self.of(machine).count() {
            return Err("a table is hidden from serde: remove its `skip` or `with`".into());
        }
        Ok(names.into_iter().zip(self.of(machine)).collect())
    }

    fn open(&self, machine: &mut M, opening: Opening) -> Result<(), String> {
        let fields = self.named(machine)?;
        if matches!(opening, Opening::Start) {
            #[cfg(not(target_family = "wasm"))]
            crate::testing::tables::prepare(&fields)?;
        }
        let tables = fields
            .iter()
            .filter_map(|&(name, table)| Some((name, table?)));
        for (position, (name, table)) in tables.enumerate() {
            let open = Open {
                position,
                store: Store::current(),
                declared: Declared::new(name, table)?,
                layout: catalog::current_layout(name)?,
                has_warned: false.into(),
                pending: Default::default(),
            };
            table.slot().get_or_init(|| open);
            // Moves the entries of a saved map into the table.
            table.finish(true)?;
        }
        Ok(())
    }

    /// Returns the `tables` member of the schema.
    fn schema(&self) -> Result<Shape, String> {
        let (mut declared, mut dropped) = (Vec::new(), Vec::new());
        for (name, table) in self.named(&mut M::default())? {
            match table {
                Some(table) => declared.push(Declared::new(name, table)?.schema(table)),
                None => dropped.push(name),
            }
        }
        Ok(json!({"sdk": "rust", "declared": declared, "dropped": dropped}))
    }

    /// Handles the host's request to convert a row.
    fn convert(&self, machine: &M, request: &[u8], out: &mut Vec<u8>) -> Result<(), String> {
        let request = Request::parse(request).ok_or("the request to convert a row is malformed")?;
        let found = self.of(machine).flatten().find_map(|table| {
            let declared = &table.slot().get()?.declared;
            (declared.name.as_bytes() == request.table).then_some((table, declared))
        });
        let (table, declared) = found.ok_or("the plugin does not declare this table")?;
        request.convert(table, declared).map(|row| row.write(out))
    }
}

impl<M> Tables<M> {
    fn of<'m>(&self, machine: &'m M) -> impl Iterator<Item = Option<&'m dyn Typed>> {
        (self.fields)(machine)
            .into_iter()
            .flatten()
            .map(Field::typed)
    }
}

/// Opens the tables of a newly created or restored machine.
pub(crate) fn opened<M: Methods>(mut machine: M, opening: Opening) -> Result<M, Error> {
    if let Some(tables) = M::TABLES {
        (tables.open)(&tables, &mut machine, opening).map_err(state::refusal)?;
    }
    Ok(machine)
}

/// Flushes all tables at the end of a call, and returns the first refusal.
#[inline]
pub(crate) fn finish<M: Methods>(machine: &M, has_succeeded: bool) -> Result<(), Failure> {
    let Some(tables) = M::TABLES else {
        return Ok(());
    };
    let mut first = Ok(());
    for (position, table) in tables.of(machine).flatten().enumerate() {
        assert!(
            table
                .slot()
                .get()
                .is_some_and(|open| open.position == position),
            "a table was replaced or moved: leave it in its field, and empty it with `clear`"
        );
        first = first.and(table.finish(has_succeeded));
    }
    first.map_err(|why| Failure::Refused(why.into()))
}
