//! Finds out what a type has done with a value that serde has buffered.
//!
//! An untagged or internally tagged enum and a flattened field read from a buffer, where no deserializer sees that they skip
//! a field or round a number. So the value is read again with one change at a time, and the errors tell:
//!
//! | change | if it is read as before |
//! |---|---|
//! | a member that no type knows | the object skips what it does not know |
//! | a member twice | this member is skipped |
//! | a value that no type takes | all of the value is skipped. If not, the error says which type stands there |

use std::collections::BTreeSet;
use std::ops::Range;

use super::error::{Trace, traced};
use super::sample::{Node, Patched, Sample, is_whole, mix, shape};
use super::{Dialect, Error, Reader, Result, Scanner, letters, number, scan, token};

/// In a probe: as a key a number that no field has, and before a value a newtype.
pub(super) const POISON: u8 = b'?';
const BAD_VALUE: &str = "????null";
const BAD_MEMBER: &str = "?:????null,";

/// Bytes that are read again before values of one type with the same keys count as one.
const THOROUGH_BYTES: usize = 64 << 10;
/// Bytes that are read again at most. A command has less fuel.
const MAX_STATE_BYTES: usize = 2 << 20;
const MAX_COMMAND_BYTES: usize = 128 << 10;
/// Unknown fields that an error names.
const MAX_UNKNOWN: usize = 20;

/// What a reader has found out so far.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) has_buffered: bool,
    /// A hash of the type and the name of each unknown field, and where its value is.
    unknown: Vec<(u64, usize)>,
    shapes: BTreeSet<u64>,
    pub(super) spent: usize,
}

impl Findings {
    pub(super) fn unknown(&mut self, owner: &str, name: &str, value: usize) {
        let hash = mix(mix(0, owner), name);
        let is_new = self.unknown.iter().all(|it| it.0 != hash && it.1 != value);
        if is_new && self.unknown.len() < MAX_UNKNOWN {
            self.unknown.push((hash, value));
        }
    }

    #[inline]
    pub(super) fn verdict(&self, text: &str, dialect: Dialect) -> Result<()> {
        match self.unknown.is_empty() {
            true => Ok(()),
            false => Err(self.refusal(text, dialect)),
        }
    }

    #[cold]
    fn refusal(&self, text: &str, dialect: Dialect) -> Error {
        let name =
            |it: &(u64, usize)| format!("`{}`", scan::path(text, it.1).trim_start_matches('.'));
        let names: Vec<_> = self.unknown.iter().map(name).collect();
        let names = names.join(", ");
        let error = Error::loss(match dialect {
            Dialect::Command => format!("unknown field {names}"),
            _ => format!("this build has no field {names}. {}", crate::state::REMEDY),
        });
        error.unknown_at(self.unknown[0].1)
    }
}

/// Looks at the value from `start` to the reader's place, which `run` reads into the type `target`.
pub(super) fn inspect<'de>(
    reader: &mut Reader<'de, '_>,
    start: usize,
    target: &'static str,
    run: fn(&mut Reader<'de, '_>) -> bool,
) -> Result<()> {
    let (text, dialect) = (reader.scanner.text, reader.dialect);
    let mut first = Scanner::new(text, start);
    first.peek();
    let value = first.at.min(reader.scanner.at)..reader.scanner.at;
    let budget = match dialect {
        Dialect::Command => MAX_COMMAND_BYTES,
        _ => MAX_STATE_BYTES,
    };
    if reader.findings.spent > budget || value.len() < "{\"\":0}".len() {
        return Ok(());
    }
    if reader.findings.spent > THOROUGH_BYTES {
        let variant = Some(reader.variant_at).filter(|at| value.contains(at));
        let variant = variant.and_then(|at| Scanner::new(text, at).string().ok());
        let owner = (target.as_ptr() as usize as u64).rotate_left(32);
        let hash = shape(&text[value.clone()], dialect) ^ owner;
        if !reader
            .findings
            .shapes
            .insert(mix(hash, &variant.unwrap_or_default()))
        {
            return Ok(());
        }
    }
    let sample = Sample::of(text, value, dialect)?;
    let mut probe = Probe {
        reader,
        target,
        run,
        sample: &sample,
        patched: Patched::default(),
        usual_errors: None,
    };
    for node in &sample.nodes {
        if probe.reader.findings.spent > budget {
            break;
        }
        probe.look_at(node).map_err(|it| it.at(node.value.start))?;
    }
    Ok(())
}

