//! Scans a JSON state (docs/reference/state-form.md) without building a tree. Each value gets a fingerprint that is
//! independent of its formatting.

use std::ops::Range;

/// The maximum nesting depth, at 40 bytes per level. A deeper state is not treated as JSON.
pub(super) const MAX_DEPTH: usize = 1 << 19;

/// The prefix of a marked state's mark.
const MARK: &[u8] = br#"{"~#state":"#;

/// The text that precedes a reference's number in an escaped key.
const ESCAPED_REF: &[u8] = br#"~#ref\":"#;

/// The hash of all references. Their numbers are ignored, because they depend on the writer's traversal order.
const REF: u64 = Hash::of(b"~#ref");

/// In a marked state, the order of the lists under these keys means nothing.
const UNORDERED: [u64; 3] = [Hash::of(b"~#set"), Hash::of(b"~#map"), Hash::of(b"shared")];

/// A state of one JSON value, or of a mark and one value.
#[derive(Debug)]
pub(super) struct Json<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) state: Value,
    pub(super) mark: Option<Value>,
}

#[derive(Debug, Clone)]
pub(super) struct Value {
    pub(super) span: Range<usize>,
    pub(super) print: Fingerprint,
}

/// Two hashes of a value, both independent of the order of object members.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Fingerprint {
    /// The hash that also ignores the order of list items.
    pub(super) content: u64,
    pub(super) ordered: u64,
}

/// A member of an object, or an item of a list.
#[derive(Debug, Clone)]
pub(super) struct Part {
    pub(super) position: usize,
    pub(super) key: Option<Key>,
    pub(super) value: Value,
}

#[derive(Debug, Clone)]
pub(super) struct Key {
    /// The span of the key, excluding its quotes.
    pub(super) span: Range<usize>,
    pub(super) hash: u64,
}

impl From<Key> for Value {
    /// The text of the key, without its quotes.
    fn from(Key { span, hash }: Key) -> Self {
        let (content, ordered) = (hash, hash);
        let print = Fingerprint { content, ordered };
        Self { span, print }
    }
}

impl<'a> Json<'a> {
    /// Scans a state, or returns `None` if it is neither plain nor marked JSON.
    pub(super) fn read(bytes: &'a [u8]) -> Option<Self> {
        let mut plain = Scanner::new(bytes, 0, false);
        let state = plain.value()?;
        if plain.peek().is_none() {
            let mark = None;
            return Some(Self { bytes, state, mark });
        }
        let mut marked = Scanner::new(bytes, 0, true);
        let mut both = [marked.value()?, marked.value()?];
        let is_mark = |value: &Value| bytes[value.span.clone()].starts_with(MARK);
        if !is_mark(&both[0]) {
            both.reverse();
        }
        let [mark, state] = both;
        (is_mark(&mark) && marked.peek().is_none()).then_some(Self {
            bytes,
            state,
            mark: Some(mark),
        })
    }

    /// Returns the first byte of a value.
    pub(super) fn opening(&self, value: &Value) -> u8 {
        self.bytes[value.span.start]
    }

    /// Whether a value is a tag, such as a reference.
    pub(super) fn is_tag(&self, value: &Value) -> bool {
        let rest = self.bytes[value.span.clone()].strip_prefix(br#"{"~#"#);
        let is_word = |rest: &[u8]| !rest.starts_with(b":") && !rest.starts_with(b"state");
        self.mark.is_some() && rest.is_some_and(is_word)
    }

    /// The word of a tag, such as `ref`, and its one member.
    pub(super) fn tag(&self, value: &Value) -> Option<(&'a [u8], Part)> {
        let member = self.is_tag(value).then(|| self.parts(value).next())??;
        let key = &self.bytes[member.key.as_ref()?.span.clone()];
        Some((key.strip_prefix(b"~#")?, member))
    }

    /// Iterates over the items of a list. Yields nothing for other values.
    pub(super) fn items(&self, of: &Value) -> impl Iterator<Item = Value> + use<'a> {
        let parts = (self.opening(of) == b'[').then(|| self.parts(of));
        parts.into_iter().flatten().map(|part| part.value)
    }

    /// Iterates over the items of a list or the members of an object.
    pub(super) fn parts(&self, of: &Value) -> impl Iterator<Item = Part> + use<'a> {
        let is_object = self.opening(of) == b'{';
        let inside = &self.bytes[..of.span.end - 1];
        let mut scanner = Scanner::new(inside, of.span.start + 1, self.mark.is_some());
        (0..).map_while(move |position| {
            let key = match is_object {
                true => Some(scanner.key()?),
                false => None,
            };
            let value = scanner.value()?;
            scanner.consume(b',');
            Some(Part {
                position,
                key,
                value,
            })
        })
    }
}

