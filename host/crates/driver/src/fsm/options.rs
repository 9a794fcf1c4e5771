//! A worker's dependencies, options and limits.
//!
//! Constants marked "part of the semantics" affect outcomes, so they must be identical on all nodes.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. To *freeze* an instance is to take a memory
//! image of it. A *worker* applies one group's committed entries to its state machine.

use std::sync::Arc;
use std::time::Duration;

use coracle_contract::Machines;

use crate::directory::DirectoryHandle;
use crate::{LogReader, SnapshotStore};

/// The maximum number of idempotency keys per fsm in memory. A retry is recognised until this many keyed commands have
/// followed, even if its period has passed. Part of the semantics.
pub const SESSION_COMMANDS: usize = 16_384;

/// How long a key is remembered beyond `key_ms`. Nodes give up a keyed command before they have held it for so long, so
/// a retry that arrives within the period is always recognised. Part of the semantics.
pub const KEY_GRACE: Duration = Duration::from_secs(15 * 60);

/// The size of the largest outcome that is kept when its key leaves the memory. Part of the semantics.
pub const MAX_ARCHIVED_OUTCOME_BYTES: usize = 1 << 10;

/// The maximum size of the stored outcomes per fsm, including 128 bytes per command. The oldest outcomes are evicted
/// first, and the newest is always kept.
pub const SESSION_BYTES: usize = 16 << 20;

/// The maximum number of sessions per fsm, beyond which the least recently used one ends. Their outcomes have a
/// separate budget of [`SESSION_BYTES`]. Part of the semantics.
pub const MAX_SESSIONS: usize = 16_384;

/// The total reply size after which a session's remaining commands in an entry are rejected and must be resent. This
/// keeps a small request from producing an unbounded response. Part of the semantics.
pub(super) const RUN_REPLY_BYTES: usize = 4 << 20;

/// The bytes charged per stored command, in addition to its outcome.
pub(super) const SESSION_OVERHEAD: usize = 128;

/// The maximum size of one stored command in a snapshot. The largest reply is 64 KiB smaller.
pub(super) const MAX_SESSION_RECORD_BYTES: usize = 16 << 20;

/// The maximum number of failed commands between two checkpoints. After that, the fsm is suspended: it refuses all
/// commands until the next checkpoint. An imaged fsm counts per entry instead. Part of the semantics.
pub const MAX_FAILURES: u32 = 64;

/// The size to which a guest's error message is truncated for replication. Part of the semantics.
pub(super) const MAX_MESSAGE_BYTES: usize = 4 << 10;

/// The bytes charged per timer, in addition to its command. This and the next six constants are part of the semantics.
pub(super) const TIMER_OVERHEAD: u64 = 128;

/// How late a timer must be to count as overdue, in nanoseconds. Some guests have only millisecond precision.
pub(super) const TIMER_RESOLUTION: u64 = 1_000_000;

/// The maximum number of timers that one entry fires. Firing also stops once it has used one command's fuel.
pub(super) const MAX_FIRED_TIMERS: usize = 2048;

/// The total size of commands, results and effects at which an entry stops firing timers.
pub(super) const MAX_FIRED_BYTES: usize = 1 << 20;

/// The number of undone calls at which an entry stops firing timers.
pub(super) const MAX_UNDONE_TIMERS: u32 = 16;

/// The number of recent timer failures to retain.
pub(super) const KEPT_TIMER_FAILURES: usize = 8;

/// The maximum size of the method name and of the error message in a retained timer failure.
pub(super) const TIMER_TEXT_BYTES: usize = 200;

/// The maximum size of the events that a sleeping fsm keeps in memory to avoid a checkpoint.
pub(super) const MAX_RESIDENT_EVENT_BYTES: u64 = 16 << 10;

/// How many times the page threshold for a freeze may double while no call fails or is undone.
pub(super) const MAX_FREEZE_DOUBLINGS: u32 = 6;

/// How many times the work threshold for a freeze may double. A failed call may have to replay that much work.
const MAX_WORK_DOUBLINGS: u32 = 2;

/// For how many calls after an undo the guest prepares to undo each call in place. Preparing that many costs about as
/// much as one undo that has to rebuild the instance.
pub(super) const PREPARED_CALLS: u32 = 1024;

/// The maximum number of images that wait to be saved. Beyond it, the worker blocks and saves one itself.
pub(super) const MAX_SAVES: usize = 2;

/// The maximum memory of an fsm that may sleep without a snapshot, if it never had one and its log is short.
pub(super) const SMALL_FSM_BYTES: u64 = 4 << 20;

/// A freeze scans the whole page table, so the work between freezes is multiplied by the memory size in these units. At
/// 1600 MiB, the thresholds of [`WorkerOptions`] are tripled.
const FREEZE_STEP_BYTES: u64 = 512 << 20;

/// Bytes of entries read from the log at once.
pub(super) const READ_BYTES: usize = 1 << 20;

/// Bytes read from or written to a snapshot file at once.
pub(super) const CHUNK_BYTES: usize = 64 << 10;

/// The maximum number of entries with waiters, and of waiting reads.
pub(super) const MAX_WAITING: usize = 65_536;

/// The maximum number of applied entries whose outcomes are cached for late waiters.
pub(super) const RECENT_ENTRIES: usize = 64;

