//! What a worker publishes for the readers of its group.

use std::sync::{Arc, Mutex};

use coracle_proto::Index;

use super::chain::ChainHead;
use super::history::Origin;
use super::trail::Trail;
use super::verdict::Detours;
use super::worker::WorkerState;
use crate::divergence::Testimony;

/// A handle on what a worker publishes; cheap to clone.
#[derive(Debug, Clone)]
pub struct Published {
    shared: Arc<Mutex<Shared>>,
}

/// As of the last `run` of the worker.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) trail: Trail,
    /// The last entry that is known to be skipped.
    pub(super) skipped: Index,
    pub(super) committed: Index,
    pub(super) applied: Index,
    pub(super) origin: Option<Origin>,
    pub(super) detours: Detours,
    pub(super) state: WorkerState,
}

/// What a reader needs to follow.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) applied: Index,
    pub(super) origin: Option<Origin>,
    /// Verdicts of the entries after the reader's own.
    pub(super) detours: Detours,
    pub(super) state: WorkerState,
}

impl Default for Shared {
    fn default() -> Self {
        Self {
            trail: Trail::default(),
            skipped: 0,
            committed: 0,
            applied: 0,
            origin: None,
            detours: Detours::new(),
            state: WorkerState::Starting,
        }
    }
}

impl Shared {
    pub(super) fn publish(
        &mut self,
        applied: Index,
        origin: Option<&Origin>,
        detours: &Detours,
        state: WorkerState,
    ) {
        if self.origin.as_ref() == origin {
            let new = detours.range(self.applied + 1..);
            self.detours
                .extend(new.map(|(index, detour)| (*index, detour.clone())));
        } else {
            self.origin = origin.cloned();
            self.detours = detours.clone();
        }
        self.applied = applied;
        self.state = state;
    }
}

impl Published {
    pub(super) fn new(shared: Arc<Mutex<Shared>>) -> Self {
        Self { shared }
    }

    /// Last applied index that a reader can reach.
    pub fn applied(&self) -> Index {
        self.with(|shared| shared.applied)
    }

    /// What the replica says when chains are compared at this index. One that is being removed has no chain any more.
    pub fn testimony(&self, index: Index) -> Option<Testimony> {
        self.with(|shared| {
            let quarantine = match shared.state {
                WorkerState::Retired => return None,
                WorkerState::Quarantined(quarantine) => Some(quarantine),
                _ => None,
            };
            let kept = quarantine
                .filter(|it| it.ruling.index == index)
                .and_then(|it| it.ruling.own);
            Some(Testimony {
                head: kept.or_else(|| shared.trail.head_at(index)),
                applied: quarantine.map_or(shared.applied, |it| it.through),
                // After a restart no leader may be able to commit anything, and so to say how far that is.
                committed: shared.committed.max(quarantine.map_or(0, |it| it.through)),
                skipped: quarantine.map_or(shared.skipped, |it| it.skipped),
                quarantine,
            })
        })
    }

    /// The heads that the chain has had lately, in ascending order.
    pub fn trail(&self) -> Vec<ChainHead> {
        self.with(|shared| shared.trail.heads().collect())
    }

    /// What to follow, for a reader that has a twin of this origin at `at`.
    pub(super) fn target(&self, origin: Option<&Origin>, at: Index) -> Target {
        self.with(|shared| {
            let same = origin.is_some() && origin == shared.origin.as_ref();
            let from = if same { at + 1 } else { 0 };
            Target {
                applied: shared.applied,
                origin: shared.origin.clone(),
                detours: shared
                    .detours
                    .range(from..)
                    .map(|(index, detour)| (*index, detour.clone()))
                    .collect(),
                state: shared.state.clone(),
            }
        })
    }

    fn with<T>(&self, read: impl FnOnce(&Shared) -> T) -> T {
        // A panic elsewhere while it was held cannot leave it half written in a way that matters:
        // the worker that would have is gone.
        read(
            &self
                .shared
                .lock()
                .unwrap_or_else(|poisoned| poisoned.into_inner()),
        )
    }
}
