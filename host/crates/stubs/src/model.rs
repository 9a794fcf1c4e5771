//! A schema as all languages see it: each type is one shape, and each record is there once.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::{MethodKind, Primitive, Schema, Type};
use serde_json::{Number, Value};

use crate::names::pascal;
use crate::text::one_line;

/// What is nested deeper has no type: parsers and type checkers have limits of their own.
const MAX_DEPTH: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Shape {
    Any,
    Null,
    Boolean,
    Integer {
        unsigned: bool,
    },
    Number,
    Text,
    /// One of these strings.
    Words(Vec<String>),
    /// One of these integers.
    Integers(Vec<i64>),
    List(Box<Self>),
    Map(Box<Self>),
    Tuple(Vec<Self>),
    /// By its place in [`Model::records`].
    Record(usize),
    /// Two or more, none of which is a union or anything. Null stands last.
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
    /// An identifier, which others may have too.
    pub(crate) name: String,
    /// The required ones first.
    pub(crate) fields: Vec<Field>,
}

#[derive(Debug)]
pub(crate) struct Method {
    pub(crate) name: String,
    pub(crate) is_query: bool,
    /// On one line, and perhaps empty.
    pub(crate) doc: String,
    /// None if it takes any arguments.
    pub(crate) params: Option<Vec<Field>>,
    pub(crate) result: Shape,
}

#[derive(Debug, Default)]
pub(crate) struct Model {
    pub(crate) fsm: String,
    pub(crate) methods: Vec<Method>,
    pub(crate) topics: BTreeMap<String, Shape>,
    /// Each behind those that it uses.
    pub(crate) records: Vec<Record>,
    places: BTreeMap<(Option<String>, Vec<Field>), usize>,
}

impl Shape {
    pub(crate) fn allows_null(&self) -> bool {
        match self {
            Self::Union(all) => all.contains(&Self::Null),
            other => matches!(other, Self::Any | Self::Null),
        }
    }

    /// `T`, if this is `T` or null.
    pub(crate) fn nullable(&self) -> Option<&Self> {
        match self {
            Self::Union(all) if all.get(1) == Some(&Self::Null) => all.first(),
            _ => None,
        }
    }

    fn union(all: impl Iterator<Item = Self>) -> Self {
        let flat = |shape| match shape {
            Self::Union(inner) => inner,
            one => vec![one],
        };
        let all: BTreeSet<_> = all.flat_map(flat).collect();
        let mut all = Vec::from_iter(all);
        all.sort_by_key(|it| *it == Self::Null);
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
        others.extend((!words.is_empty()).then(|| Self::Words(Vec::from_iter(words))));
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
                let field = |it: &coracle_contract::Parameter| Field {
                    name: it.name.clone(),
                    shape: model.shape(&it.shape, &format!("{name} {}", it.name), 0),
                    optional: it.optional,
                };
                all.iter().map(field).collect()
            });
            let result = model.shape(&method.result, &format!("{name} result"), 0);
            model.methods.push(Method {
                name: name.clone(),
                is_query: method.kind == MethodKind::Query,
                doc: one_line(&method.doc),
                params,
                result,
            });
        }
        for event in &schema.events {
            let shape = model.shape(&event.shape, &format!("{} data", event.topic), 0);
            model.topics.entry(event.topic.clone()).or_insert(shape);
        }
        model
    }

    /// The name of the fsm without its tenant.
    pub(crate) fn short_name(&self) -> &str {
        self.fsm.rsplit('/').next().unwrap_or_default()
    }

    /// The first line of a file, without the mark of a comment. Linters and code review tools know its form.
    pub(crate) fn origin(&self, language: &str) -> String {
        let mut fsm = self.fsm.clone();
        fsm.retain(|it| it.is_ascii_alphanumeric() || "/_-".contains(it));
        format!("Code generated by `coracle client {fsm} --lang {language}`. DO NOT EDIT.")
    }

    /// `place` names a record that has no title.
    fn shape(&mut self, of: &Type, place: &str, depth: usize) -> Shape {
        let mut inner = |it: &Type| self.shape(it, place, depth + 1);
        match of.primitive {
            _ if depth > MAX_DEPTH => Shape::Any,
            _ if !of.values.is_empty() => Shape::choice(&of.values),
            _ if !of.any_of.is_empty() => Shape::union(of.any_of.iter().map(inner)),
            None => Shape::Any,
            Some(Primitive::Null) => Shape::Null,
            Some(Primitive::Boolean) => Shape::Boolean,
            Some(Primitive::Integer) => Shape::Integer {
                unsigned: of.minimum.as_ref().is_some_and(Number::is_u64)
                    && !of.maximum.as_ref().is_some_and(Number::is_i64),
            },
            Some(Primitive::Number) => Shape::Number,
            Some(Primitive::String) => Shape::Text,
            Some(Primitive::Array) if of.prefix_items.is_empty() => {
                Shape::List(of.items.as_deref().map_or(Shape::Any, inner).into())
            }
            Some(Primitive::Array) => Shape::Tuple(of.prefix_items.iter().map(inner).collect()),
            Some(Primitive::Object) => match of.additional_properties.as_deref() {
                Some(values) if of.properties.is_empty() => Shape::Map(inner(values).into()),
                None if !of.properties.is_empty() => self.record(of, place, depth),
                _ => Shape::Map(Shape::Any.into()),
            },
        }
    }

    fn record(&mut self, of: &Type, place: &str, depth: usize) -> Shape {
        let name = pascal(of.title.as_deref().unwrap_or(place));
        let required: BTreeSet<_> = of.required.iter().collect();
        let field = |(field, shape): (&String, &Type)| Field {
            name: field.clone(),
            shape: self.shape(shape, &pascal(&format!("{name} {field}")), depth + 1),
            optional: !required.contains(field),
        };
        let mut fields: Vec<_> = of.properties.iter().map(field).collect();
        fields.sort_by_key(|it| it.optional);
        let place = self.places.entry((of.title.clone(), fields.clone()));
        Shape::Record(*place.or_insert_with(|| {
            self.records.push(Record { name, fields });
            self.records.len() - 1
        }))
    }
}
