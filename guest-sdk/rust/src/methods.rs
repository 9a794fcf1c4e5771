//! Machines with named methods, timers and events (docs/reference/contract.md).
//!
//! What is public here and not at the root of the crate is for the code that [`methods!`](crate::methods!) writes.

mod call; // the arguments and the result of one call
pub(crate) mod context; // what a method may know and do
mod dispatch; // commands and queries to their methods
pub(crate) mod known; // the types of well-known crates
mod macros; // makes a table of an `impl`
mod refusal; // why a method does not succeed
mod schema; // what the host is told of the methods
pub(crate) mod shape; // the JSON Schema of a type
pub(crate) mod timer; // the bytes that name a timer
mod timer_names; // equal arguments with different JSON
mod trace; // asks a type what it reads

#[cfg(not(target_family = "wasm"))]
pub(crate) mod native; // calls and outcomes in native unit tests
#[cfg(not(target_family = "wasm"))]
mod test_host; // runs such a machine in native unit tests

use std::io::{BufRead, Write};

pub use call::{Call, Failure, Infallible, Returns, Typed, Untyped, wire_name};
pub use context::{Context, Delay};
pub(crate) use dispatch::{apply_frame, query};
pub use refusal::{Refusal, Wait};
pub use schema::schema;
pub use serde_json::Value as Shape;
pub use shape::{ordered_shape, shape};
#[cfg(not(target_family = "wasm"))]
pub use test_host::{Ending, MethodHost};

use crate::Error;
pub use crate::table::fields::{FieldOf, NoTable, Tables};

/// A machine with methods. [`methods!`](crate::methods!) implements it.
pub trait Methods: Default + 'static {
    /// Name of the plugin, for people.
    const NAME: &'static str;
    /// Version of the plugin, for people.
    const VERSION: &'static str;
    /// One item for each function of the `impl`: none if it is no method.
    const METHODS: &'static [Option<Method<Self>>];
    /// The machine's tables, or none if no field is one.
    const TABLES: Option<Tables<Self>> = None;

    /// The declared topics, and the types of their events.
    fn events() -> Vec<(&'static str, Shape)>;

    /// Writes the whole state.
    ///
    /// # Errors
    /// The snapshot is not taken.
    fn save(&self, sink: &mut impl Write) -> Result<(), Error>;

    /// Reads the whole state.
    ///
    /// # Errors
    /// The upgrade is refused.
    fn load(source: &mut impl BufRead) -> Result<Self, Error>;
}

/// Who calls a method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Clients and timers.
    Command,
    /// Clients; it changes nothing.
    Query,
    /// Only timers.
    Timer,
}

/// What is known of a method without its machine.
#[derive(Debug)]
pub struct Signature {
    /// As clients write it.
    pub name: &'static str,
    /// Who calls it.
    pub kind: Kind,
    /// It changes nothing before it refuses or waits.
    pub checks_first: bool,
    /// The lines of its doc comment.
    pub doc: &'static [&'static str],
    /// In the author's order.
    pub params: &'static [Parameter],
    /// The type of its result.
    pub result: fn() -> Shape,
}

/// A parameter of a method.
#[derive(Debug)]
pub struct Parameter {
    /// As clients write it.
    pub name: &'static str,
    /// Its type.
    pub shape: fn() -> Shape,
    /// Whether it may be left out.
    pub is_optional: fn() -> bool,
}

/// A method of the machine `M`.
#[derive(Debug)]
pub struct Method<M> {
    /// What the schema says of it.
    pub signature: Signature,
    /// Reads the arguments, runs the method, and appends its result.
    pub run: Run<M>,
}

type Run<M> = fn(Target<'_, M>, &mut Call<'_>, &mut Vec<u8>) -> Result<(), Failure>;

/// What a method runs on.
#[derive(Debug)]
pub enum Target<'a, M> {
    /// For a command or a timer.
    Change(&'a mut M, &'a Context),
    /// For a query.
    Read(&'a M, &'a Context),
    /// Only the arguments are checked.
    Nothing,
}

/// The timer methods that the host calls.
const HOOKS: [&str; 2] = [ON_START, "on_members"];
const ON_START: &str = "on_start";

fn all<M: Methods>() -> impl Iterator<Item = &'static Method<M>> {
    M::METHODS.iter().flatten()
}

/// The method of this name, if it is of one of these kinds. The error names those that are.
#[inline]
fn find<M: Methods>(name: &[u8], kinds: &[Kind]) -> Result<&'static Method<M>, String> {
    let reached = || all::<M>().filter(|it| kinds.contains(&it.signature.kind));
    let found = reached().find(|it| it.signature.name.as_bytes() == name);
    found.ok_or_else(|| {
        let what = match kinds {
            [Kind::Query] => "query",
            [Kind::Command] => "command",
            [Kind::Timer] => "timer method",
            _ => "command or timer method",
        };
        let name = shortened(&String::from_utf8_lossy(name));
        let known = listed(reached().map(|it| it.signature.name));
        format!("there is no {what} {name:?}; there are {known}")
    })
}

fn listed(names: impl Iterator<Item = &'static str>) -> String {
    let names = names.collect::<Vec<_>>().join(", ");
    match names.is_empty() {
        true => "none".into(),
        false => names,
    }
}

/// So much of a name that nobody knows is repeated in an error.
fn shortened(name: &str) -> String {
    const MAX_SHOWN: usize = 128;
    name.chars().take(MAX_SHOWN).collect()
}

/// Appends what `write` appends, behind its length.
#[inline]
pub(crate) fn sized<T>(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    out.extend_from_slice(&[0; 4]);
    let start = out.len();
    let written = write(out);
    let length = u32::try_from(out.len() - start).expect("a field is shorter than 4 GiB");
    out[start - 4..start].copy_from_slice(&length.to_le_bytes());
    written
}
