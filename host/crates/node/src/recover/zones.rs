//! Lowers `raft.commit_zones` if the survivors of a recovery are in too few zones to commit.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use super::error::{RecoverError, io_error};
use super::folder::LockedDir;
use crate::bootstrap::EFFECTIVE_FILE;
use crate::config::Config;
use crate::init::CONFIGURATION;
use crate::server::SettingsFile;

/// Returns the value that the survivors need in order to commit, if any survivor's setting is higher.
pub(super) fn lowered_setting(
    survivors: &[&LockedDir],
    config_files: &[PathBuf],
    progress: &dyn Fn(&str),
) -> Option<u64> {
    let (mut required, mut zones, mut unknown) = (0, BTreeSet::new(), 0);
    for survivor in survivors {
        let configs = configs_of(&survivor.path, config_files);
        let configured = configs.iter().map(|config| config.raft.commit_zones).max();
        // A damaged settings file must not prevent a recovery. The node reports the damage when it starts.
        let overridden = SettingsFile::open(survivor.disk())
            .ok()
            .and_then(|settings| settings.commit_zones());
        required = required.max(overridden.or(configured).unwrap_or(0));
        if configs.is_empty() {
            // Assume a separate zone, so that a rule which the survivors may satisfy is not weakened.
            unknown += 1;
            progress(&format!(
                "warning: no configuration file was found for {}; if the cluster uses raft.commit_zones, name that \
                 file instead of the data directory",
                survivor.path.display()
            ));
        }
        zones.extend(configs.into_iter().find_map(|config| config.zone));
    }
    let available = (zones.len() as u64 + unknown).max(1);
    (required > available).then_some(if available > 1 { available } else { 0 })
}

/// Stores the setting as `coracle config set` does.
pub(super) fn write_setting(survivor: &LockedDir, zones: u64) -> Result<(), RecoverError> {
    SettingsFile::open(survivor.disk())
        .map_err(io::Error::other)
        .and_then(|settings| settings.set_commit_zones(zones))
        .map_err(io_error("cannot write the settings in", &survivor.path))
}

/// Loads the configurations that use `data_dir`, from the given files and from the parent directory. A copy that
/// includes the overrides of `CORACLE_SETTINGS` precedes its original.
fn configs_of(data_dir: &Path, files: &[PathBuf]) -> Vec<Config> {
    let adjacent = data_dir.with_file_name(CONFIGURATION);
    files
        .iter()
        .chain([&adjacent])
        .flat_map(|file| [file.with_file_name(EFFECTIVE_FILE), file.clone()])
        .filter_map(|file| Config::load(&file).ok())
        .filter(|config| config.data_dir.canonicalize().ok() == data_dir.canonicalize().ok())
        .collect()
}
