//! Collects the node's state for the metrics.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use coracle_contract::MachineSpec;
use coracle_driver::GroupStatus;
use coracle_driver::directory::{DirectoryState, tenant_of};
use coracle_driver::rollback::probations::AutomaticRollback;
use coracle_proto::{GroupId, NodeId, PeerStatus, ProgressState, Status};
use coracle_transport::identity::certificate_expiry;
use tokio::time::Instant;

use super::work::WorkProblems;
use super::{Monitor, SURVEY_TIMEOUT, Survey, availability};
use crate::metrics::{GroupSample, Metrics, NodeSample, PeerSample, StoreSample};
use crate::server::alarm::Alarm;
use crate::server::artifacts::ArtifactStore;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::fsms::Fsms;
use crate::server::membership::roster::tolerance;
use crate::server::peers::Peers;
use crate::server::relays::RelayManager;
use crate::server::replicas::state_of;
use crate::server::rpc::{Failure, FailureKind};
use crate::server::settings::Settings;

/// The name of group 0 in metrics; no fsm can have it.
const SYSTEM: &str = "_system";

/// Answers `/metrics`.
#[derive(Debug)]
pub(crate) struct Scraper {
    node: NodeId,
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    peers: Arc<Peers>,
    fsms: Arc<Fsms>,
    relays: Arc<RelayManager>,
    artifacts: Arc<ArtifactStore>,
    settings: Arc<Settings>,
    metrics: Arc<Metrics>,
    monitor: Arc<Monitor>,
    alarm: Alarm,
}

