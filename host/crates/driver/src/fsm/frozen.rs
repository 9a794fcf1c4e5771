//! The newest image of an fsm, in memory. A failed call is undone from it, and queries run on its forks.
//!
//! When it is taken is this replica's own affair, because an image is exact. Each freeze costs a copy of every page that
//! has changed, and each failed call costs the entries since the last freeze.

use std::sync::Arc;

use coracle_contract::{Environment, Image, MachineSpec};
use coracle_proto::{Entry, Index};

use super::history::{Instance, Stop, Trouble};
use super::options::{SMALL_BYTES, WorkerContext};
use super::saver::Past;
use super::status::{Mode, WorkerState};
use super::worker::{Due, Worker};
use crate::task::{Progress, Step};

/// An image, and where in the log it was taken.
#[derive(Debug, Clone)]
pub(super) struct Frozen {
    pub(super) image: Arc<dyn Image>,
    pub(super) at: Index,
    pub(super) time: u64,
}

impl Frozen {
    /// The image of a history point.
    pub(super) fn behind(entry: &Entry, environment: &Environment, image: &Arc<dyn Image>) -> Self {
        Self {
            image: Arc::clone(image),
            at: entry.index,
            time: environment.time,
        }
    }

    /// Of an instance as it is now.
    pub(super) fn of(instance: &mut Instance) -> Result<Self, Stop> {
        let (at, time) = (instance.at, instance.time);
        let image = instance.machine.freeze();
        let image = image.map_err(|fault| Trouble::of(Step::Snapshot, fault).unexpected(at))?;
        Ok(Self { image, at, time })
    }

    pub(super) fn fork(
        &self,
        context: &WorkerContext,
        spec: &MachineSpec,
        slack: bool,
    ) -> Result<Instance, Trouble> {
        let machine = context.machines.fork(spec, &*self.image, slack);
        Ok(Instance {
            machine: machine.map_err(|fault| Trouble::of(Step::Restore, fault))?,
            at: self.at,
            time: self.time,
            fuel: 0,
        })
    }
}

impl Worker {
    /// The image of the live instance, between two entries.
    pub(super) fn freeze(&mut self) -> Result<Arc<dyn Image>, Stop> {
        if let Some(frozen) = self.frozen.as_ref().filter(|it| it.at == self.applied) {
            return Ok(Arc::clone(&frozen.image));
        }
        let Some(live) = &mut self.live else {
            return Err(Stop::Host("no instance to freeze".into()));
        };
        // Every page that changes would be copied once more for an older image that somebody still has.
        self.frozen = None;
        self.published.withdraw();
        let frozen = Frozen::of(live);
        (self.frozen, self.unfrozen) = (frozen.clone().ok(), Due::default());
        self.publish_state();
        frozen.map(|frozen| frozen.image)
    }

    pub(super) fn freeze_if_due(&mut self) -> Result<(), Stop> {
        let (Mode::Imaged, Some(live)) = (self.mode, &self.live) else {
            return Ok(());
        };
        let options = self.context.options.for_memory(live.machine.memory_bytes());
        if self.frozen.is_none()
            || options.freezes_after(&self.unfrozen)
            || live.machine.touched_pages() > options.freeze_pages
        {
            self.freeze()?;
        }
        Ok(())
    }

    /// Goes on with an instance that comes from no image of the history so far.
    pub(super) fn begin_anew(&mut self, instance: Instance) {
        (self.frozen, self.past) = (None, Past::default());
        self.totals.beginnings += 1;
        self.go_live(instance);
    }

    /// Nothing has happened for a while. A failed call will repeat nothing, and the instance gives up its copies of pages:
    /// it keeps those only that have changed since the freeze before.
    pub(super) fn rest(&mut self) -> Result<(), Stop> {
        if self.mode != Mode::Imaged || !self.is_idle() {
            return Ok(());
        }
        self.freeze()?;
        // This changes no page, so readers keep what they have.
        if let (Some(frozen), Some(live)) = (&mut self.frozen, &mut self.live) {
            frozen.image = Frozen::of(live)?.image;
        }
        Ok(())
    }

    /// Gives up instance and image if they can be made again in a moment. If not, it asks for a history point.
    pub(super) fn sleep(&mut self) {
        let (Mode::Imaged, Some(live), Some(origin)) = (self.mode, &self.live, &self.origin) else {
            return;
        };
        if !self.is_idle() || !self.unsaved.is_empty() {
            return;
        }
        let is_small = origin.snapshot.is_none() && live.machine.memory_bytes() <= SMALL_BYTES;
        if (origin.is_image || is_small) && !self.context.options.freezes_after(&self.due) {
            (self.live, self.frozen, self.past) = (None, None, Past::default());
            self.mode = Mode::Asleep;
        } else {
            self.progress(Progress::CheckpointDue { urgent: false });
        }
    }

    pub(super) fn wake(&mut self) {
        if self.mode == Mode::Asleep {
            self.mode = Mode::Imaged;
        }
    }

    fn is_idle(&self) -> bool {
        self.applied == self.commit && self.state() == WorkerState::Running
    }
}
