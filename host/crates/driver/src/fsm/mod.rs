//! The state machine of one group: applies its log, stores the outcomes, takes checkpoints,
//! survives traps, and answers queries from a query instance.
//!
//! Everything that a client, peer or guest can observe is a function of the log alone.
//!
//! ```text
//! Worker                 accepts tasks, emits reports, and tracks why it is blocked
//!   Applier              applies each entry using these components:
//!     ReplicatedState    host state that is identical on all replicas; saved and installed as one value
//!     Guest              the live instance, and the data needed to rebuild it
//!     RowMonitor         the totals of the rows, and the integrity of their files
//!     Snapshots          the snapshot files, and when the next snapshot is due
//! ```
//!
//! For a batch of commands, `ReplicatedState` makes a plan, `Guest` makes the calls and returns their effects, and
//! `ReplicatedState` records those effects. A call that is replayed for a rebuild or a reader discards its output. The
//! modules have no import cycles, and only `instance` calls a machine (`xtask/tests/house/imports.rs`).
//!
//! A *query instance* is a copy of the live instance that answers queries and replays the log to stay current.

mod applier;
mod base;
mod baseline;
mod batch;
mod batch_replay;
mod calls;
mod chain;
mod chain_history;
mod checkpoint;
mod command_memory;
mod comparison;
mod convert;
mod difference_summary;
mod dormancy;
mod effects;
mod entries;
mod equal_timers;
mod executor;
mod firing;
mod flatten;
mod freeze;
mod freshness;
#[cfg(feature = "fuzzing")]
#[path = "../../../../../tests/fuzz/entries/driver.rs"]
pub mod fuzzing;
mod guest;
mod header;
mod host_state;
mod image_file;
mod instance;
mod key_archive;
mod key_file;
mod keys;
mod label;
mod lock;
mod lockstep;
mod lookahead;
mod methods;
mod migrating;
mod new_file;
mod options;
mod outbox;
mod output_mark;
mod outputs;
mod overdue;
mod participant;
mod pause;
mod plain_sessions;
mod plan;
mod plugin_stats;
mod quarantine;
mod reader;
mod reclaim;
mod recovering;
mod replicated;
mod required_limits;
mod rerun;
mod round_trip;
mod row_monitor;
mod rows_file;
mod runs;
mod saver;
mod seed;
mod sends;
mod sessions;
mod shared;
mod snapshots;
mod solo;
mod state_file;
mod status;
mod stop;
mod timer_list;
mod timers;
mod totals;
mod unloading;
mod upload;
mod verdict;
mod worker;

pub use chain::{CHAIN_INTERVAL, CHAIN_KEPT, ChainHead};
pub use checkpoint::lacks_timer_method;
pub use command_memory::memory_for_command;
pub use comparison::{Comparison, Difference, TimerState};
pub use convert::{ConvertError, convert};
pub use difference_summary::{DifferenceSummary, ValueDifference};
pub use dormancy::Trap;
pub use effects::Change;
pub use flatten::Extents;
pub use freshness::Freshness;
pub use header::{HeaderError, ImageSummary, SNAPSHOT_FORMAT, SessionSummary, SnapshotHeader};
pub use host_state::TableStatus;
pub use key_archive::ArchiveSummary;
pub use label::Label;
pub use options::{KEY_GRACE, MAX_ARCHIVED_OUTCOME_BYTES};
pub use options::{
    MAX_FAILURES, MAX_SESSIONS, ReaderOptions, SESSION_BYTES, SESSION_COMMANDS, WorkerContext,
    WorkerOptions,
};
pub use pause::Pause;
pub use plain_sessions::plain_sessions;
pub use reader::{Clocks, QueryError, Reader, ReaderStatus};
pub use required_limits::RequiredLimits;
pub use rerun::{CandidatePlugin, FinalDifferences, Rerun};
pub use round_trip::{
    FailedCall, Finding, MemoryApproval, RoundTrip, RoundTripError, StateChanges, StateRelay,
    Unverified, compare_rows, compare_states, is_same_answer,
};
pub use rows_file::read_rows;
pub use saver::Saver;
pub use seed::{Seed, restore_and_compare};
pub use shared::Published;
pub use solo::{Applied, Solo, SoloError};
pub use state_file::{read_label, read_links, read_mark, stranded_answers, stranded_timers};
pub use status::{Mode, WorkerState, WorkerStatus};
pub use timer_list::{ListedTimer, TimerPosition};
pub use timers::{TimerFailure, TimerStatus};
pub use totals::{LastCommands, Totals};
pub use worker::Worker;

#[cfg(test)]
mod golden;
#[cfg(test)]
mod tests;

/// The former name of `CandidatePlugin`.
#[deprecated(note = "renamed to `CandidatePlugin`")]
pub use CandidatePlugin as Other;
/// The former name of `DifferenceSummary`.
#[deprecated(note = "renamed to `DifferenceSummary`")]
pub use DifferenceSummary as Tally;
/// The former name of `FinalDifferences`.
#[deprecated(note = "renamed to `FinalDifferences`")]
pub use FinalDifferences as Ends;
/// The former name of `MemoryApproval`.
#[deprecated(note = "renamed to `MemoryApproval`")]
pub use MemoryApproval as Allowance;
/// The former name of `RequiredLimits`.
#[deprecated(note = "renamed to `RequiredLimits`")]
pub use RequiredLimits as Needs;
/// The former name of `RoundTripError`.
#[deprecated(note = "renamed to `RoundTripError`")]
pub use RoundTripError as Objection;
/// The former name of `StateChanges`.
#[deprecated(note = "renamed to `StateChanges`")]
pub use StateChanges as Handover;
/// The former name of `StateRelay`.
#[deprecated(note = "renamed to `StateRelay`")]
pub use StateRelay as Relay;
/// The former name of `ValueDifference`.
#[deprecated(note = "renamed to `ValueDifference`")]
pub use ValueDifference as Contrast;
