//! Undoes a call in place, by restoring everything that an image holds: memories, globals and handles.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A *fork* is a copy-on-write instance created
//! from an image. After an undo, the instance cannot be told from a fork of an image that was taken before the call.

use std::io;

use coracle_contract::{Fault, PAGE_BYTES};
use wasmtime::Store;

use super::accessor::{Accessor, SavedGlobals};
use super::handles::Handles;
use super::savepoint::{MAX_WRITABLE_PAGES, SavedMemory};
use super::{Body, fault};
use crate::budget::{Budgets, Share};
use crate::store::Data;

/// The number of pages touched since the last image beyond which an optional savepoint is not worth its memory.
const MAX_TOUCHED_PAGES: u64 = 16_384;

/// The state of an instance before a call.
pub(super) struct Savepoint {
    memories: Vec<SavedMemory>,
    globals: SavedGlobals,
    handles: Handles,
    /// Whether the instance is in this state, because no call has run since it was saved or restored.
    is_current: bool,
    /// The part of the node's memory budget that the copied pages use.
    reservation: Share,
}

impl Body {
    /// Records that the guest has run, and has caused this many page faults on its thread.
    pub(crate) fn note_call(&mut self, faults: u64) {
        self.faults += faults;
        if let Some(savepoint) = &mut self.savepoint {
            savepoint.is_current = false;
            if faults > 0 {
                let memories = savepoint.memories.iter_mut();
                memories.for_each(SavedMemory::note_fault);
            }
        }
    }

    /// Saves the current state, and returns false if the instance's last image is gone. If `is_optional`, it also
    /// returns false when saving before each call would cost more than an occasional fork.
    pub(crate) fn set_savepoint(
        &mut self,
        store: &mut Store<Data>,
        budgets: &Budgets,
        is_optional: bool,
    ) -> Result<bool, Fault> {
        let Some(image) = self.image.upgrade() else {
            return Ok(false);
        };
        let savepoint = match &mut self.savepoint {
            Some(savepoint) if savepoint.is_current => return Ok(true),
            _ if is_optional && self.faults > MAX_TOUCHED_PAGES => return Ok(false),
            Some(savepoint) => {
                let memories = savepoint.memories.iter();
                let compared = memories.map(|saved| saved.compared_pages(image.lineage.arena()));
                if is_optional && compared.max() > Some(MAX_WRITABLE_PAGES) {
                    return Ok(false);
                }
                savepoint
            }
            none => none.insert(Savepoint {
                memories: (0..self.memories.len()).map(SavedMemory::new).collect(),
                globals: SavedGlobals::new(store, self.bound).map_err(engine_fault)?,
                handles: Handles::default(),
                is_current: false,
                reservation: budgets.memory.share(),
            }),
        };
        for (saved, memory) in savepoint.memories.iter_mut().zip(&mut self.memories) {
            saved.save(&image, memory).map_err(fault)?;
        }
        savepoint.globals.save(store).map_err(engine_fault)?;
        if savepoint.handles != store.data().handles {
            savepoint.handles = store.data().handles.clone();
        }
        savepoint.settle();
        Ok(true)
    }

    /// Returns to the savepoint. Returns false, and changes nothing, if there is none or its image is gone.
    pub(crate) fn restore_savepoint(&mut self, store: &mut Store<Data>) -> Result<bool, Fault> {
        let (Some(savepoint), Some(image)) = (&mut self.savepoint, self.image.upgrade()) else {
            return Ok(false);
        };
        let memories = savepoint.memories.iter_mut().zip(&mut self.memories);
        for (number, (saved, memory)) in (0..).zip(memories) {
            let grown = memory.len() - saved.len();
            if grown > 0 {
                memory.shrink_to(saved.len()).map_err(fault)?;
                store.data_mut().limiter.release(grown as u64);
                // The engine caches a memory's size, and reads it again whenever the memory is asked to grow.
                let accessor = Accessor::new(store, self.bound);
                let refreshed = accessor.and_then(|mut accessor| accessor.grow(number, 0));
                refreshed.map_err(engine_fault)?;
            }
            saved.restore(&image, memory).map_err(fault)?;
        }
        savepoint.globals.restore(store).map_err(engine_fault)?;
        if savepoint.handles != store.data().handles {
            let accessor = Accessor::new(store, self.bound);
            let restored =
                accessor.and_then(|mut accessor| accessor.restore_handles(&savepoint.handles));
            restored.map_err(engine_fault)?;
        }
        savepoint.settle();
        Ok(true)
    }

    /// Drops the savepoint. This must precede every other use of the kernel's record of written pages.
    pub(super) fn release_savepoint(&mut self) -> io::Result<()> {
        let (Some(savepoint), Some(lineage)) = (self.savepoint.take(), &self.lineage) else {
            return Ok(());
        };
        if lineage.arena().paging() != super::Paging::Tracked {
            return Ok(());
        }
        let mut memories = savepoint.memories.into_iter().zip(&self.memories);
        memories.try_for_each(|(saved, memory)| saved.release(memory))
    }
}

impl Savepoint {
    /// Records that the instance and the savepoint are equal now.
    fn settle(&mut self) {
        self.is_current = true;
        let copies: usize = self.memories.iter().map(SavedMemory::copies).sum();
        self.reservation.set((copies * PAGE_BYTES) as u64);
    }
}

fn engine_fault(error: wasmtime::Error) -> Fault {
    Fault::Host(format!("cannot undo a call in place: {error:#}"))
}
