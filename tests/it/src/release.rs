//! The sources of earlier releases, taken from git, and the breaks that were approved since the last release.

use std::fs;
use std::path::Path;
use std::process::Command;

/// The commit of release 0.2.0.
pub const V0_2_0: &str = "bb35cae";

/// The commit of release 0.3.0.
pub const V0_3_0: &str = "642a4fd";

/// The commit of release 0.4.0.
pub const V0_4_0: &str = "0a26aa28";

/// The last release, whose programs must keep working.
pub const LAST: &str = V0_4_0;

/// Returns the items of one list in `tests/releases/approved-breaks.txt`.
///
/// # Panics
/// If the file cannot be read.
pub fn approved_breaks(list: &str) -> Vec<String> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../releases/approved-breaks.txt");
    let text = fs::read_to_string(file).expect("the approved breaks are readable");
    let items = text
        .lines()
        .filter_map(|line| line.strip_prefix(list)?.strip_prefix(" | "));
    items.map(str::to_owned).collect()
}

/// Returns the broken items of a list that are not approved, each as the line that would approve it.
pub fn unapproved(list: &str, broken: impl IntoIterator<Item = String>) -> Vec<String> {
    let approved = approved_breaks(list);
    let others = broken.into_iter().filter(|item| !approved.contains(item));
    others.map(|item| format!("{list} | {item}")).collect()
}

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
