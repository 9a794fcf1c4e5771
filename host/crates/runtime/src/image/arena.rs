//! The arena: one in-memory file for the pages of all an engine's images, and the kernel features that it uses.
//!
//! A file per fsm would exhaust the descriptors that the log and clients need. Where pages cannot be shared, they are
//! kept on the heap instead.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. To *freeze* an instance is to take a memory
//! image of it. A *fork* is a copy-on-write instance created from a memory image.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_contract::{PAGE_BYTES, Page};
use coracle_os::Tracker;

use super::lineage::bytes;
use super::mapping::Memory;

/// The size of a region, which fits a component's largest memories. Only written pages use physical memory.
const REGION_BYTES: u64 = 64 << 30;

/// The number of regions in the arena.
const REGIONS: u64 = 1 << 20;

/// The size of each hole punched in the file. Punching blocks all writers.
const HOLE_BYTES: u64 = 4 << 20;

/// The number of pagemap entries read at once.
const PAGEMAP_BATCH: usize = 8192;

/// Bits of an entry of the pagemap: in memory or swapped out, and a page of a file.
const PRESENT_OR_SWAPPED: u64 = 0b11 << 62;
const FILE_BACKED: u64 = 1 << 61;

/// How images and instances share pages, from slowest to fastest. The modes differ only in speed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Paging {
    /// A fork copies all pages, and a freeze compares all.
    Copied,
    /// Pages are shared, and a freeze checks each page for a private copy. Requires Linux 5.14.
    Shared,
    /// Pages are shared, and the kernel tracks writes. Requires Linux 6.7 and `userfaultfd`.
    Tracked,
}

#[derive(Debug)]
pub(crate) struct Arena {
    /// The in-memory file, if the system supports one.
    file: Option<File>,
    /// The process's pagemap. Without it, pages are copied, and changes are found by comparing all pages.
    pagemap: Option<File>,
    /// The write tracker. Without it, written pages are found in the pagemap.
    tracker: Option<Tracker>,
    /// Whether the kernel counts the page faults of each thread.
    counts_faults: bool,
    /// The number of regions ever allocated, and the free list.
    region_numbers: Mutex<(u64, Vec<u64>)>,
}

/// The region of the arena for one instance and its forks. It is initially zero.
#[derive(Debug)]
pub(super) struct Region {
    arena: Arc<Arena>,
    number: u64,
    /// The region's pages, if the arena cannot share pages.
    own: Mutex<BTreeMap<u32, Box<Page>>>,
}

