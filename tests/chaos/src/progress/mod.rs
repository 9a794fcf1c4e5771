//! Checks that `coracle health` and the shipped alerts agree with the progress that clients observe.
//!
//! The probe measures progress by its effects only, and records what the nodes claim beside it.

pub mod alerts;
pub mod check;
pub(crate) mod probe;
pub mod record;

use std::path::Path;

use crate::failure::Failure;

/// Returns the violations in the record of a run, which must have this number of samples.
pub(crate) fn judge(folder: &Path, count: usize) -> Result<Vec<String>, Failure> {
    let samples = record::read(folder)?;
    if samples.len() != count {
        return Err(Failure::Incomplete(format!(
            "the probe took {count} samples, and {} remain",
            samples.len()
        )));
    }
    let mut violations = check::health(&samples);
    violations.extend(alerts::evaluate(folder, &samples)?);
    Ok(violations)
}
