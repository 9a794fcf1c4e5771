//! Errors from changing a link, and their remedies.

use coracle_client::{Code, Outcome, exact_code};
use coracle_driver::directory::tenant_of;

use super::gap::Gap;
use super::name::LinkName;
use super::risk::{Risk, messages};
use crate::api::ApiError;
use crate::server::couriers::error_at;
use crate::server::rpc::Failure;

/// The reason that a sender has not applied its route in time.
#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("{}", error_at("sender", .0))]
    Sender(Box<Failure>),
    /// The last error of the link's courier.
    #[error("{0}")]
    Courier(String),
    #[error("the time of the request is over")]
    Timeout,
}

impl From<Failure> for Obstacle {
    fn from(failure: Failure) -> Self {
        Self::Sender(Box::new(failure))
    }
}

/// An error from changing a link. Each message is appended to the link's name.
#[derive(Debug, thiserror::Error)]
pub(super) enum LinkError {
    #[error("does not exist")]
    Missing,
    #[error("leads to an fsm, so it takes no secret or retry period and is always in order")]
    NoHook,
    #[error("cannot be made: {fsm} has no methods")]
    NoMethods { fsm: String },
    #[error("cannot lead to {host}, which is not listed for the hooks of its tenant")]
    UnlistedHost { host: String },
    #[error(
        "cannot use plain HTTP: no address with port {port} is listed for the hooks of its tenant"
    )]
    PlainHttp { port: u16 },
    #[error("cannot shrink to {bytes} bytes: its backlog and answers take {used}")]
    TooSmall { bytes: u64, used: u64 },
    #[error(
        "cannot be made: {fsm} has {most} links in that direction, the most it may, with those that are held or have answers"
    )]
    TooMany { fsm: String, most: usize },
    #[error("has {} for another kind of receiver", messages(*.backlog))]
    OtherKind { backlog: u64 },
    #[error("stays held, and nothing is changed: {0}")]
    Inexact(Risk),
    #[error("is not created: {0}")]
    Gap(Gap),
    #[error(
        "came with a restored state, and a copy must not send its messages to the original's receiver unasked"
    )]
    NoReceiver,
    #[error("has a backlog of {}, so nothing is removed", messages(*.0))]
    Backlog(u64),
    #[error("has just got a message or was changed, so it is not removed")]
    InUse,
    #[error("is not removed, but may be closed: {0}")]
    MayBeClosed(String),
    #[error("is closed, but its removal is not recorded: {0}")]
    HalfRemoved(String),
    #[error("may have a backlog, so nothing is removed: {0}")]
    UnknownBacklog(String),
    #[error(
        "is recorded as you asked, but it is held: one end has changed meanwhile, or remembers other messages"
    )]
    HeldAgain,
    #[error("is recorded as you asked, and goes on by itself, but it is not open yet: {0}")]
    NotOpen(Obstacle),
    #[error("carries no more messages, but its queue is not removed yet: {0}")]
    NotClosed(Obstacle),
}

impl LinkError {
    /// Converts this error to an API error about the link `name`.
    pub(super) fn of(self, name: LinkName<'_>) -> ApiError {
        let error = ApiError::new(self.code(), format!("{} {self}", name.words()))
            .with_hint(self.hint(name));
        match self {
            Self::NoMethods { .. } => error.with_exact_code(exact_code::NO_METHODS),
            Self::HeldAgain
            | Self::MayBeClosed(_)
            | Self::NotOpen(_)
            | Self::NotClosed(_)
            | Self::HalfRemoved(_) => error.with_outcome(Outcome::Unknown),
            _ => error,
        }
    }

    fn code(&self) -> Code {
        match self {
            Self::Missing => Code::NotFound,
            Self::NoHook | Self::NoReceiver | Self::NoMethods { .. } => Code::BadRequest,
            Self::UnlistedHost { .. } | Self::PlainHttp { .. } => Code::Forbidden,
            Self::UnknownBacklog(_) => Code::Unavailable,
            Self::NotOpen(_) | Self::NotClosed(_) | Self::HalfRemoved(_) | Self::MayBeClosed(_) => {
                Code::OutcomeUnknown
            }
            Self::TooMany { .. }
            | Self::OtherKind { .. }
            | Self::Inexact(_)
            | Self::Gap(_)
            | Self::Backlog(_)
            | Self::InUse
            | Self::TooSmall { .. }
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
            Self::PlainHttp { port } => {
                format!("use https, or have the cluster's admin run `coracle tenant hooks {} --allow IP:{port}`", tenant_of(name.fsm))
            }
            Self::TooSmall { .. } => "wait until it has drained, or give a larger --queue-bytes".into(),
            Self::TooMany { fsm, .. } => format!("see `coracle fsm links {fsm}`, and unlink one or drop its answers"),
            Self::OtherKind { .. } => "link it to the kind that it had, or add --give-up to answer them `unknown`".into(),
            Self::Gap(_) => "reconcile the two fsms, then link with --resend, which discards nothing".into(),
            Self::Inexact(_) => "add --resend to send its backlog all the same, or --give-up to answer that `unknown`".into(),
            Self::UnknownBacklog(_) => {
                format!("try again when {0} has a leader; if it has lost its majority for good, `coracle fsm recover {0}` can keep its messages, and `coracle fsm unlink {name} --give-up` drops them", name.fsm)
            }
            Self::Backlog(_) | Self::InUse => {
                format!("wait until it is empty, or have it answered `unknown` with `coracle fsm unlink {name} --give-up`; a held link drains only after `coracle fsm link`")
            }
            Self::MayBeClosed(_) => format!("try again, or use `coracle fsm unlink {name} --give-up`"),
            Self::HeldAgain => format!("`coracle fsm link {name}` says what may be lost or doubled"),
            Self::NotClosed(_) => {
                format!("unlink it again if `coracle fsm links {0}` goes on showing it; if {0} has no majority, see `coracle health`", name.fsm)
            }
            Self::HalfRemoved(_) => format!("unlink it again if `coracle fsm links {}` goes on showing it", name.fsm),
        }
    }
}
