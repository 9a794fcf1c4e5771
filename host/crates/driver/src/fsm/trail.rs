//! The trail: the heads that a replica's outcome chain has had lately, for comparisons with other replicas.

use std::collections::VecDeque;

use coracle_contract::Digest;
use coracle_proto::Index;

use super::chain::{CHAIN_INTERVAL, CHAIN_KEPT, Chain, ChainHead};

/// The head of each of so many entries is kept.
const DENSE: usize = 2048;

/// Those of so many history points are kept.
const POINTS: usize = 16;

/// What a worker has for the trail.
#[derive(Debug, Default)]
pub(super) struct Unpublished {
    /// The trail goes on; otherwise it begins anew with these.
    continues: bool,
    pub(super) heads: Vec<ChainHead>,
    pub(super) points: Vec<ChainHead>,
}

impl Unpublished {
    /// The beginning of a trail behind a snapshot with this chain.
    pub(super) fn anew(chain: &Chain) -> Self {
        Self {
            heads: chain.recent().collect(),
            ..Self::default()
        }
    }
}

/// Heads in ascending order. It is no part of the state: a restart begins it anew.
#[derive(Debug, Default)]
pub(super) struct Trail {
    /// Those at round indexes, before the dense ones.
    sparse: VecDeque<ChainHead>,
    dense: VecDeque<ChainHead>,
    /// Those of history points, [with their images](ChainHead::with_image). They come later than their neighbours.
    points: VecDeque<ChainHead>,
}

impl Trail {
    pub(super) fn take(&mut self, new: &mut Unpublished) {
        if !std::mem::replace(&mut new.continues, true) {
            *self = Self::default();
        }
        new.heads.drain(..).for_each(|head| self.push(head));
        self.points.extend(new.points.drain(..));
        self.points
            .drain(..self.points.len().saturating_sub(POINTS));
    }

    /// All that it has.
    pub(super) fn all(&self) -> Vec<ChainHead> {
        let mut all: Vec<_> = self.heads().chain(self.points.iter().copied()).collect();
        all.sort_by_key(|it| it.index);
        all
    }

    fn push(&mut self, head: ChainHead) {
        let is_full = self.dense.len() == DENSE;
        let old = self.dense.pop_front_if(|_| is_full);
        self.sparse
            .extend(old.filter(|it| it.index.is_multiple_of(CHAIN_INTERVAL)));
        if self.sparse.len() > CHAIN_KEPT {
            self.sparse.pop_front();
        }
        self.dense.push_back(head);
    }

    fn heads(&self) -> impl DoubleEndedIterator<Item = ChainHead> {
        self.sparse.iter().chain(&self.dense).copied()
    }

    pub(super) fn head_at(&self, index: Index) -> Option<Digest> {
        let point = self.points.iter().copied().find(|it| it.index == index);
        let near = point.or_else(|| self.heads().rfind(|it| it.index <= index))?;
        (near.index == index).then_some(near.head)
    }
}
