//! Routes responses to operators and reconcilers.

use std::collections::BTreeMap;

use coracle_contract::Digest;
use coracle_driver::task::{Answer, Outcome, WaiterId};
use coracle_proto::{GroupId, NodeId};

use super::World;
use crate::invariants::{Check, violated};

/// The waiter ids of clients have bits set above this position. Administrative waiter ids do not.
const CLIENT_BITS: u32 = 40;

/// The administrative requests that await a response.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    given: u64,
    waiting: BTreeMap<WaiterId, Purpose>,
    /// For each pending upgrade: the node, its incarnation number and the plugin that it must keep.
    pub(super) holds: BTreeMap<WaiterId, (NodeId, u64, Digest)>,
}

/// The kind of request that a waiter belongs to.
#[derive(Debug, Clone, Copy)]
pub(super) enum Purpose {
    /// An operator's membership change, leadership transfer or upgrade in this group.
    Group(GroupId),
    /// A directory request.
    Order(u64),
    /// A poison command, or a request to skip one.
    Poison,
    /// A reconciler task for this group.
    Errand(u64, GroupId),
    /// A move that the placer of this node wants.
    Move(NodeId),
}

/// Returns whether this is not the waiter of a client.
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

    /// Handles a response, and checks that it is correct and the only one for its waiter.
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
