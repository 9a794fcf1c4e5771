//! Generates the enums and event types of a TypeScript client, and the converters (*forms*) in `forms.txt`.

use std::cmp::Reverse;

use super::Writer;
use crate::model::{Field, Shape};
use crate::names::{Scope, member};
use crate::native::Format;
use crate::text::{joined, scalar, script_quoted as quoted};

/// A decimal is a string in TypeScript, but a machine may write it as an integer.
const DECIMAL: Shape = Shape::Native(Format::Decimal);

pub(super) fn annotation(format: Format) -> &'static str {
    match format {
        Format::Time(_) | Format::SinceEpoch => "Date",
        Format::Date | Format::Decimal | Format::Uuid => "string",
        Format::Seconds | Format::Nanoseconds | Format::SecondsAndNanos => "Milliseconds",
        Format::Base64 | Format::Octets => "Uint8Array",
        Format::BigInt => "bigint",
    }
}

fn leaf(format: Format) -> Option<&'static str> {
    Some(match format {
        Format::Time(_) => "_as.time",
        Format::SinceEpoch => "_as.sinceEpoch",
        Format::Seconds => "_as.seconds",
        Format::Nanoseconds => "_as.nanoseconds",
        Format::SecondsAndNanos => "_as.secondsAndNanos",
        Format::Base64 => "_as.base64",
        Format::Octets => "_as.octets",
        Format::BigInt => "_as.bigint",
        Format::Date | Format::Decimal | Format::Uuid => return None,
    })
}

