//! Brings a call to the leader of its group: here, or by one hop to another node.

use std::sync::Arc;
use std::time::Duration;

use coracle_client::{Code, Outcome};
use coracle_driver::directory::DirectoryCommand;
use coracle_proto::{GroupId, NodeId};
use coracle_transport::BoxFuture;
use tokio::time::{Instant, timeout_at};

use crate::server::Calls;
use crate::server::calls::call::{Call, CallReply};
use crate::server::calls::execute::directory_refusal;
use crate::server::calls::failure::{Failure, Why};

/// Between two tries while no leader is known or none can be reached.
const RETRY_PAUSE: Duration = Duration::from_millis(30);

/// An attempt that is begun with less time than this would more likely end in doubt than in an
/// answer.
const SHORTEST_ATTEMPT: Duration = Duration::from_millis(250);

/// Without any leader for so long, a client is told, however long it would wait: the nodes need
/// their operator more than patience.
const LEADERLESS_PATIENCE: Duration = Duration::from_secs(15);

impl Calls {
    /// Runs a call at the leader of its group, trying again for as long as it has certainly not
    /// happened and there is time.
    pub(crate) async fn at_leader(
        self: &Arc<Self>,
        call: Call,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        self.go_on(call, None, deadline).await
    }

    /// The same for commands. Nearly all come to the leader and succeed at once, and those need no more than that.
    pub(super) async fn propose(
        self: &Arc<Self>,
        group: GroupId,
        call: Call,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let mut first = None;
        if self.known.leader(group) == Some(self.node) {
            match self.propose_here(call.clone(), deadline).await {
                Ok(reply) => return Ok(reply),
                Err(failure) => first = Some(failure),
            }
        }
        Box::pin(self.go_on(call, first, deadline)).await
    }

