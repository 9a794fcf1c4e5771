//! The language-independent model of a schema, with normalized types (*shapes*) and deduplicated records.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::{MethodKind, Primitive, Schema, Type};
use serde_json::{Number, Value};

use crate::exact::fits_float;
use crate::floats::Floats;
use crate::names::pascal;
use crate::native::{Enum, Format};
use crate::replies::Replies;
use crate::text::{joined, one_line};

/// Types nested deeper than this become "any", to stay within the limits of parsers and type checkers.
pub(crate) const MAX_DEPTH: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Shape {
    Any,
    Null,
    Boolean,
    Integer {
        unsigned: bool,
        fits_float: bool,
    },
    Number,
    Text,
    /// One of these strings.
    Strings(Vec<String>),
    /// One of these integers.
    Integers(Vec<i64>),
    /// An index into [`Model::enums`].
    Enum(usize),
    Native(Format),
    List(Box<Self>),
    Set(Box<Self>),
    Map(Box<Self>),
    /// A map whose keys are not plain strings, and have a [shape that is valid as a key](Self::is_key).
    Keyed(Box<Self>, Box<Self>),
    Tuple(Vec<Self>),
    /// An index into [`Model::records`].
    Record(usize),
    /// Two or more alternatives, none of which is `Union` or `Any`. `Null` comes last if present.
    Union(Vec<Self>),
}

/// A field of a record, or a parameter.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) shape: Shape,
    pub(crate) optional: bool,
}

#[derive(Debug)]
pub(crate) struct Record {
    /// The preferred identifier, which is not necessarily unique.
    pub(crate) name: String,
    /// The required fields first, and each group in alphabetical order.
    pub(crate) fields: Vec<Field>,
    formats: BTreeSet<Format>,
}

#[derive(Debug)]
pub(crate) struct Method {
    pub(crate) name: String,
    pub(crate) is_query: bool,
    /// The method's documentation on a single line. May be empty.
    pub(crate) doc: String,
    /// The parameters, or `None` if the method accepts arbitrary arguments.
    pub(crate) params: Option<Vec<Field>>,
    pub(crate) floats: Floats,
    pub(crate) result: Shape,
    /// The index of the result's type in [`Model::replies`].
    pub(crate) check: Option<usize>,
}

#[derive(Debug)]
pub(crate) struct Topic {
    pub(crate) shape: Shape,
    /// The index of the data's type in [`Model::replies`].
    pub(crate) check: Option<usize>,
}

#[derive(Debug, Default)]
pub(crate) struct Model {
    pub(crate) fsm: String,
    pub(crate) methods: Vec<Method>,
    pub(crate) topics: BTreeMap<String, Topic>,
    pub(crate) replies: Replies,
    /// The records in dependency order: each follows the records that it uses.
    pub(crate) records: Vec<Record>,
    pub(crate) enums: Vec<Enum>,
    /// The index of each record by title and fields, for deduplication. `enum_indexes` does the same for enums.
    record_indexes: BTreeMap<(Option<String>, Vec<Field>), usize>,
    enum_indexes: BTreeMap<(Option<String>, Shape), usize>,
}

impl Shape {
    pub(crate) fn allows_null(&self) -> bool {
        match self {
            Self::Union(all) => all.contains(&Self::Null),
            other => matches!(other, Self::Any | Self::Null),
        }
    }

    /// Returns `T` if the shape is the union of `T` and null.
    pub(crate) fn nullable(&self) -> Option<&Self> {
        match self {
            Self::Union(all) if all.get(1) == Some(&Self::Null) => all.first(),
            _ => None,
        }
    }

    /// Returns whether the shape is a union whose alternatives can only be distinguished by inspecting nested values.
    pub(crate) fn is_ambiguous(&self) -> bool {
        let Self::Union(each) = self else {
            return false;
        };
        let count = |test: fn(&&Self) -> bool| each.iter().filter(test).count();
        let lists = count(|shape| matches!(shape, Self::List(_) | Self::Set(_) | Self::Tuple(_)));
        let maps = count(|shape| matches!(shape, Self::Map(_) | Self::Keyed(..)));
        lists > 1 || maps > 0 && maps + count(|shape| matches!(shape, Self::Record(_))) > 1
    }

