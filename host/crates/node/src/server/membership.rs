//! Cluster membership: joins, roles, and the nodes on which fsms run.

pub(super) mod addresses;
pub(super) mod joins;
pub(super) mod members;
pub(super) mod recoveries;
pub(super) mod roster;
pub(super) mod tickets;
pub(super) mod zones;
