//! The file that lets a node begin with an empty data folder, once.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::bail;
use tracing::warn;

use crate::config::Config;

/// Lies beside the configuration of a node that was laid out and never started. Without it an
/// empty data folder means that a node which has voted and acknowledged lost its memory: started
/// anew under its old name it could vote twice in a term.
pub const FIRST_START: &str = "first-start";

/// The files of that name that a node has.
#[derive(Debug)]
pub(super) struct FirstStart(Vec<PathBuf>);

impl FirstStart {
    /// Beside the configuration, where it was laid out; beside the data folder, where earlier releases looked; and in
    /// it, for a node whose configuration is read-only.
    pub(super) fn find(config: &Config) -> Self {
        let data = config.data_dir.as_path();
        let folders = [config.path.parent(), data.parent(), Some(data)];
        let files = folders.into_iter().flatten().map(|it| it.join(FIRST_START));
        Self(files.filter(|file| file.exists()).collect())
    }

    pub(super) fn is_there(&self) -> bool {
        !self.0.is_empty()
    }

    /// Removes them for good, once there is a log. One that cannot be removed would let the node begin anew any number of
    /// times, so it does not count: unless the node `has_taken_part` already, it is refused.
    pub(super) fn use_up(self, has_taken_part: bool) -> anyhow::Result<()> {
        let (mut removed, mut stays) = (false, None);
        for file in self.0 {
            match remove(&file) {
                Ok(()) => removed = true,
                // It was found under two names.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => stays = Some(format!("cannot remove {}: {error}", file.display())),
            }
        }
        match stays {
            None => {}
            Some(stays) if removed || has_taken_part => warn!("{stays}; delete it"),
            Some(stays) => bail!(
                "{stays}. If this node has never run, move that file into its data folder. If it has, its data is \
                 lost, and it must not come back under its id"
            ),
        }
        Ok(())
    }
}

fn remove(file: &Path) -> io::Result<()> {
    fs::remove_file(file)?;
    let folder = file.parent().filter(|it| !it.as_os_str().is_empty());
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

        assert!(FirstStart(vec![stuck.clone()]).use_up(false).is_err());
        FirstStart(vec![stuck.clone()]).use_up(true).unwrap();
        FirstStart(vec![stuck, other.clone()])
            .use_up(false)
            .unwrap();
        assert!(!other.exists());
    }
}
