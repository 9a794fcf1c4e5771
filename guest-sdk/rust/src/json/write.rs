//! The single-pass JSON serializer. Plain data is written exactly as by `serde_json`, and other values get a type tag.

use std::io::Write;

use serde::Serialize;
use serde::ser::{self, Error as _};

use super::sharing::Sharing;
use super::{
    ESCAPE, Error, KEEPS_TAGS, MISPLACED_TABLE, NAN_BITS, RAW_NUMBER, RAW_VALUE, Result, Scanner,
    TABLE, TAG,
};
use crate::state::CHUNK_BYTES;

/// The only `f32` whose shortest decimal form changes value when parsed through an `f64`, as serde's buffer does.
const ROUNDED_TWICE: f32 = 7.038531e-26;

/// The initial buffer capacity for a state or a row.
const USUAL_ROW_BYTES: usize = 192;

pub(crate) struct Writer<'s> {
    out: Vec<u8>,
    /// The destination of a state. `None` for a result, which stays in `out` and has no type tags.
    sink: Option<&'s mut dyn Write>,
    /// The length above which `out` is flushed to the sink.
    limit: usize,
    /// An offset in `out`, and the number of nested `Some`s that start there and have produced no output yet.
    somes: (usize, usize),
    /// Whether the next string is raw JSON, to be copied without quoting.
    is_raw: bool,
    /// The field names of the open structs, for detecting duplicates. `keys` does the same, with one key per line, for
    /// maps that may be flattened structs.
    fields: Vec<&'static str>,
    keys: Vec<u8>,
    sharing: Sharing,
    /// The names of the fields that were omitted because they are tables.
    pub(crate) tables: Vec<&'static str>,
    is_table: bool,
    pub(crate) needs_mark: bool,
    pub(crate) has_skipped: bool,
    /// The names of the skipped fields, if the caller needs them.
    skipped: Option<Vec<&'static str>>,
    /// Whether a string could be read as base64, if the caller needs to know.
    pub(crate) resembles_base64: Option<bool>,
}

impl<'s> Writer<'s> {
    #[inline]
    fn new(out: Vec<u8>, sink: Option<&'s mut dyn Write>) -> Self {
        Self {
            out,
            limit: if sink.is_some() {
                CHUNK_BYTES
            } else {
                usize::MAX
            },
            sink,
            somes: (0, 0),
            is_raw: false,
            fields: Vec::new(),
            keys: Vec::new(),
            sharing: Sharing::default(),
            tables: Vec::new(),
            is_table: false,
            needs_mark: false,
            has_skipped: false,
            skipped: None,
            resembles_base64: None,
        }
    }

    /// Writes a state without the marker line. The returned writer reports tables, skipped fields and the use of tags.
    pub(crate) fn state<T: Serialize>(state: &T, sink: &'s mut dyn Write) -> Result<Self> {
        let mut writer = Self::new(Vec::with_capacity(USUAL_ROW_BYTES), Some(sink));
        writer.value(state)?;
        writer.flush().map(|()| writer)
    }

    /// Like [`Self::state`], but also sets `resembles_base64`.
    pub(crate) fn snapshot<T: Serialize>(state: &T, sink: &'s mut dyn Write) -> Result<Self> {
        let mut writer = Self::new(Vec::new(), Some(sink));
        writer.resembles_base64 = Some(false);
        writer.value(state)?;
        writer.flush().map(|()| writer)
    }

    /// Appends a value to `out`, without type tags.
    #[inline]
    pub(crate) fn answer<T: Serialize>(value: &T, out: &mut Vec<u8>) -> Result<()> {
        let mut writer = Self::new(std::mem::take(out), None);
        let written = value.serialize(&mut writer);
        *out = writer.out;
        written
    }

    /// Returns a value's JSON without type tags, and the names of the fields that `skip_serializing_if` has omitted.
    pub(crate) fn with_skipped<T: Serialize>(value: &T) -> Result<(Vec<u8>, Vec<&'static str>)> {
        let mut writer = Self::new(Vec::new(), None);
        writer.skipped = Some(Vec::new());
        value.serialize(&mut writer)?;
        Ok((writer.out, writer.skipped.unwrap_or_default()))
    }