impl Scraper {
    pub(crate) fn new(
        parts: &Components,
        relays: &Arc<RelayManager>,
        monitor: &Arc<Monitor>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            fsms: Arc::clone(&parts.fsms),
            relays: Arc::clone(relays),
            artifacts: Arc::clone(&parts.artifacts),
            settings: Arc::clone(&parts.settings),
            metrics: Arc::clone(&parts.metrics),
            monitor: Arc::clone(monitor),
            alarm: parts.alarm.clone(),
        })
    }

    pub(crate) async fn metrics_text(&self) -> Result<String, Failure> {
        let survey = self.monitor.survey(Instant::now() + SURVEY_TIMEOUT).await;
        let statuses = self
            .inbox
            .inspect(|node| node.statuses())
            .await
            .ok_or(FailureKind::Stopping)?;
        let folder = self.settings.file.data_dir.clone();
        let tls = &self.settings.file.tls;
        let files = [("node", tls.cert.clone()), ("ca", tls.ca.clone())];
        let on_disk =
            tokio::task::spawn_blocking(move || (StoreSample::measure(&folder), ends(&files)));
        let (store, certificates) = on_disk.await.unwrap_or_default();
        let sample = self.sample(statuses, store, certificates, &survey);
        let (directory, now) = (self.cluster.directory(), self.cluster.time.seconds());
        self.metrics.backups.update(&directory, now);
        Ok(self.metrics.encode(&sample))
    }

    fn sample(
        &self,
        statuses: Vec<GroupStatus>,
        store: StoreSample,
        certificates: Vec<(&'static str, i64)>,
        survey: &Survey,
    ) -> NodeSample {
        let directory = self.cluster.directory();
        let hosted = statuses.len();
        let quiet = statuses.iter().filter(|status| status.raft.quiet).count();
        let transport = &self.peers.transport;
        let peers = self.cluster.nodes.serving().into_iter();
        let peers = peers.filter(|node| *node != self.node);
        let max_count = usize::try_from(self.settings.get().metrics.max_fsms).unwrap_or(usize::MAX);
        let named = first_fsms(&directory, max_count);
        let led = named
            .iter()
            .filter(|(_, group)| self.cluster.leaders.is_local(*group));
        let links = led.filter_map(|(_, group)| self.relays.links_here(*group));
        let availability = availability::list(directory.fsms.iter(), survey);
        let mut groups = self.group_samples(&directory, statuses, &named);
        for group in &mut groups {
            // Consensus alone does not know that a follower is halted, has a full disk or is the last in its zone.
            if let Some(fsm) = availability.get(&group.fsm) {
                group.tolerance = group.tolerance.min(fsm.survives);
            }
        }
        NodeSample {
            availability,
            work_problems: WorkProblems::of(&directory, survey).counts(),
            links: links.collect(),
            groups,
            named,
            tenants: self.cluster.usage.with(|shares, _, _| {
                let first = shares.totals().take(max_count);
                first
                    .map(|(tenant, totals)| (tenant.to_owned(), totals))
                    .collect()
            }),
            hosted,
            quiet,
            peers: peers
                .map(|node| PeerSample {
                    node: node.0,
                    connected: self.peers.reaches(node),
                    stats: transport.peer_stats(node).unwrap_or_default(),
                })
                .collect(),
            transport: transport.stats(),
            certificates,
            store,
            guest_memory: self.artifacts.plugins.engine.memory(),
            failed: self.alarm.is_raised(),
            waiting: self.inbox.waiting(),
        }
    }

    /// Collects the metrics of group 0 and of the `named` groups that are hosted here.
    fn group_samples(
        &self,
        directory: &DirectoryState,
        statuses: Vec<GroupStatus>,
        named: &[(String, GroupId)],
    ) -> Vec<GroupSample> {
        let mut all: BTreeMap<GroupId, GroupStatus> =
            statuses.into_iter().map(|s| (s.group, s)).collect();
        let system = std::iter::once((SYSTEM, GroupId::SYSTEM));
        system
            .chain(named.iter().map(|(name, group)| (name.as_str(), *group)))
            .filter_map(|(name, group)| {
                let status = all.remove(&group)?;
                Some(self.group_sample(directory, name, status))
            })
            .collect()
    }

    /// Whether a voter would store the next entry of a group that this node leads.
    fn stores(&self, raft: &Status, node: NodeId) -> bool {
        let peer = raft.peers.iter().find(|peer| peer.id.node == node);
        // A quiescent group exchanges no messages, so `active` may be stale. Check the connection too.
        let follows = |peer: &PeerStatus| peer.active && peer.state != ProgressState::Snapshot;
        node == self.node || (self.peers.reaches(node) && peer.is_some_and(follows))
    }

    fn group_sample(
        &self,
        directory: &DirectoryState,
        name: &str,
        status: GroupStatus,
    ) -> GroupSample {
        let worker = self.cluster.workers.get(status.group);
        let digest = worker
            .as_ref()
            .and_then(|worker| worker.spec.as_ref())
            .map(|spec| spec.plugin)
            .filter(|plugin| *plugin != MachineSpec::NATIVE);
        let plugin = digest.map(|digest| {
            let record = directory.plugins.get(&digest);
            let word = |text: Option<&String>| text.cloned().unwrap_or_default();
            (
                word(record.map(|plugin| &plugin.name)),
                word(record.map(|plugin| &plugin.version)),
                digest.to_string(),
            )
        });
        GroupSample {
            fsm: name.to_owned(),
            state: worker.as_ref().map_or_else(
                || "starting".into(),
                |worker| state_of(&self.cluster, worker).to_string(),
            ),
            is_unexportable: self.fsms.export_problem(status.group).is_some(),
            needs: self.fsms.needs(status.group),
            rollback: (directory.histories.get(status.group)).and_then(AutomaticRollback::of),
            tolerance: tolerance(&status.raft.configuration, |node| {
                self.stores(&status.raft, node)
            }),
            status,
            worker,
            plugin,
        }
    }
}

/// Selects up to `max_count` fsms in name order, round-robin across tenants so that no tenant crowds out another.
fn first_fsms(directory: &DirectoryState, max_count: usize) -> Vec<(String, GroupId)> {
    let mut before: BTreeMap<&str, usize> = BTreeMap::new();
    let fsms = directory.fsms.iter().map(|(name, fsm)| {
        let before = before.entry(tenant_of(name)).or_default();
        *before += 1;
        (*before, name.as_str(), fsm.group)
    });
    let mut fsms: Vec<_> = fsms.collect();
    fsms.sort_unstable();
    let first = fsms.into_iter().take(max_count);
    first
        .map(|(_, name, group)| (name.to_owned(), group))
        .collect()
}

/// Returns the expiry times of certificates, skipping unreadable files.
fn ends(files: &[(&'static str, PathBuf)]) -> Vec<(&'static str, i64)> {
    let ends = files.iter().filter_map(|(name, path)| {
        let pem = crate::text::read(path).ok()?;
        Some((*name, certificate_expiry(&pem).ok()?))
    });
    ends.collect()
}
