//! The worker and its readers on a log and snapshots in memory.

mod checkpoints;
mod groups;
mod images;
mod keys;
mod memory;
mod model;
mod quarantines;
mod queries;
mod random;
mod restarts;
mod restores;
pub(super) mod rig;
mod round_trips;
mod sessions;
mod skips;
mod solo;
mod traps;
mod upgrades;
mod waiters;
