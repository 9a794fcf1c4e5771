//! Paginated fsm statistics. Nodes send only one page and a total, regardless of the number of fsms.

use std::collections::BTreeMap;
use std::sync::Arc;

use coracle_client::{AvailabilityList, FsmState, FsmTable};
use coracle_driver::directory::{DirectoryState, Fsm, Placement, Scope};
use coracle_driver::fsm::WorkerStatus;
use coracle_proto::{GroupId, NodeId};
use futures_util::StreamExt as _;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::survey::{Survey, fsms_in_scope};
use crate::api::observe::{
    Counters, FsmStats, MAX_ROWS, Replica, ReplicaRow, Selection, Stats, Traffic, Work,
};
use crate::metrics::{BOUNDS_MS, ByMethod, CallKind, Metrics};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::health::{Monitor, availability};
use crate::server::replicas::{halfway, state_of};
use crate::server::rpc::{Failure, request};

#[derive(Debug)]
pub(crate) struct Statistics {
    cluster: Arc<ClusterView>,
    metrics: Arc<Metrics>,
    monitor: Arc<Monitor>,
    survey: Survey,
}

/// The counters of one node.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Counted {
    total: Traffic,
    /// One row per fsm, in request order.
    page: Vec<Row>,
    /// The work of the placed fsms on this node, summed by the set of nodes that run them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    placed: Vec<(Vec<u64>, Work)>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Row {
    replica: Option<Replica>,
    traffic: Traffic,
    methods: ByMethod,
    /// The head of the outcome chain. Set only in a request for a single fsm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    chain: Option<String>,
    /// The fsm's tables. Set only in a request for a single fsm.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    tables: Vec<FsmTable>,
}

