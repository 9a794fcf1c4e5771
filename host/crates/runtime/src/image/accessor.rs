//! Calls the *accessor*: a module that [`instrument`](super::instrument()) adds to a plugin, through which the host
//! reads and writes the plugin's globals, memory sizes and resource handles.

use wasmtime::component::{ComponentNamedList, Instance, Lift, Lower, Resource, TypedFunc};
use wasmtime::{Result, Store, ensure};

use super::handles::{Handles, Kind};
use crate::imports::{InputStream, OutputStream, Pollable, SinkHandle, SourceHandle};
use crate::store::Data;

/// The prefix of all names that the host adds to a component.
pub(super) const PREFIX: &str = "coracle-image-";

/// Reads and writes a global by its number, as bits.
pub(super) const GET: &str = "get";
pub(super) const SET: &str = "set";
/// The number with which `get` copies all globals into the accessor's own, and `set` copies them back. Further exports
/// would change which plugins are imaged, because their names could collide with a plugin's.
pub(super) const ALL_GLOBALS: u32 = u32::MAX;
/// Grows a memory by its number.
pub(super) const GROW: &str = "grow";
/// Puts a resource into the next free slot of the table of handles, and takes one out by its handle.
pub(super) const PUT: &str = "put";
pub(super) const TAKE: &str = "take";

/// The accessor of one instance. No code of the guest runs in its calls, and they cost the guest nothing.
pub(super) struct Accessor<'a> {
    store: &'a mut Store<Data>,
    instance: Instance,
}

/// A copy of an instance's globals, which the accessor keeps. An interpreter has too many to pass them one by one.
pub(super) struct SavedGlobals {
    get: TypedFunc<(u32,), (u64,)>,
    set: TypedFunc<(u32, u64), ()>,
}

impl SavedGlobals {
    pub(super) fn new(store: &mut Store<Data>, instance: Instance) -> Result<Self> {
        let mut accessor = Accessor::new(store, instance)?;
        Ok(Self {
            get: accessor.function(GET)?,
            set: accessor.function(SET)?,
        })
    }

    pub(super) fn save(&self, store: &mut Store<Data>) -> Result<()> {
        store.set_fuel(u64::MAX)?;
        self.get.call(store, (ALL_GLOBALS,)).map(drop)
    }

    pub(super) fn restore(&self, store: &mut Store<Data>) -> Result<()> {
        store.set_fuel(u64::MAX)?;
        self.set.call(store, (ALL_GLOBALS, 0))
    }
}

impl<'a> Accessor<'a> {
    pub(super) fn new(store: &'a mut Store<Data>, instance: Instance) -> Result<Self> {
        store.set_fuel(u64::MAX)?;
        Ok(Self { store, instance })
    }

    pub(super) fn globals(&mut self, count: u32) -> Result<Vec<u64>> {
        let get = self.function::<(u32,), (u64,)>(GET)?;
        let read = |at| Ok(get.call(&mut *self.store, (at,))?.0);
        (0..count).map(read).collect()
    }

    pub(super) fn set_globals(&mut self, globals: &[u64]) -> Result<()> {
        let set = self.function::<(u32, u64), ()>(SET)?;
        let mut globals = (0..).zip(globals.iter().copied());
        globals.try_for_each(|global| set.call(&mut *self.store, global))
    }

    /// Grows a memory by `pages` pages of 64 KiB.
    pub(super) fn grow(&mut self, memory: u32, pages: u32) -> Result<()> {
        let grow = self.function::<(u32, u32), (u32,)>(GROW)?;
        let (before,) = grow.call(&mut *self.store, (memory, pages))?;
        ensure!(
            before != u32::MAX,
            "a memory cannot grow to the size of the image"
        );
        Ok(())
    }

    /// Rebuilds the handle table to match the valid table `wanted`, by filling all slots and freeing them in order.
    pub(super) fn set_handles(&mut self, wanted: &Handles) -> Result<()> {
        let current = self.store.data().handles.clone();
        ensure!(
            current.slots.len() <= wanted.slots.len(),
            "the image has too few handles"
        );
        for slot in current.used().unwrap_or_default() {
            self.transfer(current.slots[slot as usize], Some(slot))?;
        }
        for _ in &wanted.slots {
            let next = self.store.data().handles.next();
            self.transfer(wanted.slots[next as usize], None)?;
        }
        let mut free = wanted.free.iter();
        free.try_for_each(|slot| self.transfer(wanted.slots[*slot as usize], Some(*slot)))
    }

    /// Returns the handle table to the earlier state `saved`.
    ///
    /// The engine's table cannot shrink. The added slots are freed so that they are used last and in ascending order,
    /// which gives the guest the same handles as a table that has yet to grow.
    pub(super) fn restore_handles(&mut self, saved: &Handles) -> Result<()> {
        let added = self
            .store
            .data()
            .handles
            .slots
            .iter()
            .skip(saved.slots.len());
        let slots = Vec::from_iter(saved.slots.iter().chain(added).copied());
        let unused = (saved.slots.len() as u32..slots.len() as u32).rev();
        let free = unused.chain(saved.free.iter().copied()).collect();
        self.set_handles(&Handles { slots, free })?;
        self.store.data_mut().handles.clone_from(saved);
        Ok(())
    }

    /// Removes the resource in slot `from_slot`. With `None`, puts a new resource into the next free slot.
    fn transfer(&mut self, kind: Kind, from_slot: Option<u32>) -> Result<()> {
        match kind {
            Kind::Sink => self.transfer_as::<SinkHandle>("sink", kind, from_slot),
            Kind::Source => self.transfer_as::<SourceHandle>("source", kind, from_slot),
            Kind::Pollable => self.transfer_as::<Pollable>("pollable", kind, from_slot),
            Kind::Stdin => self.transfer_as::<InputStream>("input-stream", kind, from_slot),
            Kind::Stdout | Kind::Stderr => {
                self.transfer_as::<OutputStream>("output-stream", kind, from_slot)
            }
        }
    }

    fn transfer_as<T: 'static>(
        &mut self,
        name: &str,
        kind: Kind,
        from_slot: Option<u32>,
    ) -> Result<()> {
        let Some(slot) = from_slot else {
            let put = self.function::<(Resource<T>,), ()>(&format!("{PUT}-{name}"))?;
            let resource = self.store.data_mut().handles.allocate(kind);
            return put.call(&mut *self.store, (resource,));
        };
        let take = self.function::<(u32,), (Resource<T>,)>(&format!("{TAKE}-{name}"))?;
        // Handles start at 1.
        let (taken,) = take.call(&mut *self.store, (slot + 1,))?;
        ensure!(
            taken.rep() == slot,
            "the engine assigned an unexpected handle number"
        );
        self.store.data_mut().handles.free.push(slot);
        Ok(())
    }

    fn function<P, R>(&mut self, name: &str) -> Result<TypedFunc<P, R>>
    where
        P: ComponentNamedList + Lower,
        R: ComponentNamedList + Lift,
    {
        let name = format!("{PREFIX}{name}");
        self.instance
            .get_typed_func(&mut *self.store, name.as_str())
    }
}
