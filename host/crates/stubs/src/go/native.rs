//! Generates the enums and event types of a Go client, and the converters (*forms*) defined in `native.txt`.

use super::{Writer, type_name};
use crate::model::{Field, Shape};
use crate::names::{Scope, member};
use crate::native::Format;
use crate::text::{joined, one_line, quoted, scalar};

/// Returns the converter for a format, or `None` if `encoding/json` already handles it.
fn scalar_form(format: Format) -> Option<String> {
    Some(match format {
        Format::Time(digits) => format!("asTime({digits})"),
        Format::SinceEpoch => "asSinceEpoch".into(),
        Format::Date => "asDate".into(),
        Format::Seconds => "asSeconds".into(),
        Format::SecondsAndNanos => "asSecondsAndNanos".into(),
        Format::Base64 => "asBase64".into(),
        Format::Octets => "asOctets".into(),
        Format::Nanoseconds | Format::Decimal | Format::Uuid | Format::BigInt => return None,
    })
}

impl Writer<'_> {
    pub(super) fn native(&self, format: Format) -> &'static str {
        match format {
            Format::Time(_) | Format::SinceEpoch | Format::Date => "time.Time",
            Format::Seconds | Format::Nanoseconds | Format::SecondsAndNanos => "time.Duration",
            Format::Decimal => "coracle.Decimal",
            Format::Uuid => "coracle.UUID",
            Format::Base64 | Format::Octets => "[]byte",
            Format::BigInt => {
                self.has_big.set(true);
                "*big.Int"
            }
        }
    }

    pub(super) fn declarations(&self, file: &mut Scope<'_>) -> Vec<String> {
        let mut parts = self.events(file);
        for (definition, enum_name) in self.model.enums.iter().zip(&self.enums) {
            let names = file.take_all(
                definition
                    .members
                    .iter()
                    .map(|(name, _)| format!("{enum_name}{}", member(name))),
            );
            let members = names.iter().zip(&definition.members);
            let members = members.map(|(name, (_, value))| {
                format!("const {name} {enum_name} = {}\n", scalar(value, quoted))
            });
            parts.push(format!(
                "type {enum_name} {}\n\n{}",
                self.annotation(&definition.plain, false),
                joined(members, "")
            ));
        }
        for (name, form) in self.records.iter().zip(&self.forms) {
            let both = name.as_ref().zip(form.as_ref());
            parts.extend(both.map(|(name, form)| format!("var of{name} = {form}\n")));
        }
        parts.push(include_str!("native.txt").into());
        parts.push(include_str!("exact.txt").into());
        parts
    }

    /// Generates an event type for each topic, and the function that selects the type of an event.
    fn events(&self, file: &mut Scope<'_>) -> Vec<String> {
        let (mut parts, mut targets, mut cases) = (Vec::new(), String::new(), String::new());
        for (topic, declared) in self.model.narrowest_first() {
            let name = file.take(&type_name(&format!("{topic} event")));
            let (topic, data) = (quoted(topic), self.annotation(&declared.shape, false));
            parts.push(format!(
                "// {name} is an event on the declared topic {}.\ntype {name} Event[{data}]\n\n\
                 func (e {name}) Raw() coracle.Event {{\n\treturn e.Event\n}}\n",
                one_line(&topic),
            ));
            let target = self.target("data", &declared.shape, declared.check);
            targets += &format!("\tcase {topic}:\n\t\treturn {target}\n");
            cases += &format!(
                "\tcase {topic}:\n\t\tevent, err := readEvent[{data}](raw, {topic})\n\
                 \t\treturn {name}(event), err\n"
            );
        }
        parts.push(format!(
            "func eventTarget(topic string, data any) any {{\n\tswitch topic {{\n{targets}\t}}\n\treturn data\n}}\n"
        ));
        parts.push(format!(
            "func typedEvent(raw coracle.Event) (AnyEvent, error) {{\n\tswitch declaredTopic(raw.Topic) {{\n{cases}\t}}\n\
             \treturn OtherEvent{{raw}}, nil\n}}\n"
        ));
        parts
    }

    /// Returns the converter between the machine's JSON and the JSON that `encoding/json` expects, if they differ.
    pub(super) fn form(&self, shape: &Shape) -> Option<String> {
        let or_nil = |form: Option<String>| form.unwrap_or_else(|| "nil".into());
        match shape {
            Shape::Native(format) => scalar_form(*format),
            Shape::List(item) | Shape::Set(item) => Some(format!("asList({})", self.form(item)?)),
            Shape::Map(value) => Some(format!("asMap(nil, {})", self.form(value)?)),
            Shape::Keyed(key, value) => match (self.key_form(key), self.form(value)) {
                (None, None) => None,
                (key, value) => Some(format!("asMap({}, {})", or_nil(key), or_nil(value))),
            },
            Shape::Tuple(items) => {
                let forms: Vec<_> = items.iter().map(|item| self.form(item)).collect();
                let is_needed = forms.iter().any(Option::is_some);
                is_needed
                    .then(|| format!("asTuple({})", joined(forms.into_iter().map(or_nil), ", ")))
            }
            Shape::Record(at) => self
                .forms
                .get(*at)?
                .as_ref()
                .and(self.records[*at].as_ref())
                .map(|name| format!("of{name}")),
            _ => Some(format!("asOptional({})", self.form(shape.nullable()?)?)),
        }
    }

    /// Whether Go compares keys of this shape by value, which it cannot do for slices and `*big.Int`.
    pub(super) fn is_comparable(&self, key: &Shape) -> bool {
        let formats = self.model.formats(key);
        !formats.contains(&Format::Base64) && !formats.contains(&Format::BigInt)
    }

    fn key_form(&self, key: &Shape) -> Option<String> {
        match key {
            _ if !self.is_comparable(key) => None,
            Shape::Native(Format::Seconds) => Some("asSecondsKey".into()),
            Shape::Tuple(_) => Some(format!("asJSONKey({})", self.form(key)?)),
            _ => self.form(key),
        }
    }

    pub(super) fn record_form(&self, fields: &[Field]) -> Option<String> {
        let field = |field: &Field| {
            Some(format!(
                "{}: {}",
                quoted(&field.name),
                self.form(&field.shape)?
            ))
        };
        let fields = joined(fields.iter().filter_map(field), ", ");
        (!fields.is_empty()).then(|| format!("asRecord(map[string]form{{{fields}}})"))
    }
}
