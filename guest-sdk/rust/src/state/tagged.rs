//! The binary form that release db49383 wrote for a state that JSON cannot hold. It has JSON's shape and the names of the
//! fields, and is only read.
//!
//! A value is a tag, and what the tag says. Numbers and lengths are LEB128, signed ones zigzag. A struct is a map from
//! names, and a variant is its name, or a map from its name to its content.

mod read;

pub(super) use read::read;

use serde::de::value::Error;

const UNIT: u8 = 0;
const NONE: u8 = 1;
/// A value follows.
const SOME: u8 = 2;
const FALSE: u8 = 3;
const TRUE: u8 = 4;
/// A number follows: for floats, their bits.
const UNSIGNED: u8 = 5;
const SIGNED: u8 = 6;
const F32: u8 = 7;
const F64: u8 = 8;
/// A length and so many bytes follow.
const TEXT: u8 = 9;
const BYTES: u8 = 10;
/// Values follow until `END`: in a map, keys and values in turn.
const LIST: u8 = 11;
const MAP: u8 = 12;
const END: u8 = 13;
