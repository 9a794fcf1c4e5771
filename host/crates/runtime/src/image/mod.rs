//! Images of instances: freeze, fork and load (docs/concepts/images.md).
//!
//! Between two calls an instance is its memories, its mutable globals and its handles. The host maps the memories
//! itself, and reaches the rest through a module that it adds to the component.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. To *freeze* an instance is to take a memory
//! image of it. A *fork* is a copy-on-write instance created from a memory image.

mod accessor;
mod arena;
mod handles;
mod instrument;
mod lineage;
mod mapping;
mod outline;
mod savepoint;
mod segments;
mod survey;
mod undo;

use std::any::Any;
use std::io;
use std::sync::{Arc, Weak};

use coracle_contract::rows::Rows;
use coracle_contract::{
    Explanation, FailureClass, Fault, Generation, HitLimit, Image, MachineSpec, PAGE_BYTES, Page,
    Pages,
};
use wasmtime::Store;
use wasmtime::component::Instance as Bound;

use crate::budget::Budgets;
use crate::fault::{classify, failed};
use crate::stage::Plugin;
use crate::store::Data;
use accessor::Accessor;
use lineage::{ImagePages, Inheritance, Lineage};
use outline::{Outline, WASM_PAGE_BYTES, image_mismatch};
use undo::Savepoint;

pub(crate) use arena::Arena;
pub use arena::Paging;
pub(crate) use handles::{Handles, Kind, release};
pub(crate) use instrument::instrument;
pub(crate) use mapping::{Memory, MemoryAllocator, with_memories};
pub(crate) use segments::Segments;
pub use survey::Obstacle;

/// The maximum number of pages in a file, as a multiple of its image's size. Nodes write at most twice that size.
const MAX_REPEATS: u64 = 4;

/// An image of a sandboxed instance.
#[derive(Debug)]
pub(crate) struct InstanceImage {
    outline: Outline,
    pages: Arc<ImagePages>,
    rows: Option<Box<Rows>>,
    /// The index of the last entry and its number of calls, for an image taken within an entry.
    pub(crate) last: (u64, u32),
}

/// The parts of an instance that are needed to take an image.
pub(crate) struct Body {
    bound: Bound,
    memories: Vec<Memory>,
    globals: u32,
    /// The shared pages, or `None` until the first freeze of an instance that is not a fork.
    lineage: Option<Arc<Lineage>>,
    /// The calls' page faults since the last freeze. The first write to a page after a freeze causes one.
    faults: u64,
    /// The number of pages that were written before both of the last two freezes.
    rewritten: u64,
    /// The image of the last freeze or fork. The reference is weak, because keeping an old image alive forces the host
    /// to copy the old pages whenever it takes a newer image.
    image: Weak<ImagePages>,
    savepoint: Option<Savepoint>,
}

impl Plugin {
    /// Loads a saved image of this plugin. Its compatibility is checked when it is forked.
    ///
    /// # Errors
    /// [`Fault::Failed`] if the image is malformed or exceeds the memory limit. Other errors are host faults.
    pub fn load(
        &self,
        spec: &MachineSpec,
        outline: &[u8],
        pages: &mut dyn Pages,
    ) -> Result<Arc<dyn Image>, Fault> {
        let (outline, rows) = (
            Outline::decode(outline)?,
            pages.rows().cloned().map(Box::new),
        );
        let bytes = (outline.pages().sum::<usize>() * PAGE_BYTES) as u64;
        if bytes > spec.limits.memory_bytes {
            let lines = vec!["the memory image exceeds the fsm's memory limit".into()];
            let limit = Some(HitLimit::new(&spec.limits, "memory_bytes", Some(bytes)));
            return Err(failed(FailureClass::Memory, Explanation { lines, limit }));
        }
        // Reserve the memory during the load. After a fork, the instance's reservation covers it.
        let mut share = self.guest.budgets.memory.share();
        share
            .grow(bytes)
            .map_err(|none| Fault::NoRoom(none.to_string()))?;
        let (lineage, mut remaining_bytes) = (lineage(&self.guest.budgets)?, bytes * MAX_REPEATS);
        let pages = lineage.load(outline.pages().collect(), |write| {
            while let Some((number, page)) = pages.next()? {
                let fewer = remaining_bytes.checked_sub(PAGE_BYTES as u64);
                remaining_bytes =
                    fewer.ok_or_else(|| image_mismatch("the image repeats too many pages"))?;
                if !write(number, page).map_err(fault)? {
                    return Err(image_mismatch("a page lies outside the image's memories"));
                }
            }
            Ok(())
        })?;
        Ok(Arc::new(InstanceImage {
            outline,
            pages,
            rows,
            last: (0, 0),
        }))
    }
}

impl Body {
    pub(crate) fn new(bound: Bound, memories: Vec<Memory>, globals: u32) -> Self {
        Self {
            bound,
            memories,
            globals,
            lineage: None,
            faults: 0,
            rewritten: 0,
            image: Weak::new(),
            savepoint: None,
        }
    }

    /// Writes the initial contents into the memories of an instance that is not a fork.
    pub(crate) fn initialise(&mut self, segments: &Segments) {
        segments.write_to(&mut self.memories);
    }

