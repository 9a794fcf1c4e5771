//! Normalizes times in keys and indexes to UTC strings that sort chronologically.

use crate::Value;
use crate::methods::Shape;
use crate::methods::shape::is_type;

const DAY_MINUTES: i64 = 24 * 60;
/// A bias that makes negative years positive, so that their digits sort in order.
const YEAR_BIAS: i64 = 1_000_000_000_000;

/// Formats a time in UTC with nine decimals. The input must be in RFC 3339, with any year and an optional `[zone]`, or
/// in the default format of the `time` crate, such as `2026-01-31 8:30:00.0 +01:00:00`.
pub(crate) fn to_utc(text: &str) -> Option<String> {
    let (date, time) = text.split('[').next()?.split_once(['T', ' '])?;
    let (date, day) = date.rsplit_once('-')?;
    let (year, month) = date.rsplit_once('-')?;
    let year = i64::from(year.parse::<i32>().ok()?);
    let (month, day) = (two_digits(month)?, two_digits(day)?);

    let (clock, zone) = time.split_at(time.find(['Z', '+', '-'])?);
    let clock = clock.trim_end();
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, ""));
    let (clock, second) = clock.rsplit_once(':')?;
    let second = two_digits(second)?;
    let ahead = match zone.split_at(1) {
        ("Z", "") => 0,
        ("+", offset) => offset_seconds(offset)?,
        ("-", offset) => -offset_seconds(offset)?,
        _ => return None,
    };
    // Second 60 is a leap second, and stays in its minute.
    let leap = i64::from(second == 60);
    let seconds = minutes(clock)? * 60 + second - leap - ahead;
    let (minute, second) = (seconds.div_euclid(60), seconds.rem_euclid(60) + leap);

    let (year, month, day) = match (minute.div_euclid(DAY_MINUTES), month, day) {
        (0, ..) => (year, month, day),
        (-1, 1, 1) => (year - 1, 12, 31),
        (-1, _, 1) => (year, month - 1, days_in(year, month - 1)),
        (-1, ..) => (year, month, day - 1),
        _ if day < days_in(year, month) => (year, month, day + 1),
        (_, 12, _) => (year + 1, 1, 1),
        _ => (year, month + 1, 1),
    };
    let minute = minute.rem_euclid(DAY_MINUTES);
    let clock = [minute / 60, minute % 60, second];
    Some(formatted([year, month, day], clock, fraction))
}

/// Whether a text ends in an offset or a zone other than UTC, which the stored instant does not keep.
pub(super) fn has_zone(text: &str) -> bool {
    let text = text.strip_suffix("[UTC]").unwrap_or(text);
    let time = text.split_once(['T', 't', ' ']).unwrap_or_default().1;
    let offset = time.split_once(['+', '-']).unwrap_or_default().1;
    text.ends_with(']') || offset.contains(|letter| !matches!(letter, '0' | ':'))
}

fn formatted(
    [year, month, day]: [i64; 3],
    [hour, minute, second]: [i64; 3],
    fraction: &str,
) -> String {
    let year = sortable_year(year);
    format!("{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{fraction:0<9}Z")
}

pub(super) fn sortable_year(year: i64) -> String {
    // A minus sign sorts before all digits, and a colon sorts after them.
    match year {
        ..0 => format!("-{:012}", YEAR_BIAS + year),
        0..=9999 => format!("{year:04}"),
        _ => format!(":{year:012}"),
    }
}

/// Rewrites the signed year of a date or a naive time, so that a value such as `NaiveDate::MAX` sorts chronologically.
pub(super) fn normalize_year(part: &mut Value) {
    if let Value::Text(text) = part
        && let Some(unsigned) = text.strip_prefix(['+', '-'])
        && let Some(digits) = unsigned.find('-')
        && let Ok(year) = text[..=digits].parse::<i32>()
    {
        text.replace_range(..=digits, &sortable_year(year.into()));
    }
}

/// Like [`normalize`], but keeps a format with a space, which a program may compare with its own partial texts.
pub(super) fn normalize_rfc_3339(part: &mut Value) {
    if matches!(part, Value::Text(text) if !text.contains(' ')) {
        normalize(part);
    }
}

/// Normalizes a value whose type serde hides, if it has the format of a time or a date.
pub(super) fn normalize_hidden(part: &mut Value) {
    let Value::Text(text) = part else { return };
    if let Some(stored) = to_utc(text) {
        *text = stored;
    } else if let Some(unsigned) = text.strip_prefix(['+', '-']) {
        let date = unsigned.split('T').next().unwrap_or_default();
        let pattern = date.replace(|letter: char| letter.is_ascii_digit(), "0");
        let digits = if text.starts_with('+') {
            "00000-00-00"
        } else {
            "0000-00-00"
        };
        if pattern.ends_with(digits)
            && "000000-00-00".ends_with(&pattern)
            && !text.starts_with("+0")
        {
            normalize_year(part);
        }
    }
}

