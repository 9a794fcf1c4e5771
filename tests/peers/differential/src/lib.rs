//! Differential tests of Coracle's Raft core against the `raft` crate. Both run the same schedule of elections,
//! proposals, partitions, message loss, crashes, transfers and membership changes, and must commit the same entries in
//! the same order.
//!
//! The implementations use different messages, so the network runs in lockstep rounds to make schedules comparable.
//! Each round delivers all messages in flight, ordered by sender, receiver and send order.

mod cluster;
mod coracle;
mod raft_rs;
mod replica;
mod schedule;

pub use cluster::{Cluster, View};
pub use coracle::Coracle;
pub use raft_rs::RaftRs;
pub use replica::{Members, Replica, Sends};
pub use schedule::{Act, play};
