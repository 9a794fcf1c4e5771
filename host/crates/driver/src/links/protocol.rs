//! The requests from an outbox relay to the receiver's leader, and their replies.
//!
//! A *link* is a queue of messages from an fsm to another fsm or to a webhook (a *hook*). The *relay* runs on the
//! sender's leader and delivers its queued messages. A *host entry* is a log entry that carries no client commands,
//! such as a checkpoint or an upgrade.

use coracle_contract::{FailureClass, MessageAnswer, MessageOutcome};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::entry::{Accept, DeliveryHeader, LinkEntry, Sender};
use crate::payload::{Batch, Body, PayloadError};
use crate::task::{Answer, NotApplied, Outcome};

/// One entry for the receiver's log. New variants go to the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkRequest {
    Accept(Accept),
    Delivery {
        header: DeliveryHeader,
        commands: Vec<ByteBuf>,
    },
    Acknowledge {
        sender: Sender,
        generation: u64,
        below: u64,
    },
}

/// The receiver's reply to a link request. New variants go to the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkResponse {
    Accepted {
        is_exact: bool,
    },
    /// The answers to a possibly empty prefix of the messages. The rest must be resent.
    Answers(Vec<MessageAnswer>),
    /// The receiver holds the link, or remembers another generation or history.
    Rejected,
}

impl LinkRequest {
    /// Converts the link request to the host entry that the receiver's leader proposes.
    ///
    /// # Errors
    /// Fails if a delivery has no commands, or lacks exactly one digest per command.
    pub fn into_body(self) -> Result<Body, PayloadError> {
        Ok(match self {
            Self::Accept(accept) => Body::Link(LinkEntry::Accept(accept)),
            Self::Delivery { header, commands } => Body::Commands(Batch::of_messages(
                header,
                commands.iter().map(|command| &command[..]),
            )?),
            Self::Acknowledge {
                sender,
                generation,
                below,
            } => Body::Link(LinkEntry::Acknowledge {
                sender,
                generation,
                below,
            }),
        })
    }
}

impl LinkResponse {
    /// Converts the answer to a link request's proposal. Returns `None` if the proposal failed and may be retried.
    pub fn of(answer: &Answer) -> Option<Self> {
        Some(match answer {
            Answer::Run { answers, .. } => {
                Self::Answers(answers.iter().map_while(message_answer).collect())
            }
            Answer::Applied { outcome, .. } => match outcome {
                Outcome::Ok(flag) => Self::Accepted {
                    is_exact: flag == &[1],
                },
                Outcome::Done => Self::Answers(Vec::new()),
                _ => Self::Rejected,
            },
            Answer::NotApplied(NotApplied::SessionEnded) => Self::Rejected,
            Answer::NotApplied(NotApplied::OutOfOrder) => Self::Answers(Vec::new()),
            _ => return None,
        })
    }
}

fn message_answer(answer: &Answer) -> Option<MessageAnswer> {
    let Answer::Applied { outcome, .. } = answer else {
        return None;
    };
    let refused = |mark: &str, text: &[u8]| {
        MessageAnswer::because(MessageOutcome::Refused, [mark.as_bytes(), text].concat())
    };
    let failed = |reason: &str| MessageAnswer::because(MessageOutcome::Failed, reason);
    Some(match outcome {
        Outcome::Ok(result) => MessageAnswer::ok(result),
        Outcome::Refused(reason) => refused("", reason),
        Outcome::NotYet(topic) => refused("not yet: ", topic),
        Outcome::BadCall(reason) => refused("bad call: ", reason),
        Outcome::Failed(FailureClass::BadResult) => {
            failed("the receiver's method has a bad result, or sends on a link that it lacks")
        }
        Outcome::Failed(class) => failed(&format!("the receiver's method has failed: {class}")),
        Outcome::Skipped => failed("an operator has had its entry skipped"),
        // These outcomes can come only from a forged snapshot.
        Outcome::Done | Outcome::HostEntryFailed { .. } => {
            MessageAnswer::because(MessageOutcome::Unknown, "its outcome is lost")
        }
    })
}
