//! Verifies that a saved state reads back unchanged.
//!
//! Only a round trip can detect an omitted field that is restored with a different value, or an untagged enum that is
//! restored as a different variant.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Write};

use serde::{Serialize, de::DeserializeOwned};

use super::mark;
use crate::json::{Dialect, Reader, Writer, normalize_name, step};
use crate::{Error, Value};

/// A node does not read a larger state back: three copies could exceed the memory limit and prevent every export.
const MAX_CHECKED_BYTES: usize = if cfg!(target_family = "wasm") {
    1 << 20
} else {
    isize::MAX as usize
};

const UNCHECKED: &str = "the state exceeds 1 MiB, so the SDK has not checked that fields with `skip_serializing_if` \
     and untagged enums are restored unchanged: test an upgrade in a unit test, or move the data into a table";

/// Detects whether a state implements `Debug`, for [`machine!`](crate::machine!). `(&Shown::new(state)).debug()`
/// resolves to `WithDebug` if it does, and to `WithoutDebug` otherwise.
#[derive(Debug)]
pub struct Shown<'a, T>(&'a T);

impl<'a, T> Shown<'a, T> {
    /// Wraps a state.
    pub fn new(state: &'a T) -> Self {
        Self(state)
    }
}

/// Provides `debug` on a [`Shown`] whose state implements `Debug`.
pub trait WithDebug<'a> {
    /// Returns the state as a `Debug` trait object.
    fn debug(&self) -> Option<&'a dyn Debug>;
}

impl<'a, T: Debug> WithDebug<'a> for Shown<'a, T> {
    fn debug(&self) -> Option<&'a dyn Debug> {
        Some(self.0)
    }
}

/// Provides `debug` on a [`Shown`] whose state does not implement `Debug`.
pub trait WithoutDebug {
    /// Returns `None`.
    fn debug(&self) -> Option<&'static dyn Debug> {
        None
    }
}

impl<T> WithoutDebug for &Shown<'_, T> {}

/// Writes a machine's snapshot: the output of [`save_checked`](super::save_checked), and a mark if its text could be
/// mistaken for bytes. Does not require `Debug`.
///
/// # Errors
/// Fails if the state cannot be written, or would be restored with different values.
pub fn save<T: Serialize + DeserializeOwned>(
    state: &T,
    debug: fn(&T) -> Option<&dyn Debug>,
    sink: &mut dyn Write,
) -> Result<(), Error> {
    if write(state, debug, sink)? {
        sink.write_all(mark::ALL_TEXT)?;
    }
    Ok(())
}

/// Writes and verifies a state. Returns whether it has strings that resemble base64, and reads none of them as bytes.
pub(super) fn write<T: Serialize + DeserializeOwned>(
    state: &T,
    debug: fn(&T) -> Option<&dyn Debug>,
    sink: &mut dyn Write,
) -> Result<bool, Error> {
    let mut tee = Tee {
        sink,
        copy: Vec::new(),
        is_truncated: false,
    };
    let Writer {
        needs_mark,
        has_skipped,
        resembles_base64,
        ..
    } = Writer::snapshot(state, &mut tee)?;
    if needs_mark {
        tee.write_all(mark::TRAILER)?;
    }
    // A custom `Serialize` may write bytes as base64 and rely on the reader to decode them.
    let has_ambiguous_text = Cell::new(resembles_base64 == Some(true));
    let accepts_base64 = || {
        has_ambiguous_text.set(false);
        true
    };
    if tee.is_truncated {
        if has_hidden_types::<T>(&tee.copy, &accepts_base64) || has_skipped {
            crate::environment::warn(UNCHECKED);
        }
        return Ok(has_ambiguous_text.get());
    }
    let Ok(saved) = String::from_utf8(tee.copy) else {
        return Ok(false);
    };
    // Ignore read errors: a corrected build may be able to read the state, and the host reports failed restores.
    let mut reader = mark::reader(&saved)?.0.shallow();
    reader.accepts_base64 = &accepts_base64;
    if let Ok(back) = reader.all::<T>()
        && (has_skipped || reader.has_buffered())
    {
        compare([state, &back], debug, &saved, reader.has_buffered())?;
    }
    Ok(has_ambiguous_text.get())
}

/// Whether the start of a state has a value that serde buffers, such as an untagged enum.
fn has_hidden_types<T: DeserializeOwned>(start: &[u8], accepts_base64: &dyn Fn() -> bool) -> bool {
    let text = start.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    let mut reader = Reader::new(text, Dialect::Marked)
        .shallow()
        .without_probes();
    reader.accepts_base64 = accepts_base64;
    // Reading fails where the text is truncated.
    drop(reader.all::<T>());
    reader.has_buffered()
}

/// Checks that the JSON that was just written for a row of a table is read as the same row.
pub(crate) fn read_back<T: Serialize + DeserializeOwned>(
    row: &T,
    debug: fn(&T) -> Option<&dyn Debug>,
    saved: &[u8],
    has_skipped: bool,
) -> Result<(), Error> {
    let saved = str::from_utf8(saved)?;
    let mut reader = mark::reader(saved)?.0.without_probes();
    let back = reader.all::<T>().map_err(|error| {
        Error::new(format!(
            "the row type cannot read what it has written: {}",
            error.within(saved)
        ))
    })?;
    match has_skipped || reader.has_buffered() {
        true => compare([row, &back], debug, saved, reader.has_buffered()),
        false => Ok(()),
    }
}

