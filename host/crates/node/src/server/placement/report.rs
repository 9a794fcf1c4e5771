//! What this node tells the leader of group 0 about its load.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_driver::fsm::WorkerState;
use coracle_driver::placement::{LOAD_BYTES, NodeReport};
use coracle_proto::GroupId;

use crate::server::consensus::fitness::Fitness;
use crate::server::known::Known;
use crate::server::known::workers::Subscriber;
use crate::server::parts::Parts;
use crate::server::settings::Settings;

/// So many bytes of rows are as much load as one of memory, because a node has more disk.
const ROW_BYTES_PER_MEMORY: u64 = 8;

#[derive(Debug)]
pub(crate) struct LoadReporter {
    known: Arc<Known>,
    fitness: Arc<Fitness>,
    settings: Arc<Settings>,
    /// By an operator. A node that stops drains too, and keeps its replicas.
    is_drained: AtomicBool,
    /// The sizes of the replicas that count for more than one, in bytes of memory.
    sizes: Mutex<BTreeMap<GroupId, u64>>,
}

impl LoadReporter {
    pub(crate) fn new(parts: &Parts) -> Arc<Self> {
        Arc::new(Self {
            known: Arc::clone(&parts.known),
            fitness: Arc::clone(&parts.fitness),
            settings: Arc::clone(&parts.settings),
            is_drained: AtomicBool::new(false),
            sizes: Mutex::default(),
        })
    }

    pub(crate) fn set_drained(&self, on: bool) {
        self.is_drained.store(on, Ordering::Relaxed);
    }

    pub(crate) fn report(&self) -> NodeReport {
        let stuck = self.known.standing_still();
        let lacks_room = stuck
            .iter()
            .any(|it| matches!(it.state, WorkerState::WaitingForRoom { .. }));
        NodeReport {
            zone: self.settings.file.zone.clone(),
            commit_zones: self.settings.get().raft.commit_zones as usize,
            is_drained: self.is_drained.load(Ordering::Relaxed),
            is_unfit: lacks_room || self.fitness.is_unwilling() || !self.known.is_in_touch(),
            sizes: self
                .sizes()
                .iter()
                .map(|(group, bytes)| (*group, *bytes))
                .collect(),
            stuck: stuck.iter().map(|it| it.group).collect(),
        }
    }

    /// Takes in the news of the workers, which would pile up while nobody asks for a report.
    pub(super) fn measure(&self) {
        let mut sizes = self.sizes();
        for group in self.known.take_news(Subscriber::Load) {
            let bytes = self.known.worker(group).map_or(0, |it| {
                let memory = match it.memory_bytes {
                    0 => it.totals.slept_bytes,
                    awake => awake,
                };
                memory + it.rows.as_ref().map_or(0, |it| it.bytes()) / ROW_BYTES_PER_MEMORY
            });
            match bytes >= LOAD_BYTES {
                true => sizes.insert(group, bytes),
                false => sizes.remove(&group),
            };
        }
    }

    fn sizes(&self) -> MutexGuard<'_, BTreeMap<GroupId, u64>> {
        self.sizes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
