//! Routes commands to the leader and returns their outcomes, individually or as runs of a session.
//!
//! A *session* numbers a client's commands, so that a retry applies none of them twice. A *run* is a group of
//! consecutive commands of a session. A *gate* is a capability that depends on the fsm's engine epoch (version of the
//! rules for running plugins).

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::wire::{Answer, Answers, Run};
use coracle_client::{Code, SessionId};
use coracle_contract::Gate;
use coracle_driver::features::Feature;
use coracle_driver::fsm::WorkerState;
use coracle_driver::shares::Work;
use coracle_driver::task::{Command, Task};
use coracle_driver::{Proposal, Sequence};
use coracle_proto::{GroupId, Index, NodeId, ReadMode};
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, sleep};

use crate::api::{self, ApiError, Caller, Message};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::data::meter::{CallOutcome, Meter, RequestKind};
use crate::server::data::throttle::Throttle;
use crate::server::fsms::Fsms;
use crate::server::fsms::checks::Checks;
use crate::server::replicas::{Replicas, halfway};
use crate::server::router::Router;
use crate::server::rpc::reply::{Applied, RunOutcomes, RunReply};
use crate::server::rpc::{Failure, FailureKind, Reply, request};
use crate::server::storage::fill_random;

/// The interval between leadership checks while a waiting command is attempted.
const LEADERSHIP_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Applies the commands of clients.
#[derive(Debug)]
pub(crate) struct Commands {
    node: NodeId,
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    fsms: Arc<Fsms>,
    checks: Arc<Checks>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    throttle: Arc<Throttle>,
    meter: Arc<Meter>,
}