impl Arena {
    /// Creates an arena with the fastest paging that the kernel supports, up to `best`.
    pub(crate) fn new(best: Paging) -> io::Result<Self> {
        let file = match coracle_os::memory_file("coracle-images", REGIONS * REGION_BYTES) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => None,
            file => Some(file?),
        };
        let mut arena = Self {
            file,
            pagemap: coracle_os::pagemap().ok(),
            tracker: None,
            counts_faults: false,
            // Region 0 is reserved for the feature probes.
            region_numbers: Mutex::new((1, Vec::new())),
        };
        if best < Paging::Shared || !arena.probe_sharing().unwrap_or(false) {
            arena.pagemap = None;
        }
        if arena.shares() && best >= Paging::Tracked {
            arena.tracker = Tracker::new().ok();
        }
        if arena.tracker.is_some() && !arena.probe_tracker().unwrap_or(false) {
            arena.tracker = None;
        }
        arena.counts_faults = arena.shares() && arena.probe_faults().unwrap_or(false);
        Ok(arena)
    }

    /// Probes whether writing to a protected page counts as a page fault of this thread.
    fn probe_faults(&self) -> io::Result<bool> {
        let (mut memory, all) = (Memory::standalone(PAGE_BYTES)?, 0..1);
        memory.map(bytes(&all), self.file()?, 0)?;
        let zero = std::hint::black_box(memory.bytes(bytes(&all))[0]);
        self.track(&memory, &all)?;
        let before = coracle_os::page_faults();
        std::hint::black_box(memory.bytes(bytes(&all)))[0] = zero + 1;
        Ok(coracle_os::page_faults() > before)
    }

    /// Probes the features that sharing needs: Linux 5.14, 4 KiB pages, `/proc`, and hole punching. gVisor lacks the
    /// last, so the file's memory would never be freed.
    fn probe_sharing(&self) -> io::Result<bool> {
        self.punch_hole_at(0)?;
        let page = |number: usize| number * PAGE_BYTES..(number + 1) * PAGE_BYTES;
        let mut memory = Memory::standalone(4 * PAGE_BYTES)?;
        memory.map(0..4 * PAGE_BYTES, self.file()?, 0)?;
        let zero = std::hint::black_box(memory.bytes(page(0))[0]);
        memory.bytes(page(1))[0] = zero + 1;
        memory.watch().detach(page(3))?;
        Ok(self.private_pages(&memory, &(0..4))? == [1, 3])
    }

    /// Probes write tracking. Page 0 is read, 1 is a rewritten copy, 2 is an unchanged copy, and 3 is detached.
    /// Detaching the unchanged copy must then mark it as written too.
    fn probe_tracker(&self) -> io::Result<bool> {
        let (mut memory, all) = (Memory::standalone(4 * PAGE_BYTES)?, 0..4);
        memory.map(bytes(&all), self.file()?, 0)?;
        memory.bytes(bytes(&(1..3))).fill(1);
        self.track(&memory, &all)?;
        let zero = std::hint::black_box(memory.bytes(bytes(&all))[0]);
        memory.bytes(bytes(&(1..2)))[0] = zero + 2;
        memory.watch().detach(bytes(&(3..4)))?;
        let written = self.written_pages(&memory, &all, true)?;
        memory.watch().detach(bytes(&(2..3)))?;
        Ok(written == [1, 3] && self.written_pages(&memory, &all, true)? == [2])
    }

    /// Starts tracking writes to `pages`. Returns false if the kernel cannot.
    pub(super) fn track(&self, memory: &Memory, pages: &Range<usize>) -> io::Result<bool> {
        let tracked = self
            .tracker
            .as_ref()
            .map(|tracker| tracker.track(memory.addresses(bytes(pages))));
        Ok(tracked.transpose()?.is_some())
    }

    /// Returns the tracked pages written since the last call with `mark_clean`, in ascending order.
    pub(super) fn written_pages(
        &self,
        memory: &Memory,
        pages: &Range<usize>,
        mark_clean: bool,
    ) -> io::Result<Vec<usize>> {
        let Some(tracker) = &self.tracker else {
            return Ok(pages.clone().collect());
        };
        let runs = tracker.written(memory.addresses(bytes(pages)), mark_clean)?;
        let page = |address| (address - memory.address()) / PAGE_BYTES;
        Ok(runs
            .iter()
            .flat_map(|run| page(run.start)..page(run.end))
            .collect())
    }

    fn punch_hole_at(&self, at: u64) -> io::Result<()> {
        coracle_os::punch_hole(self.file()?, at, HOLE_BYTES)
    }

    fn file(&self) -> io::Result<&File> {
        Ok(self.file.as_ref().ok_or(io::ErrorKind::Unsupported)?)
    }

    pub(crate) fn paging(&self) -> Paging {
        match (&self.pagemap, &self.tracker) {
            (None, _) => Paging::Copied,
            (_, None) => Paging::Shared,
            _ => Paging::Tracked,
        }
    }

    pub(super) fn counts_faults(&self) -> bool {
        self.counts_faults
    }

    pub(super) fn shares(&self) -> bool {
        self.pagemap.is_some()
    }

    /// Returns the pages that may be private copies, rather than file pages or untouched zeros, in ascending order.
    pub(super) fn private_pages(
        &self,
        memory: &Memory,
        pages: &Range<usize>,
    ) -> io::Result<Vec<usize>> {
        let Some(pagemap) = &self.pagemap else {
            return Ok(pages.clone().collect());
        };
        let (mut own, mut entries) = (Vec::new(), vec![[0; 8]; pages.len().min(PAGEMAP_BATCH)]);
        for first in pages.clone().step_by(PAGEMAP_BATCH) {
            let entries = &mut entries[..PAGEMAP_BATCH.min(pages.end - first)];
            let at = (memory.address() / PAGE_BYTES + first) * 8;
            pagemap.read_exact_at(entries.as_flattened_mut(), at as u64)?;
            let entries = entries.iter().map(|entry| u64::from_ne_bytes(*entry));
            let is_private = |entry| entry & PRESENT_OR_SWAPPED != 0 && entry & FILE_BACKED == 0;
            own.extend(
                (first..)
                    .zip(entries)
                    .filter(|entry| is_private(entry.1))
                    .map(|entry| entry.0),
            );
        }
        Ok(own)
    }

    pub(super) fn region(self: &Arc<Self>) -> io::Result<Region> {
        let (allocated, free) = &mut *self
            .region_numbers
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let number = match free.pop() {
            Some(number) => number,
            None if *allocated < REGIONS => std::mem::replace(allocated, *allocated + 1),
            None => return Err(io::ErrorKind::OutOfMemory.into()),
        };
        let arena = Arc::clone(self);
        let own = Mutex::default();
        Ok(Region { arena, number, own })
    }
}

impl Region {
    pub(super) fn arena(&self) -> &Arena {
        &self.arena
    }

    pub(super) fn read(&self, page: u32, into: &mut [u8]) -> io::Result<()> {
        let Some(own) = self.own() else {
            return self.arena.file()?.read_exact_at(into, self.offset(page));
        };
        for (into, page) in into.as_chunks_mut().0.iter_mut().zip(page..) {
            *into = own
                .get(&page)
                .map_or([0; PAGE_BYTES], |contents| **contents);
        }
        Ok(())
    }

    pub(super) fn write(&self, page: u32, bytes: &[u8]) -> io::Result<()> {
        let Some(mut own) = self.own() else {
            return self.arena.file()?.write_all_at(bytes, self.offset(page));
        };
        for (bytes, page) in bytes.as_chunks().0.iter().zip(page..) {
            own.insert(page, Box::new(*bytes));
        }
        Ok(())
    }

    fn own(&self) -> Option<MutexGuard<'_, BTreeMap<u32, Box<Page>>>> {
        (!self.arena.shares()).then(|| self.own.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Maps the region, starting at `page`, over `bytes` of a memory.
    pub(super) fn map(
        &self,
        page: u32,
        memory: &mut Memory,
        bytes: Range<usize>,
    ) -> io::Result<()> {
        memory.map(bytes, self.arena.file()?, self.offset(page))
    }

    /// Frees the region. `used` must cover all pages ever used. A region that cannot be cleared is never reused.
    pub(super) fn deallocate(&self, used: impl Iterator<Item = Range<u32>>) -> io::Result<()> {
        for pages in used.filter(|_| self.arena.shares()) {
            let bytes = self.offset(pages.start)..self.offset(pages.end);
            for at in bytes.step_by(HOLE_BYTES as usize) {
                self.arena.punch_hole_at(at)?;
            }
        }
        let region_numbers = self.arena.region_numbers.lock();
        region_numbers
            .unwrap_or_else(PoisonError::into_inner)
            .1
            .push(self.number);
        Ok(())
    }

    fn offset(&self, page: u32) -> u64 {
        self.number * REGION_BYTES + u64::from(page) * PAGE_BYTES as u64
    }
}
