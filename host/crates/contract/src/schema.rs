//! The schema of a machine: its methods, with their parameters and results (docs/reference/contract.md).

mod document;
mod field_order;
mod outline;
mod output;
mod parsing;
mod types;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub use self::outline::{Definition, Outline};
pub use self::output::Mistyped;
pub use self::types::{Mismatch, Primitive, Type};
use crate::catalog::Declaration;
use crate::{is_topic, printable, well_formed};

/// The maximum size of a schema.
pub const MAX_SCHEMA_BYTES: usize = 256 << 10;

/// The maximum length of a method's or parameter's name.
const MAX_NAME_BYTES: usize = 64;

/// The timer method that the host calls after the creation of an fsm and after each upgrade.
pub const ON_START: &str = "on_start";

/// The timer method that the host calls with the members of the fsm's group, at first and after each change.
pub const ON_MEMBERS: &str = "on_members";

/// The timer method with which the SDKs of release 0.3.0 fill new indexes. The host calls it when it calls
/// [`ON_START`].
pub const FILL_INDEXES: &str = "coracle_fill_indexes";

/// A plugin's description of its methods and events. Unknown members are ignored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Schema {
    pub methods: Vec<Method>,
    /// The topics that the machine declares. It may use others.
    #[serde(default)]
    pub events: Vec<Topic>,
    /// The plugin asks the host to [compare its timers by value](crate::timer_values).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub timers_by_value: bool,
    /// The typed tables, unless the plugin has none or manages its catalog itself. Clients do not see them.
    #[serde(skip)]
    pub tables: Option<Declaration>,
}

/// One method.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Method {
    pub name: String,
    pub kind: MethodKind,
    /// The method's documentation.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub doc: String,
    /// The parameters, or `None` if they are undeclared and any arguments are accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub params: Option<Vec<Parameter>>,
    /// The type of the object of arguments, if the method has no `params`. The host does not validate calls with this
    /// type, and only uses it to [check upgrades](crate::timer_values::retyped_parameters).
    #[serde(default, deserialize_with = "types::note")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open_params: Option<Type>,
    #[serde(default)]
    pub result: Type,
    /// The method changes nothing before it refuses or waits, so that nothing has to be undone. Only
    /// plugins that were built with an SDK before 0.5 declare this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub checks_first: bool,
}

/// The kind of a method, which determines who may call it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MethodKind {
    /// Called by clients through the log, and by timers.
    Command,
    /// Called by clients, and read-only.
    Query,
    /// Called only by timers.
    Timer,
}

/// One named parameter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Parameter {
    pub name: String,
    #[serde(rename = "type", default)]
    pub shape: Type,
    /// The argument may be left out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
    /// The value of an omitted argument, which may be null. The host uses it only to
    /// [compare timers](crate::timer_values). Clients do not see it, because it may be confidential.
    #[serde(default, deserialize_with = "types::note", skip_serializing)]
    pub default: Option<Value>,
}

/// A topic or topic prefix, and the type of its events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Topic {
    pub topic: String,
    #[serde(rename = "type", default)]
    pub shape: Type,
}

/// An error from decoding a schema.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SchemaError {
    #[error("the schema has {0} bytes, which exceeds the limit of {MAX_SCHEMA_BYTES}")]
    TooLarge(usize),
    #[error("{}", printable(.0))]
    Malformed(String),
    #[error(
        "{0:?} is not a valid name for a method or parameter: expected 1 to {MAX_NAME_BYTES} characters from `a-z \
         A-Z 0-9 _`, not starting with a digit"
    )]
    Name(String),
    #[error(
        "{0:?} is declared twice: give each method, and each parameter of a method, a unique name"
    )]
    Twice(String),
    #[error("{0:?} is not a valid topic: expected printable text of 1 to {max} bytes", max = crate::MAX_TOPIC_BYTES)]
    Topic(String),
    #[error("only the host calls `{0}`: declare it as a timer's method, or give it another name")]
    Hook(String),
}

/// Why a call does not fit the schema.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadCall {
    #[error("there is no method {name:?}; there are {}", .known.join(", "))]
    UnknownMethod { name: String, known: Vec<String> },
    #[error("{method} has no parameter {name:?}; it has {}", listed(.known))]
    UnknownParameter {
        method: String,
        name: String,
        known: Vec<String>,
    },
    #[error("{method} needs the argument `{name}`, of type {wanted}")]
    Missing {
        method: String,
        name: String,
        wanted: String,
    },
    #[error("{method}: {mismatch}")]
    Argument { method: String, mismatch: Mismatch },
}

