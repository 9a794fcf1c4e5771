//! Tracks how long nodes have met a condition.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_proto::{Instant, NodeId};

/// The time since which each node has continuously met a condition.
#[derive(Debug, Default)]
pub(super) struct ConditionTimer(BTreeMap<NodeId, Instant>);

impl ConditionTimer {
    /// Records that exactly `nodes` meet the condition now. Returns those that have met it for at least `time`.
    pub(super) fn update(
        &mut self,
        now: Instant,
        nodes: impl IntoIterator<Item = NodeId>,
        time: Duration,
    ) -> Vec<NodeId> {
        let since = |node| (node, self.0.get(&node).copied().unwrap_or(now));
        self.0 = nodes.into_iter().map(since).collect();
        let lasting = self
            .0
            .iter()
            .filter(|(_, since)| now.since(**since) >= time);
        lasting.map(|(node, _)| *node).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
