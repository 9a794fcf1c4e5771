//! `coracle-sdk.lock`, which records the version of a project's SDK and the digests of its unedited files.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use super::files::{self, DIGEST_DIGITS, is_sdk_path};
use super::{SdkError, SdkVersion};

pub(super) const LOCK_FILE: &str = "coracle-sdk.lock";

const HEADER: &str =
    "# Written by Coracle to detect edits to the SDK. Keep this file in version control.";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LockFile {
    pub(super) version: SdkVersion,
    /// The number of behaviour changes under `version`, which orders the development builds of that version.
    pub(super) change_count: usize,
    /// Set during an update: the oldest version whose behaviour changes the update lists.
    pub(super) unfinished: Option<SdkVersion>,
    /// Paths and digests. During an update, a path has both its old and its new digest.
    pub(super) files: BTreeSet<(String, String)>,
}

impl LockFile {
    pub(super) fn read(project: &Path) -> Result<Option<Self>, SdkError> {
        let path = project.join(LOCK_FILE);
        let parsed = files::read(&path)?.map(|contents| Self::parse(&files::normalized(&contents)));
        parsed
            .transpose()
            .map_err(|problem| SdkError::InvalidLockFile { path, problem })
    }

    fn parse(text: &str) -> Result<Self, String> {
        if text.contains('\0') {
            return Err("the file is not UTF-8 text".to_owned());
        }
        let (mut version, mut change_count, mut unfinished) = (None, None, None);
        let mut files = BTreeSet::new();
        for (index, line) in text.lines().enumerate() {
            let invalid = || format!("line {} is not an entry: `{line:.80}`", index + 1);
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                [] => {}
                [first, ..] if first.starts_with('#') => {}
                ["version", value] if version.is_none() => {
                    version = Some(SdkVersion::parse(value).ok_or_else(invalid)?)
                }
                ["changes", value] => change_count = Some(value.parse().map_err(|_| invalid())?),
                ["unfinished", value] => {
                    unfinished = Some(SdkVersion::parse(value).ok_or_else(invalid)?)
                }
                [digest, path] if is_digest(digest) && is_sdk_path(path) && path != LOCK_FILE => {
                    files.insert((path.to_owned(), digest.to_ascii_lowercase()));
                }
                _ => return Err(invalid()),
            }
        }
        Ok(Self {
            version: version.ok_or("the `version` line is missing")?,
            change_count: change_count.ok_or("the `changes` line is missing")?,
            unfinished,
            files,
        })
    }

    /// The digests that an unedited file at this path may have.
    pub(super) fn digests(&self, path: &str) -> Vec<&str> {
        let entries = self.files.iter().filter(|(known, _)| known == path);
        entries.map(|(_, digest)| digest.as_str()).collect()
    }
}

fn is_digest(word: &str) -> bool {
    word.len() == DIGEST_DIGITS && word.bytes().all(|byte| byte.is_ascii_hexdigit())
}

impl fmt::Display for LockFile {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            formatter,
            "{HEADER}\nversion {}\nchanges {}",
            self.version, self.change_count
        )?;
        if let Some(version) = self.unfinished {
            writeln!(formatter, "unfinished {version}")?;
        }
        self.files
            .iter()
            .try_for_each(|(path, digest)| writeln!(formatter, "{digest} {path}"))
    }
}
