//! Mutation tests: deliberate bugs that show that the tests can fail.
//!
//! Each [`Mutant`] describes a change to the sources. `cargo xtask mutants` builds a copy of the sources that contains
//! all mutants, and enables one at a time. Each mutant faces a short directed [scenario] and a random [search] with a
//! budget of seeds. The same scenarios and seeds must pass without a mutant.
//!
//! An ordinary build contains no mutants, and runs the scenarios as tests of the unmodified code.

mod access;
pub mod arguments;
#[cfg(test)]
mod bugs;
mod catch;
mod cluster;
mod list;
pub mod report;
pub mod run;
pub mod scenario;
pub mod search;
mod shares;
mod storage;
mod wire;

pub use list::{Area, Change, Mutant, SWITCH};
