//! Reads the process's resource usage from `/proc`.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use super::field;
use crate::Usage;

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

pub fn usage() -> Usage {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let number = |name| field(&status, name).unwrap_or(0);
    let files = fs::read_dir("/proc/self/fd").into_iter().flatten();
    let files: Vec<_> = files.flatten().collect();
    // RSS counts only the mapped pages of memory-backed files, once per mapping, so count those files separately.
    let own = number("VmRSS:").saturating_sub(number("RssShmem:")) * 1024;
    Usage {
        memory_bytes: own + memory_file_bytes(&files),
        threads: number("Threads:"),
        open_files: files.len() as u64,
    }
}

/// Returns the bytes allocated to open memory-backed files. One such file holds the images of fsms.
fn memory_file_bytes(files: &[fs::DirEntry]) -> u64 {
    let is_one = |path: &PathBuf| {
        fs::read_link(path).is_ok_and(|to| to.as_os_str().as_bytes().starts_with(b"/memfd:"))
    };
    let files = files.iter().map(fs::DirEntry::path).filter(is_one);
    let files = files.filter_map(|path| fs::metadata(path).ok());
    let blocks: BTreeMap<_, _> = files
        .map(|metadata| (metadata.ino(), metadata.blocks()))
        .collect();
    blocks.values().sum::<u64>() * BLOCK_BYTES
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use rustix::fs::{MemfdFlags, memfd_create};

    use super::*;

    #[test]
    fn a_file_in_memory_counts_once_though_nothing_of_it_is_mapped() {
        let mut file = fs::File::from(memfd_create("images", MemfdFlags::CLOEXEC).unwrap());
        file.write_all(&vec![1; 2 << 20]).unwrap();
        file.set_len(1 << 40).unwrap();
        let twin = file.try_clone().unwrap();
        let numbers = [&file, &twin].map(|file| std::os::fd::AsRawFd::as_raw_fd(file).to_string());
        let open = fs::read_dir("/proc/self/fd").unwrap().flatten();
        let open: Vec<_> = open
            .filter(|entry| numbers.iter().any(|number| entry.file_name() == **number))
            .collect();
        assert_eq!((open.len(), memory_file_bytes(&open)), (2, 2 << 20));
    }
}
