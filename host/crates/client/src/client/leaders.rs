//! Which node leads each fsm, so that its requests need no further hop.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::{Consistency, Inner, QueryOptions};

/// Fsms whose leaders are remembered. One that is forgotten costs a forwarded request.
const MAX_LEADERS: usize = 1 << 16;

#[derive(Debug, Default)]
pub(super) struct Leaders(Mutex<HashMap<String, u64>>);

impl Leaders {
    /// Takes the leader that an answer has named, if any.
    pub(super) fn note(&self, fsm: &str, leader: Option<u64>) {
        let Some(leader) = leader.filter(|it| *it != 0) else {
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
    /// A stale query must not depend on a leader.
    pub(super) fn prefers_leader(&self) -> bool {
        self.consistency != Consistency::Stale
    }
}

impl Inner {
    /// The endpoint of an fsm's leader if it has answered and not failed lately, or else the usual one.
    pub(super) fn route(&self, fsm: Option<&str>) -> usize {
        let fsm = fsm.filter(|_| self.seeks_leaders);
        let leader = fsm.and_then(|fsm| self.leaders.all().get(fsm).copied());
        // Only a client that follows the members opens connections for this.
        let may_look = self.follower.get().is_some();
        let found = leader.and_then(|node| self.links.find_sound(node, may_look));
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
