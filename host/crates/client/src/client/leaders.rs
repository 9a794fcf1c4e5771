//! Caches the leader of each fsm, so that requests do not have to be forwarded.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::{Consistency, Inner, QueryOptions};

/// The maximum number of cached leaders. A cache miss costs one forwarded request.
const MAX_LEADERS: usize = 1 << 16;

#[derive(Debug, Default)]
pub(super) struct Leaders(Mutex<HashMap<String, u64>>);

impl Leaders {
    /// Caches the leader that a response reported, if any.
    pub(super) fn note(&self, fsm: &str, leader: Option<u64>) {
        let Some(leader) = leader.filter(|node| *node != 0) else {
            return;
        };
        let mut all = self.all();
        if let Some(known) = all.get_mut(fsm) {
            *known = leader;
            return;
        }
        if all.len() >= MAX_LEADERS {
            all.clear();
        }
        all.insert(fsm.to_owned(), leader);
    }

    fn all(&self) -> MutexGuard<'_, HashMap<String, u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl QueryOptions {
    /// Returns whether to send the query to the leader. A stale query must not depend on a leader.
    pub(super) fn prefers_leader(&self) -> bool {
        self.consistency != Consistency::Stale
    }
}

impl Inner {
    /// Returns the index of the endpoint for a request: the fsm's leader if that is known and has not failed recently,
    /// otherwise the current endpoint.
    pub(super) fn route(&self, fsm: Option<&str>) -> usize {
        let fsm = fsm.filter(|_| self.routes_to_leaders);
        let leader = fsm.and_then(|fsm| self.leaders.all().get(fsm).copied());
        // Only a client with member discovery opens extra connections to find the leader.
        let may_probe = self.member_refresher.get().is_some();
        let found = leader.and_then(|node| self.connections.find_healthy(node, may_probe));
        found.unwrap_or_else(|| self.current())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_so_many_leaders_are_remembered() {
        let leaders = Leaders::default();
        for fsm in 0..=MAX_LEADERS {
            leaders.note(&fsm.to_string(), Some(1));
        }
        assert!((1..=MAX_LEADERS).contains(&leaders.all().len()));
    }
}
