//! A running node: the threads and tasks around the driver's polled objects.
//!
//! | module | what it is |
//! |---|---|
//! | `start`, `assemble`, `settings`, `storage` | how a node starts and stops, and what it is made of |
//! | `known` | the directory, who leads, how the fsms are; whoever waits for a change waits here |
//! | `consensus` | the thread that decides, the one that writes the log, and the way between them |
//! | `fitness` | whether this node must not lead, and why |
//! | `fsms` | the state machines that run here, and the threads that run them |
//! | `calls` | what clients, peers and operators ask, and who carries it out |
//! | `library` | plugins, images and snapshots: how they are kept and how they travel |
//! | `peers` | what this node asks of others, and what they ask of it |
//! | `audit` | who has changed what, as events and in a file |
//! | `health` | whether this node is ready, and how the cluster is |
//! | `identity` | the certificate of this node, and whom it trusts |
//! | `clock`, `time` | the clocks of the machine, and the time that the node goes by |
//! | `usage` | what tenants use by the second |
//! | `steward` | carries out what the driver's steward wants |

pub(crate) mod admin_request;
mod alarm;
mod assemble;
mod audit;
mod calls;
mod clock;
mod consensus;
#[cfg(feature = "failpoints")]
mod failpoints;
mod first_start;
mod fitness;
mod fsms;
#[cfg(feature = "fuzzing")]
#[path = "../../../tests/fuzz/entries/server.rs"]
pub mod fuzzing;
mod health;
mod identity;
mod kept_file;
mod known;
mod library;
mod peers;
mod queue;
mod reserve;
mod settings;
mod start;
mod steward;
mod storage;
mod surroundings;
mod time;
mod usage;

use calls::Calls;

pub(crate) use calls::members::MAX_TOKEN_TTL;
pub use first_start::FIRST_START;
pub(crate) use fsms::quarantines::Quarantines;
pub use settings::LogControl;
pub use start::{Handle, run, run_with, start};
pub(crate) use storage::fill_random;
pub use storage::{CLUSTER, SNAPSHOTS};
pub(crate) use usage::TenantTotals;
