//! Keeps the recent heads of a replica's outcome chain, for comparisons with other replicas.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence. An *image* is a memory snapshot of a plugin instance between two calls.

use std::collections::VecDeque;

use coracle_contract::Digest;
use coracle_proto::Index;

use super::chain::{CHAIN_INTERVAL, CHAIN_KEPT, Chain, ChainHead};

/// The number of recent entries whose heads are all kept.
const MAX_DENSE_HEADS: usize = 2048;

/// The number of heads kept for checkpoints with images.
const MAX_CHECKPOINT_HEADS: usize = 16;

/// The heads that a worker has not yet published to the history.
#[derive(Debug, Default)]
pub(super) struct UnpublishedHeads {
    /// Whether these heads extend the history. If false, they replace it.
    extends_history: bool,
    pub(super) heads: Vec<ChainHead>,
    pub(super) points: Vec<ChainHead>,
}

impl UnpublishedHeads {
    /// Starts a new history from a snapshot's chain.
    pub(super) fn from_chain(chain: &Chain) -> Self {
        Self {
            heads: chain.recent().collect(),
            ..Self::default()
        }
    }
}

/// Recent chain heads in ascending order. The history is not persisted.
#[derive(Debug, Default)]
pub(super) struct ChainHistory {
    /// The older heads at multiples of `CHAIN_INTERVAL`.
    sparse: VecDeque<ChainHead>,
    /// The heads of the most recent entries.
    dense: VecDeque<ChainHead>,
    /// The heads of checkpoints, [with their images](ChainHead::with_image). They arrive later than adjacent heads.
    points: VecDeque<ChainHead>,
}

impl ChainHistory {
    /// Moves the heads from `new` into the history, and evicts the oldest beyond the limits.
    pub(super) fn take(&mut self, new: &mut UnpublishedHeads) {
        if !std::mem::replace(&mut new.extends_history, true) {
            *self = Self::default();
        }
        new.heads.drain(..).for_each(|head| self.push(head));
        self.points.extend(new.points.drain(..));
        self.points
            .drain(..self.points.len().saturating_sub(MAX_CHECKPOINT_HEADS));
    }

    /// Returns all heads in ascending order.
    pub(super) fn all(&self) -> Vec<ChainHead> {
        let mut all: Vec<_> = self.heads().chain(self.points.iter().copied()).collect();
        all.sort_by_key(|head| head.index);
        all
    }

    fn push(&mut self, head: ChainHead) {
        let is_full = self.dense.len() == MAX_DENSE_HEADS;
        let old = self.dense.pop_front_if(|_| is_full);
        self.sparse
            .extend(old.filter(|head| head.index.is_multiple_of(CHAIN_INTERVAL)));
        if self.sparse.len() > CHAIN_KEPT {
            self.sparse.pop_front();
        }
        self.dense.push_back(head);
        debug_assert!(
            self.dense.len() <= MAX_DENSE_HEADS && self.sparse.len() <= CHAIN_KEPT,
            "the chain history must stay bounded"
        );
    }

    fn heads(&self) -> impl DoubleEndedIterator<Item = ChainHead> {
        self.sparse.iter().chain(&self.dense).copied()
    }

    pub(super) fn head_at(&self, index: Index) -> Option<Digest> {
        let point = self.points.iter().copied().find(|head| head.index == index);
        let nearest = point.or_else(|| self.heads().rfind(|head| head.index <= index))?;
        (nearest.index == index).then_some(nearest.head)
    }
}