/// The maximum size of the outcomes cached for late waiters.
pub(super) const RECENT_BYTES: usize = 4 << 20;

/// The dependencies of a worker and its readers.
#[derive(Debug, Clone)]
pub struct WorkerContext {
    /// The durable log.
    pub log: Arc<dyn LogReader>,
    /// The snapshot files.
    pub snapshots: Arc<dyn SnapshotStore>,
    /// The factory for instances.
    pub machines: Arc<dyn Machines>,
    /// The cluster directory, used only to label snapshot files. If it is empty, files have no label.
    pub directory: DirectoryHandle,
    /// The thresholds for checkpoints and freezes.
    pub options: WorkerOptions,
}

/// The thresholds for checkpoints and freezes. Exceeding any one threshold makes the next checkpoint or freeze due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WorkerOptions {
    /// The number of entries between checkpoints.
    pub checkpoint_entries: u64,
    /// The number of idempotency keys in memory from cluster version 0.5. It must be the same on all nodes, and only
    /// simulations lower it.
    pub resident_keys: usize,
    /// The payload bytes between checkpoints.
    pub checkpoint_bytes: u64,
    /// The fuel between checkpoints.
    pub checkpoint_fuel: u64,
    /// The number of entries between freezes.
    pub freeze_entries: u64,
    /// The payload bytes between freezes.
    pub freeze_bytes: u64,
    /// The fuel between freezes.
    pub freeze_fuel: u64,
    /// The number of pages that commands may touch between freezes.
    pub freeze_pages: u64,
    /// The minimum number of pages for an image to be saved incrementally.
    pub layered_pages: u64,
}

impl Default for WorkerOptions {
    fn default() -> Self {
        Self {
            checkpoint_entries: 10_000,
            resident_keys: SESSION_COMMANDS,
            checkpoint_bytes: 64 << 20,
            checkpoint_fuel: 100_000_000_000,
            freeze_entries: 1024,
            freeze_bytes: 1 << 20,
            freeze_fuel: 200_000_000,
            freeze_pages: 1024,
            layered_pages: 256,
        }
    }
}

impl WorkerOptions {
    /// Sets [`freeze_bytes`](Self::freeze_bytes), and scales the other freeze thresholds in proportion.
    #[must_use]
    pub fn freezing_after(self, freeze_bytes: u64) -> Self {
        let scaled = |measure: u64| measure.saturating_mul(freeze_bytes) / self.freeze_bytes.max(1);
        Self {
            freeze_entries: scaled(self.freeze_entries),
            freeze_bytes,
            freeze_fuel: scaled(self.freeze_fuel),
            freeze_pages: scaled(self.freeze_pages),
            ..self
        }
    }

    /// Scales the freeze thresholds for an instance with `bytes` of memory.
    pub(super) fn for_memory(self, bytes: u64) -> Self {
        let steps = (bytes / FREEZE_STEP_BYTES).max(1);
        Self {
            freeze_entries: self.freeze_entries.saturating_mul(steps),
            freeze_bytes: self.freeze_bytes.saturating_mul(steps),
            freeze_fuel: self.freeze_fuel.saturating_mul(steps),
            freeze_pages: self.freeze_pages.saturating_mul(steps),
            ..self
        }
    }

    /// Raises the freeze thresholds after `freezes` freezes without a failed or undone call. Copying pages pays off
    /// only when such a call occurs.
    pub(super) fn backed_off(self, freezes: u32) -> Self {
        // Do not count the freeze that follows the instance's creation.
        let doublings = freezes.saturating_sub(1);
        let work = 1 << doublings.min(MAX_WORK_DOUBLINGS);
        Self {
            freeze_entries: self.freeze_entries.saturating_mul(work),
            freeze_bytes: self.freeze_bytes.saturating_mul(work),
            freeze_fuel: self.freeze_fuel.saturating_mul(work.min(2)),
            freeze_pages: self.freeze_pages.saturating_mul(1 << doublings),
            ..self
        }
    }

    /// Returns true if replaying `backlog` would take too long, so that a freeze is due.
    pub(super) fn freezes_after(&self, backlog: &Backlog) -> bool {
        backlog.is_urgent
            || backlog.entries > self.freeze_entries
            || backlog.bytes > self.freeze_bytes
            || backlog.fuel > self.freeze_fuel
    }
}

/// The work applied since the last checkpoint attempt or the last freeze.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    pub(super) entries: u64,
    pub(super) bytes: u64,
    pub(super) fuel: u64,
    /// Forces a checkpoint or freeze, for example after a failed command or restore, or if the base snapshot was
    /// written by another plugin.
    pub(super) is_urgent: bool,
}

impl Backlog {
    pub(super) fn add_entry(&mut self, bytes: usize, fuel: u64) {
        self.entries += 1;
        self.bytes += bytes as u64;
        self.fuel = self.fuel.saturating_add(fuel);
    }
}

/// The rate limit for replacing query instances after failed calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReaderOptions {
    /// The maximum number of rebuilds in a burst.
    pub rebuild_burst: u32,
    /// The interval at which one more rebuild is allowed.
    pub rebuild_interval: Duration,
}

impl Default for ReaderOptions {
    fn default() -> Self {
        Self {
            rebuild_burst: 16,
            rebuild_interval: Duration::from_millis(100),
        }
    }
}
