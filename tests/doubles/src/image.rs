//! Memory images of the native state machine. Each page holds few bytes, so that even a small state spans several
//! pages.

use std::sync::Arc;

use coracle_contract::rows::Rows;
use coracle_contract::{FailureClass, Fault, Generation, Image, PAGE_BYTES, Page, Pages};

/// Bytes of the state in one page.
const PIECE: usize = 200;

/// The number of pages that never change, like a plugin's constants.
const CONSTANT: usize = 6;

/// The pages of an instance at its last freeze, each with the generation in which it last changed.
#[derive(Debug, Clone, Default)]
pub(crate) struct NativeImage {
    len: usize,
    pages: Vec<(Vec<u8>, Generation)>,
    generation: Generation,
    rows: Option<Rows>,
}

impl NativeImage {
    /// Returns the next image, which contains `state` and `rows`.
    pub(crate) fn then(&self, state: &[u8], rows: Option<Rows>) -> Self {
        let generation = Generation(self.generation.0 + 1);
        let constants = std::iter::repeat_n(&b"constant"[..], CONSTANT);
        let mut pieces: Vec<_> = constants.chain(state.chunks(PIECE)).collect();
        pieces.resize(pieces.len().max(self.pages.len()), &[]);
        let page = |(number, piece): (usize, &[u8])| match self.pages.get(number) {
            Some(old) if old.0 == piece => old.clone(),
            _ => (piece.to_vec(), generation),
        };
        Self {
            len: state.len(),
            pages: pieces.into_iter().enumerate().map(page).collect(),
            generation,
            rows,
        }
    }

    pub(crate) fn state(&self) -> Vec<u8> {
        let pieces = self.pages.iter().skip(CONSTANT);
        pieces.flat_map(|page| &page.0).copied().collect()
    }

    pub(crate) fn load(outline: &[u8], pages: &mut dyn Pages) -> Result<Arc<dyn Image>, Fault> {
        let unfit = || Fault::Failed {
            class: FailureClass::BadResult,
            detail: "no image".into(),
        };
        let len = u32::from_le_bytes(outline.try_into().map_err(|_| unfit())?) as usize;
        let mut state = vec![0; len];
        while let Some((number, page)) = pages.next()? {
            let piece = (number as usize).checked_sub(CONSTANT);
            if let Some(piece) = piece.and_then(|at| state.chunks_mut(PIECE).nth(at)) {
                piece.copy_from_slice(&page[..piece.len()]);
            }
        }
        Ok(Arc::new(
            Self::default().then(&state, pages.rows().cloned()),
        ))
    }
}

impl Image for NativeImage {
    fn outline(&self) -> Vec<u8> {
        (self.len as u32).to_le_bytes().to_vec()
    }

    fn rows(&self) -> Option<&Rows> {
        self.rows.as_ref()
    }

    fn generation(&self) -> Generation {
        self.generation
    }

    fn changed_since(&self, older: Generation) -> Vec<u32> {
        let pages = (0..).zip(&self.pages);
        pages
            .filter(|(_, page)| page.1 > older)
            .map(|page| page.0)
            .collect()
    }

    fn read(&self, number: u32, into: &mut Page) -> Result<(), Fault> {
        let piece = &self.pages[number as usize].0;
        *into = [0; PAGE_BYTES];
        into[..piece.len()].copy_from_slice(piece);
        Ok(())
    }
}
