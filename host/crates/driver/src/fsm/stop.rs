//! Separates guest failures from faults that stop this replica (docs/internals/design.md, "Three kinds of failure").
//!
//! A *host entry* is a log entry that carries no client commands, such as a checkpoint or an upgrade. A *guest* is a
//! running instance of a plugin.

use std::io;

use coracle_contract::migration::MigrationError;
use coracle_contract::rows::StoreError;
use coracle_contract::{Digest, Explanation, FailureClass, Fault, printable};
use coracle_proto::Index;

use super::options::MAX_MESSAGE_BYTES;
use crate::task::{Outcome, Step};
use crate::{LogError, SnapshotError};

/// An error from a guest's `init`, `restore`, `snapshot` or command call.
#[derive(Debug)]
pub(super) enum StepError {
    /// The guest has failed, which is the same on every replica.
    Guest(GuestFailure),
    /// This node cannot continue.
    Stop(StopReason),
}

/// A failed call to the guest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct GuestFailure {
    pub(super) step: Step,
    /// The kind of failure, or `None` if the guest returned its own error.
    pub(super) class: Option<FailureClass>,
    /// The guest's own error.
    pub(super) message: Vec<u8>,
    /// Human-readable diagnostics.
    pub(super) detail: Explanation,
}

/// The reason why this replica cannot continue.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum StopReason {
    /// The replica must wait for this plugin.
    #[error("plugin {0} is missing")]
    PluginMissing(Digest),
    /// Entries or a snapshot file are missing or corrupt, so another snapshot is needed.
    #[error("{0}")]
    Gone(String),
    /// The replica must wait for this upload or a newer snapshot.
    #[error("{1}")]
    ImageMissing(Digest, String),
    /// The replica must wait for disk space.
    #[error("{0}")]
    NoRoom(String),
    /// The host lacked resources for the machine. The instance is dropped, and rebuilt once they are available.
    #[error("{0}")]
    Starved(String),
    /// This build does not support the machine's epoch or contract, so the node needs an upgrade.
    #[error("{0}")]
    Unsupported(String),
    /// A permanent fault that halts the replica.
    #[error("{0}")]
    Host(String),
    /// The log is corrupt, which stops the whole node.
    #[error("{0}")]
    Log(String),
}

impl GuestFailure {
    /// Returns the failure for a snapshot that exceeds the fsm's limit.
    pub(super) fn overflow(step: Step) -> Self {
        Self::bad_result(step, "the snapshot is larger than its limit")
    }

    /// Returns the failure for data that the host cannot accept.
    pub(super) fn bad_result(step: Step, detail: &str) -> Self {
        Self {
            step,
            class: Some(FailureClass::BadResult),
            message: Vec::new(),
            detail: detail.into(),
        }
    }

    /// The replicated form of the failure, for a host entry.
    pub(super) fn outcome(&self) -> Outcome {
        Outcome::HostEntryFailed {
            step: self.step,
            class: self.class,
            message: self.message.clone(),
        }
    }

    /// Returns the diagnostics for waiters, or `None` for a refusal, which carries its own message.
    pub(super) fn explanation(&self) -> Option<&Explanation> {
        self.class.map(|_| &self.detail)
    }
}

impl StepError {
    pub(super) fn of(step: Step, fault: Fault) -> Self {
        match fault {
            Fault::Refused(mut message) => {
                message.truncate(MAX_MESSAGE_BYTES);
                Self::Guest(GuestFailure {
                    step,
                    class: None,
                    detail: (&*printable(&String::from_utf8_lossy(&message))).into(),
                    message,
                })
            }
            Fault::Failed { class, detail } => Self::Guest(GuestFailure {
                step,
                class: Some(class),
                message: Vec::new(),
                detail,
            }),
            Fault::Unsupported(reason) => Self::Stop(StopReason::Unsupported(reason)),
            Fault::NoRoom(reason) => Self::Stop(StopReason::Starved(reason)),
            Fault::Host(reason) => Self::Stop(StopReason::Host(format!("{step}: {reason}"))),
        }
    }

    /// Converts the error of a replayed call. The call succeeded before, so a guest failure is now a host fault.
    pub(super) fn unexpected(self, at: Index) -> StopReason {
        match self {
            Self::Stop(stop) => stop,
            Self::Guest(failure) => StopReason::Host(format!(
                "rebuild at index {at} differs: {} failed: {} {:?}",
                failure.step, failure.detail, failure.class
            )),
        }
    }
}

impl From<StopReason> for StepError {
    fn from(stop: StopReason) -> Self {
        Self::Stop(stop)
    }
}

impl From<GuestFailure> for StepError {
    fn from(failure: GuestFailure) -> Self {
        Self::Guest(failure)
    }
}

impl From<MigrationError> for StepError {
    /// The reason is replicated even for a trap, because it names the row.
    fn from(error: MigrationError) -> Self {
        let message = error.to_string().into_bytes();
        match Self::of(Step::Restore, error.into()) {
            Self::Guest(failure) => Self::Guest(GuestFailure { message, ..failure }),
            stop => stop,
        }
    }
}

impl From<SnapshotError> for StepError {
    fn from(error: SnapshotError) -> Self {
        Self::Stop(error.into())
    }
}

impl From<StoreError> for StopReason {
    fn from(error: StoreError) -> Self {
        match error.is_lack() {
            true => Self::NoRoom(error.to_string()),
            false => Self::Host(error.to_string()),
        }
    }
}

impl From<LogError> for StopReason {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Compacted { .. } => Self::Gone(error.to_string()),
            error => Self::Log(error.to_string()),
        }
    }
}

impl From<SnapshotError> for StopReason {
    fn from(error: SnapshotError) -> Self {
        match &error {
            SnapshotError::Missing { .. } | SnapshotError::Damaged { .. } => {
                Self::Gone(error.to_string())
            }
            SnapshotError::Io { source, .. } if is_full(source) => Self::NoRoom(error.to_string()),
            SnapshotError::Io { .. } => Self::Host(error.to_string()),
        }
    }
}

fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded)
}
