//! Checks a machine's results and events against their declared types.
//!
//! A mismatch fails a command on every replica, so the rules and the work limit are part of the semantics.

use serde_json::{Number, Value};

use super::document::{Document, Node};
use super::types::MAX_QUOTED_CHARS;
use super::{Mismatch, Primitive, Schema, Type};
use crate::{covers_topic, method_of, printable, well_formed};

/// The work limit of one check, per byte of the value and in addition. Only a union reads a value more than once, and
/// a tenant controls both the union and the value. The part of a value beyond the limit is accepted.
const STEPS_PER_BYTE: usize = 256;
const BASE_STEPS: usize = 1 << 20;

/// The strings that stand for the floats which JSON cannot express.
const NON_FINITE: [&str; 3] = [r#""NaN""#, r#""Infinity""#, r#""-Infinity""#];

/// A result or event that does not have its declared type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{} does not have its declared type: {mismatch}; convert the value, or change the type", printable(.subject))]
#[non_exhaustive]
pub struct Mistyped {
    /// The method or topic, as in "the result of `total`".
    pub subject: String,
    /// The mismatch, whose path begins with `result` or `data`.
    pub mismatch: Mismatch,
}

impl Schema {
    /// Checks the result of a call, which is a command or query in the form `NAME ARGUMENTS`.
    ///
    /// # Errors
    /// Reports the first part of the result that does not match the method's result type.
    pub fn check_result(&self, call: &[u8], result: &[u8]) -> Result<(), Box<Mistyped>> {
        // A null type declares no result. The JavaScript SDK infers it from the source, and can be wrong.
        let method = self.method(method_of(call));
        let Some(method) = method.filter(|method| method.result.primitive != Some(Primitive::Null))
        else {
            return Ok(());
        };
        method.result.check_output(result).map_err(|mismatch| {
            Box::new(Mistyped {
                subject: format!("the result of `{}`", method.name),
                mismatch: mismatch.within("result"),
            })
        })
    }

    /// Checks the data of an event.
    ///
    /// # Errors
    /// Reports the first part of the data that does not match the type of its topic.
    pub fn check_event(&self, topic: &[u8], data: &[u8]) -> Result<(), Box<Mistyped>> {
        let Some(shape) = self.event_type(topic) else {
            return Ok(());
        };
        shape.check_output(data).map_err(|mismatch| {
            Box::new(Mistyped {
                subject: format!("the event on `{}`", String::from_utf8_lossy(topic)),
                mismatch: mismatch.within("data"),
            })
        })
    }

    /// Returns the type of the longest declared topic that [covers](covers_topic) `topic`.
    pub fn event_type(&self, topic: &[u8]) -> Option<&Type> {
        // Of two equal declarations, the first counts, as in generated clients.
        let declared = self.events.iter().rev();
        let covering = declared.filter(|event| covers_topic(event.topic.as_bytes(), topic));
        Some(&covering.max_by_key(|event| event.topic.len())?.shape)
    }
}

impl Type {
    /// Checks JSON that a machine has written. A type that allows any value also allows bytes that are not JSON.
    ///
    /// # Errors
    /// Reports the first part of the value that does not match.
    pub fn check_output(&self, json: &[u8]) -> Result<(), Mismatch> {
        if self.primitive.is_none() && self.values.is_empty() && self.any_of.is_empty() {
            return Ok(());
        }
        let Some(document) = Document::parse(json) else {
            return Err(self.mismatch("not JSON".into()));
        };
        let mut check = Check {
            steps: BASE_STEPS.saturating_add(json.len().saturating_mul(STEPS_PER_BYTE)),
        };
        check.value(self, document.root()).map_err(Miss::describe)
    }
}

/// A mismatch that is not formatted yet, because most come from the alternatives of a union and are dropped.
struct Miss<'a> {
    wanted: &'a Type,
    found: Option<Node<'a>>,
    /// The path, innermost step first.
    path: Vec<Step<'a>>,
}

