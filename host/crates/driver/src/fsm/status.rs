//! What a worker says of itself.

use std::sync::Arc;

use coracle_contract::catalog::Catalog;
use coracle_contract::migration::MigrationStatus;
use coracle_contract::rows::RowsSummary;
use coracle_contract::{Digest, MachineSpec, Schema};
use coracle_proto::{Configuration, GroupId, Index};

use super::chain::ChainHead;
use super::host_state::TableStatus;
use super::totals::Totals;
use crate::divergence::Quarantine;
use crate::operations::Mark;

/// How the host keeps the state of an fsm.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Mode {
    /// Only the guest can save it; or there was no instance yet.
    #[default]
    Logical,
    /// The host takes images of it.
    Imaged,
    /// It is imaged, and has no instance until it is needed.
    Asleep,
}

/// What a worker is doing, for people.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum WorkerState {
    /// It has no state machine yet.
    #[default]
    Starting,
    /// It applies.
    Running,
    /// The state machine never started.
    Failed {
        /// What `init` said: a line, and more for whoever wrote it.
        reason: String,
    },
    /// A fault of this node stopped it.
    Halted {
        /// Which.
        reason: String,
    },
    /// Its chain differs from that of another replica.
    Quarantined(Quarantine),
    /// Everything is refused.
    Retired,
    /// It stands still until this plugin is here.
    WaitingForPlugin {
        /// Which.
        plugin: Digest,
    },
    /// It stands still until there is room for its checkpoint on the disk.
    WaitingForRoom {
        /// What did not fit.
        reason: String,
    },
    /// It stands still until the node runs a newer build: this one does not know the engine epoch or
    /// the contract that the log asks for.
    WaitingForUpgrade {
        /// What is not known.
        reason: String,
    },
    /// What it needs next is gone from this node: another snapshot must come.
    WaitingForSnapshot {
        /// What is gone.
        reason: String,
        /// The image that would do as well.
        image: Option<Digest>,
    },
}

/// A picture of a worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkerStatus {
    /// The group.
    pub group: GroupId,
    /// What it is doing.
    pub state: WorkerState,
    /// Last applied index.
    pub applied: Index,
    /// The entry at which it stands still, if that is one that can be skipped.
    pub stuck: Option<Index>,
    /// What runs, if it runs.
    pub spec: Option<MachineSpec>,
    /// Head of the outcome chain after `applied`.
    pub chain: Digest,
    /// Heads at the last multiples of [`CHAIN_INTERVAL`](super::CHAIN_INTERVAL), ascending.
    pub chains: Vec<ChainHead>,
    /// Last index of the newest snapshot; 0 if there is none.
    pub snapshot_index: Index,
    /// Configuration as of `applied`.
    pub configuration: Configuration,
    /// Remembered commands with a key.
    pub sessions: usize,
    /// Commands that failed since the last checkpoint.
    pub failures: u32,
    /// What was done since this process started.
    pub totals: Totals,
    /// Memory of the instance that applies, in bytes.
    pub memory_bytes: u64,
    /// Whether the state machine wants to know who gives a command; none before it has run.
    pub asks_caller: Option<bool>,
    /// How its state is kept.
    pub mode: Mode,
    /// Its methods, if it has any and has run.
    pub schema: Option<Arc<Schema>>,
    /// The timers and events of a machine with methods. The tables of its rows are in [`rows`](Self::rows).
    pub tables: Option<TableStatus>,
    /// What its rows add up to, if it has any and has run.
    pub rows: Option<Arc<RowsSummary>>,
    /// The catalog of its typed tables, if it has any and has run.
    pub catalog: Option<Arc<Catalog>>,
    /// Its schema changes, if there is anything to report and it has run.
    pub migration: Option<Arc<MigrationStatus>>,
    /// The last operation in its log.
    pub operation: Option<Mark>,
}

impl WorkerStatus {
    /// Whether the fsm serves nothing until an operation commits or aborts.
    pub fn is_frozen(&self) -> bool {
        self.operation.as_ref().is_some_and(Mark::is_frozen)
    }

    /// Its quarantine, if it is in one.
    pub fn quarantine(&self) -> Option<Quarantine> {
        match self.state {
            WorkerState::Quarantined(quarantine) => Some(quarantine),
            _ => None,
        }
    }

    /// Other nodes may fetch its snapshots up to this index. One from which it has not gone on does not count: that
    /// may fail, and the entry behind it be skipped.
    pub fn gives_snapshots_through(&self) -> Index {
        self.quarantine().map_or(self.snapshot_index, |_| 0)
    }
}
