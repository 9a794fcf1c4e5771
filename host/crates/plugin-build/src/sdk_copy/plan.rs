//! Compares a project's copy of the SDK with this program's SDK, and decides what an update must do.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::files::{self, GoImport, digest};
use super::lock_file::LockFile;
use super::release::Release;
use super::sources::Sources;
use super::{BehaviourChange, SdkError, SdkVersion};

/// The interface that every SDK imports from 0.5 on.
const VERSION5: &str = "version5";

/// What an update does with a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileAction {
    /// The file is missing.
    Add,
    /// The SDK has another revision of the file.
    Replace,
    /// The SDK no longer has the file.
    Remove,
    /// The author edited the file, and the SDK's revision has not changed since.
    Keep,
}

/// A file that differs between the project and this program's SDK.
#[derive(Debug)]
#[non_exhaustive]
pub struct FileUpdate {
    /// The path in the project.
    pub path: String,
    /// What the update does.
    pub action: FileAction,
    /// Where the file is saved first, if the action would otherwise lose local edits.
    pub backup: Option<String>,
}

/// The steps that bring a project's copy of the SDK to this program's version.
#[derive(Debug)]
pub struct SdkUpdate {
    pub(super) folder: PathBuf,
    pub(super) release: Release,
    pub(super) lock: Option<LockFile>,
    pub(super) go_import: GoImport,
    /// The digests of the project's files that have the path of a current or earlier SDK file.
    found: BTreeMap<String, String>,
    files: Vec<FileUpdate>,
    /// Whether the copy has the rules of 0.5 for refusals and timers.
    pub(super) has_version5: bool,
    pub(super) sources: Sources,
}

impl SdkUpdate {
    pub(super) fn plan(folder: &Path, release: Release) -> Result<Self, SdkError> {
        let mut update = Self {
            folder: folder.to_owned(),
            release,
            lock: LockFile::read(folder)?,
            go_import: GoImport::of(folder)?,
            found: BTreeMap::new(),
            files: Vec::new(),
            has_version5: false,
            sources: Sources::default(),
        };
        let known_paths = update.known_paths();
        update.sources = Sources::read(folder, update.release.sdk, |path| {
            known_paths.contains(path)
        })?;
        for path in known_paths {
            if let Some(contents) = files::read(&folder.join(&path))? {
                update.has_version5 |= String::from_utf8_lossy(&contents).contains(VERSION5);
                update
                    .found
                    .insert(path.clone(), update.go_import.digest(&contents));
            }
            update.files.extend(update.plan_file(path));
        }
        Ok(update)
    }

    fn known_paths(&self) -> BTreeSet<String> {
        let current = self.release.files.iter().map(|(path, _)| *path);
        let earlier = self.release.history.iter().map(|file| file.path);
        let locked = self
            .lock
            .iter()
            .flat_map(|lock| &lock.files)
            .map(|(path, _)| path.as_str());
        current
            .chain(earlier)
            .chain(locked)
            .map(str::to_owned)
            .collect()
    }

    fn plan_file(&self, path: String) -> Option<FileUpdate> {
        let (found, wanted) = (self.found.get(&path), self.wanted_digest(&path));
        if found == wanted.as_ref() {
            return None;
        }
        let locked = self.locked_digests(&path);
        let edited = found.filter(|found| {
            !locked.contains(&found.as_str()) && self.release.earlier_file(&path, found).is_none()
        });
        let action = match (found, wanted) {
            (None, _) => FileAction::Add,
            // The author has reused a name that only an earlier SDK had.
            (_, None) if edited.is_some() && self.lock.is_some() && locked.is_empty() => {
                return None;
            }
            (_, None) => FileAction::Remove,
            _ if edited.is_some() && self.is_locked_at_current(&path) => FileAction::Keep,
            _ => FileAction::Replace,
        };
        // The digest in the name keeps a later update from overwriting the backup of other edits.
        let backup = edited
            .filter(|_| action != FileAction::Keep)
            .map(|digest| format!("{path}.{digest:.8}.orig"));
        Some(FileUpdate {
            path,
            action,
            backup,
        })
    }

    fn wanted_digest(&self, path: &str) -> Option<String> {
        self.release
            .contents(path)
            .map(|text| digest(text.as_bytes()))
    }

    fn locked_digests(&self, path: &str) -> Vec<&str> {
        self.lock
            .as_ref()
            .map(|lock| lock.digests(path))
            .unwrap_or_default()
    }

