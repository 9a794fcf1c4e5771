//! Tracks how long nodes or groups have met a condition.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_proto::{Instant, NodeId};

/// The time since which each node or group has continuously met a condition.
#[derive(Debug)]
pub(super) struct ConditionTimer<Id = NodeId>(BTreeMap<Id, Instant>);

impl<Id> Default for ConditionTimer<Id> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<Id: Ord + Copy> ConditionTimer<Id> {
    /// Records that exactly `ids` meet the condition now. Returns those that have met it for at least `time`.
    pub(super) fn update(
        &mut self,
        now: Instant,
        ids: impl IntoIterator<Item = Id>,
        time: Duration,
    ) -> Vec<Id> {
        let since = |id| (id, self.0.get(&id).copied().unwrap_or(now));
        self.0 = ids.into_iter().map(since).collect();
        let lasting = self
            .0
            .iter()
            .filter(|(_, since)| now.since(**since) >= time);
        lasting.map(|(id, _)| *id).collect()
    }

    /// Returns those that met the condition at the last update.
    pub(super) fn ids(&self) -> impl Iterator<Item = Id> {
        self.0.keys().copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
