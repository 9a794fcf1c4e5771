//! What this node does for a call, without asking another node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_client::{Code, Outcome};
use coracle_contract::Digest;
use coracle_driver::directory::{DirectoryCommand, Refusal};
use coracle_driver::fsm::{Mode, WorkerState, WorkerStatus};
use coracle_driver::task::{Command, HostEntry, Task};
use coracle_driver::timekeeper::Timekeeper;
use coracle_driver::{Event, Proposal, Run};
use coracle_proto::{GroupId, Index, NodeId, ReadMode};
use coracle_transport::BoxFuture;
use tokio::time::{Instant, sleep, timeout_at};

use crate::api::Message;
use crate::join::wire::Request;
use crate::metrics::Ended;
use crate::server::Calls;
use crate::server::calls::call::{Call, CallReply, RunReply};
use crate::server::calls::failure::{Failure, Why};
use crate::server::fsms::machines::IMAGE_EPOCH;
use crate::server::fsms::{Found, Queries};
use crate::server::identity::Identity;
use crate::server::usage::Shared;

/// With so many bytes waiting the log is busy. It writes them within some hundredths of a second.
const BUSY_LOG_BYTES: i64 = 2 << 20;

/// Between two looks whether there is room.
const TURN: Duration = Duration::from_millis(5);

/// For a worker to find room for a snapshot: it tries once a second.
const ROOM_PATIENCE: Duration = Duration::from_secs(2);

/// For room. The client may have gone long before.
const LONGEST_WAIT: Duration = Duration::from_secs(10);

impl Calls {
    /// Executes a call here. `NotLeader` if another node should.
    pub(crate) async fn execute(
        self: &Arc<Self>,
        call: Call,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        match call {
            Call::Apply { .. } | Call::Run { .. } => self.propose_here(call, deadline).await,
            Call::OpenSession { group } => self.open_here(GroupId(group), deadline).await,
            Call::Query {
                group,
                min_index,
                caller,
                body,
            } => {
                let group = GroupId(group);
                self.check_leads(group)?;
                let point = self.read_point(group, ReadMode::Index, deadline).await?;
                let min_index = point.max(min_index);
                let query = Message { body, caller };
                self.query_here(group, query, min_index, deadline).await
            }
            Call::Directory { command } => {
                let command = Command {
                    body: Bytes::from(command),
                    key: None,
                    caller: None,
                };
                self.apply_here(GroupId::SYSTEM, Proposal::Command(command), deadline)
                    .await
            }
            Call::ReadPoint { group, lease } => {
                let mode = if lease {
                    ReadMode::Lease
                } else {
                    ReadMode::Index
                };
                let index = self.read_point(GroupId(group), mode, deadline).await?;
                Ok(CallReply::At { index })
            }
            Call::CreateFsm {
                name,
                plugin,
                config,
                limits,
            } => {
                self.create_here((name, 0), plugin, config, limits, deadline)
                    .await
            }
            Call::CreateFsmAbove {
                name,
                plugin,
                config,
                limits,
                base,
            } => {
                self.create_here((name, base), plugin, config, limits, deadline)
                    .await
            }
            Call::RemoveFsm { name } => self.remove_here(&name, deadline).await,
            Call::Upgrade {
                group,
                name,
                plugin,
            } => {
                self.upgrade_here(GroupId(group), &name, plugin, deadline)
                    .await
            }
            Call::SetLimits {
                group,
                name,
                limits,
            } => {
                self.limit_here(GroupId(group), &name, limits, deadline)
                    .await
            }
            Call::Checkpoint { group } => {
                self.snapshot_here(GroupId(group), HostEntry::Checkpoint, deadline)
                    .await
            }
            Call::Export { group } => {
                // Only nodes that can take images can read the other entry.
                let status = self.known.worker(GroupId(group));
                let epoch = status.and_then(|it| Some(it.spec.as_ref()?.epoch));
                let entry = match epoch.is_some_and(|epoch| epoch >= IMAGE_EPOCH) {
                    true => HostEntry::Export,
                    false => HostEntry::Checkpoint,
                };
                self.snapshot_here(GroupId(group), entry, deadline).await
            }
            Call::Member { command, force } => self.member_here(&command, force, deadline).await,
            Call::Join {
                proof,
                fields,
                exporter,
            } => {
                let request = Request { proof, fields };
                self.admit_here(request, &exporter.0, deadline).await
            }
            Call::Moved { .. } | Call::AuthorityKey | Call::Certify { .. } | Call::Named { .. } => {
                Err(Why::ForPeers.into())
            }
            Call::CertifyClient { csr } => self.certify_client_here(&csr),
            Call::Identity => Identity::load(self).map(CallReply::Identity),
            Call::ReplaceAuthority => self.replace_authority_here(deadline).await,
            Call::FinishAuthority { force } => self.finish_authority_here(force, deadline).await,
            Call::Restore {
                group,
                image,
                fresh,
            } => {
                self.restore_here(GroupId(group), image, fresh, deadline)
                    .await
            }
            Call::StageImage { image, from } => {
                self.library.image_here(image, &[NodeId(from)]).await?;
                Ok(CallReply::Done)
            }
            Call::Stage { plugin, from } => {
                self.stage_for(NodeId(from), plugin, deadline).await?;
                Ok(CallReply::Done)
            }
            Call::Staging { plugin } => {
                let (stage, seconds) = self.library.plugins.stage(&plugin);
                Ok(CallReply::Staging { stage, seconds })
            }
            Call::Transfer { group, to } => self.transfer_here(GroupId(group), to, deadline).await,
            Call::Configure { set } => self.configure_here(&set).await,
            Call::Skip {
                group,
                index,
                force,
            } => self.skip_here(GroupId(group), index, force, deadline).await,
            Call::IsStuck { group, index } => self.check_stuck(GroupId(group), index).await,
            Call::Testify { at } => Ok(CallReply::Testimonies(self.testify(&at))),
            Call::Rule { group, ruling } => self.rule_here(group, ruling, deadline).await,
            Call::Clock => Ok(CallReply::Clock(self.known.time.with(Timekeeper::tell))),
            Call::AcceptClock { back_only } => Ok(self.accept_here(back_only)),
            Call::Rewind { group, write } => {
                self.rewind_here(GroupId(group), write, deadline).await
            }
            Call::Health => Ok(self.tell_health()),
            Call::Draining => Ok(CallReply::Draining {
                on: self.is_unwilling(),
            }),
        }
    }

