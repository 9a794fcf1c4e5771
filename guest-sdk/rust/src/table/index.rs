//! Computes the entries of secondary indexes and checks unique constraints.

use std::cell::Cell;

use super::fields::Typed;
use super::index_probe::RowProbe;
use super::index_source::Source;
use super::key::{self, PartType};
use super::open::Open;
use super::scan::Pages;
use super::{decimal, instant};
use crate::environment::warn;
use crate::json::Scanner;
use crate::methods::Shape;
use crate::methods::shape::{OPAQUE, choices, is_type, member};
use crate::{Value, state, store};

/// The number of rows under null that a lookup reads to learn whether its value is an omitted default.
const MAX_SAMPLED_ROWS: u32 = 4;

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
    /// Whether only a stored row can show the value of the field when it is absent.
    may_hide_default: bool,
    /// Whether the rows may be variants of an enum that declare the field differently.
    may_vary: bool,
    /// Whether only a stored row can show that a text is a decimal.
    may_hide_decimal: bool,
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
    /// A hidden type or default. Earlier SDKs indexed these as text and as null.
    Probed,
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

/// A row whose index entries are being computed.
pub(super) struct IndexedRow<'a> {
    table: &'a dyn Typed,
    json: &'a [u8],
    /// The parsed row, which may lack the members that no index has.
    members: Value,
}

impl<'a> IndexedRow<'a> {
    pub(super) fn new(
        table: &'a dyn Typed,
        json: &'a [u8],
        indexes: &[Index],
    ) -> Result<Self, String> {
        let members = plain_members(json, indexes).map_or_else(|| parsed(json), Ok)?;
        Ok(Self {
            table,
            json,
            members,
        })
    }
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
    fn new(name: &str, is_unique: bool, row: &Shape, table: &dyn Typed) -> Result<Self, String> {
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
        let is_hidden = row[OPAQUE] == true || shapes[0][OPAQUE] == true;
        let (encoding, mut normalize): (_, fn(&mut Value)) = match shapes[0] {
            _ if is_decimal => (Encoding::ByValue, decimal::normalize),
            _ if is_naive => (Encoding::ByValue, instant::normalize_year),
            shape if instant::is_other_instant(shape) => {
                (Encoding::OtherInstant, instant::normalize)
            }
            _ if is_hidden => (Encoding::Probed, instant::normalize_hidden),
            Shape::Null => (Encoding::OtherInstant, instant::normalize),
            shape if instant::is_instant(shape) => (Encoding::Instant, instant::normalize),
            _ => (Encoding::Plain, |_| {}),
        };
        let mut wanted = PartType::of(&row["properties"][name]);
        wanted.is_unordered &= !is_decimal;
        let probe = &|example| table.echo(&example);
        let mut source = Source::of(name, row, probe);
        let is_declared = row["properties"][name].is_object();
        let is_text = shapes[0]["type"] == "string"
            && shapes[0]["enum"].is_null()
            && shapes[0]["format"].is_null();
        let may_parse = is_declared
            && is_text
            && encoding == Encoding::Plain
            && !source.keeps_digits(row, probe);
        wanted.has_custom_format = may_parse && source.validates_text(table);
        if wanted.has_custom_format {
            normalize = instant::normalize_rfc_3339;
        }
        let may_hide_decimal = may_parse || encoding == Encoding::Probed;
        source
            .default
            .take_if(|value| may_hide_decimal && *value != Value::Null);
        let may_hide_default =
            (is_declared || is_hidden) && !source.is_always_written && source.default.is_none();
        let has_default = !is_unique && !matches!(source.default, None | Some(Value::Null));
        // `ByValue` did not yet cover the negative years of this type.
        let is_civil_time = is_type(shapes[0], "jiff", &["DateTime"]);
        let encoding = if may_hide_decimal || may_hide_default || is_civil_time {
            Encoding::Probed
        } else if source.member != name || has_default {
            encoding.max(Encoding::Resolved)
        } else {
            encoding
        };
        Ok(Self {
            warns_if_absent: (source.default != Some(Value::Null)).into(),
            may_hide_default,
            may_vary: may_hide_default && !is_declared,
            may_hide_decimal,
            source,
            wanted,
            encoding,
            normalize,
        })
    }

