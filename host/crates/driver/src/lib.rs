//! The sans-I/O decision logic of a node, built on the Raft core.
//!
//! This crate is synchronous and has no threads, clock or randomness, so the host and the simulator run the same code.
//!
//! The main components are the node (consensus for all groups of a process), one worker per group (the state machine
//! with its sessions, outcome chain and checkpoints), and the reconciler in [`steward`], which manages group
//! membership. [`task`] defines the messages between a node and its workers.

pub mod addresses;
pub mod backups;
pub mod directory;
mod disk;
pub mod divergence;
pub mod events;
pub mod failed_work;
pub mod features;
pub mod fsm;
mod hasher;
pub mod links;
mod log;
pub mod migration;
mod node;
pub mod operations;
pub mod payload;
pub mod placement;
pub mod recording;
pub mod recovery;
pub mod rollback;
mod run;
pub mod shares;
mod snapshot;
pub mod steward;
pub mod task;
pub mod timekeeper;
pub mod tokenless;
mod trace;
pub mod version;
pub mod wakeups;

// Re-exported for compatibility with the first release.
#[doc(hidden)]
pub use coracle_contract::{
    Digest, Environment, FailureClass, Fault, Limits, Machine, MachineSpec, Machines, Reply, Sink,
    Source,
};
pub use disk::{Disk, File};
pub use hasher::Hasher;
pub use log::{
    Floor, Log, LogError, LogReader, Recovered, RecoveredGroup, SnapshotRef, Write, WriteKind,
};
pub use node::{
    Entropy, Event, GroupStatus, LeaderChange, MAX_KEYED_QUEUE_TIME, Node, NodeConfig, Outbox,
    ReplicaKind, SendSnapshot, SnapshotCondition, Stranger, Unfit,
};
pub use run::{Proposal, Run, Sequence};
pub use snapshot::{
    MAX_LAYERS, Section, SnapshotError, SnapshotReader, SnapshotReceiver, SnapshotStore,
    SnapshotWriter,
};
pub use trace::Tracer;
