//! Membership changes requested by an operator.
//!
//! The *cluster directory* is the cluster's metadata (nodes, fsms, tenants and tokens), replicated by Raft group 0.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{ChangeMember, MemberChange, MemberChanged, PlaceFsm, Placed};
use coracle_driver::GroupStatus;
use coracle_driver::directory::{DirectoryCommand, DirectoryState, NodeRole, Placement};
use coracle_driver::steward::is_active;
use coracle_proto::quorum::majority;
use coracle_proto::{GroupId, NodeId, ReadMode, Role};
use tokio::time::Instant;

use crate::address::recorded;
use crate::api::ApiError;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::features::Features;
use crate::server::membership::addresses::{address, allow_names};
use crate::server::membership::roster::{node_role, tolerance};
use crate::server::membership::zones::check_zones;
use crate::server::peers::Peers;
use crate::server::replicas::{Replicas, directory_refusal};
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind, reply, request};

/// How long a leader waits for voters that have not responded yet.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(1);

/// The interval between quorum checks.
const QUORUM_PAUSE: Duration = Duration::from_millis(50);

fn command(node: NodeId, change: &ChangeMember) -> Result<DirectoryCommand, Failure> {
    let expected = change.if_index;
    Ok(match &change.change {
        MemberChange::Promote { role } => DirectoryCommand::SetNodeRole {
            node,
            role: node_role(*role),
            expected,
        },
        MemberChange::Demote => DirectoryCommand::SetNodeRole {
            node,
            role: NodeRole::Learner,
            expected,
        },
        MemberChange::Remove => DirectoryCommand::RemoveNode { node, expected },
        MemberChange::Replace { by } => DirectoryCommand::ReplaceNode {
            old: node,
            new: NodeId(*by),
            expected,
        },
        MemberChange::Address { quic, http } => DirectoryCommand::SetNodeAddress {
            node,
            quic: address(quic)?.to_string(),
            http: recorded(&address(http)?),
            expected,
        },
        MemberChange::Priority { priority } => DirectoryCommand::SetPriority {
            node,
            priority: *priority,
            expected,
        },
    })
}

/// Changes the cluster's members and the placement of fsms.
#[derive(Debug)]
pub(crate) struct Members {
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    features: Arc<Features>,
}

