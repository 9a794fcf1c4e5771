//! The status that a worker reports.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence. A *worker* applies one group's committed entries to its state machine.

use std::sync::Arc;

use coracle_contract::catalog::Catalog;
use coracle_contract::migration::MigrationStatus;
use coracle_contract::rows::RowsSummary;
use coracle_contract::{Digest, MachineSpec, Schema};
use coracle_proto::{Configuration, GroupId, Index};

use super::chain::ChainHead;
use super::host_state::TableStatus;
use super::pause::Pause;
use super::totals::Totals;
use crate::divergence::Quarantine;
use crate::operations::Mark;

/// How the host keeps the state of an fsm.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Mode {
    /// Only the guest can save the state. Also used before the first instance.
    #[default]
    Logical,
    /// The host takes images of the guest.
    Imaged,
    /// The fsm is imaged, and has no instance until one is needed.
    Asleep,
}

/// The state of a worker, as shown to operators.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum WorkerState {
    /// The machine has not started yet.
    #[default]
    Starting,
    /// The worker is applying entries.
    Running,
    /// The state machine never started.
    Failed {
        /// The error from `init`: a summary line, then details for the author.
        reason: String,
    },
    /// A fault on this node has stopped the worker.
    Halted {
        /// A description of the fault.
        reason: String,
    },
    /// The outcome chain differs from another replica's.
    Quarantined(Quarantine),
    /// The fsm is being removed, and refuses all requests.
    Retired,
    /// The worker is blocked until a plugin arrives on this node.
    WaitingForPlugin {
        /// The missing plugin.
        plugin: Digest,
    },
    /// The worker is blocked until disk space or memory is available.
    WaitingForRoom {
        /// A description of the shortage.
        reason: String,
    },
    /// The worker is blocked until the node runs a build that supports the log's engine epoch and contract.
    WaitingForUpgrade {
        /// A description of the unsupported requirement.
        reason: String,
    },
    /// Required data is missing on this node, so the worker needs another snapshot.
    WaitingForSnapshot {
        /// A description of the missing data.
        reason: String,
        /// An upload whose arrival would also unblock the worker.
        image: Option<Digest>,
    },
}

/// The status of a worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkerStatus {
    /// The group.
    pub group: GroupId,
    /// The worker's state.
    pub state: WorkerState,
    /// Last applied index.
    pub applied: Index,
    /// The entry that blocks the worker, if it can be skipped.
    pub stuck: Option<Index>,
    /// The spec of the running machine, if any.
    pub spec: Option<MachineSpec>,
    /// Head of the outcome chain after `applied`.
    pub chain: Digest,
    /// Heads at the last multiples of [`CHAIN_INTERVAL`](super::CHAIN_INTERVAL), ascending.
    pub chains: Vec<ChainHead>,
    /// Last index of the newest snapshot; 0 if there is none.
    pub snapshot_index: Index,
    /// Whether that snapshot has the effects of an entry that was skipped later.
    pub snapshot_has_skipped_entry: bool,
    /// Configuration as of `applied`.
    pub configuration: Configuration,
    /// The number of idempotency keys in memory.
    pub sessions: usize,
    /// Commands that failed since the last checkpoint.
    pub failures: u32,
    /// The counters since this process started.
    pub totals: Totals,
    /// The memory of the live instance, in bytes.
    pub memory_bytes: u64,
    /// Whether the machine reads the caller of a command, or `None` before it has run.
    pub asks_caller: Option<bool>,
    /// How the state is kept.
    pub mode: Mode,
    /// The machine's schema, if it has methods and has run.
    pub schema: Option<Arc<Schema>>,
    /// The timers and events of a machine with methods. The tables of its rows are in [`rows`](Self::rows).
    pub tables: Option<TableStatus>,
    /// The totals of the rows, if the fsm has rows and has run.
    pub rows: Option<Arc<RowsSummary>>,
    /// The catalog of its typed tables, if it has any and has run.
    pub catalog: Option<Arc<Catalog>>,
    /// Its schema changes, if there is anything to report and it has run.
    pub migration: Option<Arc<MigrationStatus>>,
    /// The last operation in its log.
    pub operation: Option<Mark>,
    /// Whether an operator has paused the fsm.
    pub pause: Pause,
}

impl WorkerStatus {
    /// Whether the fsm serves nothing until an operation commits or aborts.
    pub fn is_frozen(&self) -> bool {
        self.operation.as_ref().is_some_and(Mark::is_frozen)
    }

    /// Returns the worker's quarantine, if any.
    pub fn quarantine(&self) -> Option<Quarantine> {
        match self.state {
            WorkerState::Quarantined(quarantine) => Some(quarantine),
            _ => None,
        }
    }

    /// Returns the highest index of a snapshot that other nodes may fetch. A snapshot counts only once the worker has
    /// restarted from it, because the restart may fail and its entry may then be skipped.
    pub fn gives_snapshots_through(&self) -> Index {
        self.quarantine().map_or(self.snapshot_index, |_| 0)
    }

    /// Returns the highest index of a snapshot that can repair another replica. Offering a snapshot that the replica
    /// must reject would keep the replica from asking the next node.
    pub fn repairs_replicas_through(&self) -> Index {
        match self.snapshot_has_skipped_entry {
            true => 0,
            false => self.gives_snapshots_through(),
        }
    }
}
