//! Refuses log entries while an fsm is *frozen*: paused between the prepare and the commit or abort of a two-phase
//! operation, such as a restore. This is unrelated to freezing an instance into a memory image.
//!
//! Checkpoints are refused too. No snapshot therefore contains a frozen fsm, and every replica that commits a restore
//! has itself loaded the restored state in the prepare step.

use coracle_proto::Index;

use super::calls::AppliedEntry;
use super::guest::Guest;
use super::runs::{EntryResult, reject_after_cutoff};
use super::verdict::{CallRecord, Verdict};
use crate::links::LinkEntry;
use crate::payload::Body;

/// Whether a frozen fsm still applies this entry.
pub(super) fn admits(body: &Body) -> bool {
    matches!(
        body,
        Body::Operation(_)
            | Body::Retire
            | Body::Skip { .. }
            | Body::Link(LinkEntry::HoldAll)
            | Body::Rewind
            | Body::RewindWithHooks
    )
}

/// Refuses an entry without using up its idempotency keys or session numbers.
pub(super) fn refuse(guest: &mut Guest, index: Index, body: &Body) -> AppliedEntry {
    let mut result = EntryResult::single(Verdict::Frozen, None);
    if let Body::Commands(batch) = body {
        result.verdicts = vec![Verdict::Frozen; batch.len()];
        reject_after_cutoff(batch, &mut result.verdicts);
        result.runs = batch
            .runs()
            .iter()
            .map(|run| run.ordinals.clone())
            .collect();
        // After an abort, the instance is rebuilt from the log and must leave these commands out.
        let record = CallRecord {
            left_out: (0..batch.len()).collect(),
            ..CallRecord::default()
        };
        guest.record_calls(index, record, 0);
    }
    AppliedEntry {
        result,
        ..AppliedEntry::default()
    }
}
