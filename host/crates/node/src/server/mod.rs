//! A running node: the threads and tasks around the driver's polled objects.
//!
//! Its modules are layers. Each imports only from the rows below its own, which `xtask/tests/house/layers.rs` checks by this table.
//!
//! | modules | what they are |
//! |---|---|
//! | `start` | how a node starts and stops |
//! | `assemble` | how it is put together |
//! | `service`, `responder` | which owner serves what clients ask, and what peers ask |
//! | `owners` | all of the owners below, in one value |
//! | `backups`, `leadership`, `steward` | what goes into backups, and their schedule; who leads; what the driver's steward wants |
//! | `observe` | what goes on in fsms |
//! | `health` | how this node and the cluster are |
//! | `deploy`, `membership` | plugins, fsms and snapshots; the nodes of the cluster |
//! | `clocks`, `links`, `placement`, `security` | whether time is right; who may send to whom; where replicas go; tokens, tenants, certificates and the audit trail |
//! | `couriers`, `operations` | messages on their way; restores and removals in progress |
//! | `data`, `features`, `hooks`, `repair`, `configurator` | commands and queries; features; requests to the world; stuck and diverged replicas; changes of settings |
//! | `parts` | all of the parts below, in one value |
//! | `router`, `dispatch` | here, or at the leader; where the output of consensus goes |
//! | `replicas`, `fsms` | what is proposed to this node's replicas; their state machines, and the threads that run them |
//! | `library`, `compiled` | plugins, uploads and snapshots, and how they travel; where compiled code is |
//! | `storage` | the data folder |
//! | `consensus`, `peers` | the thread that decides and the one that writes the log; the way to the other nodes |
//! | `known` | the directory, who leads, how the fsms are, what tenants use; whoever waits for a change waits here |
//! | `rpc`, `settings`, `time` | requests, replies and failures between nodes; the settings in force; the time that the node goes by |
//! | `alarm`, `clock`, `epochs`, `first_start`, `kept_file`, `queue`, `reserve`, `row_store`, `surroundings` | what needs nothing else |

mod alarm;
mod assemble;
mod backups;
mod clock;
mod clocks;
mod compiled;
mod configurator;
mod consensus;
mod couriers;
mod data;
mod deploy;
mod dispatch;
mod epochs;
#[cfg(feature = "failpoints")]
mod failpoints;
mod features;
mod first_start;
mod fsms;
#[cfg(feature = "fuzzing")]
#[path = "../../../../../tests/fuzz/entries/server.rs"]
pub mod fuzzing;
mod health;
mod hooks;
mod kept_file;
mod known;
mod leadership;
mod library;
mod links;
mod membership;
mod observe;
mod operations;
mod owners;
mod parts;
mod peers;
mod placement;
mod queue;
mod repair;
mod replicas;
mod reserve;
mod responder;
mod router;
pub(crate) mod row_store;
mod rpc;
mod security;
mod service;
mod settings;
mod start;
mod steward;
mod storage;
mod surroundings;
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
pub use start::{Handle, run, run_with, start};
pub(crate) use storage::fill_random;
pub use storage::{CLUSTER, SNAPSHOTS};