    fn outline(&self, store: &mut Store<Data>) -> Result<Outline, Fault> {
        let globals = Accessor::new(store, self.bound)
            .and_then(|mut accessor| accessor.globals(self.globals));
        Ok(Outline {
            memories: self.memories.iter().map(wasm_pages).collect(),
            globals: globals.map_err(|error| Fault::Host(format!("{error:#}")))?,
            handles: store.data().handles.clone(),
        })
    }

    pub(crate) fn freeze(
        &mut self,
        store: &mut Store<Data>,
        budgets: &Budgets,
        last: (u64, u32),
    ) -> Result<InstanceImage, Fault> {
        let tables = store.data_mut().tables.as_mut();
        let rows = tables.map(|tables| tables.freeze(&budgets.flusher).map(Box::new));
        let rows = rows.transpose()?;
        let outline = self.outline(store)?;
        self.release_savepoint().map_err(fault)?;
        let lineage = match &self.lineage {
            Some(lineage) => lineage,
            None => self.lineage.insert(lineage(budgets)?),
        };
        let (pages, rewritten) = lineage.freeze(&mut self.memories).map_err(fault)?;
        (self.faults, self.rewritten) = (0, rewritten as u64);
        self.image = Arc::downgrade(&pages);
        Ok(InstanceImage {
            outline,
            pages,
            rows,
            last,
        })
    }

    /// Estimates the pages touched since the last freeze. Hot pages are excluded, because they cost the same at any
    /// time.
    pub(crate) fn touched_pages(&self) -> u64 {
        self.faults.saturating_sub(self.rewritten)
    }

    /// Hands a failed instance's memories to the next fork that will apply entries.
    pub(crate) fn leave(&mut self) {
        if let (Ok(()), Some(lineage)) = (self.release_savepoint(), &self.lineage) {
            lineage.leave(std::mem::take(&mut self.memories));
        }
    }

    /// Loads `image` into a fresh instance.
    pub(crate) fn load_image(
        &mut self,
        store: &mut Store<Data>,
        image: &InstanceImage,
        inheritance: Inheritance,
    ) -> Result<(), Fault> {
        self.memories.iter_mut().for_each(Memory::stop_zeroing);
        let outline = &image.outline;
        let sizes = outline.memories.iter().zip(&self.memories);
        let growth: Option<Vec<_>> = sizes
            .map(|(size, current)| size.checked_sub(wasm_pages(current)))
            .collect();
        let counts = (outline.memories.len(), outline.globals.len());
        let growth = growth.filter(|_| counts == (self.memories.len(), self.globals as usize));
        let growth = growth.ok_or_else(|| image_mismatch("the memories or globals differ"))?;
        let loaded = Accessor::new(store, self.bound).and_then(|mut accessor| {
            let mut growth = (0..).zip(growth);
            growth.try_for_each(|(memory, pages)| accessor.grow(memory, pages))?;
            accessor.set_globals(&outline.globals)?;
            // Reject a value that does not fit its global. A new image would store the truncated value, so replicas
            // that have taken one would compute a different digest from those that have not.
            wasmtime::ensure!(
                accessor.globals(self.globals)? == outline.globals,
                "a global of the image is too wide"
            );
            accessor.set_handles(&outline.handles)
        });
        loaded.map_err(|error| classify(&error, store.data_mut()))?;
        self.lineage = Some(Arc::clone(&image.pages.lineage));
        self.image = Arc::downgrade(&image.pages);
        image
            .pages
            .fork_into(&mut self.memories, inheritance)
            .map_err(fault)
    }
}

impl InstanceImage {
    pub(crate) fn of(image: &dyn Image) -> Result<&Self, Fault> {
        let frozen = (image as &dyn Any).downcast_ref();
        frozen.ok_or_else(|| {
            Fault::Host("the memory image was not taken from a WebAssembly instance".into())
        })
    }

    /// Takes the memories that a failed instance left for reuse.
    pub(crate) fn inherit(&self) -> (Vec<Memory>, Inheritance) {
        self.pages.lineage.inherit()
    }
}

impl Image for InstanceImage {
    fn outline(&self) -> Vec<u8> {
        self.outline.encode()
    }

    fn rows(&self) -> Option<&Rows> {
        self.rows.as_deref()
    }

    fn generation(&self) -> Generation {
        self.pages.generation
    }

    fn changed_since(&self, older: Generation) -> Vec<u32> {
        self.pages.changed_since(older)
    }

    fn read(&self, number: u32, into: &mut Page) -> Result<(), Fault> {
        self.pages.read(number, into).map_err(fault)
    }
}

fn lineage(budgets: &Budgets) -> Result<Arc<Lineage>, Fault> {
    let Some(arena) = &budgets.arena else {
        return Err(Fault::Host(
            "this engine does not support memory images".into(),
        ));
    };
    let share = budgets.memory.share();
    Ok(Lineage::new(arena.region().map_err(fault)?, share))
}

/// Returns a memory's size in WebAssembly pages.
fn wasm_pages(memory: &Memory) -> u32 {
    (memory.len() / WASM_PAGE_BYTES) as u32
}

fn fault(error: io::Error) -> Fault {
    let reason = format!("cannot access the pages of a memory image: {error}");
    match error.kind() {
        io::ErrorKind::OutOfMemory | io::ErrorKind::StorageFull => Fault::NoRoom(reason),
        _ => Fault::Host(reason),
    }
}
