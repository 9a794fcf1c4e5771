//! Helpers for writing and reading snapshots.
//!
//! `save` and `load` use JSON, which a plugin in any language can read. Alternatively, write a header and then the
//! individual fields, so that a large state is never in memory twice.

#[doc(hidden)]
pub mod check; // reads a state back
mod mark; // the marker line for type tags
mod tagged; // a legacy binary format

use std::fmt::Debug;
use std::io::{BufRead, Read, Write};

use serde::{Serialize, de::DeserializeOwned};

use crate::Error;
use crate::json::{Dialect, Reader, Writer};

/// The number of bytes transferred to or from the host per call.
pub const CHUNK_BYTES: usize = 64 << 10;

/// The magic bytes of the legacy formats that [`load`] reads. Neither is a valid start of JSON.
const TAGGED: &[u8; 8] = b"sdkstate";
const POSTCARD: &[u8; 8] = b"postcard";
const FORMAT: u32 = 1;

/// The error message for a state that has shared references (`shared` or `~#ref`).
pub(crate) const SHARING: &str = "the state has an object that is reached in two ways, which Rust cannot keep: let the old build \
     hold it in one place, and its key in the others";

/// The hint for a saved field that the type no longer has.
pub(crate) const REMEDY: &str = "Take it over with `#[serde(alias)]`, or drop it with a field \
     `#[serde(default, skip_serializing)]` of the type `IgnoredAny`";

/// Streams the whole state as JSON, calling `Serialize` once. Values that JSON cannot represent, such as compound keys,
/// non-finite floats and `Some(None)`, get type tags that the other SDKs also read.
///
/// # Errors
/// Fails if the sink or the `Serialize` implementation fails, if two fields have the same name, or if two `Rc`s or
/// `Arc`s point to the same mutable object.
pub fn save<T: Serialize>(state: &T, sink: &mut impl Write) -> Result<(), Error> {
    write(state, sink).map(drop)
}

/// Writes the state like [`save`], then verifies that it reads back unchanged. On a node, only states of up to 1 MiB
/// are verified. [`machine!`](crate::machine!) performs the same check.
///
/// # Errors
/// Fails if `save` would fail, or if a field omitted by `skip_serializing_if` or a variant of an untagged enum would be
/// restored with a different value.
pub fn save_checked<T>(state: &T, sink: &mut impl Write) -> Result<(), Error>
where
    T: Serialize + DeserializeOwned + Debug,
{
    check::write(state, |state| Some(state), sink).map(drop)
}

/// Writes the state, and returns whether `skip_serializing_if` omitted a field.
pub(crate) fn write<T: Serialize>(state: &T, sink: &mut dyn Write) -> Result<bool, Error> {
    let Writer {
        needs_mark,
        has_skipped,
        ..
    } = Writer::state(state, sink)?;
    if needs_mark {
        sink.write_all(mark::TRAILER)?;
    }
    Ok(has_skipped)
}

/// Returns a snapshot as a unit test expects it, without the whitespace that only an upgrade needs.
#[cfg(not(target_family = "wasm"))]
pub(crate) fn without_string_kinds(snapshot: Vec<u8>) -> Vec<u8> {
    mark::strip_all_text(&snapshot)
        .map(Vec::from)
        .unwrap_or(snapshot)
}

/// Reads a state written by [`save`], or by any release of another language's SDK. Buffers the whole snapshot in
/// memory.
///
/// The first release used postcard, which stores no field names. Such a snapshot requires the original field types and
/// order.
///
/// # Errors
/// Fails if the source fails or the snapshot does not match `T`, for example because of an unknown field or a number
/// that is out of range.
pub fn load<T: DeserializeOwned>(source: &mut impl BufRead) -> Result<T, Error> {
    let bytes = read_all(source)?;
    let (state, rest) = if let Some(body) = strip_header(&bytes, POSTCARD)? {
        postcard::take_from_bytes(body).map_err(incompatible)?
    } else if let Some(body) = strip_header(&bytes, TAGGED)? {
        tagged::read(body).map_err(incompatible)?
    } else {
        return parse(&bytes, reports_unknown_field);
    };
    match rest.len() {
        0 => Ok(state),
        extra => Err(trailing_bytes(extra)),
    }
}

/// Reads the source in chunks, using twice its size in memory. A growing `Vec` could use four times its size.
fn read_all(source: &mut impl Read) -> Result<Vec<u8>, Error> {
    let mut chunks = Vec::new();
    loop {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        match source.take(CHUNK_BYTES as u64).read_to_end(&mut chunk)? {
            0 => return Ok(chunks.concat()),
            _ => chunks.push(chunk),
        }
    }
}

/// Returns the bytes after the header, or `None` if the input does not start with `magic`.
fn strip_header<'a>(mut bytes: &'a [u8], magic: &[u8; 8]) -> Result<Option<&'a [u8]>, Error> {
    if !bytes.starts_with(magic) {
        return Ok(None);
    }
    match read_header(&mut bytes, magic)? {
        FORMAT => Ok(Some(bytes)),
        format => Err(unknown_format(format)),
    }
}

