//! Backup policy: ownership, ordering, pruning and scheduling.
//!
//! All decisions are based on a [`Catalog`] of the repository. The order of backups does not depend on any clock.

mod catalog;
mod pruning;
mod scheduler;
#[cfg(test)]
mod tests;

pub use catalog::{Catalog, DivergedBackups, Identity, Listing, OwnedBackup, VerificationStatus};
pub use pruning::Series;
pub use scheduler::{Report, Scheduler, Step};

/// The former name of `DivergedBackups`.
#[deprecated(note = "renamed to `DivergedBackups`")]
pub use DivergedBackups as Rivals;
/// The former name of `OwnedBackup`.
#[deprecated(note = "renamed to `OwnedBackup`")]
pub use OwnedBackup as Owned;
/// The former name of `VerificationStatus`.
#[deprecated(note = "renamed to `VerificationStatus`")]
pub use VerificationStatus as Soundness;
