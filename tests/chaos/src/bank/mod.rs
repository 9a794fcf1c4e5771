//! A second workload: `tests/plugins/bank`, called through the Rust and Python libraries. The clients record every
//! response, and [`check`] verifies the records against the manual's guarantees.

pub mod check; // what the manual promises
mod clients; // tellers, waiters and watchers
mod desk; // calls that are written down
mod library; // what is asked of a client library, and the one for Rust
pub(crate) mod notes; // what is written down
pub(crate) mod operator; // upgrades, rollbacks and restores
mod python; // the library for Python, in a process of its own
mod staff; // the clients' threads
mod steps; // what a run does with the bank

pub(crate) use self::staff::Staff;

/// The name of the bank's fsm and of its initial plugin.
pub(crate) const BANK: &str = "bank";

/// The suffix of the plugins that store accounts in a table. Records omit the suffix.
pub(crate) const WITH_TABLES: &str = "-tables";
