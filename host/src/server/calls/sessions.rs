//! Sessions: their names, and their runs on the way to the leader and back.

use std::sync::Arc;

use bytes::Bytes;
use coracle_client::wire::{Answer, Answers, Run};
use coracle_client::{Code, SessionId};
use coracle_driver::Sequence;
use coracle_driver::directory::{Quota, tenant_of};
use coracle_proto::GroupId;
use tokio::time::Instant;

use crate::api::Caller;
use crate::server::Calls;
use crate::server::calls::call::{Call, CallReply, RunReply};
use crate::server::calls::failure::{Failure, Why};
use crate::server::calls::service::hash_key;
use crate::server::storage::fill_random;

/// The first engine epoch in which logs have sessions.
const SESSION_EPOCH: u32 = 3;

/// A tenant's quota for one second makes at least so many batches. With larger ones it would
/// get far into debt and then wait for long.
const BATCHES_PER_QUOTA: u64 = 4;

/// Commands in a batch of a tenant with a quota of fuel, which is known only afterwards.
const METERED_BATCH: u64 = 16;

impl Calls {
    pub(super) async fn name_session(
        self: &Arc<Self>,
        caller: &Caller,
        fsm: &str,
        deadline: Instant,
    ) -> Result<Option<SessionId>, Failure> {
        let group = self.group_of(fsm, deadline).await?.0;
        let since = match self.at_leader(Call::OpenSession { group }, deadline).await {
            Ok(CallReply::At { index }) => index,
            Err(failure) if failure.code() != Code::BadRequest => return Err(failure),
            // A leader of an older release cannot read the call.
            _ => return Ok(None),
        };
        let mut nonce = [0; 16];
        fill_random(&mut nonce)
            .map_err(|error| Failure::not_applied(Code::Internal, error.to_string()))?;
        Ok(Some(sealed(
            caller,
            SessionId {
                group,
                since,
                nonce: u128::from_le_bytes(nonce),
            },
        )))
    }

    /// The index since which a new session exists, if the fsm can have one; this node must lead.
    pub(super) async fn open_here(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        self.check_leads(group)?;
        self.check_serving(group)?;
        let has_started = || self.known.asks_caller(group);
        self.known
            .until(deadline, has_started)
            .await
            .ok_or(Why::NotHosted)?;
        Ok(
            match self
                .known
                .worker(group)
                .filter(|_| self.has_sessions(group))
            {
                Some(status) => CallReply::At {
                    index: status.applied,
                },
                None => CallReply::Done,
            },
        )
    }

    /// Whether every replica of the group can read an entry with a run.
    pub(super) fn has_sessions(&self, group: GroupId) -> bool {
        let epoch = self
            .known
            .worker(group)
            .and_then(|it| Some(it.spec.as_ref()?.epoch));
        epoch.is_some_and(|epoch| epoch >= SESSION_EPOCH)
    }

    pub(super) async fn run(
        self: &Arc<Self>,
        caller: &Caller,
        fsm: &str,
        run: Run,
        deadline: Instant,
    ) -> Result<Answers, Failure> {
        let group = self.group_of(fsm, deadline).await?;
        if sealed(caller, run.session) != run.session {
            let words = "no such session was given to this principal: check its name, and use the token that has begun it";
            return Err(Failure::not_applied(Code::BadRequest, words));
        }
        if group.0 != run.session.group {
            return Err(Why::SessionEnded.into());
        }
        let call = Call::Run {
            group: group.0,
            sequence: Sequence {
                session: hash_key(&caller.own_key(run.session.to_string())),
                since: run.session.since,
                first: run.first,
                acknowledged: run.acknowledged,
                strict: run.strict,
            },
            caller: self.name_for(group, Some(caller.access.principal.clone())),
            bodies: self.at_once(fsm, run.bodies)?,
        };
        let CallReply::Run { each, withheld } = self.propose(group, call, deadline).await? else {
            return Err(Why::Nonsense.into());
        };
        Ok(Answers {
            node: self.known.leader(group).map(|leader| leader.0),
            term: self.known.term(group),
            staleness: None,
            withheld,
            each: each.into_iter().map(|it| answer(caller, fsm, it)).collect(),
        })
    }

    /// The first commands or queries of a batch, which are served now.
    pub(super) fn at_once(&self, fsm: &str, bodies: Arc<[Bytes]>) -> Result<Arc<[Bytes]>, Failure> {
        let directory = self.known.directory();
        let quota = |quota| directory.tenants.get(tenant_of(fsm))?.get(&quota);
        let most =
            quota(Quota::CommandsPerSecond).map_or(u64::MAX, |it| (it / BATCHES_PER_QUOTA).max(1));
        let most = quota(Quota::FuelPerSecond).map_or(most, |_| most.min(METERED_BATCH));
        let limit = self.settings.get().limits.command_bytes;
        let sizes = || bodies.iter().map(|body| body.len() as u64);
        match sizes()
            .take_while(|size| *size <= limit)
            .zip(0..most)
            .count()
        {
            0 => Err(Why::TooLarge {
                bytes: sizes().next().unwrap_or(0),
                limit,
            }
            .into()),
            count if count == bodies.len() => Ok(bodies),
            count => Ok(bodies[..count].into()),
        }
    }
}

/// With a checksum in the last bits. A name that is mistyped, or is another principal's, would be a new session, in which
/// everything is applied again. Whoever forges it harms only himself.
fn sealed(caller: &Caller, mut session: SessionId) -> SessionId {
    let last_bits = u128::from(u32::MAX);
    session.nonce &= !last_bits;
    session.nonce |=
        u128::from_le_bytes(hash_key(&caller.own_key(session.to_string()))) & last_bits;
    session
}

fn answer(caller: &Caller, fsm: &str, reply: RunReply) -> Answer {
    match reply {
        RunReply::Ok {
            index,
            reply,
            replayed: false,
        } => Answer::Ok(index, reply.into()),
        RunReply::Ok { index, reply, .. } => Answer::Replayed(index, reply.into()),
        RunReply::Refused { index, reply } => Answer::Refused(index, reply.into()),
        RunReply::Forgotten { below } => Answer::Forgotten(below),
        RunReply::Failed(failure, detail) => {
            let error = Failure { detail, ..*failure }.of(fsm);
            Answer::Failed(caller.may_see(fsm, error).into_problem())
        }
    }
}