    /// Whether the project already received this program's revision of the file.
    fn is_locked_at_current(&self, path: &str) -> bool {
        self.wanted_digest(path)
            .is_some_and(|wanted| self.locked_digests(path) == [wanted])
    }

    /// The files that differ from this program's SDK, ordered by path.
    pub fn files(&self) -> &[FileUpdate] {
        &self.files
    }

    /// The author's sources from which the update deletes `checks_first`, ordered by path.
    pub fn edited_sources(&self) -> impl Iterator<Item = &str> {
        let all = self.sources.without_checks_first.iter();
        all.map(|(path, _)| path.as_str())
    }

    /// The lines that may set timers, if the sources were written for an SDK in which that replaced an equal timer.
    pub(super) fn unreviewed_timers(&self) -> &[String] {
        // `checks_first` reveals an old source that was copied into a new project.
        match self.has_version5 && self.edited_sources().next().is_none() {
            true => &[],
            false => &self.sources.timer_calls,
        }
    }

    /// The version of this program's SDK.
    pub fn new_version(&self) -> SdkVersion {
        self.release.version
    }

    /// The version of the copy, if known. A copy from between two releases counts as the earlier release unless it has
    /// a lock file.
    pub fn old_version(&self) -> Option<SdkVersion> {
        if self.unfinished().is_some() {
            return None;
        }
        let unlocked = self
            .found
            .iter()
            .filter(|(path, digest)| !self.locked_digests(path).contains(&digest.as_str()));
        let earlier = unlocked.filter_map(|(path, digest)| self.release.earlier_file(path, digest));
        earlier
            .map(|file| file.version)
            .chain(self.lock.as_ref().map(|lock| lock.version))
            .min()
    }

    /// The behaviour changes that the copy may lack, newest first.
    pub fn changes(&self) -> Vec<&BehaviourChange> {
        if !self.is_outdated() {
            return Vec::new();
        }
        // A development build has only some of the changes of its version.
        let incomplete = self
            .lock
            .as_ref()
            .filter(|lock| lock.change_count < self.release.change_count(lock.version));
        let old_version = self.old_version();
        let is_new = |version| match self.unfinished() {
            Some(oldest) => version >= oldest,
            None => {
                Some(version) > old_version
                    || incomplete.is_some_and(|lock| lock.version == version)
            }
        };
        self.release
            .changes
            .iter()
            .filter(|change| is_new(change.version))
            .collect()
    }

    /// Whether this program's SDK has revisions that the project never received.
    pub fn is_outdated(&self) -> bool {
        let is_outdated = |file: &FileUpdate| match file.action {
            FileAction::Add => !self.is_locked_at_current(&file.path),
            FileAction::Replace | FileAction::Remove => true,
            FileAction::Keep => false,
        };
        self.unfinished().is_some() || self.files.iter().any(is_outdated)
    }

    fn unfinished(&self) -> Option<SdkVersion> {
        self.lock.as_ref()?.unfinished
    }

    /// Returns whether the project has any SDK file. `build.js` does not count, because it may be the author's own.
    pub(super) fn has_copy(&self) -> bool {
        self.found.keys().any(|path| path != "build.js")
    }

    pub(super) fn check_not_newer(&self) -> Result<(), SdkError> {
        let program = self.release.version;
        match &self.lock {
            Some(lock)
                if (lock.version, lock.change_count)
                    > (program, self.release.change_count(program)) =>
            {
                Err(SdkError::Newer {
                    copy: lock.version,
                    program,
                })
            }
            _ => Ok(()),
        }
    }

    pub(super) fn build_warning(&self) -> Result<Option<String>, SdkError> {
        if self.unfinished().is_some() {
            return Err(SdkError::Interrupted);
        }
        if !self.has_copy() || !self.is_outdated() {
            return Ok(None);
        }
        if let Err(newer) = self.check_not_newer() {
            return Ok(Some(newer.to_string()));
        }
        let current = self.new_version();
        let problem = match self.old_version() {
            Some(old) if old < current => {
                format!("is outdated: the project has {old}, and this program has {current}")
            }
            _ => format!("differs from the SDK of this program ({current})"),
        };
        Ok(Some(format!(
            "the project's SDK {problem}. Run `coracle sdk update --dry-run` to list the changes, and \
             `coracle sdk update` to apply them."
        )))
    }
}
