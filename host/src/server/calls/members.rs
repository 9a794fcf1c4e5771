//! Changing the members and the tokens on behalf of an operator.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{
    ChangeMember, Code, CreateToken, MemberChange, MemberChanged, MemberList, PlaceFsm, Placed,
    TokenCreated, TokenInfo, TokenList, TokenRevoked,
};
use coracle_driver::GroupStatus;
use coracle_driver::directory::{DirectoryCommand, DirectoryState, JoinToken, NodeRole, Placement};
use coracle_driver::steward::is_active;
use coracle_proto::quorum::majority;
use coracle_proto::{GroupId, NodeId, ReadMode, Role};
use coracle_transport::Address;
use coracle_transport::identity::spki_pin;
use tokio::time::Instant;

use super::addresses::address;
use super::member_list::{node_role, role, tolerance};
use crate::address::recorded;
use crate::api::{ApiError, Future, MemberService};
use crate::server::Calls;
use crate::server::calls::call::{Call, CallReply};
use crate::server::calls::execute::directory_refusal;
use crate::server::calls::failure::{Failure, Why};
use crate::server::storage::fill_random;
use crate::ticket::{MAX_ADDRESSES, Secret, Ticket};

/// For voters who have not answered a leader yet to do so.
const QUORUM_PATIENCE: Duration = Duration::from_secs(1);

/// Between two looks at them.
const QUORUM_PAUSE: Duration = Duration::from_millis(50);

/// The longest time a token is good for.
pub(crate) const MAX_TOKEN_TTL: Duration = Duration::from_secs(30 * 24 * 3600);

impl MemberService for Calls {
    fn members(self: Arc<Self>) -> Future<MemberList> {
        Box::pin(async move {
            let members = self.member_list().await;
            members.ok_or_else(|| ApiError::new(Code::Unavailable, "the node is stopping"))
        })
    }

    fn change_member(
        self: Arc<Self>,
        node: u64,
        change: ChangeMember,
        deadline: Instant,
    ) -> Future<MemberChanged> {
        Box::pin(async move {
            let command = command(NodeId(node), &change)?;
            if let DirectoryCommand::SetNodeAddress { quic, http, .. } = &command {
                self.allow_names([quic, http], deadline).await?;
            }
            let call = Call::Member {
                command: command.encode(),
                force: change.force,
            };
            let reply = self.at_leader(call, deadline).await;
            match reply.map_err(directory_refusal)? {
                CallReply::Member {
                    index,
                    before,
                    after,
                } => Ok(MemberChanged {
                    index,
                    tolerance_before: Some(before),
                    tolerance_after: Some(after),
                }),
                _ => Err(Failure::from(Why::Nonsense).into()),
            }
        })
    }

    fn place_fsm(
        self: Arc<Self>,
        name: String,
        place: PlaceFsm,
        deadline: Instant,
    ) -> Future<Placed> {
        Box::pin(async move {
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
            self.check_zones(&command).await?;
            self.directory(&command, deadline).await?;
            let nodes = place.nodes;
            Ok(Placed { name, nodes })
        })
    }

    fn create_token(
        self: Arc<Self>,
        token: CreateToken,
        deadline: Instant,
    ) -> Future<TokenCreated> {
        Box::pin(async move { Ok(make_token(&self, &token, deadline).await?) })
    }

    fn tokens(self: Arc<Self>, deadline: Instant) -> Future<TokenList> {
        Box::pin(async move {
            self.catch_up(deadline).await?;
            let state = self.known.directory();
            let tokens = state.members.tokens.iter().map(|(id, token)| TokenInfo {
                id: format!("{id:016x}"),
                role: role(token.role),
                expires: token.expires / NANOS,
                uses_left: token.uses_left,
            });
            Ok(TokenList {
                tokens: tokens.collect(),
            })
        })
    }

    fn revoke_token(self: Arc<Self>, id: u64, deadline: Instant) -> Future<TokenRevoked> {
        Box::pin(async move {
            self.catch_up(deadline).await?;
            let token = format!("{id:016x}");
            if !self.known.directory().members.tokens.contains_key(&id) {
                let detail = format!("there is no token {token}; see `coracle token list`");
                return Err(ApiError::new(Code::NotFound, detail));
            }
            let command = DirectoryCommand::RevokeToken { id };
            self.directory(&command, deadline).await?;
            Ok(TokenRevoked { id: token })
        })
    }
}

/// Nanoseconds in a second.
const NANOS: u64 = 1_000_000_000;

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

impl Calls {
    /// Changes a member; this node must lead group 0, since it knows who can be reached.
    pub(in super::super) async fn member_here(
        &self,
        command: &[u8],
        force: bool,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let command = DirectoryCommand::decode(command).map_err(Why::Directory)?;
        self.led_system().await?;
        self.know_members(deadline).await?;
        let state = self.known.directory();
        let voters = voters_after(&state, &command);
        if let DirectoryCommand::SetNodeRole { node, .. } = &command {
            let staying = state.members.check_staying(*node);
            staying.map_err(Why::Directory)?;
        }
        self.check_zones(&command).await?;
        let system = match takes_vote(&command) && !force {
            true => self.with_quorum(&voters).await?,
            false => self.led_system().await?,
        };
        let before = tolerance(&system.raft.configuration, |node| {
            is_active(&system.raft, node)
        });
        let index = match self.directory_here(&command, deadline).await? {
            CallReply::Applied { .. } => self.known.directory().members.index,
            _ => return Err(Why::Nonsense.into()),
        };
        let alive = voters.iter().filter(|node| is_active(&system.raft, **node));
        let after = alive.count().saturating_sub(majority(voters.len())) as u64;
        Ok(CallReply::Member {
            index,
            before,
            after,
        })
    }

