//! Repairs stalled and diverged replicas.

pub(super) mod divergence;
pub(super) mod skips;
