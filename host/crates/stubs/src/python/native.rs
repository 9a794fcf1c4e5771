//! Generates the enums and event classes of a Python client, and calls to the converters in `native.txt`.

use super::Writer;
use crate::model::{Field, Shape};
use crate::names::{Scope, constant, pascal};
use crate::native::Format;
use crate::text::{joined, quoted, scalar};

pub(super) fn annotation(format: Format) -> &'static str {
    match format {
        Format::Time(_) | Format::SinceEpoch => "_datetime.datetime",
        Format::Date => "_datetime.date",
        Format::Seconds | Format::Nanoseconds | Format::SecondsAndNanos => "_datetime.timedelta",
        Format::Decimal => "_decimal.Decimal",
        Format::Uuid => "_uuid.UUID",
        Format::Base64 | Format::Octets => "bytes",
        Format::BigInt => "int",
    }
}

pub(super) fn reader(format: Format) -> Option<&'static str> {
    Some(match format {
        Format::Time(_) => "_of_time",
        Format::SinceEpoch => "_of_since_epoch",
        Format::Date => "_of_date",
        Format::Seconds => "_of_seconds",
        Format::Nanoseconds => "_of_nanoseconds",
        Format::SecondsAndNanos => "_of_seconds_and_nanos",
        Format::Decimal => "_of_decimal",
        Format::Uuid => "_of_uuid",
        Format::Base64 => "_of_base64",
        Format::Octets => "_of_octets",
        Format::BigInt => return None,
    })
}

/// Like [`reader`], for a value that cannot be of another type. A value that is out of range is then an error.
pub(super) fn strict_reader(format: Format) -> Option<String> {
    let reader = reader(format)?;
    Some(match annotation(format).starts_with("_datetime.") {
        true => format!("_in_range({reader})"),
        false if format == Format::Decimal => "_of_any_decimal".into(),
        false => reader.to_owned(),
    })
}

/// Returns the encoder for a format, or `None` if `_json` already writes that format.
fn writer(format: Format) -> Option<String> {
    Some(match format {
        Format::Time(digits @ ..6) => format!("_to_digits({digits})"),
        Format::SinceEpoch => "_to_since_epoch".into(),
        Format::Nanoseconds => "_to_nanoseconds".into(),
        Format::SecondsAndNanos => "_to_seconds_and_nanos".into(),
        Format::Octets => "_to_octets".into(),
        _ => return None,
    })
}

impl Writer<'_> {
    /// Wraps the expression `value` in the encoders for any formats that `_json` does not write by default.
    pub(super) fn encode_field(&self, field: &Field, value: String) -> String {
        let writers = joined(
            self.model
                .formats(&field.shape)
                .into_iter()
                .filter_map(writer),
            ", ",
        );
        match writers.is_empty() {
            true => value,
            false => format!(
                "_spelled({value}, _named({}, _in_turn({writers})))",
                quoted(&field.name)
            ),
        }
    }

    /// Whether values of the shape can be members of a `set`.
    pub(super) fn is_hashable(&self, shape: &Shape) -> bool {
        !self.model.contains(shape, &|part| match part {
            Shape::Any | Shape::List(_) | Shape::Set(_) | Shape::Map(_) | Shape::Keyed(..) => true,
            _ => part.is_ambiguous(),
        })
    }

    /// Whether the shape's reader can raise an error, which then has to name the field.
    pub(super) fn may_be_unreadable(&self, shape: &Shape) -> bool {
        let has_keys = |part: &Shape| matches!(part, Shape::Set(_) | Shape::Keyed(..));
        !self.model.formats(shape).is_empty() || self.model.contains(shape, &has_keys)
    }

    pub(super) fn map_reader(&self, key: &Shape, value: &Shape) -> String {
        let (read_key, read_value) = (self.reader_or_identity(key), self.reader_or_identity(value));
        match self.model.is_string(key) {
            true => format!("_keyed({read_key}, {read_value})"),
            false => format!("_keyed(_json_key({read_key}), {read_value})"),
        }
    }

    pub(super) fn enums(&self) -> impl Iterator<Item = String> {
        let named = self.model.enums.iter().zip(&self.enums);
        named.filter_map(|(definition, class)| {
            let base = if definition.has_strings() {
                "StrEnum"
            } else {
                "IntEnum"
            };
            let names = Scope::default()
                .take_all(definition.members.iter().map(|(name, _)| constant(name)));
            let members = names.iter().zip(&definition.members);
            let members = members
                .map(|(name, (_, value))| format!("    {name} = {}\n", scalar(value, quoted)));
            Some(format!(
                "class {}(_enum.{base}):\n{}",
                class.as_ref()?,
                joined(members, "")
            ))
        })
    }

    /// Generates an event class for each topic, their union type, and the function that selects the class of an event.
    pub(super) fn events(&self, file: &mut Scope<'_>) -> String {
        let (mut classes, mut union, mut cases) = (String::new(), String::new(), String::new());
        for (topic, declared) in self.model.narrowest_first() {
            let (class, topic) = (file.take(&pascal(&format!("{topic} event"))), quoted(topic));
            classes += &format!(
                "@dataclass(frozen=True)\nclass {class}(Event[{}]):\n    kind: Literal[{topic}] = {topic}\n\n\n",
                self.annotation(&declared.shape),
            );
            union += &format!("{class} | ");
            cases += &format!(
                "    if declared == {topic}:\n        \
                 return {class}(event.topic, {}, event.index, event.time_ms, event.cursor)\n",
                self.read_reply(&declared.shape, declared.check, "event.data"),
            );
        }
        format!(
            "{classes}@dataclass(frozen=True)\nclass OtherEvent(Event[Any]):\n    \
             \"\"\"An event on an undeclared topic, with its data as plain JSON.\"\"\"\n\n    kind: None = None\n\n\n\
             AnyEvent = {union}OtherEvent\n\n\n\
             def _typed(event: coracle_client.Event) -> AnyEvent:\n    declared = _declared(event.topic)\n{cases}    \
             return OtherEvent(event.topic, event.data, event.index, event.time_ms, event.cursor)\n"
        )
    }
}
