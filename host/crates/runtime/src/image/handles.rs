//! The handles that a guest holds. The engine keeps them in a table that nobody can read, so the host keeps the same table.
//!
//! They belong to an image for two reasons. Toolchains keep some for ever, such as Rust that of standard output. And the
//! engine gives out the slot that was freed last, so even an empty table has a history that a guest can see.

use serde::{Deserialize, Serialize};
use wasmtime::Result;
use wasmtime::component::Resource;

use crate::exports::MAX_HANDLES;
use crate::store::Context;

/// What a handle stands for. Images hold it: new variants go to the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Sink,
    Source,
    Pollable,
    Stdin,
    Stdout,
    Stderr,
}

/// The table. The engine knows each resource by the number of its slot here.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Handles {
    /// What each slot holds, or held last.
    pub(super) slots: Vec<Kind>,
    /// The slots that are free; the last one is used next.
    pub(super) free: Vec<u32>,
}

impl Handles {
    /// A resource that the guest is given at once.
    pub(crate) fn give<T: 'static>(&mut self, kind: Kind) -> Resource<T> {
        let slot = self.next();
        match self.free.pop() {
            Some(_) => self.slots[slot as usize] = kind,
            // The engine refuses it, unless this is a logical plugin of whose handles the host has lost count.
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

    /// The slots that are in use; none if a free one is not there, or is named twice.
    pub(super) fn used(&self) -> Option<Vec<u32>> {
        let mut is_used = vec![true; self.slots.len()];
        for slot in &self.free {
            std::mem::take(is_used.get_mut(*slot as usize)?).then_some(())?;
        }
        let slots = (0..).zip(is_used);
        Some(slots.filter(|it| it.1).map(|it| it.0).collect())
    }
}

/// The destructor of all resources of the host.
pub(crate) fn release(mut store: Context<'_>, slot: u32) -> Result<()> {
    store.data_mut().handles.free.push(slot);
    Ok(())
}
