//! The background merge thread, which serves folders round-robin, one merge at a time.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, Weak};
use std::thread;

use coracle_contract::rows::StoreError;
use tracing::warn;

use crate::folder::Folder;
use crate::locked;

#[derive(Default)]
pub(crate) struct Merger(Mutex<Queue>);

#[derive(Default)]
struct Queue {
    /// The folders waiting for a merge, without duplicates.
    waiting: VecDeque<Weak<Folder>>,
    has_thread: bool,
}

impl Merger {
    pub(crate) fn add(self: &Arc<Self>, folder: &Arc<Folder>) {
        let (mut queue, folder) = (locked(&self.0), Arc::downgrade(folder));
        queue.waiting.retain(|queued| queued.strong_count() > 0);
        if !queue.waiting.iter().any(|queued| queued.ptr_eq(&folder)) {
            queue.waiting.push_back(folder);
        }
        if !queue.has_thread {
            let (merger, thread) = (
                Arc::clone(self),
                thread::Builder::new().name("merger".into()),
            );
            // If the thread cannot start, flushes eventually merge synchronously.
            queue.has_thread = thread.spawn(move || merger.run()).is_ok();
        }
    }

    fn next(&self) -> Option<Weak<Folder>> {
        let mut queue = locked(&self.0);
        queue.has_thread = !queue.waiting.is_empty();
        queue.waiting.pop_front()
    }

    fn run(self: Arc<Self>) {
        for folder in std::iter::from_fn(|| self.next()).filter_map(|folder| folder.upgrade()) {
            // A panic in the library halts one replica, and must not end the merges of the other fsms.
            let merged = catch_unwind(AssertUnwindSafe(|| folder.merge())).unwrap_or_else(|_| {
                Err(folder.record_failure(StoreError::Damaged("a merge panicked".into())))
            });
            match merged {
                Ok(true) => self.add(&folder),
                Ok(false) => {}
                Err(error) => warn!(%error, "cannot merge the table files of an fsm"),
            }
        }
    }
}
