//! Lossless JSON serialization of states, commands and results (docs/reference/state-form.md).
//!
//! In a state, a value that JSON cannot represent is wrapped in a type tag, as in `{"~#float":"NaN"}`. The content of
//! the tag is called the bare form. `serde_json` is used only to format strings and numbers, because the deserializer
//! must look ahead for tags and needs the original digits of numbers.

mod arguments; // the named arguments of a call
mod error; // errors and their locations
mod foreign; // conversions for third-party types
mod members; // access to items, members and variants
mod number; // numbers without rounding
mod probe; // detects data loss in buffered values
mod read; // the deserializer
mod sample; // reduces a value for probing
mod scan; // the syntax
mod sharing; // detects shared mutable objects
mod token; // the tokenizer
mod write; // the serializer

pub(crate) use arguments::{Arguments, Spans};
pub(crate) use error::{Error, Result};
#[cfg(not(target_family = "wasm"))]
pub(crate) use foreign::instant;
pub(crate) use read::{Dialect, Reader};
pub(crate) use scan::{Scanner, path, step};
pub(crate) use write::Writer;

/// The serde type name that [`Value`](crate::Value) uses to read and write type tags unchanged.
pub(crate) const KEEPS_TAGS: &str = "$coracle::Value";

/// The serde type name that identifies a table field.
pub(crate) const TABLE: &str = "$coracle::Table";
/// The error message for a table that is not a direct field of the machine.
pub(crate) const MISPLACED_TABLE: &str = "a table must be and stay a field of the struct in `methods!`, whose fields may then \
     have no `flatten`, and no attributes but `index`, `unique`, `version`, `serde`, `allow` and `expect`";

/// The names of `serde_json`'s `RawValue`, and of its `Number` with the feature `arbitrary_precision`.
pub(crate) const RAW_VALUE: &str = "$serde_json::private::RawValue";
const RAW_NUMBER: &str = "$serde_json::private::Number";

/// The prefix of a type tag, including the opening quote.
const TAG: &str = "\"~#";
/// The prefix of an object key that contains JSON, such as a tuple or a string that resembles a tag.
const ESCAPE: &str = "~#:";

/// In an `~#as` tag, the prefix of the hexadecimal bits of a non-canonical NaN.
const NAN_BITS: &str = "nan:";

/// Normalizes a name so that all of serde's `rename_all` conventions compare equal.
pub(crate) fn normalize_name(name: &str) -> String {
    name.to_lowercase().replace(['_', '-'], "")
}
