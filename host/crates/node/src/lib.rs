//! A node of a Coracle cluster, with its API. Programs use it through the crate `coracle`.
//!
//! What is hidden from the documentation is public only for the command line, and may change with any release.

pub mod access;
#[doc(hidden)]
pub mod address;
pub mod allocator;
pub mod api;
#[doc(hidden)]
pub mod backup;
#[doc(hidden)]
pub mod bootstrap;
#[doc(hidden)]
pub mod build;
#[doc(hidden)]
pub mod bundle;
pub mod config;
#[doc(hidden)]
pub mod entries;
pub mod events;
#[doc(hidden)]
pub mod files;
pub mod init;
pub mod join;
mod metrics;
pub mod migration;
#[doc(hidden)]
pub mod output;
pub mod recover;
#[doc(hidden)]
pub mod renewal;
pub mod server;
pub mod signature;
#[doc(hidden)]
pub mod systemd;
#[doc(hidden)]
pub mod text;
pub mod ticket;
