//! The trail: the heads that a replica's outcome chain has had lately, for comparisons with other replicas.

use std::collections::VecDeque;

use coracle_contract::Digest;
use coracle_proto::Index;

use super::chain::{CHAIN_INTERVAL, CHAIN_KEPT, ChainHead};

/// The head of each of so many entries is kept.
const DENSE: usize = 2048;

/// Heads in ascending order. It is no part of the state: a restart begins it anew.
#[derive(Debug, Default)]
pub(super) struct Trail {
    /// Those at round indexes, before the dense ones.
    sparse: VecDeque<ChainHead>,
    dense: VecDeque<ChainHead>,
}

impl Trail {
    pub(super) fn push(&mut self, head: ChainHead) {
        let is_full = self.dense.len() == DENSE;
        let old = self.dense.pop_front_if(|_| is_full);
        self.sparse
            .extend(old.filter(|it| it.index.is_multiple_of(CHAIN_INTERVAL)));
        if self.sparse.len() > CHAIN_KEPT {
            self.sparse.pop_front();
        }
        self.dense.push_back(head);
    }

    pub(super) fn heads(&self) -> impl DoubleEndedIterator<Item = ChainHead> {
        self.sparse.iter().chain(&self.dense).copied()
    }

    pub(super) fn head_at(&self, index: Index) -> Option<Digest> {
        let near = self.heads().rfind(|it| it.index <= index)?;
        (near.index == index).then_some(near.head)
    }
}
