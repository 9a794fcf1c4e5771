//! Bounds the staleness of a group's state on this node.
//!
//! A read index confirmed by the leader covers all writes acknowledged before it was requested. Once that index is
//! applied, the local state is no older than the request.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_proto::{GroupId, Index, Instant};

/// The newest confirmed read point of each group.
#[derive(Debug, Default)]
pub struct Freshness(BTreeMap<GroupId, ReadPoint>);

#[derive(Debug, Clone, Copy)]
struct ReadPoint {
    index: Index,
    requested_at: Instant,
}

impl Freshness {
    /// Records that a leader confirmed `index` for a request made no earlier than `requested_at`, by this node's clock.
    pub fn confirmed(&mut self, group: GroupId, index: Index, requested_at: Instant) {
        let point = self.0.entry(group).or_insert(ReadPoint {
            index,
            requested_at,
        });
        if requested_at > point.requested_at {
            *point = ReadPoint {
                index,
                requested_at,
            };
        }
    }

    /// Returns the maximum age of the state at index `applied`, if known.
    pub fn age(&self, group: GroupId, applied: Index, now: Instant) -> Option<Duration> {
        let point = self.0.get(&group)?;
        (applied >= point.index).then(|| now.since(point.requested_at))
    }

    /// Forgets a group that was removed from this node.
    pub fn forget(&mut self, group: GroupId) {
        self.0.remove(&group);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(3);

    #[test]
    fn a_state_has_an_age_once_the_confirmed_point_is_applied() {
        let mut freshness = Freshness::default();
        assert_eq!(freshness.age(GROUP, 9, Instant(50)), None);
        freshness.confirmed(GROUP, 7, Instant(20));
        assert_eq!(freshness.age(GROUP, 6, Instant(50)), None);
        let age = freshness.age(GROUP, 7, Instant(50));
        assert_eq!(age, Some(Duration::from_nanos(30)));
        freshness.forget(GROUP);
        assert_eq!(freshness.age(GROUP, 7, Instant(50)), None);
    }

    #[test]
    fn stale_confirmations_are_ignored() {
        let mut freshness = Freshness::default();
        freshness.confirmed(GROUP, 8, Instant(20));
        freshness.confirmed(GROUP, 7, Instant(10));
        assert_eq!(freshness.age(GROUP, 7, Instant(50)), None);
    }
}
