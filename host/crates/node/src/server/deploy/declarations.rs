//! The methods, topics and types that differ between two plugins, as text for plans.
//!
//! A *plan* is the report of a dry run of an upgrade or rollback.

use std::collections::{BTreeMap, BTreeSet};

use coracle_client::MethodChange;
use coracle_contract::{FILL_INDEXES, Schema};

/// The declarations of one kind, by their names.
type Declarations = BTreeMap<String, Declaration>;

struct Declaration {
    /// The display text, which refers to types by name.
    shown: String,
    /// The text with all types expanded, so that it changes whenever a type does.
    compared: String,
}

/// Returns the changes to methods, topics and types. A plugin without a schema declares none.
pub(super) fn changes(old: Option<&Schema>, new: Option<&Schema>) -> [Vec<MethodChange>; 3] {
    let [old, new] = [old, new].map(|schema| schema.map(declarations).unwrap_or_default());
    [0, 1, 2].map(|kind| changed(&old[kind], &new[kind]))
}

fn declarations(schema: &Schema) -> [Declarations; 3] {
    let outline = schema.outline();
    let [mut methods, mut events, mut types] = <[Declarations; 3]>::default();
    for (method, signature) in schema.methods.iter().zip(outline.methods) {
        let kind = method.kind.word();
        let (shown, compared) = (format!("{kind} {signature}"), format!("{kind} {method}"));
        methods.insert(method.name.clone(), Declaration { shown, compared });
    }
    methods.remove(FILL_INDEXES);
    for (event, shown) in schema.events.iter().zip(outline.events) {
        let compared = event.shape.to_string();
        events.insert(event.topic.clone(), Declaration { shown, compared });
    }
    let from_text = |shown: String| Declaration {
        compared: shown.clone(),
        shown,
    };
    for (name, definition) in outline.types {
        for (field, line) in &definition.fields {
            types.insert(
                format!("{name}.{field}"),
                from_text(format!("{name}.{line}")),
            );
        }
        if definition.fields.is_empty() {
            let line = format!("{name} = {}", definition.notation);
            types.insert(name, from_text(line));
        }
    }
    [methods, events, types]
}

fn changed(old: &Declarations, new: &Declarations) -> Vec<MethodChange> {
    let names: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    let change = |name: &String| {
        let (before, after) = (old.get(name), new.get(name));
        let mut change = MethodChange::default();
        change.name.clone_from(name);
        [change.before, change.after] =
            [before, after].map(|declaration| Some(declaration?.shown.clone()));
        (before.map(|old| &old.compared) != after.map(|new| &new.compared)).then_some(change)
    };
    names.into_iter().filter_map(change).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn schema(id: &str, total: &str) -> Schema {
        let fields = json!({"id": {"type": id}, "paid": {"type": "boolean"}});
        let order = json!({"title": "Order", "properties": fields, "required": ["id"]});
        let schema = json!({
            "methods": [
                {"name": "last", "kind": "query", "params": [], "result": order},
                {"name": "clear", "kind": "command"},
            ],
            "events": [{"topic": "total", "type": {"type": total}}],
        });
        Schema::decode(schema.to_string().as_bytes()).expect("a schema")
    }

    #[test]
    fn a_changed_type_is_shown_by_its_field_and_by_what_uses_it() {
        let (old, new) = (schema("integer", "integer"), schema("string", "number"));
        let line = |change: MethodChange| {
            format!("{} => {}", change.before.unwrap(), change.after.unwrap())
        };
        let found = changes(Some(&old), Some(&new))
            .map(|changes| Vec::from_iter(changes.into_iter().map(line)));
        let wanted = [
            ["query last() -> Order => query last() -> Order"],
            ["total: integer => total: number"],
            ["Order.id: integer => Order.id: string"],
        ];
        assert_eq!(found, wanted);
        assert_eq!(
            changes(None, Some(&new)).map(|changes| changes.len()),
            [2, 1, 2]
        );
    }
}
