//! Decides how a ruling on the outcome chain changes a worker's [quarantine](crate::divergence::Quarantine).

use crate::divergence::{Finding, Quarantine, ChainVerdict, ChainReport};

/// How a quarantine changes.
#[derive(Debug)]
pub(super) enum Change {
    Enter(Quarantine),
    Lift,
}

/// Returns the change to the current quarantine `kept`. `said` is the replica's current report for the ruling's index.
pub(super) fn change(kept: Option<Quarantine>, ruling: ChainVerdict, said: &ChainReport) -> Option<Change> {
    // The ruling concerns a chain that the replica no longer has.
    if said.head != ruling.own {
        return None;
    }
    match (kept, ruling.finding) {
        (Some(kept), Finding::Right) if kept.is_outvoted() => None,
        (_, Finding::Right | Finding::Reinstated) => Some(Change::Lift),
        (Some(_), Finding::Undecided) => None,
        // Keep the earlier ruling, which is more informative because it has the replica's own head.
        (Some(mut kept), Finding::Outvoted(_)) if ruling.own.is_none() => {
            kept.ruling.finding = Finding::Outvoted(None);
            Some(Change::Enter(kept))
        }
        (Some(kept), Finding::Outvoted(_)) => Some(Change::Enter(Quarantine { ruling, ..kept })),
        // The ruling concerns a quarantine that has already ended.
        (None, Finding::Outvoted(_)) if ruling.own.is_none() => None,
        (None, _) if said.applied < ruling.index => None,
        (None, _) => Some(Change::Enter(Quarantine {
            ruling,
            through: said.applied,
            skipped: said.skipped,
        })),
    }
}
