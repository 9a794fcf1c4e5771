//! Joining a running cluster with a ticket: the new node's side, and the messages of both sides.

mod ask;
mod folder;
mod place;
pub(crate) mod wire;

pub use ask::{JoinFailure, Joiner};
pub use folder::{FolderError, NodeFolder};
pub use place::{PlaceError, Wanted};
