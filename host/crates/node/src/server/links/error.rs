//! Errors from changing a link, and their remedies.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. A *route* is a link's record in the cluster
//! directory (the replicated metadata). A *held* link is paused until an operator resumes it, because one side may have
//! reverted to an earlier state.

use coracle_client::{Code, Outcome, exact_code};
use coracle_driver::directory::tenant_of;

use super::gap::Gap;
use super::name::LinkName;
use super::risk::{ResumeRisk, messages};
use crate::api::ApiError;
use crate::server::relays::error_at;
use crate::server::rpc::Failure;

/// The reason that a sender has not applied its route in time.
#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("{}", error_at("sender", .0))]
    Sender(Box<Failure>),
    /// The last error of the link's outbox relay.
    #[error("{0}")]
    Relay(String),
    #[error("the request timed out")]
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
    #[error(
        "leads to an fsm, but the secret, retry period and ordering options apply only to webhooks"
    )]
    NoHook,
    #[error("cannot be created: {fsm} has no methods")]
    NoMethods { fsm: String },
    #[error("cannot lead to {host}, which is not listed as an allowed webhook host of its tenant")]
    UnlistedHost { host: String },
    #[error(
        "cannot use plain HTTP: no address with port {port} is listed as an allowed webhook host of its tenant"
    )]
    PlainHttp { port: u16 },
    #[error("cannot shrink to {bytes} bytes: its backlog and answers use {used} bytes")]
    TooSmall { bytes: u64, used: u64 },
    #[error(
        "cannot be created: {fsm} already has the maximum of {most} links in that direction, including links that \
         are held or have pending answers"
    )]
    TooMany { fsm: String, most: usize },
    #[error("has {} queued for another kind of receiver", messages(*.backlog))]
    OtherKind { backlog: u64 },
    #[error("stays held (paused), and nothing was changed: {0}")]
    Inexact(ResumeRisk),
    #[error("was not created: {0}")]
    Gap(Gap),
    #[error(
        "was restored from a snapshot and needs an explicit receiver, so that a copy of an fsm does not send to \
         the original's receiver by accident"
    )]
    NoReceiver,
    #[error("has a backlog of {}, so nothing was removed", messages(*.0))]
    Backlog(u64),
    #[error("was not removed, because a message was just queued or the link was changed")]
    InUse,
    #[error("was not removed, but may be closed: {0}")]
    MayBeClosed(String),
    #[error("is closed, but its removal was not recorded: {0}")]
    HalfRemoved(String),
    #[error("may have a backlog, so nothing was removed: {0}")]
    UnknownBacklog(String),
    #[error(
        "was recorded, but it is held (paused): one end has changed meanwhile, or the ends disagree about past \
         messages"
    )]
    HeldAgain,
    #[error("was recorded and will open automatically, but is not open yet: {0}")]
    NotOpen(Obstacle),
    #[error("no longer delivers messages, but its queue has not been removed yet: {0}")]
    NotClosed(Obstacle),
}

impl LinkError {
    /// Converts this error to an API error about the link `name`.
    pub(super) fn of(self, name: LinkName<'_>) -> ApiError {
        let error = ApiError::new(self.code(), format!("{} {self}", name.describe()))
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
            Self::NoReceiver => {
                "specify the receiving fsm with --to, or a webhook with --url".into()
            }
            Self::NoHook => "specify --url to create a webhook".into(),
            Self::NoMethods { .. } => "both ends need a plugin that declares methods".into(),
            Self::UnlistedHost { host } => {
                format!(
                    "a cluster admin can allow the host with `coracle tenant hooks {} --allow {host}`",
                    tenant_of(name.fsm)
                )
            }
            Self::PlainHttp { port } => {
                format!(
                    "use https, or have the cluster's admin run `coracle tenant hooks {} --allow IP:{port}`",
                    tenant_of(name.fsm)
                )
            }
            Self::TooSmall { .. } => {
                "wait until the queue has drained, or specify a larger --queue-bytes".into()
            }
            Self::TooMany { fsm, .. } => format!(
                "see `coracle fsm links {fsm}`, and remove a link or drop its \
                 answers"
            ),
            Self::OtherKind { .. } => {
                "keep the previous kind of receiver (fsm or webhook), or add --give-up to \
                 abandon the messages with the outcome `unknown`"
                    .into()
            }
            Self::Gap(_) => {
                "reconcile the two fsms, then link with --resend, which discards nothing".into()
            }
            Self::Inexact(_) => {
                "add --resend to send the backlog anyway, or --give-up to abandon it with the \
                 outcome `unknown`"
                    .into()
            }
            Self::UnknownBacklog(_) => {
                format!(
                    "retry when {0} has a leader; if it has permanently lost its majority, `coracle fsm \
                     recover {0}` can keep its messages, and `coracle fsm unlink {name} --give-up` drops them",
                    name.fsm
                )
            }
            Self::Backlog(_) | Self::InUse => {
                format!(
                    "wait until the queue is empty, or run `coracle fsm unlink {name} --give-up` to abandon \
                     its messages with the outcome `unknown`; a held link drains only after `coracle fsm link`"
                )
            }
            Self::MayBeClosed(_) => format!("retry, or use `coracle fsm unlink {name} --give-up`"),
            Self::HeldAgain => format!(
                "`coracle fsm link {name}` reports which messages may be lost or duplicated"
            ),
            Self::NotClosed(_) => {
                format!(
                    "repeat the unlink if `coracle fsm links {0}` still shows the link; if {0} has no \
                     majority, see `coracle health`",
                    name.fsm
                )
            }
            Self::HalfRemoved(_) => format!(
                "repeat the unlink if `coracle fsm links {}` still shows the link",
                name.fsm
            ),
        }
    }
}
