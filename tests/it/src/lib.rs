//! Clusters of real processes for the end-to-end tests.

mod cluster;
mod hosts;
mod joining;
mod load;
mod ports;
mod skip;
mod wait;

pub use cluster::{Cluster, TOKEN, binary, failpoints_binary, plugin};
pub use hosts::Hosts;
pub use load::Load;
pub use ports::Ports;
pub use skip::skip;
pub use wait::{eventually, eventually_for};
