//! Converts values written by other languages' SDKs to the JSON that types in `std` and well-known crates expect.
//!
//! The SDK does not depend on these crates, so it recognizes a type by its name, `target`. The conversion functions
//! return the replacement JSON, or `None` if the type needs no conversion.

use std::sync::atomic::{AtomicBool, Ordering};

use data_encoding::BASE64;

use super::{Error, Result};
use crate::methods::known::is_named;
use crate::table::instant::to_utc;

const NANOS: i128 = 1_000_000_000;

/// The number of digits that a `rust_decimal::Decimal` can always represent. It rounds longer numbers.
const DECIMAL_DIGITS: usize = 28;

/// Returns whether a type that accepts strings still needs this module to check or convert them.
#[inline]
pub(super) fn misreads_text(target: &str) -> bool {
    target.starts_with("time::")
        || is_decimal(target)
        || is_instant(target)
        || target.ends_with("::Zoned")
}

#[inline]
pub(super) fn is_decimal(target: &str) -> bool {
    target.starts_with("rust_decimal::")
}

/// Returns whether a type stores a time without the zone name that Python appends in brackets.
#[inline]
pub(super) fn is_instant(target: &str) -> bool {
    target == "SystemTime"
        || target.starts_with("chrono::datetime::")
        || target.ends_with("::OffsetDateTime")
}

/// Rewrites the text of a `jiff::Zoned` as its instant in UTC, followed by its zone. jiff would reject the original
/// offset if the rules of the zone have changed since the time was written.
pub(super) fn zoned_instant(text: &str, target: &str) -> Option<String> {
    /// Until 1972 some offsets had seconds, which jiff rounds in the text and restores from the zone.
    const FIRST_EXACT_YEAR: &str = "1973";

    if !is_named(target, "jiff", &["Zoned"]) || text < FIRST_EXACT_YEAR {
        return None;
    }
    Some(to_utc(text)? + &text[text.find('[')?..])
}

pub(super) fn from_text(text: &str, target: &str) -> Result<Option<String>> {
    let unfit = |what: &str| Error::new(format!("{text:.60?} is not {what}"));
    let length = || nanoseconds(text).ok_or_else(|| unfit("seconds with at most nine decimals"));
    let split = |nanos: i128| format!("[{},{}]", nanos.div_euclid(NANOS), nanos.rem_euclid(NANOS));
    Ok(Some(match target {
        // chrono's `TimeDelta` deserializes from this pair.
        "core::time::Duration" | "(i64, i32)" => split(length()?),
        "SystemTime" => {
            split(instant(text).ok_or_else(|| unfit("a time with an offset and no zone"))?)
        }
        // This type would read the 5 in "1.5" as five nanoseconds.
        _ if target.starts_with("time::") && target.ends_with("Duration") => {
            let nanos = length()?;
            format!("[{},{}]", nanos / NANOS, nanos % NANOS)
        }
        _ if is_decimal(target) && !fits_decimal(text) => {
            return Err(super::number::inexact(text, "a Decimal"));
        }
        _ if is_bytes(target) => list(&base64(text)?),
        _ => return Ok(None),
    }))
}

pub(super) fn from_nanoseconds(digits: &str) -> Result<String> {
    let nanos = natural(digits).ok_or_else(|| super::number::inexact(digits, "a Duration"))?;
    Ok(format!("[{},{}]", nanos / NANOS, nanos % NANOS))
}

pub(super) fn is_bytes(target: &str) -> bool {
    let names = ["Vec<u8>", "VecDeque<u8>", "::ByteBuf", "::Bytes"];
    target.starts_with("[u8;") || names.iter().any(|name| target.ends_with(name))
}

/// Checks a client's string that a byte buffer would take as raw text. Client libraries write bytes in base64.
pub(super) fn check_raw_text(text: &str, target: &str) -> Result<()> {
    const PROBLEM: &str = "the string looks like base64, but a byte buffer takes a client's string as raw text: \
         send a list of numbers, or declare `Vec<u8>` for base64 or `String` for text";
    static HAS_WARNED: AtomicBool = AtomicBool::new(false);

    if text.is_empty() || !is_bytes(target) || base64(text).is_err() {
        return Ok(());
    }
    if text.ends_with('=') {
        return Err(Error::new(PROBLEM));
    }
    // Without padding, the string may be an ordinary word such as "test".
    if !HAS_WARNED.swap(true, Ordering::Relaxed) {
        crate::environment::warn(PROBLEM);
    }
    Ok(())
}

