//! Keeps the latest records of each fsm in bounded memory. Eviction starts with the fsm that uses the most.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use coracle_proto::GroupId;

/// A buffer of records that each have a weight, such as their size. The weight is limited to `MAX_PER_FSM` per fsm and
/// `MAX_TOTAL` in total.
#[derive(Debug)]
pub(crate) struct Recent<T, const MAX_PER_FSM: usize, const MAX_TOTAL: usize> {
    groups: BTreeMap<GroupId, Records<T>>,
    /// The eviction order. The last item goes first: the heaviest fsm, or on a tie the least recently active.
    order: BTreeSet<(usize, Reverse<u64>, GroupId)>,
    weight: usize,
    push_count: u64,
}

#[derive(Debug)]
struct Records<T> {
    entries: VecDeque<(T, usize)>,
    weight: usize,
    /// The value of `push_count` when the newest record was pushed.
    last: u64,
}

impl<T, const MAX_PER_FSM: usize, const MAX_TOTAL: usize> Recent<T, MAX_PER_FSM, MAX_TOTAL> {
    pub(crate) fn new() -> Self {
        Self {
            groups: BTreeMap::new(),
            order: BTreeSet::new(),
            weight: 0,
            push_count: 0,
        }
    }

    pub(crate) fn push(&mut self, group: GroupId, record: T, weight: usize) {
        let mut records = self.take(group);
        self.push_count += 1;
        records.entries.push_back((record, weight));
        (records.weight, records.last) = (records.weight + weight, self.push_count);
        self.put(group, records, MAX_PER_FSM);
        while self.weight > MAX_TOTAL
            && let Some(&(weight, _, heaviest)) = self.order.last()
        {
            let records = self.take(heaviest);
            // A limit just below the current weight evicts the oldest record.
            self.put(heaviest, records, weight - 1);
        }
    }

    /// Returns a group's records, oldest first.
    pub(crate) fn of(&self, group: GroupId) -> impl DoubleEndedIterator<Item = &T> {
        self.groups
            .get(&group)
            .into_iter()
            .flat_map(|records| &records.entries)
            .map(|record| &record.0)
    }

    pub(crate) fn forget(&mut self, group: GroupId) {
        self.take(group);
    }

    fn take(&mut self, group: GroupId) -> Records<T> {
        let records = self.groups.remove(&group).unwrap_or(Records {
            entries: VecDeque::new(),
            weight: 0,
            last: 0,
        });
        self.order
            .remove(&(records.weight, Reverse(records.last), group));
        self.weight -= records.weight;
        records
    }

    fn put(&mut self, group: GroupId, mut records: Records<T>, max_weight: usize) {
        while records.weight > max_weight
            && let Some((_, weight)) = records.entries.pop_front()
        {
            records.weight -= weight;
        }
        if records.entries.capacity() > 4 * records.entries.len() {
            records.entries.shrink_to_fit();
        }
        if records.weight > 0 {
            self.weight += records.weight;
            self.order
                .insert((records.weight, Reverse(records.last), group));
            self.groups.insert(group, records);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fsm_with_the_most_gives_way_and_then_the_oldest() {
        let mut recent = Recent::<u64, 3, 4>::new();
        let mut push = |group, record| {
            recent.push(GroupId(group), record, 1);
            (1..=5)
                .flat_map(|id| recent.of(GroupId(id)))
                .copied()
                .collect::<Vec<_>>()
        };
        for (group, record) in [(1, 10), (2, 20), (2, 21), (2, 22)] {
            push(group, record);
        }
        assert_eq!(push(2, 23), [10, 21, 22, 23]);
        assert_eq!(push(3, 30), [10, 22, 23, 30]);
        assert_eq!(push(4, 40), [10, 23, 30, 40]);
        assert_eq!(push(5, 50), [23, 30, 40, 50]);
    }
}
