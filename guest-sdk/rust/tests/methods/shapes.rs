//! The JSON Schema of types.

#![allow(dead_code, reason = "only the types count")]

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::IpAddr;

use coracle_guest::Value;
use coracle_guest::methods::{ordered_shape, shape};
use serde::Deserialize;
use serde_json::json;

#[test]
fn containers_show_their_parts() {
    let pair = json!({"type": "array", "prefixItems": [{"type": "string"}, {"type": "number"}]});
    let map = json!({"type": "object", "additionalProperties": pair});
    assert_eq!(shape::<BTreeMap<u64, (String, f64)>>(), map);
    assert_eq!(shape::<HashMap<IpAddr, Box<(char, f32)>>>(), map);
    assert_eq!(shape::<Option<Value>>(), json!({}));
    assert_eq!(shape::<serde_json::Value>(), json!({}));
}

#[test]
fn only_shapes_for_clients_show_sets_and_keys() {
    let set = json!({"type": "array", "items": {"type": "string"}, "x-set": true});
    let map = json!({"type": "object", "additionalProperties": set, "x-keys": {"type": "integer"}});
    assert_eq!(ordered_shape::<BTreeMap<i64, HashSet<String>>>(), map);
    assert_eq!(ordered_shape::<HashMap<i64, BTreeSet<String>>>(), map);
    assert_eq!(
        shape::<BTreeMap<i64, HashSet<String>>>(),
        ordered_shape::<BTreeMap<String, Vec<String>>>()
    );
}

#[test]
fn a_record_requires_the_fields_without_a_default() {
    #[derive(Deserialize)]
    struct Id(i64);
    #[derive(Deserialize)]
    struct Inner {
        id: Id,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Outer {
        first_one: Inner,
        maybe: Option<bool>,
        #[serde(default)]
        usual: bool,
        last: Vec<bool>,
    }
    let id = json!({"id": {"type": "integer"}});
    let truth = json!({"type": "boolean"});
    let properties = json!({
        "firstOne": {"type": "object", "title": "Inner", "properties": id, "required": ["id"]},
        "maybe": {"anyOf": [truth, {"type": "null"}]},
        "usual": truth,
        "last": {"type": "array", "items": truth},
    });
    let outer = json!({"type": "object", "title": "Outer", "properties": properties, "required": ["firstOne", "last"]});
    assert_eq!(shape::<Outer>(), outer);
}

#[test]
fn a_field_that_checks_its_value_hides_no_other() {
    #[derive(Deserialize)]
    struct Peer {
        address: IpAddr,
        name: String,
    }
    let properties = json!({"address": {"type": "string"}, "name": {"type": "string"}});
    assert_eq!(shape::<Peer>()["properties"], properties);
    assert_eq!(shape::<Peer>()["required"], json!(["address", "name"]));
}

/// Defines a mock of a third-party type that accepts only one string.
macro_rules! text {
    ($module:ident::$name:ident, $length:literal) => {
        mod $module {
            use serde::de::{Deserialize, Deserializer, Error, Visitor};

            pub(super) struct $name;

            impl Visitor<'_> for $name {
                type Value = Self;

                fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                    f.write_str("a text")
                }

                fn visit_str<E: Error>(self, text: &str) -> Result<Self, E> {
                    let fits = text.len() == $length;
                    fits.then_some(self).ok_or_else(|| E::custom(text))
                }
            }

            impl<'de> Deserialize<'de> for $name {
                fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                    from.deserialize_str(Self)
                }
            }
        }
    };
}

text!(uuid::Uuid, 36);
text!(chrono::DateTime, 20);

#[test]
fn the_types_of_known_crates_have_formats_and_hide_nothing_behind_them() {
    #[derive(Deserialize)]
    struct Order {
        placed: (uuid::Uuid, chrono::DateTime, bool),
        note: String,
    }
    let text = |format| json!({"type": "string", "format": format});
    let order = shape::<Order>();
    assert_eq!(
        order["properties"]["placed"]["prefixItems"],
        json!([text("uuid"), text("date-time"), {"type": "boolean"}])
    );
    assert_eq!(order["required"], json!(["placed", "note"]));
}

#[test]
fn an_enum_is_one_of_its_variants_and_recursion_is_anything() {
    #[derive(Deserialize)]
    enum Tree {
        Fork(Box<Self>, Box<Self>),
        Empty,
        Leaf(bool),
        Named { name: String },
        Gone,
    }
    let variant = |name: &str, content| json!({"type": "object", "properties": {name: content}, "required": [name]});
    let named = variant("name", json!({"type": "string"}));
    let any_of = json!([
        {"type": "string", "enum": ["Empty", "Gone"]},
        variant("Fork", json!({"type": "array", "prefixItems": [{}, {}]})),
        variant("Leaf", json!({"type": "boolean"})),
        variant("Named", named),
    ]);
    assert_eq!(shape::<Tree>(), json!({"anyOf": any_of}));
}

#[test]
fn bytes_and_plain_enums_say_what_they_are() {
    #[derive(Deserialize)]
    enum Size {
        Small,
        Large,
    }
    assert_eq!(
        shape::<Size>(),
        json!({"type": "string", "enum": ["Small", "Large"], "title": "Size"})
    );
    assert_eq!(shape::<Vec<u8>>()["format"], "octets");
    assert_eq!(shape::<Vec<u16>>().get("format"), None);
}

#[test]
fn what_serde_buffers_admits_its_values() {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Either {
        Text(String),
        Number(u8),
    }
    #[derive(Deserialize)]
    struct Flat {
        name: String,
        #[serde(flatten)]
        rest: BTreeMap<String, u8>,
    }
    assert_eq!(shape::<Either>(), json!({}));
    assert_eq!(
        shape::<Flat>(),
        json!({"type": "object", "additionalProperties": {}})
    );
}

#[test]
fn the_schema_lists_fields_in_their_declared_order() {
    #[derive(Deserialize, serde::Serialize)]
    struct Span {
        #[serde(default)]
        start: bool,
        end: bool,
    }
    coracle_guest::methods! {
        struct Calendar { count: u64 }

        impl Calendar {
            #[query]
            fn echo(&self, span: Span) -> Span {
                span
            }
        }
    }
    let span = concat!(
        r#"{"properties":{"start":{"type":"boolean"},"end":{"type":"boolean"}},"#,
        r#""required":["end"],"title":"Span","type":"object"}"#
    );
    let schema = coracle_guest::methods::schema::<Calendar>();
    assert_eq!(schema.matches(span).count(), 2, "{schema}");
}