fn listed(names: &[String]) -> String {
    match names {
        [] => "none".into(),
        names => names.join(", "),
    }
}

/// Truncates an untrusted name for an error message.
fn truncate_name(name: &str) -> String {
    name.chars().take(2 * MAX_NAME_BYTES).collect()
}

impl Schema {
    /// Decodes and validates a plugin's schema.
    ///
    /// # Errors
    /// Returns a [`SchemaError`] if the schema is invalid.
    pub fn decode(bytes: &[u8]) -> Result<Self, SchemaError> {
        if bytes.len() > MAX_SCHEMA_BYTES {
            return Err(SchemaError::TooLarge(bytes.len()));
        }
        let schema = parsing::parse(&well_formed(bytes)).map_err(SchemaError::Malformed)?;
        check_names(schema.methods.iter().map(|method| &method.name))?;
        for method in &schema.methods {
            check_names(method.params.iter().flatten().map(|param| &param.name))?;
            if [ON_START, ON_MEMBERS].contains(&&*method.name) && method.kind != MethodKind::Timer {
                return Err(SchemaError::Hook(method.name.clone()));
            }
        }
        match schema
            .events
            .iter()
            .find(|event| !is_topic(event.topic.as_bytes()))
        {
            Some(event) => Err(SchemaError::Topic(truncate_name(&event.topic))),
            None => Ok(schema),
        }
    }

    /// The method of this name, of any kind.
    pub fn method(&self, name: &[u8]) -> Option<&Method> {
        self.methods
            .iter()
            .find(|method| method.name.as_bytes() == name)
    }

    /// The commands and queries.
    pub fn public(&self) -> impl Iterator<Item = &Method> {
        self.methods
            .iter()
            .filter(|method| method.kind != MethodKind::Timer)
    }

    /// Returns the command or query called `name`.
    ///
    /// # Errors
    /// Fails if there is none. The error lists the available methods.
    pub fn find(&self, name: &str) -> Result<&Method, BadCall> {
        let found = self.public().find(|method| method.name == name);
        found.ok_or_else(|| BadCall::UnknownMethod {
            name: truncate_name(name),
            known: self.public().map(|method| method.name.clone()).collect(),
        })
    }
}

fn check_names<'a>(names: impl Iterator<Item = &'a String>) -> Result<(), SchemaError> {
    let mut seen = BTreeSet::new();
    for name in names {
        let is_word = name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        let has_valid_start = name.starts_with(|first: char| !first.is_ascii_digit());
        if !is_word || !has_valid_start || name.len() > MAX_NAME_BYTES {
            return Err(SchemaError::Name(truncate_name(name)));
        }
        if !seen.insert(name) {
            return Err(SchemaError::Twice(name.clone()));
        }
    }
    Ok(())
}

impl Method {
    /// Checks the arguments of a call.
    ///
    /// # Errors
    /// Reports the first argument that is unknown, missing or of the wrong type.
    pub fn check(&self, arguments: &Map<String, Value>) -> Result<(), BadCall> {
        let Some(params) = &self.params else {
            return Ok(());
        };
        let method = || self.name.clone();
        let is_unknown = |name: &&String| params.iter().all(|param| param.name != **name);
        if let Some(name) = arguments.keys().find(is_unknown) {
            return Err(BadCall::UnknownParameter {
                method: method(),
                name: truncate_name(name),
                known: params.iter().map(|param| param.name.clone()).collect(),
            });
        }
        for Parameter {
            name,
            shape,
            optional,
            ..
        } in params
        {
            match arguments.get(name).map(|value| shape.check(value)) {
                Some(Ok(())) => {}
                Some(Err(mismatch)) => {
                    let (method, mismatch) = (method(), mismatch.within(name));
                    return Err(BadCall::Argument { method, mismatch });
                }
                None if *optional => {}
                None => {
                    return Err(BadCall::Missing {
                        method: method(),
                        name: name.clone(),
                        wanted: shape.to_string(),
                    });
                }
            }
        }
        Ok(())
    }
}

