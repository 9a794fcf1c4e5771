//! Decides how a verdict on the outcome chain changes a worker's [quarantine](crate::divergence::Quarantine).
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence. A replica is *quarantined*, and applies no entries, while its results are in dispute
//! with other replicas.

use crate::divergence::{ChainReport, ChainVerdict, Finding, Quarantine};

/// How a quarantine changes.
#[derive(Debug)]
pub(super) enum Change {
    Enter(Quarantine),
    Lift,
}

/// Returns how `ruling` changes the replica's `current` quarantine. `report` describes the replica's chain now, at the
/// index that was judged.
pub(super) fn change(
    current: Option<Quarantine>,
    ruling: ChainVerdict,
    report: &ChainReport,
) -> Option<Change> {
    // The verdict concerns a chain that the replica no longer has.
    if report.head != ruling.own {
        return None;
    }
    match (current, ruling.finding) {
        (Some(current), Finding::Right) if current.is_outvoted() => None,
        (_, Finding::Right | Finding::Reinstated) => Some(Change::Lift),
        (Some(_), Finding::Undecided) => None,
        // Keep the earlier verdict, which is more informative because it has the replica's own head.
        (Some(mut current), Finding::Outvoted(_)) if ruling.own.is_none() => {
            current.ruling.finding = Finding::Outvoted(None);
            Some(Change::Enter(current))
        }
        (Some(current), Finding::Outvoted(_)) => {
            Some(Change::Enter(Quarantine { ruling, ..current }))
        }
        // The verdict concerns a quarantine that has already ended.
        (None, Finding::Outvoted(_)) if ruling.own.is_none() => None,
        (None, _) if report.applied < ruling.index => None,
        (None, _) => Some(Change::Enter(Quarantine {
            ruling,
            through: report.applied,
            skipped: report.skipped,
        })),
    }
}
