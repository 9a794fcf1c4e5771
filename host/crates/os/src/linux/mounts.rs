//! Recognises the temporary directories that systemd and Kubernetes give to a service.

use std::fs;
use std::path::Path;

const TEMPORARY_DIRECTORIES: [&str; 2] = ["/tmp", "/var/tmp"];

/// Parts of the source paths of a `PrivateTmp=` directory and of an `emptyDir` volume.
const PRIVATE_SOURCES: [&str; 2] = ["/systemd-private-", "/kubernetes.io~empty-dir/"];

/// Returns whether `path` is in a temporary directory that is deleted with this service. The path need not exist.
pub fn is_in_private_tmp(path: &Path) -> bool {
    let mounts = fs::read("/proc/self/mountinfo").unwrap_or_default();
    let existing = path.ancestors().find_map(|path| path.canonicalize().ok());
    existing.is_some_and(|path| is_private(&String::from_utf8_lossy(&mounts), &path))
}

fn is_private(mountinfo: &str, path: &Path) -> bool {
    let mounts = mountinfo.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(3);
        Some((fields.next()?, fields.next()?.replace(r"\040", " ")))
    });
    // Of several mounts at one point, the last is visible.
    let innermost = mounts
        .filter(|(_, point)| path.starts_with(point))
        .max_by_key(|(_, point)| point.len());
    innermost.is_some_and(|(source, point)| {
        TEMPORARY_DIRECTORIES.contains(&point.as_str())
            && PRIVATE_SOURCES.iter().any(|part| source.contains(part))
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
            assert_eq!(is_private(mounts, Path::new(path)), expected, "{path}");
        }
    }
}