impl Commands {
    pub(crate) fn new(
        parts: &Components,
        throttle: &Arc<Throttle>,
        meter: &Arc<Meter>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            fsms: Arc::clone(&parts.fsms),
            checks: Arc::clone(&parts.checks),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            throttle: Arc::clone(throttle),
            meter: Arc::clone(meter),
        })
    }

    pub(crate) async fn apply(
        &self,
        fsm: &str,
        command: Message,
        (key, is_tentative): (Option<String>, bool),
        deadline: Instant,
    ) -> Result<api::Applied, ApiError> {
        let group = self.router.group_of(fsm, deadline).await?;
        let apply = request::Apply {
            group,
            key: key.map(|key| hash_key(&key)),
            caller: command.caller.clone(),
            body: command.body.clone(),
        };
        let sent = RequestKind::CommandsBy(command.caller.as_deref().unwrap_or_default());
        let mut metered = self
            .meter
            .begin(group, sent, std::slice::from_ref(&command.body));
        // A tentative command may return "not yet" to be retried after an event. That requires the feature `methods`;
        // without it, send an ordinary command, which an older leader also understands.
        let has_key = apply.key.is_some();
        let routed = async {
            if is_tentative && Box::pin(self.router.uses(Feature::Methods, deadline)).await? {
                let here = |request| self.try_here(request, deadline);
                Box::pin(
                    self.router
                        .propose(group, request::Try(apply), deadline, here),
                )
                .await
            } else {
                let here = |request| self.apply_here(request, deadline);
                self.router.propose(group, apply, deadline, here).await
            }
        };
        let applied = self.unless_frozen(has_key, pin!(routed)).await;
        let applied = match applied.inspect_err(|failure| metered.fail(failure)) {
            Ok(applied) => applied,
            Err(failure) => {
                return Err(Box::pin(self.explain(
                    (fsm, group),
                    failure,
                    command.clone(),
                    deadline,
                ))
                .await);
            }
        };
        metered.end([CallOutcome::ok(applied.index, applied.replayed)]);
        Ok(api::Applied {
            index: applied.index,
            term: applied.term,
            reply: applied.reply,
            replayed: applied.replayed,
            node: self.node.0,
        })
    }

    pub(crate) async fn open_session(
        &self,
        caller: &Caller,
        fsm: &str,
        deadline: Instant,
    ) -> Result<Option<SessionId>, Failure> {
        let group = self.router.group_of(fsm, deadline).await?;
        let here = |request| self.open_here(request, deadline);
        let open = request::OpenSession { group };
        let since = match self.router.at_leader(open, deadline, here).await {
            Ok(Some(index)) => index,
            Err(failure) if failure.code() != Code::BadRequest => return Err(failure),
            // A leader of an older release cannot read the request.
            _ => return Ok(None),
        };
        let mut nonce = [0; 16];
        fill_random(&mut nonce)
            .map_err(|error| Failure::not_applied(Code::Internal, error.to_string()))?;
        Ok(Some(with_checksum(
            caller,
            SessionId {
                group: group.0,
                since,
                nonce: u128::from_le_bytes(nonce),
            },
        )))
    }

    /// Returns the start index for a new session, or `None` if the fsm does not support sessions. This node must be the
    /// leader.
    pub(crate) async fn open_here(
        &self,
        request::OpenSession { group }: request::OpenSession,
        deadline: Instant,
    ) -> Result<Option<Index>, Failure> {
        self.replicas.check_leads(group)?;
        self.replicas.check_serving(group)?;
        self.has_gate(group, Gate::Sessions, deadline).await?;
        let has_sessions = self.has_sessions(group);
        let status = self
            .cluster
            .workers
            .get(group)
            .ok_or(FailureKind::NotHosted)?;
        Ok(has_sessions.then_some(status.applied))
    }

    pub(crate) async fn apply_run(
        &self,
        caller: &Caller,
        fsm: &str,
        run: Run,
        deadline: Instant,
    ) -> Result<Answers, ApiError> {
        let group = self.router.group_of(fsm, deadline).await?;
        if with_checksum(caller, run.session) != run.session {
            let words = "no such session exists for this caller: check the session id, and use the token that \
                 opened the session";
            return Err(ApiError::new(Code::BadRequest, words));
        }
        if group.0 != run.session.group {
            return Err(Failure::from(FailureKind::SessionEnded).into());
        }
        let principal = caller.access.principal.as_str();
        let bodies = self.throttle.at_once(fsm, run.bodies)?;
        let mut metered = self
            .meter
            .begin(group, RequestKind::CommandsBy(principal), &bodies);
        let run = request::Run {
            group,
            sequence: Sequence {
                session: hash_key(&caller.own_key(run.session.to_string())),
                since: run.session.since,
                first: run.first,
                acknowledged: run.acknowledged,
                strict: run.strict,
            },
            caller: Some(principal.to_owned()),
            bodies: Arc::clone(&bodies),
        };
        let here = |request| self.run_here(request, deadline);
        let ran = self.router.propose(group, run, deadline, here).await;
        let RunOutcomes { each, withheld } = ran
            .inspect_err(|failure| metered.fail(failure))
            .map_err(|failure| failure.of(fsm, &self.cluster.hints))?;
        metered.end(each.iter().map(CallOutcome::from));
        // Measure memory only for the first failure, because a batch may have hundreds.
        let (mut answers, mut is_first) = (Vec::with_capacity(each.len()), true);
        for (at, reply) in each.into_iter().enumerate() {
            let failure = match answer(reply) {
                Ok(answer) => {
                    answers.push(answer);
                    continue;
                }
                Err(failure) => failure,
            };
            let error = match bodies
                .get(at)
                .filter(|_| std::mem::take(&mut is_first) && caller.may_deploy(fsm))
            {
                Some(body) => {
                    let command = caller.message(body.clone());
                    Box::pin(self.explain((fsm, group), failure, command, deadline)).await
                }
                None => failure.of(fsm, &self.cluster.hints),
            };
            answers.push(Answer::Failed(caller.may_see(fsm, error).into_problem()));
        }
        Ok(Answers {
            node: self.router.last_leader(group).map(|leader| leader.0),
            term: self.cluster.leaders.term(group),
            staleness: None,
            withheld,
            each: answers,
        })
    }

    /// Converts a command's failure to an API error. If the command ran out of memory, a copy of the instance measures
    /// how much it needs, because recommending the maximum would waste node memory and tenant quota.
    async fn explain(
        &self,
        (fsm, group): (&str, GroupId),
        failure: Failure,
        command: Message,
        deadline: Instant,
    ) -> ApiError {
        let exceeded_limit = failure
            .limit()
            .filter(|limit| limit.name == "memory_bytes")
            .cloned();
        let error = failure.of(fsm, &self.cluster.hints);
        let Some(exceeded_limit) = exceeded_limit else {
            return error;
        };
        match self
            .checks
            .memory_for(group, command, halfway(deadline))
            .await
        {
            Some(needed) => {
                let needs = [(
                    "memory_bytes",
                    needed.max(exceeded_limit.value),
                    exceeded_limit.value,
                )];
                error.with_hint(self.cluster.hints.for_needs(fsm, needs))
            }
            None => error,
        }
    }

    pub(crate) async fn apply_here(
        &self,
        apply: request::Apply,
        deadline: Instant,
    ) -> Result<Applied, Failure> {
        self.propose_one(apply, Proposal::Command, deadline).await
    }

    pub(crate) async fn try_here(
        &self,
        request::Try(apply): request::Try,
        deadline: Instant,
    ) -> Result<Applied, Failure> {
        // The deadline can be far away, because it includes the time that the client will wait for events, and a
        // deposed leader may never learn the outcome. Give up on losing leadership if the command has an idempotency
        // key, because a retry at the next leader is then safe.
        let (group, has_key) = (apply.group, apply.key.is_some());
        let deposed = async {
            sleep(LEADERSHIP_POLL_INTERVAL).await;
            while self.replicas.check_leads(group).is_ok() {
                sleep(LEADERSHIP_POLL_INTERVAL).await;
            }
            Failure::unknown(format!(
                "{} lost leadership before the command's outcome was known",
                self.node
            ))
        };
        tokio::select! {
            biased;
            tried = self.propose_one(apply, Proposal::Tentative, deadline) => tried,
            failure = deposed, if has_key => Err(failure),
        }
    }

    async fn propose_one(
        &self,
        apply: request::Apply,
        kind: fn(Command) -> Proposal,
        deadline: Instant,
    ) -> Result<Applied, Failure> {
        let request::Apply {
            group,
            key,
            caller,
            body,
        } = apply;
        let proposed = async {
            let caller = self.caller_if_supported(group, caller, deadline).await?;
            let proposal = kind(Command { body, key, caller });
            self.propose(group, proposal, deadline).await
        };
        self.unless_frozen(key.is_some(), pin!(proposed)).await
    }

    /// Runs the work for a command. If the command has an idempotency key, a freeze of this node ends the work.
    async fn unless_frozen(
        &self,
        has_key: bool,
        work: impl Future<Output = Result<Applied, Failure>>,
    ) -> Result<Applied, Failure> {
        match has_key {
            true => self.cluster.time.freezes.guard(work).await,
            false => work.await,
        }
    }

    pub(crate) async fn run_here(
        &self,
        run: request::Run,
        deadline: Instant,
    ) -> Result<RunOutcomes, Failure> {
        let group = run.group;
        self.replicas.check_leads(group)?;
        let caller = self
            .caller_if_supported(group, run.caller, deadline)
            .await?;
        if !self.has_sessions(group) {
            return Err(FailureKind::NotHosted.into());
        }
        let run = coracle_driver::Run {
            sequence: run.sequence,
            bodies: run.bodies,
            caller,
        };
        self.propose(group, Proposal::Run(run), deadline).await
    }

    /// Whether every replica of the group can read an entry with a run.
    fn has_sessions(&self, group: GroupId) -> bool {
        self.cluster.workers.has_gate(group, Gate::Sessions) == Some(true)
    }

    /// Returns `caller`, unless some replica might be unable to decode it. Consensus omits the caller for plugins that
    /// do not use it, because only consensus knows which plugin will apply the entry.
    async fn caller_if_supported(
        &self,
        group: GroupId,
        caller: Option<String>,
        deadline: Instant,
    ) -> Result<Option<String>, Failure> {
        let is_readable = caller.is_some() && self.has_gate(group, Gate::Callers, deadline).await?;
        Ok(caller.filter(|_| is_readable))
    }

    /// Returns whether `gate` is enabled for the fsm. If the fsm is still being created, the leader waits and other
    /// nodes fail.
    async fn has_gate(
        &self,
        group: GroupId,
        gate: Gate,
        deadline: Instant,
    ) -> Result<bool, Failure> {
        if let Some(has) = self.cluster.workers.has_gate(group, gate) {
            return Ok(has);
        }
        self.replicas.check_leads(group)?;
        self.replicas.check_serving(group)?;
        let has = || {
            let has_failed = matches!(
                self.cluster.workers.get(group)?.state,
                WorkerState::Failed { .. }
            );
            self.cluster
                .workers
                .has_gate(group, gate)
                .or(has_failed.then_some(false))
        };
        let has = self.cluster.changes.wait_for(halfway(deadline), has).await;
        Ok(has.ok_or(FailureKind::NotHosted)?)
    }

    /// Whether the fsm remembers the outcome of a command with this key.
    pub(crate) async fn remembers(
        &self,
        fsm: &str,
        key: &str,
        deadline: Instant,
    ) -> Result<bool, Failure> {
        let (group, key) = (self.router.group_of(fsm, deadline).await?, hash_key(key));
        let here = |request| self.recall_here(request, deadline);
        match self
            .router
            .at_leader(request::Recall { group, key }, deadline, here)
            .await
        {
            // A leader of an older release cannot read the request.
            Err(failure) if failure.code() == Code::BadRequest => Ok(false),
            entry => Ok(entry?.is_some()),
        }
    }

    pub(crate) async fn recall_here(
        &self,
        request::Recall { group, key }: request::Recall,
        deadline: Instant,
    ) -> Result<Option<Index>, Failure> {
        self.replicas.check_leads(group)?;
        self.replicas
            .read_point(group, ReadMode::Index, deadline)
            .await?;
        let send_task = |waiter| {
            self.fsms
                .send(group, Task::Recall { waiter, key })
                .is_none()
        };
        let index: Index = self.inbox.wait_for(deadline, send_task).await?;
        Ok(Some(index).filter(|index| *index > 0))
    }

    async fn propose<T: Reply>(
        &self,
        group: GroupId,
        proposal: Proposal,
        deadline: Instant,
    ) -> Result<T, Failure> {
        self.replicas.check_serving(group)?;
        // Count commands only at the leader, so that forwarding does not count them twice.
        let leads = self.cluster.leaders.get(group) == Some(self.node);
        let work = Work {
            group,
            count: if leads { proposal.bodies().len() } else { 0 },
            log_bytes: Some(proposal.bytes()),
        };
        let permit = self.throttle.wait(work, deadline).await?;
        let reply = self.replicas.propose(group, proposal, deadline).await?;
        if let Some(permit) = permit {
            permit.committed();
        }
        Ok(reply)
    }
}

