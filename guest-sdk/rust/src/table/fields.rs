//! The tables of a machine: how [`methods!`](crate::methods!) finds them, and what happens to them around a call.

use std::cell::OnceCell;
use std::fmt::Debug;
use std::marker::PhantomData;

use serde::Serialize;
use serde_json::json;

use super::convert::Request;
use super::declared::{Attributes, Declared};
use super::defaults::Echo;
use super::open::Open;
use super::{Table, catalog};
use crate::json::Writer;
use crate::methods::{Failure, Methods, Shape};
use crate::store::Store;
use crate::{Error, state};

/// A field that is or was a table.
pub trait Field {
    /// The table, or none if it is dropped.
    fn typed(&self) -> Option<&dyn Typed>;
}

/// What needs the types of a table.
pub trait Typed {
    fn attributes(&self) -> Attributes<'_>;
    fn slot(&self) -> &OnceCell<Open>;
    /// Validates a stored key, and encodes it as this plugin does.
    fn convert_key(&self, declared: &Declared, request: &Request<'_>) -> Result<Vec<u8>, String>;
    /// Applies the migration and the defaults to a stored row.
    fn convert_value(&self, request: &Request<'_>) -> Result<Vec<u8>, Error>;
    /// Reads an example as a row, and writes it again.
    fn echo(&self, example: &Shape) -> Option<Echo>;
    /// Ends a call. An error refuses it.
    fn finish(&self, has_succeeded: bool) -> Result<(), String>;
}

/// The name of a table, and the table unless it is dropped.
pub(crate) type NamedField<'a> = (&'static str, Option<&'a dyn Typed>);

/// The type of a field. Its own items go before those of [`NoTable`], which tells a table from other types.
#[derive(Debug)]
pub struct FieldOf<T>(PhantomData<T>);

impl<T: Field> FieldOf<T> {
    /// The field is a table.
    pub const IS_TABLE: bool = true;

    /// The field itself.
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

/// The fallback for the fields that are no tables, and the machines that have none.
pub trait NoTable: Sized {
    /// The field is no table.
    const IS_TABLE: bool = false;
    /// A struct outside the macro has none.
    const CORACLE_TABLES: Option<Tables<Self>> = None;

    /// The field has no rows with `Debug`.
    fn declare_debug<T>(_: &mut T) {}

    /// Nothing.
    fn as_table<T>(_: &T) -> Option<&dyn Field> {
        None
    }
}

impl<T> NoTable for T {}

/// The tables of `M`. All ways to the store lead through these pointers, so no other machine imports it.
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

/// Why tables are opened.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Opening {
    /// The plugin runs `init` or `restore`.
    Start,
    /// A unit test has loaded the state to undo a call.
    #[cfg(not(target_family = "wasm"))]
    Undo,
}

impl<M: Default + Serialize> Tables<M> {
    /// `declare` gives the tables their attributes.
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
        // Only serde knows what the fields are called in a snapshot.
        let names = Writer::state(&M::default(), &mut std::io::sink())
            .map_err(|it| it.to_string())?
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

    /// The member `tables` of the schema.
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

    /// Answers the host's request to convert a row.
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

/// Connects a machine that was just made or loaded with its rows.
pub(crate) fn opened<M: Methods>(mut machine: M, opening: Opening) -> Result<M, Error> {
    if let Some(tables) = M::TABLES {
        (tables.open)(&tables, &mut machine, opening).map_err(state::refusal)?;
    }
    Ok(machine)
}

/// Ends a call in all tables, and answers the first refusal.
#[inline]
pub(crate) fn finish<M: Methods>(machine: &M, has_succeeded: bool) -> Result<(), Failure> {
    let Some(tables) = M::TABLES else {
        return Ok(());
    };
    let mut first = Ok(());
    for (position, table) in tables.of(machine).flatten().enumerate() {
        assert!(
            table.slot().get().is_some_and(|it| it.position == position),
            "a table was replaced or moved: leave it in its field, and empty it with `clear`"
        );
        first = first.and(table.finish(has_succeeded));
    }
    first.map_err(|why| Failure::Refused(why.into()))
}
