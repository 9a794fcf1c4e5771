//! The SDK that this program contains, and the digests of the SDK files that earlier releases wrote.

use super::files::{digest, is_sdk_path};
use super::lock_file::LockFile;
use super::{BehaviourChange, SdkVersion, changes};
use crate::Language;

const CHANGES: &str = include_str!("../../sdk/CHANGES.md");
const HISTORY: &str = include_str!("history.txt");

/// One language's SDK.
#[derive(Debug)]
pub(super) struct Release {
    pub(super) version: SdkVersion,
    /// See [`sdk_name`].
    pub(super) sdk: &'static str,
    /// The paths in a project, and the contents.
    pub(super) files: Vec<(&'static str, &'static str)>,
    pub(super) changes: Vec<BehaviourChange>,
    pub(super) history: Vec<EarlierFile>,
}

/// A revision of an SDK file. Up to 0.3.0 projects had no lock file, so only these digests identify unedited files.
#[derive(Debug)]
pub(super) struct EarlierFile {
    pub(super) path: &'static str,
    pub(super) digest: &'static str,
    /// The latest release whose changes a copy with this revision may fully contain.
    pub(super) version: SdkVersion,
}

impl Release {
    pub(super) fn current(language: &Language) -> Self {
        let version = SdkVersion::parse(env!("CARGO_PKG_VERSION"));
        let files = language.files.iter().copied();
        Self {
            version: version.expect("invariant: Cargo validates the package's version"),
            sdk: sdk_name(language.name),
            files: files.filter(|(path, _)| is_sdk_path(path)).collect(),
            changes: changes::parse(CHANGES, language.name),
            history: history(sdk_name(language.name)),
        }
    }

    pub(super) fn contents(&self, path: &str) -> Option<&'static str> {
        self.files
            .iter()
            .find(|(known, _)| *known == path)
            .map(|(_, text)| *text)
    }

    pub(super) fn earlier_file(&self, path: &str, digest: &str) -> Option<&EarlierFile> {
        self.history
            .iter()
            .find(|file| file.path == path && file.digest == digest)
    }

    /// The number of behaviour changes that are listed under a version.
    pub(super) fn change_count(&self, version: SdkVersion) -> usize {
        self.changes
            .iter()
            .filter(|change| change.version == version)
            .count()
    }

    /// The lock file of a project that has this SDK.
    pub(super) fn lock_file(&self) -> LockFile {
        let files = self
            .files
            .iter()
            .map(|(path, text)| ((*path).to_owned(), digest(text.as_bytes())));
        LockFile {
            version: self.version,
            change_count: self.change_count(self.version),
            unfinished: None,
            files: files.collect(),
        }
    }
}

/// Returns the directory of a language's SDK in `guest-sdk`.
pub(super) fn sdk_name(language: &str) -> &str {
    match language {
        "typescript" => "javascript",
        other => other,
    }
}

fn history(sdk: &str) -> Vec<EarlierFile> {
    let parse = |line: &'static str| {
        let mut words = line.split(' ');
        Some(EarlierFile {
            path: words.next()?,
            digest: words.next()?,
            version: SdkVersion::parse(words.next()?)?,
        })
    };
    let lines = HISTORY
        .lines()
        .filter_map(|line| line.strip_prefix(sdk)?.strip_prefix(' '));
    lines
        .map(|line| parse(line).expect("invariant: history.txt is generated"))
        .collect()
}
