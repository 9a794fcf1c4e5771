//! An abstract, unoptimised specification of Raft, and a validator for traces.
//!
//! The specification follows the Raft thesis: terms, votes, logs, commitment, configurations that take effect when
//! appended, and snapshots as log prefixes. It also models asynchronous disk writes, pre-votes, and reads by heartbeat
//! round or lease. It shares no code with the core. [`Spec`] has one method per action, which fails if the action is
//! not allowed.
//!
//! A trace is a sequence of [`Event`] values that records what replicas wrote, what became durable and what they
//! considered committed. [`validate`] finds the first event that the specification does not allow. [`validate_merged`]
//! does the same for nodes without a common clock.

mod commit;
pub mod event;
mod ids;
mod log;
mod merge;
mod pre_vote;
mod quorum;
mod read;
mod reads;
mod refusal;
mod replica;
mod spec;
mod validator;
mod write;

pub use event::Event;
pub use ids::{Index, LogId, ReplicaId, Term};
pub use merge::{Failure, Report, validate, validate_merged};
pub use read::{ReadError, read};
pub use refusal::{Refusal, Verdict};
pub use spec::Spec;
pub use validator::Validator;
