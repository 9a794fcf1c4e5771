//! Decodes user-edited text, tolerating byte order marks, UTF-16, UTF-32, any line ending and trailing whitespace.
//!
//! All files, variables and bodies that a person may have written are read here. Errors never quote the text, which may
//! be secret.

mod encoding;
mod lines;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

pub use lines::Lines;

/// The maximum length of an input line, which exceeds that of any valid command.
pub const MAX_LINE_BYTES: usize = 64 << 20;

/// The maximum size of a file that is read whole.
const MAX_FILE_BYTES: u64 = 256 << 20;

/// An error from decoding text. Line numbers start at 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    #[error("the input is compressed ({0}): unpack it first")]
    Compressed(&'static str),
    #[error("line {0} is not {1}, unlike the preceding text: save the whole file as UTF-8")]
    Broken(u64, &'static str),
    #[error("line {0} is {1}, unlike the preceding text: save the whole file as UTF-8")]
    MixedEncodings(u64, &'static str),
    #[error("line {0} ends in LF, but earlier lines end in CR: use consistent line endings")]
    MixedEnds(u64),
    #[error("line {0} has more than {1} bytes")]
    TooLong(u64, usize),
    #[error("line {0} is not UTF-8: save it as UTF-8")]
    NotUtf8(u64),
    #[error("line {0} has a zero byte, which suggests UTF-16 or binary data: save it as UTF-8")]
    Zero(u64),
    #[error("the value looks like a fragment of UTF-16: read it from a UTF-8 file")]
    CutUtf16,
    #[error("the input looks like {0} without a byte order mark: save it as UTF-8")]
    Unmarked(&'static str),
    #[error("the input has CR but no LF: end each line with LF or CRLF")]
    OnlyCr,
}

impl From<TextError> for io::Error {
    fn from(error: TextError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Reads a file and normalises it with `decode`.
pub fn read(path: &Path) -> io::Result<String> {
    Ok(decode(&read_bytes(path, MAX_FILE_BYTES)?)?)
}

/// Reads a file of at most `limit` bytes.
pub(crate) fn read_bytes(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    // Do not trust the reported size: a device reports zero and may never end.
    if File::open(path)?.take(limit + 1).read_to_end(&mut bytes)? as u64 > limit {
        let reason = format!("the file has more than {limit} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, reason));
    }
    Ok(bytes)
}

/// Normalises text to UTF-8 with LF line endings, without byte order marks or trailing whitespace.
pub(crate) fn decode(bytes: &[u8]) -> Result<String, TextError> {
    let mut text = String::with_capacity(bytes.len());
    let mut lines = Lines::of(bytes);
    while let Some(line) = lines.take()? {
        if line.bytes.contains(&0) {
            return Err(TextError::Zero(line.number));
        }
        text.push_str(line.text()?);
        text.extend(line.has_end.then_some('\n'));
    }
    Ok(text)
}

/// Strips byte order marks and surrounding whitespace from a variable, argument or header copied from a file.
pub fn value(bytes: &[u8]) -> Result<&str, TextError> {
    let bytes = match bytes {
        // A shell leaves out the zero bytes of UTF-16. Other programs end the value at the first one.
        [0xff, 0xfe, rest @ ..] | [0xfe, 0xff, rest @ ..] => Some(rest)
            .filter(|rest| rest.len() > 1 && rest.is_ascii())
            .ok_or(TextError::CutUtf16)?,
        _ => bytes,
    };
    let text = str::from_utf8(bytes).map_err(|_| TextError::NotUtf8(1))?;
    let is_unseen = |c: char| c.is_whitespace() || ['\u{feff}', '\u{200b}'].contains(&c);
    Ok(text.trim_matches(is_unseen))
}

/// Trims a file name like [`value`]. A name that is not valid text is returned unchanged.
pub fn path(name: OsString) -> PathBuf {
    let tidy = value(name.as_bytes()).map(PathBuf::from);
    tidy.unwrap_or_else(|_| name.into())
}
