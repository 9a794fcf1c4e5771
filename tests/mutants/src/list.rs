//! The mutants: what the product says, and what each of them says instead.
//!
//! The entries are in `list/`, by subject. Each file's macro adds its own and calls the next. An entry reads like this:
//!
//! ```text
//! VoteTwice "vote-twice"                                    its names, here and on the command line
//!     "A replica votes again in a term for whoever asks."   what is wrong
//!     "proto/src/election.rs":                              the file that it changes
//!         "vote == candidate" => "true"                     what stands there => what it says instead
//! ```
//!
//! Both are expressions of one type, or statements that end in `;`. `cargo xtask mutants` builds a copy of the sources
//! in which `vote == candidate` has become `(if crate::mutant("vote-twice") { true } else { vote == candidate })`. The
//! quoted text must stand in its file exactly once; spaces and line breaks do not count. A test of `xtask` says which
//! entries no longer fit the sources.

// `xtask` includes this file by its path, and would look for the module beside it.
#[path = "list/consensus.rs"]
mod consensus;
#[path = "list/form.rs"]
mod form;
#[path = "list/machines.rs"]
mod machines;
#[path = "list/messages.rs"]
mod messages;
#[path = "list/node.rs"]
mod node;
#[path = "list/operations.rs"]
mod operations;
#[path = "list/placement.rs"]
mod placement;
#[path = "list/rows.rs"]
mod rows;
#[path = "list/schema_changes.rs"]
mod schema_changes;
#[path = "list/two_phase.rs"]
mod two_phase;

pub use self::form::{Area, Change};

/// The environment variable that names the mutant that is on, in the build that holds them all.
pub const SWITCH: &str = "CORACLE_MUTANT";

consensus::mutants_with_consensus! {}
