//! The results of a round trip.
//!
//! A *round trip* saves a state, restores it in a new instance, saves it again and compares the results.

use coracle_contract::{Explanation, FailureClass, HitLimit};

use super::super::stop::{GuestFailure, StepError, StopReason};
use crate::task::Step;

/// The refusal of a plugin that leaves `snapshot` out, from the sandbox or from the Rust SDK.
const NO_SNAPSHOT: &[u8] = b"the plugin has no `snapshot`";

/// Why a state is not verified.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RoundTripError {
    /// The state cannot be saved or restored. A log entry would fail in the same way.
    #[error("{0}")]
    Failed(FailedCall),
    /// The state changes when the plugin that saved it restores it.
    #[error("the restored state does not match the saved state: `{path}` differs after a restore")]
    Differs {
        /// The path of the first difference.
        path: String,
    },
    /// The check was inconclusive.
    #[error("{0}")]
    Unverified(Unverified),
}

/// A call of a guest that has refused or failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{step}` {}: {}", describe_failure(*.class), .detail.lines.first().map_or("", String::as_str))]
pub struct FailedCall {
    /// The call that failed.
    pub step: Step,
    /// The kind of failure, or `None` if the guest refused.
    pub class: Option<FailureClass>,
    /// The guest's own error.
    pub message: Vec<u8>,
    /// Diagnostics for the plugin's author.
    pub detail: Explanation,
}

/// The reason for an inconclusive check. It does not block an export or upgrade.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unverified {
    /// A logical fsm has no forks.
    #[error("the fsm has no images")]
    NoImages,
    /// The file has no portable snapshot.
    #[error("the snapshot has only an image")]
    OnlyImage,
    /// The fsm does not run here at the moment.
    #[error("the fsm is not currently running on this node")]
    NotRunning,
    /// List items were reordered. Only the plugin knows whether that matters.
    #[error("the state is restored, but the items of a list are in a different order")]
    Reordered,
    /// The bytes differ, and cannot be interpreted because the state is not JSON.
    #[error("the state is restored, but saving it again produces different bytes")]
    OtherBytes,
    /// The new plugin treats a field like an unknown one.
    #[error("the state is restored, but `{path}` is silently ignored")]
    Ignored {
        /// The path of the field.
        path: String,
    },
    /// The instance that has restored the state cannot write it.
    #[error("the state is restored, but then {0}")]
    NotWrittenAgain(FailedCall),
    /// The old plugin cannot save its state, but the upgrade works by replaying the log.
    #[error("the old plugin cannot save its state, so the new plugin replays the commands")]
    Repeated,
    /// This node ran out of memory or time, or had another local fault.
    #[error("{0}")]
    Host(String),
}

impl RoundTripError {
    /// Returns true if this objection blocks an export or upgrade that is not forced.
    pub fn refuses(&self) -> bool {
        !matches!(self, Self::Unverified(_))
    }

    /// Returns the limit that a call exceeded, if any.
    pub fn limit(&self) -> Option<&HitLimit> {
        match self {
            Self::Failed(call) | Self::Unverified(Unverified::NotWrittenAgain(call)) => {
                call.detail.limit.as_ref()
            }
            _ => None,
        }
    }

    /// Returns true if the plugin does not implement `snapshot`.
    pub fn lacks_snapshot(&self) -> bool {
        matches!(self, Self::Failed(call) if call.message == NO_SNAPSHOT)
    }
}

impl From<Unverified> for RoundTripError {
    fn from(unverified: Unverified) -> Self {
        Self::Unverified(unverified)
    }
}

impl From<StepError> for RoundTripError {
    fn from(error: StepError) -> Self {
        match error {
            StepError::Guest(GuestFailure {
                step,
                class,
                message,
                detail,
            }) => Self::Failed(FailedCall {
                step,
                class,
                message,
                detail,
            }),
            StepError::Stop(stop) => stop.into(),
        }
    }
}

impl From<StopReason> for RoundTripError {
    fn from(stop: StopReason) -> Self {
        Unverified::Host(stop.to_string()).into()
    }
}

fn describe_failure(class: Option<FailureClass>) -> String {
    class.map_or_else(|| "refuses".to_owned(), |class| format!("fails ({class})"))
}
