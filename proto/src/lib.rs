//! The Raft protocol as a pure state machine, as quinn-proto is to quinn.
//!
//! This crate performs no I/O, reads no clock, generates no random numbers and starts no threads. [`Raft::step`] takes
//! each input and returns the required actions as [`Effect`]s, each of which is safe to perform immediately.
//!
//! To read the protocol, begin with `raft` (which input goes where) and `receive` (what the term of
//! a message means). Then follow a question:
//!
//! - Who leads? `election`, `transfer`, `timers`
//! - How does an entry reach the others? `replication`, `progress`, `follower`, `log`
//! - When is it committed, and when is it on the disk? `commit`, `quorum`, `zones`, `writes`
//! - What does a read see? `read_index`, `lease`, `remote_read`
//! - Who is a member? `configuration`, `membership`, `incarnation`
//!
//! Comments cite the sections of Ongaro's thesis, "Consensus: Bridging Theory and Practice".

mod ids;
mod instant;

mod codec;
mod configuration;
mod entry;
mod message;

mod change;
mod config;
mod effect;
mod input;
mod status;

mod raft;

mod clock;
mod core;
mod incarnation;
mod invariants;
mod log;
mod plausible;
mod role;
mod violation;
mod writes;

mod receive;

mod election;
mod follower;
mod remote_read;
mod snapshot;

mod births;
mod commit;
mod leader;
mod lease;
mod membership;
mod progress;
mod quiescence;
mod read_index;
mod replication;
mod strays;
mod timers;
mod transfer;
mod zones;

pub mod quorum;

mod display;

#[cfg(test)]
mod tests;

pub use change::{Change, ChangeRefusal, ConfigurationChange, Transition};
pub use codec::{ConfigurationError, MAX_MEMBERS};
pub use config::{Config, DEFAULT_PRIORITY, Initial};
pub use configuration::Configuration;
pub use effect::{
    Effect, Effects, HardState, PersistId, RefuseReason, SnapshotMeta, TransferOutcome,
};
pub use entry::{Entry, EntryKind};
pub use ids::{GroupId, Index, LogId, NodeId, ProposalId, ReadId, ReplicaId, Term, TransferId};
pub use input::{Input, ReadMode, TimeoutKind};
pub use instant::Instant;
pub use message::{AppendOutcome, Envelope, Message, VoteKind};
pub use raft::Raft;
pub use status::{LeaseView, PeerStatus, ProgressState, Role, Status, TimeView};
pub use zones::Zones;
