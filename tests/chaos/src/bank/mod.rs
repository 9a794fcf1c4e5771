//! An application beside the load: `tests/plugins/bank`, used through the libraries for Rust and Python.
//! Its clients note all that they are told, and [`check`] holds that against the manual.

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

/// The name of its fsm, and of the plugin that it begins with.
pub(crate) const BANK: &str = "bank";

/// Ends the names of its plugins that keep the accounts in a table. The notes leave it out.
pub(crate) const WITH_TABLES: &str = "-tables";
