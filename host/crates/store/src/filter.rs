//! The compaction filter, which drops the rows of cleared tables and aborts merges that lack disk space or are no
//! longer needed.

use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, Weak};

use coracle_contract::rows::Live;
use lsm_tree::compaction::filter::Context;
use lsm_tree::compaction::{CompactionFilter, Factory, ItemAccessor, Verdict};

use crate::tree::Slot;
use crate::{Room, locked};

/// The number of bytes written between disk space checks.
const STEP_BYTES: u64 = 1 << 20;

/// A weak reference to the newest tree of a folder.
pub(crate) type NewestTree = Arc<Mutex<Weak<Slot>>>;

/// A write budget that checks for disk space once per `STEP_BYTES`.
pub(crate) struct WriteBudget {
    room: Room,
    remaining_bytes: u64,
}

pub(crate) struct Filters {
    pub(crate) newest: NewestTree,
    pub(crate) room: AssertUnwindSafe<Room>,
}

struct Filter {
    newest: NewestTree,
    live: Arc<Live>,
    budget: WriteBudget,
}

impl WriteBudget {
    pub(crate) fn new(room: &Room) -> Self {
        Self {
            room: Arc::clone(room),
            remaining_bytes: 0,
        }
    }

    pub(crate) fn take(&mut self, bytes: usize) -> io::Result<()> {
        let bytes = bytes as u64;
        if self.remaining_bytes < bytes {
            self.remaining_bytes = bytes.max(STEP_BYTES);
            (self.room)(self.remaining_bytes)?;
        }
        self.remaining_bytes -= bytes;
        Ok(())
    }
}

impl Factory for Filters {
    fn name(&self) -> &str {
        "cleared tables"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        let slot = locked(&self.newest).upgrade();
        Box::new(Filter {
            newest: Arc::clone(&self.newest),
            live: slot
                .map(|slot| Arc::clone(&locked(&slot).live))
                .unwrap_or_default(),
            budget: WriteBudget::new(&self.room),
        })
    }
}

impl CompactionFilter for Filter {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        // The tree was dropped, so nothing will read the result of this merge.
        if locked(&self.newest).strong_count() == 0 {
            return Err(io::Error::from(io::ErrorKind::Interrupted).into());
        }
        if !self.live.has(item.key()) {
            return Ok(Verdict::Destroy);
        }
        self.budget.take(item.key().len() + item.value()?.len())?;
        Ok(Verdict::Keep)
    }
}
