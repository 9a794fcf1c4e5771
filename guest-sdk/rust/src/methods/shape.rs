//! The JSON Schema of a type, put together from what its `Deserialize` asks for. What stays unknown is `{}`, anything.

use serde::Deserialize;
use serde_json::{Map, json};

use super::Shape;
use super::known::{GUESSES, is_named, known_by_name};
use super::trace::{Asked, Field, Step, Tracer};

/// Parts of one type that are described, and how deep they may lie: a schema has a limit, and so has the host's parser.
const MAX_PARTS: usize = 2_000;
const MAX_DEPTH: usize = 24;

/// The member of a record's shape that lists its fields as they are declared. A `Shape` sorts the keys of objects.
pub(super) const FIELD_ORDER: &str = "x-field-order";

/// Marks a part of a row type that serde hides.
pub(crate) const OPAQUE: &str = "x-opaque";
/// Names a type that may accept fewer values than its shape, so that changing the type validates all rows.
pub(crate) const RUST_TYPE: &str = "x-rust";
/// The types that their shapes identify.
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

/// The JSON Schema of a type.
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

/// The alternatives of a union, or else the type itself.
pub(crate) fn choices(shape: &Shape) -> Vec<&Shape> {
    match list(&shape["anyOf"]) {
        [] => vec![shape],
        several => several.iter().flat_map(choices).collect(),
    }
}

/// The type of a record's field, or of a map's values.
pub(crate) fn member<'s>(shape: &'s Shape, name: &str) -> Option<&'s Shape> {
    match shape.get("properties") {
        Some(fields) => fields.get(name),
        None => Some(&shape["additionalProperties"]),
    }
}

/// Whether a [`table_shape`] describes a type with one of these names in this crate.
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
    run: fn(Tracer<'_>) -> Option<Asked>,
    path: Vec<Step>,
    /// The named types that the path leads through, to notice recursion.
    open: Vec<&'static str>,
    parts: usize,
    purpose: Purpose,
}

impl Walk {
    fn ask(&mut self, step: Step) -> Option<Asked> {
        self.path.push(step);
        let asked = (self.run)(Tracer(&self.path));
        self.path.pop();
        asked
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
            Some(asked) if self.parts <= MAX_PARTS && self.path.len() <= MAX_DEPTH => {
                self.describe(asked)
            }
            _ => self.describe(Asked::Unknown),
        }
    }

    fn leaf(&mut self, name: &str, content: Asked) -> Shape {
        let is_known = known_by_name(name).is_some() || is_named(name, "serde_json", &["Value"]);
        let mut shape = match content {
            Asked::Unknown if is_known => json!({}),
            content => self.describe(content),
        };
        if self.purpose == Purpose::Tables && !PLAIN_TYPES.contains(&name) {
            shape[RUST_TYPE] = name.into();
        }
        shape
    }

    fn describe(&mut self, asked: Asked) -> Shape {
        match asked {
            Asked::Unknown | Asked::Missing(_) if self.purpose == Purpose::Tables => {
                json!({OPAQUE: true})
            }
            Asked::Unknown | Asked::Missing(_) | Asked::Anything => json!({}),
            Asked::Leaf(name, content) => self.leaf(name, *content),
            Asked::Plain(kind) => json!({"type": kind}),
            Asked::Known(format, true) => json!({"type": "string", "format": format}),
            Asked::Known(format, false) => json!({"format": format}),
            Asked::Integer(least, most) => {
                let mut shape = json!({"type": "integer"});
                for (name, bound) in [("minimum", least), ("maximum", most)] {
                    if let Some(bound) = bound {
                        shape[name] = bound.into();
                    }
                }
                shape
            }
            Asked::Option => match self.part(0) {
                any if any == json!({}) => any,
                some => json!({"anyOf": [some, {"type": "null"}]}),
            },
            Asked::Newtype => self.part(0),
            Asked::Set if self.purpose == Purpose::Clients => {
                let mut shape = self.list();
                shape["x-set"] = true.into();
                shape
            }
            Asked::List | Asked::Set => self.list(),
            Asked::Map => self.map(),
            Asked::Tuple(length) => {
                let items: Shape = (0..length).map(|index| self.part(index)).collect();
                json!({"type": "array", "prefixItems": items})
            }
            Asked::Record(fields) => self.record(fields),
            Asked::Enum(variants) => self.variants(variants),
            Asked::Named { identity, .. } if self.open.contains(&identity) => json!({}),
            Asked::Named {
                identity,
                title,
                content,
            } => {
                self.open.push(identity);
                let is_enum = matches!(*content, Asked::Enum(_));
                let mut shape = self.describe(*content);
                self.open.pop();
                // The records of an enum's variants are named after their places.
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

    /// A type misses one field at a time, and only once it has taken those before.
    fn required(&mut self) -> Vec<&'static str> {
        let mut given: Vec<Field> = Vec::new();
        let mut guesses = GUESSES[..0].iter();
        loop {
            match (self.ask(Step::Fields(given.clone())), given.last_mut()) {
                (Some(Asked::Missing(name)), _) => {
                    if given.iter().any(|(known, _)| *known == name) {
                        break;
                    }
                    given.push((name, GUESSES[0]));
                    guesses = GUESSES[1..].iter();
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
            match self.ask(Step::Part(index)) {
                Some(Asked::Plain(_)) => names.push(name),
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
