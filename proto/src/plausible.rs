//! Range checks for the numbers in incoming messages.

use crate::{AppendOutcome, Entry, LogId, Message, SnapshotMeta, Term};

/// The exclusive upper bound for terms, indexes and rounds. Reaching it takes 290,000 years at a million per second.
/// The sum of two smaller values cannot overflow.
const LIMIT: u64 = 1 << 63;

/// Returns whether all terms, indexes and rounds in the message are in range.
pub(crate) fn is_plausible(term: Term, message: &Message) -> bool {
    term < LIMIT && fields_in_range(message)
}

fn fields_in_range(message: &Message) -> bool {
    match message {
        Message::Vote { last, .. } => id(*last),
        Message::Append {
            prev,
            entries,
            commit,
        } => id(*prev) && number(*commit) && entries.iter().map(Entry::id).all(id),
        Message::AppendReply(AppendOutcome::Matched { index }) => number(*index),
        Message::AppendReply(AppendOutcome::Rejected { rejected, hint }) => {
            number(*rejected) && id(*hint)
        }
        Message::Heartbeat { commit, round, .. } => number(*commit) && number(*round),
        Message::Snapshot {
            meta: SnapshotMeta { last, .. },
        } => id(*last),
        Message::Quiesce { last, commit } => id(*last) && number(*commit),
        Message::HeartbeatReply { round, .. } => number(*round),
        Message::ReadIndexReply { index, .. } => index.is_none_or(number),
        // Request ids start at a random value and are only compared for equality.
        Message::ReadIndex { .. } => true,
        Message::VoteReply { .. } | Message::TimeoutNow | Message::Wake => true,
    }
}

fn id(id: LogId) -> bool {
    number(id.term) && number(id.index)
}

fn number(number: u64) -> bool {
    number < LIMIT
}
