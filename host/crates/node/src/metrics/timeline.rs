//! Records when locally proposed entries are appended, stored, committed and applied. The cost is per entry rather than
//! per command, and only slow commands cause lookups.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use coracle_driver::task::Task;
use coracle_driver::{Write, WriteKind};
use coracle_proto::{GroupId, Index};

/// The maximum number of in-flight entries tracked per group.
const MAX_OPEN: usize = 4096;

/// The maximum number of applied entries retained across all groups. Lookups happen right after the response.
const MAX_DONE: usize = 16_384;

#[derive(Debug, Default)]
pub(crate) struct Timeline {
    /// Each group's in-flight entries, in index order.
    open: Mutex<BTreeMap<GroupId, VecDeque<PendingEntry>>>,
    done: Mutex<VecDeque<EntryTimings>>,
}

#[derive(Debug)]
struct PendingEntry {
    index: Index,
    appended: Instant,
    stored: Option<Instant>,
    committed: Option<Instant>,
}

/// The cost of applying an entry.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cost {
    pub(crate) time: Duration,
    pub(crate) commands: u64,
    pub(crate) fuel: u64,
}

/// The timings of an applied entry.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EntryTimings {
    pub(crate) at: (GroupId, Index),
    pub(crate) log: Duration,
    pub(crate) quorum: Duration,
    pub(crate) guest: Cost,
}

impl Timeline {
    /// Timestamps the appends and commits of a consensus turn. Call this before submitting its writes to the log.
    pub(crate) fn decided(&self, tasks: &[(GroupId, Task)]) {
        if tasks.is_empty() {
            return;
        }
        let (now, mut open) = (Instant::now(), lock(&self.open));
        for (group, task) in tasks {
            match task {
                Task::Expect { position, .. } => {
                    let (entries, index) = (open.entry(*group).or_default(), position.index);
                    // Entries at or above this index were overwritten by another leader.
                    entries.truncate(entries.partition_point(|entry| entry.index < index));
                    if entries.len() < MAX_OPEN {
                        entries.push_back(PendingEntry {
                            index,
                            appended: now,
                            stored: None,
                            committed: None,
                        });
                    }
                }
                Task::Apply { through } => stamp(open.get_mut(group), *through, now, |entry| {
                    &mut entry.committed
                }),
                _ => {}
            }
        }
    }

    /// Timestamps writes that have become durable.
    pub(crate) fn stored(&self, writes: &[Write]) {
        let (now, mut open) = (Instant::now(), lock(&self.open));
        for write in writes {
            if let WriteKind::Append { entries, .. } = &write.kind
                && let Some(last) = entries.last()
            {
                stamp(open.get_mut(&write.group), last.index, now, |entry| {
                    &mut entry.stored
                });
            }
        }
    }

    /// Whether a client waits here for an entry of the group.
    pub(crate) fn follows(&self, group: GroupId) -> bool {
        lock(&self.open).contains_key(&group)
    }

    /// Records that the worker has applied the entries up to `index`.
    pub(crate) fn applied(&self, group: GroupId, index: Index, guest: Cost) {
        let entry = self
            .close(group, index)
            .filter(|entry| entry.index == index);
        let Some(PendingEntry {
            appended,
            stored: Some(stored),
            committed: Some(committed),
            ..
        }) = entry
        else {
            return;
        };
        let mut done = lock(&self.done);
        if done.len() == MAX_DONE {
            done.pop_front();
        }
        done.push_back(EntryTimings {
            at: (group, index),
            log: stored - appended,
            quorum: committed - stored,
            guest,
        });
    }

    /// Stops tracking a removed group.
    pub(crate) fn forget(&self, group: GroupId) {
        lock(&self.open).remove(&group);
    }

    /// Returns the retained timings of the `wanted` entries.
    pub(crate) fn find(&self, wanted: &BTreeSet<(GroupId, Index)>) -> Vec<EntryTimings> {
        let done = lock(&self.done);
        let found = done.iter().rev().filter(|entry| wanted.contains(&entry.at));
        found.take(wanted.len()).copied().collect()
    }

    /// Stops tracking the entries up to `through`, and returns the last one.
    fn close(&self, group: GroupId, through: Index) -> Option<PendingEntry> {
        let mut open = lock(&self.open);
        let entries = open.get_mut(&group)?;
        let count = entries.partition_point(|entry| entry.index <= through);
        let last = entries.drain(..count).next_back();
        if entries.is_empty() {
            open.remove(&group);
        }
        last
    }
}

/// Sets a missing timestamp on the entries up to `through`.
fn stamp(
    entries: Option<&mut VecDeque<PendingEntry>>,
    through: Index,
    now: Instant,
    time: fn(&mut PendingEntry) -> &mut Option<Instant>,
) {
    let Some(entries) = entries else { return };
    let count = entries.partition_point(|entry| entry.index <= through);
    let times = entries.range_mut(..count).rev().map(time);
    times
        .take_while(|time| time.is_none())
        .for_each(|time| *time = Some(now));
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