    fn are_equal(&self, first: &Value, second: &Value) -> bool {
        let [first, second] = [first, second].map(|value| {
            let decimal = decimal::hidden_part(value).filter(|_| self.may_hide_decimal);
            let mut part = decimal.unwrap_or_else(|| value.clone());
            (self.normalize)(&mut part);
            key::encode(&[part])
        });
        first == second
    }

    fn needs_probe(&self, stored: Option<&Value>) -> bool {
        match stored {
            Some(text @ Value::Text(_)) => {
                self.may_hide_decimal && decimal::sortable_part(text).is_some()
            }
            Some(_) => false,
            None => self.may_hide_default,
        }
    }

    /// Returns the value to index. An omitted default is null if it is unknown, and also in a unique index, where
    /// programs omit a value such as an empty string so that any number of rows can have it.
    fn part(&self, row: &IndexedRow<'_>, is_unique: bool) -> Result<Value, String> {
        let stored = row.members.get(&self.source.member);
        if self.needs_probe(stored)
            && let Some(probe) = RowProbe::new(row.table, row.json)
        {
            return self.probed_part(&probe, stored, is_unique);
        }
        match stored.or(self.source.default.as_ref().filter(|_| !is_unique)) {
            Some(list @ Value::List(_)) => Err(key::invalid_part(list)),
            part => Ok(part.cloned().unwrap_or_default()),
        }
    }

    fn probed_part(
        &self,
        probe: &RowProbe<'_>,
        stored: Option<&Value>,
        is_unique: bool,
    ) -> Result<Value, String> {
        let member = &self.source.member;
        let (member, part) = match stored {
            Some(part) => (member.clone(), part.clone()),
            None => probe
                .absent(member)
                .filter(|(name, _)| !is_unique || probe.get(name).is_some())
                .filter(|(_, part)| key::encode(std::slice::from_ref(part)).is_ok())
                .unwrap_or_default(),
        };
        match &part {
            Value::List(_) => Err(key::invalid_part(&part)),
            Value::Text(text)
                if self.needs_probe(Some(&part)) && probe.is_decimal(&member, text) =>
            {
                Ok(decimal::hidden_part(&part).unwrap_or(part))
            }
            _ => Ok(part),
        }
    }
}

