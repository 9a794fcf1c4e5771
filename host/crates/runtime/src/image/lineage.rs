//! A lineage: the pages that an instance, its images and their forks have in common.
//!
//! Its region of the arena holds the newest image. Instances map the region, and the kernel copies pages on write.
//! A freeze writes the pages that have changed into the region. Each user of the old contents gets a copy first:
//!
//! ```text
//!                 region   older image   fork that runs   instance
//! after a write    a     (the region's)   (the region's)       b
//! after a freeze   b          a              a             b
//! ```
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. To *freeze* an instance is to take a memory
//! image of it. A *fork* is a copy-on-write instance created from a memory image. A *region* is the part of a shared
//! in-memory file that holds the pages of an instance's newest image.

mod copies;
mod inheritance;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Instant;

use coracle_contract::{Generation, PAGE_BYTES, Page};

use super::arena::{Arena, Region};
use super::mapping::{Memory, WeakMemory};
use crate::budget::Share;

use copies::Copies;

pub(crate) use inheritance::Inheritance;

/// The number of page numbers reserved for each memory.
pub(super) const MEMORY_PAGES: u32 = 1 << 20;

/// The maximum number of adjacent pages that are compared and copied at once.
const RUN_PAGES: usize = 64;

/// The newest generation of all lineages.
static NEWEST: AtomicU64 = AtomicU64::new(0);

#[derive(Debug)]
pub(super) struct Lineage {
    region: Region,
    users: Mutex<Users>,
}

/// The images and instances that use a region.
#[derive(Debug)]
struct Users {
    /// The generation in which each page of each memory was last written. Unwritten pages are zero.
    written: Vec<Arc<Vec<Generation>>>,
    images: Vec<Weak<ImagePages>>,
    views: Vec<View>,
    /// The generation of the last freeze.
    generation: Generation,
    /// The memories of an instance that has failed since the last freeze, kept for reuse.
    left: Vec<Memory>,
    /// A handle to the budget for preserved pages. The live instance's reservation covers the region itself.
    share: Share,
}

/// A memory of an instance.
#[derive(Debug)]
struct View {
    memory: usize,
    address: usize,
    watch: WeakMemory,
    /// The memory's size in pages at its last fork or freeze. These pages map the region.
    pages: usize,
    /// The pages that were private copies at that time, or `None` if writes are not tracked.
    copies: Option<Copies>,
}

/// The pages of one image.
#[derive(Debug)]
pub(super) struct ImagePages {
    pub(super) lineage: Arc<Lineage>,
    pub(super) generation: Generation,
    /// The size of each memory, in pages.
    sizes: Vec<usize>,
    /// The pages that have been overwritten in the region, and the reservation for them.
    kept: Mutex<(BTreeMap<u32, Box<Page>>, Share)>,
}

/// One freeze of one memory.
struct Freeze<'a> {
    region: &'a Region,
    users: &'a mut Users,
    images: &'a [Arc<ImagePages>],
    generation: Generation,
    number: usize,
    memory: &'a mut Memory,
}

impl Lineage {
    pub(super) fn new(region: Region, share: Share) -> Arc<Self> {
        let users = Mutex::new(Users {
            written: Vec::new(),
            images: Vec::new(),
            views: Vec::new(),
            generation: Generation::default(),
            left: Vec::new(),
            share,
        });
        Arc::new(Self { region, users })
    }

    pub(super) fn arena(&self) -> &Arena {
        self.region.arena()
    }

    /// Creates the lineage's first image from the pages that `fill` writes. Writing an out-of-range page returns false.
    pub(super) fn load<E>(
        self: &Arc<Self>,
        sizes: Vec<usize>,
        fill: impl FnOnce(&mut dyn FnMut(u32, &Page) -> io::Result<bool>) -> Result<(), E>,
    ) -> Result<Arc<ImagePages>, E> {
        let (mut users, generation) = (self.users(), next_generation());
        users.grow_to(&sizes);
        fill(&mut |number, bytes| {
            let (memory, page) = split_page_number(number);
            let Some(written) = users
                .written
                .get_mut(memory)
                .and_then(|generations| Arc::make_mut(generations).get_mut(page))
            else {
                return Ok(false);
            };
            *written = generation;
            self.region.write(number, bytes).map(|()| true)
        })?;
        Ok(self.version(&mut users, generation, sizes))
    }

