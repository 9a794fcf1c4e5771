//! Recognizes common custom formats of times. Serde presents such a field as a plain string.

/// Formats that do not start with the year, as patterns for [`starts_like`].
const YEAR_LAST: [&str; 6] = [
    "00-00-0000",
    "0-00-0000",
    "00-0-0000",
    "0-0-0000",
    "aaa, 00 aaa 0000",
    "aaa, 0 aaa 0000",
];

/// Returns whether `text` starts with `pattern`, in which `0` matches a digit, `a` a letter, and `-` a date separator.
fn starts_like(text: &str, pattern: &str) -> bool {
    let matches = |(byte, wanted): (u8, u8)| match wanted {
        b'0' => byte.is_ascii_digit(),
        b'a' => byte.is_ascii_alphabetic(),
        b'-' => matches!(byte, b'-' | b'/' | b'.'),
        _ => byte == wanted,
    };
    text.len() >= pattern.len() && text.bytes().zip(pattern.bytes()).all(matches)
}

pub(super) fn is_iso(text: &str) -> bool {
    starts_like(text, "0000-00-00T00:00")
}

/// Whether texts of this format do not sort chronologically among themselves.
pub(super) fn sorts_wrongly(text: &str) -> bool {
    YEAR_LAST.iter().any(|pattern| starts_like(text, pattern))
}

/// Whether a text is a time that does not sort chronologically among times in ISO 8601.
pub(super) fn is_custom(text: &str) -> bool {
    sorts_wrongly(text) || starts_like(text, "0000-00-00 00:00") || starts_like(text, "0000/00/00")
}
