//! Brings replicas back that stand still or have diverged.

pub(super) mod divergence;
pub(super) mod skips;