    /// `first`: how an attempt has failed that was made already.
    async fn go_on(
        self: &Arc<Self>,
        call: Call,
        mut first: Option<Failure>,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let mut last = None;
        let mut open = None;
        let patience = Instant::now() + LEADERLESS_PATIENCE;
        loop {
            let attempt = match first.take() {
                Some(failure) => Ok(Err(failure)),
                None => timeout_at(deadline, self.attempt(&call, deadline)).await,
            };
            let failure = match attempt {
                Ok(Ok(reply)) => return Ok(reply),
                Ok(Err(failure)) if may_retry(&call, &failure) => failure,
                // What the log says of a run is in its answers, never in its failure.
                Ok(Err(failure)) if matches!(call, Call::Run { .. }) => {
                    return Err(open.unwrap_or(failure));
                }
                Ok(Err(failure)) => return Err(settle(failure, open)),
                Err(_) if call.is_read() => return Err(no_leader(last)),
                Err(_) => return Err(Why::TooLong.into()),
            };
            if !call.is_read() && failure.outcome() == Outcome::Unknown {
                open.get_or_insert(failure.clone());
            }
            if Instant::now() + RETRY_PAUSE + SHORTEST_ATTEMPT >= deadline.min(patience) {
                return Err(settle(no_leader(Some(failure)), open));
            }
            last = Some(failure);
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn attempt(
        self: &Arc<Self>,
        call: &Call,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let failure = match self.execute(call.clone(), deadline).await {
            Err(failure) if failure.code() == Code::NotLeader && failure.leader().is_some() => {
                failure
            }
            Err(failure) => return self.ask_member(call, failure, deadline).await,
            result => return result,
        };
        match failure.leader() {
            Some(leader) if leader != self.node => {
                self.metrics.api.forwarded.inc();
                self.ask_leader(leader, call, deadline).await
            }
            _ => Err(failure),
        }
    }

    /// An fsm that does not run on this node is served by those on which it does: one of them is
    /// asked, or the leader that it names.
    async fn ask_member(
        &self,
        call: &Call,
        failure: Failure,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let elsewhere = call.group().filter(|group| {
            matches!(failure.code(), Code::Unavailable | Code::NotLeader)
                && failure.outcome() == Outcome::NotApplied
                && self.known.worker(*group).is_none()
        });
        let Some(member) = elsewhere.and_then(|group| self.member_of(group)) else {
            return Err(failure);
        };
        match self.peers.ask(member, call, deadline).await {
            Err(failure) if failure.code() == Code::NotLeader => match failure.leader() {
                Some(leader) if leader != member && leader != self.node => {
                    self.peers.ask(leader, call, deadline).await
                }
                _ => Err(failure),
            },
            result => result,
        }
    }

    /// A node that runs the fsm of this group and can be reached.
    fn member_of(&self, group: GroupId) -> Option<NodeId> {
        let state = self.known.directory();
        let (_, fsm) = state.fsm_of(group)?;
        let members = fsm.members.as_ref();
        let voters = members.map(|members| members.voters.iter().map(|id| id.node).collect());
        let voters: Vec<NodeId> = voters.unwrap_or_else(|| fsm.nodes.clone());
        let mut others = voters.into_iter().filter(|node| *node != self.node);
        others.find(|node| self.peers.reaches(*node))
    }

    /// Asks the leader. A dead one is noticed by its silence, which takes seconds; what may be
    /// asked twice does not wait for that once another leads.
    async fn ask_leader(
        &self,
        leader: NodeId,
        call: &Call,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let asked = self.peers.ask(leader, call, deadline);
        match call.group().filter(|_| call.is_idempotent()) {
            None => asked.await,
            Some(group) => {
                let another = || self.known.leader(group).filter(|next| *next != leader);
                tokio::select! {
                    result = asked => result,
                    Some(next) = self.known.until(deadline, another) => {
                        let (asked, leads) = (leader.0, next.0);
                        Err(Why::Succeeded { asked, leads }.into())
                    }
                }
            }
        }
    }

    /// Has the leader of group 0 change the directory.
    pub(crate) async fn directory(
        self: &Arc<Self>,
        command: &DirectoryCommand,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let call = Call::Directory {
            command: command.encode(),
        };
        let result = self.at_leader(call, deadline).await;
        result.map_err(directory_refusal)
    }

    /// The same, and waits until this node's copy of the directory says so.
    pub(crate) fn record(
        self: &Arc<Self>,
        command: DirectoryCommand,
        deadline: Instant,
    ) -> BoxFuture<Result<(), Failure>> {
        let calls = Arc::clone(self);
        // Boxed, because a call may need it.
        Box::pin(async move {
            match calls.directory(&command, deadline).await? {
                CallReply::Applied { index, .. } => {
                    let system = GroupId::SYSTEM;
                    calls.wait_applied(system, index, deadline).await
                }
                _ => Err(Why::Nonsense.into()),
            }
        })
    }
}

/// Whether a failed try may be followed by another: nothing happened, and waiting may help; or
/// nobody knows, and doing it twice is the same as doing it once.
fn may_retry(call: &Call, failure: &Failure) -> bool {
    match failure.outcome() {
        Outcome::Applied => false,
        Outcome::NotApplied => {
            matches!(
                failure.code(),
                Code::NotLeader | Code::Unavailable | Code::Transferring
            ) && failure.index.is_none()
                && !failure.is_final()
        }
        Outcome::Unknown => call.is_idempotent(),
    }
}

/// What a client is told at the end. That the last try did nothing says nothing of an earlier one
/// of which nobody knows, unless it is the log that has spoken: what it says of a key, or of a
/// command's size, holds for every try. The directory knows no keys: it may refuse the second try
/// because the first one succeeded.
fn settle(failure: Failure, open: Option<Failure>) -> Failure {
    let by_log = failure.index.is_some() && !matches!(failure.why, Why::Directory(_));
    let spoken = by_log || matches!(failure.code(), Code::KeyReused | Code::TooLarge);
    match open {
        Some(open) if failure.outcome() == Outcome::NotApplied && !spoken => Failure {
            why: Why::Again {
                first: Box::new(open.why),
                last: Box::new(failure.why),
            },
            ..open
        },
        _ => failure,
    }
}

/// What a client is told when time ran out and nothing was done.
fn no_leader(last: Option<Failure>) -> Failure {
    match last {
        Some(failure) if failure.code() != Code::NotLeader => failure,
        _ => Why::NoLeader.into(),
    }
}

#[cfg(test)]
mod tests {
    use coracle_contract::FailureClass;
    use coracle_driver::directory::Refusal;

    use super::*;
    use crate::server::calls::call::decode_result;

    #[test]
    fn a_try_that_did_nothing_does_not_vouch_for_one_of_which_nobody_knows() {
        let open = Some(Failure::from(Why::Stopped));
        let retired = Why::Ended {
            cause: "the fsm is retired".into(),
        };
        for last in [Why::NoLeader, Why::Busy, retired] {
            let last = Failure::from(last);
            assert_eq!(settle(last.clone(), None), last);
            let told = settle(last.clone(), open.clone());
            assert_eq!(told.outcome(), Outcome::Unknown);
            let (first, last) = (Box::new(Why::Stopped), Box::new(last.why));
            assert_eq!(told.why, Why::Again { first, last });
        }
    }

    /// A failure as another build would send it, in which every sentence reads differently.
    #[derive(serde::Serialize)]
    struct Reworded {
        why: Vec<u8>,
        code: Code,
        words: String,
        leader: Option<u64>,
        index: Option<u64>,
        replayed: bool,
    }

    fn received(why: Vec<u8>, code: Code) -> Failure {
        let answer: Result<(), Reworded> = Err(Reworded {
            why,
            code,
            words: "somebody else is in charge here".into(),
            leader: Some(2),
            index: None,
            replayed: false,
        });
        decode_result(&postcard::to_extend(&answer, vec![1]).unwrap()).unwrap_err()
    }

    #[test]
    fn another_wording_changes_neither_the_code_nor_what_is_tried_again() {
        let call = Call::ReadPoint {
            group: 1,
            lease: false,
        };
        for why in [Why::NotLeader, Why::NoLeader] {
            let failure = received(postcard::to_allocvec(&why).unwrap(), why.code());

            assert_eq!((&failure.why, failure.leader), (&why, Some(2)));
            assert!(may_retry(&call, &failure));
            let told = crate::api::ApiError::from(failure);
            assert_eq!(told.problem().code, why.code());
            assert_eq!(told.problem().detail, why.to_string());
        }
    }

    #[test]
    fn a_reason_that_only_a_newer_build_knows_keeps_its_code_and_its_sentence() {
        let failure = received(vec![0xff, 0x7f, 1, 2], Code::Conflict);

        assert_eq!(failure.code(), Code::Conflict);
        assert_eq!(failure.to_string(), "somebody else is in charge here");
    }

    #[test]
    fn reasons_within_reasons_without_end_are_no_danger() {
        let call = Why::CannotStage {
            node: 0,
            why: Box::new(Why::Busy),
        };
        let variant = postcard::to_allocvec(&call).unwrap()[0];
        let nested: Vec<u8> = [variant, 0].repeat(4 << 20);

        assert!(received(nested, Code::Conflict).to_string().len() < 1000);
    }

    #[test]
    fn a_refusal_of_the_directory_does_not_vouch_for_an_earlier_try() {
        let refused = Failure {
            index: Some(7),
            ..Why::Directory(Refusal::Leaving { node: 2 }).into()
        };
        let told = settle(refused, Some(Why::Stopped.into()));
        assert_eq!(told.outcome(), Outcome::Unknown);
    }

    #[test]
    fn what_the_log_says_of_a_key_holds_for_every_try() {
        let open = Some(Failure::from(Why::Stopped));
        let trapped = Failure {
            index: Some(7),
            ..Why::Failed {
                class: FailureClass::Trap,
            }
            .into()
        };
        for last in [trapped, Why::KeyReused.into()] {
            assert_eq!(settle(last.clone(), open.clone()), last);
        }
    }
}
