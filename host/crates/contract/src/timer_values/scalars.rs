//! The values of numbers, times and durations. Each function returns `None` for a text that it cannot read.

use crate::Type;

const SECOND: i128 = 1_000_000_000;

/// The fields that serde gives a `SystemTime` and a `Duration`.
pub(super) const RUST_TIME: [&str; 2] = ["secs_since_epoch", "nanos_since_epoch"];
pub(super) const RUST_DURATION: [&str; 2] = ["secs", "nanos"];

/// The types whose values can be written in several ways.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Time,
    /// A duration, for which a plain number means seconds.
    Seconds,
    /// A duration, for which a plain number means nanoseconds.
    Nanoseconds,
    Decimal,
    Bytes,
}

impl Format {
    pub(super) fn of(shape: &Type) -> Option<Self> {
        let fields = &shape.properties;
        let has = |names: [&str; 2]| {
            fields.len() == 2 && names.iter().all(|name| fields.contains_key(*name))
        };
        Some(match shape.format.as_deref() {
            Some("date-time") => Self::Time,
            Some("seconds") => Self::Seconds,
            Some("nanoseconds") => Self::Nanoseconds,
            Some("decimal") => Self::Decimal,
            Some("byte" | "base64" | "octets") if shape.is_set != Some(true) => Self::Bytes,
            _ if has(RUST_TIME) => Self::Time,
            _ if has(RUST_DURATION) => Self::Seconds,
            _ => return None,
        })
    }
}

/// Splits a number into its significant digits, with the sign, and a power of ten.
fn digits_and_exponent(text: &str) -> Option<(String, i64)> {
    let (sign, text) = text
        .strip_prefix('-')
        .map_or(("", text), |rest| ("-", rest));
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let kept = digits.trim_end_matches('0');
    let shift = i64::try_from(whole.len()).ok()? - i64::try_from(kept.len()).ok()?;
    let exponent = i64::from(exponent.parse::<i32>().ok()?) + shift;
    Some(match kept.trim_start_matches('0') {
        "" => ("0".into(), 0),
        significant => ([sign, significant].concat(), exponent),
    })
}

pub(super) fn decimal(text: &str) -> Option<String> {
    digits_and_exponent(text).map(|(digits, exponent)| format!("{digits}e{exponent}"))
}

/// Like [`decimal`]. SDKs write a large float either with all its digits, or in its shortest form with an exponent.
pub(super) fn number(text: &str) -> Option<String> {
    let exact = decimal(text)?;
    if text.contains(['e', 'E'])
        && let Ok(float) = text.parse::<f64>()
        && float.fract() == 0.0
        && decimal(&format!("{float:e}"))? == exact
    {
        return decimal(&format!("{float:.0}"));
    }
    Some(exact)
}

/// Multiplies a number by a power of ten, and drops the fraction.
pub(super) fn scaled(text: &str, power: i64) -> Option<i128> {
    let (digits, exponent) = digits_and_exponent(text)?;
    let (digits, exponent) = (digits.parse::<i128>().ok()?, exponent + power);
    let factor = 10_i128.checked_pow(exponent.unsigned_abs().try_into().ok()?)?;
    if exponent < 0 {
        Some(digits / factor)
    } else {
        digits.checked_mul(factor)
    }
}

pub(super) fn from_parts(seconds: &str, nanos: &str) -> Option<i128> {
    let nanos = nanos
        .parse()
        .ok()
        .filter(|nanos| (0..SECOND).contains(nanos))?;
    Some(i128::from(seconds.parse::<u64>().ok()?) * SECOND + nanos)
}

/// Returns the nanoseconds since 1970 of an RFC 3339 time, which may end in `[ZONE]`. Returns `None` if the time has no
/// UTC offset.
pub(super) fn instant(text: &str) -> Option<i128> {
    let (date, time) = text.split('[').next()?.split_once(['T', 't', ' '])?;
    let (clock, offset) = time.split_at(time.find(['Z', 'z', '+', '-'])?);
    let offset = match offset.split_at(1) {
        ("Z" | "z", "") => 0,
        ("+", offset) => since_midnight(offset)?,
        ("-", offset) => -since_midnight(offset)?,
        _ => return None,
    };
    let mut parts = date.splitn(3, '-').map(natural);
    let (year, month, day) = (parts.next()??, parts.next()??, parts.next()??);
    let days = days_before(year, month) + day - 1 - days_before(1970, 1);
    Some(days * 86_400 * SECOND + since_midnight(clock)? - offset)
}

/// Counts in years that begin in March, so that a leap day is the last day of its year.
fn days_before(year: i128, month: i128) -> i128 {
    let (year, month) = (year - i128::from(month < 3), (month + 9) % 12);
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    year * 365 + leap_days + (153 * month + 2) / 5
}

fn since_midnight(clock: &str) -> Option<i128> {
    let mut parts = clock.splitn(3, ':');
    let minutes = natural(parts.next()?)? * 60 + natural(parts.next()?)?;
    let nanos = scaled(parts.next().unwrap_or("0"), 9)?;
    (0..60 * SECOND)
        .contains(&nanos)
        .then(|| minutes * 60 * SECOND + nanos)
}

fn natural(digits: &str) -> Option<i128> {
    digits.parse::<u16>().ok().map(i128::from)
}
