//! Converts between the failures of requests and the replicated reasons for which operations abort.
//!
//! An *operation* is a restore or removal that must take effect atomically in several fsms, its *members*. The
//! cluster's replicated metadata records it, and it either commits or aborts, as in a two-phase commit.

use coracle_client::Code;
use coracle_contract::Explanation;
use coracle_driver::operations::{AbortReason, Obstacle};
use coracle_driver::task::Step;

use super::{Failure, FailureKind};

/// The maximum encoded size of a failure stored in the directory.
const MAX_DETAIL_BYTES: usize = 16 << 10;

/// The maximum length of a stored failure message.
const MAX_MESSAGE_CHARS: usize = 1024;

/// A failure and its explanation, which the failure's own encoding omits.
type Detail = (Failure, Option<Box<Explanation>>);

impl From<&Failure> for Obstacle {
    fn from(failure: &Failure) -> Self {
        let message: String = failure
            .to_string()
            .chars()
            .take(MAX_MESSAGE_CHARS)
            .collect();
        let candidates: [Detail; 3] = [
            (failure.clone(), failure.detail.clone()),
            (failure.clone(), None),
            (Failure::not_applied(failure.code(), &*message), None),
        ];
        let mut encoded = candidates
            .iter()
            .filter_map(|detail| postcard::to_allocvec(detail).ok());
        let detail = encoded
            .find(|bytes| bytes.len() <= MAX_DETAIL_BYTES)
            .unwrap_or_default();
        Self::Rejected { message, detail }
    }
}

impl From<&AbortReason> for Failure {
    fn from(reason: &AbortReason) -> Self {
        let code = match reason {
            AbortReason::Directory(refusal) => {
                return FailureKind::Directory(refusal.clone()).into();
            }
            AbortReason::Cancelled | AbortReason::Overridden { .. } => Code::Conflict,
            AbortReason::Expired { .. } => Code::Unavailable,
            AbortReason::Refused { obstacle, .. } => match obstacle {
                Obstacle::Rejected { detail, .. } => match postcard::from_bytes::<Detail>(detail) {
                    Ok((failure, detail)) => return Self { detail, ..failure },
                    Err(_) => Code::RestoreFailed,
                },
                Obstacle::NotFresh => {
                    return FailureKind::HostEntry {
                        step: Step::Begin,
                        class: None,
                        message: Vec::new(),
                    }
                    .into();
                }
                Obstacle::Backlog { .. }
                | Obstacle::LinkChanged { .. }
                | Obstacle::HasState
                | Obstacle::SchemaChange => Code::Conflict,
                Obstacle::NotRunning => Code::Unavailable,
                Obstacle::Skipped => Code::Skipped,
                Obstacle::BadState => Code::RestoreFailed,
            },
        };
        Self::not_applied(code, reason.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn through_the_directory(failure: &Failure) -> Failure {
        Failure::from(&AbortReason::Refused {
            fsm: "bank".into(),
            obstacle: failure.into(),
        })
    }

    #[test]
    fn the_client_gets_the_failure_of_the_leader_with_its_explanation() {
        let mut failure = Failure::not_applied(Code::InitFailed, "no");
        failure.detail = Some(Box::new("at line 3".into()));
        assert_eq!(through_the_directory(&failure), failure);
    }

    #[test]
    fn an_oversized_failure_is_shortened_and_keeps_its_code() {
        let failure = |chars| Failure::not_applied(Code::Quota, "\u{e4}".repeat(chars));
        assert_eq!(
            through_the_directory(&failure(MAX_DETAIL_BYTES)),
            failure(MAX_MESSAGE_CHARS)
        );
    }
}
