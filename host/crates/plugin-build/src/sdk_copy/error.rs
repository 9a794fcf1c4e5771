//! Errors from checking or updating a project's copy of the SDK.

use std::path::PathBuf;

use super::SdkVersion;
use crate::BuildError;

/// An error from checking or updating a project's copy of the SDK.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SdkError {
    /// The update would replace or remove these files, which have local edits.
    #[error(
        "nothing was updated, because these SDK files have local edits:\n  {}\n\
         Run `coracle sdk update --force` to update them and keep each edited version in a .orig file.",
        .0.join("\n  ")
    )]
    Edited(Vec<String>),
    /// These lines of the author's sources may set timers, and may rely on the rule before 0.5.
    #[error(
        "nothing was updated, because setting a timer no longer replaces a pending timer with the same method and \
         arguments. Both timers now fire. Review these lines:\n  {}\n\
         Where a call reschedules a timer, as when a lease is renewed or a periodic job continues, cancel that timer \
         before the call. Timers that `on_start` or `on_members` sets need no change. Then run \
         `coracle sdk update --timers-reviewed`.",
        .0.join("\n  ")
    )]
    Timers(Vec<String>),
    /// A later release or build of Coracle wrote the copy.
    #[error(
        "the project's SDK ({copy}) comes from a later build of Coracle than this program ({program}). Install a newer \
         Coracle, or run `coracle sdk update --allow-downgrade`."
    )]
    Newer {
        /// The version in the project.
        copy: SdkVersion,
        /// The version in this program.
        program: SdkVersion,
    },
    /// The project gets its SDK from elsewhere, or uses none.
    #[error("{} contains no copy of the SDK. Run `coracle sdk update --force` to add a copy.", .0.display())]
    NoCopy(PathBuf),
    /// An update started and did not finish.
    #[error(
        "an update of the project's SDK has not finished. Run `coracle sdk update` to complete the update."
    )]
    Interrupted,
    /// Another process is updating the same project.
    #[error("another process is updating the SDK in {}. Try again when that process has finished.", .0.display())]
    Busy(PathBuf),
    /// The update would change files that other projects may share.
    #[error(
        "nothing was updated, because {} is a symbolic link. Update the project that contains the link's target first, \
         or replace the link with a copy.",
        .0.display()
    )]
    SymbolicLink(PathBuf),
    /// A directory or a special file has the name of an SDK file.
    #[error("{} is not a regular file, but the SDK needs that name. Rename or remove it.", .0.display())]
    NotAFile(PathBuf),
    /// The lock file cannot be parsed.
    #[error(
        "{} is invalid: {problem}. Restore the file from version control, or delete it and run `coracle sdk update`.",
        path.display()
    )]
    InvalidLockFile {
        /// The lock file.
        path: PathBuf,
        /// What is wrong, and in which line.
        problem: String,
    },
    /// A file cannot be read or written.
    #[error(transparent)]
    File(#[from] BuildError),
}