/// Returns true for all base64 of at least one byte. Examines only the start, so that a long string costs little.
pub(super) fn resembles_base64(text: &str) -> bool {
    const EXAMINED_BYTES: usize = 32;

    let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/' | b'=');
    !text.is_empty()
        && text.len().is_multiple_of(4)
        && text.bytes().take(EXAMINED_BYTES).all(is_digit)
}

pub(super) fn base64(text: &str) -> Result<Vec<u8>> {
    let bytes = BASE64.decode(text.as_bytes());
    bytes.map_err(|_| Error::new("expected bytes, as a list or in base64"))
}

pub(super) fn list(numbers: &[impl serde::Serialize]) -> String {
    serde_json::to_string(numbers).unwrap_or_default()
}

fn fits_decimal(text: &str) -> bool {
    let digits = text.split(['e', 'E']).next().unwrap_or(text);
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let mantissa = format!("{whole}{fraction}").parse::<i128>();
    fraction.len() <= DECIMAL_DIGITS
        && mantissa.is_ok_and(|mantissa| mantissa.unsigned_abs() >> 96 == 0)
}

/// Converts an integer to num-bigint's format: 32-bit limbs, least significant first, after a sign for `BigInt`.
pub(super) fn from_whole(literal: &str, target: &str) -> Option<String> {
    let is_signed = target.starts_with("(num_bigint::");
    let is_negative = literal.starts_with('-');
    if !is_signed && (is_negative || !target.starts_with("num_bigint::")) {
        return None;
    }
    let mut limbs: Vec<u32> = Vec::new();
    for digit in literal.bytes().filter(u8::is_ascii_digit) {
        let mut carry = u64::from(digit - b'0');
        for limb in &mut limbs {
            carry += u64::from(*limb) * 10;
            (*limb, carry) = (carry as u32, carry >> 32);
        }
        limbs.extend((carry > 0).then_some(carry as u32));
    }
    let sign = i8::from(!limbs.is_empty()) * if is_negative { -1 } else { 1 };
    Some(match is_signed {
        true => format!("[{sign},{}]", list(&limbs)),
        false => list(&limbs),
    })
}

fn natural(digits: &str) -> Option<i128> {
    let is_plain = digits.bytes().all(|byte| byte.is_ascii_digit());
    Some(digits.parse::<u64>().ok().filter(|_| is_plain)?.into())
}

/// Converts decimal seconds such as `-1.5` to nanoseconds.
fn nanoseconds(text: &str) -> Option<i128> {
    let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let scale = 10_i128.pow(9_usize.checked_sub(fraction.len())? as u32);
    Some(sign * (natural(whole)? * NANOS + natural(fraction)? * scale))
}

/// Converts a time such as `2026-12-27T10:00:00.5+01:00` to nanoseconds since the Unix epoch.
pub(crate) fn instant(text: &str) -> Option<i128> {
    let (date, time) = text.split_once('T')?;
    let (time, offset) = time.split_at(time.find(['Z', '+', '-'])?);
    let part =
        |text: &str, at: usize, max| natural(text.get(at..at + 2)?).filter(|number| *number <= max);
    let minutes = |text| Some(part(text, 0, 23)? * 60 + part(text, 3, 59)?);
    let offset = match offset.split_at(1) {
        ("Z", "") => 0,
        ("+", offset) if offset.len() == 5 => minutes(offset)?,
        ("-", offset) if offset.len() == 5 => -minutes(offset)?,
        _ => return None,
    };
    let (year, month, day) = (
        natural(date.get(..4)?)?,
        part(date, 5, 12)?,
        part(date, 8, 31)?,
    );
    // With years that begin in March, a leap day is the last of its year.
    let days = |year: i128, month: i128| {
        let (year, month) = (year - i128::from(month < 3), (month + 9) % 12);
        year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5
    };
    let first = days(year, month);
    let length = days(year + month / 12, month % 12 + 1) - first;
    let seconds = nanoseconds(time.get(6..)?).filter(|nanos| (0..60 * NANOS).contains(nanos))?;
    let minutes = (first + day - 1 - days(1970, 1)) * 24 * 60 + minutes(time)? - offset;
    let is_day = date.len() == 10 && month > 0 && (1..=length).contains(&day);
    is_day.then_some(minutes * 60 * NANOS + seconds)
}
