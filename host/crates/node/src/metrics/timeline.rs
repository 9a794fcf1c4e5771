//! When the entries that clients wait for here were appended, stored, committed and applied. The work is for each entry,
//! however many commands are in it, and only a slow command looks anything up.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use coracle_driver::task::Task;
use coracle_driver::{Write, WriteKind};
use coracle_proto::{GroupId, Index};

/// Entries of one group that are followed at once.
const MAX_OPEN: usize = 4096;

/// Applied entries of all groups that are remembered. They are asked for right after their answer.
const MAX_DONE: usize = 16_384;

#[derive(Debug, Default)]
pub(crate) struct Timeline {
    /// Ascending by index.
    open: Mutex<BTreeMap<GroupId, VecDeque<Open>>>,
    done: Mutex<VecDeque<Timed>>,
}

#[derive(Debug)]
struct Open {
    index: Index,
    appended: Instant,
    stored: Option<Instant>,
    committed: Option<Instant>,
}

/// What applying an entry has taken.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cost {
    pub(crate) time: Duration,
    pub(crate) commands: u64,
    pub(crate) fuel: u64,
}

/// An entry that was applied.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timed {
    pub(crate) at: (GroupId, Index),
    pub(crate) log: Duration,
    pub(crate) quorum: Duration,
    pub(crate) guest: Cost,
}

impl Timeline {
    /// Reads what a turn of consensus has appended and committed. Call it before its writes go to the log.
    pub(crate) fn decided(&self, tasks: &[(GroupId, Task)]) {
        if tasks.is_empty() {
            return;
        }
        let (now, mut open) = (Instant::now(), lock(&self.open));
        for (group, task) in tasks {
            match task {
                Task::Expect { position, .. } => {
                    let (entries, index) = (open.entry(*group).or_default(), position.index);
                    // Another leader has overwritten those.
                    entries.truncate(entries.partition_point(|it| it.index < index));
                    if entries.len() < MAX_OPEN {
                        entries.push_back(Open {
                            index,
                            appended: now,
                            stored: None,
                            committed: None,
                        });
                    }
                }
                Task::Apply { through } => {
                    stamp(open.get_mut(group), *through, now, |it| &mut it.committed)
                }
                _ => {}
            }
        }
    }

    /// These writes are durable.
    pub(crate) fn stored(&self, writes: &[Write]) {
        let (now, mut open) = (Instant::now(), lock(&self.open));
        for write in writes {
            if let WriteKind::Append { entries, .. } = &write.kind
                && let Some(last) = entries.last()
            {
                stamp(open.get_mut(&write.group), last.index, now, |it| {
                    &mut it.stored
                });
            }
        }
    }

    /// Whether a client waits here for an entry of the group.
    pub(crate) fn follows(&self, group: GroupId) -> bool {
        lock(&self.open).contains_key(&group)
    }

    /// A turn of the group's worker has ended with the entry at `index`.
    pub(crate) fn applied(&self, group: GroupId, index: Index, guest: Cost) {
        let entry = self.close(group, index).filter(|it| it.index == index);
        let Some(Open {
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
        done.push_back(Timed {
            at: (group, index),
            log: stored - appended,
            quorum: committed - stored,
            guest,
        });
    }

    /// The group has left this node.
    pub(crate) fn forget(&self, group: GroupId) {
        lock(&self.open).remove(&group);
    }

    /// Those of these entries that are remembered.
    pub(crate) fn find(&self, wanted: &BTreeSet<(GroupId, Index)>) -> Vec<Timed> {
        let done = lock(&self.done);
        let found = done.iter().rev().filter(|it| wanted.contains(&it.at));
        found.take(wanted.len()).copied().collect()
    }

    /// Stops following entries up to an index, and answers the last of them.
    fn close(&self, group: GroupId, through: Index) -> Option<Open> {
        let mut open = lock(&self.open);
        let entries = open.get_mut(&group)?;
        let count = entries.partition_point(|it| it.index <= through);
        let last = entries.drain(..count).next_back();
        if entries.is_empty() {
            open.remove(&group);
        }
        last
    }
}

/// Gives the entries up to an index a time that they lack.
fn stamp(
    entries: Option<&mut VecDeque<Open>>,
    through: Index,
    now: Instant,
    time: fn(&mut Open) -> &mut Option<Instant>,
) {
    let Some(entries) = entries else { return };
    let count = entries.partition_point(|it| it.index <= through);
    let times = entries.range_mut(..count).rev().map(time);
    times
        .take_while(|it| it.is_none())
        .for_each(|it| *it = Some(now));
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
