//! Keeps the history of an fsm true to its log, although the two are written one after the other.

use coracle_proto::{Index, Term};

use super::replica::Replica;
use crate::directory::{History, HistoryStep, Release, Revision, RevisionKind};
use crate::payload::Attachment;

/// What has become of the entry of a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    Succeeded(Index),
    /// The entry is not in the log, or has failed there.
    Refused,
    Unknown,
}

/// An upgrade, a restore or a rollback on its way into the log, at the leader.
#[derive(Debug, Clone)]
pub struct Revising {
    revision: Revision,
    term: Option<Term>,
}

impl Revising {
    /// Begins a revision in this term of the fsm's group. The step has to be noted before the entry is proposed.
    pub fn begin(revision: Revision, term: Option<Term>) -> (Self, HistoryStep) {
        let step = HistoryStep::Begin(revision.clone());
        (Self { revision, term }, step)
    }

    /// Returns false in a later term, since a leader in between may have settled the revision as one that never happens.
    pub fn may_propose(&self, term: Option<Term>) -> bool {
        self.term == term
    }

    /// What is to be noted. Without that, the revision stays pending until it is [settled](settle).
    pub fn end(self, fate: Fate, time: u64) -> Option<HistoryStep> {
        match fate {
            Fate::Succeeded(index) => Some(HistoryStep::End(Revision {
                index,
                time,
                ..self.revision
            })),
            Fate::Refused => Some(HistoryStep::Abandon(self.revision.index)),
            Fate::Unknown => None,
        }
    }
}

/// What to note, in this order, of a revision that was left pending. It has happened by now or never will, provided that the
/// replica leads, has applied all that is committed, and makes no change itself.
///
/// `marks`: the entries that this node knows to have succeeded, ascending, with what each names.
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
    if let Some(index) = (marked.map(|it| it.0)).or(has_changed.then_some(pending.index)) {
        return vec![HistoryStep::End(Revision { index, ..pending })];
    }
    // A snapshot of an earlier release does not tell the outcome, and a replay must never undo a restore.
    let may_have_happened = has_upload && !changes_plugin && replica.replaced >= pending.index;
    let kept = history.kept.filter(|_| may_have_happened);
    let release = kept.map(|it| HistoryStep::Release(it.upgrade, Release::Restored));
    let abandon = HistoryStep::Abandon(pending.index);
    release.into_iter().chain([abandon]).collect()
}