enum Step<'a> {
    Item(usize),
    Member(Node<'a>),
    Missing(&'a str),
}

impl<'a> Miss<'a> {
    fn new(wanted: &'a Type, found: Option<Node<'a>>) -> Self {
        let path = Vec::new();
        Self {
            wanted,
            found,
            path,
        }
    }

    fn within(mut self, step: Step<'a>) -> Self {
        self.path.push(step);
        self
    }

    fn describe(self) -> Mismatch {
        let found = self.found.map_or("missing", Node::json);
        let found = String::from_iter(found.chars().take(MAX_QUOTED_CHARS));
        let mismatch = self.wanted.mismatch(printable(&found).into_owned());
        self.path
            .iter()
            .fold(mismatch, |mismatch, step| match step {
                Step::Item(at) => mismatch.within(&format!("[{at}]")),
                Step::Member(name) => mismatch.within(&name.text().unwrap_or_default()),
                Step::Missing(name) => mismatch.within(name),
            })
    }
}

/// A check in progress. Its recursion follows the type, whose depth the parser of schemas limits.
struct Check {
    /// The remaining work.
    steps: usize,
}

impl Check {
    /// Charges for some work, and returns whether the limit allows it.
    fn spend(&mut self, steps: usize) -> bool {
        self.steps = self.steps.saturating_sub(steps);
        self.steps > 0
    }

    fn value<'a>(&mut self, shape: &'a Type, node: Node<'a>) -> Result<(), Miss<'a>> {
        let json = node.json();
        let is_compound = json.starts_with(['[', '{']);
        let read_bytes = if is_compound && shape.values.is_empty() {
            0
        } else {
            json.len()
        };
        if !self.spend(1 + read_bytes + shape.values.len()) {
            return Ok(());
        }
        if !(has_kind(shape, json) && is_within_bounds(shape, json) && is_listed(shape, node)) {
            return Err(Miss::new(shape, Some(node)));
        }
        self.alternatives(shape, node)?;
        match json.as_bytes() {
            [b'[', ..] => self.items(shape, node),
            [b'{', ..] => self.members(shape, node),
            _ => Ok(()),
        }
    }

    /// Reports the mismatch that lies deepest, so that an optional record names its wrong field.
    fn alternatives<'a>(&mut self, shape: &'a Type, node: Node<'a>) -> Result<(), Miss<'a>> {
        if shape.any_of.is_empty() {
            return Ok(());
        }
        let mut deepest = Miss::new(shape, Some(node));
        for alternative in &shape.any_of {
            match self.value(alternative, node) {
                Ok(()) => return Ok(()),
                Err(miss) if miss.path.len() > deepest.path.len() => deepest = miss,
                Err(_) => {}
            }
        }
        Err(deepest)
    }

    fn items<'a>(&mut self, shape: &'a Type, node: Node<'a>) -> Result<(), Miss<'a>> {
        let length = shape.prefix_items.len();
        if length > 0 && self.spend(length) && node.items().take(length + 1).count() != length {
            return Err(Miss::new(shape, Some(node)));
        }
        let shapes = shape.prefix_items.iter();
        let shapes = shapes.chain(shape.items.as_deref().into_iter().cycle());
        for (at, (shape, item)) in shapes.zip(node.items()).enumerate() {
            let checked = self.value(shape, item);
            checked.map_err(|miss| miss.within(Step::Item(at)))?;
        }
        Ok(())
    }

    fn members<'a>(&mut self, shape: &'a Type, node: Node<'a>) -> Result<(), Miss<'a>> {
        let others = shape.additional_properties.as_deref();
        if shape.properties.is_empty() && shape.required.is_empty() && others.is_none() {
            return Ok(());
        }
        // Machines usually write the fields in the order of `required`, which then needs no search.
        let mut required = shape.required.iter().peekable();
        for (name, value) in node.members() {
            if !self.spend(name.json().len()) {
                return Ok(());
            }
            let text = name.text().unwrap_or_default();
            required.next_if(|next| **next == text);
            if let Some(shape) = shape.properties.get(&*text).or(others) {
                let checked = self.value(shape, value);
                checked.map_err(|miss| miss.within(Step::Member(name)))?;
            }
        }
        for wanted in required {
            let is_present = node.members().any(|(name, _)| {
                !self.spend(name.json().len()) || name.text().is_some_and(|text| text == *wanted)
            });
            if !is_present {
                let shape = shape.properties.get(wanted).unwrap_or(shape);
                return Err(Miss::new(shape, None).within(Step::Missing(wanted)));
            }
        }
        Ok(())
    }
}

fn is_number(json: &str) -> bool {
    matches!(json.as_bytes(), [b'-' | b'0'..=b'9', ..])
}

fn is_integer(json: &str) -> bool {
    let is_whole = || {
        json.parse::<f64>()
            .is_ok_and(|number| number.fract() == 0.0)
    };
    is_number(json) && (!json.contains(['.', 'e', 'E']) || is_whole())
}

fn has_kind(shape: &Type, json: &str) -> bool {
    match shape.primitive {
        None => true,
        Some(Primitive::Null) => json == "null",
        Some(Primitive::Boolean) => matches!(json, "true" | "false"),
        Some(Primitive::Integer) => is_integer(json),
        Some(Primitive::Number) => is_number(json) || NON_FINITE.contains(&json),
        // An integer is an exact decimal, and Python's `sum` returns one for an empty list of decimals.
        Some(Primitive::String) => {
            json.starts_with('"') || shape.format.as_deref() == Some("decimal") && is_integer(json)
        }
        Some(Primitive::Array) => json.starts_with('['),
        Some(Primitive::Object) => json.starts_with('{'),
    }
}

fn is_within_bounds(shape: &Type, json: &str) -> bool {
    let [min, max] =
        [&shape.minimum, &shape.maximum].map(|bound| bound.as_ref().and_then(Number::as_f64));
    if min.or(max).is_none() || !is_number(json) {
        return true;
    }
    json.parse::<f64>().is_ok_and(|number| {
        min.is_none_or(|min| number >= min) && max.is_none_or(|max| number <= max)
    })
}

/// Returns whether the value is a member of the type's enum, or the type has no enum.
fn is_listed(shape: &Type, node: Node<'_>) -> bool {
    let mut values = shape.values.iter();
    // In Go, every enum has a zero value, which an unset field holds.
    let is_zero = match node.json() {
        r#""""# => shape.values.iter().any(Value::is_string),
        "0" => shape.values.iter().any(Value::is_number),
        _ => false,
    };
    if shape.values.is_empty() || is_zero {
        return true;
    }
    if let Some(text) = node.text() {
        return values.any(|value| value.as_str() == Some(&*text));
    }
    let found = serde_json::from_slice::<Value>(&well_formed(node.json().as_bytes()));
    found.is_ok_and(|found| {
        // `1.0` and `1` are the same number.
        let as_float =
            |value: &Value| (found.is_f64() || value.is_f64()) && value.as_f64() == found.as_f64();
        values.any(|value| *value == found || as_float(value))
    })
}

#[cfg(test)]
mod tests;
