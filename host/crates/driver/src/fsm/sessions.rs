//! Tracks each client session's sequence number and unacknowledged outcomes. Commands outside a session are
//! deduplicated by their [`IdempotencyKeys`].
//!
//! A session starts implicitly with its first command. When the table is full, the least recently used session is
//! evicted. A late retry of its first command must not restart it, so each session carries the index at which it was
//! created. Suppose that a session last used at index 70 was evicted. An unknown session created at index 60 could be
//! that session, and is refused. One created at index 70 cannot be, because its commands come later.
//!
//! A *verdict* is the replicated result of a command: its outcome, or the reason why it did not run. A *run* is a
//! series of consecutive commands of one client session.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use coracle_proto::{Index, LogId};
use serde::{Deserialize, Serialize};

use super::keys::{IdempotencyKeys, Key};
use super::options::{MAX_SESSIONS, SESSION_BYTES, SESSION_OVERHEAD};
use super::pause::Pause;
use super::plugin_stats::PluginStats;
use super::verdict::Verdict;
use crate::Sequence;
use crate::operations::Mark;

/// The session table. It is limited in count and bytes, and never depends on time.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Sessions {
    pub(super) keys: IdempotencyKeys,
    /// The fsm's progress in its last two-phase operation, which deduplicates that operation's entries. Like the
    /// sessions, it is not replaced by a restore.
    pub(super) mark: Option<Mark>,
    /// The running plugin's statistics, which a restore also keeps.
    pub(super) stats: PluginStats,
    pub(super) pause: Pause,
    by_id: BTreeMap<Key, Session>,
    /// All sessions by their last use.
    by_use: BTreeSet<(Index, Key)>,
    /// The sessions that hold outcomes, by last use.
    with_outcomes: BTreeSet<(Index, Key)>,
    kept_bytes: usize,
    /// The index at which the most recently evicted session was last used.
    last_evicted_use: Index,
}

/// The state of one client session.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Session {
    used: Index,
    /// The number of the first command whose verdict is kept.
    kept_from: u64,
    /// The verdicts for retries, starting with the command `kept_from`.
    kept: VecDeque<Verdict>,
    /// Whether the session is strict and its last command did not succeed.
    stopped: bool,
}

/// A part of the table in a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Record {
    Ended(Index),
    Session {
        id: Key,
        used: Index,
        kept_from: u64,
        stopped: bool,
    },
    /// The next verdict of this session.
    Kept(Key, Verdict),
}

impl Session {
    /// Returns the next expected sequence number.
    fn next(&self) -> u64 {
        self.kept_from.saturating_add(self.kept.len() as u64)
    }

    /// Returns the verdict for a retry of command `number`, or `None` if the command should be executed.
    fn known(&self, number: u64) -> Option<Verdict> {
        let at = number.checked_sub(self.kept_from);
        if let Some(kept) = at.and_then(|at| self.kept.get(usize::try_from(at).ok()?)) {
            return Some(kept.clone());
        }
        // A strict client treats `Forgotten` as success, so exclude the unsuccessful command that stopped the session.
        let succeeded = self.next().saturating_sub(u64::from(self.stopped));
        let below = self.kept_from.min(succeeded);
        match number < below {
            true => Some(Verdict::Forgotten { below }),
            false => self.stopped.then_some(Verdict::SessionEnded),
        }
    }

    /// Forgets the verdicts below this number; returns their bytes.
    fn forget(&mut self, below: u64) -> usize {
        let count = below.min(self.next()).saturating_sub(self.kept_from);
        self.kept_from += count;
        self.kept
            .drain(..count as usize)
            .map(|outcome| size(&outcome))
            .sum()
    }
}