    pub(super) async fn propose_here(
        &self,
        call: Call,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let group = call.group().ok_or(Why::Nonsense)?;
        let proposal = match call {
            Call::Apply {
                body, key, caller, ..
            } => {
                let caller = self.if_asked(group, caller, deadline).await?;
                Proposal::Command(Command { body, key, caller })
            }
            Call::Run {
                sequence,
                caller,
                bodies,
                ..
            } => {
                self.check_leads(group)?;
                let caller = self.if_asked(group, caller, deadline).await?;
                if !self.has_sessions(group) {
                    return Err(Why::NotHosted.into());
                }
                Proposal::Run(Run {
                    sequence,
                    bodies,
                    caller,
                })
            }
            _ => return Err(Why::Nonsense.into()),
        };
        self.apply_here(group, proposal, deadline).await
    }

    /// The name of whoever gives a command, if the fsm wants to know it. The log has it only then.
    async fn if_asked(
        &self,
        group: GroupId,
        caller: Option<String>,
        deadline: Instant,
    ) -> Result<Option<String>, Failure> {
        if caller.is_none() {
            return Ok(None);
        }
        let asks = || self.known.asks_caller(group);
        let asks = match self.known.leader(group) == Some(self.node) {
            true => self
                .known
                .until(deadline, asks)
                .await
                .ok_or(Why::NotHosted)?,
            // It may lead in a moment.
            false => asks().unwrap_or(false),
        };
        Ok(caller.filter(|_| asks))
    }