    /// Whether the JSON of a float, which may be an integer or a string such as `"NaN"`, could also be of this shape.
    pub(crate) fn overlaps_floats(&self) -> bool {
        matches!(
            self,
            Self::Integer { .. }
                | Self::Integers(_)
                | Self::Text
                | Self::Strings(_)
                | Self::Enum(_)
                | Self::Native(_)
        )
    }

    fn union(all: impl Iterator<Item = Self>) -> Self {
        let flat = |shape| match shape {
            Self::Union(inner) => inner,
            one => vec![one],
        };
        let all = Vec::from_iter(all.flat_map(flat).collect::<BTreeSet<_>>());
        let distinct = |shape: &Self| match shape {
            Self::Native(format) => format.shape_in_union(&all),
            other => other.clone(),
        };
        let mut all = Vec::from_iter(all.iter().map(distinct).collect::<BTreeSet<_>>());
        all.sort_by_key(|shape| *shape == Self::Null);
        match all.len() {
            _ if all.contains(&Self::Any) => Self::Any,
            0 | 1 => all.pop().unwrap_or(Self::Any),
            _ => Self::Union(all),
        }
    }

    fn choice(values: &[Value]) -> Self {
        let (mut words, mut integers, mut others) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        for value in values {
            match (value, value.as_i64()) {
                (Value::String(word), _) => _ = words.insert(word.clone()),
                (_, Some(integer)) => _ = integers.insert(integer),
                (Value::Null, _) => others.push(Self::Null),
                (Value::Bool(_), _) => others.push(Self::Boolean),
                (Value::Number(_), _) => others.push(Self::Number),
                _ => others.push(Self::Any),
            }
        }
        others.extend((!words.is_empty()).then(|| Self::Strings(Vec::from_iter(words))));
        others.extend((!integers.is_empty()).then(|| Self::Integers(Vec::from_iter(integers))));
        Self::union(others.into_iter())
    }
}

impl Model {
    pub(crate) fn new(fsm: &str, schema: &Schema) -> Self {
        let mut model = Self {
            fsm: fsm.to_owned(),
            ..Self::default()
        };
        for method in schema.public() {
            let name = &method.name;
            let params = method.params.as_ref().map(|all| {
                let field = |param: &coracle_contract::Parameter| Field {
                    name: param.name.clone(),
                    shape: model.shape(&param.shape, &format!("{name} {}", param.name), 0),
                    optional: param.optional,
                };
                all.iter().map(field).collect()
            });
            let result = model.shape(&method.result, &format!("{name} result"), 0);
            let check = model.replies.add(&method.result);
            model.methods.push(Method {
                name: name.clone(),
                is_query: method.kind == MethodKind::Query,
                doc: one_line(&method.doc),
                params,
                floats: Floats::of(method.params.as_deref().unwrap_or_default()),
                result,
                check,
            });
        }
        for event in &schema.events {
            let shape = model.shape(&event.shape, &format!("{} data", event.topic), 0);
            let check = model.replies.add(&event.shape);
            let topic = Topic { shape, check };
            model.topics.entry(event.topic.clone()).or_insert(topic);
        }
        model
    }

    /// Returns the name of the fsm without its tenant.
    pub(crate) fn short_name(&self) -> &str {
        self.fsm.rsplit('/').next().unwrap_or_default()
    }

    /// Returns the text of the standard "Code generated" header, which linters and code review tools recognize.
    pub(crate) fn origin(&self, language: &str) -> String {
        let mut fsm = self.fsm.clone();
        fsm.retain(|character| character.is_ascii_alphanumeric() || "/_-".contains(character));
        format!("Code generated by `coracle client {fsm} --lang {language}`. DO NOT EDIT.")
    }

