//! Reuses the memories of a failed instance for the fork that replaces it.
//!
//! The kernel maps pages one by one on first use. For 1600 MB, unmapping takes 90 ms and remapping takes a second. The
//! fork therefore takes over the mappings, and restores only the pages written since the last freeze.

use std::io;
use std::ops::Range;

use coracle_contract::{Generation, PAGE_BYTES};

use super::{Copies, Lineage, View, bytes, number, runs};
use crate::image::mapping::Memory;

/// The state of the memories that a fork takes over.
#[derive(Debug, Default)]
pub(crate) struct Legacy {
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
    pub(in crate::image) fn inherit(&self) -> (Vec<Memory>, Legacy) {
        let mut users = self.users();
        let memories = std::mem::take(&mut users.left);
        let is_left = |view: &mut View| memories.iter().any(|it| it.address() == view.address);
        let legacy = Legacy {
            views: users.views.extract_if(.., is_left).collect(),
            generation: users.generation,
        };
        (memories, legacy)
    }

    /// Makes a fork's memory match the plot, which is at `generation`. Returns its copies if writes are tracked.
    pub(super) fn show_plot(
        &self,
        (at, memory): (usize, &mut Memory),
        legacy: &mut Legacy,
        generation: Generation,
    ) -> io::Result<Option<Copies>> {
        let (inherited, size) = (memory.settle()?, memory.len() / PAGE_BYTES);
        let arena = self.plot.arena();
        if !arena.shares() {
            self.plot
                .read(number(at, 0), memory.bytes(bytes(&(0..size))))?;
            return Ok(None);
        }
        let is_its = |view: &&mut View| view.address == memory.address() && view.memory == at;
        let view = legacy.views.iter_mut().find(is_its);
        let view = view.filter(|_| legacy.generation == generation);
        let (pages, copies) = view.map_or((0, None), |it| (it.pages, it.copies.take()));
        let end = pages.min(inherited.end / PAGE_BYTES);
        let kept = end.min(inherited.start / PAGE_BYTES)..end;
        self.put_back((at, memory), &kept, copies.is_some())?;
        for pages in [0..kept.start, kept.end..size] {
            self.plot
                .map(number(at, pages.start), memory, bytes(&pages))?;
            if copies.is_some() {
                arena.track(memory, &pages)?;
            }
        }
        Ok(copies)
    }

    /// Restores the written pages from the plot. They stay private copies, because the replay rewrites most of them.
    fn put_back(
        &self,
        (at, memory): (usize, &mut Memory),
        pages: &Range<usize>,
        is_tracked: bool,
    ) -> io::Result<()> {
        let written = match is_tracked {
            true => self.plot.arena().written_pages(memory, pages, false)?,
            false => self.plot.arena().own_pages(memory, pages)?,
        };
        runs(&written, usize::MAX).try_for_each(|run| {
            self.plot
                .read(number(at, run.start), memory.bytes(bytes(&run)))
        })
    }
}
