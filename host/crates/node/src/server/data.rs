//! The data path: commands, queries and events of fsms.

pub(super) mod commands;
pub(super) mod feeds;
pub(super) mod inspection;
mod liveness;
pub(super) mod meter;
pub(super) mod methods;
pub(super) mod queries;
mod read_rounds;
pub(super) mod throttle;
pub(super) mod waits;
mod write_queue;
