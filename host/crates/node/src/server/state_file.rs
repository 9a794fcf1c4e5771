//! Small files in the data directory that are read at startup and replaced atomically.

use std::io;
use std::path::Path;

use coracle_driver::Disk;

/// The maximum size of a file that is read.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// An error from loading a file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StateFileError {
    /// An I/O error occurred.
    #[error("cannot read {name} in the data directory: {source}")]
    Read {
        /// The file name.
        name: &'static str,
        /// The underlying error.
        source: io::Error,
    },
    /// The file is larger than any that a node writes.
    #[error(
        "{name} in the data directory has {bytes} bytes, which exceeds the limit of {MAX_FILE_BYTES}"
    )]
    TooLarge {
        /// The file name.
        name: &'static str,
        /// The file's length.
        bytes: u64,
    },
    /// The file's contents are invalid.
    #[error("{name} in the data directory is damaged; correct or remove the file: {reason}")]
    Damaged {
        /// The file name.
        name: &'static str,
        /// A description of the problem.
        reason: String,
    },
}

/// Reads a file. Returns `None` only if it does not exist.
pub(super) fn read(disk: &dyn Disk, name: &'static str) -> Result<Option<Vec<u8>>, StateFileError> {
    let failed = |source| StateFileError::Read { name, source };
    let file = match disk.open(Path::new(name), false) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
    };
    let bytes = file.len().map_err(failed)?;
    let length = usize::try_from(bytes).ok();
    let length = length.filter(|_| bytes <= MAX_FILE_BYTES);
    let mut contents = vec![0; length.ok_or(StateFileError::TooLarge { name, bytes })?];
    file.read_at(0, &mut contents).map_err(failed)?;
    Ok(Some(contents))
}

/// Replaces a file's contents atomically and durably.
pub(super) fn replace(disk: &dyn Disk, name: &'static str, contents: &[u8]) -> io::Result<()> {
    let temporary = Path::new(name).with_extension("tmp");
    let file = disk.open(&temporary, true)?;
    file.set_len(0)?;
    file.write_at(0, contents)?;
    file.sync()?;
    drop(file);
    disk.rename(&temporary, Path::new(name))?;
    disk.sync_dir(Path::new(""))
}

#[cfg(test)]
mod tests {
    use coracle_doubles::disk::{Fault, MemoryDisk};

    use super::*;

    const NAME: &str = "a.toml";

    #[test]
    fn only_a_file_that_is_not_there_is_none() {
        let disk = MemoryDisk::new();
        assert!(read(&disk, NAME).expect("reads").is_none());
        replace(&disk, NAME, b"kept").expect("keeps");

        disk.fail_after(0, Fault::Read);
        let error = read(&disk, NAME).expect_err("the disk fails");
        assert!(matches!(error, StateFileError::Read { .. }), "{error}");
        assert_eq!(read(&disk, NAME).expect("reads"), Some(b"kept".to_vec()));
    }

    #[test]
    fn what_was_replaced_outlives_a_power_cut() {
        for seed in 0..20 {
            let disk = MemoryDisk::new();
            replace(&disk, NAME, b"one").expect("keeps");
            replace(&disk, NAME, b"two, and longer").expect("keeps");
            replace(&disk, NAME, b"three").expect("keeps");
            disk.crash(seed);
            assert_eq!(read(&disk, NAME).expect("reads"), Some(b"three".to_vec()));
        }
    }

    #[test]
    fn a_file_of_any_length_is_not_read() {
        let disk = MemoryDisk::new();
        replace(&disk, NAME, b"").expect("keeps");
        let file = disk.open(Path::new(NAME), false).expect("opens");
        file.set_len(MAX_FILE_BYTES + 1).expect("grows");
        let error = read(&disk, NAME).expect_err("too large");
        assert!(matches!(error, StateFileError::TooLarge { bytes, .. } if bytes > MAX_FILE_BYTES));
    }
}
