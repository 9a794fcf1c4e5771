//! The samples of the probe, stored as one line of JSON each.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

use coracle_client::{Condition, Finding};
use serde::{Deserialize, Serialize};

use crate::failure::Failure;

const FILE: &str = "progress.ndjson";

/// Seconds between two samples. A slow sample delays the next one by a multiple of this.
pub const INTERVAL: u64 = 5;

/// A kind of work that an fsm can be stuck with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Work {
    Commands,
    Timers,
    Messages,
    Webhooks,
    Moves,
}

/// One round of the probe.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Sample {
    /// Seconds since the probe began.
    pub second: u64,
    /// The scenario has injected a fault, and has not ended it.
    pub has_fault: bool,
    pub work: Vec<Observation>,
    /// The running nodes. Each has a report, or the error of the request.
    pub health: BTreeMap<u64, Result<Report, String>>,
    /// The values of the series that the alert rules read, with the labels that Prometheus would add.
    pub metrics: BTreeMap<String, String>,
}

/// Pending work of one fsm.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Observation {
    pub fsm: String,
    pub work: Work,
    /// Whether any of the work has completed since the previous sample.
    pub has_advanced: bool,
}

/// What `coracle health` would print.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Report {
    pub condition: Condition,
    pub findings: Vec<Finding>,
}

pub(super) fn append(folder: &Path, sample: &Sample) -> Result<(), Failure> {
    let line = serde_json::to_string(sample)
        .map_err(|error| Failure::harness("encode a sample", error))?;
    let file = File::options()
        .create(true)
        .append(true)
        .open(folder.join(FILE));
    file.and_then(|mut file| writeln!(file, "{line}"))
        .map_err(|error| Failure::harness("record a sample", error))
}

pub(super) fn read(folder: &Path) -> Result<Vec<Sample>, Failure> {
    let text = fs::read_to_string(folder.join(FILE))
        .map_err(|error| Failure::Incomplete(format!("{FILE}: {error}")))?;
    let samples: Result<_, _> = text.lines().map(serde_json::from_str).collect();
    samples.map_err(|error| Failure::Incomplete(format!("{FILE}: {error}")))
}