    /// Takes an image of `memories`. After an error, the memories are unusable but older images are intact.
    ///
    /// Also returns the number of written pages that were also written before the previous freeze.
    pub(super) fn freeze(
        self: &Arc<Self>,
        memories: &mut [Memory],
    ) -> io::Result<(Arc<ImagePages>, usize)> {
        let sizes: Vec<_> = memories
            .iter()
            .map(|memory| memory.len() / PAGE_BYTES)
            .collect();
        let mut users = self.users();
        users.left.clear();
        users.grow_to(&sizes);
        let images: Vec<_> = users.images.iter().filter_map(Weak::upgrade).collect();
        let generation = next_generation();
        users.generation = generation;
        let mut rewritten = 0;
        for (number, memory) in memories.iter_mut().enumerate() {
            let freeze = Freeze {
                region: &self.region,
                users: &mut users,
                images: &images,
                generation,
                number,
                memory,
            };
            rewritten += freeze.run()?;
        }
        Ok((self.version(&mut users, generation, sizes), rewritten))
    }

    /// Makes the kernel track writes to all of an instance's memory. The caller already has it track the first
    /// `tracked` pages.
    ///
    /// Returns the newly tracked pages that had been written. The kernel no longer reports them, so the caller must
    /// mark them as written before the next freeze.
    pub(super) fn track(&self, memory: &Memory, tracked: usize) -> io::Result<Vec<usize>> {
        // The lock keeps a freeze from detaching pages between the two requests to the kernel.
        let mut users = self.users();
        let mut views = users.views.iter_mut();
        let view = views.find(|view| view.address == memory.address());
        let view = view.ok_or_else(|| io::Error::other("the memory has no image"))?;
        let first = tracked.max(view.copies.as_ref().map_or(0, |_| view.pages));
        let pages = first..memory.len() / PAGE_BYTES;
        let written = self.arena().private_pages(memory, &pages)?;
        self.arena().track(memory, &pages)?;
        view.copies.get_or_insert_default();
        Ok(written)
    }

    /// Registers a new image whose pages are the region's current contents.
    fn version(
        self: &Arc<Self>,
        users: &mut Users,
        generation: Generation,
        sizes: Vec<usize>,
    ) -> Arc<ImagePages> {
        let version = Arc::new(ImagePages {
            lineage: Arc::clone(self),
            generation,
            sizes,
            kept: Mutex::new((BTreeMap::new(), users.share.another())),
        });
        users.images.push(Arc::downgrade(&version));
        version
    }

    /// Locks the lineage's users, and prunes dropped views and images.
    fn users(&self) -> MutexGuard<'_, Users> {
        let mut users = self.users.lock().unwrap_or_else(PoisonError::into_inner);
        users.views.retain(|view| view.watch.is_alive());
        users.images.retain(|image| image.strong_count() > 0);
        users
    }
}

impl Drop for Lineage {
    fn drop(&mut self) {
        let users = self.users();
        let memories = users.written.iter().enumerate();
        let used = memories
            .map(|(memory, pages)| page_number(memory, 0)..page_number(memory, pages.len()));
        if let Err(error) = self.region.deallocate(used) {
            tracing::warn!(%error, "cannot free the pages of a memory image");
        }
    }
}

impl Users {
    /// Extends `written` to cover memories of these sizes.
    fn grow_to(&mut self, sizes: &[usize]) {
        self.written.resize_with(sizes.len(), Arc::default);
        for (written, size) in self.written.iter_mut().map(Arc::make_mut).zip(sizes) {
            written.resize(written.len().max(*size), Generation::default());
        }
    }

