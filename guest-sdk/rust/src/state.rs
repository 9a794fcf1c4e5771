//! The usual forms of a snapshot: the state as JSON, which a plugin in any language can read; or a header, and then
//! fields written one by one, so that a large state is never in memory twice.

#[doc(hidden)]
pub mod check; // reads a state back
mod mark; // says that a state has tags
mod tagged; // the binary form of one release

use std::fmt::Debug;
use std::io::{BufRead, Read, Write};

use serde::{Serialize, de::DeserializeOwned};

use crate::Error;
use crate::json::{Dialect, Reader, Writer};

/// Bytes that cross to the host at a time.
pub const CHUNK_BYTES: usize = 64 << 10;

/// The kinds of headers that [`load`] knows, each in one layout. No JSON begins like them.
const TAGGED: &[u8; 8] = b"sdkstate";
const POSTCARD: &[u8; 8] = b"postcard";
const FORMAT: u32 = 1;

/// Why a state with `shared` or `~#ref` is refused.
pub(crate) const SHARING: &str = "the state has an object that is reached in two ways, which Rust cannot keep: let the old build \
     hold it in one place, and its key in the others";

/// What to do about a field that is gone.
pub(crate) const REMEDY: &str = "Take it over with `#[serde(alias)]`, or drop it with a field \
     `#[serde(default, skip_serializing)]` of the type `IgnoredAny`";

/// Writes the whole state as JSON, with one call of `Serialize` and little memory. What JSON has no value for gets a tag that
/// the other SDKs read too: any key, any float, `Some(None)`.
///
/// # Errors
/// The sink fails, or the value's own `Serialize`. Two fields have one name. An object that can change is reached through two
/// `Rc`s or `Arc`s.
pub fn save<T: Serialize>(state: &T, sink: &mut impl Write) -> Result<(), Error> {
    write(state, sink).map(drop)
}

/// As [`save`], and then reads the state back and compares. On a node, the comparison is limited to states of 1 MiB.
/// [`machine!`](crate::machine!) saves in this way.
///
/// # Errors
/// Also if a field that `skip_serializing_if` leaves out, or a variant of an untagged enum, would come back as another.
pub fn save_checked<T>(state: &T, sink: &mut impl Write) -> Result<(), Error>
where
    T: Serialize + DeserializeOwned + Debug,
{
    check::save(state, |state| Some(state), sink)
}

/// Answers whether a field was left out.
pub(crate) fn write<T: Serialize>(state: &T, sink: &mut dyn Write) -> Result<bool, Error> {
    let Writer {
        needs_mark,
        has_skipped,
        ..
    } = Writer::state(state, sink)?;
    if needs_mark {
        sink.write_all(mark::BEHIND)?;
    }
    Ok(has_skipped)
}

/// Reads what [`save`] wrote, in this language or another one, and in any release. Needs its size in memory once more.
///
/// The first release wrote postcard, which has no names: such a state needs the types and the order of fields that it was
/// saved with.
///
/// # Errors
/// The source fails or holds something else, such as a field that `T` does not have or a number that it cannot hold.
pub fn load<T: DeserializeOwned>(source: &mut impl BufRead) -> Result<T, Error> {
    let bytes = read_all(source)?;
    let (state, rest) = if let Some(body) = behind_header(&bytes, POSTCARD)? {
        postcard::take_from_bytes(body).map_err(another)?
    } else if let Some(body) = behind_header(&bytes, TAGGED)? {
        tagged::read(body).map_err(another)?
    } else {
        return parse(&bytes, is_asked_for_field);
    };
    match rest.len() {
        0 => Ok(state),
        extra => Err(left(extra)),
    }
}

/// Takes twice their size in memory. A list that doubles would take up to four times that.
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

/// What follows the header, if it is of this kind.
fn behind_header<'a>(mut bytes: &'a [u8], magic: &[u8; 8]) -> Result<Option<&'a [u8]>, Error> {
    if !bytes.starts_with(magic) {
        return Ok(None);
    }
    match read_header(&mut bytes, magic)? {
        FORMAT => Ok(Some(bytes)),
        format => Err(unknown_format(format)),
    }
}

