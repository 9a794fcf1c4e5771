//! Checks the documented guarantees of histories, probations and rollback options against the log and the known
//! behaviour of each plugin.

use coracle_driver::directory::{
    Author, History, HistoryStep, MAX_REVISIONS, ProbationEnd, Release, Revision, RevisionKind,
};
use coracle_driver::rollback::probations::{ProbationTask, ProbationTaskKind};
use coracle_driver::rollback::retention::RetentionTask;
use coracle_driver::rollback::trials::TrialResult;
use coracle_proto::Index;

use super::fsm::{ENTRY_BYTES, Entry, Plugin, STATE_BYTES, What};
use super::node::MIN_CALLS;
use super::{GROUP, KEPT_BYTES, KEPT_SECONDS, SECOND, World};
use crate::invariants::{Check, violated};

fn require(holds: bool, invariant: &'static str, otherwise: &str) -> Check {
    match holds {
        true => Ok(()),
        false => violated(invariant, otherwise),
    }
}

impl World {
    pub(super) fn history(&self) -> History {
        let history = self.directory.histories.get(GROUP);
        history.cloned().unwrap_or_default()
    }

    fn last_entry(&self, is: impl Fn(&Entry) -> bool) -> Option<&Entry> {
        self.log.starting_at(0).iter().rfind(|entry| is(entry))
    }

    /// Returns the entry of a revision in the history, which may name a lower index.
    fn entry_of(&self, index: Index) -> Option<&Entry> {
        self.log
            .starting_at(index)
            .iter()
            .find(|entry| entry.revision().is_some())
    }

    fn bytes_since(&self, index: Index) -> u64 {
        STATE_BYTES + (self.log.last().index - index) * ENTRY_BYTES
    }

    /// Checks a revision before it takes effect.
    pub(super) fn check_revision(&self, revision: &Revision) -> Check {
        let is_noted = self.history().pending.as_ref() == Some(revision);
        require(
            is_noted,
            "history",
            "a change happens that the directory does not expect",
        )?;
        let is_upgrade = |entry: &Entry| {
            entry.changes_plugin()
                && entry
                    .revision()
                    .is_some_and(|revision| revision.kind == RevisionKind::Upgrade)
        };
        let upgrade = self.last_entry(is_upgrade);
        let since = self
            .log
            .starting_at(upgrade.map_or(0, |entry| entry.index + 1));
        let goes_back = upgrade
            .and_then(Entry::revision)
            .map(|revision| revision.from)
            == Some(revision.to);
        match revision.kind {
            RevisionKind::Upgrade | RevisionKind::Restore => Ok(()),
            _ if !goes_back => violated(
                "rollback",
                "it leads to a plugin that did not run before the upgrade",
            ),
            RevisionKind::RollbackReplay => require(
                !since.iter().any(Entry::has_upload),
                "rollback",
                "a replay undoes a restore",
            ),
            RevisionKind::RollbackCode => {
                let is_first = !since.iter().any(Entry::changes_plugin);
                require(is_first, "rollback", "an upgrade is undone twice")?;
                let is_bad = !matches!(self.log.last().plugin, Plugin::Sound | Plugin::Flaky);
                let is_right = revision.by != Author::Probation || is_bad;
                require(is_right, "probation", "a good plugin is rolled back")
            }
        }
    }

    /// Checks how a pending change is resolved. A leader that has applied the change's index must report the true
    /// outcome.
    pub(super) fn check_settling(&mut self, node: usize, steps: &[HistoryStep]) -> Check {
        let Some(pending) = self.history().pending else {
            return Ok(());
        };
        let has_happened = self.entry_of(pending.index).is_some();
        let is_ended = matches!(steps, [HistoryStep::End(_)]);
        require(
            has_happened || !is_ended,
            "history",
            "it lists a change that has not happened",
        )?;
        if self.nodes[node].installed >= pending.index {
            self.was_settled_blindly = true;
            return Ok(());
        }
        require(
            is_ended || !has_happened,
            "history",
            "it drops a change that has happened",
        )?;
        let closes = steps
            .iter()
            .any(|step| matches!(step, HistoryStep::Release(..)));
        require(!closes, "ways back", "a refused request closes the replay")
    }

