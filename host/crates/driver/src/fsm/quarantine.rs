//! What a ruling on its chain means for the [quarantine](crate::divergence::Quarantine) of a worker.

use crate::divergence::{Finding, Quarantine, Ruling, Testimony};

/// How a quarantine changes.
#[derive(Debug)]
pub(super) enum Change {
    Enter(Quarantine),
    Lift,
}

/// The change for a replica that is in the quarantine `kept`, and says `said` of the ruling's index now.
pub(super) fn change(kept: Option<Quarantine>, ruling: Ruling, said: &Testimony) -> Option<Change> {
    // The ruling is about a chain that it no longer has.
    if said.head != ruling.own {
        return None;
    }
    match (kept, ruling.finding) {
        (Some(kept), Finding::Right) if kept.is_outvoted() => None,
        (_, Finding::Right | Finding::Reinstated) => Some(Change::Lift),
        (Some(_), Finding::Undecided) => None,
        // Where its own head is known says more.
        (Some(mut kept), Finding::Outvoted(_)) if ruling.own.is_none() => {
            kept.ruling.finding = Finding::Outvoted(None);
            Some(Change::Enter(kept))
        }
        (Some(kept), Finding::Outvoted(_)) => Some(Change::Enter(Quarantine { ruling, ..kept })),
        // It is for a quarantine that has ended since.
        (None, Finding::Outvoted(_)) if ruling.own.is_none() => None,
        (None, _) if said.applied < ruling.index => None,
        (None, _) => Some(Change::Enter(Quarantine {
            ruling,
            through: said.applied,
            skipped: said.skipped,
        })),
    }
}
