//! The durable log of a node on redb, and its snapshot files.
//!
//! All groups of a node share one file, so that one fsync serves them all. What is written together
//! is a *commit*: a stream of checksummed records, cut into rows of a redb table. Small
//! commits wait in a journal until there are enough for one transaction. An index in
//! memory knows what is live and where; every start builds it by reading every row, so that nothing
//! damaged or missing goes unnoticed. An anchor beside redb tells when the disk has forgotten what
//! it promised to keep. Begin with `store.rs`, which shows how these hang together;
//! the crate's `README.md` has the bytes.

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
