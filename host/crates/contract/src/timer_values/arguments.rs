//! Reads the arguments of a timer with their declared types, into a text that is the same for equal values.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::{Map, Value};

use super::scalars::{self, Format};
use crate::{Method, Primitive, Type, timer_call};

/// Bounds the work for a command by its size, because a tenant writes both the types and the values.
const STEPS_PER_BYTE: usize = 64;

static ANY: LazyLock<Type> = LazyLock::new(Type::default);

pub(super) struct Arguments {
    /// The name and value of each argument in a normal form, sorted.
    pub(super) normal: Vec<String>,
    /// The durations that do not state their unit, by their paths, each with the format that supplies the unit.
    pub(super) plain_durations: BTreeMap<String, Format>,
}

impl Arguments {
    /// Normalises a command's arguments. Returns `None` if they are not a JSON object, or take too many steps.
    pub(super) fn read(method: &Method, command: &[u8]) -> Option<Self> {
        let command = timer_call(command);
        let (_, text) = str::from_utf8(command).ok()?.split_once(' ')?;
        let (json, numbers) = extract_numbers(text);
        let members: Map<String, Value> = serde_json::from_str(&json).ok()?;
        let mut reader = Reader {
            numbers,
            steps_left: STEPS_PER_BYTE * command.len(),
            path: Vec::new(),
            plain_durations: BTreeMap::new(),
        };
        let params = method.params.as_ref()?;
        reader.spend(params.len().saturating_mul(members.len()))?;
        let normal = reader.members(&members, &ANY, |name| {
            let param = params.iter().find(|param| param.name == name);
            param.map(|param| &param.shape)
        })?;
        // Check the work limit once more, because the last value may have exhausted it without failing.
        reader.spend(1)?;
        Some(Self {
            normal,
            plain_durations: reader.plain_durations,
        })
    }
}

/// Replaces each number by its position in the returned list, since `serde_json` would round long numbers.
/// A number in the list keeps the tab that marks it as nanoseconds.
fn extract_numbers(text: &str) -> (String, Vec<&str>) {
    let (mut json, mut numbers) = (String::new(), Vec::new());
    let (bytes, mut at, mut copied, mut in_string) = (text.as_bytes(), 0, 0, false);
    while let Some(byte) = bytes.get(at) {
        let start = at;
        at += 1;
        match byte {
            b'"' => in_string = !in_string,
            b'\\' => at += 1,
            b'-' | b'0'..=b'9' if !in_string => {
                while let Some(b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-' | b'\t') =
                    bytes.get(at)
                {
                    at += 1;
                }
                json.push_str(&text[copied..start]);
                json.push_str(&numbers.len().to_string());
                numbers.push(&text[start..at]);
                copied = at;
            }
            _ => {}
        }
    }
    (json + &text[copied..], numbers)
}

struct Reader<'a> {
    numbers: Vec<&'a str>,
    steps_left: usize,
    path: Vec<String>,
    plain_durations: BTreeMap<String, Format>,
}

impl<'a> Reader<'a> {
    fn spend(&mut self, steps: usize) -> Option<()> {
        self.steps_left = self.steps_left.checked_sub(steps)?;
        Some(())
    }

