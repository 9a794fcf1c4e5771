//! Which failures are tried again, and what a client is told in the end.

use coracle_client::{Code, Outcome};

use crate::server::rpc::{Call, Failure, Why};

/// Whether a failed try may be followed by another: nothing happened, and waiting may help; or
/// nobody knows, and doing it twice is the same as doing it once.
pub(super) fn may_retry(call: &Call, failure: &Failure) -> bool {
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
pub(super) fn settle(failure: Failure, open: Option<Failure>) -> Failure {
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
pub(super) fn no_leader(last: Option<Failure>) -> Failure {
    match last {
        Some(failure) if failure.code() != Code::NotLeader => failure,
        _ => Why::NoLeader.into(),
    }
}

#[cfg(test)]
mod tests {
    use coracle_contract::FailureClass;
    use coracle_driver::directory::Refusal;
    use coracle_proto::GroupId;

    use super::*;
    use crate::server::rpc::request;
    use crate::server::rpc::wire::decode_result;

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
        let call = Call::ReadPoint(request::ReadPoint {
            group: GroupId(1),
            lease: false,
        });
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
