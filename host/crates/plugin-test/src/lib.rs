//! Implements `coracle test`, which looks for replication bugs in a plugin without a cluster.
//!
//! A [`Script`] runs once to record its outcomes. Its calls are then replayed under conditions that occur in a cluster:
//! after a restore, in batches, with interleaved queries, and with ten times the state. Each unexpected difference is
//! reported as a [`Flaw`].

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
mod typed;

pub use checks::{Check, Finding, examine, examine_joined};
pub use flaw::{Flaw, Rule, Values};
pub use history::{Call, Kind};
pub use invocation::{Arguments, CallError, Invocation};
pub use kept::Kept;
pub use script::{Mistake, Script, ScriptError};
pub use subject::Lab;
