//! Runs the driver's savers as actors on a pool of lowest-priority threads.
//!
//! A *saver* writes an *image* (a copy of a plugin instance's memory) to a snapshot file in the background.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Instant;

use coracle_driver::fsm::{Published, Saver};
use coracle_driver::task::Task;
use coracle_log::SnapshotFiles;
use coracle_proto::GroupId;

use super::Fsms;
use super::pace::SnapshotThrottle;
use super::pool::{Actor, Pool};
use crate::metrics::Metrics;

pub(super) type Savers = Pool<SaverActor>;

impl Savers {
    /// Notifies a group's saver that an image is ready to be written.
    pub(super) fn notify_image_ready(&self, group: GroupId) {
        // Errors are harmless: one queued message covers all images, and a removed group has none.
        let _already_queued = self.send(group, (), 1);
    }
}

/// A group's saver.
pub(super) struct SaverActor {
    pub(super) group: GroupId,
    pub(super) saver: Saver,
    pub(super) published: Published,
    pub(super) files: SnapshotFiles,
    pub(super) fsms: Weak<Fsms>,
    pub(super) metrics: Arc<Metrics>,
}

impl Actor for SaverActor {
    type Message = ();

    fn handle(&mut self, due: &mut VecDeque<()>) -> bool {
        due.clear();
        if !self.saver.is_due() {
            return false;
        }
        #[cfg(feature = "failpoints")]
        crate::server::failpoints::pass(crate::server::failpoints::Place::BeforeCheckpoint);
        let began = Instant::now();
        let applied = || self.published.applied();
        let mut pace = SnapshotThrottle::begin(applied());
        self.saver.run(|| pace.throttle(applied));
        self.metrics
            .fsms
            .save
            .observe(began.elapsed().as_secs_f64());
        #[cfg(feature = "failpoints")]
        crate::server::failpoints::pass(crate::server::failpoints::Place::AfterCheckpoint);
        if let Some(fsms) = self.fsms.upgrade() {
            let _ignored = fsms.send(self.group, Task::Saved);
        }
        self.saver.is_due()
    }

    fn end(&mut self, _: VecDeque<()>) {
        self.saver.end(&self.files);
    }
}
