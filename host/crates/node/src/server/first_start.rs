//! The marker file that allows a node's first start with an empty data directory.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::bail;
use tracing::warn;

use crate::config::Config;

/// The marker file next to the configuration of an initialized node that has never started. Without it, an empty data
/// directory means that the node has lost its state, and starting under its old id could make it vote twice in a term.
pub const FIRST_START: &str = "first-start";

/// The marker files found for a node.
#[derive(Debug)]
pub(super) struct FirstStart(Vec<PathBuf>);

impl FirstStart {
    /// Looks for markers next to the configuration, next to the data directory (as in earlier releases), and inside the
    /// data directory (for read-only configurations).
    pub(super) fn find(config: &Config) -> Self {
        let data = config.data_dir.as_path();
        let folders = [config.path.parent(), data.parent(), Some(data)];
        let files = folders
            .into_iter()
            .flatten()
            .map(|directory| directory.join(FIRST_START));
        Self(files.filter(|file| file.exists()).collect())
    }

    pub(super) fn is_present(&self) -> bool {
        !self.0.is_empty()
    }

    /// Durably removes the markers once the log exists. An undeletable marker would allow any number of empty starts,
    /// so this fails if no marker can be removed, unless the node `has_taken_part` in the cluster.
    pub(super) fn consume(self, has_taken_part: bool) -> anyhow::Result<()> {
        let (mut removed, mut removal_error) = (false, None);
        for file in self.0 {
            match remove(&file) {
                Ok(()) => removed = true,
                // The same file was found under two paths.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    removal_error = Some(format!("cannot remove {}: {error}", file.display()))
                }
            }
        }
        match removal_error {
            None => {}
            Some(removal_error) if removed || has_taken_part => {
                warn!("{removal_error}; delete the file manually")
            }
            Some(removal_error) => bail!(
                "{removal_error}. If this node has never run, move that file into its data directory. If the node \
                 has run before, its data is lost, and it must not rejoin with the same id"
            ),
        }
        Ok(())
    }
}

fn remove(file: &Path) -> io::Result<()> {
    fs::remove_file(file)?;
    let folder = file
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_that_cannot_be_removed_lets_no_node_begin() {
        let home = tempfile::tempdir().unwrap();
        let (stuck, other) = (home.path().join("stuck"), home.path().join(FIRST_START));
        fs::create_dir(&stuck).unwrap();
        fs::write(&other, "").unwrap();

        assert!(FirstStart(vec![stuck.clone()]).consume(false).is_err());
        FirstStart(vec![stuck.clone()]).consume(true).unwrap();
        FirstStart(vec![stuck, other.clone()])
            .consume(false)
            .unwrap();
        assert!(!other.exists());
    }
}
