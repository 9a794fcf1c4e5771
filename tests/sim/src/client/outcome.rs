//! Converts responses into outcomes for the history checker.

use coracle_contract::Reply;
use coracle_driver::task::{NotApplied, Outcome as Replicated};
use coracle_history::{Action, Outcome};

/// Converts the outcome of a command. Returns `None` if it says nothing about a key.
pub(crate) fn of_outcome(action: &Action, outcome: &Replicated) -> Option<Outcome> {
    match outcome {
        Replicated::Ok(bytes) if action.only_reads() => {
            Outcome::of(action, false, unversioned(bytes))
        }
        Replicated::Ok(bytes) => Outcome::of(action, false, bytes),
        Replicated::Refused(bytes) => Outcome::of(action, true, bytes),
        _ => None,
    }
}

/// Converts the reply to a query.
pub(super) fn of_reply(action: &Action, reply: &Reply) -> Option<Outcome> {
    match reply {
        Reply::Ok(bytes) => Outcome::of(action, false, unversioned(bytes)),
        Reply::Refused(bytes) => Outcome::of(action, true, bytes),
    }
}

/// Returns the value of the key after an action, if the outcome reveals it.
pub(super) fn value_after(action: &Action, outcome: &Outcome) -> Option<String> {
    match (action, outcome) {
        (_, Outcome::Value(value)) | (Action::Put(value), Outcome::Done) => Some(value.clone()),
        (Action::Cas { new, .. }, Outcome::Done) => Some(new.clone()),
        _ => None,
    }
}

/// Returns whether a command was rejected without getting a log entry. A command that is rejected because the state
/// machine never started does have an entry.
pub(super) fn has_no_entry(why: &NotApplied) -> bool {
    matches!(
        why,
        NotApplied::NotLeader { .. }
            | NotApplied::Busy
            | NotApplied::Uncommitted
            | NotApplied::Transferring
            | NotApplied::NoGroup
            | NotApplied::DiskFull
            | NotApplied::Starved { .. }
            | NotApplied::Overwritten
    )
}

/// Strips the version prefix that an upgraded state machine adds to the result of `get`.
pub(crate) fn unversioned(answer: &[u8]) -> &[u8] {
    let colon = answer.iter().position(|byte| *byte == b':');
    colon.map_or(answer, |colon| &answer[colon + 1..])
}
