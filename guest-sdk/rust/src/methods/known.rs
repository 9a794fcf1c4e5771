//! The types of well-known crates that are written as text. The SDK depends on none of these, so it knows them by name.

use std::any::type_name;

/// What a schema and a made-up value need to know of such a type.
pub(crate) struct Known {
    /// The `format` for which generated clients have a type.
    pub(super) format: Option<&'static str>,
    /// A text that it takes.
    pub(crate) sample: &'static str,
}

const UUID: &str = "123e4567-e89b-42d3-a456-426614174000";
const INSTANT: &str = "2030-01-31T00:00:00Z";
const DAY: &str = "2030-01-31";

/// Texts to offer a type that is not known and checks its value.
pub(crate) const GUESSES: [&str; 9] = [
    "1",
    "ann",
    UUID,
    INSTANT,
    DAY,
    "ann@example.com",
    "https://example.com/",
    "127.0.0.1",
    "127.0.0.1:1",
];

pub(super) fn known<T>() -> Option<Known> {
    known_by_name(type_name::<T>())
}

/// Whether a full type name is that of a type of this name in this crate.
pub(crate) fn is_named(full_name: &str, package: &str, names: &[&str]) -> bool {
    let path = full_name.split('<').next().unwrap_or_default();
    let mut segments = path.rsplit("::");
    segments.next().is_some_and(|name| names.contains(&name))
        && segments.any(|module| module == package)
}

pub(crate) fn known_by_name(full_name: &str) -> Option<Known> {
    let name = full_name.split('<').next()?.rsplit("::").next()?;
    let is_in = |package| is_named(full_name, package, &[name]);
    let (format, sample) = match name {
        "Uuid" if is_in("uuid") => (Some("uuid"), UUID),
        "Decimal" if is_in("rust_decimal") => (Some("decimal"), "1"),
        "BigDecimal" if is_in("bigdecimal") => (Some("decimal"), "1"),
        "DateTime" if is_in("chrono") => (Some("date-time"), INSTANT),
        "OffsetDateTime" if is_in("time") => (Some("date-time"), INSTANT),
        "Timestamp" if is_in("jiff") => (Some("date-time"), INSTANT),
        "NaiveDate" if is_in("chrono") => (Some("date"), DAY),
        "Date" if is_in("jiff") || is_in("time") => (Some("date"), DAY),
        "NaiveDateTime" if is_in("chrono") => (None, "2030-01-31T00:00:00"),
        "NaiveTime" if is_in("chrono") => (None, "00:00:00"),
        _ => return None,
    };
    Some(Known { format, sample })
}
