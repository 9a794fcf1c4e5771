//! Diagnostics for fsms. Each node keeps its observations in memory, and the queried node aggregates them.

pub(super) mod resources;
pub(super) mod slow;
pub(super) mod stats;
pub(super) mod survey;
pub(super) mod tails;
pub(super) mod uses;
