//! Builds the projects of `coracle dev` and watches their files for changes.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use tokio::time::{Instant, sleep_until};

use super::super::{Failure, build};

/// The interval between scans of a project's files.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The maximum number of watched files.
const MAX_FILES: usize = 10_000;

/// The directories of build output and dependencies, which are not watched.
const IGNORED_DIRECTORIES: [&str; 4] = ["target", "node_modules", "__pycache__", "zig-out"];

/// The number of files and their latest modification time.
type Stamp = (usize, Option<SystemTime>);

/// A project directory, or a plugin file that another tool builds.
#[derive(Debug)]
pub(super) struct Source {
    path: PathBuf,
    /// The path of the built plugin.
    pub(super) file: PathBuf,
    built: Stamp,
    seen: Stamp,
    next_poll: Instant,
}

impl Source {
    pub(super) async fn open(path: &Path) -> Result<Self, Failure> {
        let stamp = newest(path);
        let mut source = Self {
            path: path.to_owned(),
            file: path.to_owned(),
            built: stamp,
            seen: stamp,
            next_poll: Instant::now(),
        };
        source.build().await?;
        Ok(source)
    }

    pub(super) fn is_at(&self, path: &Path) -> bool {
        fs::canonicalize(path)
            .is_ok_and(|canonical| fs::canonicalize(&self.path).ok() == Some(canonical))
    }

    /// Builds the project on a blocking thread, so that the cluster's tasks keep running.
    pub(super) async fn build(&mut self) -> Result<(), Failure> {
        if self.path.is_file()
            && self
                .path
                .extension()
                .is_some_and(|extension| extension == "wasm")
        {
            return Ok(());
        }
        let folder = self.path.clone();
        let built =
            tokio::task::spawn_blocking(move || build::build(&folder, build::BuildPurpose::Dev));
        let panicked = |_| Failure::other("the build panicked: this is a bug in Coracle");
        self.file = built.await.map_err(panicked)??;
        Ok(())
    }

    /// Waits until the files have changed and then stayed unchanged for one poll interval.
    ///
    /// The next poll time survives cancellation. Otherwise a steady stream of events would postpone polling forever.
    pub(super) async fn change(&mut self) {
        loop {
            sleep_until(self.next_poll).await;
            let before = std::mem::replace(&mut self.seen, newest(&self.path));
            self.next_poll = Instant::now() + POLL_INTERVAL;
            if before == self.seen && self.seen != self.built {
                self.built = self.seen;
                return;
            }
        }
    }
}

fn newest(folder: &Path) -> Stamp {
    if let Some(file) = fs::metadata(folder).ok().filter(fs::Metadata::is_file) {
        return (1, file.modified().ok());
    }
    let (mut count, mut newest) = (0, None);
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        // Skip the compilation cache, which each build modifies and which may be inside the project.
        if folder.ends_with("compiled") && folder.with_extension("key").exists() {
            continue;
        }
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let name = entry.file_name();
            let name = name.to_string_lossy();
            if name.starts_with('.')
                || name.ends_with(".wasm")
                || IGNORED_DIRECTORIES.contains(&&*name)
            {
                continue;
            }
            let Ok(about) = entry.metadata() else {
                continue;
            };
            if about.is_dir() {
                folders.push(entry.path());
                continue;
            }
            newest = newest.max(about.modified().ok());
            count += 1;
            if count == MAX_FILES {
                return (count, newest);
            }
        }
    }
    (count, newest)
}