impl Writer<'_> {
    pub(super) fn enums(&self) -> impl Iterator<Item = String> {
        let named = self.model.enums.iter().zip(&self.enums);
        named.filter_map(|(definition, own)| {
            let own = own.as_ref()?;
            let names =
                Scope::default().take_all(definition.members.iter().map(|(name, _)| member(name)));
            let members = names.iter().zip(&definition.members);
            let members =
                members.map(|(name, (_, value))| format!("  {name}: {},\n", scalar(value, quoted)));
            Some(format!(
                "export const {own} = {{\n{}}} as const;\nexport type {own} = {};\n",
                joined(members, ""),
                self.annotation(&definition.plain),
            ))
        })
    }

    /// Generates the converters and event types, which follow the schema's types and precede the class.
    pub(super) fn declarations(&self) -> Vec<String> {
        let model = self.model;
        let params = model
            .methods
            .iter()
            .flat_map(|method| method.params.iter().flatten());
        let results = model.methods.iter().map(|method| &method.result);
        let mut shapes = params
            .map(|param| &param.shape)
            .chain(results)
            .chain(model.topics.values().map(|topic| &topic.shape));
        let mut parts = vec![
            "/** A duration in milliseconds. */\nexport type Milliseconds = number;\n".to_owned(),
        ];
        if shapes.any(|shape| self.converts(shape)) {
            parts.push(include_str!("forms.txt").into());
            parts.push(include_str!("exact.txt").into());
        }
        for (record, name) in model.records.iter().zip(&self.records) {
            parts.extend(
                self.record_form(&record.fields)
                    .map(|form| format!("const _of{name} = {form};\n")),
            );
        }
        parts.push(self.events());
        parts
    }

    fn events(&self) -> String {
        let (mut union, mut cases) = (String::new(), String::new());
        for (topic, declared) in self.model.narrowest_first() {
            let (topic, data) = (quoted(topic), self.annotation(&declared.shape));
            union += &format!("\n  | _Declared<{topic}, {data}>");
            let data = self.read_reply(&declared.shape, declared.check, "event.data");
            cases +=
                &format!("  if (kind === {topic}) return {{ ...event, kind, data: {data} }};\n");
        }
        let topics = joined(
            self.model.narrowest_first().map(|(topic, _)| quoted(topic)),
            ", ",
        );
        if union.is_empty() {
            union = " Event<unknown>".into();
        }
        format!(
            "{}\n/** An event on any declared topic. Events on other topics have no `kind`, and plain JSON data. */\n\
             export type AnyEvent ={union};\n\n\
             function _typed(event: Event<unknown>, kind: string | undefined): Event<unknown> & {{ kind?: string }} {{\n\
             {cases}  return kind === undefined ? event : {{ ...event, kind }};\n}}\n",
            include_str!("events.txt").replace("$topics", &topics),
        )
    }

    fn converts(&self, shape: &Shape) -> bool {
        self.has_native_form(shape)
            || self.model.has_floats(shape)
            || self
                .model
                .contains(shape, &|part| self.is_wide(part) || *part == DECIMAL)
    }

    /// Returns whether any part of the shape has a native type that differs from its JSON type.
    pub(super) fn has_native_form(&self, shape: &Shape) -> bool {
        let mut formats = self.model.formats(shape).into_iter();
        formats.any(|format| leaf(format).is_some()) || self.has_collection(shape)
    }

    /// Returns the expression that converts the shape to and from JSON, or `None` if no conversion is needed.
    pub(super) fn form(&self, shape: &Shape) -> Option<String> {
        match shape {
            _ if !self.converts(shape) || shape.is_ambiguous() => None,
            Shape::Native(Format::Decimal) => Some("_as.decimal".into()),
            Shape::Native(format) => leaf(*format).map(str::to_owned),
            Shape::Number => Some("_as.float".into()),
            Shape::Integer { .. } => Some("_exact.integer".into()),
            Shape::Set(item) => Some(format!("_exact.set({})", self.form_or_identity(item))),
            Shape::Keyed(key, value) if self.is_map_key(key) => Some(self.map_form(key, value)),
            Shape::List(item) => Some(format!("_as.list({})", self.form(item)?)),
            Shape::Map(value) | Shape::Keyed(_, value) => {
                Some(format!("_as.map({})", self.form(value)?))
            }
            Shape::Tuple(items) => Some(format!(
                "_as.tuple({})",
                joined(items.iter().map(|item| self.form_or_identity(item)), ", ")
            )),
            Shape::Record(at) => Some(format!("_of{}", self.records[*at])),
            Shape::Union(each) => match shape.nullable() {
                Some(value) => self.form(value),
                None => Some(self.union_form(each)),
            },
            _ => None,
        }
    }

    pub(super) fn form_or_identity(&self, shape: &Shape) -> String {
        self.form(shape).unwrap_or_else(|| "_as.same".into())
    }

    pub(super) fn record_form(&self, fields: &[Field]) -> Option<String> {
        let converted = fields.iter().filter(|field| self.converts(&field.shape));
        let fields = joined(
            converted.map(|field| {
                format!(
                    "[{}, {}]",
                    quoted(&field.name),
                    self.form_or_identity(&field.shape)
                )
            }),
            ", ",
        );
        (!fields.is_empty()).then(|| format!("_as.record({fields})"))
    }

    /// Returns the converter of a union. Converters ignore values of other kinds, so only records must be
    /// distinguished.
    fn union_form(&self, each: &[Shape]) -> String {
        let (mut records, mut forms) = (Vec::new(), Vec::new());
        let is_number = |shape: &Shape| match shape {
            Shape::Enum(at) => !self.model.enums[*at].has_strings(),
            _ => matches!(
                shape,
                Shape::Integer { .. } | Shape::Integers(_) | Shape::Number
            ),
        };
        for shape in each {
            if *shape == Shape::Number && each.iter().any(Shape::overlaps_floats)
                || *shape == DECIMAL && each.iter().any(is_number)
                || self.is_wide(shape) && each.contains(&Shape::Number)
            {
                continue;
            }
            let Shape::Record(at) = shape else {
                forms.extend(self.form(shape));
                continue;
            };
            let discriminators = self.model.discriminators(*at, quoted);
            let written = joined(
                discriminators
                    .iter()
                    .map(|(name, values)| format!("[{name}, {values}]")),
                ", ",
            );
            let optional = self.model.optional_names(*at, quoted);
            records.push((
                Reverse(discriminators.len()),
                format!(
                    "[[{written}], {optional}, {}]",
                    self.form_or_identity(shape)
                ),
            ));
        }
        records.sort();
        if !records.is_empty() {
            forms.push(format!(
                "_as.marked({})",
                joined(records.into_iter().map(|(_, case)| case), ", ")
            ));
        }
        format!("_as.union({})", forms.join(", "))
    }
}