    #[inline]
    fn is_state(&self) -> bool {
        self.sink.is_some()
    }

    #[cold]
    fn flush(&mut self) -> Result<()> {
        if let Some(sink) = &mut self.sink {
            sink.write_all(&self.out).map_err(Error::custom)?;
            self.out.clear();
            self.somes = (0, 0);
        }
        Ok(())
    }

    #[inline]
    fn put(&mut self, text: &str) {
        self.out.extend_from_slice(text.as_bytes());
    }

    #[inline]
    fn write_scalar<T: Serialize + ?Sized>(&mut self, scalar: &T) -> Result<()> {
        serde_json::to_writer(&mut self.out, scalar).map_err(Error::custom)
    }

    #[inline]
    fn value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        if self.sharing.is_pointer::<T>() && self.is_state() {
            let entered = self.sharing.enter(value)?;
            value.serialize(&mut *self)?;
            self.sharing.leave(entered);
            return Ok(());
        }
        value.serialize(self)
    }

    /// Calls `bare`, and wraps its output in `tag` if a state is being written.
    fn tagged(&mut self, tag: &str, bare: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        if !self.is_state() {
            return bare(self);
        }
        self.needs_mark = true;
        self.put(&format!("{{\"{tag}\":"));
        bare(self).map(|()| self.put("}"))
    }

    /// Writes a null-like value. In a state, each enclosing `Some` adds a tag, so that the value is not read as `None`.
    #[inline]
    fn write_null_like(&mut self, write: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let somes = match self.somes {
            (at, count) if at == self.out.len() && self.is_state() => count,
            _ => 0,
        };
        self.needs_mark |= somes > 0;
        (0..somes).for_each(|_| self.put("{\"~#some\":"));
        write(self)?;
        (0..somes).for_each(|_| self.put("}"));
        Ok(())
    }

    /// Writes an infinity or a NaN. `bits` is the hexadecimal representation of a non-canonical NaN.
    #[cold]
    fn infinite(&mut self, number: f64, bits: Option<String>) -> Result<()> {
        if let Some(bits) = bits.filter(|_| self.is_state()) {
            return self.tagged("~#as", |writer| {
                writer.put(&format!("[\"{NAN_BITS}{bits}\","));
                writer.infinite(number, None).map(|()| writer.put("]"))
            });
        }
        let name = match number {
            f64::INFINITY => "Infinity",
            f64::NEG_INFINITY => "-Infinity",
            _ => "NaN",
        };
        self.tagged("~#float", |writer| writer.write_scalar(name))
    }

    /// Writes a type tag that a `Value` has preserved.
    #[cold]
    fn write_preserved_tag<T: Serialize + ?Sized>(&mut self, tag: &str, bare: &T) -> Result<()> {
        let write = |writer: &mut Self| writer.tagged(tag, |writer| bare.serialize(writer));
        let start = self.out.len();
        match tag {
            "~#some" | "~#undefined" => self.write_null_like(write)?,
            _ => write(self)?,
        }
        if !self.is_state() && matches!(tag, "~#int" | "~#class" | "~#as") {
            let written = self.take_back(start);
            let mut parts = Scanner::new(&written, 0);
            match parts.take(b'[') && parts.value().is_ok() && parts.take(b',') {
                true => self.put(parts.value()?),
                false => self.put(written.trim_matches('"')),
            }
        }
        Ok(())
    }

    fn take_back(&mut self, start: usize) -> String {
        self.somes = (0, 0);
        String::from_utf8(self.out.split_off(start)).unwrap_or_default()
    }

    /// Writes an object key, converting it to a string if necessary. Returns the key's offset in `out`.
    #[inline]
    fn key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<usize> {
        let (start, limit) = (
            self.out.len(),
            std::mem::replace(&mut self.limit, usize::MAX),
        );
        self.value(key)?;
        self.limit = limit;
        match self.out[start..] {
            [b'"', b'~', b'#', ..] | [b'[' | b'{' | b'n', ..] => self.escape(start)?,
            [b'"', ..] => {}
            _ => {
                self.out.insert(start, b'"');
                self.out.push(b'"');
            }
        }
        self.out.push(b':');
        Ok(start)
    }

    #[cold]
    fn escape(&mut self, start: usize) -> Result<()> {
        let json = self.take_back(start);
        self.needs_mark = true;
        match self.is_state() {
            true => self.write_scalar(&format!("{ESCAPE}{json}")),
            false if json.starts_with(TAG) => {
                self.put(&json);
                Ok(())
            }
            false => self.write_scalar(&json),
        }
    }

    #[inline]
    fn open(&mut self, first: u8, variant: Option<&'static str>) -> Result<Parts<'_, 's>> {
        if let Some(name) = variant {
            self.out.push(b'{');
            self.key(name)?;
        }
        self.out.push(first);
        Ok(Parts {
            writer: self,
            count: 0,
            names: 0,
            hashes: 0,
            is_variant: variant.is_some(),
            is_loose: false,
        })
    }

    /// Checks the recorded keys from offset `start` for duplicates, then discards them.
    #[inline(never)]
    fn end_keys(&mut self, start: usize) -> Result<()> {
        let mut keys: Vec<_> = self.keys[start..].split(|byte| *byte == b'\n').collect();
        keys.sort_unstable_by_key(|key| (key.len(), *key));
        if let Some(pair) = keys.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(duplicate_field(&name_in(pair[0])));
        }
        self.keys.truncate(start);
        Ok(())
    }
}

