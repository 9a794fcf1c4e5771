//! What an operator does with leadership: hands it over, takes it, spreads it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use coracle_client::{Code, Drained, Happening, Leaders, Leadership};
use coracle_driver::{Event, GroupStatus};
use coracle_proto::{Configuration, DEFAULT_PRIORITY, GroupId, NodeId, Role};
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant, sleep};

use crate::api::LeaderAction;
use crate::server::Calls;
use crate::server::calls::call::{Call, CallReply};
use crate::server::calls::failure::{Failure, Why};

/// Transfers under way at once, of a node that gives up all its leaderships.
const TRANSFERS_AT_ONCE: usize = 8;

/// Between two tries to hand over what could not be handed over at once.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Election timeouts that a campaign on demand may take.
const CAMPAIGN_TIMEOUTS: u32 = 2;

/// A node that is drained stands for election after all the others.
const DRAINED_PRIORITY: u8 = 0;

impl Calls {
    /// Who leads, as this node knows.
    pub(crate) fn leaderships(&self) -> Leaders {
        let directory = self.known.directory();
        let system = std::iter::once((None, GroupId::SYSTEM));
        let fsms = directory.fsms.iter();
        let fsms = fsms.map(|(name, fsm)| (Some(name.clone()), fsm.group));
        let groups = system.chain(fsms);
        Leaders {
            groups: groups
                .map(|(fsm, group)| self.leadership(fsm, group))
                .collect(),
        }
    }

    /// Who leads one group, as this node knows.
    pub(crate) fn leadership(&self, fsm: Option<String>, group: GroupId) -> Leadership {
        Leadership {
            fsm,
            group: group.0,
            leader: self.known.leader(group).map(|node| node.0),
            term: self.known.term(group).unwrap_or(0),
            index: None,
        }
    }

    /// Does something with the leadership of a group.
    pub(crate) async fn change_leader(
        self: &Arc<Self>,
        fsm: Option<String>,
        group: GroupId,
        action: LeaderAction,
        deadline: Instant,
    ) -> Result<Leadership, Failure> {
        let mut index = None;
        let leader = match action {
            LeaderAction::Transfer { to } => self.transfer(group, to, deadline).await?,
            LeaderAction::StepDown => self.transfer(group, None, deadline).await?,
            LeaderAction::Campaign => self.campaign(group, deadline).await?,
            LeaderAction::Forget => return self.forget(fsm, group),
            LeaderAction::Verify => {
                index = Some(self.confirm(group, false, deadline).await?);
                self.known.leader(group).ok_or(Why::NoLeader)?
            }
        };
        Ok(Leadership {
            leader: Some(leader.0),
            index,
            ..self.leadership(fsm, group)
        })
    }

    async fn transfer(
        self: &Arc<Self>,
        group: GroupId,
        to: Option<u64>,
        deadline: Instant,
    ) -> Result<NodeId, Failure> {
        let group = group.0;
        match self
            .at_leader(Call::Transfer { group, to }, deadline)
            .await?
        {
            CallReply::Leader { node } => Ok(NodeId(node)),
            _ => Err(Why::Nonsense.into()),
        }
    }

    /// Hands a group that this node leads over.
    pub(crate) async fn transfer_here(
        &self,
        group: GroupId,
        to: Option<u64>,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        if to == Some(self.node.0) && self.known.leader(group) == Some(self.node) {
            return Ok(CallReply::Leader { node: self.node.0 });
        }
        let to = to.map(NodeId);
        if to == Some(self.node) {
            self.check_fit()?;
        }
        if let Some(to) = to {
            let look = self.inbox.look(move |node| node.status(group)).await;
            let status = look.flatten();
            let leads = |status: &&GroupStatus| status.raft.role == Role::Leader;
            if let Some(status) = status.as_ref().filter(leads) {
                check_may_lead(Some(&status.raft.configuration), to)?;
                self.check_fit_at(to, group, deadline).await?;
            }
        }
        self.inbox
            .ask(deadline, |waiter| Event::Transfer { group, to, waiter })
            .await
    }