    fn number(&self, value: &Value) -> Option<&'a str> {
        self.numbers
            .get(usize::try_from(value.as_u64()?).ok()?)
            .copied()
    }

    fn value(&mut self, shape: &Type, value: &Value) -> Option<String> {
        let shape = self.resolve(shape, value)?;
        if let Some(normal) = self.formatted(shape, value) {
            return Some(format!("<{normal}>"));
        }
        match value {
            Value::Number(_) => scalars::number(self.number(value)?.trim_end()),
            Value::Array(items) => self.items(shape, items),
            Value::Object(members) => {
                let keys = shape.property_names.as_deref().or(shape.keys.as_deref());
                let others = shape.additional_properties.as_deref();
                let parts = self.members(members, keys.unwrap_or(&ANY), |name| {
                    shape.properties.get(name).or(others)
                })?;
                Some(format!("{{{}}}", parts.join(",")))
            }
            _ => Some(value.to_string()),
        }
    }

    fn items(&mut self, shape: &Type, items: &[Value]) -> Option<String> {
        let mut parts = Vec::new();
        for (index, item) in items.iter().enumerate() {
            let inner = shape.prefix_items.get(index).or(shape.items.as_deref());
            self.path.push(index.to_string());
            parts.push(self.value(inner.unwrap_or(&ANY), item)?);
            self.path.pop();
        }
        if shape.is_set == Some(true) {
            parts.sort_unstable();
            parts.dedup();
        }
        Some(format!("[{}]", parts.join(",")))
    }

    fn members<'t>(
        &mut self,
        members: &Map<String, Value>,
        keys: &Type,
        type_of: impl Fn(&str) -> Option<&'t Type>,
    ) -> Option<Vec<String>> {
        let mut parts = Vec::new();
        for (name, member) in members {
            self.path.push(name.clone());
            let key = match Format::of(keys) {
                Some(unit @ (Format::Seconds | Format::Nanoseconds))
                    if name.parse::<i64>().is_ok() =>
                {
                    format!("<{}>", self.plain_duration(name, unit)?)
                }
                _ => self.value(keys, &name.as_str().into())?,
            };
            let value = self.value(type_of(name).unwrap_or(&ANY), member)?;
            parts.push(format!("{key}:{value}"));
            self.path.pop();
        }
        parts.sort_unstable();
        Some(parts)
    }

    /// Reads a time, duration, decimal or byte string in the form of any SDK.
    fn formatted(&mut self, shape: &Type, value: &Value) -> Option<String> {
        let rust_parts = |[seconds, nanos]: [&str; 2]| {
            let part = |name| {
                self.number(
                    value
                        .as_object()
                        .filter(|parts| parts.len() == 2)?
                        .get(name)?,
                )
            };
            scalars::from_parts(part(seconds)?, part(nanos)?)
        };
        let nanoseconds = match (Format::of(shape)?, value) {
            (Format::Decimal, _) => {
                return scalars::decimal(value.as_str().or(self.number(value))?);
            }
            (Format::Bytes, Value::String(base64)) => return Some(format!("{base64:?}")),
            (Format::Bytes, _) => {
                let bytes = value
                    .as_array()?
                    .iter()
                    .map(|item| self.number(item)?.parse().ok());
                let base64 = data_encoding::BASE64.encode(&bytes.collect::<Option<Vec<u8>>>()?);
                return Some(format!("{base64:?}"));
            }
            (Format::Time, _) => {
                let time = value
                    .as_str()
                    .map_or_else(|| rust_parts(scalars::RUST_TIME), scalars::instant)?;
                let step = 10_i128.pow(
                    9_u8.saturating_sub(shape.fraction_digits.unwrap_or(9))
                        .into(),
                );
                return Some(format!("@{}", time - time.rem_euclid(step)));
            }
            (_, Value::String(seconds)) => scalars::scaled(seconds, 9)?,
            (_, Value::Object(_)) => rust_parts(scalars::RUST_DURATION)?,
            (unit, _) => {
                let number = self.number(value)?;
                match number.strip_suffix('\t') {
                    Some(marked) => scalars::scaled(marked, 0)?,
                    None => self.plain_duration(number, unit)?,
                }
            }
        };
        // The format `seconds` holds microseconds.
        let step = if shape.format.as_deref() == Some("seconds") {
            1000
        } else {
            1
        };
        Some((nanoseconds / step * step).to_string())
    }

    fn plain_duration(&mut self, number: &str, unit: Format) -> Option<i128> {
        let nanoseconds = scalars::scaled(number, if unit == Format::Seconds { 9 } else { 0 })?;
        if nanoseconds != 0 {
            let path_bytes: usize = self.path.iter().map(|step| step.len() + 1).sum();
            self.steps_left = self.steps_left.saturating_sub(path_bytes);
            self.plain_durations.insert(self.path.join("."), unit);
        }
        Some(nanoseconds)
    }

    /// Selects the member of a union that a value belongs to. If that is ambiguous, the value counts as it is written.
    fn resolve<'t>(&mut self, shape: &'t Type, value: &Value) -> Option<&'t Type> {
        let (mut open, mut options) = (vec![shape], Vec::new());
        while let Some(option) = open.pop() {
            self.spend(1 + option.any_of.len())?;
            open.extend(&option.any_of);
            if option.any_of.is_empty() && option.primitive != Some(Primitive::Null) {
                options.push(option);
            }
        }
        // A type with a format also takes the forms of other languages, which its schema does not list.
        if let [first, others @ ..] = options.as_slice()
            && others
                .iter()
                .all(|other| other.format.is_some() && other.format == first.format)
        {
            return Some(first);
        }
        let mut fitting = Vec::new();
        for option in options {
            if self.fits(option, value)? {
                fitting.push(option);
            }
        }
        Some(if let [only] = fitting[..] { only } else { &ANY })
    }

    /// Checks a value's kind, and a record's fields and tags, against `shape`.
    fn fits(&mut self, shape: &Type, value: &Value) -> Option<bool> {
        let mut fits =
            shape.primitive.is_none_or(|kind| kind.has(value)) && self.allows(shape, value)?;
        if let Value::Object(members) = value {
            self.spend(shape.required.len())?;
            fits &= shape.required.iter().all(|name| members.contains_key(name));
            for (name, member) in members {
                fits &= self.allows(shape.properties.get(name).unwrap_or(&ANY), member)?;
            }
        }
        Some(fits)
    }

    fn allows(&mut self, shape: &Type, value: &Value) -> Option<bool> {
        self.spend(1 + shape.values.len())?;
        Some(!value.is_string() || shape.values.is_empty() || shape.values.contains(value))
    }
}