impl Members {
    pub(crate) fn new(parts: &Components, features: &Arc<Features>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            features: Arc::clone(features),
        })
    }

    pub(crate) async fn change(
        &self,
        node: u64,
        change: ChangeMember,
        deadline: Instant,
    ) -> Result<MemberChanged, ApiError> {
        let command = command(NodeId(node), &change)?;
        if let DirectoryCommand::SetNodeAddress { quic, http, .. } = &command {
            let directory = self.cluster.directory();
            allow_names(&self.features, &directory, [quic, http], deadline).await?;
        }
        let change = request::Member {
            command: command.encode(),
            force: change.force,
        };
        let changed = self.router.change(change, deadline, |request| {
            self.change_here(request, deadline)
        });
        let changed = changed.await.map_err(directory_refusal)?.reply();
        Ok(MemberChanged {
            index: changed.index,
            tolerance_before: Some(changed.before),
            tolerance_after: Some(changed.after),
        })
    }

    pub(crate) async fn place_fsm(
        &self,
        name: String,
        place: PlaceFsm,
        deadline: Instant,
    ) -> Result<Placed, ApiError> {
        let placement = match place.nodes.clone() {
            None => Placement::All,
            Some(mut nodes) => {
                nodes.sort_unstable();
                nodes.dedup();
                Placement::Nodes(nodes.into_iter().map(NodeId).collect())
            }
        };
        let command = DirectoryCommand::PlaceFsm {
            name: name.clone(),
            placement,
        };
        check_zones(&self.inbox, &self.cluster, &command).await?;
        self.router.enact(command, deadline).await?;
        let nodes = place.nodes;
        Ok(Placed { name, nodes })
    }

    /// Changes a member. Must run on the leader of group 0, which knows which nodes are reachable.
    pub(crate) async fn change_here(
        &self,
        request::Member { command, force }: request::Member,
        deadline: Instant,
    ) -> Result<reply::MemberChanged, Failure> {
        let command = DirectoryCommand::decode(&command).map_err(FailureKind::Directory)?;
        self.led_system().await?;
        self.wait_for_members(deadline).await?;
        let state = self.cluster.directory();
        let voters = voters_after(&state, &command);
        if let DirectoryCommand::SetNodeRole { node, .. } = &command {
            let staying = state.members.check_staying(*node);
            staying.map_err(FailureKind::Directory)?;
        }
        check_zones(&self.inbox, &self.cluster, &command).await?;
        let system = match removes_vote(&command) && !force {
            true => self.with_quorum(&voters).await?,
            false => self.led_system().await?,
        };
        let before = tolerance(&system.raft.configuration, |node| {
            is_active(&system.raft, node)
        });
        if let DirectoryCommand::RemoveNode { node, .. } = &command
            && force
            && (!is_active(&system.raft, *node) || self.peers.is_down(*node).await)
        {
            let placements = self.cluster.directory().placements_before(&command);
            for placement in placements.map_err(FailureKind::Directory)? {
                self.replicas.directory_here(&placement, deadline).await?;
            }
        }
        self.replicas.directory_here(&command, deadline).await?;
        let index = self.cluster.directory().members.index;
        let alive = voters.iter().filter(|node| is_active(&system.raft, **node));
        let after = alive.count().saturating_sub(majority(voters.len())) as u64;
        Ok(reply::MemberChanged {
            index,
            before,
            after,
        })
    }

    /// Returns the status of group 0, or `NotLeader` if this node does not lead it.
    async fn led_system(&self) -> Result<GroupStatus, Failure> {
        let system = self
            .inbox
            .system_status()
            .await
            .ok_or(FailureKind::Stopping)?;
        let system = system.filter(|system| system.raft.role == Role::Leader);
        system.ok_or_else(|| Failure {
            leader: self
                .cluster
                .leaders
                .get(GroupId::SYSTEM)
                .map(|leader| leader.0),
            ..FailureKind::NotLeader.into()
        })
    }

    /// Returns the status of group 0 once a majority of `voters` responds. A new leader needs time to hear from them.
    async fn with_quorum(&self, voters: &BTreeSet<NodeId>) -> Result<GroupStatus, Failure> {
        let quorum_deadline = Instant::now() + QUORUM_TIMEOUT;
        loop {
            let system = self.led_system().await?;
            match check_quorum(&system, voters) {
                Ok(()) => return Ok(system),
                Err(failure) if Instant::now() > quorum_deadline => return Err(failure),
                Err(_) => tokio::time::sleep(QUORUM_PAUSE).await,
            }
        }
    }

    /// Waits until a new leader of group 0 has applied the member list, or the founders in a new cluster.
    async fn wait_for_members(&self, deadline: Instant) -> Result<(), Failure> {
        self.replicas
            .read_point(GroupId::SYSTEM, ReadMode::Index, deadline)
            .await?;
        let has_members = || {
            let directory = self.cluster.directory();
            (!directory.members.nodes.is_empty()).then_some(())
        };
        let has_members = self.cluster.changes.wait_for(deadline, has_members).await;
        Ok(has_members.ok_or(FailureKind::NoMembers)?)
    }
}

fn removes_vote(command: &DirectoryCommand) -> bool {
    match command {
        DirectoryCommand::RemoveNode { .. } => true,
        DirectoryCommand::SetNodeRole { role, .. } => *role != NodeRole::Voter,
        _ => false,
    }
}

/// Returns the voters as they will be after `command`.
fn voters_after(state: &DirectoryState, command: &DirectoryCommand) -> BTreeSet<NodeId> {
    let nodes = state.members.nodes.iter();
    let votes = nodes.filter(|(_, node)| !node.leaving && node.role.votes());
    let mut voters: BTreeSet<NodeId> = votes.map(|(id, _)| *id).collect();
    match command {
        DirectoryCommand::RemoveNode { node, .. } => {
            voters.remove(node);
        }
        DirectoryCommand::SetNodeRole { node, role, .. } if role.votes() => {
            voters.insert(*node);
        }
        DirectoryCommand::SetNodeRole { node, .. } => {
            voters.remove(node);
        }
        DirectoryCommand::ReplaceNode { old, new, .. } => {
            voters.remove(old);
            voters.insert(*new);
        }
        _ => {}
    }
    voters
}

fn check_quorum(system: &GroupStatus, voters: &BTreeSet<NodeId>) -> Result<(), Failure> {
    let silent = voters
        .iter()
        .filter(|node| !is_active(&system.raft, **node));
    let silent: Vec<u64> = silent.map(|node| node.0).collect();
    let alive = voters.len() - silent.len();
    if voters.is_empty() || alive >= majority(voters.len()) {
        return Ok(());
    }
    Err(FailureKind::NoQuorum {
        alive: alive as u64,
        voters: voters.len() as u64,
        majority: majority(voters.len()) as u64,
        silent,
    }
    .into())
}
