//! Finds the floats among a method's arguments. Go and JavaScript would otherwise encode a large float as an integer.

use std::collections::BTreeMap;

use coracle_contract::{Parameter, Primitive, Type};

use crate::native::Format;

/// A tree that records where a type allows floats, across all alternatives of any union.
#[derive(Debug, Default)]
pub(crate) struct Floats {
    allows_float: bool,
    /// Whether the value may be an integer or a decimal, whose digits must not change.
    allows_other_number: bool,
    /// The fields of records and the items of tuples.
    pub(crate) named: BTreeMap<String, Self>,
    /// The items of lists and the values of maps.
    pub(crate) others: Option<Box<Self>>,
}

impl Floats {
    pub(crate) fn of(params: &[Parameter]) -> Self {
        let mut floats = Self::default();
        for param in params {
            floats.add_named(param.name.clone(), &param.shape);
        }
        floats
    }

    /// Whether a number in this place can only be a float.
    pub(crate) fn is_float(&self) -> bool {
        self.allows_float && !self.allows_other_number
    }

    /// Whether neither the value nor a part of it may be a float.
    pub(crate) fn is_empty(&self) -> bool {
        let mut parts = self.named.values().chain(self.others.as_deref());
        !self.allows_float && parts.all(Self::is_empty)
    }

    fn add_named(&mut self, name: String, shape: &Type) {
        self.named.entry(name).or_default().add(shape);
    }

    fn add(&mut self, shape: &Type) {
        match shape.primitive {
            Some(Primitive::Number) if Format::of(shape).is_none() => self.allows_float = true,
            Some(Primitive::Number | Primitive::Integer) => self.allows_other_number = true,
            _ => {}
        }
        for alternative in &shape.any_of {
            self.add(alternative);
        }
        for (name, field) in &shape.properties {
            self.add_named(name.clone(), field);
        }
        for (at, item) in shape.prefix_items.iter().enumerate() {
            self.add_named(at.to_string(), item);
        }
        for item in shape.items.iter().chain(&shape.additional_properties) {
            self.others.get_or_insert_default().add(item);
        }
    }
}
