//! Parses numbers, and rejects those that would lose precision.

use super::token::{Token, ValueKind};
use super::{Dialect, Error, Result};

/// Parses a number into the token closest to the requested type. Fails if precision would be lost.
pub(super) fn token(
    literal: &str,
    whole: bool,
    want: ValueKind,
    dialect: Dialect,
) -> Result<Token> {
    let token = match want {
        ValueKind::F32 => single(literal, whole, dialect).map(Token::F32),
        ValueKind::F64 => double(literal, whole, dialect).map(Token::F64),
        _ if !whole => double(literal, whole, dialect).map(Token::F64),
        _ => integer(literal, want, dialect),
    };
    token.ok_or_else(|| {
        let kind = match want {
            ValueKind::F32 => "an f32",
            ValueKind::F64 => "an f64",
            _ => "its type",
        };
        inexact(literal, kind)
    })
}

pub(super) fn inexact(literal: &str, kind: &str) -> Error {
    Error::loss(format!("{kind} cannot hold {literal:.60} exactly"))
}

/// Returns whether a number without an exponent has more digits than an `f64` is guaranteed to preserve.
pub(super) fn exceeds_double(literal: &str) -> bool {
    let digits = literal
        .trim_matches(['-', '0', '.'])
        .bytes()
        .filter(u8::is_ascii_digit);
    !literal.contains(['e', 'E']) && digits.count() > f64::DIGITS as usize
}

fn integer(literal: &str, want: ValueKind, dialect: Dialect) -> Option<Token> {
    let narrow = literal.parse().map(Token::U64);
    if let Ok(token) = narrow.or_else(|_| literal.parse().map(Token::I64)) {
        return Some(token);
    }
    // Prefer a float: few visitors support 128-bit integers, and JavaScript and Go write the float 1e20 as an integer.
    let float = double(literal, true, dialect).filter(|float| float.to_string() == literal);
    if let (ValueKind::Any, Some(float)) = (want, float) {
        return Some(Token::F64(float));
    }
    let wide = literal.parse().map(Token::I128);
    wide.or_else(|_| literal.parse().map(Token::U128)).ok()
}

pub(super) fn double(literal: &str, whole: bool, dialect: Dialect) -> Option<f64> {
    let number = literal
        .parse()
        .ok()
        .filter(|float: &f64| float.is_finite())?;
    let is_small = number.abs() < (1_u64 << f64::MANTISSA_DIGITS) as f64;
    (!whole || is_small || equals_integer(number, literal, dialect)).then_some(number)
}

pub(super) fn single(literal: &str, whole: bool, dialect: Dialect) -> Option<f32> {
    let number = literal
        .parse()
        .ok()
        .filter(|float: &f32| float.is_finite())?;
    let is_short = literal.len() <= f32::DIGITS as usize + 1 && number.is_normal();
    let fits = match whole {
        true => is_short || equals_integer(number, literal, dialect),
        // A client expects a fraction to be rounded, but a saved value may be an `f64` that must stay exact.
        false => is_short || dialect == Dialect::Command || was_single(number, literal),
    };
    fits.then_some(number)
}

/// Returns whether a float equals the integer in `literal`. A state may also contain the float's shortest digits
/// padded with zeros, as other SDKs write it.
fn equals_integer(number: impl std::fmt::Display, literal: &str, dialect: Dialect) -> bool {
    format!("{number:.0}") == literal
        || dialect != Dialect::Command && number.to_string() == literal
}

fn was_single(number: f32, literal: &str) -> bool {
    let mut own = std::io::Cursor::new([0; 24]);
    let written = serde_json::to_writer(&mut own, &number);
    let own = &own.get_ref()[..own.position() as usize];
    let is = |other: Option<f64>| other == literal.parse().ok();
    written.is_ok() && own == literal.as_bytes()
        || is(Some(number.into()))
        || is(number.to_string().parse().ok())
}