/// Returns whether `T` is a table. Using the type name decides this at compile time, before the field name is written.
#[inline]
fn is_table<T: ?Sized>() -> bool {
    let name = std::any::type_name::<T>();
    name.starts_with("coracle_guest::table::Table<") || name == "coracle_guest::table::DroppedTable"
}

/// Decodes a JSON key for an error message.
fn name_in(json: &[u8]) -> String {
    let json = String::from_utf8_lossy(json);
    Scanner::new(&json, 0)
        .string()
        .map_or_else(|_| json.to_string(), Into::into)
}

#[cold]
fn duplicate_field(name: &str) -> Error {
    let message =
        "two fields have this name, by `flatten`, `rename` or `tag`: give one of them another";
    Error::new(message).in_member(name)
}

macro_rules! serialize_scalars {
    ($($method:ident $Scalar:ty),+) => {
        $(#[inline]
        fn $method(self, scalar: $Scalar) -> Result<()> {
            self.write_scalar(&scalar)
        })+
    };
}

impl<'w, 's> ser::Serializer for &'w mut Writer<'s> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Parts<'w, 's>;
    type SerializeTuple = Parts<'w, 's>;
    type SerializeTupleStruct = Parts<'w, 's>;
    type SerializeTupleVariant = Parts<'w, 's>;
    type SerializeMap = Parts<'w, 's>;
    type SerializeStruct = Parts<'w, 's>;
    type SerializeStructVariant = Parts<'w, 's>;

    serialize_scalars!(serialize_u8 u8, serialize_u16 u16, serialize_u32 u32, serialize_u64 u64, serialize_u128 u128);
    serialize_scalars!(serialize_i8 i8, serialize_i16 i16, serialize_i32 i32, serialize_i64 i64, serialize_i128 i128);
    serialize_scalars!(serialize_bool bool, serialize_char char);

    #[inline]
    fn serialize_f32(self, number: f32) -> Result<()> {
        if number.abs() == ROUNDED_TWICE {
            return self.write_scalar(&f64::from(number));
        }
        if number.is_finite() {
            return self.write_scalar(&number);
        }
        let is_unusual = number.is_nan() && number.to_bits() != f32::NAN.to_bits();
        self.infinite(
            number.into(),
            is_unusual.then(|| format!("{:x}", number.to_bits())),
        )
    }

    #[inline]
    fn serialize_f64(self, number: f64) -> Result<()> {
        if number.is_finite() {
            return self.write_scalar(&number);
        }
        let is_unusual = number.is_nan() && number.to_bits() != f64::NAN.to_bits();
        self.infinite(
            number,
            is_unusual.then(|| format!("{:x}", number.to_bits())),
        )
    }

    fn serialize_str(self, text: &str) -> Result<()> {
        if self.is_raw {
            self.is_raw = false;
            self.put(text);
            return Ok(());
        }
        if self.resembles_base64 == Some(false) {
            self.resembles_base64 = Some(super::foreign::resembles_base64(text));
        }
        if text.len() > self.limit {
            self.flush()?;
            if let Some(sink) = &mut self.sink {
                return serde_json::to_writer(sink, text).map_err(Error::custom);
            }
        }
        self.write_scalar(text)
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result<()> {
        self.collect_seq(bytes)
    }

    #[inline]
    fn serialize_none(self) -> Result<()> {
        self.write_null_like(|writer| {
            writer.put("null");
            Ok(())
        })
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        let (at, count) = self.somes;
        let here = self.out.len();
        self.somes = (here, if at == here { count + 1 } else { 1 });
        self.value(value)
    }

    fn serialize_unit(self) -> Result<()> {
        self.serialize_none()
    }

    fn serialize_unit_struct(self, name: &str) -> Result<()> {
        match name {
            TABLE if std::mem::take(&mut self.is_table) => Ok(()),
            TABLE => Err(Error::new(MISPLACED_TABLE)),
            _ => self.serialize_none(),
        }
    }

    fn serialize_unit_variant(self, _: &str, _: u32, name: &str) -> Result<()> {
        self.serialize_str(name)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Result<()> {
        self.value(value)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        owner: &str,
        _: u32,
        name: &str,
        value: &T,
    ) -> Result<()> {
        if owner == KEEPS_TAGS {
            return self.write_preserved_tag(name, value);
        }
        self.out.push(b'{');
        self.key(name)?;
        self.value(value).map_err(|error| error.in_member(name))?;
        self.out.push(b'}');
        Ok(())
    }

    #[inline]
    fn serialize_seq(self, _: Option<usize>) -> Result<Parts<'w, 's>> {
        self.open(b'[', None)
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Result<Parts<'w, 's>> {
        self.open(b'[', None)
    }

    #[inline]
    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<Parts<'w, 's>> {
        self.open(b'[', None)
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        _: &str,
        _: u32,
        name: &'static str,
        _: usize,
    ) -> Result<Parts<'w, 's>> {
        self.open(b'[', Some(name))
    }

    #[inline]
    fn serialize_map(self, length: Option<usize>) -> Result<Parts<'w, 's>> {
        let mut parts = self.open(b'{', None)?;
        parts.is_loose = length.is_none() && parts.writer.is_state();
        parts.names = parts.writer.keys.len();
        Ok(parts)
    }

    #[inline]
    fn serialize_struct(self, name: &str, _: usize) -> Result<Parts<'w, 's>> {
        let mut parts = self.open(b'{', None)?;
        parts.names = parts.writer.fields.len();
        if name == RAW_VALUE || name == RAW_NUMBER {
            parts.writer.out.pop();
            parts.is_loose = true;
        }
        Ok(parts)
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        _: &str,
        _: u32,
        name: &'static str,
        _: usize,
    ) -> Result<Parts<'w, 's>> {
        let mut parts = self.open(b'{', Some(name))?;
        parts.names = parts.writer.fields.len();
        Ok(parts)
    }
}

/// A list or object that is being serialized.
pub(crate) struct Parts<'w, 's> {
    writer: &'w mut Writer<'s>,
    count: usize,
    /// The index at which this object's names start in the writer's `fields` or `keys`.
    names: usize,
    /// A Bloom filter of the field names so far, which avoids most comparisons in the check for duplicates.
    hashes: u32,
    is_variant: bool,
    /// For a map, whether it may be a flattened struct with duplicate keys. For a struct, whether it wraps raw JSON.
    is_loose: bool,
}

impl Parts<'_, '_> {
    #[inline]
    fn next(&mut self) -> Result<()> {
        if self.writer.out.len() > self.writer.limit {
            self.writer.flush()?;
        }
        if self.count > 0 {
            self.writer.out.push(b',');
        }
        self.count += 1;
        Ok(())
    }

    #[inline]
    fn item<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.next()?;
        let written = self.writer.value(value);
        written.map_err(|error| error.in_item(self.count - 1))
    }

    #[inline]
    fn field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<()> {
        match self.is_loose {
            true => self.writer.is_raw = true,
            false if is_table::<T>() && self.writer.is_state() && self.names == 0 => {
                self.writer.tables.push(name);
                self.writer.is_table = true;
            }
            false => self.name(name)?,
        }
        let written = self.writer.value(value);
        written.map_err(|error| error.in_member(name))
    }

    #[inline(never)]
    fn name(&mut self, name: &'static str) -> Result<()> {
        self.next()?;
        if self.writer.is_state() {
            let bit = 1 << ((name.len() + usize::from(name.bytes().next().unwrap_or(0))) % 32);
            if self.hashes & bit != 0 && self.writer.fields[self.names..].contains(&name) {
                return Err(duplicate_field(name));
            }
            self.hashes |= bit;
            self.writer.fields.push(name);
        }
        // Fast path: a lowercase name needs no escaping and cannot be mistaken for a type tag.
        if name.bytes().all(|byte| matches!(byte, b'_'..=b'z')) {
            self.writer.out.push(b'"');
            self.writer.put(name);
            self.writer.put("\":");
            return Ok(());
        }
        self.writer.key(name).map(drop)
    }

    #[inline]
    fn close(self, last: u8) -> Result<()> {
        self.writer.out.push(last);
        if self.is_variant {
            self.writer.out.push(b'}');
        }
        Ok(())
    }
}

macro_rules! items {
    ($($Trait:ident $method:ident),+) => {
        $(impl ser::$Trait for Parts<'_, '_> {
            type Ok = ();
            type Error = Error;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
                self.item(value)
            }

            #[inline]
            fn end(self) -> Result<()> {
                self.close(b']')
            }
        })+
    };
}