impl Statistics {
    pub(crate) fn new(parts: &Components, monitor: &Arc<Monitor>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            metrics: Arc::clone(&parts.metrics),
            monitor: Arc::clone(monitor),
            survey: Survey::new(parts),
        })
    }

    pub(crate) async fn availability(
        &self,
        scope: &Scope,
        deadline: Instant,
    ) -> Result<AvailabilityList, Failure> {
        self.survey.check(scope)?;
        let reports = self.monitor.survey(halfway(deadline)).await;
        let directory = self.cluster.directory();
        Ok(availability::list(
            fsms_in_scope(&directory, scope),
            &reports,
        ))
    }

    pub(crate) async fn stats(
        &self,
        wanted: Selection,
        deadline: Instant,
    ) -> Result<Stats, Failure> {
        let mut available = self.availability(&wanted.scope, deadline).await?;
        available
            .fsms
            .retain(|fsm| fsm.name.contains(&wanted.contains));
        let (directory, time_ms) = (
            self.cluster.directory(),
            self.cluster.time.now() / 1_000_000,
        );
        let mut matching: Vec<_> = fsms_in_scope(&directory, &wanted.scope).collect();
        matching.retain(|(name, _)| name.contains(&wanted.contains));
        let (mut work, mut states) = (Work::default(), BTreeMap::new());
        matching.retain(|(name, fsm)| {
            let status = self.cluster.workers.get(fsm.group);
            let state = self.state(&directory, fsm, status.as_deref());
            *states.entry(state.to_string()).or_default() += 1;
            add_work(&mut work, status.as_deref());
            let availability = available.get(name).map(|fsm| fsm.availability);
            wanted.state.is_none_or(|only| only == state)
                && wanted
                    .availability
                    .is_none_or(|only| availability == Some(only))
        });
        let page: Vec<_> = matching
            .iter()
            .skip(wanted.offset)
            .take(wanted.limit)
            .collect();
        let request = request::Counters {
            scope: wanted.scope.clone(),
            contains: wanted.contains,
            page: page.iter().map(|(_, fsm)| fsm.group).collect(),
        };
        let answers = self.count_everywhere(&request, deadline).await;
        let nodes = answers.keys().map(|node| node.0).collect();
        let mut replicas = match (&wanted.scope, page.first()) {
            (Scope::Fsm(_), Some((_, fsm))) => replicas(&directory, fsm, &answers),
            _ => Vec::new(),
        };
        let mut tables = newest_tables(&answers);
        add_remote_work(&mut work, self.cluster.node, &answers);
        let counted = self.sum(answers);
        let fsms = page
            .into_iter()
            .zip(counted.page)
            .map(|((name, fsm), row)| FsmStats {
                name: (*name).clone(),
                availability: available.get(name).cloned(),
                replica: row
                    .replica
                    .unwrap_or_else(|| self.replica(&directory, fsm, None)),
                traffic: row.traffic,
                methods: row.methods,
                replicas: std::mem::take(&mut replicas),
                tables: std::mem::take(&mut tables),
            });
        Ok(Stats {
            node: self.cluster.node.0,
            time_ms,
            nodes,
            matching: matching.len(),
            states,
            availability: available.counts(),
            bounds_ms: BOUNDS_MS.into(),
            total: Counters {
                work,
                traffic: counted.total,
            },
            fsms: fsms.collect(),
        })
    }

    /// Collects the counters of all responding nodes, including this one.
    async fn count_everywhere(
        &self,
        request: &request::Counters,
        deadline: Instant,
    ) -> BTreeMap<NodeId, Counted> {
        let mut all = BTreeMap::from([(self.cluster.node, self.count_here(request))]);
        let mut answers = self.survey.broadcast::<Counted, _>(request, deadline);
        while let Some((node, answer)) = answers.next().await {
            all.extend(answer.map(|counters| (node, counters)));
        }
        all
    }

    fn sum(&self, mut answers: BTreeMap<NodeId, Counted>) -> Counted {
        let mut sum = answers.remove(&self.cluster.node).unwrap_or_default();
        // Iterate by node id, so that the same remote replica always represents an fsm without a local one.
        for counted in answers.into_values() {
            merge(&mut sum.total, &counted.total);
            for (sum, row) in sum.page.iter_mut().zip(counted.page) {
                sum.replica = sum.replica.take().or(row.replica);
                merge(&mut sum.traffic, &row.traffic);
                for method_stats in row.methods.0 {
                    sum.methods
                        .of(&method_stats.method, method_stats.kind)
                        .merge(&method_stats.calls);
                }
            }
        }
        sum
    }

    pub(crate) fn count_here(&self, wanted: &request::Counters) -> Counted {
        let (directory, mut counted) = (self.cluster.directory(), Counted::default());
        let mut placed = BTreeMap::<Vec<u64>, Work>::new();
        for (name, fsm) in fsms_in_scope(&directory, &wanted.scope) {
            if name.contains(&wanted.contains) {
                self.add_traffic(&mut counted.total, fsm.group);
                if fsm.placement != Placement::All
                    && let Some(status) = self.cluster.workers.get(fsm.group)
                {
                    let present = fsm.present();
                    let nodes = present.voters.union(&present.learners).map(|node| node.0);
                    add_work(placed.entry(nodes.collect()).or_default(), Some(&status));
                }
            }
        }
        counted.placed = placed.into_iter().collect();
        for &group in wanted.page.iter().take(MAX_ROWS) {
            let hosted = directory.fsm_of(group).zip(self.cluster.workers.get(group));
            let replica = hosted
                .as_ref()
                .map(|((_, fsm), status)| self.replica(&directory, fsm, Some(status)));
            let mut row = Row {
                replica,
                ..Row::default()
            };
            self.add_traffic(&mut row.traffic, group);
            if matches!(wanted.scope, Scope::Fsm(_)) {
                row.tables
                    .extend(hosted.iter().flat_map(|(_, status)| tables_of(status)));
                row.chain = hosted.map(|(_, status)| status.chain.to_string());
                row.methods = self
                    .metrics
                    .methods
                    .groups()
                    .get(&group)
                    .cloned()
                    .unwrap_or_default();
            }
            counted.page.push(row);
        }
        counted
    }

    /// Adds an fsm's traffic to `sum`. Locks once per fsm, because commands need the same lock.
    fn add_traffic(&self, sum: &mut Traffic, group: GroupId) {
        let groups = self.metrics.methods.groups();
        for method_stats in groups
            .get(&group)
            .into_iter()
            .flat_map(|traffic| &traffic.0)
        {
            match method_stats.kind {
                CallKind::Command => sum.commands.merge(&method_stats.calls),
                CallKind::Query => sum.queries.merge(&method_stats.calls),
            }
        }
    }

    fn state(
        &self,
        directory: &DirectoryState,
        fsm: &Fsm,
        status: Option<&WorkerStatus>,
    ) -> FsmState {
        match status {
            _ if fsm.retiring => FsmState::Retired,
            Some(status) => state_of(&self.cluster, status),
            None if self.cluster.is_elsewhere(directory, fsm) => FsmState::Elsewhere,
            None => FsmState::Starting,
        }
    }

    fn replica(
        &self,
        directory: &DirectoryState,
        fsm: &Fsm,
        status: Option<&WorkerStatus>,
    ) -> Replica {
        let digest = status
            .and_then(|status| status.spec.as_ref())
            .map_or(fsm.plugin, |spec| spec.plugin);
        let (plugin, mut work) = (directory.plugins.get(&digest), Work::default());
        add_work(&mut work, status);
        Replica {
            state: self.state(directory, fsm, status).to_string(),
            leader: self.cluster.leaders.get(fsm.group).map(|node| node.0),
            plugin: digest.to_string(),
            plugin_name: plugin.map(|plugin| plugin.name.clone()).unwrap_or_default(),
            plugin_version: plugin
                .map(|plugin| plugin.version.clone())
                .unwrap_or_default(),
            applied_index: status.map_or(0, |status| status.applied),
            timers: status.and_then(|status| Some(status.tables.as_ref()?.timers.pending)),
            work,
        }
    }
}

