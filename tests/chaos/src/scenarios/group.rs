//! Control groups (cgroup v1) that limit a node's resources.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::failure::Failure;

/// Time for the kernel to let go of processes that have ended.
const LETS_GO_WITHIN: Duration = Duration::from_secs(1);

/// The file of the processes in a group.
const PROCESSES: &str = "cgroup.procs";

/// A control group that is removed when dropped.
#[derive(Debug)]
pub(super) struct Group {
    path: PathBuf,
}

impl Group {
    /// Creates an empty group under a controller.
    ///
    /// # Errors
    /// `Skipped` if the group cannot be created.
    pub(super) fn make(controller: &str) -> Result<Self, Failure> {
        // The name must be unique outside the namespace too, because runs may be concurrent.
        let name = format!(
            "coracle-chaos-{}",
            coracle_client::random_key().unwrap_or_default()
        );
        let path = Path::new(controller).join(name);
        std::fs::create_dir(&path)
            .map_err(|error| Failure::Skipped(format!("no group of processes: {error}")))?;
        Ok(Self { path })
    }

    /// Sets a limit.
    ///
    /// # Errors
    /// `Skipped` if the kernel refuses it.
    pub(super) fn limit(&self, name: &str, value: &str) -> Result<(), Failure> {
        std::fs::write(self.path.join(name), value)
            .map_err(|error| Failure::Skipped(format!("{name} is refused here: {error}")))
    }

    /// Moves a process and all its threads into the group.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub(super) fn take(&self, process: u32) -> Result<(), Failure> {
        std::fs::write(self.processes(), process.to_string())
            .map_err(|error| Failure::harness("move a process into a group", error))
    }

    /// Reads a control file of the group.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub(super) fn read(&self, name: &str) -> Result<String, Failure> {
        std::fs::read_to_string(self.path.join(name))
            .map_err(|error| Failure::harness(format!("read {name}"), error))
    }

    /// Reads the counter `name` from a control file.
    ///
    /// # Errors
    /// If the counter is missing.
    pub(super) fn count(&self, file: &str, name: &str) -> Result<u64, Failure> {
        let told = self.read(file)?;
        let mut lines = told.lines();
        let count = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let count = count.and_then(|count| count.parse().ok());
        count.ok_or_else(|| Failure::harness(format!("read {name} in {file}"), &told))
    }

    /// Returns the path of the group's process list.
    pub(super) fn processes(&self) -> PathBuf {
        self.path.join(PROCESSES)
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let until = Instant::now() + LETS_GO_WITHIN;
        // Only an empty group can be removed, so move the remaining processes out.
        while std::fs::remove_dir(&self.path).is_err() && Instant::now() < until {
            let inside = std::fs::read_to_string(self.processes()).unwrap_or_default();
            let outside = self.path.with_file_name(PROCESSES);
            for process in inside.lines() {
                // It may have ended.
                let _moved = std::fs::write(&outside, process);
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}
