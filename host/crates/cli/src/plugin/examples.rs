//! The example plugins embedded in this program, for the demo and the manual.

use std::fs;
use std::path::{Path, PathBuf};

use crate::Failure;

/// Two versions of a key-value store, which `cargo xtask examples` builds from `plugins/`. The files are checked in so
/// that compiling this program does not require a WebAssembly target.
pub(crate) const EXAMPLES: [(&str, &[u8]); 2] = [
    ("kv.wasm", include_bytes!("../demo/kv.wasm")),
    ("kv-v2.wasm", include_bytes!("../demo/kv-v2.wasm")),
];

/// Writes the examples to `folder` and returns their paths. Refuses to overwrite a different file, which may be the
/// user's own plugin.
pub(crate) fn write(folder: &Path) -> Result<[PathBuf; 2], Failure> {
    let files = EXAMPLES.map(|(name, bytes)| (folder.join(name), bytes));
    for (file, bytes) in &files {
        if file.exists() && super::read(file)? != *bytes {
            let text = format!(
                "{} already exists and differs from the example",
                file.display()
            );
            return Err(Failure::other(text).hint("remove the file, or specify another directory"));
        }
    }
    for (file, bytes) in &files {
        let written = fs::create_dir_all(folder).and_then(|()| fs::write(file, bytes));
        written.map_err(|e| Failure::other(format!("cannot write {}: {e}", file.display())))?;
    }
    Ok(files.map(|(file, _)| file))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn examples_may_be_written_again_but_not_over_another_plugin() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path().join("new");
        let [first, next] = write(&folder).unwrap();
        write(&folder).unwrap();
        assert_eq!(fs::read(&first).unwrap(), EXAMPLES[0].1);

        fs::write(&next, "mine").unwrap();
        assert!(write(&folder).unwrap_err().message().contains("kv-v2.wasm"));
        assert_eq!(fs::read(&next).unwrap(), b"mine");
    }
}
