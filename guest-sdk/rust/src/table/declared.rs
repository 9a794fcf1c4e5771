//! Validates a table's declaration and describes it in the schema.

use serde_json::json;

use super::defaults;
use super::fields::Typed;
use super::index::Index;
use super::key::Keys;
use crate::methods::Shape;
use crate::methods::shape::OPAQUE;

/// The types and attributes of a table field, before validation.
pub struct Attributes<'a> {
    pub(super) key: Shape,
    pub(super) row: Shape,
    pub(super) version: u32,
    pub(super) migrates: bool,
    /// The fields of each index, and whether the index is unique.
    pub(super) indexes: &'a [(Vec<&'static str>, bool)],
}

/// A validated table declaration.
pub struct Declared {
    pub(crate) name: &'static str,
    pub(crate) version: u32,
    pub(crate) migrates: bool,
    /// An index that needs a companion is followed by that companion.
    pub(crate) indexes: Vec<Index>,
    pub(crate) keys: Keys,
    /// Whether serde hides a part of the row type.
    pub(crate) is_opaque: bool,
}

impl Declared {
    pub(crate) fn new(name: &'static str, table: &dyn Typed) -> Result<Self, String> {
        Self::check(name, table).map_err(|why| format!("table `{name}`: {why}"))
    }

    fn check(name: &'static str, table: &dyn Typed) -> Result<Self, String> {
        let attributes = table.attributes();
        if name.contains('.') {
            return Err("a table name must not contain a dot: rename the table".into());
        }
        let keys = Keys::of(&attributes.key).ok_or(
            "its key must be a string, an integer, a bool, a `Vec<u8>`, a UUID, a date, a time, \
             an enum without data, or a tuple of these",
        )?;
        let mut indexes: Vec<Index> = Vec::new();
        for (fields, is_unique) in attributes.indexes {
            let index = Index::new(fields, *is_unique, &attributes.row, table)?;
            if indexes.iter().any(|other| other.name == index.name) {
                return Err(format!(
                    "the index `{}` is declared twice: remove one",
                    index.name
                ));
            }
            let needs_companion = index.needs_companion();
            indexes.push(index);
            if needs_companion {
                indexes.push(Index::new(fields, false, &attributes.row, table)?.into_companion());
            }
        }
        Ok(Self {
            name,
            version: attributes.version,
            migrates: attributes.migrates,
            indexes,
            keys,
            is_opaque: is_opaque(&attributes.row),
        })
    }

    /// Returns this table's entry in the schema's `tables.declared` list.
    pub(crate) fn schema(&self, table: &dyn Typed) -> Shape {
        let Attributes { key, mut row, .. } = table.attributes();
        defaults::annotate(&mut row, table);
        // A different key type makes a different layout, so that the upgrade validates all keys.
        row["x-key"] = key;
        let index = |index: &Index| json!({"name": index.name, "unique": index.is_unique, "encoding": index.encoding});
        let mut schema = json!({
            "name": self.name,
            "key": self.keys.kinds,
            "version": self.version,
            "migrates": self.migrates,
            "type": row,
            "indexes": Vec::from_iter(self.indexes.iter().map(index)),
        });
        if self.keys.former_kinds != self.keys.kinds {
            schema["former_key"] = json!(self.keys.former_kinds);
        }
        schema
    }
}

fn is_opaque(shape: &Shape) -> bool {
    match shape {
        Shape::Array(parts) => parts.iter().any(is_opaque),
        Shape::Object(members) => shape[OPAQUE] == true || members.values().any(is_opaque),
        _ => false,
    }
}
