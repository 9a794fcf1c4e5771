//! Computes the entries of secondary indexes and checks unique constraints.

use std::cell::Cell;

use super::defaults::Probe;
use super::index_source::Source;
use super::key::{self, PartType};
use super::{decimal, instant};
use crate::environment::warn;
use crate::json::Scanner;
use crate::methods::Shape;
use crate::methods::shape::{OPAQUE, choices, member};
use crate::{Value, state, store};

pub(crate) struct Index {
    pub(crate) name: String,
    pub(crate) is_unique: bool,
    pub(super) fields: Vec<IndexedField>,
    /// The host rebuilds the index when this name changes.
    pub(super) encoding: &'static str,
}

pub(super) struct IndexedField {
    source: Source,
    /// Whether to log a warning for the next written row that lacks the field.
    warns_if_absent: Cell<bool>,
    pub(super) wanted: PartType,
    encoding: Encoding,
    /// Converts a value or a bound to the form that sorts correctly.
    normalize: fn(&mut Value),
}

/// The encoding of an indexed field. The variants are ordered from oldest to newest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Encoding {
    Plain,
    Instant,
    /// A time that release 0.3.0 indexed as text, or a hidden type that may be a time.
    OtherInstant,
    /// An alias or an omitted default, which release 0.3.0 indexed as null.
    Resolved,
    /// A decimal, a date or a naive time, which release 0.3.0 indexed as text.
    ByValue,
}

/// The index entry of one row.
#[derive(PartialEq)]
pub(crate) struct IndexEntry {
    pub(crate) key: Vec<u8>,
    /// The prefix of `key` that must be unique. `None` if the index is not unique or an indexed value is null.
    pub(crate) claim: Option<Vec<u8>>,
}

pub(super) fn parsed(json: &[u8]) -> Result<Value, String> {
    state::read_row(json, false).map_err(|error| error.to_string())
}

/// Like [`parsed`], but may leave out the members that no index has.
pub(super) fn indexed_members(json: &[u8], indexes: &[Index]) -> Result<Value, String> {
    plain_members(json, indexes).map_or_else(|| parsed(json), Ok)
}

/// Returns `None` unless the row is an object that has all indexed fields before any tag or escaped name.
fn plain_members(json: &[u8], indexes: &[Index]) -> Option<Value> {
    let fields = || indexes.iter().flat_map(|index| &index.fields);
    let mut scanner = Scanner::new(str::from_utf8(json).ok()?, 0);
    let (mut members, mut separator) = (Vec::new(), b'{');
    while scanner.take(separator) {
        let name = scanner.value().ok()?.strip_prefix('"')?.strip_suffix('"')?;
        if name.starts_with('~') || name.contains('\\') || !scanner.take(b':') {
            return None;
        }
        let value = scanner.value().ok()?;
        if fields().any(|field| field.source.member == name) {
            members.push((name.to_owned(), parsed(value.as_bytes()).ok()?));
            if fields().all(|field| members.iter().any(|(name, _)| *name == field.source.member)) {
                return Some(Value::Object(members));
            }
        }
        separator = b',';
    }
    None
}

impl IndexedField {
    /// Looks up a field in the row type. Fails only if the type shows that the field is missing or cannot be indexed.
    fn new(name: &str, is_unique: bool, row: &Shape, probe: Probe<'_>) -> Result<Self, String> {
        let is_part = |shape: &&Shape| {
            instant::is_system_time(shape)
                || !matches!(shape["type"].as_str(), Some("number" | "array" | "object"))
        };
        let is_record = matches!(row["type"].as_str(), None | Some("object"));
        let shapes = member(row, name).map(choices);
        let Some(shapes) = shapes.filter(|shapes| is_record && shapes.iter().all(is_part)) else {
            return Err(format!(
                "`{name}` cannot be indexed: name a field of the rows that is a string, an integer, a bool or a time"
            ));
        };
        let (is_decimal, is_naive) = (
            shapes[0]["format"] == "decimal",
            instant::is_naive(shapes[0]),
        );
        let (encoding, normalize): (_, fn(&mut Value)) = match shapes[0] {
            _ if is_decimal => (Encoding::ByValue, decimal::normalize),
            _ if is_naive => (Encoding::ByValue, instant::normalize_year),
            shape
                if shape.is_null() || shape[OPAQUE] == true || instant::is_other_instant(shape) =>
            {
                (Encoding::OtherInstant, instant::normalize)
            }
            shape if instant::is_instant(shape) => (Encoding::Instant, instant::normalize),
            _ => (Encoding::Plain, |_| {}),
        };
        let mut wanted = PartType::of(&row["properties"][name]);
        wanted.is_unordered &= !is_decimal;
        wanted.sorts_all_years = is_naive;
        let mut source = Source::of(name, row, probe);
        // Programs omit a value such as an empty string so that any number of rows can have it in a unique index.
        source
            .default
            .take_if(|value| is_unique && *value != Value::Null);
        let is_resolved =
            source.member != name || !matches!(source.default, None | Some(Value::Null));
        Ok(Self {
            warns_if_absent: source.default.is_none().into(),
            source,
            wanted,
            encoding: if is_resolved {
                encoding.max(Encoding::Resolved)
            } else {
                encoding
            },
            normalize,
        })
    }
}