impl Sessions {
    /// Returns the table's memory use in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.keys.bytes() + self.kept_bytes + self.by_id.len() * 2 * SESSION_OVERHEAD
    }

    /// Yields the known verdict of each command of a run, or `None` for a command that should run.
    pub(super) fn known(&self, sequence: Sequence) -> impl Iterator<Item = Option<Verdict>> {
        let session = self.by_id.get(&sequence.session);
        let refusal = match session {
            None if sequence.since < self.last_evicted_use => Some(Verdict::SessionEnded),
            Some(session) if session.stopped => None,
            _ => (sequence.first > session.map_or(0, Session::next)).then_some(Verdict::OutOfOrder),
        };
        let numbers = (0..).map(move |at| sequence.first.saturating_add(at));
        numbers.map(move |number| refusal.clone().or_else(|| session?.known(number)))
    }

    /// Records the verdicts of a run in the entry at `position`.
    pub(super) fn advance(&mut self, sequence: Sequence, position: LogId, verdicts: &[Verdict]) {
        if !verdicts
            .first()
            .is_some_and(Verdict::consumed_sequence_number)
        {
            return;
        }
        let mut session = self.take(&sequence.session).unwrap_or_default();
        session.used = position.index;
        self.kept_bytes -= session.forget(sequence.acknowledged);
        let repeated = usize::try_from(session.next().saturating_sub(sequence.first));
        let answered = verdicts
            .iter()
            .take_while(|verdict| verdict.consumed_sequence_number());
        for verdict in answered.skip(repeated.unwrap_or(usize::MAX)) {
            self.kept_bytes += size(verdict);
            session.kept.push_back(verdict.repeated(position));
            session.stopped |= sequence.strict && !verdict.is_success();
        }
        self.put(sequence.session, session);
    }

    /// Evicts sessions and outcomes to meet the limits. A session that loses outcomes keeps its sequence number.
    pub(super) fn evict_over_limit(&mut self) {
        while self.by_id.len() > MAX_SESSIONS
            && let Some(&(used, id)) = self.by_use.first()
            && let Some(mut session) = self.take(&id)
        {
            self.kept_bytes -= session.forget(u64::MAX);
            self.last_evicted_use = used;
        }
        while self.kept_bytes > SESSION_BYTES
            && let Some(&(_, id)) = self.with_outcomes.first()
            && let Some(mut session) = self.take(&id)
        {
            while self.kept_bytes > SESSION_BYTES && !session.kept.is_empty() {
                self.kept_bytes -= session.forget(session.kept_from + 1);
            }
            self.put(id, session);
        }
    }

    /// Returns the sessions as snapshot records, without the keys. Yields nothing if there never was a session.
    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        let sessions = self.by_id.iter().flat_map(|(&id, session)| {
            let Session {
                used,
                kept_from,
                stopped,
                ..
            } = *session;
            let kept = session
                .kept
                .iter()
                .map(move |outcome| Record::Kept(id, outcome.clone()));
            std::iter::once(Record::Session {
                id,
                used,
                kept_from,
                stopped,
            })
            .chain(kept)
        });
        let last_evicted_use =
            (self.last_evicted_use > 0).then_some(Record::Ended(self.last_evicted_use));
        last_evicted_use.into_iter().chain(sessions)
    }

    /// Restores a snapshot record. The limits are enforced, because the snapshot may be an untrusted upload.
    pub(super) fn restore(&mut self, record: Record) {
        match record {
            Record::Ended(index) => self.last_evicted_use = index,
            Record::Session { id, .. } if self.by_id.contains_key(&id) => {}
            Record::Session {
                id,
                used,
                kept_from,
                stopped,
            } => {
                let kept = VecDeque::new();
                self.put(
                    id,
                    Session {
                        used,
                        kept_from,
                        kept,
                        stopped,
                    },
                );
            }
            Record::Kept(id, verdict) => {
                if let Some(session) = self
                    .by_id
                    .get_mut(&id)
                    .filter(|session| session.next() < u64::MAX)
                {
                    self.kept_bytes += size(&verdict);
                    session.kept.push_back(verdict);
                    self.with_outcomes.insert((session.used, id));
                }
            }
        }
        self.evict_over_limit();
    }

    fn take(&mut self, id: &Key) -> Option<Session> {
        let session = self.by_id.remove(id)?;
        self.by_use.remove(&(session.used, *id));
        self.with_outcomes.remove(&(session.used, *id));
        debug_assert!(
            self.with_outcomes.len() <= self.by_id.len(),
            "only existing sessions may hold outcomes"
        );
        Some(session)
    }

    fn put(&mut self, id: Key, mut session: Session) {
        if session.kept.capacity() > 4 * session.kept.len() {
            session.kept.shrink_to_fit();
        }
        self.by_use.insert((session.used, id));
        if !session.kept.is_empty() {
            self.with_outcomes.insert((session.used, id));
        }
        debug_assert!(
            !self.by_id.contains_key(&id),
            "a session must be taken out of the table before it is updated"
        );
        self.by_id.insert(id, session);
        debug_assert_eq!(
            self.by_use.len(),
            self.by_id.len(),
            "every session must appear once in the eviction order"
        );
    }
}

fn size(verdict: &Verdict) -> usize {
    SESSION_OVERHEAD + verdict.len()
}