fn compare<T: Serialize>(
    [state, back]: [&T; 2],
    debug: fn(&T) -> Option<&dyn Debug>,
    saved: &str,
    has_buffered: bool,
) -> Result<(), Error> {
    let mut again = Vec::new();
    super::write(back, &mut again)?;
    if again != saved.as_bytes()
        && let (Ok(before), Ok(after)) = (
            super::parse(saved.as_bytes(), || false),
            super::parse(&again, || false),
        )
        && let Some(path) = difference(&before, &after)
    {
        return Err(Error::new(format!(
            "`{}` would come back as another value: let `default` give what `skip_serializing_if` leaves out, and give \
             an untagged enum a tag",
            path.trim_start_matches('.')
        )));
    }
    match (debug(state), debug(back)) {
        (Some(before), Some(after)) if has_buffered => same_variants(before, after, saved),
        _ => Ok(()),
    }
}

struct Tee<'s> {
    sink: &'s mut dyn Write,
    copy: Vec<u8>,
    is_truncated: bool,
}

impl Write for Tee<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.sink.write_all(bytes)?;
        self.is_truncated |= self.copy.len() + bytes.len() > MAX_CHECKED_BYTES;
        if !self.is_truncated {
            self.copy.extend_from_slice(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sink.flush()
    }
}

/// Returns the path of the first difference. Order is ignored, because `HashMap` and `HashSet` do not preserve it.
fn difference(before: &Value, after: &Value) -> Option<String> {
    if digest(before) == digest(after) {
        return None;
    }
    let deeper = match (before, after) {
        (Value::Object(old), Value::Object(new)) => {
            let old: BTreeMap<_, _> = old.iter().map(|member| (&member.0, &member.1)).collect();
            let new: BTreeMap<_, _> = new.iter().map(|member| (&member.0, &member.1)).collect();
            old.keys()
                .chain(new.keys())
                .find_map(|name| match (old.get(name), new.get(name)) {
                    (Some(old), Some(new)) => Some(step(name) + &difference(old, new)?),
                    _ => Some(step(name)),
                })
        }
        (Value::List(old), Value::List(new)) => (old.iter().zip(new).enumerate())
            .find_map(|(at, (old, new))| Some(format!("[{at}]{}", difference(old, new)?))),
        _ => None,
    };
    Some(deeper.unwrap_or_default())
}

fn digest(value: &Value) -> u64 {
    fn hash(value: impl Hash) -> u64 {
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        hasher.finish()
    }
    hash(match value {
        Value::List(items) => items.iter().map(digest).fold(1, u64::wrapping_add),
        Value::Object(members) => (members
            .iter()
            .map(|member| hash((&member.0, digest(&member.1)))))
        .fold(2, u64::wrapping_add),
        scalar => hash(format!("{scalar:?}")),
    })
}

/// Compares the variant names in two `Debug` outputs. Fails if a saved field loses one variant and gains another.
fn same_variants(before: &dyn Debug, after: &dyn Debug, saved: &str) -> Result<(), Error> {
    let (before, after) = (format!("{before:?}"), format!("{after:?}"));
    if before == after {
        return Ok(());
    }
    let mut counts = BTreeMap::new();
    count_variants(&before, 1, &mut counts);
    count_variants(&after, -1, &mut counts);
    for (path, counts) in counts {
        let find = |sign| counts.iter().find(|entry| entry.1.signum() == sign);
        // A field with `#[serde(skip)]` may differ.
        let is_saved = |field: &String| {
            normalize_name(saved).contains(&format!("\"{}\":", normalize_name(field)))
        };
        if let (Some((old, _)), Some((new, _))) = (find(1), find(-1))
            && path.iter().all(is_saved)
        {
            return Err(Error::new(format!(
                "`{}`: the variant `{old}` would come back as `{new}`: give the untagged enum a tag",
                path.join(".")
            )));
        }
    }
    Ok(())
}

/// The number of occurrences of each variant name, by field path.
type Counts = BTreeMap<Vec<String>, BTreeMap<String, i64>>;

/// Adds `weight` to the count of each capitalised word in the output of a derived `Debug`.
fn count_variants(mut debug: &str, weight: i64, counts: &mut Counts) {
    // For each open bracket, the field that is being shown.
    let mut open: Vec<Option<&str>> = Vec::new();
    while let Some(first) = debug.chars().next() {
        let word = debug.find(|character: char| !character.is_alphanumeric() && character != '_');
        let (word, mut rest) = debug.split_at(word.unwrap_or(debug.len()).max(first.len_utf8()));
        match (first, open.last_mut()) {
            ('"' | '\'', _) => {
                let mut is_escaped = false;
                let end = rest.find(|character| {
                    let was_escaped = is_escaped;
                    is_escaped = !was_escaped && character == '\\';
                    character == first && !was_escaped
                });
                rest = end.map_or("", |end| &rest[end + 1..]);
            }
            ('(' | '[' | '{', _) => open.push(None),
            (')' | ']' | '}', _) => drop(open.pop()),
            ('a'..='z' | '_', Some(field))
                if rest.starts_with(':') && word != "true" && word != "false" =>
            {
                *field = Some(word);
            }
            ('A'..='Z', _) if word != "Some" && word != "None" => {
                let path = open
                    .iter()
                    .flatten()
                    .map(|field| field.to_string())
                    .collect();
                *counts
                    .entry(path)
                    .or_default()
                    .entry(word.into())
                    .or_default() += weight;
            }
            _ => {}
        }
        debug = rest;
    }
}