#[derive(Debug)]
struct Scanner<'a> {
    bytes: &'a [u8],
    at: usize,
    is_marked: bool,
}

/// A list or object that is not yet closed.
#[derive(Debug)]
struct OpenContainer {
    closing: u8,
    is_ordered: bool,
    /// The key hash of the current member.
    key: u64,
    count: u64,
    /// The sum of the parts' hashes. Addition makes it independent of their order.
    sum: Fingerprint,
}

impl OpenContainer {
    fn add(&mut self, part: Fingerprint) {
        let place = match self.is_ordered {
            true => self.count,
            false => self.key,
        };
        self.sum.content = self.sum.content.wrapping_add(pair(self.key, part.content));
        self.sum.ordered = self.sum.ordered.wrapping_add(pair(place, part.ordered));
        self.count += 1;
    }

    fn print(&self) -> Fingerprint {
        Fingerprint {
            content: pair(self.closing.into(), self.sum.content),
            ordered: pair(self.closing.into(), self.sum.ordered),
        }
    }
}

impl<'a> Scanner<'a> {
    fn new(bytes: &'a [u8], at: usize, is_marked: bool) -> Self {
        Self {
            bytes,
            at,
            is_marked,
        }
    }

    /// Scans one value. This is iterative because the guest controls the nesting depth.
    fn value(&mut self) -> Option<Value> {
        self.peek()?;
        let (start, mut open) = (self.at, Vec::<OpenContainer>::new());
        loop {
            let under = open
                .last()
                .filter(|_| self.is_marked)
                .map(|container| container.key);
            let mut print = match self.begin(under) {
                None => self.scalar(under == Some(REF))?,
                Some(empty) if self.consume(empty.closing) => empty.print(),
                Some(_) if open.len() == MAX_DEPTH => return None,
                Some(mut inner) => {
                    self.next_key(&mut inner)?;
                    open.push(inner);
                    continue;
                }
            };
            loop {
                let Some(inner) = open.last_mut() else {
                    let span = start..self.at;
                    return Some(Value { span, print });
                };
                inner.add(print);
                if self.consume(b',') {
                    self.next_key(inner)?;
                    break;
                }
                self.consume(inner.closing).then_some(())?;
                print = open.pop()?.print();
            }
        }
    }

    /// Opens the list or object that starts here, if any. In a marked state, `under` is its key.
    fn begin(&mut self, under: Option<u64>) -> Option<OpenContainer> {
        let closing = match self.peek()? {
            b'[' => b']',
            b'{' => b'}',
            _ => return None,
        };
        self.at += 1;
        Some(OpenContainer {
            closing,
            is_ordered: closing == b']' && !under.is_some_and(|key| UNORDERED.contains(&key)),
            key: 0,
            count: 0,
            sum: Fingerprint::default(),
        })
    }

    fn next_key(&mut self, within: &mut OpenContainer) -> Option<()> {
        if within.closing == b'}' {
            within.key = self.key()?.hash;
        }
        Some(())
    }

    fn key(&mut self) -> Option<Key> {
        self.consume(b'"').then_some(())?;
        let start = self.at;
        let hash = self.text(self.is_marked && self.rest().starts_with(b"~#:"))?;
        let span = start..self.at - 1;
        self.consume(b':').then_some(Key { span, hash })
    }

    fn scalar(&mut self, is_ref: bool) -> Option<Fingerprint> {
        let hash = match self.peek()? {
            b'"' => {
                self.at += 1;
                self.text(false)?
            }
            b'-' | b'0'..=b'9' if is_ref => self.number().and(Some(REF))?,
            b'-' | b'0'..=b'9' => pair(b'0'.into(), self.number()?),
            _ => {
                let words: [&[u8]; 3] = [b"true", b"false", b"null"];
                let word = words
                    .into_iter()
                    .find(|word| self.rest().starts_with(word))?;
                self.at += word.len();
                pair(b'w'.into(), Hash::of(word))
            }
        };
        Some(Fingerprint {
            content: hash,
            ordered: hash,
        })
    }

    /// Hashes a string, starting after its opening quote. `has_refs` is true for an escaped key.
    fn text(&mut self, has_refs: bool) -> Option<u64> {
        let mut hash = Hash::NEW;
        loop {
            if has_refs && self.bytes[..self.at].ends_with(ESCAPED_REF) {
                self.digits();
            }
            match self.byte()? {
                b'"' => return Some(hash.0),
                b'\\' => self.escape(&mut hash)?,
                byte => hash.add(&[byte]),
            }
        }
    }

