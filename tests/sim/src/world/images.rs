//! What a node does with images at times of its own choosing. None of it may change what a replica computes: their chains
//! and the digests of their images are compared in every run.

use coracle_driver::fsm::Mode;
use coracle_driver::task::Task;
use coracle_proto::{GroupId, NodeId};

use super::{Action, World};
use crate::plan::MS;

/// So many times in a thousand, a worker that has nothing more to do is told to rest or to sleep.
const IDLE_PER_MILLE: u64 = 60;

impl World {
    /// The saver may be slower than the next checkpoints, and than a crash.
    pub(super) fn save_soon(&mut self, node: NodeId, group: GroupId) {
        let (life, longest) = (self.life(node), *self.random.pick(&[2, 30, 400]));
        let time = self.random.below(longest * MS);
        self.after(time, Action::Save { node, life, group });
    }

    pub(super) fn save(&mut self, node: NodeId, life: u64, group: GroupId) {
        if self.life(node) != life {
            return;
        }
        let worker = self.running(node).and_then(|it| it.workers.get(&group));
        if let Some(saver) = worker.map(|it| it.saver()).filter(|it| it.is_due()) {
            saver.run(|| {});
            self.count("images saved beside commands");
            self.push(node, group, Task::Saved);
        }
    }

    pub(super) fn idle(&mut self, node: NodeId, group: GroupId) {
        let worker = self.running(node).and_then(|it| it.workers.get(&group));
        match worker.map(|it| it.status().mode) {
            Some(Mode::Imaged) if self.random.chance(IDLE_PER_MILLE) => {
                let task = self.random.pick(&[Task::Rest, Task::Sleep]).clone();
                self.push(node, group, task);
            }
            Some(Mode::Asleep) => self.count("fsms asleep"),
            _ => {}
        }
    }
}
