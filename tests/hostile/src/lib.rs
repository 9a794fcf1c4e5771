//! Plugins and clients that try to disrupt other fsms. Each [`Case`] has a handwritten or generated component in
//! WebAssembly text, CLI steps, and their expected results. `tests/hostile` runs the cases next to a healthy fsm on
//! three real nodes. Its README.md explains how to add a case, and docs/concepts/isolation.md lists the guarantees.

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

/// The base plugin that cases modify: a well-behaved, handwritten counter.
const MACHINE: &str = include_str!("../../../host/crates/runtime/tests/runtime/machine.wat");

/// A plugin, the CLI steps that exercise it, and their expected results.
#[derive(Debug, Clone)]
pub struct Case {
    /// A description of the misbehaviour.
    pub tries: &'static str,
    /// The component as text: `$plugin` in the steps.
    pub text: String,
    /// The component to upgrade to: `$next` in the steps.
    pub next: Option<String>,
    /// CLI arguments with their expected results. The steps `kill 2`, `start 2` and `stop 2` control a node. A trailing
    /// `&` runs a step in the background, and the prefix `8 times` runs eight copies concurrently.
    pub steps: Vec<(String, Expected)>,
}

/// The expected result of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expected {
    /// The step succeeds.
    Works,
    /// The step fails with this code and a message that contains this text.
    Fails(&'static str, &'static str),
    /// The step may succeed or fail, depending on the node's resources, but gets a prompt response with a reason.
    Answered,
}

/// How calls into a guest fail.
pub const FUEL: Expected = Fails("fuel", "out of fuel");
pub const MEMORY: Expected = Fails("memory", "more memory than its limit");
pub const STACK: Expected = Fails("stack", "too deep");
pub const TRAP: Expected = Fails("trap", "trapped");
pub const BAD_RESULT: Expected = Fails("bad-result", "malformed or too large");

impl Case {
    /// Creates a case without steps.
    pub fn new(tries: &'static str, text: impl Into<String>) -> Self {
        Self {
            tries,
            text: text.into(),
            next: None,
            steps: Vec::new(),
        }
    }

    /// Creates a case in which creating the fsm fails with a message that contains `words`.
    pub fn refused(tries: &'static str, text: impl Into<String>, words: &'static str) -> Self {
        Self::new(tries, text).step("fsm create h $plugin", Fails("invalid-plugin", words))
    }

    /// Creates a case in which the command `r` fails as given, and the next command succeeds.
    pub fn fails(tries: &'static str, text: impl Into<String>, how: Expected) -> Self {
        Self::created(tries, text)
            .step("apply h r", how)
            .step("apply h a", Works)
    }

    /// Creates a case in which the usual fsm operations all succeed.
    pub fn works(tries: &'static str, text: impl Into<String>) -> Self {
        Self::created(tries, text)
            .step("apply h r", Works)
            .step("query h g", Works)
            .step("snapshot h", Works)
            .step("apply h a", Works)
    }

    /// Creates a case whose first step creates the fsm `h` from the plugin.
    pub fn created(tries: &'static str, text: impl Into<String>) -> Self {
        Self::new(tries, text).step("fsm create h $plugin", Works)
    }

    /// Appends a step.
    #[must_use]
    pub fn step(mut self, line: &str, expected: Expected) -> Self {
        self.steps.push((line.to_owned(), expected));
        self
    }

    /// Makes the plugin unsuitable for memory images, so that every checkpoint calls `snapshot` and `restore`.
    #[must_use]
    pub fn logical(mut self) -> Self {
        const HEAP: &str = "(core module $Heap";
        let obstacle = format!("{HEAP} (global (mut funcref) (ref.null func))");
        self.text = replaced(&self.text, HEAP, &obstacle);
        self
    }

    /// Sets the plugin to upgrade to.
    #[must_use]
    pub fn next(mut self, text: impl Into<String>) -> Self {
        self.next = Some(text.into());
        self
    }
}

/// Assembles a component from WebAssembly text.
///
/// # Panics
/// If the text is invalid, which is a bug in the case.
pub fn component(text: &str) -> Vec<u8> {
    wat::parse_str(text).unwrap_or_else(|error| panic!("{error}"))
}

/// The text that begins each function of the base plugin.
const DESCRIBE: &str = "(func (export \"describe\") (result i32)";
const INIT: &str = "(func (export \"init\") (result i32)\n      (local $mode i32)";
const QUERY: &str = "(func (export \"query\") (param $request i32) (param $len i32) (result i32)\n      (local $op i32)";
const SNAPSHOT: &str =
    "(func (export \"snapshot\") (param $sink i32) (result i32)\n      (local $mode i32)";
const RESTORE: &str = "(func (export \"restore\") (param $source i32) (result i32)";

/// Returns the unmodified base plugin.
fn counter() -> String {
    MACHINE.to_owned()
}

/// Returns the base plugin with `place` replaced by `by`.
fn machine(place: &str, by: &str) -> String {
    replaced(MACHINE, place, by)
}

fn replaced(text: &str, place: &str, by: &str) -> String {
    assert!(text.contains(place), "the machine has changed: {place}");
    text.replacen(place, by, 1)
}

/// Returns the base plugin with `instructions` inserted at the start of `function`.
fn at(function: &str, instructions: &str) -> String {
    machine(function, &format!("{function} {instructions}"))
}

/// Returns the base plugin with `functions` added to its main module, and `instructions` as its command `r`.
pub fn with(functions: &str, instructions: &str) -> String {
    const COMMAND: &str = "(then (drop (call $bare (i32.const 0)))))";
    const FIRST: &str = "(func $mode (result i32)";
    let text = machine(COMMAND, &format!("(then {instructions}))"));
    replaced(&text, FIRST, &format!("{functions}\n    {FIRST}"))
}
