//! What is kept of each release, for the tests of the two promises (docs/operators/upgrading.md).

pub mod cli;
pub mod folder;
pub mod http;

use std::path::{Path, PathBuf};

/// The folder with what is kept of a release, which is named by its commit.
pub fn kept(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(release)
}
