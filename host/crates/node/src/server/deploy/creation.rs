//! Creates fsms at the leader of group 0. The fsms of a batch share their preparation and the log's syncs.
//!
//! The *cluster directory* is the cluster's metadata (nodes, fsms, tenants and tokens), replicated by Raft group 0. An
//! fsm's *placement* specifies the nodes on which it runs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{Code, MAX_CREATED_FSMS, PlaceFsm};
use coracle_driver::directory::{
    DirectoryCommand, DirectoryState, NewFsm, NodeRole, Placement, Refusal, tenant_of,
};
use coracle_driver::features::Feature;
use coracle_driver::payload::Attachment;
use coracle_proto::{Configuration, GroupId, Index, NodeId, ReadMode};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::starts::StartMonitor;
use crate::server::artifacts::ArtifactStore;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::peers::Peers;
use crate::server::placement::mover::Mover;
use crate::server::replicas::{Replicas, halfway};
use crate::server::rpc::reply::{Created, JsonReply};
use crate::server::rpc::request::CreateFsms;
use crate::server::rpc::{Failure, FailureKind, request};
use crate::server::settings::Settings;

/// The timeout for asking peers for the last index used under a name.
const LAST_INDEX_TIMEOUT: Duration = Duration::from_secs(1);

/// The placement of a new fsm and the base index of its log. It is sent as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CreationPlan {
    pub(super) nodes: Vec<NodeId>,
    pub(super) replicas: Option<u8>,
    pub(super) base: Index,
}

#[derive(Debug)]
pub(crate) struct Creator {
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    artifacts: Arc<ArtifactStore>,
    settings: Arc<Settings>,
    mover: Arc<Mover>,
    starts: Arc<StartMonitor>,
}

