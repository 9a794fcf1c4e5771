//! Answers to everybody who is no client: operators and stewards.

use std::collections::BTreeMap;

use coracle_contract::Digest;
use coracle_driver::task::{Answer, Outcome, WaiterId};
use coracle_proto::{GroupId, NodeId};

use super::World;
use crate::invariants::{Check, violated};

/// Waiters of clients have something above this bit; these have nothing.
const CLIENT_BITS: u32 = 40;

/// Who waits for an answer.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    given: u64,
    waiting: BTreeMap<WaiterId, Purpose>,
    /// The plugin that a node holds, in one of its lives, until its upgrade is answered.
    pub(super) holds: BTreeMap<WaiterId, (NodeId, u64, Digest)>,
}

/// What a waiter is about.
#[derive(Debug, Clone, Copy)]
pub(super) enum Purpose {
    /// An operator wants something of this group: other members, another leader or state machine.
    Group(GroupId),
    /// An order for the directory.
    Order(u64),
    /// A command at which state machines stand still, or the wish that it is skipped.
    Poison,
    /// An errand of a steward, about this group.
    Errand(u64, GroupId),
    /// A move that the placer of this node wants.
    Move(NodeId),
}

/// Whether this is not the waiter of a client.
pub(super) fn is_administrator(waiter: WaiterId) -> bool {
    waiter.0 >> CLIENT_BITS == 0
}

impl World {
    pub(super) fn waiter(&mut self, purpose: Purpose) -> WaiterId {
        self.waiters.given += 1;
        let waiter = WaiterId(self.waiters.given);
        self.waiters.waiting.insert(waiter, purpose);
        waiter
    }

    /// There is an answer: one per waiter, and a true one.
    pub(super) fn administered(&mut self, waiter: WaiterId, answer: &Answer) -> Check {
        let text = || format!("the administrator gets {answer:?}");
        self.trace.note(self.now, (14, waiter), text);
        self.waiters.holds.remove(&waiter);
        let purpose = self.waiters.waiting.remove(&waiter);
        if let Answer::Changed { index } = answer
            && let Some(Purpose::Group(group) | Purpose::Errand(_, group)) = purpose
        {
            self.invariants.changed(group, *index)?;
        }
        match purpose {
            Some(Purpose::Group(_)) => self.group_answered(waiter, answer),
            Some(Purpose::Order(number)) => self.order_answered(number, waiter, answer),
            Some(Purpose::Errand(number, _)) => {
                self.count_answer(answer);
                self.errand_answered(number, answer);
                Ok(())
            }
            Some(Purpose::Move(node)) => {
                self.placers.answered(node, waiter);
                Ok(())
            }
            Some(Purpose::Poison) => {
                if let Answer::Changed { .. } = answer {
                    self.count("entries skipped");
                }
                Ok(())
            }
            None => violated(
                "one answer",
                format!("{waiter:?} is answered {answer:?} too"),
            ),
        }
    }

    fn group_answered(&mut self, waiter: WaiterId, answer: &Answer) -> Check {
        let Answer::Applied { outcome, .. } = answer else {
            self.count_answer(answer);
            return Ok(());
        };
        let done = *outcome == Outcome::Done;
        let asked = self.imports.is_asked(waiter);
        self.count(match asked {
            true if done => "states restored",
            // Its state machine may not have been created yet.
            true if !matches!(outcome, Outcome::HostEntryFailed { .. }) => "restores refused",
            true => return violated("restore", format!("it ends as {outcome:?}")),
            false if done => "upgrades",
            false => "upgrades failed",
        });
        Ok(())
    }

    fn count_answer(&mut self, answer: &Answer) {
        self.count(match answer {
            Answer::Changed { .. } => "members changed",
            Answer::Transferred { .. } => "transfers",
            Answer::Applied { .. } => "entries of stewards",
            Answer::NotApplied(_) => "administration refused",
            _ => "administration unknown",
        });
    }
}
