//! Read-only support for the binary format in which release db49383 saved states that JSON could not represent.
//!
//! Each value is a tag byte followed by a payload. Numbers and lengths use LEB128, with zigzag encoding if signed. A
//! struct is a map keyed by field name. A variant is its name, or a map from its name to its content.

mod read;

pub(super) use read::read;

use serde::de::value::Error;

const UNIT: u8 = 0;
const NONE: u8 = 1;
/// The payload is a value.
const SOME: u8 = 2;
const FALSE: u8 = 3;
const TRUE: u8 = 4;
/// The payload of the numeric tags is an integer. Floats are stored as their bits.
const UNSIGNED: u8 = 5;
const SIGNED: u8 = 6;
const F32: u8 = 7;
const F64: u8 = 8;
/// The payload of `TEXT` and `BYTES` is a length followed by the bytes.
const TEXT: u8 = 9;
const BYTES: u8 = 10;
/// The payload of `LIST` and `MAP` is a sequence of values up to `END`. In a map, keys and values alternate.
const LIST: u8 = 11;
const MAP: u8 = 12;
const END: u8 = 13;
