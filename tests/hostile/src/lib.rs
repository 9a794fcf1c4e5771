//! Plugins and clients that try to harm their neighbours. Each is a [`Case`] of a few lines: a component as
//! WebAssembly text or from a generator, what is done with it on the command line, and what must come of that.
//! `tests/hostile` runs them beside a healthy fsm on three real nodes; its README.md says how to add one, and
//! docs/concepts/isolation.md what is promised.

mod build; // what is hard to read or to compile
mod limits; // limits that somebody else has chosen
mod links; // machines that call more than a sound one does
mod memory; // memory that nobody might count
mod notebooks; // states that do not come back
mod parrot; // JSON that Rust cannot hold
mod slow; // fsms that keep others waiting
mod spin; // what takes long for its fuel
mod stack; // recursion in every place, and what else might halt an fsm
mod text; // what people read, and what fills disks
mod tools; // what ordinary toolchains make, which must work
mod unseen; // what the others had not thought of

pub use build::builds;
pub use limits::limits;
pub use links::{beside, linked};
pub use memory::{memories, with_memory};
pub use notebooks::{forgetful_notebook, notebook};
pub use parrot::parrot;
pub use slow::{longest_calls, slow_calls};
pub use spin::{SEQUENCES, spinning, spins};
pub use stack::{recursions, stacks};
pub use text::texts;
pub use tools::tools;
pub use unseen::unseen;

use Expected::{Fails, Works};

/// A sound machine, written by hand: a counter.
const MACHINE: &str = include_str!("../../../host/crates/runtime/tests/runtime/machine.wat");

/// A plugin, what is done with it, and what must come of that.
#[derive(Debug, Clone)]
pub struct Case {
    /// What it tries.
    pub tries: &'static str,
    /// The component as text: `$plugin` in the steps.
    pub text: String,
    /// Another one, to upgrade to: `$next` in the steps.
    pub next: Option<String>,
    /// Lines for the shell, without the word `coracle`. Besides, there are `kill 2`, `start 2` and `stop 2` for a
    /// node. A line that ends with `&` runs beside the next ones, and one that begins with `8 times` runs so often at
    /// the same time.
    pub steps: Vec<(String, Expected)>,
}

/// What must come of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expected {
    /// It succeeds.
    Works,
    /// It fails with this code, and the message has these words.
    Fails(&'static str, &'static str),
    /// It succeeds or fails, as the node can afford; either way somebody is told soon and why.
    Answered,
}

/// How calls into a guest fail.
pub const FUEL: Expected = Fails("fuel", "out of fuel");
pub const MEMORY: Expected = Fails("memory", "more memory than its limit");
pub const STACK: Expected = Fails("stack", "too deep");
pub const TRAP: Expected = Fails("trap", "trapped");
pub const BAD_RESULT: Expected = Fails("bad-result", "malformed or too large");

impl Case {
    /// A plugin of which no fsm is made yet.
    pub fn new(tries: &'static str, text: impl Into<String>) -> Self {
        Self {
            tries,
            text: text.into(),
            next: None,
            steps: Vec::new(),
        }
    }

    /// No fsm can be created from it, for a reason with these words.
    pub fn refused(tries: &'static str, text: impl Into<String>, words: &'static str) -> Self {
        Self::new(tries, text).step("fsm create h $plugin", Fails("invalid-plugin", words))
    }

    /// Its command `r` fails in this way, and the next one works.
    pub fn fails(tries: &'static str, text: impl Into<String>, how: Expected) -> Self {
        Self::created(tries, text)
            .step("apply h r", how)
            .step("apply h a", Works)
    }

    /// Everything works that one does with an fsm.
    pub fn works(tries: &'static str, text: impl Into<String>) -> Self {
        Self::created(tries, text)
            .step("apply h r", Works)
            .step("query h g", Works)
            .step("snapshot h", Works)
            .step("apply h a", Works)
    }

    /// The fsm `h` runs it.
    pub fn created(tries: &'static str, text: impl Into<String>) -> Self {
        Self::new(tries, text).step("fsm create h $plugin", Works)
    }

    /// One more thing that is done.
    #[must_use]
    pub fn step(mut self, line: &str, expected: Expected) -> Self {
        self.steps.push((line.to_owned(), expected));
        self
    }

    /// No image can be taken of its plugin, so that every checkpoint calls `snapshot` and `restore`.
    #[must_use]
    pub fn logical(mut self) -> Self {
        const HEAP: &str = "(core module $Heap";
        let obstacle = format!("{HEAP} (global (mut funcref) (ref.null func))");
        self.text = replaced(&self.text, HEAP, &obstacle);
        self
    }

    /// The plugin of an upgrade.
    #[must_use]
    pub fn next(mut self, text: impl Into<String>) -> Self {
        self.next = Some(text.into());
        self
    }
}

/// The bytes of a component.
///
/// # Panics
/// If the text is none of WebAssembly: a mistake in the case.
pub fn component(text: &str) -> Vec<u8> {
    wat::parse_str(text).unwrap_or_else(|error| panic!("{error}"))
}

/// Where functions of the sound machine begin.
const DESCRIBE: &str = "(func (export \"describe\") (result i32)";
const INIT: &str = "(func (export \"init\") (result i32)\n      (local $mode i32)";
const QUERY: &str = "(func (export \"query\") (param $request i32) (param $len i32) (result i32)\n      (local $op i32)";
const SNAPSHOT: &str =
    "(func (export \"snapshot\") (param $sink i32) (result i32)\n      (local $mode i32)";
const RESTORE: &str = "(func (export \"restore\") (param $source i32) (result i32)";

/// The sound machine.
fn counter() -> String {
    MACHINE.to_owned()
}

/// The sound machine with one place in its text replaced.
fn machine(place: &str, by: &str) -> String {
    replaced(MACHINE, place, by)
}

fn replaced(text: &str, place: &str, by: &str) -> String {
    assert!(text.contains(place), "the machine has changed: {place}");
    text.replacen(place, by, 1)
}

/// The sound machine, which does this first in one of its functions.
fn at(function: &str, instructions: &str) -> String {
    machine(function, &format!("{function} {instructions}"))
}

/// The sound machine with more functions in its main module, and these instructions where its command `r`
/// recurses.
pub fn with(functions: &str, instructions: &str) -> String {
    const COMMAND: &str = "(then (drop (call $bare (i32.const 0)))))";
    const FIRST: &str = "(func $mode (result i32)";
    let text = machine(COMMAND, &format!("(then {instructions}))"));
    replaced(&text, FIRST, &format!("{functions}\n    {FIRST}"))
}
