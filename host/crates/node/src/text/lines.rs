//! Splits streaming text into lines. The result does not depend on chunk boundaries.

use std::io::{self, Read};

use bytes::{Bytes, BytesMut};

use super::TextError;
use super::encoding::{Decoder, UTF8_MARK, Wide, is_binary};

/// The size of the read buffer.
const READ_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub struct Line {
    /// The 1-based line number.
    pub number: u64,
    /// The content, without the line terminator.
    pub bytes: Bytes,
    /// Whether the line had a terminator, which the last line may lack.
    pub(crate) has_end: bool,
}

impl Line {
    pub fn is_blank(&self) -> bool {
        self.bytes.trim_ascii().is_empty()
    }

    pub fn text(&self) -> Result<&str, TextError> {
        str::from_utf8(&self.bytes).map_err(|_| TextError::NotUtf8(self.number))
    }
}

/// How the lines of a text end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    /// LF or CRLF. Any other CR is data.
    Lf,
    Cr,
}

/// What may be changed in the lines.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Content {
    /// Text that a person wrote. Its encoding and line terminator may be guessed, and trailing whitespace is removed.
    #[default]
    Text,
    /// Users' data. It is decoded only as a byte order mark declares, and refused where text would need a guess.
    Commands,
    /// Bytes, which are only split.
    Verbatim,
}

#[derive(Debug, Default)]
pub struct Lines {
    /// The maximum line length, in bytes.
    limit: usize,
    content: Content,
    decoder: Decoder,
    /// The input that is not decoded yet.
    raw: BytesMut,
    text: BytesMut,
    /// The length of the prefix of `text` known to contain no line terminator.
    searched: usize,
    end: Option<End>,
    taken: u64,
    has_ended: bool,
}

impl Lines {
    /// Splits text into lines of at most `limit` bytes.
    pub fn new(limit: usize) -> Self {
        Self {
            limit,
            ..Self::default()
        }
    }

    /// Splits commands at LF or CRLF, and keeps their content.
    pub fn commands(limit: usize) -> Self {
        Self {
            content: Content::Commands,
            end: Some(End::Lf),
            ..Self::new(limit)
        }
    }

    /// Splits bytes at LF or CRLF, without decoding or trimming.
    pub fn verbatim(limit: usize) -> Self {
        Self {
            content: Content::Verbatim,
            decoder: Decoder::Narrow,
            end: Some(End::Lf),
            ..Self::new(limit)
        }
    }

    /// Splits a complete text.
    pub(crate) fn of(bytes: &[u8]) -> Self {
        Self::new(usize::MAX).with_input(bytes)
    }

    /// Supplies the complete input.
    pub(crate) fn with_input(mut self, bytes: &[u8]) -> Self {
        self.push(bytes);
        self.finish();
        self
    }

    pub(crate) fn push(&mut self, piece: &[u8]) {
        self.raw.extend_from_slice(piece);
        let may_guess = self.content == Content::Text;
        self.decoder
            .advance(&mut self.raw, &mut self.text, self.has_ended, may_guess);
    }

    /// Marks the end of the input.
    pub(crate) fn finish(&mut self) {
        self.has_ended = true;
        self.push(&[]);
    }

    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Reads one chunk from `source`. Returns its size, or 0 at the end of the input.
    pub fn read(&mut self, source: &mut impl Read) -> io::Result<usize> {
        let mut piece = vec![0; READ_BYTES];
        let count = loop {
            match source.read(&mut piece) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read?,
            }
        };
        match count {
            0 => self.finish(),
            _ => self.push(&piece[..count]),
        }
        Ok(count)
    }

    /// Returns the number of buffered bytes.
    pub fn waiting(&self) -> usize {
        self.raw.len() + self.text.len()
    }

    /// Returns the next complete line. After an error, later calls return the same error.
    pub fn take(&mut self) -> Result<Option<Line>, TextError> {
        let number = self.taken + 1;
        let Some(end) = self.end.or_else(|| self.choose_end(number)) else {
            return self.decoder.check(number).map(|()| None);
        };
        let is_end = |byte: &u8| *byte == b'\n' || (*byte == b'\r' && end == End::Cr);
        let found = self.text[self.searched..].iter().position(is_end);
        self.searched = found.map_or(self.text.len(), |at| self.searched + at);
        let (line, rest) = self.text.split_at(self.searched);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        if line.len() > self.limit {
            return Err(TextError::TooLong(number, self.limit));
        }
        if found.is_none() {
            self.decoder.check(number)?;
            if !self.has_ended || self.text.is_empty() {
                return Ok(None);
            }
            if self.content == Content::Commands && number == 1 && line.contains(&b'\r') {
                return Err(TextError::OnlyCr);
            }
        }
        if end == End::Cr && rest.starts_with(b"\n") && !line.is_empty() {
            return Err(TextError::MixedEnds(number));
        }
        if let Some(wide) = Wide::guess(line).filter(|_| self.content != Content::Verbatim) {
            return Err(TextError::MixedEncodings(number, wide.name));
        }
        let (length, has_end) = (line.len(), found.is_some());
        let whole = self.text.split_to(self.searched + usize::from(has_end));
        let mut bytes = whole.freeze();
        bytes.truncate(length);
        (self.taken, self.searched) = (number, 0);
        Ok(Some(Line {
            number,
            bytes: if self.content == Content::Text {
                tidy(bytes)
            } else {
                bytes
            },
            has_end,
        }))
    }

    /// Detects the line terminator. A CR may be data, so it is chosen only if no LF occurs within the line limit.
    fn choose_end(&mut self, number: u64) -> Option<End> {
        let max_bytes = self.limit.saturating_add(b"\r\n".len());
        let first = &self.text[..self.text.len().min(max_bytes)];
        let is_all = self.has_ended && self.decoder.check(number).is_ok();
        self.end = match first[self.searched..].contains(&b'\n') {
            true => Some(End::Lf),
            false => (is_all || first.len() == max_bytes).then_some(End::Cr),
        };
        self.searched = if self.end.is_some() { 0 } else { first.len() };
        self.end
    }
}

/// Strips trailing whitespace from a text line, and leading byte order marks, which concatenated files repeat.
fn tidy(mut line: Bytes) -> Bytes {
    while line.starts_with(UTF8_MARK) {
        line = line.slice(UTF8_MARK.len()..);
    }
    let length = line.trim_ascii_end().len();
    let is_text = || str::from_utf8(&line).is_ok() && !line.iter().copied().any(is_binary);
    if length < line.len() && is_text() {
        line.truncate(length);
    }
    line
}
