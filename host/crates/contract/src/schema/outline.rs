//! A human-readable schema, in which each named type is defined once and referenced by name.

use std::collections::BTreeMap;

use super::{MethodKind, Schema, Type};
use crate::printable;

/// The declarations of a schema, each as one line of printable text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outline {
    /// The signature of each method, in the order of the schema.
    pub methods: Vec<String>,
    /// Each topic with its event type, in the order of the schema.
    pub events: Vec<String>,
    /// The named types that methods and events use. The second type with the same name is `NAME#2`.
    pub types: BTreeMap<String, Definition>,
}

/// The definition of a named type.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Definition {
    /// The type's notation, such as `{id: string, lines: list<Line>}`.
    pub notation: String,
    /// A record's fields by name, each in a form such as `id: string`.
    pub fields: BTreeMap<String, String>,
}

impl Schema {
    /// Returns a human-readable form of the schema.
    pub fn outline(&self) -> Outline {
        let (mut names, mut outline) = (Names::default(), Outline::default());
        for method in &self.methods {
            let signature = method.signature(&mut |nested| names.of(nested));
            outline.methods.push(signature);
        }
        for event in &self.events {
            let (topic, shape) = (printable(&event.topic), names.of(&event.shape));
            outline.events.push(format!("{topic}: {shape}"));
        }
        outline.types = names.types;
        outline
    }
}

impl MethodKind {
    /// Returns the kind's name, as written in schemas.
    pub fn word(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::Query => "query",
            Self::Timer => "timer",
        }
    }
}

#[derive(Default)]
struct Names {
    /// The assigned names, by title and then by notation.
    assigned: BTreeMap<String, BTreeMap<String, String>>,
    types: BTreeMap<String, Definition>,
}

impl Names {
    /// The name of a type, or its notation if it has none.
    fn of(&mut self, shape: &Type) -> String {
        let mut fields = BTreeMap::new();
        let notation = shape.notation(&mut |nested| self.of(nested), &mut fields);
        let is_composite =
            !(fields.is_empty() && shape.values.is_empty() && shape.any_of.is_empty());
        let Some(title) = shape
            .title
            .as_ref()
            .filter(|title| is_composite && !title.is_empty())
        else {
            return notation;
        };
        let same_title = self.assigned.entry(title.clone()).or_default();
        let next = match same_title.len() {
            0 => printable(title).into_owned(),
            count => format!("{}#{}", printable(title), count + 1),
        };
        let name = same_title.entry(notation.clone()).or_insert(next).clone();
        self.types
            .insert(name.clone(), Definition { notation, fields });
        name
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_type_with_a_name_is_written_out_once() {
        let size = json!({"title": "Size", "enum": ["s", "m"]});
        let line = json!({"title": "Line", "properties": {"size": size}, "required": ["size"]});
        let other =
            json!({"title": "Line", "properties": {"n": {"title": "N", "type": "integer"}}});
        let params = json!([{"name": "lines", "type": {"type": "array", "items": line}}]);
        let schema = json!({
            "methods": [{"name": "order", "kind": "command", "params": params, "result": other}],
            "events": [{"topic": "sold", "type": line}],
        });
        let schema = Schema::decode(schema.to_string().as_bytes()).expect("a schema");
        let outline = schema.outline();
        assert_eq!(outline.methods, ["order(lines: list<Line>) -> Line#2"]);
        assert_eq!(outline.events, ["sold: Line"]);
        let types = outline.types.iter();
        let types = Vec::from_iter(
            types.map(|(name, definition)| format!("{name} = {}", definition.notation)),
        );
        let wanted = [
            "Line = {size: Size}",
            "Line#2 = {n?: integer}",
            r#"Size = "s" | "m""#,
        ];
        assert_eq!(types, wanted);
    }
}
