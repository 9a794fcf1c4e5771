//! Detects a text's encoding from its first bytes, and transcodes it incrementally to UTF-8.

use bytes::BytesMut;

use super::TextError;

/// The number of bytes used to detect an encoding.
const HEAD_BYTES: usize = 8;

pub(super) const UTF8_MARK: &[u8] = "\u{feff}".as_bytes();

/// The magic numbers of compressed files.
const COMPRESSED: [(&[u8], &str); 5] = [
    (b"\x1f\x8b\x08", "gzip"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\xfd7zXZ\0", "xz"),
    (b"BZh91AY&", "bzip2"),
    (b"PK\x03\x04", "zip"),
];

/// UTF-16 or UTF-32.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wide {
    pub(super) name: &'static str,
    /// The byte order mark, whose length is also the code unit size.
    mark: &'static [u8],
}

/// The supported wide encodings. UTF-32 comes first, because its mark can begin with that of UTF-16.
const WIDE: [Wide; 4] = [
    Wide::new("UTF-32", b"\xff\xfe\0\0"),
    Wide::new("UTF-32", b"\0\0\xfe\xff"),
    Wide::new("UTF-16", b"\xff\xfe"),
    Wide::new("UTF-16", b"\xfe\xff"),
];

impl Wide {
    const fn new(name: &'static str, mark: &'static [u8]) -> Self {
        Self { name, mark }
    }

    /// Guesses the wide encoding of `bytes`, with or without a byte order mark.
    pub(super) fn guess(bytes: &[u8]) -> Option<Self> {
        if !bytes.iter().take(HEAD_BYTES).any(|byte| *byte == 0) {
            return None;
        }
        WIDE.into_iter().find(|wide| wide.fits(bytes))
    }

    /// Whether `bytes` begin like text in this encoding. Commands may be binary, so a few zero bytes are not enough.
    fn fits(self, bytes: &[u8]) -> bool {
        let bytes = bytes.strip_prefix(self.mark).unwrap_or(bytes);
        let head = &bytes[..bytes.len().min(HEAD_BYTES)];
        let is_control = |unit| u8::try_from(unit).is_ok_and(is_binary);
        head.len().is_multiple_of(self.mark.len())
            && self.units(head).next().is_some_and(|first| first <= 0xff)
            && self.units(head).filter(|unit| *unit < 0x80).count() >= 2
            && !self.units(head).any(is_control)
    }

    fn units(self, bytes: &[u8]) -> impl Iterator<Item = u32> {
        let add = |unit: u32, byte: &u8| unit << 8 | u32::from(*byte);
        let units = bytes.chunks_exact(self.mark.len());
        units.map(move |unit| match self.mark {
            [0xff, ..] => unit.iter().rev().fold(0, add),
            _ => unit.iter().fold(0, add),
        })
    }

    /// Appends all complete characters to `text`. Returns the bytes consumed, and whether invalid data follows.
    fn transcode(self, bytes: &[u8], text: &mut BytesMut) -> (usize, bool) {
        let (mut units, mut used) = (self.units(bytes), 0);
        while let Some(unit) = units.next() {
            let (letter, length) = match (unit, self.mark.len()) {
                (0xd800..0xdc00, 2) => {
                    let Some(low) = units.next() else { break };
                    let pair = char::decode_utf16([unit as u16, low as u16]).next();
                    (pair.and_then(Result::ok), 4)
                }
                (_, length) => (char::from_u32(unit), length),
            };
            let Some(letter) = letter else {
                return (used, true);
            };
            text.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
            used += length;
        }
        (used, false)
    }
}

/// Whether `byte` is a control character other than whitespace.
pub(super) fn is_binary(byte: u8) -> bool {
    byte.is_ascii_control() && !byte.is_ascii_whitespace()
}

#[derive(Debug, Default)]
pub(super) enum Decoder {
    /// Too few bytes have arrived to detect the encoding.
    #[default]
    Fresh,
    /// UTF-8 or binary data, which passes through unchanged.
    Narrow,
    Wide(Wide),
    Broken(Wide),
    /// The input resembles this encoding, but may be binary data, because it has no byte order mark.
    Unmarked(Wide),
    Compressed(&'static str),
}

impl Decoder {
    /// Moves all decodable input from `raw` to `text`. Unless `may_guess` is set, a wide encoding needs its mark.
    pub(super) fn advance(
        &mut self,
        raw: &mut BytesMut,
        text: &mut BytesMut,
        has_ended: bool,
        may_guess: bool,
    ) {
        // Do not wait for more input after a short line, because an interactive user expects a response.
        let is_typed = || raw.len() > 1 && raw.contains(&b'\n') && !raw.contains(&0);
        if matches!(self, Self::Fresh) && (raw.len() >= HEAD_BYTES || has_ended || is_typed()) {
            let mark;
            (*self, mark) = Self::of(raw, may_guess);
            drop(raw.split_to(mark));
        }
        match *self {
            Self::Fresh => {}
            Self::Narrow => {
                text.extend_from_slice(raw);
                raw.clear();
            }
            Self::Wide(wide) => {
                let (used, is_wrong) = wide.transcode(raw, text);
                drop(raw.split_to(used));
                if is_wrong || (has_ended && !raw.is_empty()) {
                    *self = Self::Broken(wide);
                }
            }
            Self::Broken(_) | Self::Unmarked(_) | Self::Compressed(_) => raw.clear(),
        }
    }

    /// Returns the decoder for a text that starts with `head`, and the length of its byte order mark.
    fn of(head: &[u8], may_guess: bool) -> (Self, usize) {
        if let Some((_, name)) = COMPRESSED.iter().find(|(magic, _)| head.starts_with(magic)) {
            return (Self::Compressed(name), 0);
        }
        if let Some(wide) = WIDE.into_iter().find(|wide| head.starts_with(wide.mark)) {
            return (Self::Wide(wide), wide.mark.len());
        }
        match head.starts_with(UTF8_MARK) {
            true => (Self::Narrow, UTF8_MARK.len()),
            false if may_guess => (Wide::guess(head).map_or(Self::Narrow, Self::Wide), 0),
            false => (Wide::guess(head).map_or(Self::Narrow, Self::Unmarked), 0),
        }
    }

    /// Fails if decoding has stopped at invalid or compressed input. `line` is reported in the error.
    pub(super) fn check(&self, line: u64) -> Result<(), TextError> {
        match self {
            Self::Broken(wide) => Err(TextError::Broken(line, wide.name)),
            Self::Unmarked(wide) => Err(TextError::Unmarked(wide.name)),
            Self::Compressed(name) => Err(TextError::Compressed(name)),
            _ => Ok(()),
        }
    }
}
