//! Mirrors a guest's handle table, which the engine does not expose.
//!
//! Handles are part of an image for two reasons. Toolchains keep some forever, such as Rust's standard output. The
//! engine also reuses the most recently freed slot, so a guest can observe the history of even an empty table.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A *guest* is a running instance of a plugin.

use serde::{Deserialize, Serialize};
use wasmtime::Result;
use wasmtime::component::Resource;

use crate::exports::MAX_HANDLES;
use crate::store::Context;

/// The kind of resource behind a handle. Images store it, so add new variants at the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Sink,
    Source,
    Pollable,
    Stdin,
    Stdout,
    Stderr,
}

/// The host's copy of the handle table. The engine identifies each resource by its slot here.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Handles {
    /// What each slot holds, or held last.
    pub(super) slots: Vec<Kind>,
    /// The slots that are free; the last one is used next.
    pub(super) free: Vec<u32>,
}

impl Handles {
    /// Allocates a resource, which must be passed to the guest immediately.
    pub(crate) fn allocate<T: 'static>(&mut self, kind: Kind) -> Resource<T> {
        let slot = self.next();
        match self.free.pop() {
            Some(_) => self.slots[slot as usize] = kind,
            // The engine rejects this handle, unless the host has lost count of a logical plugin's handles.
            None if self.slots.len() == MAX_HANDLES => return Resource::new_own(0),
            None => self.slots.push(kind),
        }
        Resource::new_own(slot)
    }

    /// The slot that is used next.
    pub(super) fn next(&self) -> u32 {
        let last = self.free.last().copied();
        last.unwrap_or(self.slots.len() as u32)
    }

    pub(crate) fn kind<T: 'static>(&self, resource: &Resource<T>) -> Option<Kind> {
        self.slots.get(resource.rep() as usize).copied()
    }

    /// Returns the slots in use, or `None` if the free list has an invalid or duplicate slot.
    pub(super) fn used(&self) -> Option<Vec<u32>> {
        let mut is_used = vec![true; self.slots.len()];
        for slot in &self.free {
            std::mem::take(is_used.get_mut(*slot as usize)?).then_some(())?;
        }
        let slots = (0..).zip(is_used);
        Some(slots.filter(|slot| slot.1).map(|slot| slot.0).collect())
    }
}

/// The destructor of all resources of the host.
pub(crate) fn release(mut store: Context<'_>, slot: u32) -> Result<()> {
    store.data_mut().handles.free.push(slot);
    Ok(())
}
