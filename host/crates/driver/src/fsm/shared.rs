//! The state that a worker shares with its group's readers.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence. An *image* is a memory snapshot of a plugin instance between two calls. A *fork* is a
//! copy-on-write instance created from a memory image. A *worker* applies one group's committed entries to its state
//! machine.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use coracle_proto::Index;

use super::base::Base;
use super::chain::ChainHead;
use super::chain_history::{ChainHistory, UnpublishedHeads};
use super::dormancy::Trap;
use super::instance::{FrozenImage, Instance};
use super::lock::locked;
use super::options::KEPT_TIMER_FAILURES;
use super::status::WorkerState;
use super::verdict::CallRecords;
use crate::divergence::{ChainReport, Quarantine};
use crate::events::Feed;
use crate::links::LinkView;

/// A handle to a worker's published state. It is cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Published(Arc<(Mutex<Shared>, Condvar)>, Feed);

/// The published state, as of the worker's last `run` or freeze.
#[derive(Debug, Default)]
struct Shared {
    chain_history: ChainHistory,
    /// The last entry that is known to be skipped.
    skipped: Index,
    committed: Index,
    applied: Index,
    /// The history's base. It is compared by pointer, because after a skip an equal base has a different history.
    base: Option<Arc<Base>>,
    call_records: CallRecords,
    state: WorkerState,
    frozen: Option<FrozenImage>,
    /// The next image is being taken.
    is_freezing: bool,
    /// The idle query instances, at most one per reader, with the most recently used last.
    query_instances: Vec<QueryInstance>,
    /// An operation has frozen the fsm.
    refuses_queries: bool,
    traps: Vec<Trap>,
    compacted_at: Option<Index>,
    links: Option<Arc<LinkView>>,
}

/// An instance for queries, and the history that it follows.
#[derive(Debug)]
pub(super) struct QueryInstance {
    pub(super) base: Arc<Base>,
    pub(super) instance: Instance,
    /// The image that undoing a query needs, if the worker had published none when the instance was created.
    pub(super) own_image: Option<FrozenImage>,
}

impl QueryInstance {
    /// Returns true if a fork of the newest image should replace the instance. That is cheaper than replaying the
    /// entries before the image, whose rows the worker has flushed already, and than keeping a second image.
    pub(super) fn is_superseded_in(&self, target: &Target) -> bool {
        self.instance.at() < target.frozen_at || (self.own_image.is_some() && target.frozen_at > 0)
    }
}

/// The data that a reader needs to catch up with the worker.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) applied: Index,
    pub(super) base: Option<Arc<Base>>,
    /// The entry of the newest image; 0 if there is none.
    frozen_at: Index,
    /// An idle query instance, if any. Otherwise the reader starts from `frozen`, or else from `base`.
    pub(super) query_instance: Option<QueryInstance>,
    pub(super) frozen: Option<FrozenImage>,
    /// The call records of the entries after the starting point.
    pub(super) call_records: CallRecords,
    pub(super) state: WorkerState,
}

impl Published {
    pub(super) fn publish_compaction(&self, applied: Index) {
        self.shared().compacted_at = Some(applied);
    }

    /// Takes the applied index at which the last compaction ended. Snapshots up to that index still contain deleted
    /// rows.
    pub fn take_compaction(&self) -> Option<Index> {
        self.shared().compacted_at.take()
    }

    /// Publishes new chain heads. `skipped` is the last entry known to be skipped.
    pub(super) fn publish_chain(
        &self,
        heads: &mut UnpublishedHeads,
        committed: Index,
        skipped: Index,
    ) {
        let mut shared = self.shared();
        shared.chain_history.take(heads);
        (shared.committed, shared.skipped) = (committed, skipped);
    }

