//! Access to the fixtures of each release, for testing the compatibility guarantees (docs/operators/upgrading.md).

pub mod cli;
pub mod folder;
pub mod http;

use std::path::{Path, PathBuf};

/// Returns the fixture directory of a release, identified by its commit.
pub fn kept(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(release)
}
