//! An order-preserving binary encoding of table keys.
//!
//! Keys are converted to JSON first, so any type that serializes to a supported JSON value can be a key.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::instant;
use crate::json::{Dialect, Reader, Writer};
use crate::methods::Shape;
use crate::methods::shape::is_type;
use crate::store::MAX_KEY_BYTES;
use crate::{Error, Value};

const NULL: u8 = 1;
pub(super) const FALSE: u8 = 2;
const TRUE: u8 = 3;
const NEGATIVE: u8 = 4;
const NATURAL: u8 = 5;
pub(super) const BYTES: u8 = 6;
pub(super) const STRING: u8 = 7;
/// The terminator of a string or byte string.
pub(super) const END: [u8; 2] = [0, 1];
/// The initial buffer capacity, which is enough for most keys.
const USUAL_KEY_BYTES: usize = 48;

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    String,
    Integer,
    Boolean,
    Bytes,
    /// A time, stored as a string that sorts chronologically.
    Instant,
}

impl Kind {
    pub(super) fn of(shape: &Shape) -> Option<Self> {
        if instant::is_instant(shape) {
            return Some(Self::Instant);
        }
        // The `Date` of the crate `time` does not tell serde that it is a string.
        if shape["format"] == "date" {
            return Some(Self::String);
        }
        match shape["type"].as_str()? {
            "string" => Some(Self::String),
            "integer" => Some(Self::Integer),
            "boolean" => Some(Self::Boolean),
            _ => (shape["format"] == "octets").then_some(Self::Bytes),
        }
    }

    fn accepts(self, part: &Value) -> bool {
        matches!(
            (self, part),
            (Self::String | Self::Instant, Value::Text(_))
                | (Self::Integer, Value::Int(_))
                | (Self::Boolean, Value::Bool(_))
                | (Self::Bytes, Value::List(_))
        ) || (self == Self::Instant && instant::of_system_time(part).is_some())
    }
}

/// The type of one part of a key, used to validate the bounds of a scan.
#[derive(Clone, Copy)]
pub(super) struct PartType {
    /// The expected kind, or `None` if any kind is accepted.
    kind: Option<Kind>,
    is_optional: bool,
    is_date: bool,
    is_uuid: bool,
    pub(super) is_naive: bool,
    /// A decimal, a duration or an IP address that is stored as text, so that a range would select the wrong rows.
    pub(super) is_unordered: bool,
    /// Whether an indexed field parses its text in a way that the SDK does not know.
    pub(super) has_custom_format: bool,
}

impl PartType {
    pub(super) fn of(shape: &Shape) -> Self {
        let options = &shape["anyOf"];
        let is_optional = options[1]["type"] == "null";
        let shape = if is_optional { &options[0] } else { shape };
        Self {
            kind: Kind::of(shape),
            is_optional,
            is_date: shape["format"] == "date",
            is_naive: instant::is_naive(shape),
            has_custom_format: false,
            is_uuid: shape["format"] == "uuid",
            is_unordered: shape["format"] == "decimal"
                || is_type(shape, "core", &["IpAddr", "Ipv4Addr", "Ipv6Addr"])
                || (shape["type"] != "integer"
                    && (is_type(shape, "jiff", &["Span", "SignedDuration"])
                        || is_type(shape, "time", &["Duration", "SignedDuration"]))),
        }
    }

    /// Whether a part is a text that does not sort chronologically, where a date or a time is expected.
    pub(super) fn is_malformed(self, part: &Value) -> bool {
        if self.is_naive && matches!(part, Value::Text(text) if text.starts_with(['+', ':'])) {
            return false;
        }
        (self.is_date || self.kind == Some(Kind::Instant))
            && matches!(part, Value::Text(text) if !instant::is_comparable(text, self.is_date))
    }

    /// Converts a text that means the same as a stored value, but would not sort next to it.
    fn normalize(self, part: &mut Value) {
        let Value::Text(text) = part else { return };
        if self.is_uuid {
            text.make_ascii_lowercase();
        }
        // The text of any later time of day already sorts between its date and the next.
        if self.is_date
            && let Some((date, rest)) = text.split_once("T00:00:00")
            && !rest.starts_with('.')
        {
            text.truncate(date.len());
        }
    }

    fn accepts(self, part: &Value) -> bool {
        (self.is_optional && matches!(part, Value::Null))
            || self.kind.is_none_or(|kind| kind.accepts(part))
    }
}

/// Encodes and decodes the keys of one table.
pub(crate) struct Keys {
    pub(crate) kinds: Vec<Kind>,
    /// The kinds in release 0.3.0, which stored a time as the string that serde writes.
    pub(crate) former_kinds: Vec<Kind>,
    shapes: Vec<Shape>,
    pub(super) wanted: Vec<PartType>,
    /// The positions of the decimals.
    pub(super) decimals: Vec<usize>,
    is_tuple: bool,
    is_enum: bool,
}

