//! Pauses and resumes fsms, and checks that a paused fsm runs and sends nothing.

use coracle_contract::LINK_TOPIC_PREFIX;
use coracle_driver::events::Start;
use coracle_driver::links::{Action, LinkRequest};
use coracle_driver::payload::Body;
use coracle_proto::Index;

use super::fsm::Proposed;
use super::{FSMS, World};
use crate::invariants::{Check, violated};

/// The indexes of the entries that have paused and resumed an fsm, alternately.
#[derive(Debug, Default)]
pub(super) struct Pauses(Vec<Index>);

impl Pauses {
    /// Whether the fsm is paused after the entry `index`.
    fn is_paused_at(&self, index: Index) -> bool {
        self.0.partition_point(|change| *change <= index) % 2 == 1
    }

    /// Whether `action` sends a message, although its relay has applied the pause at or before `index`.
    pub(super) fn forbids(&self, index: Index, action: &Action) -> bool {
        let sends = matches!(
            action,
            Action::Request { .. }
                | Action::Deliver {
                    parcel: LinkRequest::Delivery { .. },
                    ..
                }
        );
        sends && self.is_paused_at(index)
    }
}

impl World {
    pub(super) fn set_paused(&mut self, fsm: usize, is_paused: bool) -> Check {
        self.commit_proposed(fsm)?;
        let it = &mut self.fsms[fsm];
        // A frozen fsm refuses the entry.
        if !it.is_frozen() && it.pauses.is_paused_at(it.last()) != is_paused {
            let index = it.last() + 1;
            it.pauses.0.push(index);
        }
        self.commit(fsm, Proposed::Host(Body::SetPaused(is_paused), None))
    }

    pub(super) fn resume_all(&mut self) -> Check {
        for fsm in 0..FSMS {
            if self.fsms[fsm].pauses.is_paused_at(Index::MAX) {
                self.set_paused(fsm, false)?;
            }
        }
        Ok(())
    }

    /// Checks the entry `index`, which the reference replica has just applied.
    pub(super) fn check_pause(&mut self, fsm: usize, index: Index) -> Check {
        let (it, at) = (&self.fsms[fsm], || format!("fsm {fsm} at {index}"));
        let (worker, is_paused) = (&it.reference.worker, it.pauses.is_paused_at(index));
        if worker.status().pause.is_paused() != is_paused {
            return violated("only an operator begins and ends a pause", at());
        }
        if !is_paused {
            return Ok(());
        }
        // The bank reports each transfer, deposit and answer in an event. The host emits the events of links.
        let page = worker.published().feed().read(Start::Index(index - 1), &[]);
        let mut events = page.iter().flat_map(|page| &page.events);
        let has_run = events.any(|(_, event)| !event.topic.starts_with(LINK_TOPIC_PREFIX));
        if has_run || it.reference.next_timer.is_some() {
            return violated("a paused fsm runs nothing", at());
        }
        self.count("entries of paused fsms");
        Ok(())
    }
}