impl Index {
    pub(super) fn new(
        names: &[&'static str],
        is_unique: bool,
        row: &Shape,
        table: &dyn Typed,
    ) -> Result<Self, String> {
        let names = Vec::from_iter(names.iter().map(|name| name.trim_start_matches("r#")));
        let fields = names
            .iter()
            .map(|name| IndexedField::new(name, is_unique, row, table));
        let fields: Vec<_> = fields.collect::<Result<_, _>>()?;
        let encoding = match fields.iter().map(|field| field.encoding).max() {
            None | Some(Encoding::Plain) => "rust",
            Some(Encoding::Instant) => "rust-2",
            Some(Encoding::OtherInstant) => "rust-3",
            Some(Encoding::Resolved) => "rust-4",
            Some(Encoding::ByValue) => "rust-5",
            Some(Encoding::Probed) => "rust-6",
        };
        Ok(Self {
            name: names.join(","),
            is_unique,
            fields,
            encoding,
        })
    }

    /// Whether scans need a second index that lists omitted defaults by value. A unique index lists them under null,
    /// among the variants without the field, so a lookup would have to read all of those rows.
    pub(super) fn needs_companion(&self) -> bool {
        self.is_unique && self.fields.iter().any(|field| field.may_vary)
    }

    /// Turns a non-unique index into the companion of the unique index on the same fields.
    pub(super) fn into_companion(mut self) -> Self {
        self.name.push_str("+defaults");
        for field in &self.fields {
            field.warns_if_absent.set(false);
        }
        self
    }

    pub(crate) fn table(&self, of: &str) -> String {
        [of, ".", &self.name].concat()
    }

    /// Encodes the values of the first fields, for an entry or a bound.
    pub(super) fn encode(&self, parts: &mut [Value]) -> Result<Vec<u8>, String> {
        for (part, field) in parts.iter_mut().zip(&self.fields) {
            (field.normalize)(part);
            // The empty text must sort before hidden decimals, which are bytes.
            if field.may_hide_decimal && matches!(part, Value::Text(text) if text.is_empty()) {
                *part = Value::List(Vec::new());
            }
        }
        key::encode(parts)
    }

    /// Replaces each omitted default that the index lists under null. Returns the replaced values and their positions.
    pub(super) fn take_defaults(
        &self,
        typed: &dyn Typed,
        open: &Open,
        parts: &mut [Value],
    ) -> Result<Vec<(usize, Value)>, String> {
        let mut taken = Vec::new();
        for (at, field) in self.fields.iter().enumerate().take(parts.len()) {
            let is_default = match &field.source.default {
                _ if parts[at] == Value::Null => false,
                Some(Value::Null) => false,
                Some(default) => self.is_unique && field.are_equal(default, &parts[at]),
                None => field.may_hide_default && self.is_hidden_default(typed, open, parts, at)?,
            };
            if is_default {
                taken.push((at, std::mem::take(&mut parts[at])));
            }
        }
        Ok(taken)
    }

    /// Whether `parts[at]` has no entry, and stored rows show that serde omits this value.
    fn is_hidden_default(
        &self,
        typed: &dyn Typed,
        open: &Open,
        parts: &[Value],
        at: usize,
    ) -> Result<bool, String> {
        let table = self.table(open.declared.name);
        let entries = |prefix: &[u8], limit| {
            open.store
                .scan(&table, prefix, &key::above(prefix), false, limit)
        };
        let mut sought = parts[..=at].to_vec();
        self.match_decimals(open, &mut sought, at + 1, false)?;
        if !entries(&self.encode(&mut sought.clone())?, 1).is_empty() {
            return Ok(false);
        }
        sought[at] = Value::Null;
        let samples = entries(&self.encode(&mut sought)?, MAX_SAMPLED_ROWS);
        Ok(samples.iter().any(|entry| {
            open.get(key::skip_parts(&entry.key, self.fields.len()))
                .and_then(|row| RowProbe::new(typed, &row.value))
                .is_some_and(|probe| probe.omits(&self.fields[at].source.member, &parts[at]))
        }))
    }

    /// Whether a row under null has a value that `take_defaults` returned. Panics if the row's default is unknown.
    pub(super) fn has_default(
        &self,
        typed: &dyn Typed,
        json: &[u8],
        at: usize,
        value: &Value,
    ) -> bool {
        let field = &self.fields[at];
        let name = &field.source.member;
        let Some(probe) = RowProbe::new(typed, json).filter(|probe| probe.get(name).is_none())
        else {
            return false;
        };
        if field.source.default.is_some() {
            return true;
        }
        probe.omits(name, value)
            && match probe.absent(name) {
                Some((_, default)) => field.are_equal(&default, value),
                None => panic!(
                    "the index `{}` cannot find the rows that omit {:.80}: remove `skip_serializing_if` from `{name}`",
                    self.name,
                    key::json(value)
                ),
            }
    }

    /// Converts the values of a lookup or a bound for the fields in which the index has hidden decimals. The first
    /// `exact` values are compared only for equality. Integers sort before all decimals, and other texts after them.
    pub(super) fn match_decimals(
        &self,
        open: &Open,
        parts: &mut [Value],
        exact: usize,
        is_cursor: bool,
    ) -> Result<(), String> {
        for (at, field) in self.fields.iter().enumerate().take(parts.len()) {
            if !field.may_hide_decimal || !matches!(parts[at], Value::Text(_) | Value::Int(_)) {
                continue;
            }
            let decimal = decimal::hidden_part(&parts[at]);
            // The empty text sorts before all decimals, and a word such as "unlimited" sorts after them.
            let is_word =
                matches!(&parts[at], Value::Text(text) if text.is_empty() || text.as_str() >= ":");
            if is_word || (decimal.is_none() && at < exact) {
                continue;
            }
            let (table, prefix) = (
                self.table(open.declared.name),
                self.encode(&mut parts[..at].to_vec())?,
            );
            let has_entry = |start: &[u8], end: &[u8]| {
                let [start, end] = [start, end].map(|rest| [&prefix, rest].concat());
                !open.store.scan(&table, &start, &end, false, 1).is_empty()
            };
            if !has_entry(&[key::BYTES, b'-'], &[key::STRING]) {
                continue;
            }
            let has_value = |part: &Value| {
                key::encode(std::slice::from_ref(part))
                    .is_ok_and(|part| has_entry(&part, &key::above(&part)))
            };
            let is_integer = matches!(parts[at], Value::Int(_));
            if at >= exact && has_entry(&[key::FALSE], &[key::BYTES]) {
                if !is_cursor {
                    open.warn_of_order(
                        &table,
                        "integers and decimals separately, so 2 sorts before 1.5",
                    );
                }
                if is_integer {
                    continue;
                }
            }
            let is_plain = (at < exact || is_cursor) && has_value(&parts[at]);
            let is_decimal = || decimal.as_ref().is_some_and(has_value);
            if is_plain && (is_integer || !is_decimal()) {
                continue;
            }
            let is_ambiguous = is_plain
                || (at >= exact
                    && has_entry(&[key::STRING], &[key::STRING, b':'])
                    && !(is_cursor && is_decimal()));
            assert!(
                !is_ambiguous,
                "`{table}` has both decimals and other values in `{}`: give the field one type",
                field.source.member
            );
            parts[at] = decimal.unwrap_or_else(|| {
                panic!(
                    "`{table}` does not accept the bound {:.80}: pass a decimal",
                    key::json(&parts[at])
                )
            });
        }
        Ok(())
    }

    /// Whether the row's entry can be computed only if the row type can read the row.
    pub(super) fn needs_probe(&self, row: &IndexedRow<'_>) -> bool {
        self.fields
            .iter()
            .any(|field| field.needs_probe(row.members.get(&field.source.member)))
    }

    /// Finds the entry of an unreadable row. Searches the whole index unless it has the `likely` entry.
    pub(super) fn find_entry(
        &self,
        open: &Open,
        key: &[u8],
        likely: Option<IndexEntry>,
    ) -> Option<IndexEntry> {
        let table = self.table(open.declared.name);
        likely
            .filter(|entry| open.store.get(&table, &entry.key).is_some())
            .or_else(|| {
                let mut pages = Pages::all(&table, false);
                std::iter::from_fn(|| pages.next(&open.store, usize::MAX))
                    .find(|entry| key::skip_parts(&entry.key, self.fields.len()) == key)
                    .map(|entry| IndexEntry {
                        key: entry.key,
                        claim: None,
                    })
            })
    }

    pub(super) fn entry(&self, key: &[u8], row: &IndexedRow<'_>) -> Result<IndexEntry, String> {
        let named = |why| {
            format!(
                "the row {} does not fit the index `{}`: {why}",
                key::display(key),
                self.name
            )
        };
        let part = |field: &IndexedField| field.part(row, self.is_unique).map_err(named);
        let mut parts: Vec<_> = self.fields.iter().map(part).collect::<Result<_, _>>()?;
        let values = self.encode(&mut parts).map_err(named)?;
        Ok(IndexEntry {
            key: key::check_length([&values, key].concat()).map_err(named)?,
            claim: (self.is_unique && !parts.contains(&Value::Null)).then_some(values),
        })
    }

    /// Warns once per field. This is not an error, because the field may belong to only some variants of an enum.
    pub(super) fn warn_of_absent_fields(&self, table: &str, row: &IndexedRow<'_>) {
        for field in &self.fields {
            let member = &field.source.member;
            if row.members.get(member).is_none()
                && field.warns_if_absent.take()
                && field.part(row, self.is_unique) == Ok(Value::Null)
            {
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
        // Hidden decimals are stored as bytes, but are readable only as strings.
        let mut shown = values.to_vec();
        for position in 0..self.fields.len() {
            if let rest @ [key::BYTES, ..] = key::skip_parts(values, position) {
                shown[values.len() - rest.len()] = key::STRING;
            }
        }
        let (name, values) = (&self.name, key::display(&shown));
        Err(format!(
            "`{name}` is unique, and two rows have {values}: give one of them another value"
        ))
    }
}