impl Method {
    /// Formats the method's signature, using `type_name` to name its types.
    fn signature(&self, type_name: &mut dyn FnMut(&Type) -> String) -> String {
        let Some(params) = &self.params else {
            return format!("{}(...)", self.name);
        };
        let shown = |param: &Parameter| {
            let mark = if param.optional { "?" } else { "" };
            format!("{}{mark}: {}", param.name, type_name(&param.shape))
        };
        let params = Vec::from_iter(params.iter().map(shown)).join(", ");
        match self.result.primitive {
            Some(Primitive::Null) => format!("{}({params})", self.name),
            _ => format!("{}({params}) -> {}", self.name, type_name(&self.result)),
        }
    }
}

/// Writes the signature, such as `push(job: string, tries?: integer) -> integer`.
impl std::fmt::Display for Method {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.signature(&mut Type::to_string))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn decode(schema: &Value) -> Result<Schema, SchemaError> {
        Schema::decode(schema.to_string().as_bytes())
    }

    fn shop() -> Schema {
        let line = json!({"type": "object", "required": ["count"], "properties": {
            "count": {"type": "integer", "minimum": 0}, "size": {"enum": ["s", "m"]}}});
        let params = json!([
            {"name": "lines", "type": {"type": "array", "items": line}},
            {"name": "note", "optional": true, "type": {"anyOf": [{"type": "string"}, {"type": "null"}]}},
        ]);
        let methods = json!([
            {"name": "order", "kind": "command", "params": params, "result": {"type": "integer"}},
            {"name": "expire", "kind": "timer"},
        ]);
        decode(&json!({"methods": methods, "later": 1})).expect("a schema")
    }

    fn refusal(arguments: &Value) -> Option<String> {
        let schema = shop();
        let checked = schema.methods[0].check(arguments.as_object().expect("an object"));
        checked.err().map(|error| error.to_string())
    }

    #[test]
    fn a_wrong_argument_is_named_with_its_place_and_value() {
        assert_eq!(
            refusal(&json!({"lines": [{"count": 1}], "note": null})),
            None
        );
        for (arguments, said) in [
            (
                json!({"line": []}),
                "order has no parameter \"line\"; it has lines, note",
            ),
            (
                json!({"lines": [{"count": -1}]}),
                "order: `lines[0].count` is -1: expected integer of at least 0",
            ),
            (
                json!({"lines": [{"count": 1.5}]}),
                "order: `lines[0].count` is 1.5: expected integer of at least 0",
            ),
            (
                json!({"lines": [{}]}),
                "order: `lines[0].count` is missing: expected integer of at least 0",
            ),
            (
                json!({"lines": [{"count": 1, "size": "x"}]}),
                "order: `lines[0].size` is \"x\": expected \"s\" | \"m\"",
            ),
            (
                json!({"lines": [], "note": 3}),
                "order: `note` is 3: expected string | null",
            ),
        ] {
            assert_eq!(refusal(&arguments).as_deref(), Some(said));
        }
        assert!(
            refusal(&json!({}))
                .is_some_and(|message| message.contains("needs the argument `lines`"))
        );
    }

    #[test]
    fn clients_do_not_find_the_methods_of_timers() {
        let said = shop().find("expire").expect_err("not public").to_string();
        assert_eq!(said, "there is no method \"expire\"; there are order");
    }

    #[test]
    fn half_a_surrogate_pair_spoils_no_schema() {
        let schema = br#"{"methods":[{"name":"a","kind":"query","doc":"Go \ud83d"}]}"#;
        let schema = Schema::decode(schema).expect("a schema");
        assert_eq!(schema.methods[0].doc, "Go \u{fffd}");
    }

    #[test]
    fn a_wrong_schema_is_refused() {
        let with = |methods: Value| decode(&json!({ "methods": methods })).expect_err("wrong");
        let command = |name: &str| json!({"name": name, "kind": "command"});
        for name in ["", "1st", "a b", "a/b", &"a".repeat(65)] {
            assert!(matches!(with(json!([command(name)])), SchemaError::Name(_)));
        }
        let twice = with(json!([command("a"), command("a")]));
        assert_eq!(twice, SchemaError::Twice("a".into()));
        assert!(matches!(
            with(json!([command(ON_START)])),
            SchemaError::Hook(_)
        ));
        assert!(matches!(with(json!(3)), SchemaError::Malformed(_)));
        let large = Schema::decode(&vec![b' '; MAX_SCHEMA_BYTES + 1]);
        assert!(matches!(large, Err(SchemaError::TooLarge(_))));
    }
}
