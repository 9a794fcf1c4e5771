//! Operator commands for leadership: transfer, campaign, drain and spread.
//!
//! To *drain* a node is to transfer all its leaderships away, and to *spread* is to balance leaders across nodes. A
//! node is *unfit* if a local problem, such as a full disk or a wrong clock, keeps it from leading.

mod hook_drains;
pub(super) mod spread;

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::sync::Arc;

use coracle_client::{Code, Drained, FsmStatus, Happening, Leaders, Leadership};
use coracle_driver::features::Feature;
use coracle_driver::{Event, GroupStatus};
use coracle_proto::{Configuration, DEFAULT_PRIORITY, GroupId, NodeId, Role, Term};
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant, sleep};

use crate::api::{ApiError, LeaderAction};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::consensus::eligibility::LeaderEligibility;
use crate::server::peers::Peers;
use crate::server::relays::{DrainGuard, RelayManager};
use crate::server::replicas::{Replicas, halfway};
use crate::server::router::Router;
use crate::server::rpc::reply::{JsonReply, Unwilling};
use crate::server::rpc::{Done, Failure, FailureKind, request};
use crate::server::settings::Settings;

/// The maximum number of concurrent transfers while a node drains.
const MAX_CONCURRENT_TRANSFERS: usize = 8;

/// The delay before failed transfers are retried.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The timeout of a leadership query to a peer. Also the interval between such queries.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The time limit of a requested campaign, in election timeouts.
const CAMPAIGN_TIMEOUTS: u32 = 2;

/// The election priority of a drained node, which campaigns after all others.
const DRAINED_PRIORITY: u8 = 0;

/// The timeout for asking peers which groups they lead. It is short so that a hung peer does not delay a status.
const STATUS_TIMEOUT: Duration = Duration::from_millis(300);

/// The wire form of the groups that a node leads, with their terms.
type Leading = BTreeMap<u64, Term>;

/// The progress of a node that gives up all its leaderships.
#[derive(Debug, Default)]
struct DrainProgress {
    done: u64,
    /// The groups in which no other node could take over.
    stuck: Vec<GroupId>,
    /// The groups that wait for requests to their hooks, and the groups that have finished waiting.
    draining: BTreeSet<GroupId>,
    drained: BTreeMap<GroupId, DrainGuard>,
}

/// Moves the leadership of groups.
#[derive(Debug)]
pub(crate) struct LeadershipManager {
    node: NodeId,
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    peers: Arc<Peers>,
    router: Arc<Router>,
    replicas: Arc<Replicas>,
    eligibility: Arc<LeaderEligibility>,
    settings: Arc<Settings>,
    relays: Arc<RelayManager>,
}

