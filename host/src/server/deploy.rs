//! What fsms run, and their states as files: plugins, creation, upgrades, snapshots and restores.

pub(super) mod catalog;
pub(super) mod checkpoints;
pub(super) mod lifecycle;
pub(super) mod restores;
pub(super) mod snapshots;
pub(super) mod turns;
pub(super) mod upgrades;
pub(super) mod verifier;
