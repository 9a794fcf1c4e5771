//! Deserializes node events, tolerating event types from newer releases.

use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer, Error as _, MapAccess, Visitor};
use serde_json::{Map, Value};

use super::{Event, Happening};

/// The fields common to all events.
#[derive(Deserialize)]
struct Envelope {
    id: u64,
    time_ms: u64,
    node: u64,
    group: Option<u64>,
    fsm: Option<String>,
    #[serde(rename = "type")]
    _type: String,
}

struct EventVisitor;

impl<'de> Visitor<'de> for EventVisitor {
    type Value = Event;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an event")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut from: A) -> Result<Event, A::Error> {
        // An audit event contains `time_ms` twice: first the event's time, then the audit record's.
        let (mut fields, mut own_time) = (Map::new(), None);
        while let Some((name, value)) = from.next_entry::<String, Value>()? {
            if name == "time_ms" {
                own_time = own_time.or(value.as_u64());
            }
            fields.insert(name, value);
        }
        let fields = Value::Object(fields);
        let envelope = Envelope::deserialize(&fields).map_err(A::Error::custom)?;
        let missed = Happening::Lagged { missed: Some(1) };
        Ok(Event {
            id: envelope.id,
            time_ms: own_time.unwrap_or(envelope.time_ms),
            node: envelope.node,
            group: envelope.group,
            fsm: envelope.fsm,
            what: Happening::deserialize(&fields).unwrap_or(missed),
        })
    }
}

impl<'de> Deserialize<'de> for Event {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(EventVisitor)
    }
}
