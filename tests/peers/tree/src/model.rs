//! A reference model of a tree's contents. It uses one byte per row, so it fits in memory for any tree.

use anyhow::{Result, ensure};
use fastrand::Rng;
use lsm_tree::{AbstractTree, Guard, SeqNo};

use crate::tree::Tree;

const RANGE_ROWS: usize = 20;

#[derive(Clone)]
pub(crate) struct Model {
    /// How often each row was updated.
    generations: Vec<u8>,
    row_bytes: usize,
}

impl Model {
    pub(crate) fn new(rows: usize, row_bytes: usize) -> Self {
        Self {
            generations: vec![0; rows],
            row_bytes,
        }
    }

    /// Random bytes, or nothing for one row in sixteen that was updated.
    pub(crate) fn value(&self, id: usize) -> Option<Vec<u8>> {
        let generation = self.generations[id];
        let mut random = Rng::with_seed((id as u64) << 8 | u64::from(generation));
        let mut value = vec![0; self.row_bytes];
        random.fill(&mut value);
        (generation == 0 || random.u8(..16) != 0).then_some(value)
    }

    pub(crate) fn next_value(&mut self, id: usize) -> Option<Vec<u8>> {
        self.generations[id] = self.generations[id].wrapping_add(1);
        self.value(id)
    }

    /// Reads the row first, as a table must to keep its counts.
    pub(crate) fn update(&mut self, tree: &Tree, id: usize) -> Result<()> {
        self.check_row(tree, tree.view(), id)?;
        tree.put(id, self.next_value(id).as_deref())
    }

    pub(crate) fn check_row(&self, tree: &Tree, view: SeqNo, id: usize) -> Result<()> {
        let found = tree.lsm.get(id.to_be_bytes(), view)?;
        ensure!(
            found.as_deref() == self.value(id).as_deref(),
            "row {id} is wrong in view {view}"
        );
        Ok(())
    }

    /// Scans forwards from an even id, and backwards from an odd one.
    pub(crate) fn check_range(&self, tree: &Tree, view: SeqNo, id: usize) -> Result<()> {
        let key = id.to_be_bytes();
        let is_right = match id % 2 {
            0 => self.agrees(
                tree.lsm.range(key.., view, None),
                id..self.generations.len(),
            ),
            _ => self.agrees(tree.lsm.range(..key, view, None).rev(), (0..id).rev()),
        };
        ensure!(is_right?, "the range from {id} is wrong in view {view}");
        Ok(())
    }

    fn agrees(
        &self,
        found: impl Iterator<Item: Guard>,
        ids: impl Iterator<Item = usize>,
    ) -> Result<bool> {
        let found = found.take(RANGE_ROWS).map(Guard::into_inner);
        let found = found.collect::<Result<Vec<_>, _>>()?;
        let expected = ids.filter_map(|id| Some((id.to_be_bytes().into(), self.value(id)?.into())));
        Ok(found.into_iter().eq(expected.take(RANGE_ROWS)))
    }
}
