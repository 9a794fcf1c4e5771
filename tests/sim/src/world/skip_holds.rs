//! Simulates the record that a host writes before it proposes a skip.
//!
//! After a restart, the record keeps the replica from applying the entry until the skip is decided. The replica might
//! otherwise save the entry in a snapshot, and a forced skip would then leave no replica with a usable state.

use coracle_driver::task::{Task, WaiterId};
use coracle_proto::{GroupId, Index, NodeId};

use super::World;
use crate::plan::MS;

/// The minimum duration of a hold, in nanoseconds. The leader proposes its skip well within this time.
const HOLD_TIME: u64 = 2000 * MS;

/// The waiter of a hold that is restored when a worker starts.
const RESUMED: WaiterId = WaiterId(u64::MAX);

#[derive(Debug)]
pub(crate) struct SkipHold {
    /// The entry to skip.
    index: Index,
    since: u64,
    /// A term and the last entry that its leader had written. No earlier skip can commit after that entry.
    decided_by: Option<(u64, Index)>,
}

impl SkipHold {
    /// Returns the task that restores the hold in a new worker.
    pub(crate) fn resume(&self) -> Task {
        Task::Hold {
            waiter: RESUMED,
            index: self.index,
        }
    }
}

impl World {
    pub(super) fn record_skip_hold(&mut self, node: NodeId, group: GroupId, index: Index) {
        let hold = SkipHold {
            index,
            since: self.now,
            decided_by: None,
        };
        if let Some(process) = self.processes.get_mut(&node) {
            process.skip_holds.insert(group, hold);
        }
    }

    /// Ends the holds whose skips are decided.
    pub(super) fn release_skip_holds(&mut self) {
        let mut released = Vec::new();
        for process in self.processes.values_mut() {
            let Some(running) = &mut process.running else {
                continue;
            };
            process.skip_holds.retain(|group, hold| {
                let Some(raft) = running.node.status(*group).map(|status| status.raft) else {
                    return false;
                };
                let term = raft.hard_state.term;
                if self.now < hold.since + HOLD_TIME
                    || raft.leader.is_none()
                    || raft.last.term != term
                {
                    return true;
                }
                hold.decided_by.take_if(|(earlier, _)| *earlier != term);
                let (_, last) = *hold.decided_by.get_or_insert((term, raft.last.index));
                if raft.commit < last {
                    return true;
                }
                if let Some(worker) = running.workers.get_mut(group) {
                    worker.push(Task::Release { waiter: RESUMED });
                    released.push((process.id, *group));
                }
                false
            });
        }
        for (node, group) in released {
            self.work_soon(node, group);
        }
    }
}
