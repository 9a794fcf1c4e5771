//! Clusters of real processes for the end-to-end tests.

mod cluster;
mod hook_server;
mod hosts;
mod hung_disk;
mod joining;
mod load;
mod ports;
pub mod release;
mod skip;
mod wait;

pub use cluster::{Cluster, TOKEN, binary, failpoints_binary, plugin};
pub use hook_server::{HOOK_SECRET, HookRequest, HookResponse, HookServer};
pub use hosts::Hosts;
pub use hung_disk::can_hang_disks;
pub use load::Load;
pub use ports::Ports;
pub use skip::skip;
pub use wait::{eventually, eventually_for};
