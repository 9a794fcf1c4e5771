//! Linear memories that the host maps itself. All unsafe code of images is here.
//!
//! ```text
//! | guard | pages of an image, copied when they are written | pages grown since | no access ... | guard |
//!         ^ base                                                                ^ len
//! ```
//!
//! Invariants:
//! 1. A [`Mapping`] owns its addresses until it is dropped, and every system call here stays within them.
//! 2. The first `len` bytes can be read and written, and all others cannot. The engine's code relies on that instead
//!    of checking bounds. A mapping that is taken over is one exception: until it is settled, the bytes of its former
//!    instance can be accessed too. Only the plugin's start functions run meanwhile, and they have never gone beyond
//!    `len`, or there would have been no former instance. `len` shrinks only when a call is undone, and never below the
//!    size of the instance's last image. The engine learns the new size before the guest runs again.
//! 3. Bytes are read, written or replaced only through the one [`Memory`] of a mapping. That belongs to the instance,
//!    and a call into the guest borrows the whole instance, so the guest is not running meanwhile.
//! 4. Other threads have a [`WeakMemory`]. It can only `detach` pages, which changes no byte, so the guest may run.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A *guest* is a running instance of a plugin.

#![allow(
    unsafe_code,
    reason = "no library maps memory in the way that forks need"
)]

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ffi::c_void;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use rustix::mm::{self, MapFlags, MprotectFlags, ProtFlags};
use wasmtime::{LinearMemory, MemoryCreator, MemoryType};

/// The number of bytes unmapped at once. Unmapping blocks all other mapping calls in the process.
const UNMAP_STEP_BYTES: usize = 16 << 20;

const READ_WRITE: ProtFlags = ProtFlags::READ.union(ProtFlags::WRITE);
const PRIVATE: MapFlags = MapFlags::PRIVATE.union(MapFlags::NORESERVE);

thread_local! {
    /// The memories of the instance that this thread is creating. The engine offers no other way to identify them.
    static CREATED_MEMORIES: RefCell<Vec<rustix::io::Result<Memory>>> = const { RefCell::new(Vec::new()) };
    /// The memories that the new instance should reuse.
    static REUSABLE_MEMORIES: RefCell<VecDeque<Memory>> = const { RefCell::new(VecDeque::new()) };
}

#[derive(Debug)]
struct Mapping {
    base: usize,
    capacity: usize,
    guard: usize,
    len: AtomicUsize,
    /// The number of bytes that remain accessible from a former instance.
    inherited: AtomicUsize,
    /// The number of inherited bytes that have been zeroed.
    cleared: AtomicUsize,
    /// Whether inherited bytes are zeroed as the memory grows.
    zeroes_on_growth: AtomicBool,
    /// The numbers of calls of [`WeakMemory::detach`] that have begun and that have finished.
    detachments: [AtomicU64; 2],
}

/// The owning instance's handle to a linear memory.
#[derive(Debug)]
pub(crate) struct Memory(Arc<Mapping>);

/// A weak handle to a linear memory, for other threads.
#[derive(Debug)]
pub(super) struct WeakMemory(Weak<Mapping>);

/// The engine's handle to a linear memory.
struct Linear(Arc<Mapping>);

/// Allocates linear memories for the engine.
pub(crate) struct MemoryAllocator;

/// Runs `instantiate`, and returns the instance's memories in creation order. An allocation error takes precedence,
/// because the engine reports it as plain text, which would be blamed on the guest.
///
/// `reusable` holds the memories of a former instance of the same plugin. They read as zero until the new instance
/// calls [`Memory::stop_zeroing`].
pub(crate) fn with_memories<T>(
    reusable: Vec<Memory>,
    instantiate: impl FnOnce() -> wasmtime::Result<T>,
) -> wasmtime::Result<(T, Vec<Memory>)> {
    REUSABLE_MEMORIES.set(reusable.into());
    let made = instantiate();
    REUSABLE_MEMORIES.take();
    let memories: rustix::io::Result<_> = CREATED_MEMORIES.take().into_iter().collect();
    let memories = memories?;
    Ok((made?, memories))
}

impl Mapping {
    fn reserve(capacity: usize, guard: usize) -> rustix::io::Result<Self> {
        let (anywhere, all) = (std::ptr::null_mut(), capacity + 2 * guard);
        // SAFETY: the kernel chooses an unused address range.
        let start = unsafe { mm::mmap_anonymous(anywhere, all, ProtFlags::empty(), PRIVATE) }?;
        Ok(Self {
            base: start.expose_provenance() + guard,
            capacity,
            guard,
            len: AtomicUsize::new(0),
            inherited: AtomicUsize::new(0),
            cleared: AtomicUsize::new(0),
            zeroes_on_growth: AtomicBool::new(false),
            detachments: Default::default(),
        })
    }