    pub(super) fn publish(
        &self,
        applied: Index,
        (base, frozen): (Option<&Arc<Base>>, Option<&FrozenImage>),
        call_records: &CallRecords,
        state: WorkerState,
    ) {
        let mut shared = self.shared();
        // Dropping instances and images is slow, so do it after releasing the lock.
        let mut outdated = Vec::new();
        if shared.base.as_ref().map(Arc::as_ptr) == base.map(Arc::as_ptr) {
            let new = call_records.range(shared.applied + 1..);
            let new = new.map(|(index, call_record)| (*index, call_record.clone()));
            shared.call_records.extend(new);
        } else {
            (shared.base, shared.call_records) = (base.cloned(), call_records.clone());
            outdated = std::mem::take(&mut shared.query_instances);
        }
        if shared.frozen.is_some() && frozen.is_none() {
            outdated.append(&mut shared.query_instances);
        }
        let older = std::mem::replace(&mut shared.frozen, frozen.cloned());
        (shared.applied, shared.state) = (applied, state);
        if std::mem::take(&mut shared.is_freezing) {
            self.0.1.notify_all();
        }
        drop(shared);
        drop((outdated, older));
    }

    /// Withdraws the image until the next is published. Also drops the query instances unused since that image, because
    /// a new fork is cheaper than catching up.
    pub(super) fn withdraw(&self) {
        let mut shared = self.shared();
        let frozen = shared.frozen.take();
        let at = frozen.as_ref().map_or(Index::MAX, |frozen| frozen.at);
        let unused = shared
            .query_instances
            .extract_if(.., |pooled| pooled.instance.at() <= at);
        let unused: Vec<_> = unused.collect();
        shared.is_freezing = true;
        drop(shared);
        drop((unused, frozen));
    }

    pub(super) fn forget_call_records_before(&self, index: Index) {
        let mut shared = self.shared();
        shared.call_records = shared.call_records.split_off(&index);
    }

    pub(super) fn refuse_queries(&self, refuses: bool) {
        self.shared().refuses_queries = refuses;
    }

    pub(super) fn refuses_queries(&self) -> bool {
        self.shared().refuses_queries
    }

    pub(super) fn publish_trap(&self, trap: Trap) {
        let traps = &mut self.shared().traps;
        if traps.len() == KEPT_TIMER_FAILURES {
            traps.remove(0);
        }
        traps.push(trap);
    }

    /// The last timers that have failed since this process started, the oldest first.
    pub fn traps(&self) -> Vec<Trap> {
        self.with(|shared| shared.traps.clone())
    }

    pub(super) fn publish_links(&self, links: Option<LinkView>) {
        let _older = std::mem::replace(&mut self.shared().links, links.map(Arc::new));
    }

    /// Returns true if the fsm has links, pending answers or failed messages.
    pub fn has_links(&self) -> bool {
        self.with(|shared| {
            shared.links.as_ref().is_some_and(|view| {
                !view.links.is_empty()
                    || !view.answers.is_empty()
                    || view.links.failed().count() > 0
            })
        })
    }

    /// Returns the fsm's links, or `None` unless it is running, because a diverged replica must not send.
    pub fn links(&self) -> Option<Arc<LinkView>> {
        self.links_if(|state| *state == WorkerState::Running)
    }

    /// Like [`links`](Self::links), but also while the fsm waits for space, so that a removal can check the backlogs.
    pub fn links_for_inspection(&self) -> Option<Arc<LinkView>> {
        self.links_if(|state| {
            matches!(
                state,
                WorkerState::Running | WorkerState::WaitingForRoom { .. }
            )
        })
    }

    fn links_if(&self, is_readable: fn(&WorkerState) -> bool) -> Option<Arc<LinkView>> {
        self.with(|shared| {
            let none = || {
                Arc::new(LinkView {
                    index: shared.applied,
                    ..LinkView::default()
                })
            };
            is_readable(&shared.state).then(|| shared.links.clone().unwrap_or_else(none))
        })
    }

    /// The events of the fsm.
    pub fn feed(&self) -> &Feed {
        &self.1
    }

    /// Returns true if there is an image, so that a further reader costs little.
    pub fn has_image(&self) -> bool {
        self.with(|shared| shared.frozen.is_some() || shared.is_freezing)
    }

    /// Last applied index that a reader can reach.
    pub fn applied(&self) -> Index {
        self.with(|shared| shared.applied)
    }

    pub(super) fn quarantine(&self) -> Option<Quarantine> {
        self.with(|shared| match shared.state {
            WorkerState::Quarantined(quarantine) => Some(quarantine),
            _ => None,
        })
    }

