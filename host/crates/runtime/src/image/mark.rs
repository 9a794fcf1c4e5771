//! Records a query instance's state before its queries, so that they can be undone in place.
//!
//! Forking again after each write would replay all commands since the image. Instead, the instance copies each page
//! that its commands have written since the fork, and the image supplies the rest. The kernel reports the written
//! pages.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::sync::{Arc, Weak};

use coracle_contract::{PAGE_BYTES, Page};

use super::arena::Arena;
use super::lineage::{Version, bytes, number};
use super::mapping::Memory;
use crate::budget::Share;

/// The pages of a fork as its commands have left them.
#[derive(Debug)]
pub(super) struct Mark {
    /// The fork's image. The reference is weak, because every freeze would have to copy pages for a retained image.
    image: Weak<Version>,
    memories: Vec<MarkedMemory>,
    /// Commands were called since the pages were last copied.
    is_outdated: bool,
    /// Whether to track writes. Tracking slows each page's first read, so it stays off until the first undo.
    tracks: bool,
    share: Share,
}

#[derive(Debug, Default)]
struct MarkedMemory {
    /// Copies of the pages that may differ from the image.
    pages: BTreeMap<usize, Box<Page>>,
    /// The number of pages for which the kernel tracks writes.
    tracked: usize,
}

impl Mark {
    /// Creates the mark for a new fork of `image`.
    pub(super) fn new(image: &Arc<Version>, memories: usize, share: Share) -> Self {
        Self {
            image: Arc::downgrade(image),
            memories: (0..memories).map(|_| MarkedMemory::default()).collect(),
            is_outdated: false,
            tracks: false,
            share,
        }
    }

    /// Returns the image, or `None` once a newer one has replaced it.
    pub(super) fn image(&self) -> Option<Arc<Version>> {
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
        for (at, (marked, memory)) in self.memories.iter_mut().zip(memories).enumerate() {
            for page in marked.written(arena, memory, true)? {
                let now = memory.bytes(bytes(&(page..page + 1)));
                if let Some(copy) = marked.copy(&image, (at, page), now)? {
                    copy.copy_from_slice(now);
                }
            }
            let size = memory.len() / PAGE_BYTES;
            if self.tracks && arena.track(memory, &(marked.tracked..size))? {
                marked.tracked = size;
            }
        }
        self.is_outdated = false;
        self.count();
        Ok(())
    }

    /// Restores the pages written since the mark was set. The memories must not have grown.
    pub(super) fn restore_pages(
        &mut self,
        image: &Version,
        memories: &mut [Memory],
    ) -> io::Result<()> {
        for (at, (marked, memory)) in self.memories.iter_mut().zip(memories).enumerate() {
            for page in marked.written(image.lineage.arena(), memory, false)? {
                let now = memory.bytes(bytes(&(page..page + 1)));
                if let Some(copy) = marked.copy(image, (at, page), now)? {
                    now.copy_from_slice(copy);
                }
            }
        }
        self.tracks = true;
        self.count();
        Ok(())
    }

    /// Writes the saved pages into another fork of the same image, and transfers the mark to that fork.
    pub(super) fn move_to(&mut self, memories: &mut [Memory]) {
        for (marked, memory) in self.memories.iter_mut().zip(memories) {
            marked.tracked = 0;
            for (page, copy) in &marked.pages {
                let page = memory.bytes(bytes(&(*page..page + 1)));
                page.copy_from_slice(&**copy);
            }
        }
        self.tracks = false;
    }

    fn count(&mut self) {
        let pages: usize = self.memories.iter().map(|memory| memory.pages.len()).sum();
        self.share.set((pages * PAGE_BYTES) as u64);
    }
}

impl MarkedMemory {
    /// Returns the saved copy of a page, or `None` if there is none and `now` equals the image. Some kernels cannot
    /// report written pages, and copying every page would double the memory.
    fn copy(
        &mut self,
        image: &Version,
        (at, page): (usize, usize),
        now: &[u8],
    ) -> io::Result<Option<&mut Page>> {
        match self.pages.entry(page) {
            Entry::Occupied(copy) => Ok(Some(copy.into_mut())),
            Entry::Vacant(place) => {
                let mut was = [0; PAGE_BYTES];
                if page < image.sizes()[at] {
                    image.read(number(at, page), &mut was)?;
                }
                Ok((was != now).then(|| &mut **place.insert(Box::new(was))))
            }
        }
    }

    /// Returns the pages that may have been written since the last call with `forget`.
    fn written(&self, arena: &Arena, memory: &Memory, forget: bool) -> io::Result<Vec<usize>> {
        let mut pages = arena.written_pages(memory, &(0..self.tracked), forget)?;
        pages.extend(arena.own_pages(memory, &(self.tracked..memory.len() / PAGE_BYTES))?);
        Ok(pages)
    }
}