    async fn campaign(&self, group: GroupId, deadline: Instant) -> Result<NodeId, Failure> {
        let look = self.inbox.look(move |node| node.status(group)).await;
        let configuration = look.flatten().map(|status| status.raft.configuration);
        check_may_lead(configuration.as_ref(), self.node)?;
        self.check_fit()?;
        // Whoever has not won by then has lost.
        let patience = self.settings.get().raft.election_timeout() * CAMPAIGN_TIMEOUTS;
        let deadline = deadline.min(Instant::now() + patience);
        if !self.inbox.offer(Event::Campaign { group }) {
            return Err(Why::Busy.into());
        }
        let won = || {
            self.known
                .leader(group)
                .filter(|leader| *leader == self.node)
        };
        self.known
            .until(deadline, won)
            .await
            .ok_or_else(|| Failure {
                leader: self.known.leader(group).map(|leader| leader.0),
                ..Why::NotElected.into()
            })
    }

    fn forget(&self, fsm: Option<String>, group: GroupId) -> Result<Leadership, Failure> {
        if self.known.leader(group) == Some(self.node) {
            return Err(Why::Leads.into());
        }
        if !self.inbox.offer(Event::ForgetLeader { group }) {
            return Err(Why::Busy.into());
        }
        Ok(self.leadership(fsm, group))
    }

    /// Hands all leaderships over and takes no new ones, or does so no more.
    pub(crate) async fn set_draining(self: &Arc<Self>, on: bool, deadline: Instant) -> Drained {
        let before = self.draining.swap(on, Ordering::Relaxed);
        let priority = if on {
            DRAINED_PRIORITY
        } else {
            let directory = self.known.directory();
            let node = directory.members.nodes.get(&self.node);
            node.map_or(DEFAULT_PRIORITY, |node| node.priority)
        };
        self.inbox.push(Event::SetPriority(priority));
        if before != on {
            self.known.tell_all(Happening::Draining { on });
        }
        let (handed_over, still) = if on {
            self.hand_over_all(deadline).await
        } else {
            (0, Vec::new())
        };
        Drained {
            node: self.node.0,
            draining: on,
            handed_over,
            still_leads: still.into_iter().map(|group| group.0).collect(),
        }
    }

    /// Whether the node gives its leaderships up.
    pub(crate) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }

    /// Hands over the leadership of every group, a few at a time. Answers how many, and which it
    /// still has: groups in which nobody could take over.
    pub(crate) async fn hand_over_all(self: &Arc<Self>, deadline: Instant) -> (u64, Vec<GroupId>) {
        let mut stuck = Vec::new();
        let mut handed = 0;
        loop {
            let led = self.led(&stuck).await;
            if led.is_empty() || Instant::now() >= deadline {
                stuck.extend(led);
                return (handed, stuck);
            }
            let mut transfers = JoinSet::new();
            let mut pause = false;
            for group in led.into_iter().take(TRANSFERS_AT_ONCE) {
                let calls = Arc::clone(self);
                transfers.spawn(async move {
                    (group, calls.transfer_here(group, None, deadline).await)
                });
            }
            while let Some(Ok((group, result))) = transfers.join_next().await {
                match result {
                    Ok(_) => handed += 1,
                    Err(failure) if is_hopeless(&failure) => stuck.push(group),
                    Err(_) => pause = true,
                }
            }
            if pause {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Groups that this node leads and others could lead.
    async fn led(&self, without: &[GroupId]) -> Vec<GroupId> {
        let statuses = self.inbox.look(|node| node.statuses()).await;
        let led = statuses.into_iter().flatten().filter(|status| {
            status.raft.role == Role::Leader
                && status.raft.configuration.voters.len() > 1
                && !without.contains(&status.group)
        });
        led.map(|status| status.group).collect()
    }
}

/// Refuses who can never lead a group of this configuration.
fn check_may_lead(configuration: Option<&Configuration>, node: NodeId) -> Result<(), Failure> {
    let Some(set) = configuration else {
        let words = "this node does not have that group";
        return Err(Failure::not_applied(Code::Conflict, words));
    };
    let able: Vec<u64> = set
        .voters
        .difference(&set.witnesses)
        .map(|replica| replica.node.0)
        .collect();
    if able.contains(&node.0) {
        return Ok(());
    }
    let witness = set.witnesses.iter().any(|it| it.node == node);
    let node = node.0;
    Err(Why::CannotLead {
        node,
        witness,
        able,
    }
    .into())
}

/// Whether trying again soon would end the same.
fn is_hopeless(failure: &Failure) -> bool {
    matches!(failure.code(), Code::Conflict | Code::Timeout)
        || (failure.code() == Code::Unavailable && failure.leader().is_none())
}
