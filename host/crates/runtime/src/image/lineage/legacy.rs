//! What an instance whose call has failed leaves to the fork that takes its place: its memories.
//!
//! The kernel has mapped their pages one by one as they were used. With 1600 MB it takes 90 ms to undo that, and a second to
//! do it again. So the fork takes them over, and only the pages that were written since the last freeze are put back.

use std::io;
use std::ops::Range;

use coracle_contract::{Generation, PAGE_BYTES};

use super::{Copies, Lineage, View, bytes, number, runs};
use crate::image::mapping::Memory;

/// What is known of the memories that a fork takes over.
#[derive(Debug, Default)]
pub(crate) struct Legacy {
    views: Vec<View>,
    /// The newest image of the lineage. No later freeze gives these memories their copies.
    generation: Generation,
}

impl Lineage {
    /// Keeps the memories of a lost instance until the next fork or freeze.
    pub(in crate::image) fn leave(&self, memories: Vec<Memory>) {
        self.users().left = memories;
    }

    /// The memories that were left, if there are any.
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

    /// Has a memory of a fork show the plot, which has this generation. Returns its copies if it is tracked.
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

    /// The pages stay copies, because most of them are written again when the entries since the freeze are repeated.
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
