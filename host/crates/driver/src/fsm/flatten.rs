//! Encodes an image's pages in a canonical form, independent of a replica's snapshot layers.
//!
//! An *extent* is a fixed range of page numbers, in the block format of a snapshot file. A local change affects only
//! one extent, so backups can share the others.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A *layer* is a snapshot file that may hold
//! only the changes since the file below it.

use coracle_contract::{Fault, PAGE_BYTES, Page, Pages as _};

use super::image_file::{BLOCK_PAGES, PageSource, block};
use crate::SnapshotReader;

/// The number of pages per extent. Changing it prevents deduplication against earlier backups.
const EXTENT_PAGES: u32 = 128;

/// Reads the extents of an image in ascending order.
pub struct Extents<'a> {
    /// The snapshot's layers, lowest first.
    layers: Vec<Layer<'a>>,
    pages: Vec<Page>,
}

struct Layer<'a> {
    source: PageSource<'a>,
    /// The first page that belongs to a later extent.
    next: Option<(u32, Page)>,
}

impl<'a> Extents<'a> {
    /// Starts reading a snapshot, given one reader per layer, lowest first.
    pub fn of(layers: &'a mut [Box<dyn SnapshotReader>]) -> Result<Self, Fault> {
        let layers = layers.iter_mut().map(|reader| {
            let mut source = PageSource::new(reader.as_mut());
            let next = source.next()?.map(|(number, page)| (number, *page));
            Ok(Layer { source, next })
        });
        Ok(Self {
            layers: layers.collect::<Result<_, Fault>>()?,
            pages: vec![[0; PAGE_BYTES]; EXTENT_PAGES as usize],
        })
    }

    /// Returns the next extent, or `None` at the end. An extent whose pages are all zeros is empty.
    pub fn next_extent(&mut self) -> Result<Option<Vec<u8>>, Fault> {
        let next_page_numbers = self
            .layers
            .iter()
            .filter_map(|layer| Some(layer.next.as_ref()?.0));
        let Some(first) = next_page_numbers
            .min()
            .map(|page| page - page % EXTENT_PAGES)
        else {
            return Ok(None);
        };
        // Higher layers are read later, so their pages overwrite those of lower layers.
        let mut is_used = [false; EXTENT_PAGES as usize];
        for layer in &mut self.layers {
            let peeked = layer.next.take();
            let mut next = peeked.as_ref().map(|(number, page)| (*number, page));
            while let Some((number, page)) = next {
                let out_of_order =
                    || Fault::Host(format!("page {number} of the image is out of order"));
                let at = number.checked_sub(first).ok_or_else(out_of_order)? as usize;
                if at >= is_used.len() {
                    layer.next = Some((number, *page));
                    break;
                }
                (self.pages[at], is_used[at]) = (*page, *page != [0; PAGE_BYTES]);
                next = layer.source.next()?;
            }
        }
        let mut numbers = Vec::new();
        for at in (0..is_used.len()).filter(|at| is_used[*at]) {
            self.pages.copy_within(at..=at, numbers.len());
            numbers.push(first + at as u32);
        }
        let blocks = numbers
            .chunks(BLOCK_PAGES)
            .zip(self.pages.chunks(BLOCK_PAGES));
        let parts = blocks.flat_map(|(numbers, pages)| block(numbers, pages));
        Ok(Some(Vec::from_iter(parts).concat()))
    }
}

impl std::fmt::Debug for Extents<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Extents").finish_non_exhaustive()
    }
}
