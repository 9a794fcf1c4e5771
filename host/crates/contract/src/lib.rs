//! The contract between a host and a state machine: its inputs, limits, results and failures.
//!
//! `coracle-driver` decides when a machine is called, and `coracle-runtime` runs it in a sandbox. Both use these types,
//! because replicas agree only if all parts of the host interpret them identically. This crate does not depend on Raft,
//! WebAssembly or the storage engine.

pub mod catalog;
mod digest;
mod environment;
mod fault;
mod frame;
mod gate;
mod image;
mod limits;
mod machine;
mod message;
mod method;
pub mod migration;
mod printable;
pub mod rows;
mod schema;
pub mod timer_names;
pub mod timer_values;
mod topic;
mod well_formed;

pub use digest::Digest;
pub use environment::{Draws, Environment};
pub use fault::{Explanation, FailureClass, Fault, HitLimit};
pub use frame::{FrameError, OUTCOME_HEADER, read_commands, read_outcomes, write_commands};
pub use gate::{Gate, is_first_epoch};
pub use image::{Generation, Image, PAGE_BYTES, Page, Pages};
pub use limits::{LimitGivenTwice, Limits, UnknownLimit};
pub use machine::{Machine, MachineSpec, Machines, Reply, Sink, Source};
pub use message::{
    Callback, FSM_CALLER_PREFIX, LINK_TOPIC_PREFIX, MAX_ANSWER_BYTES, MAX_LINK_NAME_BYTES,
    MAX_MESSAGE_BYTES, Message, MessageAnswer, MessageOutcome, SendError, answered_link,
    is_link_name, takes_answers,
};
pub use method::{
    Effect, Ending, MAX_TOPIC_BYTES, Origin, Returned, is_topic, method_of, read_returns,
    read_returns_before_version5,
};
pub use printable::printable;
pub use schema::{
    BadCall, Definition, FILL_INDEXES, MAX_SCHEMA_BYTES, Method, MethodKind, Mismatch, Mistyped,
    ON_MEMBERS, ON_START, Outline, Parameter, Primitive, Schema, SchemaError, Topic, Type,
};
pub use timer_names::timer_call;
pub use topic::covers_topic;
pub use well_formed::well_formed;
