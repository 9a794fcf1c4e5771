//! Releases the resources of idle fsms.
//!
//! A periodic *sweep* drops unused query instances, and puts idle fsms to *sleep*: their memory is released, and
//! reloaded on demand from an *image* (a memory snapshot).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coracle_driver::fsm::Published;
use coracle_driver::task::Task;
use coracle_proto::{GroupId, Index};
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::Fsms;
use crate::allocator;
use crate::server::cluster::ClusterView;
use crate::server::cluster::workers::Subscriber;
use crate::server::settings::Settings;

/// The interval between sweeps of the active fsms.
const INTERVAL: Duration = Duration::from_secs(2);

/// The idle time after which query instances are dropped.
const QUERY_INSTANCE_TIMEOUT: Duration = Duration::from_secs(60);

/// An fsm sleeps after being idle for `snapshot.sleep_after_ms` per this many bytes of memory, because a large fsm
/// wakes more slowly.
const SLEEP_BYTES: u64 = 16 << 20;

/// The number of fsms that must sleep or leave before the allocator is trimmed.
const TRIM_AFTER: usize = 256;

/// The allocator is also trimmed this long after the most recent replica has left.
const TRIM_DELAY: Duration = Duration::from_secs(3);

/// An fsm that has an image, and for how long it has applied nothing.
pub(super) type Awake = (GroupId, Duration);

/// The result of one sweep.
#[derive(Debug, Default)]
struct Sweep {
    /// The fsms whose query instances should be dropped.
    unused: Vec<Published>,
    awake: Vec<Awake>,
    /// The number of fsms that were put to sleep or have left this node.
    released_fsms: usize,
    has_departures: bool,
    /// The fsms that still hold resources, and must be swept again even without activity.
    unfinished: BTreeSet<GroupId>,
}

impl Fsms {
    /// Periodically releases the memory of idle fsms.
    pub(in crate::server) async fn sweep(
        self: Arc<Self>,
        cluster: Arc<ClusterView>,
        settings: Arc<Settings>,
    ) {
        let (mut groups, mut released_fsms) = (BTreeSet::new(), 0);
        let mut last_departure: Option<Instant> = None;
        loop {
            tokio::time::sleep(INTERVAL).await;
            if released_fsms >= TRIM_AFTER
                || last_departure.is_some_and(|at| at.elapsed() >= TRIM_DELAY)
            {
                (released_fsms, last_departure) = (0, None);
                spawn_blocking(allocator::trim);
            }
            groups.extend(cluster.workers.take_changed(Subscriber::Sleep));
            if groups.is_empty() {
                continue;
            }
            let sweep = self.sweep_once(&groups, &cluster, settings.sleep_after());
            (groups, released_fsms) = (sweep.unfinished, released_fsms + sweep.released_fsms);
            last_departure = sweep.has_departures.then(Instant::now).or(last_departure);
            self.awake.send_replace(sweep.awake);
            if !sweep.unused.is_empty() {
                spawn_blocking(move || sweep.unused.iter().for_each(Published::drop_twins));
            }
        }
    }

    /// Lets each awake fsm compact its tables. Returns the compactions that have ended, with their applied indexes.
    pub(in crate::server) fn reclaim(&self) -> Vec<(GroupId, Index)> {
        let awake = self.awake.borrow().clone();
        let ended = awake.into_iter().filter_map(|(group, _)| {
            let _ignored = self.send(group, Task::Reclaim);
            Some((
                group,
                self.hosted().get(&group)?.published.take_compaction()?,
            ))
        });
        ended.collect()
    }

    fn sweep_once(
        &self,
        groups: &BTreeSet<GroupId>,
        cluster: &ClusterView,
        sleep_after: Duration,
    ) -> Sweep {
        let mut sweep = Sweep::default();
        for group in groups {
            let mut all = self.hosted();
            let Some(hosted) = all.get_mut(group) else {
                sweep.released_fsms += 1;
                sweep.has_departures = true;
                continue;
            };
            let idle = &mut hosted.idle;
            if idle.tick(hosted.published.applied()) {
                sweep.unused.push(hosted.published.clone());
            }
            let has_image = hosted.published.has_image();
            let may_have_instances =
                !hosted.lanes.is_empty() && idle.without_queries < QUERY_INSTANCE_TIMEOUT;
            idle.is_swept = has_image || may_have_instances;
            if idle.is_swept {
                sweep.unfinished.insert(*group);
            }
            if has_image {
                sweep.awake.push((*group, idle.without_entries));
            }
            if has_image
                && let Some(status) = cluster.workers.get(*group)
                && let Some(task) = idle.task(sleep_after, status.memory_bytes)
            {
                sweep.released_fsms += usize::from(task == Task::Sleep);
                let _ignored = self.send(*group, task);
            }
        }
        sweep
    }
}

/// The idle times of an fsm.
#[derive(Debug, Default)]
pub(super) struct Idle {
    /// True if the next sweep visits this fsm even without a change notification.
    pub(super) is_swept: bool,
    applied: Index,
    without_entries: Duration,
    without_queries: Duration,
}

impl Idle {
    pub(super) fn queried(&mut self) {
        self.without_queries = Duration::ZERO;
    }

    /// Advances the idle times by one interval. Returns true if the query instances should be dropped.
    fn tick(&mut self, applied: Index) -> bool {
        self.without_entries = match std::mem::replace(&mut self.applied, applied) == applied {
            true => self.without_entries + INTERVAL,
            false => Duration::ZERO,
        };
        self.without_queries += INTERVAL;
        self.without_queries == QUERY_INSTANCE_TIMEOUT
    }

    /// Returns the task that is due for an awake fsm that supports images. A `sleep_after` of zero disables sleeping.
    fn task(&self, sleep_after: Duration, memory_bytes: u64) -> Option<Task> {
        let size_factor = u32::try_from(memory_bytes / SLEEP_BYTES).unwrap_or(u32::MAX);
        let idle = self.without_entries.min(self.without_queries);
        if !sleep_after.is_zero() && idle >= sleep_after.saturating_mul(size_factor.max(1)) {
            return Some(Task::Sleep);
        }
        (self.without_entries == INTERVAL).then_some(Task::Rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the actions in each of five intervals after an entry.
    fn tasks(sleep_after: Duration, memory_bytes: u64, is_queried: bool) -> Vec<Option<Task>> {
        let mut idle = Idle::default();
        let interval = |_| {
            if is_queried {
                idle.queried();
            }
            idle.tick(7);
            idle.task(sleep_after, memory_bytes)
        };
        (0..5).map(interval).collect()
    }

    #[test]
    fn an_idle_fsm_rests_once_and_sleeps_the_later_the_larger_it_is() {
        let (rest, sleep) = (Some(Task::Rest), Some(Task::Sleep));
        let awake = [None, rest.clone(), None, None, None];
        let small = [
            None,
            rest.clone(),
            sleep.clone(),
            sleep.clone(),
            sleep.clone(),
        ];
        assert_eq!(tasks(2 * INTERVAL, 1, false), small);
        assert_eq!(
            tasks(2 * INTERVAL, 2 * SLEEP_BYTES, false),
            [None, rest, None, None, sleep]
        );
        assert_eq!(tasks(2 * INTERVAL, 1, true), awake, "it is queried");
        assert_eq!(tasks(Duration::ZERO, 1, false), awake, "sleep is off");
    }
}
