//! Why a schema change fails.
//!
//! A value that is *part of the semantics* affects replicated results, so it must be the same on all nodes and in all
//! releases.

use std::fmt::Display;

use crate::catalog::key;
use crate::rows::{RowsError, StoreError};
use crate::{Explanation, FailureClass, Fault, HitLimit, Limits, printable};

/// The number of characters to which a reason is truncated. Part of the semantics.
const MAX_REASON_CHARS: usize = 3000;

/// Why a schema change has not happened.
#[derive(Debug, thiserror::Error)]
pub enum MigrationError {
    /// The plugin cannot take over the rows. This is the same on every replica.
    #[error("{}", .0.reason)]
    Failed(Box<Failure>),
    /// A local fault, which does not decide the outcome of the change.
    #[error(transparent)]
    Host(Fault),
}

/// A deterministic failure. The reason can contain a tenant's data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub reason: String,
    /// Set if the guest has trapped or a limit was reached.
    pub class: Option<FailureClass>,
    /// Further details, such as a stack trace. They may differ between nodes, and are never replicated.
    pub detail: Explanation,
}

impl MigrationError {
    fn failed(reason: impl Display, class: Option<FailureClass>, detail: Explanation) -> Self {
        let reason = shortened(&reason.to_string());
        Self::Failed(Box::new(Failure {
            reason,
            class,
            detail,
        }))
    }

    pub(super) fn refusal(reason: impl Display) -> Self {
        Self::failed(reason, None, Explanation::default())
    }

    pub(super) fn out_of_fuel(limits: &Limits) -> Self {
        let limit = Some(HitLimit::new(limits, "state_fuel_per_mib", None));
        let reason = "converting the tables needs more fuel: raise `state_fuel_per_mib`";
        Self::failed(
            reason,
            Some(FailureClass::Fuel),
            Explanation {
                lines: Vec::new(),
                limit,
            },
        )
    }

    /// The tables would exceed `store_bytes` after the change.
    pub fn out_of_space(limits: &Limits) -> Self {
        let limit = Some(HitLimit::new(limits, "store_bytes", None));
        let reason = format!(
            "the new tables and indexes need more than {} bytes: delete rows, or raise `store_bytes`",
            limits.store_bytes
        );
        Self::failed(
            reason,
            Some(FailureClass::Memory),
            Explanation {
                lines: Vec::new(),
                limit,
            },
        )
    }

    /// Names the row at which the failure occurred.
    pub(super) fn at_row(self, table: &str, key: &[u8]) -> Self {
        match self {
            Self::Failed(failure) => {
                let reason = format!(
                    "{table}[{}] cannot be converted: {}",
                    key::display(key),
                    failure.reason
                );
                Self::failed(reason, failure.class, failure.detail)
            }
            host => host,
        }
    }
}

pub(super) fn shortened(reason: &str) -> String {
    printable(reason).chars().take(MAX_REASON_CHARS).collect()
}

impl From<Fault> for MigrationError {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Refused(reason) => Self::refusal(String::from_utf8_lossy(&reason)),
            Fault::Failed { class, detail } => {
                Self::failed(format!("the plugin failed ({class})"), Some(class), detail)
            }
            fault => Self::Host(fault),
        }
    }
}

impl From<StoreError> for MigrationError {
    fn from(error: StoreError) -> Self {
        Self::Host(Fault::from(&error))
    }
}

impl From<RowsError> for MigrationError {
    fn from(error: RowsError) -> Self {
        match error {
            RowsError::Store(error) => error.into(),
            error => Self::refusal(error),
        }
    }
}

impl From<MigrationError> for Fault {
    fn from(error: MigrationError) -> Self {
        let Failure {
            reason,
            class,
            mut detail,
        } = match error {
            MigrationError::Failed(failure) => *failure,
            MigrationError::Host(fault) => return fault,
        };
        let Some(class) = class else {
            return Self::Refused(reason.into_bytes());
        };
        detail.lines.insert(0, reason);
        Self::Failed { class, detail }
    }
}
