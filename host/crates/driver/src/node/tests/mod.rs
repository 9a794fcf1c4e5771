//! Tests of how a node drives its groups.

mod changes;
mod commands;
mod many;
mod members;
mod revisions;
mod rig;
mod skipped_snapshots;
