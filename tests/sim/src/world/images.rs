//! Saves memory images and idles workers at random times. This must not affect what a replica computes, so every run
//! compares outcome chains and image digests.

use coracle_driver::fsm::Mode;
use coracle_driver::task::Task;
use coracle_proto::{GroupId, NodeId};

use super::{Action, World};
use crate::plan::MS;

/// The probability that an idle worker is told to rest or to sleep.
const IDLE_PER_MILLE: u64 = 60;

impl World {
    /// Schedules the saving of an image. Later checkpoints or a crash may come first.
    pub(super) fn save_soon(&mut self, node: NodeId, group: GroupId) {
        let (life, longest) = (self.life(node), *self.random.pick(&[2, 30, 400]));
        let time = self.random.below(longest * MS);
        self.after(time, Action::Save { node, life, group });
    }

    pub(super) fn save(&mut self, node: NodeId, life: u64, group: GroupId) {
        if self.life(node) != life {
            return;
        }
        let worker = self
            .running(node)
            .and_then(|running| running.workers.get(&group));
        if let Some(saver) = worker
            .map(|worker| worker.saver())
            .filter(|saver| saver.is_due())
        {
            saver.run(|| {});
            self.count("images saved beside commands");
            self.push(node, group, Task::Saved);
        }
    }

    pub(super) fn idle(&mut self, node: NodeId, group: GroupId) {
        let worker = self
            .running(node)
            .and_then(|running| running.workers.get(&group));
        match worker.map(|worker| worker.status().mode) {
            Some(Mode::Imaged) if self.random.chance(IDLE_PER_MILLE) => {
                let task = self.random.pick(&[Task::Rest, Task::Sleep]).clone();
                self.push(node, group, task);
            }
            Some(Mode::Asleep) => self.count("fsms asleep"),
            _ => {}
        }
    }
}