    /// Returns the declared topics with each topic before its prefixes, so the first match is the most specific.
    pub(crate) fn narrowest_first(&self) -> impl Iterator<Item = (&String, &Topic)> {
        self.topics.iter().rev()
    }

    /// Returns the fields that identify a record in a union: its required fields, with the allowed values of any enums.
    pub(crate) fn discriminators(
        &self,
        record: usize,
        quoted: fn(&str) -> String,
    ) -> Vec<(String, String)> {
        let mark = |field: &Field| {
            let shape = match &field.shape {
                Shape::Enum(at) => &self.enums[*at].plain,
                other => other,
            };
            let values = match shape {
                Shape::Strings(all) => joined(all.iter().map(|word| quoted(word)), ", "),
                Shape::Integers(all) => joined(all.iter().map(i64::to_string), ", "),
                _ => String::new(),
            };
            (quoted(&field.name), format!("[{values}]"))
        };
        let fields = self.records[record].fields.iter();
        fields.filter(|field| !field.optional).map(mark).collect()
    }

    /// Returns a list literal of a record's optional fields, which distinguish records with equal discriminators.
    pub(crate) fn optional_names(&self, record: usize, quoted: fn(&str) -> String) -> String {
        let fields = self.records[record]
            .fields
            .iter()
            .filter(|field| field.optional);
        format!(
            "[{}]",
            joined(fields.map(|field| quoted(&field.name)), ", ")
        )
    }

    /// Returns the formats that occur in a shape at any depth.
    pub(crate) fn formats(&self, shape: &Shape) -> BTreeSet<Format> {
        match shape {
            Shape::Native(format) => [*format].into(),
            Shape::Keyed(key, value) => &self.formats(key) | &self.formats(value),
            Shape::List(inner) | Shape::Set(inner) | Shape::Map(inner) => self.formats(inner),
            Shape::Tuple(each) | Shape::Union(each) => {
                each.iter().flat_map(|part| self.formats(part)).collect()
            }
            Shape::Record(at) => self.records[*at].formats.clone(),
            _ => BTreeSet::new(),
        }
    }

    /// Whether a shape or a part of it passes a test. The keys of maps are not tested.
    pub(crate) fn contains(&self, shape: &Shape, test: &dyn Fn(&Shape) -> bool) -> bool {
        let contains = |part| self.contains(part, test);
        match shape {
            _ if test(shape) => true,
            Shape::List(item) | Shape::Set(item) | Shape::Map(item) | Shape::Keyed(_, item) => {
                contains(item)
            }
            Shape::Tuple(parts) | Shape::Union(parts) => parts.iter().any(contains),
            Shape::Record(at) => {
                let mut fields = self.records[*at].fields.iter();
                fields.any(|field| contains(&field.shape))
            }
            _ => false,
        }
    }

    /// Whether a shape contains, at any depth, a float that cannot be mistaken for another alternative of a union.
    pub(crate) fn has_floats(&self, shape: &Shape) -> bool {
        match shape {
            Shape::Number => true,
            Shape::List(inner) | Shape::Set(inner) | Shape::Map(inner) | Shape::Keyed(_, inner) => {
                self.has_floats(inner)
            }
            Shape::Tuple(items) => items.iter().any(|item| self.has_floats(item)),
            Shape::Union(each) if !shape.is_ambiguous() => each.iter().any(|option| match option {
                Shape::Number => !each.iter().any(Shape::overlaps_floats),
                _ => self.has_floats(option),
            }),
            Shape::Record(at) => self.records[*at]
                .fields
                .iter()
                .any(|field| self.has_floats(&field.shape)),
            _ => false,
        }
    }

