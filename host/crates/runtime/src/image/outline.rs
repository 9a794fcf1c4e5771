//! The outline of an image: all of it but its pages. Snapshots hold it, as a version byte and then the fields in postcard.

use coracle_contract::{FailureClass, Fault, PAGE_BYTES};
use serde::{Deserialize, Serialize};

use super::handles::Handles;
use super::lineage::MEMORY_PAGES;
use crate::exports::MAX_HANDLES;
use crate::fault::failed;

const VERSION: u8 = 1;

/// Bytes by which a linear memory grows.
pub(super) const WASM_PAGE_BYTES: usize = 64 << 10;

/// Memories that a plot of the arena has room for.
const MAX_MEMORIES: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Outline {
    /// The size of each memory, in steps of 64 KiB.
    pub(super) memories: Vec<u32>,
    /// The bits of each mutable global.
    pub(super) globals: Vec<u64>,
    pub(super) handles: Handles,
}

impl Outline {
    pub(super) fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, vec![VERSION]).expect("invariant: plain data encodes")
    }

    /// Users bring images too, so nothing is believed.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Fault> {
        let Some((&VERSION, rest)) = bytes.split_first() else {
            return Err(unfit("its outline has an unknown version"));
        };
        let outline: Self = postcard::from_bytes(rest).map_err(|it| unfit(&it.to_string()))?;
        let is_sound = outline.memories.len() <= MAX_MEMORIES
            && outline.pages().all(|pages| pages <= MEMORY_PAGES as usize)
            && outline.handles.slots.len() <= MAX_HANDLES
            && outline.handles.used().is_some();
        match is_sound {
            true => Ok(outline),
            false => Err(unfit("its outline is that of no instance")),
        }
    }

    /// The pages of each memory.
    pub(super) fn pages(&self) -> impl Iterator<Item = usize> {
        let sizes = self.memories.iter();
        sizes.map(|size| *size as usize * (WASM_PAGE_BYTES / PAGE_BYTES))
    }
}

/// An image that this plugin cannot have made. Every replica finds the same.
pub(super) fn unfit(reason: &str) -> Fault {
    let line = format!("the image does not fit the plugin: {reason}");
    failed(FailureClass::BadResult, line.as_str().into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::handles::Kind;

    fn outline(free: Vec<u32>) -> Outline {
        use Kind::{Pollable, Sink, Source, Stderr, Stdin, Stdout};
        let slots = vec![Sink, Source, Pollable, Stdin, Stdout, Stderr];
        Outline {
            memories: vec![17, 65_536],
            globals: vec![1 << 20, u64::MAX],
            handles: Handles { slots, free },
        }
    }

    #[test]
    fn an_outline_has_its_golden_bytes() {
        coracle_golden::check(
            "golden/outline.v1.hex",
            &[("two-memories", outline(vec![2, 0]))],
            Outline::encode,
            |bytes| Outline::decode(bytes).expect("an outline"),
        );
    }

    #[test]
    fn a_free_slot_must_be_there_and_be_named_once() {
        for free in [vec![6], vec![2, 2]] {
            assert!(Outline::decode(&outline(free).encode()).is_err());
        }
    }
}
