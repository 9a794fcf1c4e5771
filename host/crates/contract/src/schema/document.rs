//! A JSON text as a flat list of its values, in which a check can skip or revisit a value without parsing it again.
//!
//! `serde_json::Value` would allocate for every member, and refuses deep nesting and integers beyond the range of a
//! float, both of which machines may return.

use std::borrow::Cow;

use serde::de::IgnoredAny;

use crate::well_formed;

/// The values of a JSON text in the order in which they begin. A member's name is a value of its own.
#[derive(Debug)]
pub(super) struct Document<'a> {
    json: &'a str,
    spans: Vec<Span>,
}

#[derive(Debug, Clone, Copy)]
struct Span {
    from: usize,
    to: usize,
    /// The position in the list after this value and all its parts.
    next: usize,
}

/// One value of a [`Document`].
#[derive(Debug, Clone, Copy)]
pub(super) struct Node<'a> {
    document: &'a Document<'a>,
    at: usize,
}

impl<'a> Document<'a> {
    /// Returns `None` unless the bytes are valid JSON.
    pub(super) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let json = str::from_utf8(bytes).ok()?;
        // The loop below only finds where values begin and end, and relies on this validation.
        serde_json::from_str::<IgnoredAny>(json).ok()?;
        let (mut spans, mut open, mut to) = (Vec::<Span>::new(), Vec::new(), 0);
        while let Some(&first) = bytes.get(to) {
            let from = to;
            to += 1;
            match first {
                b'[' | b'{' => open.push(spans.len()),
                b']' | b'}' => {
                    let next = spans.len();
                    let span = spans.get_mut(open.pop()?)?;
                    (span.to, span.next) = (to, next);
                    continue;
                }
                b'"' => {
                    while *bytes.get(to)? != b'"' {
                        to += 1 + usize::from(bytes[to] == b'\\');
                    }
                    to += 1;
                }
                b',' | b':' | ..=b' ' => continue,
                _ => {
                    let is_part = |byte: &&u8| !matches!(byte, b',' | b']' | b'}' | ..=b' ');
                    to += bytes[to..].iter().take_while(is_part).count();
                }
            }
            let next = spans.len() + 1;
            spans.push(Span { from, to, next });
        }
        Some(Self { json, spans })
    }

    pub(super) fn root(&self) -> Node<'_> {
        Node {
            document: self,
            at: 0,
        }
    }
}

impl<'a> Node<'a> {
    /// Returns the value's JSON, without surrounding whitespace.
    pub(super) fn json(self) -> &'a str {
        let Span { from, to, .. } = self.document.spans[self.at];
        &self.document.json[from..to]
    }

    /// Returns the text of a string, or `None` for any other value.
    pub(super) fn text(self) -> Option<Cow<'a, str>> {
        let inner = self.json().strip_prefix('"')?.strip_suffix('"')?;
        if !inner.contains('\\') {
            return Some(inner.into());
        }
        let decoded = serde_json::from_slice(&well_formed(self.json().as_bytes()));
        decoded.ok().map(Cow::Owned)
    }

    /// Returns the items of a list.
    pub(super) fn items(self) -> impl Iterator<Item = Self> {
        let spans = &self.document.spans;
        let within = move |at: usize| (at < spans[self.at].next).then_some(Self { at, ..self });
        std::iter::successors(within(self.at + 1), move |item| within(spans[item.at].next))
    }

    /// Returns the names and values of an object's members.
    pub(super) fn members(self) -> impl Iterator<Item = (Self, Self)> {
        let mut parts = self.items();
        std::iter::from_fn(move || parts.next().zip(parts.next()))
    }
}