    /// Converts a schema type to a shape. `place` describes where it is used, to name a record or enum without a title.
    fn shape(&mut self, schema_type: &Type, place: &str, depth: usize) -> Shape {
        let is_set = schema_type.is_set == Some(true);
        let has_format = schema_type.any_of.is_empty() && !is_set;
        if let Some(format) = Format::of(schema_type).filter(|_| has_format) {
            return Shape::Native(format);
        }
        let mut inner = |part: &Type| self.shape(part, place, depth + 1);
        match schema_type.primitive {
            _ if depth > MAX_DEPTH => Shape::Any,
            _ if !schema_type.values.is_empty() => self.choice(schema_type, place),
            _ if !schema_type.any_of.is_empty() => {
                Shape::union(schema_type.any_of.iter().map(inner))
            }
            None => Shape::Any,
            Some(Primitive::Null) => Shape::Null,
            Some(Primitive::Boolean) => Shape::Boolean,
            Some(Primitive::Integer) => Shape::Integer {
                unsigned: schema_type.minimum.as_ref().is_some_and(Number::is_u64)
                    && !schema_type.maximum.as_ref().is_some_and(Number::is_i64),
                fits_float: fits_float(schema_type),
            },
            Some(Primitive::Number) => Shape::Number,
            Some(Primitive::String) => Shape::Text,
            Some(Primitive::Array) if schema_type.prefix_items.is_empty() => {
                let item = schema_type
                    .items
                    .as_deref()
                    .map_or(Shape::Any, inner)
                    .into();
                match is_set {
                    true => Shape::Set(item),
                    false => Shape::List(item),
                }
            }
            Some(Primitive::Array) => {
                Shape::Tuple(schema_type.prefix_items.iter().map(inner).collect())
            }
            Some(Primitive::Object) => match schema_type.additional_properties.as_deref() {
                Some(values) if schema_type.properties.is_empty() => {
                    let values = inner(values).into();
                    match self.key(schema_type, place, depth) {
                        Some(key) => Shape::Keyed(key.into(), values),
                        None => Shape::Map(values),
                    }
                }
                None if !schema_type.properties.is_empty() => {
                    self.record(schema_type, place, depth)
                }
                _ => Shape::Map(Shape::Any.into()),
            },
        }
    }

    fn choice(&mut self, schema_type: &Type, place: &str) -> Shape {
        let plain = Shape::choice(&schema_type.values);
        let name = pascal(schema_type.title.as_deref().unwrap_or(place));
        let Some(definition) = Enum::of(schema_type, name, &plain) else {
            return plain;
        };
        let place = self.enum_indexes.entry((schema_type.title.clone(), plain));
        Shape::Enum(*place.or_insert_with(|| {
            self.enums.push(definition);
            self.enums.len() - 1
        }))
    }

    /// Returns the shape of a map's keys, or `None` if they are treated as plain strings.
    fn key(&mut self, map: &Type, place: &str, depth: usize) -> Option<Shape> {
        let key = map.keys.as_ref().or(map.property_names.as_ref())?;
        let key = self.shape(key, &format!("{place} key"), depth + 1);
        (key.is_key() && key != Shape::Text).then_some(key)
    }

    fn record(&mut self, schema_type: &Type, place: &str, depth: usize) -> Shape {
        let name = pascal(schema_type.title.as_deref().unwrap_or(place));
        let required: BTreeSet<_> = schema_type.required.iter().collect();
        let field = |(field, shape): (&String, &Type)| Field {
            name: field.clone(),
            shape: self.shape(shape, &pascal(&format!("{name} {field}")), depth + 1),
            optional: !required.contains(field),
        };
        let mut fields: Vec<_> = schema_type.properties.iter().map(field).collect();
        fields.sort_by_key(|field| field.optional);
        let formats = fields
            .iter()
            .flat_map(|field| self.formats(&field.shape))
            .collect();
        let place = self
            .record_indexes
            .entry((schema_type.title.clone(), fields.clone()));
        let at = *place.or_insert_with(|| {
            self.records.push(Record {
                name,
                fields,
                formats,
            });
            self.records.len() - 1
        });
        Shape::Record(at)
    }
}