    /// Takes the next reusable mapping, if it has no other owner and the right size.
    fn take_over(capacity: usize, guard: usize) -> Option<Self> {
        let mut mapping =
            Arc::into_inner(REUSABLE_MEMORIES.with_borrow_mut(VecDeque::pop_front)?.0)?;
        *mapping.inherited.get_mut() = std::mem::take(mapping.len.get_mut());
        (
            *mapping.cleared.get_mut(),
            *mapping.zeroes_on_growth.get_mut(),
        ) = (0, true);
        ((mapping.capacity, mapping.guard) == (capacity, guard)).then_some(mapping)
    }

    /// Zeroes bytes beyond `len`.
    fn clear(&self, bytes: Range<usize>, access: ProtFlags) -> rustix::io::Result<()> {
        assert!(
            self.len() <= bytes.start,
            "invariant: only bytes beyond the memory's length are cleared"
        );
        let (start, flags) = (self.at(bytes.start), PRIVATE | MapFlags::FIXED);
        if !bytes.is_empty() {
            assert!(
                bytes.end <= self.capacity,
                "invariant: the range is within the mapping"
            );
            // SAFETY: the mapping owns these addresses (invariant 1), and they are not in use (2).
            unsafe { mm::mmap_anonymous(start, bytes.len(), access, flags) }?;
        }
        Ok(())
    }

    fn len(&self) -> usize {
        self.len.load(Ordering::Acquire)
    }

    fn grow_to(&self, len: usize) -> rustix::io::Result<()> {
        let old = self.len();
        assert!(
            old <= len && len <= self.capacity,
            "invariant: a memory only grows, and only within its mapping"
        );
        if self.zeroes_on_growth.load(Ordering::Acquire) {
            self.clear(old..len, READ_WRITE)?;
            self.cleared.store(len, Ordering::Release);
        }
        let access = MprotectFlags::READ | MprotectFlags::WRITE;
        // SAFETY: the mapping owns these addresses (invariant 1), and they were not in use (2).
        unsafe { mm::mprotect(self.at(old), len - old, access) }?;
        self.len.store(len, Ordering::Release);
        Ok(())
    }

    fn at(&self, offset: usize) -> *mut c_void {
        std::ptr::with_exposed_provenance_mut(self.base + offset)
    }

    /// Returns a pointer to the start of `bytes`, which must be accessible.
    fn start_of(&self, bytes: &Range<usize>) -> *mut c_void {
        let is_inside = bytes.start <= bytes.end && bytes.end <= self.len();
        assert!(is_inside, "invariant: the bytes are within the memory");
        self.at(bytes.start)
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        let used = self.len().max(*self.inherited.get_mut());
        for at in (0..used - used % UNMAP_STEP_BYTES).step_by(UNMAP_STEP_BYTES) {
            // SAFETY: the mapping owns these addresses (invariant 1), and neither the engine nor the host refers to it
            // any more. If this call fails, `munmap` frees the pages.
            let _later = unsafe { coracle_os::discard(self.at(at), UNMAP_STEP_BYTES) };
        }
        let start = self.at(0).wrapping_byte_sub(self.guard);
        // SAFETY: nothing refers to the mapping any more. A failure only leaks address space.
        let _lost = unsafe { mm::munmap(start, self.capacity + 2 * self.guard) };
    }
}

