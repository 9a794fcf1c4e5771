//! Engine epochs: the versioned rules under which guests run.
//!
//! All replicas must compute the same result from an entry, even when it is replayed years later. Anything that affects
//! a guest's results or fuel is therefore never changed; a new epoch is added instead. Each fsm records its epoch, and
//! moves to a newer one at a checkpoint once all nodes support it (docs/internals/determinism.md).
//!
//! Everything without a field in `Epoch` is the same in all epochs: the engine's settings
//! ([`crate::engine::deterministic_config`]), the cost of random bytes, and the contract.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. *Fuel* is a deterministic measure of the
//! instructions that a plugin executes. A *guest* is a running instance of a plugin.

use serde::{Deserialize, Serialize};

/// The rules of one epoch. A plugin that one epoch accepts must be accepted by all later ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Epoch {
    /// The number that identifies the epoch in entries and snapshots.
    pub number: u32,
    /// The base fuel for calling any import, which accounts for the host's unmetered work.
    pub import_fuel: u64,
    /// Estimated bytes of stack that one component's guest frames may use, all its modules together.
    pub stack_bytes: u64,
    /// The bytes added to the estimated frame of a function that may call an import, directly or through a table. They
    /// cover the host's frames when it calls back into the guest.
    pub import_frame: u64,
    /// The maximum number of commands whose fuel one call receives. If that is not enough, the commands run one by one,
    /// so a spinning command delays the others only briefly.
    pub group_commands: u64,
    /// Whether instructions are weighted by cost (`costs.rs`). Otherwise, each costs one.
    pub fair_costs: bool,
    /// Whether a module may have several memories.
    pub many_memories: bool,
    /// The minimum value of the monotonic clock. Go aborts if it reads zero.
    pub first_moment: u64,
    /// Whether the host takes images of the plugins that allow it (docs/concepts/images.md).
    pub images: bool,
}

/// The first epoch, pinned by the vectors in tests/runtime/golden.rs.
const FIRST: Epoch = Epoch {
    number: 1,
    import_fuel: 100,
    stack_bytes: 16 << 20,
    import_frame: 0,
    group_commands: u64::MAX,
    fair_costs: false,
    many_memories: false,
    first_moment: 0,
    images: false,
};

/// The second epoch, pinned by the vectors in tests/runtime/golden.rs.
/// Limits in fuel become twice as high when an fsm enters it.
const SECOND: Epoch = Epoch {
    number: 2,
    import_fuel: 400,
    import_frame: 512,
    group_commands: 4,
    fair_costs: true,
    many_memories: true,
    first_moment: 1,
    ..FIRST
};

/// The third epoch, which adds sessions to log entries and changes nothing for guests.
const THIRD: Epoch = Epoch {
    number: 3,
    ..SECOND
};

/// The fourth epoch, in which checkpoints save images where possible. Calls behave as before.
const FOURTH: Epoch = Epoch {
    number: 4,
    images: true,
    ..THIRD
};

/// The epochs that this build runs, oldest first.
pub const EPOCHS: &[Epoch] = &[FIRST, SECOND, THIRD, FOURTH];

/// The [`EPOCHS`], plus a test epoch with expensive imports and a small stack. Release builds omit it.
#[cfg(debug_assertions)]
pub const TEST_EPOCHS: &[Epoch] = &[
    FIRST,
    SECOND,
    THIRD,
    FOURTH,
    Epoch {
        number: 5,
        import_fuel: 100_000,
        stack_bytes: 8 << 20,
        ..FOURTH
    },
];