    /// Notes that a memory was just forked or frozen.
    fn record_view(&mut self, number: usize, memory: &Memory, copies: Option<Copies>) {
        self.views.retain(|view| view.address != memory.address());
        self.views.push(View {
            memory: number,
            address: memory.address(),
            watch: memory.watch(),
            pages: memory.len() / PAGE_BYTES,
            copies,
        });
    }
}

impl Freeze<'_> {
    /// Writes the memory's changed pages to the region, and maps the region over any pages added since the last freeze.
    /// Returns the number of written pages that were also written before the previous freeze.
    fn run(mut self) -> io::Result<usize> {
        let (address, size) = (self.memory.address(), self.memory.len() / PAGE_BYTES);
        let view = self
            .users
            .views
            .iter_mut()
            .find(|view| view.address == address);
        let (old_size, copies) = view.map_or((0, None), |view| (view.pages, view.copies.take()));
        let (arena, tracked) = (self.region.arena(), copies.as_ref().map_or(0, |_| old_size));
        let mut dirty = arena.written_pages(self.memory, &(0..tracked), true)?;
        dirty.extend(arena.private_pages(self.memory, &(tracked..size))?);
        // After an undo, the region may have stale pages beyond the end of this memory's image. Replace them, and count
        // them as changed even if their bytes are equal.
        let written = Arc::make_mut(&mut self.users.written[self.number]);
        for (page, written) in written.iter_mut().enumerate().take(size).skip(old_size) {
            if *written != Generation::default() {
                *written = self.generation;
                dirty.push(page);
            }
        }
        dirty.sort_unstable();
        dirty.dedup();
        let mut unchanged = self.store(&dirty, tracked)?;
        dirty.retain(|page| *page < old_size);
        unchanged.retain(|page| *page < old_size);
        let mut copies = copies.unwrap_or_default();
        let rewritten = copies.count_rewritten(&dirty);
        let changed = &self.users.written[self.number][..old_size];
        let mut unused = copies.renew((Instant::now(), self.generation), dirty, changed);
        if tracked == 0 {
            // Without tracking, each copy that is kept has to be compared at every freeze.
            unused = runs(&unchanged, usize::MAX).collect();
        }
        if arena.shares() {
            for pages in unused {
                self.memory.discard(bytes(&pages))?;
            }
            let first = page_number(self.number, old_size);
            self.region
                .map(first, self.memory, bytes(&(old_size..size)))?;
        }
        let copies = arena
            .track(self.memory, &(tracked..size))?
            .then_some(copies);
        self.users.record_view(self.number, self.memory, copies);
        Ok(rewritten)
    }

    /// Writes the changed `pages` to the region, and returns the others. Pages below `tracked` are listed only if
    /// they were written.
    fn store(&mut self, pages: &[usize], tracked: usize) -> io::Result<Vec<usize>> {
        let mut unchanged = Vec::new();
        let mut old = vec![[0; PAGE_BYTES]; pages.len().min(RUN_PAGES)];
        for run in runs(pages, RUN_PAGES) {
            let old = &mut old[..run.len()];
            let first = page_number(self.number, run.start);
            // Comparing costs as much as writing, and few writes leave a page unchanged.
            let skips_reading = run.end <= tracked && self.images.is_empty();
            if !skips_reading {
                self.region.read(first, old.as_flattened_mut())?;
            }
            let new = self.memory.bytes(bytes(&run)).as_chunks().0;
            let differs = |at: &usize| skips_reading || new[at - run.start] != old[at - run.start];
            let (changed, others): (Vec<_>, Vec<_>) = run.clone().partition(differs);
            unchanged.extend(others);
            for changed in runs(&changed, RUN_PAGES) {
                self.preserve_old_pages(&changed, &old[changed.start - run.start..])?;
                let written = Arc::make_mut(&mut self.users.written[self.number]);
                written[changed.clone()].fill(self.generation);
                let first = page_number(self.number, changed.start);
                self.region
                    .write(first, self.memory.bytes(bytes(&changed)))?;
            }
        }
        Ok(unchanged)
    }

    /// Gives older images and other instances private copies of `pages`, before the region is overwritten.
    fn preserve_old_pages(&self, pages: &Range<usize>, old: &[Page]) -> io::Result<()> {
        let clamp_to = |size: usize| pages.start.min(size)..pages.end.min(size);
        for image in self.images {
            let (kept, share) = &mut *image.kept();
            for (page, old) in clamp_to(image.sizes[self.number]).zip(old) {
                let entry = kept.entry(page_number(self.number, page));
                entry.or_insert_with(|| Box::new(*old));
            }
            share.set((kept.len() * PAGE_BYTES) as u64);
        }
        if !self.region.arena().shares() {
            return Ok(());
        }
        let is_other =
            |view: &&View| view.memory == self.number && view.address != self.memory.address();
        let mut others = self.users.views.iter().filter(is_other);
        others.try_for_each(|view| view.watch.detach(bytes(&clamp_to(view.pages))))
    }
}