    fn escape(&mut self, hash: &mut Hash) -> Option<()> {
        let byte = match self.byte()? {
            b'u' => return self.code_point(hash),
            b'b' => 8,
            b'f' => 12,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            byte @ (b'"' | b'\\' | b'/') => byte,
            _ => return None,
        };
        hash.add(&[byte]);
        Some(())
    }

    fn code_point(&mut self, hash: &mut Hash) -> Option<()> {
        let first = code_unit(self.rest())?;
        let second = self.rest()[4..].strip_prefix(br"\u").and_then(code_unit);
        match char::decode_utf16([first, second.unwrap_or_default()]).next()? {
            Ok(letter) => {
                hash.add(letter.encode_utf8(&mut [0; 4]).as_bytes());
                self.at += 6 * letter.len_utf16() - 2;
            }
            // A lone surrogate cannot collide with a character, because UTF-8 never contains 0xff.
            Err(_) => {
                hash.add(&[0xff]);
                hash.add(&first.to_be_bytes());
                self.at += 4;
            }
        }
        Some(())
    }

    /// Hashes a number by its exact value, so that `10`, `10.0` and `1e1` are equal.
    fn number(&mut self) -> Option<u64> {
        let mut hash = Hash::NEW;
        hash.add(&[self.consume_any(b"-").into()]);
        let whole = self.digits()?;
        let fraction = match self.consume_any(b".") {
            true => self.digits()?,
            false => &[],
        };
        let mut exponent = 0;
        if self.consume_any(b"eE") {
            let start = self.at;
            self.consume_any(b"+-");
            self.digits()?;
            let text = str::from_utf8(&self.bytes[start..self.at]).ok()?;
            exponent = i64::from(text.parse::<i32>().ok()?);
        }
        let digits = || whole.iter().chain(fraction);
        let leading = digits().take_while(|digit| **digit == b'0').count();
        let trailing = digits().rev().take_while(|digit| **digit == b'0').count();
        let end = whole.len() + fraction.len() - trailing;
        if leading < end {
            hash.add(&(exponent + whole.len() as i64 - leading as i64).to_le_bytes());
            let significant = digits().take(end).skip(leading);
            significant.for_each(|digit| hash.add(&[*digit]));
        }
        Some(hash.0)
    }

    /// Consumes one or more digits.
    fn digits(&mut self) -> Option<&'a [u8]> {
        let rest = self.rest();
        let count = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count;
        (count > 0).then_some(&rest[..count])
    }

    fn rest(&self) -> &'a [u8] {
        &self.bytes[self.at..]
    }

    fn byte(&mut self) -> Option<u8> {
        let byte = *self.rest().first()?;
        self.at += 1;
        Some(byte)
    }

    /// Consumes the next byte if it is in `one_of`.
    fn consume_any(&mut self, one_of: &[u8]) -> bool {
        let is_there = self
            .rest()
            .first()
            .is_some_and(|byte| one_of.contains(byte));
        self.at += usize::from(is_there);
        is_there
    }

    /// Skips whitespace and returns the next byte without consuming it.
    fn peek(&mut self) -> Option<u8> {
        while self.consume_any(b" \t\r\n") {}
        self.rest().first().copied()
    }

    fn consume(&mut self, byte: u8) -> bool {
        self.peek().is_some() && self.consume_any(&[byte])
    }
}

fn code_unit(bytes: &[u8]) -> Option<u16> {
    u16::from_str_radix(str::from_utf8(bytes.get(..4)?).ok()?, 16).ok()
}

/// FNV-1a. It need not resist attacks, because a forged collision only hides a bug in the author's own plugin.
#[derive(Debug)]
struct Hash(u64);

impl Hash {
    const NEW: Self = Self(0xcbf2_9ce4_8422_2325);

    const fn of(bytes: &[u8]) -> u64 {
        let mut hash = Self::NEW;
        hash.add(bytes);
        hash.0
    }

    const fn add(&mut self, mut bytes: &[u8]) {
        while let [byte, rest @ ..] = bytes {
            self.0 = (self.0 ^ *byte as u64).wrapping_mul(0x100_0000_01b3);
            bytes = rest;
        }
    }
}

/// Combines two hashes with the SplitMix64 mixer, so that sums of the results do not cancel.
fn pair(first: u64, second: u64) -> u64 {
    let mix = |number: u64| {
        let number = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        number ^ (number >> 31)
    };
    mix(mix(first) ^ second)
}
