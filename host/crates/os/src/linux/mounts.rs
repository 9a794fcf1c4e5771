//! Recognises the temporary directories that systemd and container engines give to a service.

use std::fs;
use std::path::Path;

const TEMPORARY_DIRECTORIES: [&str; 2] = ["/tmp", "/var/tmp"];

/// Parts of the source paths of a `PrivateTmp=` directory and of an `emptyDir` volume.
const PRIVATE_SOURCES: [&str; 2] = ["/systemd-private-", "/kubernetes.io~empty-dir/"];

/// Shared memory, which systemd clears when its owner logs out, and which is private in a container.
const SHARED_MEMORY: &str = "/dev/shm";

/// The paths that Docker, Podman and Kubernetes create in a container.
const CONTAINER_MARKERS: [&str; 3] = [
    "/.dockerenv",
    "/run/.containerenv",
    "/var/run/secrets/kubernetes.io",
];

/// Returns whether `path` is in shared memory, or in a temporary directory that is deleted with this service. The path
/// need not exist.
pub fn is_ephemeral(path: &Path) -> bool {
    let mounts = fs::read("/proc/self/mountinfo").unwrap_or_default();
    let existing = path.ancestors().find_map(|path| path.canonicalize().ok());
    // A container's tmpfs is deleted when the container stops.
    let has_marker = CONTAINER_MARKERS
        .iter()
        .any(|marker| Path::new(marker).exists());
    let is_container = std::process::id() == 1 || has_marker;
    existing.is_some_and(|path| is_private(&String::from_utf8_lossy(&mounts), &path, is_container))
}

fn is_private(mountinfo: &str, path: &Path, is_container: bool) -> bool {
    let mounts = mountinfo.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(3);
        let (source, point) = (fields.next()?, fields.next()?.replace(r"\040", " "));
        Some((source, point, line.contains(" - tmpfs ")))
    });
    // Of several mounts at one point, the last is visible.
    let innermost = mounts
        .filter(|(_, point, _)| path.starts_with(point))
        .max_by_key(|(_, point, _)| point.len());
    innermost.is_some_and(|(source, point, is_tmpfs)| {
        let has_private_source = PRIVATE_SOURCES.iter().any(|part| source.contains(part));
        let is_private_tmp = TEMPORARY_DIRECTORIES.contains(&point.as_str())
            && (has_private_source || is_container && is_tmpfs);
        is_private_tmp || point == SHARED_MEMORY && is_tmpfs
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_visible_mount_decides() {
        let mounts = r"1 0 8:1 / / ro - ext4 /dev/sda1 rw
2 1 0:9 / /tmp rw - tmpfs tmpfs rw
3 2 8:1 /var/lib/kubelet/pods/1/volumes/kubernetes.io~empty-dir/tmp /tmp rw - ext4 /dev/sda1 rw
4 1 8:1 /var/tmp/systemd-private-1-coracle.service-a/tmp /var/tmp rw - ext4 /dev/sda1 rw
5 4 8:2 / /var/tmp/other\040disk rw - ext4 /dev/sda2 rw";
        for (path, expected) in [
            ("/tmp", true),
            ("/var/tmp/backups", true),
            ("/var/tmp/other disk/backups", false),
            ("/tmpfiles", false),
            ("/srv/backups", false),
        ] {
            let found = is_private(mounts, Path::new(path), false);
            assert_eq!(found, expected, "{path}");
        }
    }

    #[test]
    fn shared_memory_is_always_temporary() {
        let mounts = "1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 0:9 / /dev/shm rw,nosuid - tmpfs tmpfs rw";
        assert!(is_private(mounts, Path::new("/dev/shm/backups"), false));
    }

    #[test]
    fn a_tmpfs_is_private_only_in_a_container() {
        let mounts = "1 0 0:8 / / ro - overlay overlay rw
2 1 0:9 / /tmp rw,nosuid - tmpfs tmpfs rw
3 1 8:1 /srv/backups /var/tmp rw - ext4 /dev/sda1 rw";
        assert!(is_private(mounts, Path::new("/tmp/backups"), true));
        assert!(!is_private(mounts, Path::new("/tmp/backups"), false));
        assert!(!is_private(mounts, Path::new("/var/tmp/backups"), true));
    }
}
