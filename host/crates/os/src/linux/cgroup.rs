//! Determines the process's memory limit from physical memory and cgroups.

use std::fs;
use std::path::{Path, PathBuf};

use super::field;

/// The standard cgroup mount points, which are checked regardless of the mount table.
const DEFAULT_MOUNTS: [&str; 2] = ["/sys/fs/cgroup", "/sys/fs/cgroup/memory"];

/// The limit files of cgroup v2 and v1. `memory.high` counts because exceeding it causes severe throttling.
const LIMITS: [&str; 3] = ["memory.max", "memory.high", "memory.limit_in_bytes"];

/// Returns the lowest applicable memory limit in bytes, if any is known.
pub fn memory_limit() -> Option<u64> {
    lowest_limit(&|path| fs::read_to_string(path).unwrap_or_default())
}

/// Computes the lowest limit. `read` must return an empty string for a missing file.
fn lowest_limit(read: &dyn Fn(&Path) -> String) -> Option<u64> {
    let physical =
        field(&read("/proc/meminfo".as_ref()), "MemTotal:").and_then(|kib| kib.checked_mul(1024));
    let limits = folders(read).into_iter().flat_map(|folder| {
        // The value `max` fails to parse, and so means no limit.
        let own = LIMITS.map(|name| read(&folder.join(name)).trim().parse().ok());
        // cgroup v1 also reports the limits of ancestors that are hidden from a container.
        let above = field(
            &read(&folder.join("memory.stat")),
            "hierarchical_memory_limit",
        );
        own.into_iter().chain([above]).flatten()
    });
    limits.chain(physical).min()
}

/// Returns the directories of this process's cgroups and their ancestors.
fn folders(read: &dyn Fn(&Path) -> String) -> Vec<PathBuf> {
    let (table, own) = (
        read("/proc/self/mountinfo".as_ref()),
        read("/proc/self/cgroup".as_ref()),
    );
    let usual = DEFAULT_MOUNTS.map(|point| ("/", point));
    let mut folders = DEFAULT_MOUNTS.map(PathBuf::from).to_vec();
    for (root, point) in table.lines().filter_map(mount).chain(usual) {
        for cgroup in own.lines().filter_map(membership) {
            // A container may have only its own part of the tree mounted.
            let below = Path::new(cgroup)
                .strip_prefix(root)
                .unwrap_or(Path::new(""));
            folders.extend(
                below
                    .ancestors()
                    .map(|ancestor| Path::new(point).join(ancestor)),
            );
        }
    }
    folders
}

/// Parses the root and mount point from a line such as
/// `40 36 0:36 /part /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory`.
fn mount(line: &str) -> Option<(&str, &str)> {
    let (place, kind) = line.split_once(" - ")?;
    let has_memory =
        kind.starts_with("cgroup2 ") || (kind.starts_with("cgroup ") && kind.contains("memory"));
    let mut words = place.split(' ').skip(3);
    words.next().zip(words.next()).filter(|_| has_memory)
}

/// Parses the memory cgroup from a line such as `0::/system.slice/coracle.service` or `4:memory:/docker/1f3a`.
fn membership(line: &str) -> Option<&str> {
    let (controllers, cgroup) = line.split_once(':')?.1.split_once(':')?;
    let has_memory = controllers.is_empty()
        || controllers
            .split(',')
            .any(|controller| controller == "memory");
    has_memory.then_some(cgroup)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(cgroup: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        let proc = [
            ("/proc/meminfo", "MemTotal:   16 kB\nMemFree: 1 kB"),
            ("/proc/self/cgroup", cgroup),
            ("/proc/self/mountinfo", mounts),
        ];
        lowest_limit(&|path| {
            let found = proc
                .iter()
                .chain(files)
                .find(|(name, _)| path == Path::new(name));
            found.map_or("", |(_, text)| text).to_owned()
        })
    }

    #[test]
    fn without_a_cgroup_it_is_that_of_the_machine() {
        assert_eq!(
            limit("0::/", "", &[("/sys/fs/cgroup/memory.max", "max\n")]),
            Some(16384)
        );
        assert!(memory_limit().is_some());
    }

    #[test]
    fn a_service_has_the_least_limit_of_its_ancestors_and_not_that_of_a_neighbour() {
        let files = [
            ("/cg/a.slice/b.service/memory.max", "9000\n"),
            ("/cg/a.slice/memory.max", "7000\n"),
            ("/cg/a.slice/c.service/memory.max", "10\n"),
        ];
        let mounts = "30 24 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw";
        assert_eq!(limit("0::/a.slice/b.service", mounts, &files), Some(7000));
    }

    #[test]
    fn a_container_of_version_1_sees_only_its_own_part_of_the_tree() {
        let cgroup = "5:cpu:/other\n4:memory:/docker/1f3a/inner\n0::/";
        let mounts = "40 36 0:36 /docker/1f3a /m rw - cgroup cgroup rw,memory";
        let own = ("/m/inner/memory.limit_in_bytes", "5000\n");
        assert_eq!(limit(cgroup, mounts, &[own]), Some(5000));
        let above = ("/m/memory.stat", "rss 1\nhierarchical_memory_limit 4000\n");
        assert_eq!(limit(cgroup, mounts, &[own, above]), Some(4000));
    }
}