    pub(crate) async fn apply_here(
        &self,
        group: GroupId,
        proposal: Proposal,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        self.check_serving(group)?;
        let commands = proposal.bodies().len();
        // They count at the leader, however often they come by here on their way.
        self.known
            .admit(group, self.check_leads(group).map_or(0, |()| commands))?;
        self.wait_for_share(group, &[Shared::Processors, Shared::Log], deadline)
            .await?;
        let directory = self.known.directory();
        if !directory.tenants.is_empty() {
            self.known.usage.write(&directory, group, proposal.bytes());
        }
        let began = std::time::Instant::now();
        let proposed = self.inbox.ask(deadline, |waiter| Event::Propose {
            group,
            proposal,
            waiter,
        });
        let result = proposed.await;
        self.count(&result, commands, began);
        result
    }

    /// Whoever has used more than his share of something busy waits until it has room, or it is his turn.
    async fn wait_for_share(
        &self,
        group: GroupId,
        needs: &[Shared],
        deadline: Instant,
    ) -> Result<(), Failure> {
        let deadline = deadline.min(Instant::now() + LONGEST_WAIT);
        let is_busy = |need: &Shared| match need {
            Shared::Processors => self.fsms.are_busy(),
            Shared::Log => self.metrics.store.waiting.get() >= BUSY_LOG_BYTES,
        };
        let busy = || needs.iter().copied().filter(is_busy).collect::<Vec<_>>();
        let must_wait = |busy: &[Shared]| !busy.is_empty() && !self.known.may_begin(group, busy);
        while must_wait(&busy()) {
            if Instant::now() + TURN >= deadline {
                return Err(Why::Busy.into());
            }
            sleep(TURN).await;
        }
        Ok(())
    }

    fn count(
        &self,
        result: &Result<CallReply, Failure>,
        mut commands: usize,
        began: std::time::Instant,
    ) {
        let (ended, replayed) = match result {
            Ok(CallReply::Applied { replayed, .. }) => (Ended::Applied, usize::from(*replayed)),
            Ok(CallReply::Run { each, .. }) => {
                let count = |is: fn(&&RunReply) -> bool| each.iter().filter(is).count();
                let failed = count(|it| matches!(it, RunReply::Failed(..)));
                self.metrics.raft.proposed(Ended::NotApplied, failed);
                commands = each.len() - failed;
                (
                    Ended::Applied,
                    count(|it| matches!(it, RunReply::Ok { replayed: true, .. })),
                )
            }
            Ok(_) => (Ended::Applied, 0),
            Err(failure) if failure.code() == Code::NotLeader => return,
            Err(failure) => {
                let ended = match failure.outcome() {
                    Outcome::Applied => Ended::Applied,
                    Outcome::NotApplied => Ended::NotApplied,
                    Outcome::Unknown => Ended::Unknown,
                };
                (ended, usize::from(failure.replayed))
            }
        };
        self.metrics.raft.proposed(ended, commands);
        self.metrics.api.replays.inc_by(replayed as u64);
        // One that has failed in the guest was committed too.
        let was_committed = result.as_ref().err().is_none_or(|it| it.index.is_some());
        if ended == Ended::Applied || was_committed {
            let took = began.elapsed().as_secs_f64();
            self.metrics.raft.commit_latency.observe(took);
        }
    }

    /// Refuses what only the leader can do.
    pub(crate) fn check_leads(&self, group: GroupId) -> Result<(), Failure> {
        let leader = self.known.leader(group);
        if leader == Some(self.node) {
            return Ok(());
        }
        Err(Failure {
            leader: leader.map(|leader| leader.0),
            ..Why::NotLeader.into()
        })
    }

    /// Puts a host entry into a group's log and waits for its outcome.
    pub(crate) async fn host_entry(
        &self,
        group: GroupId,
        entry: HostEntry,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        if entry != HostEntry::Retire {
            self.check_not_retired(group)?;
        }
        self.inbox
            .ask(deadline, |waiter| Event::ProposeHost {
                group,
                entry,
                waiter: Some(waiter),
            })
            .await
    }

