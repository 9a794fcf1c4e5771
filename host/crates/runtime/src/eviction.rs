//! Evicts the least recently used files of a cache. A file's modification time records its last use.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The idle time after which a file is evicted even if there is space, since its tenant or engine may be gone.
pub(crate) const MAX_IDLE: Duration = Duration::from_hours(30 * 24);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Capacity {
    pub(crate) bytes: u64,
    pub(crate) files: usize,
    /// How long an unused file stays.
    pub(crate) idle: Duration,
}

/// Notes that a file was used.
pub(crate) fn touch(file: &File) {
    // Ignore a failure, which only causes an earlier eviction.
    let _ = file.set_modified(SystemTime::now());
}

/// Evicts cached files to fit `capacity`, and returns the rest, most recently used first.
pub(crate) fn trim(
    folder: &Path,
    is_cached: impl Fn(&str) -> bool,
    capacity: Capacity,
) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut files: Vec<_> = entries
        .filter(|entry| entry.file_name().to_str().is_some_and(&is_cached))
        .filter_map(|entry| {
            let about = entry.metadata().ok().filter(fs::Metadata::is_file)?;
            Some((about.modified().ok()?, about.len(), entry.path()))
        })
        .collect();
    files.sort_unstable();
    let (mut kept, mut remaining_bytes) = (Vec::new(), capacity.bytes);
    for (last_used, bytes, path) in files.into_iter().rev() {
        let is_idle = last_used.elapsed().is_ok_and(|idle| idle > capacity.idle);
        if is_idle || bytes > remaining_bytes || kept.len() == capacity.files {
            // Another process may have removed the file. Other failures are retried next time.
            let _ = fs::remove_file(path);
        } else {
            remaining_bytes -= bytes;
            kept.push(path);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_not_used_for_longest_goes_and_other_files_stay() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name| folder.path().join(name);
        for (name, days) in [("a", 1), ("b", 2), ("c", 3), ("d", 31), ("notes", 99)] {
            let file = File::create(path(name)).unwrap();
            file.set_len(10).unwrap();
            let used = SystemTime::now() - Duration::from_hours(24 * days);
            file.set_modified(used).unwrap();
        }
        touch(&File::open(path("c")).unwrap());
        let left = |bytes, files| {
            trim(
                folder.path(),
                |name| name != "notes",
                Capacity {
                    bytes,
                    files,
                    idle: MAX_IDLE,
                },
            )
        };

        assert_eq!(left(99, 9), ["c", "a", "b"].map(path));
        assert_eq!(left(29, 9), ["c", "a"].map(path));
        assert_eq!(left(99, 1), ["c"].map(path));
        assert_eq!(left(99, 9), ["c"].map(path));
        assert!(path("notes").exists());
    }
}
