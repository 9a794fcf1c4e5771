//! The columns of the matrix. Each test puts the target node into a condition, verifies the condition, sends every
//! row's request, and ends the condition.

mod disks;
mod healthy;
mod network;
mod replicas;