struct Probe<'p, 'de, 't> {
    reader: &'p mut Reader<'de, 't>,
    target: &'static str,
    run: fn(&mut Reader<'de, '_>) -> bool,
    sample: &'p Sample<'t>,
    patched: Patched,
    /// How many variants fail before those that take the sample as it is.
    usual_errors: Option<usize>,
}

impl Probe<'_, '_, '_> {
    fn look_at(&mut self, node: &Node) -> Result<()> {
        let scanner = Scanner::new(self.reader.scanner.text, node.value.start);
        let spelling = &scanner.text[node.value.clone()];
        match token::tag_at(scanner).filter(|_| self.reader.dialect == Dialect::Marked) {
            Some((name, bare)) => return self.look_at_tag(node, name, bare),
            None if is_whole(spelling) => return self.look_at_number(node, spelling),
            None if spelling.starts_with('{') && !node.parts.is_empty() => {
                self.look_at_object(node)
            }
            None => {}
        }
        Ok(())
    }

    fn look_at_object(&mut self, node: &Node) {
        let inside = node.value.start + 1;
        if !self.is_as_before(inside..inside, BAD_MEMBER, 0..0) {
            return;
        }
        let source = self.reader.scanner.text;
        let text = |at| Scanner::new(source, at).string().unwrap_or_default();
        for part in &node.parts {
            let end = part.value.end;
            // The tag of an enum was read without a buffer.
            let is_tag = part.value.start == self.reader.variant_at;
            if is_tag || !self.is_as_before(end..end, ",", part.start..end) {
                continue;
            }
            if self.is_as_before(node.value.clone(), BAD_VALUE, 0..0) {
                return;
            }
            // A struct with `#[serde(tag)]` writes its name, and does not read it. It may be renamed to another case.
            let own_name = letters(&format!("struct {}", text(part.value.start)));
            if !self.expected(node).iter().any(|it| letters(it) == own_name) {
                let findings = &mut self.reader.findings;
                findings.unknown(self.target, &text(part.start), part.value.start);
            }
        }
    }

    fn look_at_number(&mut self, node: &Node, digits: &str) -> Result<()> {
        let dialect = self.reader.dialect;
        if number::single(digits, true, dialect).is_some() {
            return Ok(());
        }
        let fits_double = number::double(digits, true, dialect).is_some();
        let rounds = |kind: &String| kind == "f32" || kind == "f64" && !fits_double;
        match self.expected(node).into_iter().find(rounds) {
            // It may have been a variant that has not got the number.
            Some(kind) if self.is_as_before(node.value.clone(), "0.5", 0..0) => {
                Err(number::inexact(digits, &format!("an {kind}")))
            }
            _ => Ok(()),
        }
    }

    fn look_at_tag(&mut self, node: &Node, name: &str, bare: Scanner<'_>) -> Result<()> {
        let loses = |kind: &String| {
            kind == "any valid JSON value" || kind == crate::value::EXPECTED && name != "~#float"
        };
        let is_kept = name == "~#some" || token::is_untyped(name, bare);
        if !is_kept && self.expected(node).iter().any(loses) {
            return Err(Error::loss(format!(
                "a `Value` in a flattened, untagged or internally tagged type would lose `{name}`: give it a plain field"
            )));
        }
        Ok(())
    }

    fn expected(&mut self, node: &Node) -> Vec<String> {
        self.read(node.value.clone(), BAD_VALUE, 0..0).1.expected
    }

    /// Whether the same variants take the changed sample.
    fn is_as_before(&mut self, old: Range<usize>, new: &str, again: Range<usize>) -> bool {
        let unchanged = old.start..old.start;
        let (is_read, trace) = self.read(old, new, again);
        if is_read && trace.errors > 0 && self.usual_errors.is_none() {
            self.usual_errors = Some(self.read(unchanged, "", 0..0).1.errors);
        }
        is_read && (trace.errors == 0 || Some(trace.errors) == self.usual_errors)
    }

    fn read(&mut self, old: Range<usize>, new: &str, again: Range<usize>) -> (bool, Trace) {
        self.sample.patch(old, new, again, &mut self.patched);
        self.reader.findings.spent += self.patched.text.len();
        let mut other = self.reader.beside(&self.patched.text);
        other.is_probe = true;
        if !self.reader.origins.is_empty() {
            other.origins = &self.patched.origins;
        }
        traced(|| (self.run)(&mut other))
    }
}
