//! Decides whether a stuck replica is a local fault, which is the case only if the fsm runs on another node. An fsm
//! that is stuck everywhere must not make all nodes unready for the clients of other fsms.
//!
//! A *survey* is the set of health reports from all nodes that respond.

use std::collections::BTreeMap;

use coracle_proto::GroupId;

/// The survey results for the replicas that are stuck on this node.
#[derive(Debug, Default)]
pub(super) struct Stuck {
    /// The number of consecutive surveys in which each group was running on another node.
    groups: BTreeMap<GroupId, u32>,
}

/// The number of surveys that confirm a local fault. One is not enough, because peers may hit the same fatal entry a
/// moment later.
const SURVEYS: u32 = 2;

impl Stuck {
    /// Records a survey. `found` lists every stuck local replica, and whether its fsm runs on another node.
    pub(super) fn record_survey(&mut self, found: impl Iterator<Item = (GroupId, bool)>) {
        let count = |(group, runs_elsewhere)| {
            let before = self.groups.get(&group).copied().unwrap_or(0);
            (
                group,
                if runs_elsewhere {
                    SURVEYS.min(before + 1)
                } else {
                    0
                },
            )
        };
        self.groups = found.map(count).collect();
    }

    /// Returns whether a replica is stuck only on this node, or `None` if that is not yet known.
    pub(super) fn is_own_fault(&self, group: GroupId) -> Option<bool> {
        match self.groups.get(&group)? {
            0 => Some(false),
            &SURVEYS => Some(true),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_this_nodes_fault_only_while_the_fsm_keeps_running_elsewhere() {
        let (mut stuck, group) = (Stuck::default(), GroupId(3));
        let verdicts = [true, false, true, true, true, false].map(|runs_elsewhere| {
            stuck.record_survey([(group, runs_elsewhere)].into_iter());
            stuck.is_own_fault(group)
        });
        let (own, general) = (Some(true), Some(false));
        assert_eq!(verdicts, [None, general, None, own, own, general]);
        stuck.record_survey(std::iter::empty());
        assert_eq!(stuck.is_own_fault(group), None);
    }
}
