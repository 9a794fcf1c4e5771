//! The outline of an image: everything except its pages. Snapshots store it as a version byte followed by postcard.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls.

use coracle_contract::{FailureClass, Fault, PAGE_BYTES};
use serde::{Deserialize, Serialize};

use super::handles::Handles;
use super::lineage::MEMORY_PAGES;
use crate::exports::MAX_HANDLES;
use crate::fault::failed;

const VERSION: u8 = 1;

/// The size of a WebAssembly page.
pub(super) const WASM_PAGE_BYTES: usize = 64 << 10;

/// The maximum number of memories that fit in a region of the arena.
const MAX_MEMORIES: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Outline {
    /// The size of each memory, in 64 KiB pages.
    pub(super) memories: Vec<u32>,
    /// The bits of each mutable global.
    pub(super) globals: Vec<u64>,
    pub(super) handles: Handles,
}

impl Outline {
    pub(super) fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, vec![VERSION])
            .expect("invariant: serializing to memory cannot fail")
    }

    /// Decodes and fully validates an outline, which may come from an upload.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Fault> {
        let Some((&VERSION, rest)) = bytes.split_first() else {
            return Err(image_mismatch("the image metadata has an unknown version"));
        };
        let outline: Self =
            postcard::from_bytes(rest).map_err(|error| image_mismatch(&error.to_string()))?;
        let is_valid = outline.memories.len() <= MAX_MEMORIES
            && outline.pages().all(|pages| pages <= MEMORY_PAGES as usize)
            && outline.handles.slots.len() <= MAX_HANDLES
            && outline.handles.used().is_some();
        match is_valid {
            true => Ok(outline),
            false => Err(image_mismatch("the image metadata is invalid")),
        }
    }

    /// Returns the size of each memory, in image pages.
    pub(super) fn pages(&self) -> impl Iterator<Item = usize> {
        let sizes = self.memories.iter();
        sizes.map(|size| *size as usize * (WASM_PAGE_BYTES / PAGE_BYTES))
    }
}

/// Returns the deterministic failure for an image that this plugin cannot have produced.
pub(super) fn image_mismatch(reason: &str) -> Fault {
    let line = format!("the memory image does not match the plugin: {reason}");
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