impl Memory {
    /// Creates a memory that belongs to no instance.
    pub(super) fn standalone(len: usize) -> io::Result<Self> {
        let mapping = Mapping::reserve(len, 0)?;
        mapping.grow_to(len)?;
        Ok(Self(Arc::new(mapping)))
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the memory's base address.
    pub(super) fn address(&self) -> usize {
        self.0.base
    }

    /// Returns the address range of `bytes`.
    pub(super) fn addresses(&self, bytes: Range<usize>) -> Range<usize> {
        let start = self.0.start_of(&bytes).addr();
        start..start + bytes.len()
    }

    /// Stops zeroing, so that further growth exposes the bytes of the former instance, if any.
    pub(super) fn stop_zeroing(&mut self) {
        self.0.zeroes_on_growth.store(false, Ordering::Release);
    }

    /// Releases the inherited bytes beyond the current size, and returns the range that still has inherited contents.
    pub(super) fn settle(&mut self) -> io::Result<Range<usize>> {
        let inherited = self.0.inherited.swap(0, Ordering::AcqRel);
        self.0.clear(self.len()..inherited, ProtFlags::empty())?;
        Ok(self.0.cleared.load(Ordering::Acquire)..inherited.min(self.len()))
    }

    /// Undoes the memory's growth beyond `len` bytes. See invariant 2.
    pub(super) fn shrink_to(&mut self, len: usize) -> io::Result<()> {
        let grown = self.0.len.fetch_min(len, Ordering::AcqRel);
        Ok(self.0.clear(len..grown, ProtFlags::empty())?)
    }

    /// Returns how often other threads have begun to detach pages, and how often they have finished.
    pub(super) fn detachments(&self) -> (u64, u64) {
        let [begun, finished] = &self.0.detachments;
        (
            begun.load(Ordering::SeqCst),
            finished.load(Ordering::SeqCst),
        )
    }

    pub(super) fn watch(&self) -> WeakMemory {
        WeakMemory(Arc::downgrade(&self.0))
    }

    pub(super) fn bytes(&mut self, bytes: Range<usize>) -> &mut [u8] {
        let start = self.0.start_of(&bytes).cast();
        // SAFETY: the bytes are accessible (invariant 2), and the borrow of `self` is exclusive (3, 4).
        unsafe { std::slice::from_raw_parts_mut(start, bytes.len()) }
    }

    /// Maps whole pages of a file copy-on-write. Writes to the memory never reach the file, but writes to the file are
    /// visible in every page without a private copy. The file must never shrink.
    pub(super) fn map(&mut self, bytes: Range<usize>, file: &File, offset: u64) -> io::Result<()> {
        let (start, flags) = (self.0.start_of(&bytes), PRIVATE | MapFlags::FIXED);
        if !bytes.is_empty() {
            // SAFETY: the mapping owns these addresses (invariant 1). They stay accessible (2) and are not in use (3).
            unsafe { mm::mmap(start, bytes.len(), READ_WRITE, flags, file, offset) }?;
        }
        Ok(())
    }

    /// Drops the private copies of whole pages, which revert to the file's contents, or to zero without a file.
    pub(super) fn discard(&mut self, bytes: Range<usize>) -> io::Result<()> {
        let start = self.0.start_of(&bytes);
        // SAFETY: as in `map`.
        unsafe { coracle_os::discard(start, bytes.len()) }
    }
}

impl WeakMemory {
    pub(super) fn is_alive(&self) -> bool {
        self.0.strong_count() > 0
    }

    /// Forces private copies of whole pages, so that later writes to the file do not affect them.
    pub(super) fn detach(&self, bytes: Range<usize>) -> io::Result<()> {
        if let Some(mapping) = self.0.upgrade() {
            let (start, [begun, finished]) = (mapping.start_of(&bytes), &mapping.detachments);
            begun.fetch_add(1, Ordering::SeqCst);
            // SAFETY: the mapping owns these addresses (invariant 1). The kernel copies the pages without changing
            // their contents (4).
            let detached = unsafe { coracle_os::detach(start, bytes.len()) };
            finished.fetch_add(1, Ordering::SeqCst);
            detached?;
        }
        Ok(())
    }
}

// SAFETY: the memory never moves, and exactly `byte_size` bytes are accessible (invariant 2).
unsafe impl LinearMemory for Linear {
    fn byte_size(&self) -> usize {
        self.0.len()
    }

    fn byte_capacity(&self) -> usize {
        self.0.capacity
    }

    fn grow_to(&mut self, new_size: usize) -> wasmtime::Result<()> {
        Ok(self.0.grow_to(new_size)?)
    }

    fn as_ptr(&self) -> *mut u8 {
        self.0.at(0).cast()
    }
}

// SAFETY: a new memory is zeroed, has the requested reservation, and has a guard at both ends.
unsafe impl MemoryCreator for MemoryAllocator {
    fn new_memory(
        &self,
        _: MemoryType,
        minimum: usize,
        _: Option<usize>,
        reserved: Option<usize>,
        guard: usize,
    ) -> Result<Box<dyn LinearMemory>, String> {
        let capacity = reserved.unwrap_or(0).max(minimum);
        let reusable = Mapping::take_over(capacity, guard);
        let reserved = reusable.map_or_else(|| Mapping::reserve(capacity, guard), Ok);
        let grown = reserved.and_then(|mapping| mapping.grow_to(minimum).map(|()| mapping));
        let mapping = grown.map(Arc::new);
        CREATED_MEMORIES.with_borrow_mut(|made| made.push(mapping.clone().map(Memory)));
        Ok(Box::new(Linear(
            mapping.map_err(|error| error.to_string())?,
        )))
    }
}
