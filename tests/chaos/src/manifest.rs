//! Counts the records that a run wrote, so that the checker can reject an incomplete run directory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::failure::Failure;

/// The name of the file.
pub(crate) const MANIFEST: &str = "manifest.json";
/// The name of the file with the run's plan.
pub(crate) const PLAN: &str = "plan.json";
/// The name of the file that lists the injected faults.
pub(crate) const TIMELINE: &str = "timeline.ndjson";
/// The directory for the nodes' stderr output.
pub(crate) const LOGS: &str = "logs";

/// Line counts by group id.
pub(crate) type Lines = BTreeMap<u64, u64>;

/// The expected contents of a run directory. Counts come from the writer of each file, not from reading the file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The operations of each history, by the name of its file.
    pub histories: BTreeMap<String, u64>,
    /// The lines about each group that each node's file of chains holds.
    pub chains: BTreeMap<String, Lines>,
    /// The number of records of the bank's clients, if the bank ran.
    pub bank: Option<u64>,
    /// The samples of the [probe](crate::progress), if it ran.
    pub samples: Option<usize>,
    /// The nodes whose final state was recorded. Empty if the run did not complete.
    pub ends: Vec<u64>,
    /// The lines of the timeline.
    pub timeline: u64,
    /// Whether nodes wrote Raft traces.
    pub traced: bool,
    /// The sizes of the files that the nodes wrote, measured after all nodes exited.
    pub files: BTreeMap<String, u64>,
}

impl Manifest {
    /// Reads the manifest from a run directory.
    ///
    /// # Errors
    /// If the manifest cannot be read.
    pub fn read(folder: &Path) -> Result<Self, Failure> {
        let path = folder.join(MANIFEST);
        let text = std::fs::read(&path).map_err(|error| unreadable(&path, error))?;
        serde_json::from_slice(&text).map_err(|error| unreadable(&path, error))
    }

    /// Records the sizes of the files in a subdirectory of the run.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn weigh(&mut self, run: &Path, below: &str) -> Result<(), Failure> {
        let folder = run.join(below);
        let entries = std::fs::read_dir(&folder).map_err(|error| unreadable(&folder, error))?;
        for entry in entries {
            let entry = entry.map_err(|error| unreadable(&folder, error))?;
            let length = entry
                .metadata()
                .map_err(|error| unreadable(&folder, error))?;
            let name = format!("{below}/{}", entry.file_name().to_string_lossy());
            self.files.insert(name, length.len());
        }
        Ok(())
    }

    /// Lists the missing data that can be detected without parsing the files.
    pub(crate) fn lacks(&self, folder: &Path) -> Vec<String> {
        let mut lacks = Vec::new();
        if !folder.join(PLAN).is_file() {
            lacks.push(format!("{PLAN} is missing"));
        }
        let lines = count_lines(&folder.join(TIMELINE));
        if lines != self.timeline {
            let wrote = self.timeline;
            lacks.push(format!(
                "{TIMELINE} has {lines} lines, the run wrote {wrote}"
            ));
        }
        for (name, bytes) in &self.files {
            match std::fs::metadata(folder.join(name)) {
                Ok(found) if found.len() >= *bytes => {}
                Ok(found) => lacks.push(format!(
                    "{name} has {} bytes, the run left {bytes}",
                    found.len()
                )),
                Err(_) => lacks.push(format!("{name} is missing")),
            }
        }
        lacks
    }

    /// Lists the files whose expected and actual counts differ.
    pub(crate) fn differences<T: PartialEq + std::fmt::Debug>(
        folder: &str,
        wrote: &BTreeMap<String, T>,
        found: &BTreeMap<String, T>,
    ) -> Vec<String> {
        let mut lacks = Vec::new();
        for (name, wrote) in wrote {
            match found.get(name) {
                None => lacks.push(format!("{folder}/{name} is missing")),
                Some(found) if found != wrote => lacks.push(format!(
                    "{folder}/{name} holds {found:?}, the run wrote {wrote:?}"
                )),
                Some(_) => {}
            }
        }
        let strange = found.keys().filter(|name| !wrote.contains_key(*name));
        lacks.extend(strange.map(|name| format!("{folder}/{name} is not of this run")));
        lacks
    }
}

fn count_lines(path: &Path) -> u64 {
    File::open(path).map_or(0, |file| BufReader::new(file).lines().count() as u64)
}

/// Returns the last component of a path.
pub(crate) fn name_of(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

/// Lists the JSON lines files in a directory.
pub(crate) fn files(folder: &Path) -> Result<Vec<PathBuf>, Failure> {
    let entries = std::fs::read_dir(folder).map_err(|error| unreadable(folder, error))?;
    let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    paths.retain(|path| path.extension().is_some_and(|end| end == "ndjson"));
    paths.sort();
    Ok(paths)
}

pub(crate) fn unreadable(path: &Path, error: impl std::fmt::Display) -> Failure {
    Failure::harness(format!("read {}", path.display()), error)
}
