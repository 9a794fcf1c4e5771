//! The state machine of one group: applies its log, remembers what came out, takes checkpoints,
//! survives traps, and answers queries from a twin.
//!
//! Everything a client, a peer or a guest can observe of it is a function of the log alone. What an
//! instance of the guest has been through, its *history*, is a start (`init` or `restore`) and the
//! calls that succeeded since; a rebuild goes through the same history again, from the newest image
//! if the fsm is imaged.

mod apply;
mod batch;
mod chain;
mod checkpoint;
mod convert;
mod freshness;
mod frozen;
#[cfg(feature = "fuzzing")]
#[path = "../../../../../tests/fuzz/entries/driver.rs"]
pub mod fuzzing;
mod header;
mod history;
mod history_point;
mod image_file;
mod keys;
mod label;
mod options;
mod quarantine;
mod reader;
mod restore;
mod round_trip;
mod runs;
mod saver;
mod sessions;
mod shared;
mod skip;
mod solo;
mod state_file;
mod status;
mod totals;
mod trail;
mod verdict;
mod waiters;
mod worker;

pub use chain::{CHAIN_INTERVAL, CHAIN_KEPT, ChainHead};
pub use convert::{ConvertError, convert};
pub use freshness::Freshness;
pub use header::{HeaderError, ImageSummary, SNAPSHOT_FORMAT, SessionSummary, SnapshotHeader};
pub use label::Label;
pub use options::{
    MAX_FAILURES, MAX_SESSIONS, ReaderOptions, SESSION_BYTES, SESSION_COMMANDS, WorkerContext,
    WorkerOptions,
};
pub use reader::{Clocks, QueryError, Reader, ReaderStatus};
pub use round_trip::{Allowance, FailedCall, Finding, Objection, RoundTrip, Unverified};
pub use saver::Saver;
pub use shared::Published;
pub use solo::{Applied, Solo, SoloError};
pub use state_file::read_label;
pub use status::{Mode, WorkerState, WorkerStatus};
pub use totals::Totals;
pub use worker::Worker;

#[cfg(test)]
mod golden;
#[cfg(test)]
mod tests;
