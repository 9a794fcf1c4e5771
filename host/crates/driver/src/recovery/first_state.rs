//! Checks that a log contains the entry that gave its fsm a state.
//!
//! A leader whose log lacks that entry creates the fsm. After a recovery, this would replace lost data by an empty
//! state. An fsm that was created for a restore needs no check, because it waits for its state.
//!
//! A *recovery* rebuilds a group that has lost its majority from one surviving replica, the *source*.

use std::ops::RangeInclusive;

use coracle_proto::{Entry, EntryKind, GroupId, Index};

use crate::payload::{Body, decode};
use crate::{LogError, LogReader};

/// The size of each log read. The creating entry is near the start of the log.
const READ_BYTES: usize = 64 << 10;

/// Returns true if one of these entries creates the fsm.
pub fn has_first_state(
    log: &dyn LogReader,
    group: GroupId,
    indexes: RangeInclusive<Index>,
) -> Result<bool, LogError> {
    let (mut index, last) = indexes.into_inner();
    while index <= last {
        let entries = log.entries(group, index, last, READ_BYTES)?;
        if entries.iter().any(gives_state) {
            return Ok(true);
        }
        index = entries
            .last()
            .ok_or(LogError::Compacted { group, index })?
            .index
            + 1;
    }
    Ok(false)
}

fn gives_state(entry: &Entry) -> bool {
    entry.kind == EntryKind::Normal
        && decode(&entry.payload)
            .is_ok_and(|payload| matches!(payload.body, Body::Create(_) | Body::CreateFrom { .. }))
}
