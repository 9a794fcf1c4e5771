//! Undoes the memory writes of queries on a query instance.
//!
//! An *image* is a memory snapshot of a plugin instance, and a *fork* is a copy-on-write instance created from an
//! image. A *query instance* is a fork that answers queries. To stay current, it also replays the commands that were
//! applied after its image. Even a read-only query writes to memory, and those writes must not affect later commands.
//! The instance therefore repeats this cycle:
//!
//! 1. It replays commands, which makes its savepoint outdated (`invalidate`).
//! 2. Before the first query, it copies the pages that those commands wrote (`set`).
//! 3. Before the next command, it restores the pages that queries wrote, from those copies or from the image
//!    (`restore_pages`).
//!
//! The kernel reports which pages were written. Creating a new fork instead of step 3 would mean replaying all commands
//! since the image each time.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::sync::{Arc, Weak};

use coracle_contract::{PAGE_BYTES, Page};

use super::arena::Arena;
use super::lineage::{ImagePages, bytes, page_number};
use super::mapping::Memory;
use crate::budget::Share;

/// The memory of a query instance after its last command, stored as the pages that differ from its image.
#[derive(Debug)]
pub(super) struct Savepoint {
    /// The image that the instance was forked from. The reference is weak, because keeping an old image alive forces
    /// the host to copy the old pages whenever it takes a newer image.
    image: Weak<ImagePages>,
    memories: Vec<SavedMemory>,
    /// Whether commands have run since the pages were last copied.
    is_outdated: bool,
    /// Whether the kernel should track writes. Tracking write-protects the pages, which also slows the first read of
    /// each page, so it stays off until the first undo.
    tracks_writes: bool,
    /// The part of the node's memory budget that the copied pages use.
    reservation: Share,
}

#[derive(Debug, Default)]
struct SavedMemory {
    /// Copies of the pages that may differ from the image.
    pages: BTreeMap<usize, Box<Page>>,
    /// The number of pages for which the kernel tracks writes.
    tracked: usize,
}

impl Savepoint {
    /// Creates the savepoint for a new fork of `image`.
    pub(super) fn new(image: &Arc<ImagePages>, memories: usize, reservation: Share) -> Self {
        Self {
            image: Arc::downgrade(image),
            memories: (0..memories).map(|_| SavedMemory::default()).collect(),
            is_outdated: false,
            tracks_writes: false,
            reservation,
        }
    }

    /// Returns the image, or `None` once a newer one has replaced it.
    pub(super) fn image(&self) -> Option<Arc<ImagePages>> {
        self.image.upgrade()
    }

    /// Records that a command is about to run.
    pub(super) fn invalidate(&mut self) {
        self.is_outdated = true;
    }

    /// Copies the pages that commands have written.
    pub(super) fn set(&mut self, memories: &mut [Memory]) -> io::Result<()> {
        let Some(image) = self.image().filter(|_| self.is_outdated) else {
            return Ok(());
        };
        let arena = image.lineage.arena();
        for (memory_index, (saved, memory)) in self.memories.iter_mut().zip(memories).enumerate() {
            for page in saved.written(arena, memory, true)? {
                let current = memory.bytes(bytes(&(page..page + 1)));
                if let Some(copy) = saved.copy(&image, (memory_index, page), current)? {
                    copy.copy_from_slice(current);
                }
            }
            let size = memory.len() / PAGE_BYTES;
            if self.tracks_writes && arena.track(memory, &(saved.tracked..size))? {
                saved.tracked = size;
            }
        }
        self.is_outdated = false;
        self.update_reservation();
        Ok(())
    }

    /// Restores the pages written since the savepoint was set. The memories must not have grown.
    pub(super) fn restore_pages(
        &mut self,
        image: &ImagePages,
        memories: &mut [Memory],
    ) -> io::Result<()> {
        for (memory_index, (saved, memory)) in self.memories.iter_mut().zip(memories).enumerate() {
            for page in saved.written(image.lineage.arena(), memory, false)? {
                let current = memory.bytes(bytes(&(page..page + 1)));
                if let Some(copy) = saved.copy(image, (memory_index, page), current)? {
                    current.copy_from_slice(copy);
                }
            }
        }
        self.tracks_writes = true;
        self.update_reservation();
        Ok(())
    }

    /// Writes the saved pages into another fork of the same image, and transfers the savepoint to that fork.
    pub(super) fn move_to(&mut self, memories: &mut [Memory]) {
        for (saved, memory) in self.memories.iter_mut().zip(memories) {
            saved.tracked = 0;
            for (page, copy) in &saved.pages {
                let page = memory.bytes(bytes(&(*page..page + 1)));
                page.copy_from_slice(&**copy);
            }
        }
        self.tracks_writes = false;
    }

    fn update_reservation(&mut self) {
        let pages: usize = self.memories.iter().map(|memory| memory.pages.len()).sum();
        self.reservation.set((pages * PAGE_BYTES) as u64);
    }
}

impl SavedMemory {
    /// Returns the saved copy of a page, creating it from the image if necessary.
    ///
    /// Returns `None` instead of creating a copy if the `current` contents equal the image. Some kernels cannot
    /// report written pages, so every page is passed here, and copying them all would double the memory.
    fn copy(
        &mut self,
        image: &ImagePages,
        (memory_index, page): (usize, usize),
        current: &[u8],
    ) -> io::Result<Option<&mut Page>> {
        match self.pages.entry(page) {
            Entry::Occupied(copy) => Ok(Some(copy.into_mut())),
            Entry::Vacant(vacant) => {
                let mut original = [0; PAGE_BYTES];
                if page < image.sizes()[memory_index] {
                    image.read(page_number(memory_index, page), &mut original)?;
                }
                Ok((original != current).then(|| &mut **vacant.insert(Box::new(original))))
            }
        }
    }

    /// Returns the pages that may have been written since the last call with `mark_clean` set.
    fn written(&self, arena: &Arena, memory: &Memory, mark_clean: bool) -> io::Result<Vec<usize>> {
        let mut pages = arena.written_pages(memory, &(0..self.tracked), mark_clean)?;
        pages.extend(arena.private_pages(memory, &(self.tracked..memory.len() / PAGE_BYTES))?);
        Ok(pages)
    }
}
