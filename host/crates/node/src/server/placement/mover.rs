//! Polls the driver's [`Placer`] while this node leads group 0.
//!
//! The *placer* decides which replicas to move between nodes, from a *survey* of the nodes' load reports. The *cluster
//! directory* is the cluster's metadata (nodes, fsms, tenants and tokens), replicated by Raft group 0.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use coracle_driver::directory::{DirectoryCommand, DirectoryState};
use coracle_driver::features::Feature;
use coracle_driver::placement::{NodeReport, Placer};
use coracle_proto::{GroupId, NodeId, ReadMode};
use futures_util::future::join_all;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{debug, info};

use super::report::LoadReporter;
use crate::server::clock::Clock;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::peers::Peers;
use crate::server::replicas::Replicas;
use crate::server::rpc::reply::JsonReply;
use crate::server::rpc::{Failure, request};

/// The interval between rounds of load reports.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);

/// The time after which a node that has not reported counts as down.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);

/// How long group 0 may take to confirm its leader, or to apply a move.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(10);

/// The minimum interval between polls of the placer.
const TURN_PAUSE: Duration = Duration::from_millis(20);

/// Chooses the nodes of new fsms, and proposes replica moves.
#[derive(Debug)]
pub(crate) struct Mover {
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    reporter: Arc<LoadReporter>,
    clock: Clock,
    /// The placer, with the term of group 0 that it is for. It is created by the first survey of each term.
    placer: Mutex<Option<(u64, Placer)>>,
    surveyed: Notify,
}

impl Mover {
    pub(crate) fn new(parts: &Components, reporter: &Arc<LoadReporter>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            reporter: Arc::clone(reporter),
            clock: parts.artifacts.uses.clock,
            placer: Mutex::default(),
            surveyed: Notify::new(),
        })
    }

    /// Chooses the nodes for each new fsm. This node must lead group 0.
    pub(crate) async fn choose(
        &self,
        names: &[String],
        count: u8,
    ) -> Result<Vec<Vec<NodeId>>, Failure> {
        loop {
            let chosen = self.with_placer(|placer, directory| {
                placer.choose(self.clock.now(), directory, names, count)
            });
            match chosen {
                Some(chosen) => return Ok(chosen),
                None => self.survey().await?,
            }
        }
    }

    /// Runs until the node stops. Surveys run separately, so that an unresponsive node does not delay moves.
    pub(crate) async fn run(self: Arc<Self>) {
        let surveys = async {
            loop {
                sleep(SURVEY_INTERVAL).await;
                self.reporter.measure();
                if self.cluster.directory().uses(Feature::Placement) {
                    let _not_the_leader = self.survey().await;
                }
            }
        };
        let turns = async {
            loop {
                let directory = self.cluster.workers.watch(GroupId::SYSTEM);
                let moves =
                    self.with_placer(|placer, directory| placer.turn(self.clock.now(), directory));
                let directory = directory.filter(|_| moves.is_some());
                join_all(moves.iter().flatten().map(|command| self.propose(command))).await;
                sleep(TURN_PAUSE).await;
                tokio::select! {
                    () = self.surveyed.notified() => {}
                    Some(()) = async { directory?.changed().await.ok() } => {}
                }
            }
        };
        tokio::join!(surveys, turns, self.reporter.watch_disk());
    }

    /// The moves that have made no progress for `grace`, with the reasons. Empty unless this node leads group 0.
    pub(crate) fn stalled_moves(&self, grace: Duration) -> Vec<(GroupId, String)> {
        let stalled = self.with_placer(|placer, _| placer.stalled(grace));
        stalled
            .into_iter()
            .flatten()
            .map(|(group, obstacle)| (group, obstacle.to_string()))
            .collect()
    }

    /// The reports of the nodes that are connected and answer by the deadline. Any node may ask.
    pub(crate) async fn reports(&self, deadline: Instant) -> BTreeMap<NodeId, NodeReport> {
        let asked = self
            .cluster
            .nodes
            .serving()
            .into_iter()
            .map(|node| async move {
                self.peers
                    .introduction(node)
                    .filter(|hello| hello.features.contains(Feature::Placement.name()))?;
                Some((
                    node,
                    timeout_at(deadline, self.report_of(node)).await.ok()??,
                ))
            });
        join_all(Vec::from_iter(asked))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    async fn propose(&self, command: &DirectoryCommand) {
        let deadline = Instant::now() + DIRECTORY_TIMEOUT;
        match self.replicas.directory_here(command, deadline).await {
            Ok(_) => info!(?command, "scheduled a replica move"),
            Err(failure) => {
                debug!(?command, %failure, "cannot record a replica move; the move will be planned \
                 again")
            }
        }
    }

    /// Collects the nodes' reports and passes them to this term's placer.
    async fn survey(&self) -> Result<(), Failure> {
        let (system, term) = (GroupId::SYSTEM, self.term()?);
        if self.with_placer(|_, _| ()).is_none() {
            // A new placer must see the moves that the previous leader began.
            let deadline = Instant::now() + DIRECTORY_TIMEOUT;
            self.replicas
                .read_point(system, ReadMode::Index, deadline)
                .await?;
        }
        let directory = self.cluster.directory();
        let asked = directory
            .members
            .nodes
            .keys()
            .map(|node| async move { Some((*node, self.report_of(*node).await?)) });
        let reports =
            BTreeMap::from_iter(join_all(Vec::from_iter(asked)).await.into_iter().flatten());
        let mut placer = self.placer.lock().unwrap_or_else(PoisonError::into_inner);
        let (_, placer) = placer.get_or_insert_with(|| (term, Placer::default()));
        // Moves may have begun while the nodes were being asked.
        placer.observe(self.clock.now(), &self.cluster.directory(), &reports);
        self.surveyed.notify_one();
        Ok(())
    }

    async fn report_of(&self, node: NodeId) -> Option<NodeReport> {
        if node == self.cluster.node {
            return Some(self.reporter.report());
        }
        request_report(&self.peers, node).await
    }

    /// The term in which this node leads group 0.
    fn term(&self) -> Result<u64, Failure> {
        self.replicas.check_leads(GroupId::SYSTEM)?;
        Ok(self.cluster.leaders.term(GroupId::SYSTEM).unwrap_or(0))
    }

    /// Calls this term's placer, if any. A placer from an earlier term has missed reports and is dropped.
    fn with_placer<T>(&self, decide: impl FnOnce(&mut Placer, &DirectoryState) -> T) -> Option<T> {
        let mut placer = self.placer.lock().unwrap_or_else(PoisonError::into_inner);
        placer.take_if(|(term, _)| self.term().ok() != Some(*term));
        Some(decide(&mut placer.as_mut()?.1, &self.cluster.directory()))
    }
}

/// Requests a peer's load report. The peer must support the feature `placement`.
pub(in crate::server) async fn request_report(peers: &Peers, node: NodeId) -> Option<NodeReport> {
    let asked = peers.request(node, request::Load, Instant::now() + SURVEY_TIMEOUT);
    let JsonReply(json) = asked.await.ok()?;
    serde_json::from_str(&json).ok()
}