    pub(super) fn check_errand(&self, node: usize, errand: &ProbationTask) -> Check {
        let history = self.history();
        let (Some(upgrade), Some(terms), ProbationTaskKind::End(end)) =
            (history.upgrade(), history.probation(), &errand.duty)
        else {
            return Ok(());
        };
        // A verdict on an upgrade that was already replaced has no effect.
        let entry = self.entry_of(errand.upgrade).filter(|entry| {
            let later = self.log.starting_at(entry.index + 1);
            upgrade.index == errand.upgrade && !later.iter().any(Entry::changes_plugin)
        });
        let Some(entry) = entry else {
            return Ok(());
        };
        if *end != ProbationEnd::Passed {
            let is_stuck = entry.plugin == Plugin::OneWay;
            return require(is_stuck, "probation", "it gives up a way back that works");
        }
        let last_moment = upgrade.time + terms.duration_ms * (SECOND / 1000);
        require(
            self.now().time >= last_moment,
            "probation",
            "it passes before its time",
        )?;
        // A node counts from its snapshot.
        let installed = self.nodes[node].installed;
        let seen = self.log.starting_at(entry.index.max(installed) + 1).iter();
        let calls = seen.filter(|call| matches!(call.what, What::Call) && call.time < last_moment);
        let has_shown_itself = match entry.plugin {
            Plugin::Sound | Plugin::Flaky => false,
            Plugin::Traps | Plugin::OneWay => calls.count() as u64 >= MIN_CALLS,
            Plugin::KillsTimer => {
                let is_since = match self.upgraded(node) {
                    Some(time) => entry.due >= time,
                    None => entry.due > upgrade.time,
                };
                entry.due < last_moment && (installed < entry.index || is_since)
            }
        };
        require(!has_shown_itself, "probation", "a bad plugin passes")
    }

    pub(super) fn check_chore(&self, node: usize, chore: &RetentionTask) -> Check {
        let is_young = |index| {
            let revision = self.entry_of(index).and_then(Entry::revision);
            revision.is_some_and(|revision| self.now().time - revision.time < KEPT_SECONDS * SECOND)
        };
        match chore {
            RetentionTask::Note(_, HistoryStep::Expire(index)) => {
                let history = self.history();
                let is_kept = history.kept.is_some_and(|kept| kept.upgrade == *index);
                let is_needed = is_young(*index) || is_kept && history.probation().is_some();
                require(
                    !is_needed,
                    "ways back",
                    "they expire early, or during a probation",
                )
            }
            RetentionTask::Note(_, HistoryStep::Release(index, Release::TooLarge)) => {
                let is_large = self.bytes_since(*index) > KEPT_BYTES;
                require(is_large, "ways back", "a state is given up that fits")
            }
            RetentionTask::Remove(_, index) => {
                let last = self.last_entry(|entry| entry.revision().is_some());
                let is_last_upgrade = last.is_some_and(|entry| {
                    let kind = entry.revision().map(|revision| revision.kind);
                    entry.index == *index
                        && entry.changes_plugin()
                        && kind == Some(RevisionKind::Upgrade)
                });
                let is_promised = is_last_upgrade
                    && is_young(*index)
                    && self.bytes_since(*index) <= KEPT_BYTES
                    && self.nodes[node].floor < *index
                    && !self.was_settled_blindly;
                require(
                    !is_promised,
                    "ways back",
                    "a node removes the state that a replay needs",
                )
            }
            _ => Ok(()),
        }
    }

    pub(super) fn check_way(said: &TrialResult, truth: &TrialResult) -> Check {
        let is_true = said == truth || *said == TrialResult::Untried;
        require(
            is_true,
            "ways back",
            "the history says what was true of another state",
        )
    }

    /// Checks that every probation has ended and all retained data was released, once faults and requests have stopped.
    pub(super) fn check_rest(&self) -> Check {
        let history = self.history();
        let is_busy = self
            .nodes
            .iter()
            .any(|node| node.change.is_some() || !node.kept.is_empty());
        let rests = !is_busy && history.pending.is_none() && history.kept.is_none();
        require(
            rests,
            "liveness",
            "a change, a probation or a kept state stays",
        )
    }

    pub(super) fn check_history(&self) -> Check {
        let listed = self.history().revisions;
        let is_real = |listed: &Revision| {
            let real = self.entry_of(listed.index).and_then(Entry::revision);
            real.is_some_and(|actual| {
                (actual.kind, actual.from, actual.to) == (listed.kind, listed.from, listed.to)
            })
        };
        require(
            listed.iter().all(is_real),
            "history",
            "it lists a change that has not happened",
        )?;
        // Only a full history has forgotten anything. Its first revision may be a much older upgrade that is still
        // kept.
        let oldest = match listed.len() < MAX_REVISIONS {
            true => 0,
            false => listed[1].index,
        };
        let mut changes = self
            .log
            .starting_at(oldest)
            .iter()
            .filter(|entry| entry.changes_plugin());
        let is_listed = |entry: &Entry| {
            let mut entries = listed
                .iter()
                .filter_map(|revision| self.entry_of(revision.index));
            entries.any(|candidate| candidate.index == entry.index)
        };
        require(
            changes.all(is_listed),
            "history",
            "it lacks a change of the plugin",
        )
    }
}
