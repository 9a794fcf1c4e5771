//! Keeps an fsm's history consistent with its log, although the two are not written atomically.
//!
//! A *revision* is an upgrade, restore or rollback in an fsm's history.

use coracle_proto::{Index, Term};

use super::replica::Replica;
use crate::directory::{History, HistoryStep, Release, Revision, RevisionKind};
use crate::payload::Attachment;

/// The result of proposing a revision's entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProposalOutcome {
    Succeeded(Index),
    /// The entry is not in the log, or has failed there.
    Refused,
    Unknown,
}

/// An upgrade, restore or rollback that the leader is proposing.
#[derive(Debug, Clone)]
pub struct PendingRevision {
    revision: Revision,
    term: Option<Term>,
}

impl PendingRevision {
    /// Begins a revision in the group's `term`. The returned step must be recorded before the entry is proposed.
    pub fn begin(revision: Revision, term: Option<Term>) -> (Self, HistoryStep) {
        let step = HistoryStep::Begin(revision.clone());
        (Self { revision, term }, step)
    }

    /// Returns false in a later term, because an intervening leader may have abandoned the revision.
    pub fn may_propose(&self, term: Option<Term>) -> bool {
        self.term == term
    }

    /// Returns the step that records the result. Without one, the revision stays pending until it is
    /// [resolved](settle).
    pub fn end(self, outcome: ProposalOutcome, time: u64) -> Option<HistoryStep> {
        match outcome {
            ProposalOutcome::Succeeded(index) => Some(HistoryStep::End(Revision {
                index,
                time,
                ..self.revision
            })),
            ProposalOutcome::Refused => Some(HistoryStep::Abandon(self.revision.index)),
            ProposalOutcome::Unknown => None,
        }
    }
}

/// Returns the steps, in order, that resolve a revision that was left pending.
///
/// The replica must lead, have applied all committed entries, and have no change in progress. The revision has then
/// either happened or never will. `marks` lists the entries known to have succeeded, in ascending order, with their
/// attachments.
pub fn settle(
    history: &History,
    replica: &Replica,
    marks: &[(Index, Attachment)],
) -> Vec<HistoryStep> {
    let Some(pending) = history.pending.clone() else {
        return Vec::new();
    };
    let has_upload = matches!(
        pending.kind,
        RevisionKind::Restore | RevisionKind::RollbackReplay
    );
    let mut later = marks.iter().filter(|(index, _)| *index >= pending.index);
    let marked = later.find(|(_, named)| match named {
        Attachment::Plugin(plugin) => !has_upload && *plugin == pending.to,
        Attachment::Image(_) => has_upload,
    });
    let changes_plugin = pending.from != pending.to;
    let has_changed = changes_plugin && replica.plugin == pending.to;
    if let Some(index) = (marked.map(|mark| mark.0)).or(has_changed.then_some(pending.index)) {
        return vec![HistoryStep::End(Revision { index, ..pending })];
    }
    // A snapshot of an earlier release does not tell the outcome, and a replay must never undo a restore.
    let may_have_happened = has_upload && !changes_plugin && replica.replaced >= pending.index;
    let kept = history.kept.filter(|_| may_have_happened);
    let release = kept.map(|kept| HistoryStep::Release(kept.upgrade, Release::Restored));
    let abandon = HistoryStep::Abandon(pending.index);
    release.into_iter().chain([abandon]).collect()
}

/// The former name of `PendingRevision`.
#[deprecated(note = "renamed to `PendingRevision`")]
pub use PendingRevision as Revising;
/// The former name of `ProposalOutcome`.
#[deprecated(note = "renamed to `ProposalOutcome`")]
pub use ProposalOutcome as Fate;
