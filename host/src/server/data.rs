//! What clients give to fsms and ask of them.

pub(super) mod commands;
pub(super) mod queries;
pub(super) mod throttle;
