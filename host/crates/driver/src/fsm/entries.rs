//! Reads and decodes log entries for a worker and its readers.

use coracle_contract::Environment;
use coracle_proto::{Configuration, Entry, GroupId, Index};

use super::options::{READ_BYTES, WorkerContext};
use super::stop::StopReason;
use crate::LogError;
use crate::payload::{self, Body, Payload};

/// Reads at least one committed entry starting at `from`, up to the size limit of one read.
pub(super) fn read(
    context: &WorkerContext,
    group: GroupId,
    from: Index,
    through: Index,
) -> Result<Vec<Entry>, StopReason> {
    let entries = context.log.entries(group, from, through, READ_BYTES)?;
    match entries.is_empty() {
        true => Err(LogError::Compacted { group, index: from }.into()),
        false => Ok(entries),
    }
}

/// Decodes an entry of kind `Normal`.
pub(super) fn decode(entry: &Entry) -> Result<Payload, StopReason> {
    payload::decode(&entry.payload)
        .map_err(|error| StopReason::Host(format!("entry {}: {error}", entry.index)))
}

/// Returns the environment of an entry's calls. Time moves backwards only on an operator's rewind.
pub(super) fn environment(index: Index, payload: &Payload, last_time: u64) -> Environment {
    Environment {
        index,
        time: match payload.body {
            Body::Rewind | Body::RewindWithHooks => payload.time,
            _ => payload.time.max(last_time),
        },
        seed: payload.seed,
    }
}

/// Decodes an entry of kind `Configuration`.
pub(super) fn configuration(entry: &Entry) -> Result<Configuration, StopReason> {
    let index = entry.index;
    let configuration = Configuration::decode(&entry.payload)
        .map_err(|error| StopReason::Host(format!("entry {index}: {error}")))?;
    Ok(Configuration {
        index,
        ..configuration
    })
}