    /// Takes a snapshot by this entry. A worker that finds no room would keep its client waiting until there is some.
    async fn snapshot_here(
        &self,
        group: GroupId,
        entry: HostEntry,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let waits = |it: Arc<WorkerStatus>| matches!(it.state, WorkerState::WaitingForRoom { .. });
        let lacks_room = async {
            sleep(ROOM_PATIENCE).await;
            while !self.known.worker(group).is_some_and(waits) {
                sleep(ROOM_PATIENCE).await;
            }
        };
        tokio::select! {
            taken = self.host_entry(group, entry, deadline) => taken,
            () = lacks_room => {
                let words = format!(
                    "the disk of {} has no room for the snapshot, which is taken once it has: free some space there, or remove an fsm",
                    self.node
                );
                Err(Failure::not_applied(Code::DiskFull, words))
            }
        }
    }

    /// Confirms that this node leads, and waits until what was committed by then is applied.
    pub(crate) async fn read_point(
        &self,
        group: GroupId,
        mode: ReadMode,
        deadline: Instant,
    ) -> Result<Index, Failure> {
        let read = self.inbox.ask(deadline, |waiter| Event::Read {
            group,
            mode,
            waiter,
        });
        match read.await? {
            CallReply::At { index } => Ok(index),
            _ => Err(Why::Nonsense.into()),
        }
    }

    /// Answers a query from this node's reader twin, at `min_index` or later.
    pub(crate) async fn query_here(
        &self,
        group: GroupId,
        query: Message,
        min_index: Index,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let queries = ([query.body].into(), query.caller);
        let mut found = self
            .queries_here(group, queries, min_index, deadline)
            .await?;
        let (index, reply) = found.pop().ok_or(Why::Nonsense)??;
        Ok(CallReply::Queried {
            index,
            reply: reply.into(),
        })
    }

    /// The same for the first of these queries, as a rule all.
    pub(super) async fn queries_here(
        &self,
        group: GroupId,
        queries: Queries,
        min_index: Index,
        deadline: Instant,
    ) -> Result<Vec<Found>, Failure> {
        self.known.admit(group, queries.0.len())?;
        self.wait_for_share(group, &[Shared::Processors], deadline)
            .await?;
        self.wait_applied(group, min_index, deadline).await?;
        self.wake(group, deadline).await;
        self.fsms.query(group, queries, min_index, deadline).await
    }

    /// Wakes an fsm that sleeps, or its reader would load the image for itself alone.
    async fn wake(&self, group: GroupId, deadline: Instant) {
        let sleeps = |status: &Arc<WorkerStatus>| {
            status.mode == Mode::Asleep && status.state == WorkerState::Running
        };
        if self.known.worker(group).as_ref().is_some_and(sleeps)
            && let Some(mut status) = self.known.watch_worker(group)
            && self.fsms.tell(group, Task::Wake).is_none()
        {
            // If it does not wake, the query says why.
            let _awake = timeout_at(deadline, status.wait_for(|it| !sleeps(it))).await;
        }
    }

    /// Waits until this node has applied `index` of a group.
    pub(crate) async fn wait_applied(
        &self,
        group: GroupId,
        index: Index,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let status = self.known.watch_worker(group);
        let mut status = status.ok_or_else(|| self.not_hosted(group))?;
        let ready = status.wait_for(|status| {
            let waits = matches!(status.state, WorkerState::Starting | WorkerState::Running);
            let waits = waits || is_waiting(&status.state);
            !waits || status.applied >= index
        });
        let (applied, state) = match timeout_at(deadline, ready).await {
            Ok(Ok(status)) => (status.applied, status.state.clone()),
            Ok(Err(_)) => return Err(Why::NotHosted.into()),
            Err(_) => return Err(Why::Behind { index }.into()),
        };
        if applied < index {
            let cause = describe(&state);
            return Err(Why::Stuck { applied, cause }.into());
        }
        Ok(())
    }

    /// Why a group has no worker here.
    pub(super) fn not_hosted(&self, group: GroupId) -> Failure {
        let directory = self.known.directory();
        let fsm = directory.fsm_of(group);
        let Some((name, fsm)) = fsm.filter(|(_, fsm)| self.known.is_elsewhere(&directory, fsm))
        else {
            return Why::NotHosted.into();
        };
        let wanted = directory.wanted(fsm);
        let nodes = wanted.voters.iter().chain(&wanted.learners);
        Why::Elsewhere {
            fsm: name.to_owned(),
            node: self.node.0,
            nodes: nodes.map(|node| node.0).collect(),
        }
        .into()
    }

