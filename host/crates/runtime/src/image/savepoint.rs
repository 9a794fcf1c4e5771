//! Saves the pages of an instance before a call, and restores them to undo the call in place.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A savepoint holds copies of the pages that
//! were written since the instance's last image. Every other page can be restored from that image.
//!
//! Successive calls write mostly the same pages, and comparing a page with its copy is much cheaper than a page fault.
//! Recently changed pages therefore stay *writable*, and are compared each time. Writing to any other page causes a
//! fault. The kernel is asked for the written pages only after a call that has had a fault, because its answer takes
//! time proportional to the memory's size.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;

use coracle_contract::{PAGE_BYTES, Page};

use super::arena::{Arena, Paging};
use super::lineage::{ImagePages, bytes, page_number, runs};
use super::mapping::Memory;

/// A writable page is protected again once it has not changed in this many comparisons, which together cost about as
/// much as protecting the page and a later fault.
const IDLE_ROUNDS: u32 = 32;

/// The number of writable pages beyond which all of them are protected at once.
pub(super) const MAX_WRITABLE_PAGES: usize = 2048;

/// One memory of an instance as it was at the savepoint.
#[derive(Debug)]
pub(super) struct SavedMemory {
    /// The memory's position among the instance's memories.
    number: usize,
    /// The memory's size in pages.
    size: usize,
    writable: BTreeMap<usize, WritablePage>,
    /// Copies of the written pages that have been protected again.
    protected: BTreeMap<usize, Box<Page>>,
    /// The number of leading pages that cannot be written without a fault, unless they are in `writable`.
    guarded: usize,
    /// The memory's count of detachments before the kernel was last asked for the written pages. It is `None` if a
    /// call has had a fault since then.
    scanned_at: Option<u64>,
    /// The comparisons since idle pages were last protected.
    rounds: u32,
}

#[derive(Debug)]
struct WritablePage {
    copy: Box<Page>,
    /// Whether the page has changed since idle pages were last protected.
    is_in_use: bool,
}

/// Which side is overwritten where a page and its copy differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Overwrite {
    Copy,
    Memory,
}

impl SavedMemory {
    pub(super) fn new(number: usize) -> Self {
        Self {
            number,
            size: 0,
            writable: BTreeMap::new(),
            protected: BTreeMap::new(),
            guarded: 0,
            scanned_at: None,
            rounds: 0,
        }
    }

    /// Returns the memory's size at the savepoint, in bytes.
    pub(super) fn len(&self) -> usize {
        self.size * PAGE_BYTES
    }

    /// Returns the number of copies.
    pub(super) fn copies(&self) -> usize {
        self.writable.len() + self.protected.len()
    }

    /// Returns the number of pages that are compared each time.
    pub(super) fn compared_pages(&self, arena: &Arena) -> usize {
        match arena.shares() {
            true => self.writable.len(),
            false => self.size,
        }
    }

    /// Records that a call may have written to a page that was not writable.
    pub(super) fn note_fault(&mut self) {
        self.scanned_at = None;
    }

    /// Moves the savepoint to the memory's current contents. `image` is the instance's last image.
    pub(super) fn save(&mut self, image: &ImagePages, memory: &mut Memory) -> io::Result<()> {
        self.size = memory.len() / PAGE_BYTES;
        match image.lineage.arena().paging() {
            Paging::Tracked if self.guarded < self.size => {
                for page in image.lineage.track(memory, self.guarded)? {
                    self.protected.insert(page, copy_of(page_of(memory, page)));
                }
                self.guarded = self.size;
            }
            Paging::Tracked | Paging::Copied => {}
            // The pages beyond the image are anonymous, and the kernel can make those writable by merging them into
            // huge pages.
            Paging::Shared => self.guarded = image.sizes()[self.number],
        }
        self.compare(image, memory, Overwrite::Copy)
    }

    /// Restores the pages of a memory that has the size of the savepoint.
    pub(super) fn restore(&mut self, image: &ImagePages, memory: &mut Memory) -> io::Result<()> {
        self.compare(image, memory, Overwrite::Memory)
    }

