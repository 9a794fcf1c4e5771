//! Replicated state machines as WebAssembly plugins: the node and its command line.

pub mod access;
pub mod allocator;
pub mod api;
mod bundle;
pub mod cli;
pub mod config;
pub mod events;
mod files;
pub mod init;
pub mod join;
mod metrics;
pub mod recover;
pub mod server;
pub mod signature;
pub mod ticket;
