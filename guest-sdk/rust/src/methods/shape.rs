//! Derives a type's JSON Schema (its *shape*) from the requests that its `Deserialize` implementation makes.
//!
//! A part that cannot be discovered gets the schema `{}`, which accepts any value.

use serde::Deserialize;
use serde_json::{Map, json};

use super::Shape;
use super::known::{SAMPLE_STRINGS, is_named, known_by_name};
use super::trace::{Field, Requested, Step, Tracer};

/// Limits on the number and depth of a type's described parts. The host limits a schema's size and nesting.
const MAX_PARTS: usize = 2_000;
const MAX_DEPTH: usize = 24;

/// The member of a record's shape that lists its fields as they are declared. A `Shape` sorts the keys of objects.
pub(super) const FIELD_ORDER: &str = "x-field-order";

/// Marks a part of a row type that serde hides.
pub(crate) const OPAQUE: &str = "x-opaque";
/// Names a type that may accept fewer values than its shape, so that changing the type validates all rows.
pub(crate) const RUST_TYPE: &str = "x-rust";
/// The types that need no `RUST_TYPE` annotation, because their shapes describe them fully.
const PLAIN_TYPES: [&str; 12] = [
    "()",
    "bool",
    "u8",
    "u16",
    "u32",
    "u64",
    "i8",
    "i16",
    "i32",
    "i64",
    "f64",
    "alloc::string::String",
];

/// Selects the annotations of a shape.
#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    Plain,
    Clients,
    Tables,
}

/// Returns the JSON Schema of `T`.
pub fn shape<'de, T: Deserialize<'de>>() -> Shape {
    shape_of::<T>(Purpose::Plain)
}

/// Like [`shape`], with what generated clients need: the order of fields, the types of keys, and which lists are sets.
/// Tables store their shapes, and so must not use this form.
pub fn ordered_shape<'de, T: Deserialize<'de>>() -> Shape {
    shape_of::<T>(Purpose::Clients)
}

/// Like [`shape`], with the annotations that tell the host when to validate stored rows.
pub(crate) fn table_shape<'de, T: Deserialize<'de>>() -> Shape {
    shape_of::<T>(Purpose::Tables)
}

pub(crate) fn list(shape: &Shape) -> &[Shape] {
    shape.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the alternatives of a union, or the shape itself if it is not a union.
pub(crate) fn choices(shape: &Shape) -> Vec<&Shape> {
    match list(&shape["anyOf"]) {
        [] => vec![shape],
        several => several.iter().flat_map(choices).collect(),
    }
}

/// Returns the type of a record's field, or of a map's values.
pub(crate) fn member<'s>(shape: &'s Shape, name: &str) -> Option<&'s Shape> {
    match shape.get("properties") {
        Some(fields) => fields.get(name),
        None => Some(&shape["additionalProperties"]),
    }
}

/// Returns whether a [`table_shape`] describes a type in the crate `package` that has one of the given names.
pub(crate) fn is_type(shape: &Shape, package: &str, names: &[&str]) -> bool {
    is_named(
        shape[RUST_TYPE].as_str().unwrap_or_default(),
        package,
        names,
    )
}

fn shape_of<'de, T: Deserialize<'de>>(purpose: Purpose) -> Shape {
    let mut walk = Walk {
        run: |tracer| T::deserialize(tracer).err(),
        path: Vec::new(),
        open: Vec::new(),
        parts: 0,
        purpose,
    };
    walk.here()
}

struct Walk {
    run: fn(Tracer<'_>) -> Option<Requested>,
    path: Vec<Step>,
    /// The named types along the current path, for detecting recursion.
    open: Vec<&'static str>,
    parts: usize,
    purpose: Purpose,
}

impl Walk {
    fn trace_step(&mut self, step: Step) -> Option<Requested> {
        self.path.push(step);
        let requested = (self.run)(Tracer(&self.path));
        self.path.pop();
        requested
    }

    fn within<T>(&mut self, step: Step, look: impl FnOnce(&mut Self) -> T) -> T {
        self.path.push(step);
        let seen = look(self);
        self.path.pop();
        seen
    }

    fn part(&mut self, index: usize) -> Shape {
        self.within(Step::Part(index), Self::here)
    }

    fn here(&mut self) -> Shape {
        self.parts += 1;
        match (self.run)(Tracer(&self.path)) {
            Some(requested) if self.parts <= MAX_PARTS && self.path.len() <= MAX_DEPTH => {
                self.describe(requested)
            }
            _ => self.describe(Requested::Unknown),
        }
    }

    fn leaf(&mut self, name: &str, content: Requested) -> Shape {
        let is_known = known_by_name(name).is_some() || is_named(name, "serde_json", &["Value"]);
        let mut shape = match content {
            Requested::Unknown if is_known => json!({}),
            content => self.describe(content),
        };
        if self.purpose == Purpose::Tables && !PLAIN_TYPES.contains(&name) {
            shape[RUST_TYPE] = name.into();
        }
        shape
    }

