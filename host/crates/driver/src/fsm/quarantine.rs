//! How a worker gets into [quarantine](crate::divergence::Quarantine), and out of it.

use super::history::Stop;
use super::worker::Worker;
use crate::divergence::{Finding, Quarantine, Ruling};
use crate::task::Progress;

impl Worker {
    /// Goes on with the quarantine of an earlier run, unless its floor has a snapshot that ends it.
    pub fn resume_quarantine(&mut self, quarantine: Quarantine) {
        if self
            .install
            .as_ref()
            .is_none_or(|it| it.last.index <= quarantine.through)
        {
            self.enter(quarantine);
        }
    }

    /// Follows a ruling, if that is about the chain which it has now.
    pub(super) fn rule(&mut self, ruling: Ruling) {
        let said = self.published().testimony(ruling.index);
        let Some(said) = said.filter(|said| said.head == ruling.own) else {
            return;
        };
        let (through, skipped) = (said.applied, said.skipped);
        match (self.quarantine, ruling.finding) {
            (Some(kept), Finding::Right) if kept.is_outvoted() => {}
            (_, Finding::Right | Finding::Reinstated) => self.quarantine = None,
            (Some(_), Finding::Undecided) => {}
            // Where its own head is known says more.
            (Some(mut kept), Finding::Outvoted(_)) if ruling.own.is_none() => {
                kept.ruling.finding = Finding::Outvoted(None);
                self.enter(kept);
            }
            (Some(kept), Finding::Outvoted(_)) => self.enter(Quarantine { ruling, ..kept }),
            // It is for a quarantine that has ended since.
            (None, Finding::Outvoted(_)) if ruling.own.is_none() => {}
            (None, _) if through < ruling.index => {}
            (None, _) => self.enter(Quarantine {
                ruling,
                through,
                skipped,
            }),
        }
    }

    fn enter(&mut self, quarantine: Quarantine) {
        (self.quarantine, self.stuck) = (Some(quarantine), None);
        self.dismiss(&quarantine.to_string());
        self.progress(Progress::Quarantined(quarantine));
        self.stood_still = true;
        self.publish();
    }

    /// Whether it may apply. A quarantine ends with another replica's snapshot, or when the fsm is to be removed.
    pub(super) fn is_free(&mut self) -> Result<bool, Stop> {
        let Some(quarantine) = self.quarantine else {
            return Ok(true);
        };
        self.take_snapshot_in()?;
        if self.applied <= quarantine.through {
            // Its own snapshot may be lost, and the log below that.
            let _unreadable = self.look_for_the_end();
            if !self.gives_up_its_state()? {
                return Ok(false);
            }
        }
        self.quarantine = None;
        Ok(true)
    }
}
