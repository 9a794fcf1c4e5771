//! Recognizes types from well-known crates that serialize as strings.
//!
//! The SDK does not depend on these crates, so it matches the type names.

use std::any::type_name;

/// The schema format and a sample value of a well-known type.
pub(crate) struct KnownType {
    /// The JSON Schema `format`, which generated clients map to a native type.
    pub(super) format: Option<&'static str>,
    /// A string that the type accepts.
    pub(crate) sample: &'static str,
}

const UUID: &str = "123e4567-e89b-42d3-a456-426614174000";
const INSTANT: &str = "2030-01-31T00:00:00Z";
const DAY: &str = "2030-01-31";

/// Sample strings to try on an unknown type that validates its input.
pub(crate) const SAMPLE_STRINGS: [&str; 9] = [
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

pub(super) fn known<T>() -> Option<KnownType> {
    known_by_name(type_name::<T>())
}

/// Returns whether `full_name` is the path of a type in the crate `package` that has one of the given names.
pub(crate) fn is_named(full_name: &str, package: &str, names: &[&str]) -> bool {
    let path = full_name.split('<').next().unwrap_or_default();
    let mut segments = path.rsplit("::");
    segments.next().is_some_and(|name| names.contains(&name))
        && segments.any(|module| module == package)
}

pub(crate) fn known_by_name(full_name: &str) -> Option<KnownType> {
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
    Some(KnownType { format, sample })
}