impl Keys {
    pub(super) fn of(shape: &Shape) -> Option<Self> {
        let items = shape["prefixItems"]
            .as_array()
            .filter(|items| !items.is_empty());
        let parts = items.map_or(std::slice::from_ref(shape), Vec::as_slice);
        let former_kind = |part: &Shape| match part["type"].as_str() {
            Some("string") => Some(Kind::String),
            // The default format of the crate `time` cannot read a stored instant.
            None if instant::is_other_instant(part) => None,
            _ => Kind::of(part),
        };
        Some(Self {
            kinds: parts.iter().map(Kind::of).collect::<Option<_>>()?,
            former_kinds: parts.iter().map(former_kind).collect::<Option<_>>()?,
            shapes: parts.to_vec(),
            wanted: parts.iter().map(PartType::of).collect(),
            decimals: Vec::from_iter(
                (0..parts.len()).filter(|&at| parts[at]["format"] == "decimal"),
            ),
            is_tuple: items.is_some(),
            is_enum: shape["enum"].is_array(),
        })
    }

    pub(super) fn encode(&self, key: &impl Serialize) -> Result<Vec<u8>, String> {
        let bytes = match value(key) {
            Value::List(mut parts) if self.is_tuple => self.encode_parts(&mut parts),
            part => self.encode_parts(&mut [part]),
        };
        check_length(bytes?)
    }

    /// Encodes the first parts of a key.
    pub(super) fn encode_parts(&self, parts: &mut [Value]) -> Result<Vec<u8>, String> {
        self.instants(parts)
            .for_each(|(part, _)| instant::normalize(part));
        encode(parts)
    }

    /// Returns the bytes that start every key with this prefix. `encoded` is the prefix encoded as complete parts.
    pub(super) fn prefix<'e>(&self, prefix: &Value, encoded: &'e [u8]) -> &'e [u8] {
        let is_text = matches!(prefix, Value::Text(_)) || is_bytes(prefix, Some(self.kinds[0]));
        match encoded.strip_suffix(&END) {
            Some(start) if is_text && !self.is_tuple && !self.is_enum => start,
            _ => encoded,
        }
    }

    pub(super) fn decode<K: DeserializeOwned>(&self, bytes: &[u8]) -> Result<K, Error> {
        let mut parts = decode(bytes);
        for (part, shape) in self.instants(&mut parts) {
            let Value::Text(text) = part else { continue };
            let digits = if is_type(shape, "jiff", &["Timestamp", "Zoned"]) {
                6
            } else {
                4
            };
            if let Some(signed) = instant::with_signed_year(text, digits) {
                *text = signed;
            }
            if is_type(shape, "jiff", &["Zoned"]) {
                text.push_str("[UTC]");
            }
        }
        self.assemble(&parts)
    }

    /// Deserializes a key from parts that are in serde's original representation.
    pub(super) fn assemble<K: DeserializeOwned>(&self, parts: &[Value]) -> Result<K, Error> {
        match parts {
            [part] if !self.is_tuple => convert(part),
            parts => convert(&parts),
        }
    }

    /// Returns the first time in a key of the former encoding that has an offset or a zone other than UTC.
    pub(super) fn zoned_time(&self, former_key: &[u8]) -> Option<String> {
        self.instants(&mut decode(former_key))
            .find_map(|(part, _)| match part {
                Value::Text(text) if instant::has_zone(text) => Some(text.clone()),
                _ => None,
            })
    }

    fn instants<'p>(
        &self,
        parts: &'p mut [Value],
    ) -> impl Iterator<Item = (&'p mut Value, &Shape)> {
        let typed = parts.iter_mut().zip(&self.shapes).zip(&self.kinds);
        typed.filter_map(|(part, kind)| (*kind == Kind::Instant).then_some(part))
    }
}

pub(super) fn check_length(key: Vec<u8>) -> Result<Vec<u8>, String> {
    match key.len() {
        ..=MAX_KEY_BYTES => Ok(key),
        length => Err(format!(
            "a key has {length} bytes: shorten it to {MAX_KEY_BYTES}"
        )),
    }
}

pub(super) fn json(value: &impl Serialize) -> String {
    let mut json = Vec::with_capacity(USUAL_KEY_BYTES);
    Writer::answer(value, &mut json).expect("cannot serialize the key");
    String::from_utf8(json).expect("the SDK writes UTF-8")
}

fn convert<T: DeserializeOwned>(from: &impl Serialize) -> Result<T, Error> {
    Ok(Reader::new(&json(from), Dialect::Plain).all()?)
}

pub(super) fn value(key: &impl Serialize) -> Value {
    convert(key).expect("the SDK writes JSON")
}

/// Whether a list is one part of bytes, and not a tuple. Both look alike in JSON, so the expected kind decides.
fn is_bytes(value: &Value, kind: Option<Kind>) -> bool {
    kind == Some(Kind::Bytes)
        && matches!(value, Value::List(items) if !matches!(items[..], [Value::List(_), ..]))
}

