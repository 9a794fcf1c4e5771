//! Types that track whether a change was, or may have been, applied. They prevent a later failure from being reported
//! as *not applied*.
//!
//! A change is *in doubt* if it is unknown whether it was applied, as after a timeout.

use coracle_client::{Code, Outcome};

use super::reply::{CallReply, RunReply};
use super::{Call, Failure, FailureKind};

/// The reply to an applied change. The router wraps the reply to any request that is not a
/// [`Question`](super::request::Question).
#[derive(Debug)]
#[must_use]
pub(crate) struct Done<T>(T);

impl<T> Done<T> {
    pub(crate) fn new(reply: T) -> Self {
        Self(reply)
    }

    /// Unwraps the reply. Use this only if no fallible step follows.
    pub(crate) fn reply(self) -> T {
        self.0
    }

    /// Runs the steps that follow the change. Their failure leaves the outcome in doubt.
    pub(crate) async fn then<U, F>(self, rest: impl FnOnce(T) -> F) -> Result<U, Failure>
    where
        F: Future<Output = Result<U, Failure>>,
    {
        rest(self.0).await.map_err(Failure::in_doubt)
    }
}

/// Tracks the attempts of one call, so that a later result cannot hide an earlier unknown outcome.
#[derive(Debug)]
pub(crate) struct Attempts<'a> {
    call: &'a Call,
    /// The first failure with an unknown outcome.
    doubt: Option<Failure>,
}

impl<'a> Attempts<'a> {
    pub(crate) fn of(call: &'a Call) -> Self {
        Self { call, doubt: None }
    }

    /// Records a failed attempt before a retry.
    pub(crate) fn record_failure(&mut self, failure: &Failure) {
        if !self.call.is_read() && failure.outcome() == Outcome::Unknown {
            self.doubt.get_or_insert_with(|| failure.clone());
        }
    }

    /// Returns the final reply. After an unknown outcome, commands that a run omits or rejects without calling the
    /// guest are marked as in doubt.
    pub(crate) fn answered(self, mut reply: CallReply) -> CallReply {
        if let (Call::Run(run), CallReply::Run { each, withheld }, Some(_)) =
            (self.call, &mut reply, &self.doubt)
        {
            *withheld |= each.len() < run.bodies.len();
            for answer in each {
                if let RunReply::Failed(failure, _) = answer
                    && !is_remembered(failure)
                {
                    **failure = failure.clone().in_doubt();
                }
            }
        }
        reply
    }

    /// Returns the final failure. An earlier unknown outcome stays unknown unless the last failure holds for every
    /// attempt, as the log's verdict on a key or a command's size does. The directory has no idempotency keys, so it
    /// may reject a retry because the first attempt succeeded.
    pub(crate) fn failed(self, last: Failure) -> Failure {
        let Some(doubt) = self.doubt else {
            return last;
        };
        // A run's logged outcomes are in its answers, never in its failure.
        if matches!(self.call, Call::Run(_)) {
            return doubt;
        }
        let by_log = last.index.is_some() && is_remembered(&last);
        let spoken = by_log || matches!(last.code(), Code::KeyReused | Code::TooLarge);
        if last.outcome() != Outcome::NotApplied || spoken {
            return last;
        }
        let (first, last) = (Box::new(doubt.why), Box::new(last.why));
        let why = FailureKind::Again { first, last };
        Failure { why, ..doubt }
    }
}

/// Whether every attempt of the command would get this logged failure.
fn is_remembered(failure: &Failure) -> bool {
    let may_differ = matches!(
        failure.code(),
        Code::Suspended | Code::OutOfOrder | Code::SessionEnded | Code::Unavailable
    );
    !may_differ && !matches!(failure.why, FailureKind::Directory(_))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use coracle_contract::FailureClass;
    use coracle_driver::Sequence;
    use coracle_driver::directory::Refusal;
    use coracle_proto::GroupId;

    use super::*;
    use crate::server::rpc::request;

    fn in_doubt(call: &Call) -> Attempts<'_> {
        let mut attempts = Attempts::of(call);
        attempts.record_failure(&FailureKind::Stopped.into());
        attempts
    }

    fn change() -> Call {
        let command = Vec::new();
        request::Directory { command }.into()
    }

    fn logged(why: FailureKind) -> Failure {
        let index = Some(7);
        Failure {
            index,
            ..why.into()
        }
    }

    fn trapped() -> Failure {
        let class = FailureClass::Trap;
        logged(FailureKind::Failed { class })
    }

    #[test]
    fn a_try_that_did_nothing_does_not_vouch_for_one_of_which_nobody_knows() {
        let (call, cause) = (change(), "the fsm is retired".to_owned());
        let refused = logged(FailureKind::Directory(Refusal::Leaving { node: 2 }));
        let others = [
            FailureKind::NoLeader,
            FailureKind::Busy,
            FailureKind::Ended { cause },
        ]
        .map(Failure::from);
        for last in others.into_iter().chain([refused]) {
            assert_eq!(Attempts::of(&call).failed(last.clone()), last);
            let result = in_doubt(&call).failed(last.clone());
            assert_eq!(result.outcome(), Outcome::Unknown);
            let (first, last) = (Box::new(FailureKind::Stopped), Box::new(last.why));
            assert_eq!(result.why, FailureKind::Again { first, last });
        }
    }

    #[test]
    fn what_the_log_says_of_a_key_holds_for_every_try() {
        for last in [trapped(), FailureKind::KeyReused.into()] {
            assert_eq!(in_doubt(&change()).failed(last.clone()), last);
        }
    }

    #[test]
    fn a_part_of_the_answers_to_a_run_does_not_vouch_for_an_earlier_try() {
        let call = Call::Run(request::Run {
            group: GroupId(1),
            sequence: Sequence {
                session: [0; 16],
                since: 1,
                first: 0,
                acknowledged: 0,
                strict: false,
            },
            caller: None,
            bodies: vec![Bytes::new(); 3].into(),
        });
        let failed = [trapped(), logged(FailureKind::SessionEnded)];
        let each = failed
            .map(|failure| RunReply::Failed(Box::new(failure), None))
            .into();
        let withheld = false;
        let result = in_doubt(&call).answered(CallReply::Run { each, withheld });
        let CallReply::Run { each, withheld } = result else {
            panic!("{result:?}");
        };
        let outcomes = each.iter().map(|reply| match reply {
            RunReply::Failed(failure, _) => failure.outcome(),
            _ => Outcome::Applied,
        });
        let outcomes = Vec::from_iter(outcomes);
        assert_eq!(outcomes, [Outcome::NotApplied, Outcome::Unknown]);
        assert!(withheld);
    }

    #[tokio::test]
    async fn what_fails_behind_a_change_keeps_its_code_and_is_in_doubt() {
        let behind = |index| async move { Err::<(), _>(FailureKind::Behind { index }.into()) };
        let result = Done::new(7).then(behind).await.unwrap_err();
        assert_eq!(result.code(), Code::Unavailable);
        assert_eq!(result.outcome(), Outcome::Unknown);
    }
}
