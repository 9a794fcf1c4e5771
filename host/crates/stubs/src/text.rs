//! Escapes untrusted schema text for use in string literals and comments.

use std::fmt::Write as _;

use coracle_contract::printable;
use serde_json::Value;

/// Returns an ASCII string literal that is valid in Python and Go.
pub(crate) fn quoted(text: &str) -> String {
    literal(text, |code| match code {
        ..0x1_0000 => format!("\\u{code:04x}"),
        _ => format!("\\U{code:08x}"),
    })
}

/// Returns an ASCII string literal for TypeScript.
pub(crate) fn script_quoted(text: &str) -> String {
    literal(text, |code| format!("\\u{{{code:x}}}"))
}

/// Formats a string or an integer as a literal.
pub(crate) fn scalar(value: &Value, quoted: fn(&str) -> String) -> String {
    value.as_str().map_or_else(|| value.to_string(), quoted)
}

fn literal(text: &str, escape: fn(u32) -> String) -> String {
    let mut literal = String::from('"');
    for letter in text.chars() {
        match letter {
            '"' | '\\' => _ = write!(literal, "\\{letter}"),
            ' '..='~' => literal.push(letter),
            _ => literal += &escape(letter.into()),
        }
    }
    literal + "\""
}

/// Collapses text to one printable line. Do not start a comment with the result, because tools read directives there.
pub(crate) fn one_line(text: &str) -> String {
    // Go refuses a byte order mark even in a comment.
    let words = text.split(|character: char| character.is_whitespace() || character == '\u{feff}');
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    printable(&words.join(" ")).into_owned()
}

pub(crate) fn joined(all: impl IntoIterator<Item = String>, by: &str) -> String {
    all.into_iter().collect::<Vec<_>>().join(by)
}
