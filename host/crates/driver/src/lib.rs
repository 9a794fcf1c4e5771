//! Turns the core's effects into calls. Synchronous, no threads, no clock, no randomness of its
//! own: the shell in `host` and the simulator run the same code.
//!
//! Three kinds of object are polled: a node (consensus for all groups of a process), per group a
//! worker (the state machine with its sessions, outcome chain and checkpoints), and a
//! [`steward`], which decides who belongs to which group. What passes between a node and its workers
//! is in [`task`].

pub mod addresses;
pub mod backups;
pub mod directory;
mod disk;
pub mod divergence;
pub mod events;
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
pub mod wakeups;

// The first release had these here.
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
    Entropy, Event, GroupStatus, LeaderChange, Node, NodeConfig, Outbox, ReplicaKind, SendSnapshot,
    Stranger, Unfit,
};
pub use run::{Proposal, Run, Sequence};
pub use snapshot::{
    MAX_LAYERS, Section, SnapshotError, SnapshotReader, SnapshotReceiver, SnapshotStore,
    SnapshotWriter,
};
pub use trace::Tracer;
