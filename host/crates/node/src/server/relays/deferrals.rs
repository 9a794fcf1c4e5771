//! Keeps the [`Turns`] of the fsms that this node leads, and that have deferred incoming messages.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_driver::links::{Sender, Turns};
use coracle_proto::GroupId;

use crate::server::clock::Clock;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::fsms::Fsms;

/// Decides which deliveries wait, so that commands get a turn at a full queue.
#[derive(Debug)]
pub(super) struct Deferrals {
    cluster: Arc<ClusterView>,
    fsms: Arc<Fsms>,
    clock: Clock,
    by_group: Mutex<BTreeMap<GroupId, Turns>>,
}

impl Deferrals {
    pub(super) fn new(parts: &Components) -> Self {
        Self {
            cluster: Arc::clone(&parts.cluster),
            fsms: Arc::clone(&parts.fsms),
            clock: Clock::start(),
            by_group: Mutex::default(),
        }
    }

    /// See [`Turns::must_wait`].
    pub(super) fn must_wait(&self, group: GroupId, sender: &Sender) -> bool {
        let view = self.fsms.links(group);
        let mut by_group = self.by_group();
        let found = by_group.get_mut(&group).zip(view);
        found.is_some_and(|(turns, view)| turns.must_wait(self.clock.now(), &view, sender))
    }

    /// Records the result of a delivery that was proposed.
    pub(super) fn record(&self, group: GroupId, sender: Sender, is_cut_short: bool) {
        if !is_cut_short {
            if let Some(turns) = self.by_group().get_mut(&group) {
                turns.record_complete(&sender);
            }
        } else if let Some(view) = self.fsms.links(group) {
            let mut by_group = self.by_group();
            if !by_group.contains_key(&group) {
                by_group.retain(|group, _| self.cluster.leaders.is_local(*group));
            }
            let turns = by_group.entry(group).or_default();
            turns.record_deferred(self.clock.now(), &view, sender);
        }
    }

    fn by_group(&self) -> MutexGuard<'_, BTreeMap<GroupId, Turns>> {
        self.by_group.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