    /// Marks all copied pages as written again. The next image and the next fork ask the kernel what has been written
    /// since the last image, and would miss the pages that the savepoint has protected.
    pub(super) fn release(self, memory: &Memory) -> io::Result<()> {
        let mut pages = Vec::from_iter(self.protected.into_keys());
        pages.extend(self.writable.into_keys());
        pages.sort_unstable();
        let watch = memory.watch();
        runs(&pages, usize::MAX).try_for_each(|run| watch.detach(bytes(&run)))
    }

    fn compare(
        &mut self,
        image: &ImagePages,
        memory: &mut Memory,
        overwrite: Overwrite,
    ) -> io::Result<()> {
        let arena = image.lineage.arena();
        for page in self.written_pages(arena, memory)? {
            let Entry::Vacant(vacant) = self.writable.entry(page) else {
                continue;
            };
            let current = page_of(memory, page);
            let copy = match self.protected.remove(&page) {
                Some(copy) => copy,
                None if overwrite == Overwrite::Copy && arena.shares() => copy_of(current),
                None => {
                    let mut original = [0; PAGE_BYTES];
                    if page < image.sizes()[self.number] {
                        image.read(page_number(self.number, page), &mut original)?;
                    }
                    // Without shared pages, every page is listed, and copying them all would double the memory.
                    if !arena.shares() && original == *current {
                        continue;
                    }
                    Box::new(original)
                }
            };
            let is_in_use = true;
            vacant.insert(WritablePage { copy, is_in_use });
        }
        for (page, WritablePage { copy, is_in_use }) in &mut self.writable {
            let current = page_of(memory, *page);
            if **copy != *current {
                *is_in_use = true;
                match overwrite {
                    Overwrite::Copy => copy.copy_from_slice(current),
                    Overwrite::Memory => current.copy_from_slice(&**copy),
                }
            }
        }
        self.protect_idle_pages(arena, memory)
    }

    /// Returns pages that include all those that were written without being in `writable`.
    fn written_pages(&mut self, arena: &Arena, memory: &Memory) -> io::Result<Vec<usize>> {
        let mut pages = arena.private_pages(memory, &(self.guarded..self.size))?;
        // Another thread can make pages writable by detaching them, and this thread then has no fault.
        let (begun, finished) = memory.detachments();
        if self.scanned_at != Some(begun) || !arena.counts_faults() {
            let guarded = 0..self.guarded;
            pages.extend(match arena.paging() {
                Paging::Tracked => arena.written_pages(memory, &guarded, false)?,
                Paging::Shared | Paging::Copied => arena.private_pages(memory, &guarded)?,
            });
            self.scanned_at = Some(finished);
        }
        Ok(pages)
    }

    /// Protects the pages that are no longer worth comparing. They must equal their copies.
    fn protect_idle_pages(&mut self, arena: &Arena, memory: &Memory) -> io::Result<()> {
        self.rounds = self.rounds.saturating_add(1);
        let has_too_many = self.writable.len() > MAX_WRITABLE_PAGES;
        if arena.paging() != Paging::Tracked || (self.rounds < IDLE_ROUNDS && !has_too_many) {
            return Ok(());
        }
        self.rounds = 0;
        let is_idle = |_: &usize, page: &mut WritablePage| {
            !std::mem::take(&mut page.is_in_use) || has_too_many
        };
        let mut idle = Vec::new();
        for (page, WritablePage { copy, .. }) in self.writable.extract_if(.., is_idle) {
            self.protected.insert(page, copy);
            idle.push(page);
        }
        runs(&idle, usize::MAX)
            .try_for_each(|run| arena.written_pages(memory, &run, true).map(drop))
    }
}

fn page_of(memory: &mut Memory, page: usize) -> &mut [u8] {
    memory.bytes(bytes(&(page..page + 1)))
}

fn copy_of(page: &[u8]) -> Box<Page> {
    let mut copy = Box::new([0; PAGE_BYTES]);
    copy.copy_from_slice(page);
    copy
}