impl LeadershipManager {
    pub(crate) fn new(parts: &Components, relays: &Arc<RelayManager>) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            relays: Arc::clone(relays),
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            router: Arc::clone(&parts.router),
            replicas: Arc::clone(&parts.replicas),
            eligibility: Arc::clone(&parts.eligibility),
            settings: Arc::clone(&parts.settings),
        })
    }

    pub(crate) async fn leaders(
        &self,
        fsm: Option<String>,
        deadline: Instant,
    ) -> Result<Leaders, ApiError> {
        let Some(name) = fsm else {
            return Ok(self.all(deadline).await);
        };
        let group = self.router.group_of(&name, deadline).await?;
        let leader = self.router.find_leader(group, halfway(deadline)).await;
        let groups = vec![Leadership {
            leader: leader.map(|node| node.0),
            ..self.leadership(Some(name), group)
        }];
        Ok(Leaders { groups })
    }

    pub(crate) async fn lead(
        &self,
        fsm: Option<String>,
        action: LeaderAction,
        deadline: Instant,
    ) -> Result<Leadership, ApiError> {
        let group = match &fsm {
            Some(name) => self.router.group_of(name, deadline).await?,
            None => GroupId::SYSTEM,
        };
        Ok(self.change_leader(fsm, group, action, deadline).await?)
    }

    /// Returns the fsms that this node leads, for a peer.
    pub(crate) fn leading_here(&self) -> Leading {
        let directory = self.cluster.directory();
        let groups = directory.fsms.values().map(|fsm| fsm.group);
        let led = groups.filter(|group| self.cluster.leaders.get(*group) == Some(self.node));
        led.filter_map(|group| Some((group.0, self.cluster.leaders.term(group)?)))
            .collect()
    }

    /// Asks the peers for the term and leader of each fsm without a local replica.
    async fn led_elsewhere(&self, deadline: Instant) -> BTreeMap<GroupId, (Term, NodeId)> {
        let (directory, mut found) = (self.cluster.directory(), BTreeMap::new());
        let is_remote = |group: GroupId| self.cluster.workers.get(group).is_none();
        if !directory.fsms.values().any(|fsm| is_remote(fsm.group)) {
            return found;
        }
        let (deadline, mut requests) = (
            deadline.min(Instant::now() + ANSWER_TIMEOUT),
            JoinSet::new(),
        );
        for &node in directory.members.nodes.keys() {
            let features = self.peers.introduction(node).map(|peer| peer.features);
            if node != self.node
                && features.is_some_and(|features| features.contains(Feature::Placement.name()))
            {
                let peers = Arc::clone(&self.peers);
                requests.spawn(async move {
                    let JsonReply(json) =
                        peers.request(node, request::Leading, deadline).await.ok()?;
                    Some((node, serde_json::from_str::<Leading>(&json).ok()?))
                });
            }
        }
        for (node, leading) in requests.join_all().await.into_iter().flatten() {
            for (group, term) in leading
                .into_iter()
                .filter(|entry| is_remote(GroupId(entry.0)))
            {
                // Prefer the highest term, because a deposed leader may not have noticed yet.
                let newest = found.entry(GroupId(group)).or_insert((term, node));
                *newest = (term, node).max(*newest);
            }
        }
        found
    }

    /// Fills in the leaders of the fsms without a local replica.
    pub(crate) async fn name_leaders(&self, fsms: &mut [FsmStatus]) {
        let elsewhere = self.led_elsewhere(Instant::now() + STATUS_TIMEOUT).await;
        for fsm in fsms {
            if let Some((term, leader)) = elsewhere.get(&GroupId(fsm.group)) {
                (fsm.term, fsm.leader) = (*term, Some(leader.0));
            }
        }
    }

    /// Returns the leaders of all groups, from local knowledge and from peers.
    async fn all(&self, deadline: Instant) -> Leaders {
        let elsewhere = self.led_elsewhere(halfway(deadline)).await;
        let directory = self.cluster.directory();
        let system = iter::once((None, GroupId::SYSTEM));
        let fsms = directory.fsms.iter();
        let fsms = fsms.map(|(name, fsm)| (Some(name.clone()), fsm.group));
        let groups = system.chain(fsms).map(|(fsm, group)| {
            let mut shown = self.leadership(fsm, group);
            if let Some((term, leader)) = elsewhere.get(&group) {
                (shown.term, shown.leader) = (*term, Some(leader.0));
            }
            shown
        });
        Leaders {
            groups: groups.collect(),
        }
    }

    /// Returns the locally known leader of a group.
    fn leadership(&self, fsm: Option<String>, group: GroupId) -> Leadership {
        Leadership {
            fsm,
            group: group.0,
            leader: self.cluster.leaders.get(group).map(|node| node.0),
            term: self.cluster.leaders.term(group).unwrap_or(0),
            index: None,
        }
    }

    /// Performs a leadership action on a group.
    async fn change_leader(
        &self,
        fsm: Option<String>,
        group: GroupId,
        action: LeaderAction,
        deadline: Instant,
    ) -> Result<Leadership, Failure> {
        let mut index = None;
        let leader = match action {
            LeaderAction::Transfer { to } => self.transfer(group, to.map(NodeId), deadline).await?,
            LeaderAction::StepDown => self.transfer(group, None, deadline).await?,
            LeaderAction::Campaign => self.campaign(group, deadline).await?,
            LeaderAction::Forget => return self.forget(fsm, group),
            LeaderAction::Verify => {
                index = Some(self.router.confirm(group, false, deadline).await?);
                self.router
                    .find_leader(group, deadline)
                    .await
                    .ok_or_else(|| match self.cluster.workers.get(group) {
                        Some(_) => FailureKind::NoLeader.into(),
                        None => self.replicas.not_hosted(group),
                    })?
            }
        };
        Ok(Leadership {
            leader: Some(leader.0),
            index,
            ..self.leadership(fsm, group)
        })
    }

    /// Asks a group's leader to transfer its leadership, and returns the new leader.
    pub(crate) async fn transfer(
        &self,
        group: GroupId,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> Result<NodeId, Failure> {
        let here = |_| self.transfer_here(group, to, deadline);
        self.router
            .change(request::Transfer { group, to }, deadline, here)
            .await
            .map(Done::reply)
    }

    /// Transfers the leadership of a group that this node leads.
    pub(crate) async fn transfer_here(
        &self,
        group: GroupId,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> Result<NodeId, Failure> {
        if to == Some(self.node) && self.cluster.leaders.get(group) == Some(self.node) {
            return Ok(self.node);
        }

        if to == Some(self.node) {
            self.check_eligible()?;
        }
        if let Some(to) = to {
            let status = self.inbox.status(group).await;
            let leads = |status: &&GroupStatus| status.raft.role == Role::Leader;
            if let Some(status) = status.as_ref().filter(leads) {
                check_may_lead(Some(&status.raft.configuration), to)?;
                self.check_eligible_at(to, group, deadline).await?;
            }
        }
        let _guard = self.relays.drain(group, deadline).await;
        self.transfer_now(group, to, deadline).await
    }

    async fn transfer_now(
        &self,
        group: GroupId,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> Result<NodeId, Failure> {
        self.inbox
            .request(deadline, |waiter| Event::Transfer { group, to, waiter })
            .await
    }

    async fn campaign(&self, group: GroupId, deadline: Instant) -> Result<NodeId, Failure> {
        let configuration = self
            .inbox
            .status(group)
            .await
            .map(|status| status.raft.configuration);
        check_may_lead(configuration.as_ref(), self.node)?;
        self.check_eligible()?;
        // A campaign that has not succeeded in this time counts as lost.
        let time_limit = self.settings.get().raft.election_timeout() * CAMPAIGN_TIMEOUTS;
        let deadline = deadline.min(Instant::now() + time_limit);
        if !self.inbox.offer(Event::Campaign { group }) {
            return Err(FailureKind::Busy.into());
        }
        let won = || {
            self.cluster
                .leaders
                .get(group)
                .filter(|leader| *leader == self.node)
        };
        self.cluster
            .changes
            .wait_for(deadline, won)
            .await
            .ok_or_else(|| Failure {
                leader: self.cluster.leaders.get(group).map(|leader| leader.0),
                ..FailureKind::NotElected.into()
            })
    }

    fn forget(&self, fsm: Option<String>, group: GroupId) -> Result<Leadership, Failure> {
        if self.cluster.leaders.get(group) == Some(self.node) {
            return Err(FailureKind::Leads.into());
        }
        if !self.inbox.offer(Event::ForgetLeader { group }) {
            return Err(FailureKind::Busy.into());
        }
        Ok(self.leadership(fsm, group))
    }

    /// Starts or ends draining. A draining node transfers all its leaderships and takes no new ones.
    pub(crate) async fn set_draining(self: &Arc<Self>, on: bool, deadline: Instant) -> Drained {
        let time_limit = deadline.saturating_duration_since(Instant::now());
        self.drain_node(on, time_limit, deadline).await.0
    }

    /// Like [`set_draining`](Self::set_draining), but transfers are retried only for `time_limit`, and the hooks that
    /// remain on this node send nothing until the guards are dropped.
    pub(crate) async fn drain_node(
        self: &Arc<Self>,
        on: bool,
        time_limit: Duration,
        deadline: Instant,
    ) -> (Drained, Vec<DrainGuard>) {
        let before = self.eligibility.set_draining(on);
        let priority = if on {
            DRAINED_PRIORITY
        } else {
            let directory = self.cluster.directory();
            let node = directory.members.nodes.get(&self.node);
            node.map_or(DEFAULT_PRIORITY, |node| node.priority)
        };
        self.inbox.push(Event::SetPriority(priority));
        if before != on {
            self.cluster
                .events
                .publish_node_event(Happening::Draining { on });
        }
        let progress = match on {
            true => self.hand_over_all(time_limit, deadline).await,
            false => DrainProgress::default(),
        };
        let drained = Drained {
            node: self.node.0,
            draining: on,
            handed_over: progress.done,
            still_leads: progress.stuck.into_iter().map(|group| group.0).collect(),
        };
        (drained, progress.drained.into_values().collect())
    }

    /// Hands over every group. A group with hooks first waits for its requests, without delaying the other groups.
    async fn hand_over_all(
        self: &Arc<Self>,
        time_limit: Duration,
        deadline: Instant,
    ) -> DrainProgress {
        let (mut progress, mut drains) = (DrainProgress::default(), JoinSet::new());
        for group in self.relays.led_groups() {
            if self.relays.has_hooks(group) {
                let relays = Arc::clone(&self.relays);
                progress.draining.insert(group);
                drains.spawn(async move { (group, relays.drain(group, deadline).await) });
            }
        }
        loop {
            let round_deadline = deadline.min(Instant::now() + time_limit);
            self.hand_over_ready(&mut progress, round_deadline).await;
            let Some(first) = drains.join_next().await else {
                return progress;
            };
            let finished = iter::once(first).chain(iter::from_fn(|| drains.try_join_next()));
            for (group, guard) in finished.flatten() {
                progress.draining.remove(&group);
                progress.drained.extend(guard.map(|guard| (group, guard)));
            }
        }
    }

    /// Hands over the groups that have no webhook request in flight, a few at a time.
    async fn hand_over_ready(self: &Arc<Self>, progress: &mut DrainProgress, deadline: Instant) {
        loop {
            let mut led = self.led(&progress.stuck).await;
            led.retain(|group| !progress.draining.contains(group));
            if led.is_empty() || Instant::now() >= deadline {
                return progress.stuck.extend(led);
            }
            let mut transfers = JoinSet::new();
            let mut pause = false;
            for group in led.into_iter().take(MAX_CONCURRENT_TRANSFERS) {
                let this = Arc::clone(self);
                let is_drained = progress.drained.contains_key(&group);
                transfers.spawn(async move {
                    let result = match is_drained {
                        true => this.transfer_now(group, None, deadline).await,
                        false => this.transfer_here(group, None, deadline).await,
                    };
                    (group, result)
                });
            }
            while let Some(Ok((group, result))) = transfers.join_next().await {
                match result {
                    Ok(_) => progress.done += 1,
                    Err(failure) if is_permanent_failure(&failure) => progress.stuck.push(group),
                    Err(_) => pause = true,
                }
            }
            if pause {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Groups that this node leads and others could lead.
    async fn led(&self, excluded: &[GroupId]) -> Vec<GroupId> {
        let statuses = self.inbox.inspect(|node| node.statuses()).await;
        let led = statuses.into_iter().flatten().filter(|status| {
            status.raft.role == Role::Leader
                && status.raft.configuration.voters.len() > 1
                && !excluded.contains(&status.group)
        });
        led.map(|status| status.group).collect()
    }

    /// While this node is unfit, tells consensus which peers are unwilling or unable to take over.
    pub(crate) async fn find_successors(self: Arc<Self>) {
        loop {
            self.eligibility.wait_until_ineligible().await;
            let mut requests = JoinSet::new();
            let others = self.cluster.nodes.fsm_hosts().into_iter();
            for node in others.filter(|node| *node != self.node) {
                let peers = Arc::clone(&self.peers);
                requests.spawn(async move {
                    let deadline = Instant::now() + ANSWER_TIMEOUT;
                    let answer = peers.request(node, request::Draining, deadline).await;
                    (!matches!(answer, Ok(Unwilling(false)))).then_some(node)
                });
            }
            let unwilling: BTreeSet<_> = requests.join_all().await.into_iter().flatten().collect();
            self.inbox.push(Event::Unwilling(unwilling));
            sleep(ANSWER_TIMEOUT).await;
        }
    }

    /// Refuses if this node is unfit.
    fn check_eligible(&self) -> Result<(), Failure> {
        match self.eligibility.reasons().first() {
            None => Ok(()),
            Some(reason) => {
                let message = format!("{} must not lead: {}", self.node, reason.detail);
                Err(Failure::not_applied(Code::Conflict, message))
            }
        }
    }

    /// Fails if `node` reports that it is unfit. There is no dedicated request for this, so the node is asked to
    /// transfer the group to itself. An unfit node replies with a conflict. A fit node, or one of the old release at
    /// commit 944e5cb, only replies that it is not the leader.
    async fn check_eligible_at(
        &self,
        node: NodeId,
        group: GroupId,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let deadline = deadline.min(Instant::now() + ANSWER_TIMEOUT);
        let transfer = request::Transfer {
            group,
            to: Some(node),
        };
        match self.peers.request(node, transfer, deadline).await {
            Err(failure) if failure.code() == Code::Conflict => Err(failure),
            _ => Ok(()),
        }
    }
}

/// Fails unless `node` is a voter of the configuration and not a witness.
fn check_may_lead(configuration: Option<&Configuration>, node: NodeId) -> Result<(), Failure> {
    let Some(set) = configuration else {
        let message = "this node has no replica of that group";
        return Err(Failure::not_applied(Code::Conflict, message));
    };
    let able: Vec<u64> = set
        .voters
        .difference(&set.witnesses)
        .map(|replica| replica.node.0)
        .collect();
    if able.contains(&node.0) {
        return Ok(());
    }
    let witness = set.witnesses.iter().any(|witness| witness.node == node);
    let node = node.0;
    Err(FailureKind::CannotLead {
        node,
        witness,
        able,
    }
    .into())
}

/// Returns true if a prompt retry would fail in the same way.
fn is_permanent_failure(failure: &Failure) -> bool {
    matches!(failure.code(), Code::Conflict | Code::Timeout)
        || (failure.code() == Code::Unavailable && failure.leader().is_none())
}