    /// Returns the replica's report for a chain comparison at `index`, or `None` if the fsm is retired.
    pub fn testimony(&self, index: Index) -> Option<ChainReport> {
        self.with(|shared| {
            let quarantine = match shared.state {
                WorkerState::Retired => return None,
                WorkerState::Quarantined(quarantine) => Some(quarantine),
                _ => None,
            };
            let skipped = shared
                .skipped
                .max(quarantine.map_or(0, |quarantine| quarantine.skipped));
            // The head in the verdict survives a restart, but a later skip replaces the chain.
            let kept = quarantine
                .filter(|kept| kept.ruling.index == index && kept.skipped == skipped)
                .and_then(|quarantine| quarantine.ruling.own);
            Some(ChainReport {
                head: kept.or_else(|| shared.chain_history.head_at(index)),
                applied: quarantine.map_or(shared.applied, |quarantine| quarantine.through),
                // After a restart, there may be no leader that can establish the commit index.
                committed: shared
                    .committed
                    .max(quarantine.map_or(0, |quarantine| quarantine.through)),
                skipped,
                quarantine,
            })
        })
    }

    /// Returns the recent chain heads in ascending order.
    pub fn trail(&self) -> Vec<ChainHead> {
        self.with(|shared| shared.chain_history.all())
    }

    /// Returns a reader's target. The reader owns any query instance in it until `return_instance`.
    pub(super) fn target(&self) -> Target {
        self.target_with(true)
    }

    /// Returns a target without a query instance, for a reader that needs a new one.
    pub(super) fn fresh_target(&self) -> Target {
        self.target_with(false)
    }

    fn target_with(&self, reuses_idle: bool) -> Target {
        let must_wait = |shared: &mut Shared| {
            shared.is_freezing && (!reuses_idle || shared.query_instances.is_empty())
        };
        let waited = self.0.1.wait_while(self.shared(), must_wait);
        let mut shared = waited.unwrap_or_else(PoisonError::into_inner);
        let query_instance = shared.query_instances.pop_if(|_| reuses_idle);
        let frozen = shared
            .frozen
            .as_ref()
            .filter(|_| query_instance.is_none())
            .cloned();
        let at = query_instance.as_ref().map(|pooled| pooled.instance.at());
        let at = at.or(frozen.as_ref().map(|frozen| frozen.at)).unwrap_or(0);
        let call_records = shared.call_records.range(at + 1..);
        Target {
            applied: shared.applied,
            base: shared.base.clone(),
            frozen_at: shared.frozen.as_ref().map_or(0, |frozen| frozen.at),
            query_instance,
            frozen,
            call_records: call_records
                .map(|(at, call_record)| (*at, call_record.clone()))
                .collect(),
            state: shared.state.clone(),
        }
    }

    /// Returns the target for a fork that no query has touched, with all call records since the base.
    pub(super) fn target_for_fork(&self) -> Target {
        let waited = self
            .0
            .1
            .wait_while(self.shared(), |shared| shared.is_freezing);
        let shared = waited.unwrap_or_else(PoisonError::into_inner);
        Target {
            applied: shared.applied,
            base: shared.base.clone(),
            frozen_at: shared.frozen.as_ref().map_or(0, |frozen| frozen.at),
            query_instance: None,
            frozen: shared.frozen.clone(),
            call_records: shared.call_records.clone(),
            state: shared.state.clone(),
        }
    }

    /// Takes the most recently used idle query instance, if it has applied `index`.
    pub(super) fn query_instance_at(&self, index: Index) -> Option<QueryInstance> {
        self.shared()
            .query_instances
            .pop_if(|pooled| pooled.instance.at() >= index)
    }

    pub(super) fn return_instance(&self, query_instance: QueryInstance) {
        let mut shared = self.shared();
        if shared.base.as_ref().map(Arc::as_ptr) == Some(Arc::as_ptr(&query_instance.base)) {
            shared.query_instances.push(query_instance);
        }
    }

    /// Drops the idle query instances to free memory. The first releases called them twins.
    pub fn drop_twins(&self) {
        let _free = std::mem::take(&mut self.shared().query_instances);
    }

    fn shared(&self) -> MutexGuard<'_, Shared> {
        locked(&self.0.0)
    }

    fn with<T>(&self, read: impl FnOnce(&Shared) -> T) -> T {
        read(&self.shared())
    }
}
