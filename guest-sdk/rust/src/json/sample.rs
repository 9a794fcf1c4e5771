//! Reduces a JSON value to a small sample that `probe` can read repeatedly.
//!
//! Long lists and maps keep only one element of each shape.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use super::{Dialect, Result, Scanner, number};

/// Lists and objects with more elements than these limits are assumed to be collections, not tuples or structs.
const MAX_TUPLE: usize = 32;
const MAX_STRUCT: usize = 64;

pub(super) struct Sample<'t> {
    text: &'t str,
    /// The values to probe, outermost first.
    pub(super) nodes: Vec<Node>,
    /// The byte ranges omitted from the sample, in ascending order.
    gaps: Vec<Range<usize>>,
}

pub(super) struct Node {
    pub(super) value: Range<usize>,
    pub(super) parts: Vec<Part>,
}

/// A list item or an object member.
pub(super) struct Part {
    /// The offset of the element, including its key.
    pub(super) start: usize,
    pub(super) value: Range<usize>,
}

/// The text of a modified sample.
#[derive(Default)]
pub(super) struct Patched {
    pub(super) text: String,
    /// For each copied piece, its offset in `text` and its offset in the original input.
    pub(super) origins: Vec<(usize, usize)>,
}

impl<'t> Sample<'t> {
    pub(super) fn of(text: &'t str, value: Range<usize>, dialect: Dialect) -> Result<Self> {
        let (mut nodes, mut gaps) = (Vec::new(), Vec::<Range<usize>>::new());
        let mut waiting = VecDeque::from([value]);
        while let Some(value) = waiting.pop_front() {
            let mut parts = parts(Scanner::new(text, value.start))?;
            let is_list = text[value.start..].starts_with('[');
            if parts.len() > if is_list { MAX_TUPLE } else { MAX_STRUCT } {
                let (mut seen, mut last) = (BTreeSet::new(), value.start);
                parts.retain(|part| {
                    let is_new = seen.insert(shape(&text[part.value.clone()], dialect));
                    match gaps.last_mut() {
                        _ if is_new => {}
                        Some(gap) if gap.end == last => gap.end = part.value.end,
                        _ => gaps.push(last..part.value.end),
                    }
                    last = part.value.end;
                    is_new
                });
            }
            let needs_probe = |value: &Range<usize>| may_lose(&text[value.clone()]);
            waiting.extend(
                parts
                    .iter()
                    .map(|part| part.value.clone())
                    .filter(needs_probe),
            );
            nodes.push(Node { value, parts });
        }
        gaps.sort_by_key(|gap| gap.start);
        Ok(Self { text, nodes, gaps })
    }

    /// Writes the sample to `out`, replacing the range `old` with `new` followed by a copy of the range `again`.
    pub(super) fn patch(
        &self,
        old: Range<usize>,
        new: &str,
        again: Range<usize>,
        out: &mut Patched,
    ) {
        let whole = &self.nodes[0].value;
        out.text.clear();
        out.origins.clear();
        self.copy(whole.start..old.start, out);
        out.text.push_str(new);
        self.copy(again, out);
        self.copy(old.end..whole.end, out);
    }

    fn copy(&self, range: Range<usize>, out: &mut Patched) {
        let mut at = range.start;
        let within = |gap: &&Range<usize>| range.contains(&gap.start);
        for gap in self
            .gaps
            .iter()
            .filter(within)
            .chain([&(range.end..range.end)])
        {
            if at < gap.start {
                out.origins.push((out.text.len(), at));
                out.text.push_str(&self.text[at..gap.start]);
            }
            at = gap.end;
        }
    }
}

fn parts(mut scanner: Scanner<'_>) -> Result<Vec<Part>> {
    let mut parts = Vec::new();
    let is_object = scanner.take(b'{');
    let mut has_more = (is_object || scanner.take(b'[')) && !matches!(scanner.peek(), b'}' | b']');
    while has_more {
        scanner.peek();
        let start = scanner.at;
        if is_object {
            scanner.quoted()?;
            scanner.expect(b':')?;
        }
        let value = scanner.value()?;
        let value = scanner.at - value.len()..scanner.at;
        parts.push(Part { start, value });
        has_more = scanner.take(b',');
    }
    Ok(parts)
}

/// Returns whether reading the value could lose data: it is a list, an object, or an integer too long for an `f32`.
fn may_lose(value: &str) -> bool {
    value.starts_with(['[', '{']) || value.len() > 7 && is_whole(value)
}

pub(super) fn is_whole(value: &str) -> bool {
    value
        .bytes()
        .all(|byte| byte.is_ascii_digit() || byte == b'-')
}

pub(super) fn mix(hash: u64, text: &str) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    step(text.bytes().fold(hash, step), 0xff)
}

/// Hashes a value's structure: its keys, and which float types are too narrow for its integers.
pub(super) fn shape(value: &str, dialect: Dialect) -> u64 {
    let (mut scanner, mut hash) = (Scanner::new(value, 0), 0);
    while let Some(byte) = value.as_bytes().get(scanner.at) {
        let start = scanner.at;
        match byte {
            b'"' if scanner.quoted().is_ok() && scanner.take(b':') => {
                hash = mix(hash, &value[start..scanner.at]);
            }
            b'-' | b'0'..=b'9' => {
                if let Ok((digits, true)) = scanner.number()
                    && digits.len() > 7
                {
                    let fits_double =
                        digits.len() < 16 || number::double(digits, true, dialect).is_some();
                    hash = mix(hash, if fits_double { "f32" } else { "f64" });
                }
            }
            _ => {}
        }
        scanner.at = scanner.at.max(start + 1);
    }
    hash
}