impl Index {
    pub(super) fn new(
        names: &[&'static str],
        is_unique: bool,
        row: &Shape,
        probe: Probe<'_>,
    ) -> Result<Self, String> {
        let names = Vec::from_iter(names.iter().map(|name| name.trim_start_matches("r#")));
        let fields = names
            .iter()
            .map(|name| IndexedField::new(name, is_unique, row, probe));
        let fields: Vec<_> = fields.collect::<Result<_, _>>()?;
        let encoding = match fields.iter().map(|field| field.encoding).max() {
            None | Some(Encoding::Plain) => "rust",
            Some(Encoding::Instant) => "rust-2",
            Some(Encoding::OtherInstant) => "rust-3",
            Some(Encoding::Resolved) => "rust-4",
            Some(Encoding::ByValue) => "rust-5",
        };
        Ok(Self {
            name: names.join(","),
            is_unique,
            fields,
            encoding,
        })
    }

    pub(crate) fn table(&self, of: &str) -> String {
        [of, ".", &self.name].concat()
    }

    /// Encodes the values of the first fields, for an entry or a bound.
    pub(super) fn encode(&self, parts: &mut [Value]) -> Result<Vec<u8>, String> {
        for (part, field) in parts.iter_mut().zip(&self.fields) {
            (field.normalize)(part);
        }
        key::encode(parts)
    }

    pub(super) fn entry(&self, key: &[u8], row: &Value) -> Result<IndexEntry, String> {
        let named = |why| {
            format!(
                "the row {} does not fit the index `{}`: {why}",
                key::display(key),
                self.name
            )
        };
        let part = |field: &IndexedField| match row.get(&field.source.member) {
            Some(list @ Value::List(_)) => Err(named(key::invalid_part(list))),
            part => Ok(part
                .or(field.source.default.as_ref())
                .cloned()
                .unwrap_or_default()),
        };
        let mut parts: Vec<_> = self.fields.iter().map(part).collect::<Result<_, _>>()?;
        let values = self.encode(&mut parts).map_err(named)?;
        Ok(IndexEntry {
            key: key::check_length([&values, key].concat()).map_err(named)?,
            claim: (self.is_unique && !parts.contains(&Value::Null)).then_some(values),
        })
    }

    /// Warns once per field. This is not an error, because the field may belong to only some variants of an enum.
    pub(super) fn warn_of_absent_fields(&self, table: &str, row: &Value) {
        for field in &self.fields {
            let member = &field.source.member;
            if row.get(member).is_none() && field.warns_if_absent.take() {
                warn(&format!(
                    "a row is stored without `{member}`, so the index `{}` treats the field as null: if the row has a \
                     value, index the name that serde writes, and do not skip the field",
                    self.table(table)
                ));
            }
        }
    }

    pub(crate) fn check_unique(&self, table: &str, values: &[u8]) -> Result<(), String> {
        if store::scan(&self.table(table), values, &key::above(values), false, 2).len() < 2 {
            return Ok(());
        }
        let (name, values) = (&self.name, key::display(values));
        Err(format!(
            "`{name}` is unique, and two rows have {values}: give one of them another value"
        ))
    }
}
