//! Writes images to snapshot files and reads them back.
//!
//! ```text
//! pages:   blocks, each  n u8 | n x page number u32 | len u32 | the n pages as one block of LZ4    little-endian
//! digest:  sha256(len u64 | outline | for each page that is not all zeros: number u32 | sha256 of the page)
//! ```
//!
//! An *image* is a memory snapshot of a plugin instance between two calls.

use std::collections::BTreeMap;
use std::sync::Arc;

use coracle_contract::rows::Rows;
use coracle_contract::{
    Digest, FailureClass, Fault, Generation, Image, MachineSpec, Machines, PAGE_BYTES, Page, Pages,
};
use lz4_flex::block;

use super::stop::{StepError, StopReason};
use crate::task::Step;
use crate::{Hasher, Section, SnapshotError, SnapshotReader, SnapshotWriter};

/// The maximum number of pages in a compressed block.
pub(super) const BLOCK_PAGES: usize = 16;

/// The number of page digests to hash between pauses.
const BLOCK_LEAVES: usize = 1024;

/// A callback that runs after each small unit of work, and may block to throttle it.
pub(super) type Pause<'a> = &'a mut dyn FnMut();

/// Caches an image's page digests, so that only changed pages are read again.
#[derive(Debug, Default)]
pub(super) struct PageTree {
    generation: Generation,
    leaves: BTreeMap<u32, Digest>,
}

/// The pages whose bytes differ from those of an older image. A page that was changed and changed back is not among
/// them.
#[derive(Debug)]
pub(super) struct Changes {
    pub(super) since: Generation,
    pub(super) pages: Vec<u32>,
}

impl PageTree {
    /// Updates the digests to `image`, which must descend from the previous image.
    pub(super) fn follow(
        &mut self,
        image: &dyn Image,
        pause: Pause<'_>,
    ) -> Result<Changes, StopReason> {
        let (mut page, mut pages) = ([0; PAGE_BYTES], Vec::new());
        // Clear the generation first, so that a retry after an error does not trust partially updated leaves.
        let since = std::mem::take(&mut self.generation);
        for (done, number) in (1..).zip(image.changed_since(since)) {
            if done % BLOCK_PAGES == 0 {
                pause();
            }
            read(image, number, &mut page)?;
            let leaf = (page != [0; PAGE_BYTES]).then(|| Hasher::digest(&[&page]));
            let older = match leaf {
                None => self.leaves.remove(&number),
                Some(leaf) => self.leaves.insert(number, leaf),
            };
            pages.extend((older != leaf).then_some(number));
        }
        self.generation = image.generation();
        Ok(Changes { since, pages })
    }

    /// Returns the digest of `image`, which must be the last image passed to `follow`.
    pub(super) fn digest(&self, image: &dyn Image, pause: Pause<'_>) -> Digest {
        let (mut hasher, outline) = (Hasher::default(), image.outline());
        hasher.update((outline.len() as u64).to_le_bytes());
        hasher.update(outline);
        for (done, (number, leaf)) in (1..).zip(&self.leaves) {
            if done % BLOCK_LEAVES == 0 {
                pause();
            }
            hasher.update(number.to_le_bytes());
            hasher.update(leaf.0);
        }
        hasher.finish()
    }

    /// The pages that are not all zeros.
    pub(super) fn pages(&self) -> impl ExactSizeIterator<Item = u32> {
        self.leaves.keys().copied()
    }
}

/// Writes these pages of an image.
pub(super) fn write_pages(
    writer: &mut dyn SnapshotWriter,
    image: &dyn Image,
    numbers: &[u32],
    pause: Pause<'_>,
) -> Result<(), StopReason> {
    let mut pages = vec![[0; PAGE_BYTES]; BLOCK_PAGES];
    for numbers in numbers.chunks(BLOCK_PAGES) {
        for (number, page) in numbers.iter().zip(&mut pages) {
            read(image, *number, page)?;
        }
        for part in block(numbers, &pages) {
            writer.write(Section::Pages, &part)?;
        }
        pause();
    }
    Ok(())
}

/// Encodes a block's header and body from the first `numbers.len()` pages.
pub(super) fn block(numbers: &[u32], pages: &[Page]) -> [Vec<u8>; 2] {
    let compressed = block::compress(pages[..numbers.len()].as_flattened());
    let mut head = vec![numbers.len() as u8];
    head.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
    head.extend((compressed.len() as u32).to_le_bytes());
    [head, compressed]
}

fn read(image: &dyn Image, number: u32, into: &mut Page) -> Result<(), StopReason> {
    let read = image.read(number, into);
    read.map_err(|fault| StepError::of(Step::Snapshot, fault).unexpected(0))
}