/// Parses a JSON state. If `reports` returns true, an error contains the machine-readable path of the unknown field
/// instead of a message (docs/reference/state-form.md).
fn parse<T: DeserializeOwned>(bytes: &[u8], reports: fn() -> bool) -> Result<T, Error> {
    let text = str::from_utf8(bytes).map_err(incompatible)?;
    let (mut reader, state) = mark::reader(text).map_err(incompatible)?;
    if mark::strip_all_text(bytes).is_some() {
        reader.accepts_base64 = &|| false;
    }
    reader.all().map_err(|error| match reports() {
        true => {
            let path = serde_json::to_string(&error.unknown_field_path(state));
            Error::new(format!(
                r#"{{"unknown_field":{}}}"#,
                path.unwrap_or_default()
            ))
        }
        false => incompatible(error.within(state)),
    })
}

/// Reads a table row. Type tags are interpreted even if the row has no marker line.
pub(crate) fn read_row<T: DeserializeOwned>(
    bytes: &[u8],
    drops_unknown_fields: bool,
) -> Result<T, Error> {
    let (_, row) = mark::reader(str::from_utf8(bytes)?)?;
    let mut reader = Reader::new(row, Dialect::Marked);
    reader.drops_unknown_fields = drops_unknown_fields;
    Ok(reader.all().map_err(|error| error.within(row))?)
}

/// Creates the error that rejects a state for a reason other than an unknown field.
pub(crate) fn refusal(why: String) -> Error {
    match reports_unknown_field() {
        true => Error::new(r#"{"unknown_field":[]}"#),
        false => Error::new(why),
    }
}

fn reports_unknown_field() -> bool {
    #[cfg(target_family = "wasm")]
    return crate::Environment::HOST
        .config("coracle.unknown_field")
        .is_some();
    #[cfg(not(target_family = "wasm"))]
    false
}

fn incompatible(error: impl std::fmt::Display) -> Error {
    Error::new(format!("the snapshot is incompatible: {error}"))
}

/// Writes a header: magic bytes that identify the kind of state, and a format version.
///
/// # Errors
/// Fails if the sink fails.
pub fn write_header(sink: &mut impl Write, magic: &[u8; 8], format: u32) -> Result<(), Error> {
    sink.write_all(magic)?;
    sink.write_all(&format.to_le_bytes())?;
    Ok(())
}

/// Reads a header and returns its format version.
///
/// # Errors
/// Fails if the source fails, is truncated, or does not start with `magic`.
pub fn read_header(source: &mut impl Read, magic: &[u8; 8]) -> Result<u32, Error> {
    let found: [u8; 8] = read_array(source)?;
    if found != *magic {
        return Err(Error::new(format!(
            "not a snapshot of this kind: begins with \"{}\", expected \"{}\"",
            found.escape_ascii(),
            magic.escape_ascii()
        )));
    }
    Ok(u32::from_le_bytes(read_array(source)?))
}

/// Creates the error for a format version that this plugin does not support.
pub fn unknown_format(format: u32) -> Error {
    Error::new(format!(
        "snapshot format {format} is unknown to this version of the plugin"
    ))
}

/// Writes a little-endian `u64`.
///
/// # Errors
/// Fails if the sink fails.
pub fn write_u64(sink: &mut impl Write, value: u64) -> Result<(), Error> {
    Ok(sink.write_all(&value.to_le_bytes())?)
}

/// Reads a little-endian `u64`.
///
/// # Errors
/// Fails if the source fails or is truncated.
pub fn read_u64(source: &mut impl Read) -> Result<u64, Error> {
    Ok(u64::from_le_bytes(read_array(source)?))
}

/// Writes `bytes` with a length prefix.
///
/// # Errors
/// Fails if the sink fails, or the length is 4 GiB or more.
pub fn write_bytes(sink: &mut impl Write, bytes: &[u8]) -> Result<(), Error> {
    sink.write_all(&u32::try_from(bytes.len())?.to_le_bytes())?;
    Ok(sink.write_all(bytes)?)
}

/// Reads bytes written by [`write_bytes`]. The buffer grows as data arrives, so a corrupt length cannot cause a large
/// allocation.
///
/// # Errors
/// Fails if the source fails or is truncated, or the length exceeds `max`.
pub fn read_bytes(source: &mut impl Read, max: usize) -> Result<Vec<u8>, Error> {
    let length = u32::from_le_bytes(read_array(source)?) as usize;
    if length > max {
        return Err(Error::new(format!(
            "snapshot has a field of {length} bytes, at most {max} are allowed"
        )));
    }
    let mut bytes = Vec::with_capacity(length.min(CHUNK_BYTES));
    source.take(length as u64).read_to_end(&mut bytes)?;
    if bytes.len() < length {
        return Err(truncated());
    }
    Ok(bytes)
}

/// Checks that the source has been read completely.
///
/// # Errors
/// Fails if the source fails or has trailing bytes.
pub fn end(source: &mut impl BufRead) -> Result<(), Error> {
    match source.fill_buf()?.len() {
        0 => Ok(()),
        extra => Err(trailing_bytes(extra)),
    }
}

fn read_array<const N: usize>(source: &mut impl Read) -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    source.read_exact(&mut bytes).map_err(|_| truncated())?;
    Ok(bytes)
}