    /// Group 0, if this node leads it.
    async fn led_system(&self) -> Result<GroupStatus, Failure> {
        let system = self.system_status().await.ok_or(Why::Stopping)?;
        let system = system.filter(|system| system.raft.role == Role::Leader);
        system.ok_or_else(|| Failure {
            leader: self.known.leader(GroupId::SYSTEM).map(|leader| leader.0),
            ..Why::NotLeader.into()
        })
    }

    /// Group 0, if a majority of these answers. Who has just begun to lead has not heard everybody.
    async fn with_quorum(&self, voters: &BTreeSet<NodeId>) -> Result<GroupStatus, Failure> {
        let patience = Instant::now() + QUORUM_PATIENCE;
        loop {
            let system = self.led_system().await?;
            match check_quorum(&system, voters) {
                Ok(()) => return Ok(system),
                Err(failure) if Instant::now() > patience => return Err(failure),
                Err(_) => tokio::time::sleep(QUORUM_PAUSE).await,
            }
        }
    }

    /// Waits until this node, which has begun to lead group 0, has the members its predecessors
    /// left, or in a new cluster the founders.
    async fn know_members(&self, deadline: Instant) -> Result<(), Failure> {
        self.read_point(GroupId::SYSTEM, ReadMode::Index, deadline)
            .await?;
        let known = || {
            let directory = self.known.directory();
            (!directory.members.nodes.is_empty()).then_some(())
        };
        let known = self.known.until(deadline, known).await;
        Ok(known.ok_or(Why::NoMembers)?)
    }
}

fn takes_vote(command: &DirectoryCommand) -> bool {
    match command {
        DirectoryCommand::RemoveNode { .. } => true,
        DirectoryCommand::SetNodeRole { role, .. } => *role != NodeRole::Voter,
        _ => false,
    }
}

/// The nodes with a vote once the command is carried out.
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
    Err(Why::NoQuorum {
        alive: alive as u64,
        voters: voters.len() as u64,
        majority: majority(voters.len()) as u64,
        silent,
    }
    .into())
}

async fn make_token(
    calls: &Arc<Calls>,
    wanted: &CreateToken,
    deadline: Instant,
) -> Result<TokenCreated, Failure> {
    let ttl = Duration::from_secs(wanted.ttl_seconds);
    if ttl.is_zero() || ttl > MAX_TOKEN_TTL {
        let most = MAX_TOKEN_TTL.as_secs();
        return Err(Why::BadTtl { most }.into());
    }
    let mut random = [0; 24];
    fill_random(&mut random).map_err(internal)?;
    let (secret, id) = random.split_at(16);
    let secret = Secret(secret.try_into().expect("invariant: 16 of 24 bytes"));
    let id = u64::from_le_bytes(id.try_into().expect("invariant: 8 of 24 bytes"));
    let expires = Duration::from_nanos(calls.known.time.now()) + ttl;
    let directory = calls.known.worker(GroupId::SYSTEM);
    if directory.is_some_and(|it| Duration::from_nanos(it.totals.time) >= expires) {
        let words = "the ticket would have expired already: the time of the directory is ahead of the clocks; see \
                     `coracle time rewind`";
        return Err(Failure::not_applied(Code::Conflict, words));
    }
    let command = DirectoryCommand::CreateToken {
        id,
        token: JoinToken {
            verifier: secret.verifier(),
            role: node_role(wanted.role),
            expires: u64::try_from(expires.as_nanos()).unwrap_or(u64::MAX),
            uses_left: wanted.uses,
        },
    };
    let call = Call::Directory {
        command: command.encode(),
    };
    let made = calls.at_leader(call, deadline).await;
    made.map_err(directory_refusal)?;
    let ticket = Ticket {
        cluster: calls.settings.file.cluster.clone(),
        pin: spki_pin(&calls.signer()?).map_err(internal)?,
        addresses: addresses(calls),
        token: id,
        secret,
        role: wanted.role,
        expires: expires.as_secs(),
    };
    Ok(TokenCreated {
        id: ticket.token_id(),
        ticket: ticket.to_string(),
        role: wanted.role,
        expires: ticket.expires,
        uses: wanted.uses,
    })
}

/// Where the ticket's bearer finds the cluster: this node, and some others that vote.
fn addresses(calls: &Calls) -> Vec<Address> {
    let state = calls.known.directory();
    let nodes = state.members.nodes.iter();
    let stay = nodes.filter(|(id, node)| !node.leaving && node.role.votes() && **id != calls.node);
    let others = stay.filter_map(|(_, node)| node.quic.parse().ok());
    let own = calls.settings.file.own_peer().map(|it| it.quic.clone());
    own.into_iter().chain(others).take(MAX_ADDRESSES).collect()
}

fn internal(error: impl std::fmt::Display) -> Failure {
    Failure::not_applied(Code::Internal, error.to_string())
}
