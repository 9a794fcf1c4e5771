//! Selects the groups to compare in each round: all active groups, and some idle ones in rotation.
//!
//! Each replica keeps an *outcome chain*, a running hash of its commands' results. Replicas have *diverged* if their
//! hashes (*heads*) differ at the same log index.

use std::collections::{BTreeMap, BTreeSet};

use coracle_proto::{GroupId, Index};

/// The number of inactive rounds after which a group is idle. Two are needed, because each round compares the entries
/// that the previous round saw applied.
const ROUNDS_UNTIL_IDLE: u8 = 2;

/// The interval, in rounds, between checks of idle groups. A replica may have restarted unnoticed and diverged.
const IDLE_CHECK_ROUNDS: usize = 5;
/// The maximum number of idle groups checked in one round.
const MAX_IDLE_GROUPS: usize = 80;

#[derive(Debug, Default)]
pub(super) struct Rounds {
    led: BTreeSet<GroupId>,
    /// The active groups, each with the number of rounds until it becomes idle.
    active: BTreeMap<GroupId, u8>,
    /// The next idle group to check.
    next: Option<GroupId>,
    count: usize,
}

impl Rounds {
    /// Marks a group that this node leads as active.
    pub(super) fn mark_active(&mut self, group: GroupId) {
        self.led.insert(group);
        self.active.insert(group, ROUNDS_UNTIL_IDLE);
    }

    pub(super) fn mark_all_active(&mut self) {
        self.active = self
            .led
            .iter()
            .map(|group| (*group, ROUNDS_UNTIL_IDLE))
            .collect();
    }

    /// Stops tracking a group that this node no longer leads.
    pub(super) fn forget(&mut self, group: GroupId) {
        self.led.remove(&group);
        self.active.remove(&group);
    }

    /// Returns the comparisons of the next round. `due` returns the index at which to compare a group, if any.
    pub(super) fn next_round(
        &mut self,
        mut due: impl FnMut(GroupId) -> Option<Index>,
    ) -> Vec<(GroupId, Index)> {
        self.count += 1;
        if self.count.is_multiple_of(IDLE_CHECK_ROUNDS) {
            let mut waiting = self.led.range(self.next.unwrap_or(GroupId::SYSTEM)..);
            for group in waiting.by_ref().take(MAX_IDLE_GROUPS) {
                self.active.entry(*group).or_insert(1);
            }
            self.next = waiting.next().copied();
        }
        let mut requests = Vec::new();
        self.active.retain(|group, left| {
            let index = due(*group);
            requests.extend(index.map(|index| (*group, index)));
            *left = index.map_or(*left - 1, |_| ROUNDS_UNTIL_IDLE);
            *left > 0
        });
        requests
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The groups examined in the given number of rounds, if only `disputed` is ever due.
    fn looks(rounds: &mut Rounds, count: usize, disputed: Option<u64>) -> Vec<u64> {
        let mut seen = Vec::new();
        for _ in 0..count {
            rounds.next_round(|group| {
                seen.push(group.0);
                (Some(group.0) == disputed).then_some(1)
            });
        }
        seen
    }

    fn at_rest() -> Rounds {
        let mut rounds = Rounds::default();
        (1..=200).for_each(|id| rounds.mark_active(GroupId(id)));
        assert_eq!(looks(&mut rounds, 2, None).len(), 400);
        rounds
    }

    #[test]
    fn groups_at_rest_take_turns_until_the_peers_change() {
        let mut rounds = at_rest();
        rounds.forget(GroupId(200));
        for turn in [1..=80, 81..=160, 161..=199, 1..=80] {
            assert_eq!(
                looks(&mut rounds, IDLE_CHECK_ROUNDS, None),
                Vec::from_iter(turn)
            );
        }
        rounds.mark_all_active();
        assert_eq!(looks(&mut rounds, 1, None).len(), 199);
    }

    #[test]
    fn a_group_stays_while_it_has_questions_and_stirs_no_other() {
        let mut rounds = at_rest();
        rounds.mark_active(GroupId(200));
        assert_eq!(looks(&mut rounds, 2, Some(200)), [200, 200]);
        assert_eq!(looks(&mut rounds, 1, Some(200)).len(), MAX_IDLE_GROUPS + 1);
        assert_eq!(looks(&mut rounds, 4, None), [200, 200]);
    }
}
