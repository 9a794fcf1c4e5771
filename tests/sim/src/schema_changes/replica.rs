//! A production worker, driven by the committed log.

use std::sync::Arc;

use coracle_contract::rows::Rows;
use coracle_doubles::kv::NativeKvs;
use coracle_doubles::store::MemoryStore;
use coracle_driver::SnapshotRef;
use coracle_driver::fsm::{Worker, WorkerContext, WorkerOptions};
use coracle_driver::task::{Answer, Outcome, Progress, Report, Task};
use coracle_proto::GroupId;

use super::files::Files;
use crate::invariants::Violation;
use crate::links::replica::{Log, floor};

const GROUP: GroupId = GroupId(10);

#[derive(Debug)]
pub(super) struct Replica {
    context: WorkerContext,
    pub(super) worker: Worker,
    pub(super) snapshot: Option<SnapshotRef>,
}

impl Replica {
    pub(super) fn new(
        log: &Arc<Log>,
        files: &Files,
        is_imaged: bool,
        (freeze_entries, flush_bytes): (u64, u64),
    ) -> Self {
        let machines = NativeKvs::new();
        machines.set_imaged(is_imaged);
        machines.set_store(MemoryStore::linked(flush_bytes));
        let context = WorkerContext {
            log: Arc::clone(log) as _,
            snapshots: Arc::new(files.clone()),
            machines: Arc::new(machines),
            directory: Default::default(),
            options: WorkerOptions {
                freeze_entries,
                ..WorkerOptions::default()
            },
        };
        Self {
            worker: Worker::new(GROUP, context.clone(), &floor(None)),
            context,
            snapshot: None,
        }
    }

    /// Runs until there is nothing to do, and returns the last outcome that a waiter got.
    pub(super) fn tell(&mut self, task: Task) -> Option<Outcome> {
        self.worker.push(task);
        let mut last = None;
        loop {
            let (reports, has_more) = self.worker.run(usize::MAX);
            for report in reports {
                match report {
                    Report::Answer {
                        answer: Answer::Applied { outcome, .. },
                        ..
                    } => last = Some(outcome),
                    Report::Progress(Progress::Checkpointed(snapshot)) => {
                        self.snapshot = Some(snapshot)
                    }
                    _ => {}
                }
            }
            if self.worker.saver().is_due() {
                self.worker.saver().run(|| {});
            } else if !has_more {
                return last;
            }
        }
    }

    pub(super) fn restart(&mut self) {
        self.worker = Worker::new(GROUP, self.context.clone(), &floor(self.snapshot.clone()));
    }

    pub(super) fn rows(&self) -> Result<Rows, Violation> {
        self.worker
            .rows()
            .map(|(_, rows)| rows)
            .ok_or_else(|| Violation {
                invariant: "replicas keep running",
                detail: format!("{:?}", self.worker.status().state),
            })
    }
}
