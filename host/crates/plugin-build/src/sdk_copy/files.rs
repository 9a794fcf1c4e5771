//! Reads the files of a project's SDK, and compares them regardless of how an editor or a checkout stored them.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use sha2::{Digest as _, Sha256};

use super::SdkError;
use crate::BuildError;

/// Length of a digest in hexadecimal digits. Digests detect edits; they are not a security measure.
pub(super) const DIGEST_DIGITS: usize = 16;

/// How the Go SDK imports its own packages in a new project.
const DEFAULT_GO_IMPORT: &str = "\"machine/coracle";

/// Whether an SDK may own this path. All other files belong to the author, including those that `coracle new` wrote.
pub(super) fn is_sdk_path(path: &str) -> bool {
    let stays_inside = path.split('/').all(|part| !["", ".", ".."].contains(&part));
    stays_inside && (path.starts_with("coracle") || path == "build.js")
}

/// Hashes a file, ignoring a byte order mark, the line ending style and trailing whitespace. Lock files and
/// `history.txt` store these digests, so the definition must not change.
pub(super) fn digest(contents: &[u8]) -> String {
    let mut digest = format!(
        "{:x}",
        Sha256::digest(normalized(contents).trim_ascii_end())
    );
    digest.truncate(DIGEST_DIGITS);
    digest
}

/// Returns a file's text without a byte order mark, and with Unix line endings.
pub(super) fn normalized(contents: &[u8]) -> String {
    let text = String::from_utf8_lossy(contents);
    text.trim_start_matches('\u{feff}')
        .replace("\r\n", "\n")
        .replace('\r', "\n")
}

/// Returns `None` if the file does not exist.
pub(super) fn read(path: &Path) -> Result<Option<Vec<u8>>, SdkError> {
    if path.exists() && !path.is_file() {
        return Err(SdkError::NotAFile(path.to_owned()));
    }
    match fs::read(path) {
        Ok(contents) => Ok(Some(contents)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(BuildError::file("read", path)(error).into()),
    }
}

/// The import path of the Go SDK in a project. Authors who rename their module must change this path in the SDK too,
/// which does not count as an edit.
#[derive(Debug)]
pub(super) struct GoImport(String);

impl GoImport {
    pub(super) fn of(project: &Path) -> Result<Self, SdkError> {
        let go_mod = normalized(&read(&project.join("go.mod"))?.unwrap_or_default());
        let import = go_mod.lines().find_map(|line| {
            let mut words = line.split("//").next()?.split_whitespace();
            let (keyword, name) = (words.next()?, words.next()?.trim_matches(['"', '`']));
            (keyword == "module" && name != "(").then(|| format!("\"{name}/coracle"))
        });
        Ok(Self(import.unwrap_or_else(|| DEFAULT_GO_IMPORT.to_owned())))
    }

    /// Returns the digest that a project's file would have with the default import path.
    pub(super) fn digest(&self, contents: &[u8]) -> String {
        digest(
            String::from_utf8_lossy(contents)
                .replace(&self.0, DEFAULT_GO_IMPORT)
                .as_bytes(),
        )
    }

    /// Rewrites an SDK file to use the project's import path.
    pub(super) fn adapt(&self, text: &str) -> String {
        text.replace(DEFAULT_GO_IMPORT, &self.0)
    }
}
