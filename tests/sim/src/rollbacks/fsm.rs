//! Models the fsm: its committed log, and the replica state that results from the log.

use coracle_contract::Digest;
use coracle_driver::directory::{Revision, RevisionKind};
use coracle_driver::rollback::Replica;
use coracle_proto::Index;

use super::SECOND;

/// The period of the fsm's one timer.
const PERIOD: u64 = 7 * SECOND;

/// The sizes that the state and each entry contribute to the retained bytes.
pub(super) const STATE_BYTES: u64 = 100;
pub(super) const ENTRY_BYTES: u64 = 10;

/// A version of the plugin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Plugin {
    Sound,
    /// Every 25th call fails, which any probation here allows.
    Flaky,
    /// Every call fails.
    Traps,
    /// Every call fails, and no other plugin can read the state.
    OneWay,
    /// Only its timer fails.
    KillsTimer,
}

impl Plugin {
    pub(super) const ALL: [Self; 5] = [
        Self::Sound,
        Self::Flaky,
        Self::Traps,
        Self::OneWay,
        Self::KillsTimer,
    ];

    pub(super) fn digest(self) -> Digest {
        Digest([self as u8; 32])
    }

    pub(super) fn of(digest: Digest) -> Self {
        Self::ALL[usize::from(digest.0[0])]
    }
}

#[derive(Debug, Clone)]
pub(super) enum What {
    /// An entry without effect, such as a revision that has failed.
    Noop,
    Call,
    Timer,
    Revision(Box<Revision>),
}

/// A log entry, with the state of the fsm after it.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) index: Index,
    pub(super) time: u64,
    pub(super) what: What,
    pub(super) plugin: Plugin,
    pub(super) due: u64,
    is_dormant: bool,
    /// The calls since the first entry. The next two fields count from there too.
    calls: u64,
    failed: u64,
    traps: u64,
}

impl Entry {
    pub(super) fn revision(&self) -> Option<&Revision> {
        match &self.what {
            What::Revision(revision) => Some(revision),
            _ => None,
        }
    }

    pub(super) fn changes_plugin(&self) -> bool {
        self.revision()
            .is_some_and(|revision| revision.from != revision.to)
    }

    pub(super) fn has_upload(&self) -> bool {
        let kind = self.revision().map(|revision| revision.kind);
        matches!(
            kind,
            Some(RevisionKind::Restore | RevisionKind::RollbackReplay)
        )
    }
}

/// The committed log. Entry 0 represents the initial state.
#[derive(Debug)]
pub(super) struct Log(Vec<Entry>);

impl Log {
    pub(super) fn new() -> Self {
        Self(vec![Entry {
            index: 0,
            time: 0,
            what: What::Noop,
            plugin: Plugin::Sound,
            due: PERIOD,
            is_dormant: false,
            calls: 0,
            failed: 0,
            traps: 0,
        }])
    }

    pub(super) fn at(&self, index: Index) -> &Entry {
        &self.0[index as usize]
    }

    pub(super) fn last(&self) -> &Entry {
        &self.0[self.0.len() - 1]
    }

    /// Returns the entries after `after`, up to and including `through`.
    pub(super) fn between(&self, after: Index, through: Index) -> &[Entry] {
        &self.0[after.min(through) as usize + 1..=through as usize]
    }

    pub(super) fn starting_at(&self, first: Index) -> &[Entry] {
        self.0.get(first as usize..).unwrap_or_default()
    }

    pub(super) fn append(&mut self, time: u64, what: What) {
        let mut entry = self.last().clone();
        match (&what, entry.plugin) {
            (What::Noop, _) => {}
            (What::Call, plugin) => {
                entry.calls += 1;
                entry.failed += u64::from(match plugin {
                    Plugin::Traps | Plugin::OneWay => true,
                    Plugin::Flaky => entry.calls % 25 == 1,
                    Plugin::Sound | Plugin::KillsTimer => false,
                });
            }
            (What::Timer, _) if entry.is_dormant || time < entry.due => return,
            (What::Timer, Plugin::KillsTimer) => {
                (entry.is_dormant, entry.traps) = (true, entry.traps + 1)
            }
            (What::Timer, _) => entry.due = time + PERIOD,
            (What::Revision(it), _) => {
                (entry.plugin, entry.is_dormant) = (Plugin::of(it.to), false)
            }
        }
        (entry.index, entry.time, entry.what) = (entry.index + 1, time, what);
        self.0.push(entry);
    }

    /// Returns a replica that started from a snapshot at `installed` and has applied the log through `applied`.
    pub(super) fn replica(&self, installed: Index, applied: Index, leads: bool) -> Replica {
        let seen = self.between(installed, applied);
        let last_of = |is: fn(&Entry) -> bool| {
            seen.iter()
                .rfind(|entry| is(entry))
                .map(|entry| entry.index)
        };
        let began = last_of(Entry::changes_plugin);
        let (first, last) = (self.at(began.unwrap_or(installed)), self.at(applied));
        let traps = last.traps - first.traps;
        let is_unexplained = began.is_none() && (first.is_dormant || traps > 0);
        Replica {
            leads,
            applied,
            plugin: last.plugin.digest(),
            calls: last.calls - first.calls,
            failed: last.failed - first.failed,
            made_dormant: began.map_or(0, |_| traps),
            dormant_due: if is_unexplained { last.due } else { 0 },
            replaced: last_of(Entry::has_upload).unwrap_or(installed),
            next_timer: (!last.is_dormant).then_some(last.due),
            upgraded: None,
            pause: Default::default(),
        }
    }
}