/// With `reports`, the error is the path of an unknown field for the host (docs/reference/state-form.md), and no sentence.
fn parse<T: DeserializeOwned>(bytes: &[u8], reports: fn() -> bool) -> Result<T, Error> {
    let text = str::from_utf8(bytes).map_err(another)?;
    let (mut reader, state) = mark::reader(text).map_err(another)?;
    reader.all().map_err(|error| match reports() {
        true => {
            let path = serde_json::to_string(&error.way_to_unknown(state));
            Error::new(format!(
                r#"{{"unknown_field":{}}}"#,
                path.unwrap_or_default()
            ))
        }
        false => another(error.within(state)),
    })
}

/// Reads a row of a table. Its tags count with or without a mark.
pub(crate) fn read_row<T: DeserializeOwned>(
    bytes: &[u8],
    drops_unknown_fields: bool,
) -> Result<T, Error> {
    let (_, row) = mark::reader(str::from_utf8(bytes)?)?;
    let mut reader = Reader::new(row, Dialect::Marked);
    reader.drops_unknown_fields = drops_unknown_fields;
    Ok(reader.all().map_err(|error| error.within(row))?)
}

/// Refuses a state for another reason than an unknown field.
pub(crate) fn refusal(why: String) -> Error {
    match is_asked_for_field() {
        true => Error::new(r#"{"unknown_field":[]}"#),
        false => Error::new(why),
    }
}

fn is_asked_for_field() -> bool {
    #[cfg(target_family = "wasm")]
    return crate::Environment::HOST
        .config("coracle.unknown_field")
        .is_some();
    #[cfg(not(target_family = "wasm"))]
    false
}

fn another(error: impl std::fmt::Display) -> Error {
    Error::new(format!("the snapshot is another one: {error}"))
}

/// Writes what kind of state follows, and the version of its layout.
///
/// # Errors
/// The sink fails.
pub fn write_header(sink: &mut impl Write, magic: &[u8; 8], format: u32) -> Result<(), Error> {
    sink.write_all(magic)?;
    sink.write_all(&format.to_le_bytes())?;
    Ok(())
}

/// Reads a header of this kind and answers the version of the layout.
///
/// # Errors
/// The source fails, ends too soon, or holds another kind of state.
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

/// The error of a layout that this plugin does not know.
pub fn unknown_format(format: u32) -> Error {
    Error::new(format!(
        "snapshot format {format} is unknown to this version of the plugin"
    ))
}

/// Writes a number.
///
/// # Errors
/// The sink fails.
pub fn write_u64(sink: &mut impl Write, value: u64) -> Result<(), Error> {
    Ok(sink.write_all(&value.to_le_bytes())?)
}

/// Reads a number.
///
/// # Errors
/// The source fails or ends too soon.
pub fn read_u64(source: &mut impl Read) -> Result<u64, Error> {
    Ok(u64::from_le_bytes(read_array(source)?))
}

/// Writes a length and the bytes.
///
/// # Errors
/// The sink fails, or there are 4 GiB or more.
pub fn write_bytes(sink: &mut impl Write, bytes: &[u8]) -> Result<(), Error> {
    sink.write_all(&u32::try_from(bytes.len())?.to_le_bytes())?;
    Ok(sink.write_all(bytes)?)
}

/// Reads what [`write_bytes`] wrote. A damaged length does not make it allocate more than there is.
///
/// # Errors
/// The source fails, ends too soon, or the length is more than `max`.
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
        return Err(cut());
    }
    Ok(bytes)
}

/// Checks that nothing follows.
///
/// # Errors
/// The source fails, or there are more bytes.
pub fn end(source: &mut impl BufRead) -> Result<(), Error> {
    match source.fill_buf()?.len() {
        0 => Ok(()),
        extra => Err(left(extra)),
    }
}

fn read_array<const N: usize>(source: &mut impl Read) -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    source.read_exact(&mut bytes).map_err(|_| cut())?;
    Ok(bytes)
}

fn cut() -> Error {
    Error::new("snapshot ends too soon")
}

fn left(extra: usize) -> Error {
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
        assert!(error(&old(b"\x80")).starts_with("the snapshot is another one: "));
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
                .starts_with("the snapshot is another one: ")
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
