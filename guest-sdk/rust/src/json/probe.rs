//! Detects data loss in values that serde deserializes from its internal buffer.
//!
//! Untagged enums, internally tagged enums and flattened fields read from that buffer, so the deserializer cannot see
//! them skip a field or round a number. A *probe* reads the value again with one modification and compares the errors:
//!
//! | modification | conclusion if the result is unchanged |
//! |---|---|
//! | add an unknown member | the object ignores unknown members |
//! | duplicate a member | that member is ignored |
//! | substitute an invalid value | the whole value is ignored; otherwise, the error names the expected type |

use std::collections::BTreeSet;
use std::ops::Range;

use super::error::{Trace, traced};
use super::sample::{Node, Patched, Sample, is_whole, mix, shape};
use super::{Dialect, Error, Reader, Result, Scanner, normalize_name, number, scan, token};

/// Marks input that no type accepts. A probe reads it as an impossible field number in a key, or else as a newtype.
pub(super) const POISON: u8 = b'?';
const BAD_VALUE: &str = "????null";
const BAD_MEMBER: &str = "?:????null,";

/// After this many bytes have been probed, only one value is probed for each combination of type and keys.
const THOROUGH_BYTES: usize = 64 << 10;
/// The maximum number of bytes to probe in a state. Commands have a lower limit because they have less fuel.
const MAX_STATE_BYTES: usize = 2 << 20;
const MAX_COMMAND_BYTES: usize = 128 << 10;
/// The maximum number of unknown fields listed in an error.
const MAX_UNKNOWN: usize = 20;

/// The unknown fields that a reader has found, and the probing work that it has done.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) has_buffered: bool,
    /// For each unknown field, a hash of the containing type and the field name, and the offset of the value.
    unknown: Vec<(u64, usize)>,
    shapes: BTreeSet<u64>,
    pub(super) probed_bytes: usize,
}

impl Findings {
    pub(super) fn unknown(&mut self, owner: &str, name: &str, value: usize) {
        let hash = mix(mix(0, owner), name);
        let is_new = self
            .unknown
            .iter()
            .all(|field| field.0 != hash && field.1 != value);
        if is_new && self.unknown.len() < MAX_UNKNOWN {
            self.unknown.push((hash, value));
        }
    }

    #[inline]
    pub(super) fn check_unknown_fields(&self, text: &str, dialect: Dialect) -> Result<()> {
        match self.unknown.is_empty() {
            true => Ok(()),
            false => Err(self.refusal(text, dialect)),
        }
    }

    #[cold]
    fn refusal(&self, text: &str, dialect: Dialect) -> Error {
        let name = |field: &(u64, usize)| {
            format!("`{}`", scan::path(text, field.1).trim_start_matches('.'))
        };
        let names: Vec<_> = self.unknown.iter().map(name).collect();
        let names = names.join(", ");
        let error = Error::loss(match dialect {
            Dialect::Command => format!("unknown field {names}"),
            _ => format!("this build has no field {names}. {}", crate::state::REMEDY),
        });
        error.unknown_at(self.unknown[0].1)
    }
}

/// Probes the value between `start` and the reader's position. `run` deserializes it into the type named `target`.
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
    if reader.findings.probed_bytes > budget || value.len() < "{\"\":0}".len() {
        return Ok(());
    }
    if reader.findings.probed_bytes > THOROUGH_BYTES {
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
        if probe.reader.findings.probed_bytes > budget {
            break;
        }
        probe
            .check_node(node)
            .map_err(|error| error.at(node.value.start))?;
    }
    Ok(())
}

struct Probe<'p, 'de, 't> {
    reader: &'p mut Reader<'de, 't>,
    target: &'static str,
    run: fn(&mut Reader<'de, '_>) -> bool,
    sample: &'p Sample<'t>,
    patched: Patched,
    /// The number of variants that serde tries unsuccessfully on the unmodified sample.
    usual_errors: Option<usize>,
}

impl Probe<'_, '_, '_> {
    fn check_node(&mut self, node: &Node) -> Result<()> {
        let scanner = Scanner::new(self.reader.scanner.text, node.value.start);
        let literal = &scanner.text[node.value.clone()];
        match token::tag_at(scanner).filter(|_| self.reader.dialect == Dialect::Marked) {
            Some((name, bare)) => return self.check_tag(node, name, bare),
            None if is_whole(literal) => return self.check_number(node, literal),
            None if literal.starts_with('{') && !node.parts.is_empty() => self.check_object(node),
            None => {}
        }
        Ok(())
    }

    fn check_object(&mut self, node: &Node) {
        let inside = node.value.start + 1;
        if !self.is_unaffected(inside..inside, BAD_MEMBER, 0..0) {
            return;
        }
        let source = self.reader.scanner.text;
        let text = |at| Scanner::new(source, at).string().unwrap_or_default();
        for part in &node.parts {
            let end = part.value.end;
            // The tag of an enum was read without a buffer.
            let is_tag = part.value.start == self.reader.variant_at;
            if is_tag || !self.is_unaffected(end..end, ",", part.start..end) {
                continue;
            }
            if self.is_unaffected(node.value.clone(), BAD_VALUE, 0..0) {
                return;
            }
            // A struct with `#[serde(tag)]` writes its name, and does not read it. It may be renamed to another case.
            let own_name = normalize_name(&format!("struct {}", text(part.value.start)));
            if !self
                .expected(node)
                .iter()
                .any(|expected| normalize_name(expected) == own_name)
            {
                let findings = &mut self.reader.findings;
                findings.unknown(self.target, &text(part.start), part.value.start);
            }
        }
    }

    fn check_number(&mut self, node: &Node, digits: &str) -> Result<()> {
        let dialect = self.reader.dialect;
        if number::single(digits, true, dialect).is_some() {
            return Ok(());
        }
        let fits_double = number::double(digits, true, dialect).is_some();
        let rounds = |kind: &String| kind == "f32" || kind == "f64" && !fits_double;
        match self.expected(node).into_iter().find(rounds) {
            // The error may come from a variant that serde did not choose, so confirm that a fraction is accepted too.
            Some(kind) if self.is_unaffected(node.value.clone(), "0.5", 0..0) => {
                Err(number::inexact(digits, &format!("an {kind}")))
            }
            _ => Ok(()),
        }
    }

    fn check_tag(&mut self, node: &Node, name: &str, bare: Scanner<'_>) -> Result<()> {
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

    /// Returns whether the modified sample deserializes into the same variants as the original.
    fn is_unaffected(&mut self, old: Range<usize>, new: &str, again: Range<usize>) -> bool {
        let unchanged = old.start..old.start;
        let (is_read, trace) = self.read(old, new, again);
        if is_read && trace.errors > 0 && self.usual_errors.is_none() {
            self.usual_errors = Some(self.read(unchanged, "", 0..0).1.errors);
        }
        is_read && (trace.errors == 0 || Some(trace.errors) == self.usual_errors)
    }

    fn read(&mut self, old: Range<usize>, new: &str, again: Range<usize>) -> (bool, Trace) {
        self.sample.patch(old, new, again, &mut self.patched);
        self.reader.findings.probed_bytes += self.patched.text.len();
        let mut other = self.reader.nested_reader(&self.patched.text);
        other.is_probe = true;
        if !self.reader.origins.is_empty() {
            other.origins = &self.patched.origins;
        }
        traced(|| (self.run)(&mut other))
    }
}
