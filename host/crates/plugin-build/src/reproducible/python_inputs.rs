//! Finds the inputs of a Python build by recording which files the plugin's interpreter reads.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use super::source_digest;
use crate::BuildError;
use crate::project::write;

const RECORDER: &str = include_str!("../../sdk/python/record_inputs.py");
const RECORD_FILE: &str = "inputs.txt";

/// Records the files that one build reads.
pub(crate) struct Recorder {
    /// The directory that the build must add to Python's search path.
    pub(crate) folder: PathBuf,
}

impl Recorder {
    pub(crate) fn install(scratch: &Path) -> Result<Self, BuildError> {
        let folder = scratch.join("recorder");
        write(&folder.join("sitecustomize.py"), RECORDER)?;
        write(&folder.join(RECORD_FILE), "")?;
        Ok(Self { folder })
    }

    /// Appends the source digest, or warns if the record is incomplete. `toolchain` describes all other inputs.
    pub(crate) fn append_digest(
        &self,
        component: Vec<u8>,
        toolchain: &[&str],
    ) -> Result<Vec<u8>, BuildError> {
        let path = self.folder.join(RECORD_FILE);
        let record = fs::read_to_string(&path).map_err(BuildError::file("read", &path))?;
        if let Some(cause) = why_incomplete(&record) {
            // A closed stderr must not fail the build.
            let _ = writeln!(
                io::stderr(),
                "warning: cannot tell which files the machine reads, because {cause}. Every build will count as a \
                 new version, so build once and deploy that file (see docs/operators/deploying.md)"
            );
            return Ok(component);
        }
        let mut inputs = [toolchain, &[RECORDER]].concat();
        // Sort and deduplicate the accesses, whose order and number depend on the hash seed and the search path.
        inputs.extend(BTreeSet::from_iter(record.lines()));
        source_digest::append(component, &inputs)
    }
}

fn why_incomplete(record: &str) -> Option<&str> {
    if record.is_empty() {
        return Some("the project or a package has its own `sitecustomize` module");
    }
    record
        .lines()
        .find_map(|line| line.strip_prefix("untracked: "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SourceDigest;

    fn digest(record: &str) -> Option<SourceDigest> {
        let scratch = tempfile::tempdir().unwrap();
        let recorder = Recorder::install(scratch.path()).unwrap();
        fs::write(recorder.folder.join(RECORD_FILE), record).unwrap();
        let component = wat::parse_str("(component)").unwrap();
        SourceDigest::of(&recorder.append_digest(component, &[]).unwrap())
    }

    #[test]
    fn the_order_of_accesses_does_not_matter() {
        assert_eq!(digest("a\nb\n"), digest("b\na\nb\n"));
        assert_ne!(digest("a\nb\n"), digest("a\nc\n"));
    }

    #[test]
    fn an_incomplete_record_gives_no_digest() {
        assert_eq!(digest(""), None);
        assert_eq!(digest("a\nuntracked: it imports sqlite3\n"), None);
    }
}
