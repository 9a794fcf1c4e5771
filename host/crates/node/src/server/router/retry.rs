//! The router's retry policy and timeout errors.

use coracle_client::{Code, Outcome};

use crate::server::rpc::{Call, Failure, FailureKind};

/// Whether to retry: the failure is transient and nothing was applied, or the outcome is unknown and the call is
/// idempotent.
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
        Outcome::Unknown => call.is_idempotent() && !failure.is_final(),
    }
}

/// Returns the error for a request that timed out without being applied.
pub(super) fn no_leader(last: Option<Failure>) -> Failure {
    match last {
        Some(failure) if failure.code() != Code::NotLeader => failure,
        _ => FailureKind::NoLeader.into(),
    }
}

#[cfg(test)]
mod tests {
    use coracle_proto::GroupId;

    use super::*;
    use crate::server::rpc::request;
    use crate::server::rpc::wire::decode_result;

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
        for why in [FailureKind::NotLeader, FailureKind::NoLeader] {
            let failure = received(postcard::to_allocvec(&why).unwrap(), why.code());

            assert_eq!((&failure.why, failure.leader), (&why, Some(2)));
            assert!(may_retry(&call, &failure));
            let error = crate::api::ApiError::from(failure);
            assert_eq!(error.problem().code, why.code());
            assert_eq!(error.problem().detail, why.to_string());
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
        let call = FailureKind::CannotStage {
            node: 0,
            why: Box::new(FailureKind::Busy),
        };
        let variant = postcard::to_allocvec(&call).unwrap()[0];
        let nested: Vec<u8> = [variant, 0].repeat(4 << 20);

        assert!(received(nested, Code::Conflict).to_string().len() < 1000);
    }
}
