//! Preserves the order in which a schema lists the fields of a record, which a sorted map would lose.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserializer, Serializer};

use super::Type;

type Properties = BTreeMap<String, Type>;

/// The position of a field in its record.
#[derive(Debug, Clone, Copy, Default, Eq)]
pub(super) struct Position(usize);

/// The order of fields does not affect which values a type allows, so comparisons of types ignore it.
impl PartialEq for Position {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

fn in_listed_order(properties: &Properties) -> impl Iterator<Item = (&String, &Type)> {
    let mut fields = Vec::from_iter(properties);
    fields.sort_by_key(|(_, field)| field.position.0);
    fields.into_iter()
}

pub(super) fn serialize<S: Serializer>(properties: &Properties, to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(in_listed_order(properties))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Properties, D::Error> {
    from.deserialize_map(PropertiesVisitor)
}

struct PropertiesVisitor;

impl<'de> Visitor<'de> for PropertiesVisitor {
    type Value = Properties;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Properties, A::Error> {
        let mut properties = Properties::new();
        while let Some((name, mut field)) = map.next_entry::<String, Type>()? {
            field.position = Position(properties.len());
            properties.insert(name, field);
        }
        Ok(properties)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Type {
        serde_json::from_str(json).expect("a type")
    }

    #[test]
    fn fields_are_written_in_the_order_in_which_they_were_read() {
        let json = r#"{"properties":{"start":{"properties":{"y":{},"x":{}}},"end":{}}}"#;
        assert_eq!(serde_json::to_string(&read(json)).expect("JSON"), json);
    }

    #[test]
    fn types_that_differ_only_in_order_are_equal() {
        let sorted = read(r#"{"properties":{"a":{},"b":{}}}"#);
        assert_eq!(sorted, read(r#"{"properties":{"b":{},"a":{}}}"#));
    }
}
