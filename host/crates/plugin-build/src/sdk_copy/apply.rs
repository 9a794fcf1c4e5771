//! Applies an update so that an interruption at any point loses nothing, and a second run completes the update.
//!
//! The first step marks the lock file as unfinished, which stops builds. Every later step replaces or removes one whole
//! file. The last step writes the final lock file.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::path::Path;

use super::files::DIGEST_DIGITS;
use super::lock_file::{LOCK_FILE, LockFile};
use super::{FileAction, FileUpdate, SdkError, SdkUpdate};
use crate::BuildError;

/// The name is fixed so that the next update removes what an interrupted update left behind.
const TEMPORARY_FILE: &str = ".coracle-sdk.tmp";

/// What an update is allowed to do.
#[derive(Debug, Clone, Copy, Default)]
pub struct UpdateOptions {
    /// Replace or remove edited files after saving them, and add a copy to a project that has none.
    pub force: bool,
    /// Replace a newer SDK.
    pub allow_downgrade: bool,
    /// The author has checked that the sources do not rely on a timer replacing an equal one.
    pub timers_reviewed: bool,
}

/// An atomic change to the project's directory.
#[derive(Debug)]
pub(super) enum Step<'a> {
    Write { path: &'a str, text: String },
    Rename { from: &'a str, to: &'a str },
    Remove { path: &'a str },
}

impl SdkUpdate {
    /// Checks that the options allow the update.
    ///
    /// # Errors
    /// Fails if the copy is behind a symbolic link, or is newer, missing or edited without the corresponding option,
    /// or if the author has yet to review the calls that set timers.
    pub fn check(&self, options: UpdateOptions) -> Result<(), SdkError> {
        if !options.allow_downgrade {
            self.check_not_newer()?;
        }
        if !options.force && !self.has_copy() && self.lock.is_none() {
            return Err(SdkError::NoCopy(self.folder.clone()));
        }
        let sdk_files = self.changed_files().map(|file| file.path.as_str());
        for path in sdk_files.chain(self.edited_sources()) {
            let mut ancestors = Path::new(path)
                .ancestors()
                .map(|path| self.folder.join(path));
            if let Some(link) = ancestors.find(|path| path.is_symlink()) {
                return Err(SdkError::SymbolicLink(link));
            }
        }
        let edited: Vec<_> = self.conflicts().map(|file| file.path.clone()).collect();
        if !options.force && !edited.is_empty() {
            return Err(SdkError::Edited(edited));
        }
        if !options.timers_reviewed && !self.unreviewed_timers().is_empty() {
            return Err(SdkError::Timers(self.unreviewed_timers().to_vec()));
        }
        Ok(())
    }

    /// Updates the project's files.
    ///
    /// # Errors
    /// Fails if [`Self::check`] fails, another update is running, or a file cannot be written.
    pub fn apply(&self, options: UpdateOptions) -> Result<(), SdkError> {
        self.check(options)?;
        let folder = File::open(&self.folder).map_err(BuildError::file("open", &self.folder))?;
        // Some network file systems cannot lock a directory, which is no reason to refuse the update.
        let is_busy = matches!(folder.try_lock(), Err(TryLockError::WouldBlock));
        if is_busy || LockFile::read(&self.folder)? != self.lock {
            return Err(SdkError::Busy(self.folder.clone()));
        }
        Ok(self
            .steps()
            .iter()
            .try_for_each(|step| step.run(&self.folder))?)
    }

    fn changed_files(&self) -> impl Iterator<Item = &FileUpdate> {
        self.files()
            .iter()
            .filter(|file| file.action != FileAction::Keep)
    }

    fn conflicts(&self) -> impl Iterator<Item = &FileUpdate> {
        self.files().iter().filter(|file| file.backup.is_some())
    }

    pub(super) fn steps(&self) -> Vec<Step<'_>> {
        let write_lock = |lock: LockFile| Step::Write {
            path: LOCK_FILE,
            text: lock.to_string(),
        };
        let sources = self.sources.without_checks_first.iter();
        let mut steps = Vec::from_iter(sources.map(|(path, text)| Step::Write {
            path,
            text: text.clone(),
        }));
        for FileUpdate { path, backup, .. } in self.changed_files() {
            if let Some(backup) = backup {
                steps.push(Step::Rename {
                    from: path,
                    to: backup,
                });
            }
            match self.release.contents(path) {
                Some(text) => steps.push(Step::Write {
                    path,
                    text: self.go_import.adapt(text),
                }),
                None if backup.is_none() => steps.push(Step::Remove { path }),
                None => {}
            }
        }
        if !steps.is_empty() {
            steps.insert(0, write_lock(self.unfinished_lock_file()));
        }
        let finished = self.release.lock_file();
        if !steps.is_empty() || self.lock.as_ref() != Some(&finished) {
            steps.push(write_lock(finished));
        }
        steps
    }

    fn unfinished_lock_file(&self) -> LockFile {
        let mut lock = self.release.lock_file();
        let oldest = self.changes().iter().map(|change| change.version).min();
        lock.unfinished = Some(oldest.unwrap_or(lock.version));
        lock.files
            .extend(self.lock.iter().flat_map(|old| old.files.iter().cloned()));
        // The revision that an edit is based on may be unknown. Without a placeholder for that revision, the next run
        // would take the file for an edit of the new revision, and keep it.
        lock.files.extend(
            self.conflicts()
                .map(|file| (file.path.clone(), "0".repeat(DIGEST_DIGITS))),
        );
        lock
    }
}

impl Step<'_> {
    pub(super) fn run(&self, folder: &Path) -> Result<(), BuildError> {
        let (action, path, result) = match self {
            Self::Write { path, text } => {
                ("write", path, replace(folder, &folder.join(path), text))
            }
            Self::Rename { from, to } => (
                "rename",
                from,
                fs::rename(folder.join(from), folder.join(to)),
            ),
            Self::Remove { path } => ("remove", path, fs::remove_file(folder.join(path))),
        };
        // Syncing the directories keeps the steps in order after a power failure.
        let mut parents = Path::new(path).ancestors().skip(1);
        let sync = |()| parents.try_for_each(|parent| File::open(folder.join(parent))?.sync_all());
        result
            .and_then(sync)
            .map_err(BuildError::file(action, &folder.join(path)))
    }
}

fn replace(folder: &Path, path: &Path, text: &str) -> io::Result<()> {
    fs::create_dir_all(path.parent().unwrap_or(folder))?;
    let temporary = folder.join(TEMPORARY_FILE);
    if temporary.symlink_metadata().is_ok() {
        fs::remove_file(&temporary)?;
    }
    let mut file = File::create_new(&temporary)?;
    if let Ok(replaced) = fs::metadata(path) {
        file.set_permissions(replaced.permissions())?;
    }
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(temporary, path)
}