impl ImagePages {
    /// Returns the size of each memory, in pages.
    pub(super) fn sizes(&self) -> &[usize] {
        &self.sizes
    }

    /// Loads this image into fresh memories, which must already have the image's sizes.
    pub(super) fn fork_into(
        &self,
        memories: &mut [Memory],
        mut inheritance: Inheritance,
    ) -> io::Result<()> {
        let mut users = self.lineage.users();
        for (at, memory) in memories.iter_mut().enumerate() {
            let copies =
                self.lineage
                    .sync_with_region((at, memory), &mut inheritance, users.generation)?;
            users.record_view(at, memory, copies);
        }
        for (number, kept) in &self.kept().0 {
            let (memory, page) = split_page_number(*number);
            let page = memories[memory].bytes(bytes(&(page..page + 1)));
            page.copy_from_slice(&**kept);
        }
        Ok(())
    }

    /// Returns the pages written after `older`. Scans without the lock, so that a preempted saver cannot block a
    /// freeze.
    pub(super) fn changed_since(&self, older: Generation) -> Vec<u32> {
        let written = self.lineage.users().written.clone();
        let mut changed = Vec::new();
        for (memory, (written, size)) in written.iter().zip(&self.sizes).enumerate() {
            let newer = (0..*size).filter(|page| written[*page] > older);
            changed.extend(newer.map(|page| page_number(memory, page)));
        }
        changed
    }

    /// Reads a page without waiting for a freeze. A freeze preserves each page before overwriting it, so the region's
    /// data is valid unless a preserved copy exists after the read.
    pub(super) fn read(&self, number: u32, into: &mut Page) -> io::Result<()> {
        self.lineage.region.read(number, into)?;
        if let Some(kept) = self.kept().0.get(&number) {
            *into = **kept;
        }
        Ok(())
    }

    fn kept(&self) -> MutexGuard<'_, (BTreeMap<u32, Box<Page>>, Share)> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn next_generation() -> Generation {
    Generation(NEWEST.fetch_add(1, Ordering::Relaxed) + 1)
}

pub(super) fn page_number(memory: usize, page: usize) -> u32 {
    memory as u32 * MEMORY_PAGES + page as u32
}

/// Splits a page number into a memory index and a page within that memory.
fn split_page_number(number: u32) -> (usize, usize) {
    let (memory, page) = (number / MEMORY_PAGES, number % MEMORY_PAGES);
    (memory as usize, page as usize)
}

pub(super) fn bytes(pages: &Range<usize>) -> Range<usize> {
    pages.start * PAGE_BYTES..pages.end * PAGE_BYTES
}

/// Groups ascending pages into contiguous ranges of at most `max_pages` pages.
pub(super) fn runs(pages: &[usize], max_pages: usize) -> impl Iterator<Item = Range<usize>> {
    let neighbours = pages.chunk_by(|one, next| one + 1 == *next);
    let runs = neighbours.flat_map(move |run| run.chunks(max_pages));
    runs.map(|run| run[0]..run[0] + run.len())
}
