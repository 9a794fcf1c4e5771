//! Reads user-edited files and environment variables, tolerating common encodings and stray whitespace.

use std::path::Path;
use std::{env, fs, io};

/// Returns the trimmed value of an environment variable, or `None` if the variable is unset or empty.
pub(super) fn variable(name: &str) -> Option<String> {
    let value = env::var(name).ok()?;
    Some(trimmed(&value).to_owned()).filter(|value| !value.is_empty())
}

/// Trims whitespace, byte order marks and zero-width spaces, which values copied from files often include.
pub(super) fn trimmed(value: &str) -> &str {
    value.trim_matches(|c: char| c.is_whitespace() || ['\u{feff}', '\u{200b}'].contains(&c))
}

/// Reads a text file. Removes byte order marks and trailing whitespace, and converts line endings to LF.
pub(super) fn read(file: &Path) -> io::Result<String> {
    let invalid = || {
        io::Error::new(
            io::ErrorKind::InvalidData,
            "the file is not valid text: save it as UTF-8",
        )
    };
    let text = decode_text(fs::read(file)?).ok_or_else(invalid)?;
    let text = text.replace("\r\n", "\n").replace('\u{feff}', "");
    let lines: Vec<_> = text.split(['\n', '\r']).map(str::trim_ascii_end).collect();
    Ok(lines.join("\n"))
}

/// Decodes UTF-8, UTF-16 or UTF-32. Detects the encoding from a byte order mark or from zero bytes in the first
/// character.
fn decode_text(bytes: Vec<u8>) -> Option<String> {
    let is_big_endian = matches!(bytes[..], [0 | 0xfe, ..]);
    let add = |unit: u32, byte: &u8| unit << 8 | u32::from(*byte);
    let units = |width| {
        bytes.chunks(width).map(move |unit| match is_big_endian {
            true => unit.iter().fold(0, add),
            false => unit.iter().rev().fold(0, add),
        })
    };
    match bytes[..] {
        [0, 0, _, _, ..] | [_, _, 0, 0, ..] => units(4).map(char::from_u32).collect(),
        [0 | 0xfe | 0xff, _, ..] | [_, 0, ..] => {
            let characters = char::decode_utf16(units(2).map(|unit| unit as u16));
            characters.map(Result::ok).collect()
        }
        _ => String::from_utf8(bytes).ok(),
    }
}
