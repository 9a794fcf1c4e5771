//! Reuses the memories of a failed instance for the fork that replaces it.
//!
//! The kernel maps pages one by one on first use. For 1600 MB, unmapping takes 90 ms and remapping takes a second. The
//! fork therefore takes over the mappings, and restores only the pages written since the last freeze.
//!
//! To *freeze* an instance is to take a memory image of it. A *fork* is a copy-on-write instance created from a memory
//! image. A *region* is the part of a shared in-memory file that holds the pages of an instance's newest image.

use std::io;
use std::ops::Range;

use coracle_contract::{Generation, PAGE_BYTES};

use super::{Copies, Lineage, View, bytes, page_number, runs};
use crate::image::mapping::Memory;

/// The state of the memories that a fork takes over.
#[derive(Debug, Default)]
pub(crate) struct Inheritance {
    views: Vec<View>,
    /// The lineage's generation at the takeover. Later freezes do not protect these memories with copies.
    generation: Generation,
}

impl Lineage {
    /// Keeps the memories of a lost instance until the next fork or freeze.
    pub(in crate::image) fn leave(&self, memories: Vec<Memory>) {
        self.users().left = memories;
    }

    /// Takes the memories that a failed instance left, if any.
    pub(in crate::image) fn inherit(&self) -> (Vec<Memory>, Inheritance) {
        let mut users = self.users();
        let memories = std::mem::take(&mut users.left);
        let is_inherited = |view: &mut View| {
            memories
                .iter()
                .any(|memory| memory.address() == view.address)
        };
        let inheritance = Inheritance {
            views: users.views.extract_if(.., is_inherited).collect(),
            generation: users.generation,
        };
        (memories, inheritance)
    }

    /// Makes a fork's memory match the region, which is at `generation`. Returns its copies if writes are tracked.
    pub(super) fn sync_with_region(
        &self,
        (memory_index, memory): (usize, &mut Memory),
        inheritance: &mut Inheritance,
        generation: Generation,
    ) -> io::Result<Option<Copies>> {
        let (inherited, size) = (memory.settle()?, memory.len() / PAGE_BYTES);
        let arena = self.region.arena();
        if !arena.shares() {
            self.region.read(
                page_number(memory_index, 0),
                memory.bytes(bytes(&(0..size))),
            )?;
            return Ok(None);
        }
        let is_same_memory =
            |view: &&mut View| view.address == memory.address() && view.memory == memory_index;
        let view = inheritance.views.iter_mut().find(is_same_memory);
        // After a later freeze, the inherited pages may be outdated, so none are reused.
        let view = view.filter(|_| inheritance.generation == generation);
        let (pages, copies) = view.map_or((0, None), |view| (view.pages, view.copies.take()));
        let end = pages.min(inherited.end / PAGE_BYTES);
        let reused = end.min(inherited.start / PAGE_BYTES)..end;
        self.restore_pages((memory_index, memory), &reused, copies.is_some())?;
        for pages in [0..reused.start, reused.end..size] {
            self.region.map(
                page_number(memory_index, pages.start),
                memory,
                bytes(&pages),
            )?;
            if copies.is_some() {
                arena.track(memory, &pages)?;
            }
        }
        Ok(copies)
    }

    /// Restores the written pages from the region. They stay private copies, because the replay rewrites most of them.
    fn restore_pages(
        &self,
        (memory_index, memory): (usize, &mut Memory),
        pages: &Range<usize>,
        is_tracked: bool,
    ) -> io::Result<()> {
        let written = match is_tracked {
            true => self.region.arena().written_pages(memory, pages, false)?,
            false => self.region.arena().private_pages(memory, pages)?,
        };
        runs(&written, usize::MAX).try_for_each(|run| {
            self.region.read(
                page_number(memory_index, run.start),
                memory.bytes(bytes(&run)),
            )
        })
    }
}