/// Loads a file's image. `reader` must be positioned after the rows. The outer error means that the file could not be
/// read, and the inner error that the image could not be loaded.
pub(super) fn load(
    machines: &dyn Machines,
    spec: &MachineSpec,
    (outline, rows): (&[u8], Option<Rows>),
    reader: &mut dyn SnapshotReader,
) -> Result<Result<Arc<dyn Image>, StepError>, SnapshotError> {
    let mut pages = PageSource {
        rows,
        ..PageSource::new(reader)
    };
    let image = machines.load(spec, outline, &mut pages);
    let image = image.map_err(|fault| StepError::of(Step::Restore, fault));
    pages.failed.map_or(Ok(image), Err)
}

/// Reads an image's pages from a snapshot file.
pub(super) struct PageSource<'a> {
    reader: &'a mut dyn SnapshotReader,
    /// The page numbers of the current block, of which `pages_read` have been returned.
    numbers: Vec<u32>,
    pages: Vec<Page>,
    pages_read: usize,
    rows: Option<Rows>,
    /// The error from reading the file, if any.
    failed: Option<SnapshotError>,
}

impl<'a> PageSource<'a> {
    pub(super) fn new(reader: &'a mut dyn SnapshotReader) -> Self {
        Self {
            reader,
            numbers: Vec::new(),
            pages: Vec::new(),
            pages_read: 0,
            rows: None,
            failed: None,
        }
    }

    /// Reads the next block; false at the end.
    fn decode(&mut self) -> Result<bool, Fault> {
        let Some(count) = self.read_some(1)?.first().map(|count| usize::from(*count)) else {
            return Ok(false);
        };
        if !(1..=BLOCK_PAGES).contains(&count) {
            return Err(malformed());
        }
        let head = self.read_exact(4 * count + 4)?;
        let numbers = head.as_chunks().0.iter();
        self.numbers = numbers.map(|bytes| u32::from_le_bytes(*bytes)).collect();
        let len = self.numbers.pop().map_or(0, |len| len as usize);
        if len > block::get_maximum_output_size(count * PAGE_BYTES) {
            return Err(malformed());
        }
        let compressed = self.read_exact(len)?;
        self.pages.resize(count, [0; PAGE_BYTES]);
        self.pages_read = 0;
        match block::decompress_into(&compressed, self.pages.as_flattened_mut()) {
            Ok(bytes) if bytes == count * PAGE_BYTES => Ok(true),
            _ => Err(malformed()),
        }
    }

    fn read_exact(&mut self, len: usize) -> Result<Vec<u8>, Fault> {
        let mut bytes = Vec::with_capacity(len);
        while bytes.len() < len {
            match self.read_some(len - bytes.len())? {
                more if more.is_empty() => return Err(malformed()),
                more => bytes.extend(more),
            }
        }
        Ok(bytes)
    }

    fn read_some(&mut self, max: usize) -> Result<Vec<u8>, Fault> {
        self.reader.read(Section::Pages, max).map_err(|error| {
            let fault = Fault::Host(error.to_string());
            self.failed = Some(error);
            fault
        })
    }
}

impl Pages for PageSource<'_> {
    fn rows(&self) -> Option<&Rows> {
        self.rows.as_ref()
    }

    fn next(&mut self) -> Result<Option<(u32, &Page)>, Fault> {
        if self.pages_read == self.numbers.len() && !self.decode()? {
            return Ok(None);
        }
        self.pages_read += 1;
        Ok(Some((
            self.numbers[self.pages_read - 1],
            &self.pages[self.pages_read - 1],
        )))
    }
}

/// Returns the fault for malformed pages. It is deterministic, because the file's checksums were valid.
fn malformed() -> Fault {
    Fault::Failed {
        class: FailureClass::BadResult,
        detail: "the pages of the image are malformed".into(),
    }
}

#[cfg(test)]
mod tests {
    use coracle_contract::Environment;
    use coracle_doubles::kv::NativeKvs;

    use super::*;
    use crate::fsm::tests::rig::spec;

    #[derive(Debug, Default)]
    struct File(Vec<u8>);

    impl SnapshotWriter for File {
        fn write(&mut self, _: Section, bytes: &[u8]) -> Result<(), SnapshotError> {
            self.0.extend(bytes);
            Ok(())
        }

        fn finish(self: Box<Self>) -> Result<Digest, SnapshotError> {
            unreachable!()
        }
    }

    /// Replicas of different builds compare digests, and load each other's pages.
    #[test]
    fn pages_and_their_digest_have_their_golden_bytes() {
        let machines = NativeKvs::new();
        machines.set_imaged(true);
        let (index, time, seed) = (1, 0, [0; 32]);
        let machine = machines.start(&spec(&[]), &Environment { index, time, seed }, None, false);
        let image = machine.unwrap().freeze().unwrap();
        let mut file = File::default();
        write_pages(&mut file, &*image, &[0, 6], &mut || {}).unwrap();
        let mut tree = PageTree::default();
        tree.follow(&*image, &mut || {}).unwrap();
        let digest = tree.digest(&*image, &mut || {});
        let samples = [("pages", file.0), ("digest", digest.0.to_vec())];
        coracle_golden::check("golden/image.v1.hex", &samples, Vec::clone, <[u8]>::to_vec);
    }
}
