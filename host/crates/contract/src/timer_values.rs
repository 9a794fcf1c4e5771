//! Compares timers by the values of their arguments (docs/reference/contract.md).
//!
//! A timer's method must receive a time in its zone and a decimal with its trailing zeros, so an SDK cannot give equal
//! values the same bytes. The host therefore reads the arguments with the types of the schema. Which timers are equal
//! is part of the replicated semantics: any change needs a new version of the contract.

mod arguments;
mod scalars;
#[cfg(test)]
mod tests;
mod text_and_bytes;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;

use bytes::Bytes;

use self::arguments::Arguments;
use self::scalars::Format;
pub use self::text_and_bytes::retyped_parameters;
use crate::{MachineSpec, Method, MethodKind, Primitive, Schema, Type, answered_link, method_of};

/// The first version of the contract under which a host honours [`Schema::timers_by_value`].
pub const CONTRACT: &str = "0.1.1";

/// Whether the timers of a machine are compared by value.
pub fn is_enabled(spec: &MachineSpec, schema: &Schema) -> bool {
    schema.timers_by_value && spec.contract == CONTRACT
}

/// Whether a plugin needs [`CONTRACT`]. A float in a command is too common to be a reason, and seldom names a timer.
pub fn is_needed(schema: &Schema) -> bool {
    let needs = |method: &Method| match method.kind {
        MethodKind::Timer => has_defaults(method) || takes(method, has_multiple_encodings),
        MethodKind::Command => {
            has_defaults(method) || takes(method, |shape| Format::of(shape).is_some())
        }
        MethodKind::Query => false,
    };
    schema.timers_by_value && schema.methods.iter().any(needs)
}

fn has_defaults(method: &Method) -> bool {
    let mut params = method.params.iter().flatten();
    params.any(|param| param.default.is_some())
}

/// Normalises each default as the only argument of a call, so that the same work limit applies to it.
fn normal_defaults(method: &Method) -> BTreeSet<String> {
    let defaults = method.params.iter().flatten().filter_map(|param| {
        let default = param.default.as_ref()?;
        let command = format!(r#"{} {{"{}":{default}}}"#, method.name, param.name);
        Arguments::read(method, command.as_bytes())?.normal.pop()
    });
    defaults.collect()
}

fn has_multiple_encodings(shape: &Type) -> bool {
    Format::of(shape).is_some()
        || shape.is_set == Some(true)
        || shape.primitive == Some(Primitive::Number)
}

fn takes(method: &Method, matches: fn(&Type) -> bool) -> bool {
    let mut params = method.params.iter().flatten();
    params.any(|param| contains(&param.shape, matches))
}

fn contains(shape: &Type, matches: fn(&Type) -> bool) -> bool {
    let single = [
        &shape.items,
        &shape.additional_properties,
        &shape.property_names,
        &shape.keys,
    ];
    let mut parts = single
        .into_iter()
        .filter_map(Option::as_deref)
        .chain(&shape.any_of)
        .chain(&shape.prefix_items)
        .chain(shape.properties.values());
    matches(shape) || parts.any(|part| contains(part, matches))
}

/// Finds a duration in these timers or callbacks that is a plain number, to which two plugins give different units.
/// Returns its method and its path.
pub fn misread_duration<'a>(
    old: &Schema,
    new: &Schema,
    commands: impl IntoIterator<Item = &'a [u8]>,
) -> Option<(String, String)> {
    let is_duration = |shape: &Type| {
        matches!(
            Format::of(shape),
            Some(Format::Seconds | Format::Nanoseconds)
        )
    };
    let changed = new
        .methods
        .iter()
        .filter(|method| takes(method, is_duration))
        .filter_map(|after| {
            let before = old.method(after.name.as_bytes())?;
            (before.params != after.params).then_some((after.name.as_bytes(), (before, after)))
        });
    let changed = BTreeMap::from_iter(changed);
    commands.into_iter().find_map(|command| {
        let (before, after) = changed.get(method_of(command))?;
        let written = Arguments::read(before, command)?.plain_durations;
        let mut read = Arguments::read(after, command)?.plain_durations.into_iter();
        let (path, _) =
            read.find(|(path, unit)| written.get(path).is_some_and(|other| other != unit))?;
        Some((after.name.clone(), path))
    })
}

/// A method and its arguments in a normal form. Commands with the same key name the same timer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimerKey(String);

impl TimerKey {
    fn hashed(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        hasher.write(self.0.as_bytes());
        hasher.finish()
    }
}

/// Finds pending timers by their keys.
#[derive(Debug, Clone)]
pub struct TimerIndex {
    schema: Arc<Schema>,
    /// The methods whose arguments can be written in several ways, with their positions in the schema and their
    /// normalised defaults.
    methods: BTreeMap<Vec<u8>, (usize, BTreeSet<String>)>,
    /// Holds hashes instead of keys, to take a fixed size per timer. No result depends on the hash function.
    commands: BTreeSet<(u64, Bytes)>,
}

impl TimerIndex {
    /// Indexes these commands with the types of this schema.
    pub fn new<'a>(schema: &Arc<Schema>, commands: impl IntoIterator<Item = &'a Bytes>) -> Self {
        let methods = schema
            .methods
            .iter()
            .enumerate()
            .filter(|(_, method)| has_defaults(method) || takes(method, has_multiple_encodings))
            .map(|(position, method)| {
                let name = method.name.clone().into_bytes();
                (name, (position, normal_defaults(method)))
            });
        let mut index = Self {
            schema: Arc::clone(schema),
            methods: methods.collect(),
            commands: BTreeSet::new(),
        };
        for command in commands {
            index.insert(command);
        }
        index
    }

    /// Whether the index was built with this very schema.
    pub fn is_for(&self, schema: &Arc<Schema>) -> bool {
        Arc::ptr_eq(&self.schema, schema)
    }

    /// Returns a timer's normalised key, or `None` if only its bytes identify it.
    pub fn key(&self, command: &[u8]) -> Option<TimerKey> {
        let (position, defaults) = self.methods.get(method_of(command))?;
        let method = &self.schema.methods[*position];
        if answered_link(command).is_some() {
            return None;
        }
        let mut arguments = Arguments::read(method, command)?.normal;
        // Removing defaults makes the same timers equal as adding them, but keeps the work independent of their size.
        arguments.retain(|argument| !defaults.contains(argument));
        Some(TimerKey(format!("{} {}", method.name, arguments.join(","))))
    }

    /// Adds a timer that was set.
    pub fn insert(&mut self, command: &Bytes) {
        if let Some(key) = self.key(command) {
            self.commands.insert((key.hashed(), command.clone()));
        }
    }

    /// Removes a timer that has fired or was cancelled.
    pub fn remove(&mut self, command: &[u8]) {
        if let Some(key) = self.key(command) {
            self.commands
                .remove(&(key.hashed(), Bytes::copy_from_slice(command)));
        }
    }

    /// The commands with this key, in the order of their bytes. An earlier plugin may have left several.
    pub fn find(&self, key: &TimerKey) -> Vec<Bytes> {
        let hash = key.hashed();
        self.commands
            .range((hash, Bytes::new())..)
            .take_while(|(other, _)| *other == hash)
            .filter(|(_, command)| self.key(command).as_ref() == Some(key))
            .map(|(_, command)| command.clone())
            .collect()
    }
}
