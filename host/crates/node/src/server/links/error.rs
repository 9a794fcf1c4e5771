//! Why a link is not changed as asked, and what to do about it.

use coracle_client::{Code, Outcome, exact_code};
use coracle_driver::directory::tenant_of;

use super::name::LinkName;
use super::risk::{Risk, messages};
use crate::api::ApiError;

/// Each sentence follows the name of its link.
#[derive(Debug, thiserror::Error)]
pub(super) enum LinkError {
    #[error("does not exist")]
    Missing,
    #[error("leads to an fsm, so it takes no secret and is always in order")]
    NoHook,
    #[error("cannot be made: {fsm} has no methods")]
    NoMethods { fsm: String },
    #[error("cannot lead to {host}, which is not listed for the hooks of its tenant")]
    UnlistedHost { host: String },
    #[error(
        "cannot be made: {fsm} has {most} links in that direction, the most it may, with those that are held or have answers"
    )]
    TooMany { fsm: String, most: usize },
    #[error("has {} for another kind of receiver", messages(*.backlog))]
    OtherKind { backlog: u64 },
    #[error("stays held, and nothing is changed: {0}")]
    Inexact(Risk),
    #[error(
        "came with a restored state, and a copy must not send its messages to the original's receiver unasked"
    )]
    NoReceiver,
    #[error("has a backlog of {}, so nothing is removed", messages(*.0))]
    Backlog(u64),
    #[error("may have a backlog, so nothing is removed: {0}")]
    UnknownBacklog(String),
    #[error(
        "is recorded as you asked, but it is held: one end has changed meanwhile, or remembers other messages"
    )]
    HeldAgain,
    #[error("is recorded as you asked, and goes on by itself, but it is not open yet: {0}")]
    NotOpen(String),
    #[error("carries no more messages, but its queue is not removed yet: {0}")]
    NotClosed(String),
}

impl LinkError {
    /// The error for whoever has asked about this link.
    pub(super) fn of(self, name: LinkName<'_>) -> ApiError {
        let error = ApiError::new(self.code(), format!("{} {self}", name.words()))
            .with_hint(self.hint(name));
        match self {
            Self::NoMethods { .. } => error.with_exact_code(exact_code::NO_METHODS),
            Self::HeldAgain | Self::NotOpen(_) | Self::NotClosed(_) => {
                error.with_outcome(Outcome::Unknown)
            }
            _ => error,
        }
    }

    fn code(&self) -> Code {
        match self {
            Self::Missing => Code::NotFound,
            Self::NoHook | Self::NoReceiver | Self::NoMethods { .. } => Code::BadRequest,
            Self::UnlistedHost { .. } => Code::Forbidden,
            Self::UnknownBacklog(_) => Code::Unavailable,
            Self::NotOpen(_) | Self::NotClosed(_) => Code::OutcomeUnknown,
            Self::TooMany { .. }
            | Self::OtherKind { .. }
            | Self::Inexact(_)
            | Self::Backlog(_)
            | Self::HeldAgain => Code::Conflict,
        }
    }

    fn hint(&self, name: LinkName<'_>) -> String {
        match self {
            Self::Missing | Self::NotOpen(_) => format!("see `coracle fsm links {}`", name.fsm),
            Self::NoReceiver => "name the receiver with --to, or the hook with --url".into(),
            Self::NoHook => "a hook needs --url".into(),
            Self::NoMethods { .. } => "both ends need a plugin that declares methods".into(),
            Self::UnlistedHost { host } => {
                format!("the cluster's admin lists it with `coracle tenant hooks {} --allow {host}`", tenant_of(name.fsm))
            }
            Self::TooMany { fsm, .. } => format!("see `coracle fsm links {fsm}`, and unlink one or drop its answers"),
            Self::OtherKind { .. } => "link it to the kind that it had, or add --give-up to answer them `unknown`".into(),
            Self::Inexact(_) => "add --resend to send its backlog all the same, or --give-up to answer that `unknown`".into(),
            Self::Backlog(_) | Self::UnknownBacklog(_) => {
                format!("wait until it is empty, or have it answered `unknown` with `coracle fsm unlink {name} --give-up`")
            }
            Self::HeldAgain => format!("`coracle fsm link {name}` says what may be lost or doubled"),
            Self::NotClosed(_) => format!("unlink it again if `coracle fsm links {}` goes on showing it", name.fsm),
        }
    }
}