    fn describe(&mut self, requested: Requested) -> Shape {
        match requested {
            Requested::Unknown | Requested::Missing(_) if self.purpose == Purpose::Tables => {
                json!({OPAQUE: true})
            }
            Requested::Unknown | Requested::Missing(_) | Requested::Anything => json!({}),
            Requested::Leaf(name, content) => self.leaf(name, *content),
            Requested::Plain(kind) => json!({"type": kind}),
            Requested::Known(format, true) => json!({"type": "string", "format": format}),
            Requested::Known(format, false) => json!({"format": format}),
            Requested::Integer(min, max) => {
                let mut shape = json!({"type": "integer"});
                for (name, bound) in [("minimum", min), ("maximum", max)] {
                    if let Some(bound) = bound {
                        shape[name] = bound.into();
                    }
                }
                shape
            }
            Requested::Option => match self.part(0) {
                any if any == json!({}) => any,
                some => json!({"anyOf": [some, {"type": "null"}]}),
            },
            Requested::Newtype => self.part(0),
            Requested::Set if self.purpose == Purpose::Clients => {
                let mut shape = self.list();
                shape["x-set"] = true.into();
                shape
            }
            Requested::List | Requested::Set => self.list(),
            Requested::Map => self.map(),
            Requested::Tuple(length) => {
                let items: Shape = (0..length).map(|index| self.part(index)).collect();
                json!({"type": "array", "prefixItems": items})
            }
            Requested::Record(fields) => self.record(fields),
            Requested::Enum(variants) => self.variants(variants),
            Requested::Named { identity, .. } if self.open.contains(&identity) => json!({}),
            Requested::Named {
                identity,
                title,
                content,
            } => {
                self.open.push(identity);
                let is_enum = matches!(*content, Requested::Enum(_));
                let mut shape = self.describe(*content);
                self.open.pop();
                // An enum with data has no title, because its variants' records are named after where they are used.
                if let Some(title) = title.filter(|_| !is_enum || shape.get("enum").is_some()) {
                    shape["title"] = title.into();
                }
                shape
            }
        }
    }

    fn list(&mut self) -> Shape {
        match self.part(0) {
            items if items["minimum"] == 0 && items["maximum"] == u8::MAX => {
                json!({"type": "array", "items": items, "format": "octets"})
            }
            items => json!({"type": "array", "items": items}),
        }
    }

    fn map(&mut self) -> Shape {
        let mut shape = json!({"type": "object", "additionalProperties": self.part(0)});
        if self.purpose != Purpose::Plain {
            let keys = self.within(Step::Key, Self::here);
            if keys != json!({}) && keys != json!({"type": "string"}) {
                shape["x-keys"] = keys;
            }
        }
        shape
    }

    fn record(&mut self, fields: &'static [&'static str]) -> Shape {
        let property = |(index, name): (usize, &&str)| ((*name).to_owned(), self.part(index));
        let properties: Map<_, _> = fields.iter().enumerate().map(property).collect();
        let mut shape =
            json!({"type": "object", "properties": properties, "required": self.required()});
        if self.purpose == Purpose::Clients {
            shape[FIELD_ORDER] = fields.into();
        }
        shape
    }

    /// Finds the required fields of a record. serde reports only the first missing field, so this supplies sample
    /// values for one more field at a time.
    fn required(&mut self) -> Vec<&'static str> {
        let mut given: Vec<Field> = Vec::new();
        let mut guesses = SAMPLE_STRINGS[..0].iter();
        loop {
            match (
                self.trace_step(Step::Fields(given.clone())),
                given.last_mut(),
            ) {
                (Some(Requested::Missing(name)), _) => {
                    if given.iter().any(|(known, _)| *known == name) {
                        break;
                    }
                    given.push((name, SAMPLE_STRINGS[0]));
                    guesses = SAMPLE_STRINGS[1..].iter();
                }
                (_, last) => match last.zip(guesses.next()) {
                    Some(((_, text), guess)) => *text = guess,
                    None => break,
                },
            }
        }
        given.into_iter().map(|(name, _)| name).collect()
    }

    fn variants(&mut self, variants: &'static [&'static str]) -> Shape {
        let (mut names, mut shapes) = (Vec::new(), Vec::new());
        for (index, &name) in variants.iter().enumerate() {
            match self.trace_step(Step::Part(index)) {
                Some(Requested::Plain(_)) => names.push(name),
                _ => {
                    let properties = json!({name: self.part(index)});
                    let shape =
                        json!({"type": "object", "properties": properties, "required": [name]});
                    shapes.push(shape);
                }
            }
        }
        if !names.is_empty() {
            shapes.insert(0, json!({"type": "string", "enum": names}));
        }
        match shapes.len() {
            1 => shapes.remove(0),
            _ => json!({"anyOf": shapes}),
        }
    }
}