items!(SerializeSeq serialize_element, SerializeTuple serialize_element);
items!(SerializeTupleStruct serialize_field, SerializeTupleVariant serialize_field);

macro_rules! fields {
    ($($Trait:ident),+) => {
        $(impl ser::$Trait for Parts<'_, '_> {
            type Ok = ();
            type Error = Error;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<()> {
                self.field(name, value)
            }

            fn skip_field(&mut self, name: &'static str) -> Result<()> {
                self.writer.has_skipped = true;
                if let Some(skipped) = &mut self.writer.skipped {
                    skipped.push(name);
                }
                Ok(())
            }

            #[inline]
            fn end(self) -> Result<()> {
                self.writer.fields.truncate(self.names);
                if self.is_loose { Ok(()) } else { self.close(b'}') }
            }
        })+
    };
}

fields!(SerializeStruct, SerializeStructVariant);

impl ser::SerializeMap for Parts<'_, '_> {
    type Ok = ();
    type Error = Error;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        self.next()?;
        let start = self.writer.key(key)?;
        if self.is_loose {
            let Writer { keys, out, .. } = self.writer;
            keys.extend_from_slice(&out[start..]);
            keys.push(b'\n');
        }
        Ok(())
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.writer.value(value)
    }

    #[inline]
    fn serialize_entry<K: Serialize + ?Sized, T: Serialize + ?Sized>(
        &mut self,
        key: &K,
        value: &T,
    ) -> Result<()> {
        self.serialize_key(key)?;
        self.serialize_value(value)
            .map_err(|error| in_entry(error, key))
    }

    #[inline]
    fn end(self) -> Result<()> {
        if self.is_loose {
            self.writer.end_keys(self.names)?;
        }
        self.close(b'}')
    }
}

#[cold]
#[inline(never)]
fn in_entry<K: Serialize + ?Sized>(error: Error, key: &K) -> Error {
    let mut json = Vec::new();
    match Writer::answer(&key, &mut json) {
        Ok(()) => error.in_member(&name_in(&json)),
        Err(_) => error,
    }
}
