//! Numbers, read without rounding.

use super::token::{Token, Want};
use super::{Dialect, Error, Result};

/// The number with this spelling, as near to what is wanted as it can be without a loss.
pub(super) fn token(spelling: &str, whole: bool, want: Want, dialect: Dialect) -> Result<Token> {
    let token = match want {
        Want::F32 => single(spelling, whole, dialect).map(Token::F32),
        Want::F64 => double(spelling, whole, dialect).map(Token::F64),
        _ if !whole => double(spelling, whole, dialect).map(Token::F64),
        _ => integer(spelling, want, dialect),
    };
    token.ok_or_else(|| {
        let kind = match want {
            Want::F32 => "an f32",
            Want::F64 => "an f64",
            _ => "its type",
        };
        inexact(spelling, kind)
    })
}

pub(super) fn inexact(spelling: &str, kind: &str) -> Error {
    Error::loss(format!("{kind} cannot hold {spelling:.60} exactly"))
}

/// Whether a number without an exponent has more digits than every `f64` keeps.
pub(super) fn exceeds_double(spelling: &str) -> bool {
    let digits = spelling
        .trim_matches(['-', '0', '.'])
        .bytes()
        .filter(u8::is_ascii_digit);
    !spelling.contains(['e', 'E']) && digits.count() > f64::DIGITS as usize
}

fn integer(spelling: &str, want: Want, dialect: Dialect) -> Option<Token> {
    let narrow = spelling.parse().map(Token::U64);
    if let Ok(token) = narrow.or_else(|_| spelling.parse().map(Token::I64)) {
        return Some(token);
    }
    // Few visitors know 128 bits, and JavaScript and Go spell the float 1e20 so.
    let float = double(spelling, true, dialect).filter(|it| it.to_string() == spelling);
    if let (Want::Any, Some(float)) = (want, float) {
        return Some(Token::F64(float));
    }
    let wide = spelling.parse().map(Token::I128);
    wide.or_else(|_| spelling.parse().map(Token::U128)).ok()
}

pub(super) fn double(spelling: &str, whole: bool, dialect: Dialect) -> Option<f64> {
    let number = spelling.parse().ok().filter(|it: &f64| it.is_finite())?;
    let is_small = number.abs() < (1_u64 << f64::MANTISSA_DIGITS) as f64;
    (!whole || is_small || spells(number, spelling, dialect)).then_some(number)
}

pub(super) fn single(spelling: &str, whole: bool, dialect: Dialect) -> Option<f32> {
    let number = spelling.parse().ok().filter(|it: &f32| it.is_finite())?;
    let is_short = spelling.len() <= f32::DIGITS as usize + 1 && number.is_normal();
    let fits = match whole {
        true => is_short || spells(number, spelling, dialect),
        // Whoever sends a fraction expects the nearest float, but a saved one may have been an f64.
        false => is_short || dialect == Dialect::Command || was_single(number, spelling),
    };
    fits.then_some(number)
}

/// Whether a float is this whole number. In a state its fewest digits with zeros behind them count too, as others write it.
fn spells(number: impl std::fmt::Display, spelling: &str, dialect: Dialect) -> bool {
    format!("{number:.0}") == spelling
        || dialect != Dialect::Command && number.to_string() == spelling
}

fn was_single(number: f32, spelling: &str) -> bool {
    let mut own = std::io::Cursor::new([0; 24]);
    let written = serde_json::to_writer(&mut own, &number);
    let own = &own.get_ref()[..own.position() as usize];
    let is = |other: Option<f64>| other == spelling.parse().ok();
    written.is_ok() && own == spelling.as_bytes()
        || is(Some(number.into()))
        || is(number.to_string().parse().ok())
}
