//! Proves a plugin fit to be replicated, without a cluster.
//!
//! A [`Script`] is played once to see its answers. Then the same commands are given again in every way in which a cluster
//! may give them: after a restore, in groups, with queries in between, with ten times the state. Wherever the outcome differs, that
//! is a [`Flaw`].

mod answer;
mod checks;
mod escape;
mod flaw;
mod guest;
mod history;
mod invocation;
mod kept;
mod outbox;
mod request;
mod rows;
mod script;
mod states;
mod subject;
mod timers;
mod typed; // what a schema says of results, events and arguments

pub use checks::{Check, Finding, examine, examine_joined};
pub use flaw::{Flaw, Rule, Values};
pub use history::{Call, Kind};
pub use invocation::{Arguments, CallError, Invocation};
pub use kept::Kept;
pub use script::{Mistake, Script, ScriptError};
pub use subject::Lab;
