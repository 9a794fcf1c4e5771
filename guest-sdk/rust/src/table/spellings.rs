//! Finds the stored spelling of the decimals in a key, so that `1.5` and `1.50` name the same row.
//!
//! A key keeps the text that serde writes, because an upgrade cannot change keys without preventing a rollback. A new
//! key adopts the spellings that stored keys have, which keeps the rows with equal leading parts together.

use super::decimal;
use super::key::{self, END, STRING};
use super::open::Open;
use crate::store::MAX_KEY_BYTES;

/// `BigDecimal` writes an exponent instead of more leading or trailing zeros than these.
const MAX_LEADING_ZEROS: usize = 5;
const MAX_TRAILING_ZEROS: usize = 15;

/// Respells the decimals in a key or in its leading parts. A spelling that is itself stored takes precedence, because
/// earlier SDKs stored a row for each spelling.
pub(super) fn as_stored(open: &Open, key: Vec<u8>) -> Vec<u8> {
    let positions = &open.declared.keys.decimals;
    match positions.is_empty() {
        true => key,
        false => respell(open, key, positions),
    }
}

fn respell(open: &Open, key: Vec<u8>, positions: &[usize]) -> Vec<u8> {
    let Some((&position, later)) = positions.split_first() else {
        return key;
    };
    let (part, tail) = (
        key::skip_parts(&key, position),
        key::skip_parts(&key, position + 1),
    );
    let Some(value) = text_of(part).and_then(decimal::canonical) else {
        return key;
    };
    let head = &key[..key.len() - part.len()];
    let mut parts = Lookup { open, head }.equal_parts(&value);
    parts.sort_by_key(|stored| !part.starts_with(stored));
    let respelled = |stored: &Vec<u8>| respell(open, [head, stored, tail].concat(), later);
    let mut keys = Vec::from_iter(parts.iter().map(respelled));
    if keys.len() > 1 {
        keys.sort_by_cached_key(|key| first_key(open, key, &key::above(key)).is_none());
    }
    keys.into_iter().next().unwrap_or(key)
}

/// Returns the text of the first part. Returns `None` for a text prefix, which has no terminator.
fn text_of(parts: &[u8]) -> Option<&str> {
    let text = parts.strip_prefix(&[STRING])?;
    str::from_utf8(&text[..text.iter().position(|byte| *byte == 0)?]).ok()
}

fn first_key(open: &Open, start: &[u8], end: &[u8]) -> Option<Vec<u8>> {
    let mut rows = open.store.scan(open.declared.name, start, end, false, 1);
    Some(rows.pop()?.key)
}

/// Searches the part that follows `head` in the stored keys.
struct Lookup<'a> {
    open: &'a Open,
    head: &'a [u8],
}

impl Lookup<'_> {
    /// Returns the stored parts that equal a decimal without redundant zeros.
    fn equal_parts(&self, value: &str) -> Vec<Vec<u8>> {
        let mut parts = Vec::new();
        self.add_padded(value, &mut parts);
        if value == "0" {
            self.add_padded("-0", &mut parts);
        }
        let (sign, magnitude) = value.split_at(value.starts_with('-').into());
        let digits = magnitude.trim_start_matches(['0', '.']);
        let leading = (magnitude.len() - digits.len()).saturating_sub("0.".len());
        let trailing = magnitude.len() - magnitude.trim_end_matches('0').len();
        if leading > MAX_LEADING_ZEROS {
            let (first, rest) = digits.split_at(1);
            self.add_exponents(&mut parts, MAX_KEY_BYTES, &|zeros| {
                let mantissa = format!("{sign}{first}.{rest}{}", "0".repeat(zeros));
                (
                    mantissa.trim_end_matches('.').into(),
                    format!("E-{}", leading + 1),
                )
            });
        } else if trailing > MAX_TRAILING_ZEROS {
            self.add_exponents(&mut parts, trailing - MAX_TRAILING_ZEROS, &|zeros| {
                let exponent = trailing - zeros;
                (
                    value[..value.len() - exponent].into(),
                    format!("e+{exponent}"),
                )
            });
        }
        parts
    }

    /// Adds the spellings that differ only in trailing zeros. No other decimal sorts between them.
    fn add_padded(&self, value: &str, parts: &mut Vec<Vec<u8>>) {
        let point = if value.contains('.') { "" } else { "." };
        let mut start = self.starting_with(value);
        let mut end = self.starting_with(&[value, point].concat());
        end.resize(end.len().max(MAX_KEY_BYTES), b'0');
        end.push(b'0');
        while let Some(key) = first_key(self.open, &start, &end) {
            let rest = &key[self.head.len()..];
            let part = &rest[..rest.len() - key::skip_parts(rest, 1).len()];
            start = key::above(&[self.head, part].concat());
            parts.push(part.to_vec());
        }
    }

    /// Adds the spellings with an exponent. `spell` returns the mantissa and the exponent for a number of added zeros.
    fn add_exponents(
        &self,
        parts: &mut Vec<Vec<u8>>,
        count: usize,
        spell: &dyn Fn(usize) -> (String, String),
    ) {
        let exists = |prefix: &[u8]| first_key(self.open, prefix, &key::above(prefix)).is_some();
        for (mantissa, exponent) in (0..count).map(spell) {
            if !exists(&self.starting_with(&mantissa)) {
                return;
            }
            let part = [&[STRING], mantissa.as_bytes(), exponent.as_bytes(), &END].concat();
            if exists(&[self.head, &part].concat()) {
                parts.push(part);
            }
        }
    }

    fn starting_with(&self, text: &str) -> Vec<u8> {
        [self.head, &[STRING], text.as_bytes()].concat()
    }
}