/// Hashes a key of any length to the fixed size that the session table stores.
fn hash_key(key: &str) -> [u8; 16] {
    let hash = Sha256::digest(key.as_bytes());
    let mut short = [0; 16];
    short.copy_from_slice(&hash[..16]);
    short
}

/// Embeds a checksum in the low bits of a session id. Otherwise a mistyped id, or another principal's, would start a
/// new session and apply every command again. Forging the checksum affects only the forger.
fn with_checksum(caller: &Caller, mut session: SessionId) -> SessionId {
    let checksum_mask = u128::from(u32::MAX);
    session.nonce &= !checksum_mask;
    session.nonce |=
        u128::from_le_bytes(hash_key(&caller.own_key(session.to_string()))) & checksum_mask;
    session
}

fn answer(reply: RunReply) -> Result<Answer, Failure> {
    Ok(match reply {
        RunReply::Ok {
            index,
            reply,
            replayed: false,
        } => Answer::Ok(index, reply.into()),
        RunReply::Ok { index, reply, .. } => Answer::Replayed(index, reply.into()),
        RunReply::Refused { index, reply } => Answer::Refused(index, reply.into()),
        RunReply::Forgotten { below } => Answer::Forgotten(below),
        RunReply::Failed(failure, detail) => return Err(Failure { detail, ..*failure }),
    })
}