    /// Refuses early what an fsm that does not serve would never answer.
    pub(super) fn check_serving(&self, group: GroupId) -> Result<(), Failure> {
        if self.known.leader(group) != Some(self.node) {
            return Ok(());
        }
        match self.known.worker(group) {
            Some(status)
                if matches!(
                    status.state,
                    WorkerState::Halted { .. } | WorkerState::Quarantined(_)
                ) =>
            {
                let cause = describe(&status.state);
                Err(Why::Ended { cause }.into())
            }
            _ => self.check_not_retired(group),
        }
    }

    /// The replicas of a retired fsm go at any moment. A further entry might never be applied, and its client would be
    /// left in doubt.
    fn check_not_retired(&self, group: GroupId) -> Result<(), Failure> {
        let status = self.known.worker(group);
        if status.is_some_and(|it| it.state == WorkerState::Retired) {
            let cause = "the fsm is retired".into();
            return Err(Why::Ended { cause }.into());
        }
        Ok(())
    }

    /// Retires a group in its own log, then drops it from the directory.
    async fn remove_here(&self, name: &str, deadline: Instant) -> Result<CallReply, Failure> {
        let command = DirectoryCommand::RetireFsm {
            name: name.to_owned(),
        };
        self.directory_here(&command, deadline).await?;
        Ok(CallReply::Done)
    }

    /// Applies a command of the directory; this node must lead group 0.
    pub(crate) async fn directory_here(
        &self,
        command: &DirectoryCommand,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let command = Command {
            body: Bytes::from(command.encode()),
            key: None,
            caller: None,
        };
        self.apply_here(GroupId::SYSTEM, Proposal::Command(command), deadline)
            .await
            .map_err(directory_refusal)
    }

    /// Has a plugin here, because a peer is about to use it.
    fn stage_for(
        self: &Arc<Self>,
        peer: NodeId,
        plugin: Digest,
        deadline: Instant,
    ) -> BoxFuture<Result<(), Failure>> {
        let calls = Arc::clone(self);
        // Boxed, because it makes a call in turn.
        Box::pin(async move {
            // What this node's copy of the directory does not know yet would be removed again.
            calls.catch_up(deadline).await?;
            let directory = calls.known.directory();
            let bytes = directory.plugins.get(&plugin).map_or(0, |it| it.bytes);
            calls.library.check_room(&plugin, bytes)?;
            calls.library.stage_here(plugin, &[peer]).await.map(drop)
        })
    }
}

/// Reads what the directory says when it refuses a command.
pub(crate) fn directory_refusal(failure: Failure) -> Failure {
    let why = match failure.why {
        Why::Refused { reply } => {
            Refusal::decode(&reply).map_or(Why::Refused { reply }, Why::Directory)
        }
        why => why,
    };
    Failure { why, ..failure }
}

fn is_waiting(state: &WorkerState) -> bool {
    matches!(
        state,
        WorkerState::WaitingForPlugin { .. }
            | WorkerState::WaitingForSnapshot { .. }
            | WorkerState::WaitingForRoom { .. }
    )
}

/// What keeps a worker from applying, for people.
pub(crate) fn describe(state: &WorkerState) -> String {
    match state {
        WorkerState::Starting => "it is starting".to_owned(),
        WorkerState::Running => "it runs".to_owned(),
        WorkerState::Failed { reason } => {
            let reason = reason.lines().next().unwrap_or_default();
            format!("it never started: {reason}")
        }
        WorkerState::Halted { reason } => format!("it is halted on this node: {reason}"),
        WorkerState::Quarantined(why) => format!("it is quarantined: {why}"),
        WorkerState::Retired => "it is retired".to_owned(),
        WorkerState::WaitingForPlugin { plugin } => format!("it waits for the plugin {plugin}"),
        WorkerState::WaitingForRoom { reason } => {
            format!("it waits for room on this node: {reason}")
        }
        WorkerState::WaitingForSnapshot { reason, .. } => {
            format!("it waits for another node's snapshot: {reason}")
        }
        WorkerState::WaitingForUpgrade { reason } => {
            format!("it waits for a newer build of the node: {reason}")
        }
    }
}
