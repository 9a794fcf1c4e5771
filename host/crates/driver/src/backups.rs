//! Backup policy: ownership, ordering, pruning and scheduling.
//!
//! All decisions are based on a [`Catalog`] of the repository. The order of backups does not depend on any clock.

mod catalog;
mod pruning;
mod scheduler;
#[cfg(test)]
mod tests;

pub use catalog::{Catalog, Identity, Listing, Owned, Rivals, Soundness};
pub use pruning::Series;
pub use scheduler::{Report, Scheduler, Step};
