//! A deterministic simulator. It runs the production node, workers, reconciler, Raft core and log on one thread, with a
//! simulated disk, network and clock.
//!
//! The cluster directory (group 0) defines which replicated state machines (fsms) exist. Simulated operators change the
//! directory, and each node's reconciler decides which replicas to add or delete. The simulator executes those
//! decisions, but may delay them, fail them or lose their results.
//!
//! A [seed](plan::Plan::of) determines the cluster, its settings, the workload and the faults. A run begins with a
//! fault phase, in which the [invariants] are checked at every step. In the fault-free phase that follows, the cluster
//! must recover. To reproduce a failure, run `coracle-sim --seed N --trace`.
//!
//! `cargo xtask mutants` tests the simulator itself: it enables deliberate bugs one at a time, and reports how many
//! seeds it took to find each (`docs/internals/testing.md`). Unit tests also falsify the output of nodes, to show that
//! each invariant is checked.

mod access;
pub mod atlas;
pub mod attack;
pub mod backups;
mod client;
mod clock;
pub mod invariants;
pub mod links;
pub mod marks;
mod memory_log;
pub mod minimise;
mod nemesis;
mod network;
pub mod operations;
pub mod plan;
mod process;
mod random;
pub mod rollbacks;
pub mod schema_changes;
pub mod settings;
pub mod speed;
mod survive;
pub mod tape;
mod total;
mod trace;
mod watch;
mod witness;
mod world;

use attack::Failure;
use coracle_contract::{Digest, Limits, MachineSpec};

pub use invariants::Violation;
pub use plan::Plan;
pub use survive::{CutShort, prepare, survive};
pub use tape::Tape;
pub use total::Total;
pub use world::{Summary, count_requests, record, recorded, replay, run, witness};

/// Returns the initial state machine of every group.
fn spec() -> MachineSpec {
    MachineSpec {
        plugin: Digest([7; 32]),
        config: Vec::new(),
        limits: Limits::default(),
        contract: "0.1.0".into(),
        epoch: 1,
    }
}

/// Returns the digests of all plugin versions.
fn plugins() -> impl Iterator<Item = Digest> {
    (0..=nemesis::VERSIONS).map(|version| Digest([7 + version as u8; 32]))
}

/// Returns a version of the state machine. With `fails`, an upgrade to that version fails.
fn spec_of(version: u64, fails: Option<Failure>) -> MachineSpec {
    let restore = fails.map(|failure| match failure {
        Failure::Refuses => "refuse",
        Failure::Traps => "trap",
    });
    let restore = restore.map(|how| ("restore".to_owned(), how.to_owned()));
    // The result of `get` begins with this prefix, which clients strip.
    let name = ("version".to_owned(), format!("{version}:"));
    MachineSpec {
        plugin: Digest([7 + version as u8; 32]),
        config: std::iter::once(name).chain(restore).collect(),
        ..spec()
    }
}
