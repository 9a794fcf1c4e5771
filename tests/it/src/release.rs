//! The sources of earlier releases, taken from git.

use std::fs;
use std::path::Path;
use std::process::Command;

/// The commit of release 0.2.0.
pub const V0_2_0: &str = "bb35cae";

/// The commit of release 0.3.0.
pub const V0_3_0: &str = "642a4fd";

/// Writes the contents that the repository's directory `path` had at `commit` into `target`. An empty path is the root.
///
/// # Panics
/// If the clone lacks the commit, or the commit lacks the directory.
pub fn export(commit: &str, path: &str, target: &Path) {
    let archive = tempfile::NamedTempFile::new().expect("a temporary file");
    let output = Command::new("git")
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."))
        .args(["archive", &format!("{commit}:{path}"), "--output"])
        .arg(archive.path())
        .output()
        .expect("git runs");
    assert!(
        output.status.success(),
        "cannot read {commit}:{path}; in a shallow clone, run `git fetch --unshallow`: {output:?}"
    );
    fs::create_dir_all(target).expect("the target folder can be created");
    let status = Command::new("tar")
        .args(["--no-same-owner", "-xf"])
        .arg(archive.path())
        .current_dir(target)
        .status()
        .expect("tar runs");
    assert!(status.success(), "tar ended with {status}");
}
