//! A node's durable log, stored in redb, and its snapshot files.
//!
//! All groups of a node share one file, so that one fsync serves them all. A *commit* is an atomically written stream
//! of checksummed records, split into rows of a redb table. Small commits collect in a journal until they are merged in
//! one transaction. An in-memory index locates the live records. Startup rebuilds it from all rows, which also detects
//! corrupt or missing data. A separate anchor file detects the loss of synced writes.
//!
//! Start with `store.rs`, which combines these parts. The crate's `README.md` describes the file formats.

mod anchor;
mod backend;
mod batch;
mod collector;
mod errors;
mod fields;
mod formats;
#[cfg(feature = "fuzzing")]
#[path = "../../../../tests/fuzz/entries/log.rs"]
pub mod fuzzing;
#[cfg(test)]
mod golden;
mod identity;
mod images;
mod index;
mod journal;
mod options;
mod overlay;
mod reader;
mod real_disk;
mod record;
mod recovered;
mod replay;
mod row;
mod snapshot_arrivals;
mod snapshot_files;
mod snapshot_format;
mod snapshot_layers;
mod snapshot_links;
mod snapshot_reader;
mod snapshot_receiver;
mod snapshot_stream;
mod snapshot_writer;
mod space;
mod store;
mod table;
mod volumes;

pub use errors::engine_cannot_unwind;
pub use formats::{LOG_FORMAT, LogFormats, NewerSnapshot, OtherFormat, TranslateState};
pub use images::{Inspected, SnapshotInfo, inspect_snapshot, layers_of_file};
pub use options::Options;
pub use overlay::Overlay;
pub use reader::Reader;
pub use real_disk::RealDisk;
pub use snapshot_files::{MAX_PARTIAL_FILES, SnapshotFiles};
pub use snapshot_stream::SnapshotStream;
pub use space::{Level, LowWaterMark};
pub use store::{Replacement, Store};
pub use volumes::{Volumes, free_bytes};
