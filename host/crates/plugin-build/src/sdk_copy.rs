//! The copy of an SDK in a project: whether the copy is outdated or edited, and how to update it.

mod apply;
mod changes;
mod error;
mod files;
mod lock_file;
mod plan;
mod release;
mod sources;
#[cfg(test)]
mod tests;
mod version;

pub use apply::UpdateOptions;
pub use changes::BehaviourChange;
pub use error::SdkError;
pub use plan::{FileAction, FileUpdate, SdkUpdate};
pub use version::SdkVersion;

use crate::project::write;
use crate::{BuildError, Project};
use lock_file::LOCK_FILE;
use release::Release;

impl Project {
    /// Compares the project's copy of the SDK with the SDK in this program. Writes nothing.
    ///
    /// # Errors
    /// A file of the copy cannot be read, or the lock file is invalid.
    pub fn plan_sdk_update(&self) -> Result<SdkUpdate, SdkError> {
        SdkUpdate::plan(&self.folder, Release::current(self.language))
    }

    /// Writes the lock file of a new project.
    pub(crate) fn record_sdk(&self) -> Result<(), BuildError> {
        let lock = Release::current(self.language).lock_file();
        write(&self.folder.join(LOCK_FILE), lock.to_string())
    }

    /// Fails if a source declares `checks_first`, although the project's SDK no longer has it. Most compilers would
    /// report that without the repair.
    pub(crate) fn check_sources(&self) -> Result<(), BuildError> {
        // `sdk_warning` reports a project that cannot be compared.
        let update = self.plan_sdk_update().ok();
        let update = update.filter(|update| update.has_version5);
        let paths = update.iter().flat_map(SdkUpdate::edited_sources);
        match Vec::from_iter(paths.map(str::to_owned)) {
            paths if paths.is_empty() => Ok(()),
            paths => Err(BuildError::ChecksFirst(paths)),
        }
    }

    /// Returns a warning unless the copy is current, or the project has no copy.
    pub(crate) fn sdk_warning(&self) -> Result<Option<String>, SdkError> {
        match self.plan_sdk_update() {
            Ok(update) => update.build_warning(),
            // Only warn, because the compiler does not need the lock file, and reports unreadable sources itself.
            Err(error) => Ok(Some(format!("cannot check the project's SDK: {error}"))),
        }
    }
}
