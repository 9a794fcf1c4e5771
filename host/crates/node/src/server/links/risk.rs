//! Estimates the messages that resuming a held link may lose or duplicate.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. A *held* link is paused until an operator
//! resumes it, because one side may have reverted to an earlier state. A message is *settled* once its sender has
//! recorded the delivery result.

use std::fmt;

use crate::server::relays::ends::{ReceivingEnd, SendingEnd};

/// The difference, in messages, between a sender and a receiver whose states disagree.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ResumeRisk {
    /// The receiver is a hook, or does not know the link.
    Unknown { backlog: u64 },
    Counted {
        /// Queued messages that the receiver has applied but can no longer deduplicate.
        doubled: u64,
        /// Messages that the sender has settled but that the receiver's state lacks.
        lost: u64,
        /// The minimum and maximum number of applied messages unknown to the sender, which may have reused their
        /// numbers.
        forgotten: (u64, u64),
    },
    /// The sequence numbers are consistent, but the ends remember different messages.
    OtherHistory { settled: u64, applied: u64 },
}

impl ResumeRisk {
    pub(super) fn of(queue: &SendingEnd, end: Option<&ReceivingEnd>) -> Self {
        let Some(end) = end else {
            return Self::Unknown {
                backlog: queue.backlog,
            };
        };
        let (settled, applied) = (queue.sent.saturating_sub(queue.backlog), end.applied);
        let ahead = applied.saturating_sub(settled);
        if [end.acknowledged, settled, applied, queue.sent].is_sorted() {
            return Self::OtherHistory { settled, applied };
        }
        Self::Counted {
            // Unacknowledged messages are not duplicated, because the receiver returns their stored outcomes.
            doubled: if settled < end.acknowledged {
                ahead.min(queue.backlog)
            } else {
                0
            },
            lost: settled.saturating_sub(applied),
            forgotten: (applied.saturating_sub(queue.sent), ahead),
        }
    }
}

impl fmt::Display for ResumeRisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Unknown { backlog } => {
                write!(
                    f,
                    "{} may be duplicated, and the receiver cannot report which messages it has applied",
                    messages(backlog)
                )
            }
            Self::Counted {
                doubled,
                lost,
                forgotten: (minimum, maximum),
            } => {
                write!(
                    f,
                    "{} may be duplicated, the receiver has lost {lost}, and it has applied {minimum}",
                    messages(doubled)
                )?;
                if maximum > minimum {
                    write!(f, " to {maximum}")?;
                }
                f.write_str(" that the sender has no record of")
            }
            Self::OtherHistory { settled, applied } => write!(
                f,
                "the two ends disagree about past messages, so the receiver may have lost up to {settled}, and \
                 may have applied up to {applied} that the sender has no record of"
            ),
        }
    }
}

/// A number of messages in words.
pub(super) fn messages(count: u64) -> String {
    format!("{count} message{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::relays::ends::tests::ends;

    /// The sender has sent 10 and settled 7.
    fn risk(acknowledged: u64, applied: u64) -> ResumeRisk {
        let mut ends = ends();
        let end = ReceivingEnd {
            acknowledged,
            applied,
            ..ends.incoming.remove(0)
        };
        ResumeRisk::of(&ends.outgoing["savings"], Some(&end))
    }

    fn counted(doubled: u64, lost: u64, forgotten: (u64, u64)) -> ResumeRisk {
        ResumeRisk::Counted {
            doubled,
            lost,
            forgotten,
        }
    }

    #[test]
    fn a_receiver_that_went_back_has_lost_messages() {
        assert_eq!(risk(2, 3), counted(0, 4, (0, 0)));
    }

    #[test]
    fn a_sender_that_went_back_doubles_only_what_the_receiver_cannot_recognise() {
        assert_eq!(risk(15, 15), counted(3, 0, (5, 8)));
        assert_eq!(risk(8, 9), counted(2, 0, (0, 2)));
        assert_eq!(risk(7, 15), counted(0, 0, (5, 8)));
    }

    #[test]
    fn numbers_that_fit_do_not_read_as_if_nothing_were_at_stake() {
        assert_eq!(
            risk(7, 7),
            ResumeRisk::OtherHistory {
                settled: 7,
                applied: 7
            }
        );
    }
}
