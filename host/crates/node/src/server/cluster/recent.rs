//! Keeps the latest records of each fsm in bounded memory. Eviction starts with the fsm that uses the most.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use coracle_proto::GroupId;

/// A buffer of weighted records, limited to `EACH` per fsm and `ALL` in total.
#[derive(Debug)]
pub(crate) struct Recent<T, const EACH: usize, const ALL: usize> {
    groups: BTreeMap<GroupId, Records<T>>,
    /// The eviction order. The last item goes first: the heaviest fsm, or on a tie the least recently active.
    order: BTreeSet<(usize, Reverse<u64>, GroupId)>,
    weight: usize,
    added: u64,
}

#[derive(Debug)]
struct Records<T> {
    each: VecDeque<(T, usize)>,
    weight: usize,
    /// The value of `added` when the newest record was pushed.
    last: u64,
}

impl<T, const EACH: usize, const ALL: usize> Recent<T, EACH, ALL> {
    pub(crate) fn new() -> Self {
        Self {
            groups: BTreeMap::new(),
            order: BTreeSet::new(),
            weight: 0,
            added: 0,
        }
    }

    pub(crate) fn push(&mut self, group: GroupId, record: T, weight: usize) {
        let mut records = self.take(group);
        self.added += 1;
        records.each.push_back((record, weight));
        (records.weight, records.last) = (records.weight + weight, self.added);
        self.put(group, records, EACH);
        while self.weight > ALL
            && let Some(&(weight, _, heaviest)) = self.order.last()
        {
            let records = self.take(heaviest);
            self.put(heaviest, records, weight - 1);
        }
    }

    /// Returns a group's records, oldest first.
    pub(crate) fn of(&self, group: GroupId) -> impl DoubleEndedIterator<Item = &T> {
        self.groups
            .get(&group)
            .into_iter()
            .flat_map(|records| &records.each)
            .map(|record| &record.0)
    }

    pub(crate) fn forget(&mut self, group: GroupId) {
        self.take(group);
    }

    fn take(&mut self, group: GroupId) -> Records<T> {
        let records = self.groups.remove(&group).unwrap_or(Records {
            each: VecDeque::new(),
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
            && let Some((_, weight)) = records.each.pop_front()
        {
            records.weight -= weight;
        }
        if records.each.capacity() > 4 * records.each.len() {
            records.each.shrink_to_fit();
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
