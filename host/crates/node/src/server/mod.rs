//! A running node: the threads and tasks around the driver's sans-I/O state machines.
//!
//! Its modules are layers. Each imports only from the rows below its own, which `xtask/tests/house/layers.rs` checks by
//! this table.
//!
//! | modules | responsibility |
//! |---|---|
//! | `start` | startup and shutdown |
//! | `assemble` | construction of a node |
//! | `service`, `responder` | dispatch of client requests; dispatch of peer requests |
//! | `services` | all of the services below, in one value |
//! | `backups`, `leadership`, `reconciler` | backup data and schedule; leadership; execution of the reconciler's actions |
//! | `observe` | fsm diagnostics |
//! | `health` | node and cluster health |
//! | `deploy`, `membership` | plugins, fsms and snapshots; cluster membership |
//! | `clocks`, `links`, `placement`, `security` | clock checks; links; replica placement; tokens, tenants, certificates and auditing |
//! | `relays`, `operations`, `failed_work`, `adoption` | message delivery; restores and removals in progress; kept timers and messages; the cluster version |
//! | `data`, `features`, `hooks`, `repair`, `configurator` | commands and queries; features; webhooks; stalled and diverged replicas; setting changes |
//! | `components` | all of the components below, in one value |
//! | `router`, `dispatch` | forwarding to leaders; dispatch of consensus output |
//! | `replicas`, `fsms` | proposals to local replicas; state machines and their threads |
//! | `artifacts`, `compiled` | storage and transfer of plugins, uploads and snapshots; compiled code |
//! | `storage` | the data directory |
//! | `consensus`, `peers` | the consensus and log threads; requests to peers |
//! | `cluster` | the watchable view of the directory, leaders, fsm status and tenant usage |
//! | `time` | the time source |
//! | `freezes` | detection of times in which this node did not run |
//! | `rpc`, `settings` | requests, replies and failures between nodes; effective settings |
//! | `alarm`, `clock`, `epochs`, `first_start`, `state_file`, `queue`, `reserve`, `row_store`, `system_limits` | modules without dependencies |

mod adoption;
mod alarm;
mod artifacts;
mod assemble;
mod backups;
mod clock;
mod clocks;
mod cluster;
mod compiled;
mod components;
mod configurator;
mod consensus;
mod data;
mod deploy;
mod dispatch;
mod epochs;
mod failed_work;
#[cfg(feature = "failpoints")]
mod failpoints;
mod features;
mod first_start;
mod freezes;
mod fsms;
#[cfg(feature = "fuzzing")]
#[path = "../../../../../tests/fuzz/entries/server.rs"]
pub mod fuzzing;
mod health;
mod hooks;
mod leadership;
mod links;
mod membership;
mod observe;
mod operations;
mod peers;
mod placement;
mod queue;
mod reconciler;
mod relays;
mod repair;
mod replicas;
mod reserve;
mod responder;
mod router;
pub(crate) mod row_store;
mod rpc;
mod security;
mod service;
mod services;
mod settings;
mod start;
mod state_file;
mod storage;
mod system_limits;
mod time;

#[doc(hidden)]
pub use compiled::author_options;
pub use first_start::FIRST_START;
pub(crate) use fsms::quarantines::Quarantines;
#[doc(hidden)]
pub use membership::tickets::MAX_TOKEN_TTL;
#[doc(hidden)]
pub use security::admin_request;
pub use settings::LogControl;
pub(crate) use settings::file::SettingsFile;
pub use start::{Handle, run, run_with, start};
pub(crate) use storage::fill_random;
pub use storage::{CLUSTER, SNAPSHOTS};
