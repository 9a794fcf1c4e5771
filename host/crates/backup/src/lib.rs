//! Backup repositories in a directory or in S3. The crate's `README.md` describes the format.
//!
//! A backup is a [`Manifest`] that refers to content-addressed *chunks*, so backups share unchanged data. Chunks are
//! written before the manifest and pruned after it, so an interruption never leaves a partial backup.

mod chunk;
mod envelope;
mod error;
mod findings;
mod folder;
mod inventory;
mod key;
mod location;
mod lock;
mod manifest;
mod marker;
mod prune;
mod published;
mod reading_back;
mod repository;
mod roots;
mod s3;
mod store;
mod survey;
mod tenants;
#[cfg(test)]
mod tests;
mod writer;

pub use chunk::{Hash, MAX_CHUNK_BYTES};
pub use error::Error;
pub use findings::Trial;
pub use inventory::{
    FsmRecord, Inventory, LineageRecord, LinkRecord, PartingRecord, PlacementRecord, PluginRecord,
    RuleRecord, Scope, TenantRecord, TokenRecord,
};
pub use key::Key;
pub use location::Location;
pub use manifest::{FORMAT, Manifest, State};
pub use prune::{Pruned, Pruning};
pub use reading_back::ReadBack;
pub use repository::Repository;
pub use roots::read_roots;
pub use survey::{Survey, Surveyed, Unread};
pub use writer::{Packing, Writer};