/// Lists the desired and remaining replicas of the single fsm in `answers`.
fn replicas(
    directory: &DirectoryState,
    fsm: &Fsm,
    answers: &BTreeMap<NodeId, Counted>,
) -> Vec<ReplicaRow> {
    let row = |node: &NodeId| answers.get(node).and_then(|counters| counters.page.first());
    let hosts = answers.keys();
    let hosts = hosts.filter(|node| row(node).is_some_and(|row| row.replica.is_some()));
    let mut roles: BTreeMap<_, _> = hosts.map(|node| (*node, "leaving")).collect();
    let mut wanted = directory.wanted(fsm);
    if directory.members.nodes.is_empty() {
        wanted.voters.extend(&fsm.nodes);
    }
    for (nodes, role) in [
        (wanted.voters, "voter"),
        (wanted.learners, "learner"),
        (wanted.witnesses, "witness"),
    ] {
        roles.extend(nodes.into_iter().map(|node| (node, role)));
    }
    let rows = roles.into_iter().map(|(node, role)| ReplicaRow {
        node: node.0,
        role,
        answers: answers.contains_key(&node),
        replica: row(&node).and_then(|row| row.replica.clone()),
        chain: row(&node).and_then(|row| row.chain.clone()),
    });
    rows.collect()
}

fn tables_of(status: &WorkerStatus) -> impl Iterator<Item = FsmTable> {
    status
        .rows
        .iter()
        .flat_map(|rows| rows.visible())
        .map(|stored| {
            let mut table = FsmTable::default();
            (table.name, table.rows, table.bytes) =
                (stored.name.clone(), stored.rows(), stored.bytes);
            table
        })
}

/// The tables of the first fsm in the answers. A replica that has not opened its snapshot yet knows of none.
fn newest_tables(answers: &BTreeMap<NodeId, Counted>) -> Vec<FsmTable> {
    let rows = answers
        .values()
        .filter_map(|counters| counters.page.first());
    let newest = rows.max_by_key(|row| {
        let applied = row.replica.as_ref().map(|replica| replica.applied_index);
        (applied, row.tables.len())
    });
    newest.map(|row| row.tables.clone()).unwrap_or_default()
}

/// Adds the work of the fsms without a replica on the node `asked`, counting one replica of each.
fn add_remote_work(sum: &mut Work, asked: NodeId, answers: &BTreeMap<NodeId, Counted>) {
    for (node, counted) in answers {
        for (hosts, work) in &counted.placed {
            let first = hosts
                .iter()
                .find(|host| answers.contains_key(&NodeId(**host)));
            if first == Some(&node.0) && !hosts.contains(&asked.0) {
                sum.applied += work.applied;
                sum.failed += work.failed;
                sum.fuel += work.fuel;
                sum.memory_bytes += work.memory_bytes;
            }
        }
    }
}

fn add_work(sum: &mut Work, status: Option<&WorkerStatus>) {
    let Some(WorkerStatus {
        totals,
        memory_bytes,
        ..
    }) = status
    else {
        return;
    };
    sum.applied += totals.commands;
    sum.failed += totals.failed;
    sum.fuel += totals.fuel + totals.fuel_of_failed + totals.fuel_of_undone;
    sum.memory_bytes += memory_bytes;
}

fn merge(sum: &mut Traffic, more: &Traffic) {
    sum.commands.merge(&more.commands);
    sum.queries.merge(&more.queries);
}