/// Adds the parts of nested tuples, such as the cursor `(rank, key)` of a table with tuple keys.
fn flatten(value: &Value, kinds: &[PartType], parts: &mut Vec<Value>) {
    let kind = kinds.get(parts.len()).and_then(|wanted| wanted.kind);
    match value {
        Value::List(items) if !is_bytes(value, kind) => {
            for item in items {
                flatten(item, kinds, parts);
            }
        }
        part => parts.push(part.clone()),
    }
}

/// Splits a scan bound into parts, which must match a prefix of `kinds`.
pub(super) fn parts(bound: &Value, kinds: &[PartType]) -> Result<Vec<Value>, String> {
    let mut parts = Vec::new();
    flatten(bound, kinds, &mut parts);
    for (part, wanted) in parts.iter_mut().zip(kinds) {
        wanted.normalize(part);
    }
    let fits = |(part, kind): (_, &PartType)| kind.accepts(part);
    match parts.len() <= kinds.len() && parts.iter().zip(kinds).all(fits) {
        true => Ok(parts),
        false => Err(format!(
            "{:.80} does not fit the keys of this scan: give their first parts",
            json(bound)
        )),
    }
}

pub(super) fn encode(parts: &[Value]) -> Result<Vec<u8>, String> {
    let mut out = Vec::with_capacity(USUAL_KEY_BYTES);
    for part in parts {
        push(part, &mut out).ok_or_else(|| invalid_part(part))?;
    }
    Ok(out)
}

pub(super) fn invalid_part(part: &Value) -> String {
    format!(
        "{:.80} cannot be part of a key: take a string, a boolean, an integer of 64 bits or a time up to 9999",
        json(part)
    )
}

fn push(part: &Value, out: &mut Vec<u8>) -> Option<()> {
    match part {
        Value::Null => out.push(NULL),
        Value::Bool(truth) => out.push(if *truth { TRUE } else { FALSE }),
        Value::Int(number @ ..0) => {
            out.push(NEGATIVE);
            out.extend(i64::try_from(*number).ok()?.to_be_bytes());
        }
        Value::Int(number) => {
            out.push(NATURAL);
            out.extend(u64::try_from(*number).ok()?.to_be_bytes());
        }
        Value::Text(text) => escape(STRING, text.as_bytes(), out),
        Value::List(_) => escape(BYTES, &convert::<Vec<u8>>(part).ok()?, out),
        _ => escape(STRING, instant::of_system_time(part)?.as_bytes(), out),
    }
    Some(())
}

fn escape(tag: u8, bytes: &[u8], out: &mut Vec<u8>) {
    out.push(tag);
    for &byte in bytes {
        out.push(byte);
        if byte == 0 {
            out.push(0xff);
        }
    }
    out.extend(END);
}

fn unescape(rest: &mut &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    loop {
        let byte = *rest.split_off_first()?;
        if byte == 0 && *rest.split_off_first()? == 1 {
            return Some(bytes);
        }
        bytes.push(byte);
    }
}

/// Returns what follows the first `count` parts of a key.
pub(crate) fn skip_parts(key: &[u8], count: usize) -> &[u8] {
    let rest = (0..count).try_fold(key, |rest, _| match *rest.first()? {
        NEGATIVE | NATURAL => rest.get(1 + size_of::<u64>()..),
        BYTES | STRING => {
            rest.get(rest.windows(END.len()).position(|pair| pair == END)? + END.len()..)
        }
        _ => rest.get(1..),
    });
    rest.unwrap_or_default()
}

/// Decodes the first part of a key and advances `rest` past it.
fn take(rest: &mut &[u8]) -> Option<Value> {
    let eight = |rest: &mut &[u8]| rest.split_off(..8)?.try_into().ok();
    Some(match *rest.split_off_first()? {
        NULL => Value::Null,
        FALSE => Value::Bool(false),
        TRUE => Value::Bool(true),
        NEGATIVE => Value::Int(i64::from_be_bytes(eight(rest)?).into()),
        NATURAL => Value::Int(u64::from_be_bytes(eight(rest)?).into()),
        BYTES => value(&unescape(rest)?),
        STRING => Value::Text(String::from_utf8(unescape(rest)?).ok()?),
        _ => return None,
    })
}

pub(super) fn decode(mut key: &[u8]) -> Vec<Value> {
    std::iter::from_fn(|| take(&mut key)).collect()
}

/// Formats a key for an error message.
pub(crate) fn display(key: &[u8]) -> String {
    Vec::from_iter(decode(key).iter().map(json)).join(", ")
}

/// Returns an exclusive upper bound for the keys that start with `prefix`, which may end within a part.
pub(super) fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    match prefix.iter().rposition(|byte| *byte != 0xff) {
        Some(last) => [&prefix[..last], &[prefix[last] + 1]].concat(),
        None => above(prefix),
    }
}

/// Returns an exclusive upper bound for the keys that start with these complete parts.
pub(super) fn above(parts: &[u8]) -> Vec<u8> {
    [parts, &[0xff]].concat()
}
