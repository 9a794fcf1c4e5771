//! What differs from one build of the program to the next: the commit, and the files of the console.
//!
//! The crate `coracle` supplies both when it is linked, so that neither a commit nor an edit of a page compiles the node
//! again. No call hands them over, because a program may start a node without `coracle::main`.

/// The parts of a program that the crate `coracle` supplies.
#[derive(Debug)]
pub struct Build {
    /// The version and the commit, as in `0.3.0 (1a2b3c4)`.
    pub release: &'static str,
    /// The path and the content of each file of the console.
    pub pages: &'static [(&'static str, &'static [u8])],
}

inventory::collect!(Build);

/// Stands in where `coracle` is not linked, as in the tests of this crate.
const UNKNOWN: Build = Build {
    release: concat!(env!("CARGO_PKG_VERSION"), " (unknown commit)"),
    pages: &[],
};

impl Build {
    /// Returns the build of this program.
    pub fn current() -> &'static Self {
        inventory::iter::<Self>().next().unwrap_or(&UNKNOWN)
    }
}