/// Whether the type is a date or a time without an offset.
pub(super) fn is_naive(shape: &Shape) -> bool {
    shape["format"] == "date"
        || is_type(shape, "chrono", &["NaiveDateTime"])
        || is_type(shape, "jiff", &["DateTime"])
}

/// Converts a stored time to ISO 8601 if its year is outside 0 to 9999. Other stored times are in that format already.
pub(super) fn with_signed_year(stored: &str, digits: usize) -> Option<String> {
    let (year, rest) = stored.strip_prefix(['-', ':'])?.split_once('-')?;
    let bias = if stored.starts_with('-') {
        YEAR_BIAS
    } else {
        0
    };
    Some(format!(
        "{:+0width$}-{rest}",
        year.parse::<i64>().ok()? - bias,
        width = digits + 1
    ))
}

/// Whether the type is `std::time::SystemTime`, which serde writes as a record.
pub(super) fn is_system_time(shape: &Shape) -> bool {
    shape["title"] == "SystemTime" && shape["properties"]["secs_since_epoch"].is_object()
}

pub(super) fn is_instant(shape: &Shape) -> bool {
    shape["format"] == "date-time" || is_system_time(shape) || is_other_instant(shape)
}

/// Whether the type is an instant that is written as a text without the format `date-time`.
pub(super) fn is_other_instant(shape: &Shape) -> bool {
    shape["format"].is_null()
        && shape["type"] != "integer"
        && (is_type(shape, "jiff", &["Zoned"])
            || is_type(shape, "time", &["OffsetDateTime", "UtcDateTime"]))
}

/// Returns the stored string for a serialized `SystemTime`, or `None` for any other value.
pub(super) fn of_system_time(time: &Value) -> Option<String> {
    /// The calendar repeats after 400 years.
    const CYCLE_DAYS: i64 = 146_097;

    let field = |name| match time.get(name)? {
        Value::Int(number @ 0..) => i64::try_from(*number).ok(),
        _ => None,
    };
    let (seconds, nanos) = (field("secs_since_epoch")?, field("nanos_since_epoch")?);
    let days = seconds / 60 / DAY_MINUTES;
    let (mut year, mut month, mut day) = (1970 + days / CYCLE_DAYS * 400, 1, days % CYCLE_DAYS + 1);
    let days_in_year = |year| 365 + i64::from(days_in(year, 2) == 29);
    while day > days_in_year(year) {
        (year, day) = (year + 1, day - days_in_year(year));
    }
    while day > days_in(year, month) {
        (month, day) = (month + 1, day - days_in(year, month));
    }
    let clock = [seconds / 3600 % 24, seconds / 60 % 60, seconds % 60];
    // The JSON reader could not convert a later year back to a `SystemTime`.
    (year <= 9999).then(|| formatted([year, month, day], clock, &format!("{nanos:09}")))
}

/// Replaces a time in RFC 3339 by its stored text. Other values, such as the bound `"2026-01"`, stay as they are.
pub(super) fn normalize(part: &mut Value) {
    if let Value::Text(text) = part
        && let Some(stored) = to_utc(text)
    {
        *text = stored;
    }
}

/// Returns whether a string sorts chronologically among ISO 8601 dates or times. A prefix of a time qualifies, even if
/// it ends in characters that sort after every time, as in `"2026-01~"`.
pub(super) fn is_comparable(text: &str, is_date: bool) -> bool {
    let start = text.trim_end_matches(|letter| letter >= 'z');
    let pattern = start.replace(|letter: char| letter.is_ascii_digit(), "0");
    "0000-00-00T00:00:00.000000000".starts_with(&pattern)
        || (is_date && (pattern.starts_with("0000-00-00") || pattern.starts_with("-0000")))
        || to_utc(text).is_some()
}

fn two_digits(text: &str) -> Option<i64> {
    let number = text.parse::<u8>().ok()?;
    (text.len() == 2).then_some(number.into())
}

fn offset_seconds(text: &str) -> Option<i64> {
    match text.split_at_checked("00:00".len())? {
        (whole, "") => Some(minutes(whole)? * 60),
        (whole, rest) => Some(minutes(whole)? * 60 + two_digits(rest.strip_prefix(':')?)?),
    }
}

/// Parses `HH:MM` as a number of minutes, which must be less than a day.
fn minutes(text: &str) -> Option<i64> {
    let (hour, minute) = text.split_once(':')?;
    Some(i64::from(hour.parse::<u8>().ok()?) * 60 + two_digits(minute)?)
        .filter(|total| *total < DAY_MINUTES)
}

fn days_in(year: i64, month: i64) -> i64 {
    match month {
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}
