//! End to end: real processes, real QUIC, real disks.
#![expect(clippy::unwrap_used, reason = "a step that fails fails its test")]

mod access;
mod browser;
mod command_line;
mod config;
mod damage;
mod discards;
mod divergence;
mod epochs;
mod events;
mod exactly_once;
mod failover;
mod golden_folder;
mod hostile;
mod https;
mod identity;
mod images;
mod join;
mod leadership;
mod lifecycle;
mod many_groups;
mod membership;
mod metrics;
mod openapi;
mod readme;
mod reads;
mod recover;
mod replay;
mod requests;
mod sessions;
mod shutdown;
mod snapshots;
mod tenants;
mod upgrade;
mod verification;
mod whole_line;
