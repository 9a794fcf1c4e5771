//! The session table: how far each client's sequence of commands has got, and the outcomes that the client has not
//! acknowledged. Commands outside of a session are remembered by their [`Keys`].
//!
//! A session begins with its first command, without an entry of its own. When the table is full, the session that was
//! unused for longest ends. A late repetition of its first command must not begin it again, so each session says since
//! which index it exists. Say that a session last used at index 70 has been ended. An unknown session that exists since
//! index 60 may be that one, and is refused. One that exists since index 70 cannot be: its commands come later.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use coracle_proto::{Index, LogId};
use serde::{Deserialize, Serialize};

use super::keys::{Key, Keys};
use super::options::{MAX_SESSIONS, SESSION_BYTES, SESSION_OVERHEAD};
use super::plugin_stats::PluginStats;
use super::verdict::Verdict;
use crate::Sequence;
use crate::operations::Mark;

/// The table. It is bounded in sessions and bytes, and never depends on time.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Sessions {
    pub(super) keys: Keys,
    /// Deduplicates the entries of operations. Like a session, it belongs to the log, and no upload brings it along.
    pub(super) mark: Option<Mark>,
    /// These counts belong to the log too.
    pub(super) stats: PluginStats,
    by_id: BTreeMap<Key, Session>,
    /// All sessions by their last use.
    by_use: BTreeSet<(Index, Key)>,
    /// Those that keep outcomes.
    keeping: BTreeSet<(Index, Key)>,
    kept_bytes: usize,
    /// The last use of the session that was last ended for want of room.
    ended: Index,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Session {
    used: Index,
    /// The number of the first command whose verdict is kept.
    kept_from: u64,
    /// What a repetition gets, for each command from there on.
    kept: VecDeque<Verdict>,
    /// It was strict, and its last command did not succeed.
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
    /// The number of the command whose turn it is.
    fn next(&self) -> u64 {
        self.kept_from.saturating_add(self.kept.len() as u64)
    }

    fn known(&self, number: u64) -> Option<Verdict> {
        let at = number.checked_sub(self.kept_from);
        if let Some(kept) = at.and_then(|at| self.kept.get(usize::try_from(at).ok()?)) {
            return Some(kept.clone());
        }
        // The command at which it stopped must never look like those that succeeded.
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
        self.kept.drain(..count as usize).map(|it| size(&it)).sum()
    }
}

impl Sessions {
    /// Memory that the table takes.
    pub(super) fn bytes(&self) -> usize {
        self.keys.bytes() + self.kept_bytes + self.by_id.len() * 2 * SESSION_OVERHEAD
    }

    /// What each command of a run gets instead of a call, in their order; `None`: it is its turn.
    pub(super) fn known(&self, sequence: Sequence) -> impl Iterator<Item = Option<Verdict>> {
        let session = self.by_id.get(&sequence.session);
        let refusal = match session {
            None if sequence.since < self.ended => Some(Verdict::SessionEnded),
            Some(session) if session.stopped => None,
            _ => (sequence.first > session.map_or(0, Session::next)).then_some(Verdict::OutOfOrder),
        };
        let numbers = (0..).map(move |at| sequence.first.saturating_add(at));
        numbers.map(move |number| refusal.clone().or_else(|| session?.known(number)))
    }

    /// Notes what became of a run in the entry at `position`.
    pub(super) fn advance(&mut self, sequence: Sequence, position: LogId, verdicts: &[Verdict]) {
        if !verdicts.first().is_some_and(Verdict::had_its_turn) {
            return;
        }
        let mut session = self.take(&sequence.session).unwrap_or_default();
        session.used = position.index;
        self.kept_bytes -= session.forget(sequence.acknowledged);
        let repeated = usize::try_from(session.next().saturating_sub(sequence.first));
        let answered = verdicts.iter().take_while(|it| it.had_its_turn());
        for verdict in answered.skip(repeated.unwrap_or(usize::MAX)) {
            self.kept_bytes += size(verdict);
            session.kept.push_back(verdict.repeated(position));
            session.stopped |= sequence.strict && !verdict.is_success();
        }
        self.put(sequence.session, session);
    }

    /// Brings the table within its bounds. A session that loses its outcomes keeps its place in the sequence.
    pub(super) fn make_room(&mut self) {
        while self.by_id.len() > MAX_SESSIONS
            && let Some(&(used, id)) = self.by_use.first()
            && let Some(mut session) = self.take(&id)
        {
            self.kept_bytes -= session.forget(u64::MAX);
            self.ended = used;
        }
        while self.kept_bytes > SESSION_BYTES
            && let Some(&(_, id)) = self.keeping.first()
            && let Some(mut session) = self.take(&id)
        {
            while self.kept_bytes > SESSION_BYTES && !session.kept.is_empty() {
                self.kept_bytes -= session.forget(session.kept_from + 1);
            }
            self.put(id, session);
        }
    }

    /// Everything but the keys, for a snapshot; nothing if there never was a session.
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
                .map(move |it| Record::Kept(id, it.clone()));
            std::iter::once(Record::Session {
                id,
                used,
                kept_from,
                stopped,
            })
            .chain(kept)
        });
        let ended = (self.ended > 0).then_some(Record::Ended(self.ended));
        ended.into_iter().chain(sessions)
    }

    /// Takes a record of a snapshot in. Users bring snapshots too, so no record breaks the bounds.
    pub(super) fn restore(&mut self, record: Record) {
        match record {
            Record::Ended(index) => self.ended = index,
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
                if let Some(session) = self.by_id.get_mut(&id).filter(|it| it.next() < u64::MAX) {
                    self.kept_bytes += size(&verdict);
                    session.kept.push_back(verdict);
                    self.keeping.insert((session.used, id));
                }
            }
        }
        self.make_room();
    }

    fn take(&mut self, id: &Key) -> Option<Session> {
        let session = self.by_id.remove(id)?;
        self.by_use.remove(&(session.used, *id));
        self.keeping.remove(&(session.used, *id));
        Some(session)
    }

    fn put(&mut self, id: Key, mut session: Session) {
        if session.kept.capacity() > 4 * session.kept.len() {
            session.kept.shrink_to_fit();
        }
        self.by_use.insert((session.used, id));
        if !session.kept.is_empty() {
            self.keeping.insert((session.used, id));
        }
        self.by_id.insert(id, session);
    }
}

fn size(verdict: &Verdict) -> usize {
    SESSION_OVERHEAD + verdict.len()
}
