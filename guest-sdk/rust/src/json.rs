//! JSON that gives back what it was given, for states, commands and answers (docs/reference/state-form.md).
//!
//! `serde_json` spells texts and numbers here, but cannot do the rest: a reader has to look into an object for a tag before
//! it tells serde what stands there, and has to see the digits of a number.

mod arguments; // the named arguments of a call
mod error; // what went wrong, and where
mod foreign; // bare forms as the types of other crates want them
mod members; // the parts of lists, objects and variants
mod number; // numbers without rounding
mod probe; // what serde does with the values that it buffers
mod read; // the deserializer
mod sample; // a part of a value that stands for the whole
mod scan; // the syntax
mod sharing; // one object that is reached in two ways
mod token; // the next value, with its tag taken off
mod write; // the serializer

pub(crate) use arguments::{Arguments, Spans};
pub(crate) use error::{Error, Result};
#[cfg(not(target_family = "wasm"))]
pub(crate) use foreign::instant;
pub(crate) use read::{Dialect, Reader};
pub(crate) use scan::{Scanner, path, step};
pub(crate) use write::Writer;

/// The name under which [`Value`](crate::Value) asks for tags, and hands them back.
pub(crate) const KEEPS_TAGS: &str = "$coracle::Value";

/// The name under which a table is serialized, and the error if it stands where none can.
pub(crate) const TABLE: &str = "$coracle::Table";
pub(crate) const MISPLACED_TABLE: &str = "a table must be and stay a field of the struct in `methods!`, whose fields may then \
     have no `flatten`, and no attributes but `index`, `unique`, `version`, `serde`, `allow` and `expect`";

/// The names of `serde_json`'s `RawValue`, and of its `Number` with the feature `arbitrary_precision`.
pub(crate) const RAW_VALUE: &str = "$serde_json::private::RawValue";
const RAW_NUMBER: &str = "$serde_json::private::Number";

/// What a tag begins with, and an escaped key.
const TAG: &str = "\"~#";
const ESCAPE: &str = "~#:";

/// In `~#as`, this and hexadecimal bits name a NaN that is not the usual one.
const NAN_BITS: &str = "nan:";

/// What is left of a name in each of serde's cases.
pub(crate) fn letters(name: &str) -> String {
    name.to_lowercase().replace(['_', '-'], "")
}