impl Creator {
    pub(crate) fn new(
        parts: &Components,
        mover: &Arc<Mover>,
        starts: &Arc<StartMonitor>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            artifacts: Arc::clone(&parts.artifacts),
            settings: Arc::clone(&parts.settings),
            mover: Arc::clone(mover),
            starts: Arc::clone(starts),
        })
    }

    /// Creates a single fsm, for the request format that every release supports.
    pub(crate) async fn create_one(
        &self,
        fsm: request::CreateFsm,
        (base, for_restore): (Index, bool),
        deadline: Instant,
    ) -> Result<GroupId, Failure> {
        let request = CreateFsms {
            fsm,
            more: Vec::new(),
            replicas: None,
            base,
            for_restore,
        };
        self.create(request, deadline).await?.only()
    }

    /// Creates the fsms, and waits for the outcome of each one's first entry.
    pub(crate) async fn create(
        &self,
        request: CreateFsms,
        deadline: Instant,
    ) -> Result<Created, Failure> {
        self.check(&request, deadline).await?;
        let plugin = request.fsm.plugin;
        // Hold the file: other uploads may evict the plugin from the directory, and a delayed entry may then register
        // it again.
        let _plugin_guard = self.artifacts.uses.hold(Attachment::Plugin(plugin)).await;
        self.artifacts
            .stage_everywhere(plugin, None, deadline)
            .await?;
        let commands = self.commands(&request, deadline).await?;
        let mut results = join_all(
            commands
                .iter()
                .map(|command| self.propose(command, deadline)),
        )
        .await;
        if !request.for_restore {
            self.starts.settle(&mut results, deadline).await;
        }
        match &results[..] {
            // Return a single failure as the request's error, so that the router can retry it.
            [Err(failure)] => Err(failure.clone()),
            _ => Ok(Created(results)),
        }
    }

    /// Prepares the creation of one fsm, and returns its [`CreationPlan`]. The directory does not change.
    pub(crate) async fn plan(
        &self,
        request::PlanCreation(request): request::PlanCreation,
        deadline: Instant,
    ) -> Result<JsonReply, Failure> {
        self.check(&request, deadline).await?;
        let (name, plugin, directory) = (
            &request.fsm.name,
            request.fsm.plugin,
            self.cluster.directory(),
        );
        if directory.fsm(name).is_some() {
            let message = format!("fsm {name} exists already: see `coracle fsm show {name}`");
            return Err(Failure::not_applied(Code::Conflict, message));
        }
        directory
            .check_signed(name, plugin)
            .map_err(FailureKind::Directory)?;
        self.artifacts
            .stage_everywhere(plugin, None, deadline)
            .await?;
        let (nodes, replicas, base) = match self.commands(&request, deadline).await?.pop() {
            Some(DirectoryCommand::CreatePlacedFsm {
                fsm,
                replicas,
                base,
                ..
            }) => (fsm.nodes, Some(replicas), base),
            Some(DirectoryCommand::CreateFsmForRestore { fsm, base }) => (fsm.nodes, None, base),
            _ => return Err(FailureKind::Directory(Refusal::Malformed).into()),
        };
        Ok(JsonReply(
            serde_json::json!(CreationPlan {
                nodes,
                replicas,
                base
            })
            .to_string(),
        ))
    }

    /// Returns the requested placement and its initial voters, if a new fsm could commit there now.
    pub(super) async fn usable_placement(
        &self,
        wanted: &PlaceFsm,
    ) -> Option<(Placement, Vec<NodeId>)> {
        let mut voters = self.initial_voters();
        let Some(named) = &wanted.nodes else {
            return Some((Placement::All, voters));
        };
        let (directory, mut nodes) = (self.cluster.directory(), self.cluster.nodes.fsm_hosts());
        nodes.retain(|node| {
            named.contains(&node.0) && directory.members.check_staying(*node).is_ok()
        });
        nodes.sort_unstable();
        voters.retain(|node| nodes.contains(node));
        let is_up = |node: &NodeId| *node == self.cluster.node || self.peers.reaches(*node);
        if nodes.len() != named.len() || voters.is_empty() || !voters.iter().all(is_up) {
            return None;
        }
        let zones = self.inbox.inspect(|node| node.zones().clone()).await?;
        let configuration = Configuration::initial(voters.iter().copied());
        (!zones.are_awaited() || zones.are_spanned(&configuration, |_| true))
            .then_some((Placement::Nodes(nodes), voters))
    }

    /// Validates a request before any node compiles the plugin.
    async fn check(&self, request: &CreateFsms, deadline: Instant) -> Result<(), Failure> {
        let (fsm, system) = (&request.fsm, GroupId::SYSTEM);
        let (tenant, plugin) = (tenant_of(&fsm.name), fsm.plugin);
        if request.more.len() >= MAX_CREATED_FSMS
            || request.names().any(|name| tenant_of(name) != tenant)
        {
            let message = format!(
                "a batch may contain at most {MAX_CREATED_FSMS} fsms, which must belong to the \
                 same tenant"
            );
            return Err(Failure::not_applied(Code::BadRequest, message));
        }
        let allowed = self.settings.file.check_limits(&fsm.limits, None);
        allowed
            .map_err(|wrong| Failure::not_applied(Code::BadRequest, format!("limits: {wrong}")))?;
        self.replicas.check_leads(system)?;
        let point = self
            .replicas
            .read_point(system, ReadMode::Index, deadline)
            .await?;
        // A plugin that was uploaded a moment ago may not have arrived in this node's copy of the directory.
        self.replicas.wait_applied(system, point, deadline).await?;
        let directory = self.cluster.directory();
        if !directory.may_use(tenant, &plugin) {
            return Err(FailureKind::NoPlugin { plugin }.into());
        }
        self.cluster.usage.check(tenant)?;
        if request.names().all(|name| directory.fsm(name).is_none()) {
            directory
                .check_room(&new_fsm(fsm, &fsm.name, Vec::new()))
                .map_err(FailureKind::Directory)?;
        }
        Ok(())
    }

    /// Builds a directory command for each name. An existing fsm keeps its original nodes, even if the cluster has
    /// changed.
    async fn commands(
        &self,
        request: &CreateFsms,
        deadline: Instant,
    ) -> Result<Vec<DirectoryCommand>, Failure> {
        let directory = self.cluster.directory();
        let rule = directory.placement.of(tenant_of(&request.fsm.name));
        // A restore clamps the replica count to the tenant's allowed range instead of failing.
        let asked = request.replicas.map(|count| match request.for_restore {
            true => count.max(*rule.bounds().start()).min(*rule.bounds().end()),
            false => count,
        });
        let count = asked.or(rule.default_count());
        let names = Vec::from_iter(
            request
                .names()
                .filter(|name| directory.fsm(name).is_none())
                .cloned(),
        );
        let bases = self.last_indexes(&directory, &names, deadline).await;
        let nodes = match count {
            Some(count) => self.choose_nodes(&names, count).await?,
            None => vec![self.initial_voters(); names.len()],
        };
        let new = BTreeMap::from_iter(names.iter().zip(nodes.into_iter().zip(bases)));
        let command = |name: &String| {
            let (nodes, base, count) = match directory.fsm(name) {
                Some(old) => (&old.nodes, request.base, asked),
                None => (&new[name].0, new[name].1.max(request.base), count),
            };
            let (fsm, for_restore) = (
                new_fsm(&request.fsm, name, nodes.clone()),
                request.for_restore,
            );
            match count {
                Some(replicas) => DirectoryCommand::CreatePlacedFsm {
                    fsm,
                    replicas,
                    base,
                    for_restore,
                },
                None if for_restore => DirectoryCommand::CreateFsmForRestore { fsm, base },
                None if base > 0 => DirectoryCommand::CreateFsmAbove { fsm, base },
                None => DirectoryCommand::CreateFsm(fsm),
            }
        };
        Ok(request.names().map(command).collect())
    }

    /// Chooses the nodes for each fsm. Fails if an fsm would span too few zones to commit.
    async fn choose_nodes(&self, names: &[String], count: u8) -> Result<Vec<Vec<NodeId>>, Failure> {
        let chosen = self.mover.choose(names, count).await?;
        let zones = self
            .inbox
            .inspect(|node| node.zones().clone())
            .await
            .ok_or(FailureKind::Stopping)?;
        let spans = |nodes: &Vec<NodeId>| {
            zones.are_spanned(&Configuration::initial(nodes.iter().copied()), |_| true)
        };
        if zones.are_awaited() && !chosen.iter().all(spans) {
            let message = format!(
                "commits wait for {} zones, but {count} replicas on the ready nodes would span fewer zones: \
                 request more replicas, or restart the nodes of an unavailable zone",
                zones.needed()
            );
            return Err(Failure::not_applied(Code::Conflict, message));
        }
        Ok(chosen)
    }

    /// Proposes a creation and returns the group id, which is the entry's index. A repeated request returns the
    /// existing group.
    async fn propose(
        &self,
        command: &DirectoryCommand,
        deadline: Instant,
    ) -> Result<GroupId, Failure> {
        let applied = self.replicas.directory_here(command, deadline).await?;
        Ok(GroupId(
            applied
                .reply
                .try_into()
                .map_or(applied.index, u64::from_le_bytes),
        ))
    }

    /// Returns, for each name, the highest index of a removed fsm that any responding node remembers.
    async fn last_indexes(
        &self,
        directory: &DirectoryState,
        names: &[String],
        deadline: Instant,
    ) -> Vec<Index> {
        // A new fsm's log starts after the returned index, so that indexes do not repeat under one name. Only the
        // feature `methods` guarantees that all nodes support a log that does not start at 1.
        if names.is_empty() || !directory.uses(Feature::Methods) {
            return vec![0; names.len()];
        }
        let deadline = halfway(deadline).min(Instant::now() + LAST_INDEX_TIMEOUT);
        let mut others = self.cluster.nodes.fsm_hosts();
        others.retain(|node| *node != self.cluster.node && self.peers.reaches(*node));
        let asked = others
            .into_iter()
            .map(|node| self.last_indexes_at(node, names, deadline));
        let mut highest = self.last_indexes_here(names);
        for answer in join_all(asked).await.into_iter().flatten() {
            for (highest, index) in highest.iter_mut().zip(answer) {
                *highest = index.max(*highest);
            }
        }
        highest
    }

    async fn last_indexes_at(
        &self,
        node: NodeId,
        names: &[String],
        deadline: Instant,
    ) -> Option<Vec<Index>> {
        if let [name] = names {
            let request = request::LastIndex { name: name.clone() };
            return Some(vec![
                self.peers.request(node, request, deadline).await.ok()??,
            ]);
        }
        let request = request::LastIndexes {
            names: names.to_vec(),
        };
        let JsonReply(json) = self.peers.request(node, request, deadline).await.ok()?;
        serde_json::from_str(&json).ok()
    }

    pub(crate) fn last_indexes_here(&self, names: &[String]) -> Vec<Index> {
        names
            .iter()
            .map(|name| self.artifacts.removed_fsms.last_index(name))
            .collect()
    }

    /// Returns the cluster's voters. Learners and witnesses are added once the group has a leader.
    fn initial_voters(&self) -> Vec<NodeId> {
        let voters = self.cluster.directory().members.with_role(NodeRole::Voter);
        if voters.is_empty() {
            return self.cluster.nodes.founders().to_vec();
        }
        voters.into_iter().collect()
    }
}

pub(super) fn new_fsm(template: &request::CreateFsm, name: &str, nodes: Vec<NodeId>) -> NewFsm {
    NewFsm {
        name: name.to_owned(),
        plugin: template.plugin,
        config: template.config.clone().into_iter().collect(),
        limits: template.limits,
        nodes,
    }
}