fn truncated() -> Error {
    Error::new("snapshot ends too soon")
}

fn trailing_bytes(extra: usize) -> Error {
    Error::new(format!("snapshot has at least {extra} bytes after its end"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_path_of_an_unknown_field_is_data() {
        #[derive(Debug, serde::Deserialize)]
        struct Lenient {}
        #[derive(Debug, serde::Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Strict {}
        type Both = BTreeMap<String, (Lenient, Strict)>;
        for (state, path) in [
            (r#"{"a.b":[{"old":1},{}]}"#, r#"["a.b",null,"old"]"#),
            (r#"{"a.b":[{},{"old":1}]}"#, r#"["a.b",null,"old"]"#),
            (r#"{"a.b":7}"#, "[]"),
        ] {
            let report = parse::<Both>(state.as_bytes(), || true).unwrap_err();
            assert_eq!(report.to_string(), format!(r#"{{"unknown_field":{path}}}"#));
        }
    }

    #[test]
    fn postcard_is_read_also_where_its_bytes_are_json() {
        let old = |bytes: &[u8]| [b"postcard\x01\0\0\0", bytes].concat();
        assert_eq!(load(&mut &old(b"1")[..]), Ok(49_u64));
        assert_eq!(load(&mut &b"1"[..]), Ok(1_u64));
        let error = |bytes: &[u8]| load::<u64>(&mut &bytes[..]).unwrap_err().to_string();
        let extra = "snapshot has at least 1 bytes after its end";
        assert_eq!(error(&old(b"11")), extra);
        assert!(error(&old(b"\x80")).starts_with("the snapshot is incompatible: "));
        let newer = "snapshot format 9 is unknown to this version of the plugin";
        assert_eq!(error(b"postcard\x09\0\0\x001"), newer);
        assert_eq!(error(b"sdkstate\x09\0\0\x001"), newer);
    }

    #[test]
    fn value_comes_back_as_it_was_saved() {
        let mut bytes = Vec::new();
        save(&vec![(1u8, "one".to_owned())], &mut bytes).unwrap();
        let loaded: Vec<(u8, String)> = load(&mut &bytes[..]).unwrap();
        assert_eq!(loaded, [(1, "one".to_owned())]);
    }

    #[test]
    fn state_is_what_other_languages_can_read() {
        let mut bytes = Vec::new();
        save(&BTreeMap::from([("a", 1), ("b", 2)]), &mut bytes).unwrap();
        assert_eq!(bytes, br#"{"a":1,"b":2}"#);
        let loaded: BTreeMap<String, u64> = load(&mut &b" { \"b\" : 2 }\n"[..]).unwrap();
        assert_eq!(loaded, BTreeMap::from([("b".to_owned(), 2)]));
    }

    #[test]
    fn a_state_comes_back_however_deep_it_is_and_to_the_last_bit() {
        let deep = "[".repeat(300) + &"]".repeat(300);
        load::<Nested>(&mut deep.as_bytes()).unwrap();
        let number: f64 = 0.1 + 0.2;
        let mut bytes = Vec::new();
        save(&number, &mut bytes).unwrap();
        assert_eq!(
            load::<f64>(&mut &bytes[..]).unwrap().to_bits(),
            number.to_bits()
        );
    }

    #[derive(Debug, serde::Deserialize)]
    struct Nested(#[allow(dead_code, reason = "only its depth counts")] Vec<Self>);

    #[test]
    fn another_kind_of_state_is_named() {
        let error = load::<u8>(&mut &b"KVSTATE\x01"[..]).unwrap_err();
        assert!(
            error
                .to_string()
                .starts_with("the snapshot is incompatible: ")
        );
        let header = read_header(&mut &b"something else"[..], b"KVSTATE\x01");
        assert_eq!(
            header.unwrap_err().to_string(),
            "not a snapshot of this kind: begins with \"somethin\", expected \"KVSTATE\\x01\""
        );
    }

    #[test]
    fn cut_or_extended_state_is_refused() {
        let mut bytes = Vec::new();
        save(&(7u64, "text"), &mut bytes).unwrap();
        for end in 0..bytes.len() {
            assert!(
                load::<(u64, String)>(&mut &bytes[..end]).is_err(),
                "cut at {end}"
            );
        }
        bytes.push(0);
        assert!(load::<(u64, String)>(&mut &bytes[..]).is_err());
    }

    #[test]
    fn damaged_length_neither_allocates_nor_passes() {
        let error = read_bytes(&mut &b"\xff\xff\xff\x7fab"[..], usize::MAX).unwrap_err();
        assert_eq!(error.to_string(), "snapshot ends too soon");
        let error = read_bytes(&mut &b"\x05\0\0\0abcde"[..], 4).unwrap_err();
        assert!(error.to_string().contains("5 bytes, at most 4"), "{error}");
    }
}
