//! Build-specific data: the commit id and the console's files.
//!
//! The crate `coracle` registers both at link time, so that a commit or page edit does not recompile this crate. They
//! are not passed as arguments, because a program can start a node without `coracle::main`.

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
