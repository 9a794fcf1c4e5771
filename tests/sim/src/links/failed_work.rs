//! An operator who retries and drops failed work, and the invariant that no message without a callback disappears.

use std::collections::BTreeSet;

use coracle_contract::MessageOutcome;
use coracle_driver::failed_work::{FailedWorkEntry, WorkAction, WorkSelection};
use coracle_driver::payload::Body;

use super::bank::rule;
use super::hook::amount_in;
use super::{FSMS, Kind, LINKS, Step, World};
use crate::invariants::Check;
use crate::random::Random;

/// Draws the steps that make and handle failed work. Most draws yield none.
pub(super) fn draw(random: &mut Random) -> Option<Step> {
    let link = random.below(LINKS.len() as u64) as usize;
    Some(match random.below(200) {
        0..=9 => Step::Transfer(link, Kind::Unanswered),
        10..=11 => Step::Transfer(link, Kind::GatedTimer),
        12..=14 => Step::RetryFailed(LINKS[link].from),
        15 => Step::DropFailed(link),
        16..=17 => Step::Gate(LINKS[link].from, random.chance(600)),
        _ => return None,
    })
}

impl World {
    pub(super) fn retry_failed(&mut self, fsm: usize) -> Check {
        let entry = FailedWorkEntry {
            action: WorkAction::Retry {
                resends_unknown: false,
            },
            selection: WorkSelection::default(),
        };
        self.commit_proposed(fsm)?;
        let before = self.fsms[fsm].view().links.failed().count();
        self.commit_host(fsm, Body::FailedWork(entry))?;
        if self.fsms[fsm].view().links.failed().count() < before {
            self.count("failed messages retried");
        }
        Ok(())
    }

    pub(super) fn drop_failed(&mut self, link: usize) -> Check {
        let (fsm, name) = (LINKS[link].from, LINKS[link].name);
        self.commit_proposed(fsm)?;
        let view = self.fsms[fsm].view();
        for (_, message) in view.links.failed().all() {
            if message.link == name && !self.fsms[fsm].is_frozen() {
                self.bank.books[fsm]
                    .dropped
                    .insert(amount_in(&message.command));
                self.count("failed messages dropped");
            }
        }
        let entry = FailedWorkEntry {
            action: WorkAction::Drop,
            selection: WorkSelection {
                link: Some(name.into()),
                ..WorkSelection::default()
            },
        };
        self.commit(fsm, super::Proposed::Host(Body::FailedWork(entry), None))
    }

    /// Retries all failed work, and drops the messages that stay.
    pub(super) fn clear_failed_work(&mut self) -> Check {
        for fsm in 0..FSMS {
            let status = self.fsms[fsm].reference.worker.status();
            let Some(tables) = status.tables else {
                continue;
            };
            if tables.timers.refused > 0 {
                self.count("refused timers retried");
                self.retry_failed(fsm)?;
            }
            if tables.failed_messages > 0 {
                let mut links = (0..LINKS.len()).filter(|link| LINKS[*link].from == fsm);
                links.try_for_each(|link| self.drop_failed(link))?;
            }
        }
        Ok(())
    }

    /// Checks that each message without a callback has arrived, is queued, is kept, or was dropped by the operator, and
    /// that a kept message which has arrived has the outcome `unknown`.
    pub(super) fn check_unanswered(&self, fsm: usize) -> Check {
        let book = &self.bank.books[fsm];
        // The model returns to the restored state before the fsms do.
        if book.unanswered.is_empty() || self.restores.is_uncommitted[fsm] {
            return Ok(());
        }
        let view = self.fsms[fsm].view();
        let queued = view
            .links
            .all_outgoing()
            .flat_map(|(_, queue)| queue.messages(0));
        let mut kept = BTreeSet::from_iter(queued.map(|(_, message)| amount_in(&message.command)));
        for (_, message) in view.links.failed().all() {
            let amount = amount_in(&message.command);
            rule(kept.insert(amount), "a message is kept once", amount)?;
            let is_true =
                message.outcome == MessageOutcome::Unknown || !self.bank.has_arrived(amount);
            rule(is_true, "an answer is true", amount)?;
        }
        book.unanswered.iter().try_for_each(|amount| {
            let is_known = kept.contains(amount)
                || book.dropped.contains(amount)
                || self.bank.has_arrived(*amount);
            rule(is_known, "no message disappears", *amount)
        })
    }
}
