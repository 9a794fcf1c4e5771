//! Logs the messages and timers that an fsm has dropped.

use coracle_driver::fsm::{DroppedWork, Published, WorkerStatus};
use tracing::warn;

use crate::server::cluster::ClusterView;

/// Logs recently dropped work. Every replica does so, because the leader may fail before it applies the entry.
pub(super) fn log(cluster: &ClusterView, published: &Published, status: &WorkerStatus) {
    let (messages, timers) = (status.totals.dropped_messages, status.totals.dropped_timers);
    if messages.count == 0 && timers.count == 0 {
        return;
    }
    for work in published.take_dropped() {
        let (directory, group, now) = (cluster.directory(), status.group, cluster.time.now());
        let fsm = directory.fsm_of(group).map_or("", |(name, _)| name);
        match work {
            DroppedWork::Message { link, id, outcome } if messages.is_recent(now) => {
                let (outcome, total) = (outcome.name(), messages.count);
                warn!(%group, fsm, link, %id, outcome, total, "a message without a callback was dropped");
            }
            DroppedWork::Timer { method, cause } if timers.is_recent(now) => {
                warn!(%group, fsm, ?method, cause, total = timers.count, "a timer was dropped");
            }
            // The replica is replaying old entries.
            _ => {}
        }
    }
}
