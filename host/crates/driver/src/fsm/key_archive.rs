//! Keeps on disk the idempotency keys that have left the table in memory, until their period has passed.
//!
//! The period is measured by the *key clock*, which adds up the differences between the stamps of successive entries of
//! one term. A stamp counts the time for which the leader has been running, so no error of a wall clock can shorten the
//! period. The time between two leaders is not counted, which only lengthens it.
//!
//! Keys are grouped by age into *generations*. Each generation is one table, so that it expires in constant time.

use std::collections::VecDeque;
use std::time::Duration;

use coracle_contract::rows::{Row, Rows, RowsSummary, StoreError};
use coracle_contract::{Digest, Limits, Machines};
use coracle_proto::{LogId, Term};
use serde::{Deserialize, Serialize};

use super::options::{KEY_GRACE, MAX_ARCHIVED_OUTCOME_BYTES};
use super::verdict::Verdict;
use crate::task::Outcome;

/// The number of generations that begin within the retention time. More of them would free the disk sooner, but each
/// costs every new key a lookup. Part of the semantics.
const GENERATIONS: u32 = 2;

/// The maximum number of closed generations. Only repeated increases of `key_ms` can reach it. Part of the semantics.
const MAX_CLOSED: usize = 16;

/// The version of an archived row.
const ROW_VERSION: u32 = 1;

/// The keys on disk, and the ages of all keys.
#[derive(Debug, Clone, Default)]
pub(super) struct KeyArchive {
    ages: KeyAges,
    rows: Rows,
}

/// The archive's part of a snapshot header. The rows themselves follow the records of the session section.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveSummary {
    ages: KeyAges,
    /// The totals of the archived keys, if there are any.
    pub rows: Option<RowsSummary>,
    /// How many of the snapshot's linked files hold keys. They come after those of the fsm's tables.
    pub files: u32,
}

/// The key clock and the generations. The table in memory evicts its oldest key first, so counts suffice to tell the
/// generation of each key in it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct KeyAges {
    /// The key clock, in nanoseconds.
    now: u64,
    /// The term and the stamp of the last stamped entry.
    stamp: Option<(Term, u64)>,
    /// How many keys in memory belong to generations that have expired.
    expired: u64,
    /// The generations that receive no new keys, oldest first.
    closed: VecDeque<Generation>,
    /// The number of the generation that receives new keys.
    open: u64,
    opened_at: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Generation {
    number: u64,
    closed_at: u64,
    /// How many of its keys are still in memory.
    resident: u64,
}

/// The value of an archived key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ArchivedKey {
    /// The first half of the digest of the command.
    body: [u8; 16],
    pub(super) position: LogId,
    /// The outcome, unless it is large.
    outcome: Option<Outcome>,
}

impl KeyArchive {
    /// Assembles an archive from a snapshot, which may be an untrusted upload. Returns `None` if the generations do not
    /// match the rows.
    pub(super) fn of(summary: &ArchiveSummary, rows: Rows) -> Option<Self> {
        let ages = summary.ages.clone();
        let numbers = ages.closed.iter().map(|generation| generation.number);
        let names = Vec::from_iter(numbers.chain([ages.open]).map(table_name));
        let mut tables = summary.rows.iter().flat_map(|rows| &rows.tables);
        let is_sound = ages.closed.len() <= MAX_CLOSED
            && names.is_sorted_by(|older, newer| older < newer)
            && tables.all(|table| {
                names.contains(&table.name) && table.versions.keys().eq([&ROW_VERSION])
            });
        is_sound.then_some(Self { ages, rows })
    }

    pub(super) fn summary(&self) -> ArchiveSummary {
        ArchiveSummary {
            ages: self.ages.clone(),
            rows: self.rows.summary(),
            files: 0,
        }
    }

    pub(super) fn rows(&self) -> &Rows {
        &self.rows
    }

    pub(super) fn get(&self, key: &[u8; 16]) -> Result<Option<ArchivedKey>, StoreError> {
        // Only an upload can have a malformed value. Its key then counts as used by another command.
        let malformed = ArchivedKey {
            body: [0; 16],
            position: LogId::default(),
            outcome: None,
        };
        let row = self.rows.search(key)?;
        Ok(row.map(|row| postcard::from_bytes(row.value()).unwrap_or(malformed)))
    }

    /// Takes the oldest key of the table in memory. Returns false if the key's period has passed, so that it is
    /// forgotten.
    pub(super) fn take(&mut self, key: [u8; 16], value: &ArchivedKey) -> bool {
        let Some(generation) = self.ages.evict() else {
            return false;
        };
        let value = value.encode();
        self.rows
            .insert_new(&table_name(generation), &key, Row::new(ROW_VERSION, &value))
            .expect("invariant: the archive has few tables, and one row version");
        true
    }

    /// Advances the key clock to an entry's stamp, and forgets the generations that have expired. `resident` is the
    /// number of keys in memory. Returns the number of keys that were forgotten.
    ///
    /// Repeating the call changes nothing, so an interrupted entry can be applied again.
    pub(super) fn advance(&mut self, stamp: (Term, u64), limits: &Limits, resident: u64) -> u64 {
        let ages = &mut self.ages;
        match ages.stamp.replace(stamp) {
            Some(last) if last == stamp => return 0,
            Some((term, last)) if term == stamp.0 => {
                ages.now = ages.now.saturating_add(stamp.1.saturating_sub(last));
            }
            _ => {}
        }
        let retention = match limits.key_ms {
            0 => Duration::ZERO,
            period => Duration::from_millis(period).saturating_add(KEY_GRACE),
        };
        let age = |now: u64, since: u64| Duration::from_nanos(now.saturating_sub(since));
        if age(ages.now, ages.opened_at) >= retention / GENERATIONS {
            ages.close(resident);
        }
        let mut forgotten = 0;
        while let Some(oldest) = ages.closed.front()
            && age(ages.now, oldest.closed_at) >= retention
        {
            let name = table_name(oldest.number);
            ages.expired = ages.expired.saturating_add(oldest.resident);
            ages.closed.pop_front();
            forgotten += self.rows.count(&name);
            self.rows.clear(&name);
        }
        forgotten
    }

    /// Prepares the archive for another log, whose stamps cannot be compared with the last one.
    pub(super) fn leave_log(&mut self) {
        self.ages.stamp = None;
    }

    /// Writes the newest keys to disk if enough of them have accumulated. This changes nothing that is replicated.
    pub(super) fn flush_if_due(&mut self, machines: &dyn Machines) -> Result<(), StoreError> {
        if self.rows.is_empty() {
            return Ok(());
        }
        self.rows.set_store(machines.store());
        match self.rows.is_flush_due() {
            true => self.rows.flush(),
            false => Ok(()),
        }
    }
}

impl PartialEq for KeyArchive {
    fn eq(&self, other: &Self) -> bool {
        self.summary() == other.summary()
    }
}

impl Eq for KeyArchive {}

impl ArchiveSummary {
    /// The size of the archived keys, which counts toward `key_bytes`.
    pub fn bytes(&self) -> u64 {
        self.rows.as_ref().map_or(0, RowsSummary::bytes)
    }

    /// See [`KeyArchive::leave_log`].
    pub(super) fn for_another_log(mut self) -> Self {
        self.ages.stamp = None;
        self
    }
}

impl KeyAges {
    /// Counts the eviction of the oldest key in memory, and returns its generation unless that has expired.
    fn evict(&mut self) -> Option<u64> {
        if self.expired > 0 {
            self.expired -= 1;
            return None;
        }
        let oldest = self
            .closed
            .iter_mut()
            .find(|generation| generation.resident > 0);
        Some(oldest.map_or(self.open, |generation| {
            generation.resident -= 1;
            generation.number
        }))
    }

    /// Closes the open generation. `resident` is the number of all keys in memory.
    fn close(&mut self, resident: u64) {
        let Some(next) = self
            .open
            .checked_add(1)
            .filter(|_| self.closed.len() < MAX_CLOSED)
        else {
            return;
        };
        let older = self.closed.iter().map(|generation| generation.resident);
        self.closed.push_back(Generation {
            number: self.open,
            closed_at: self.now,
            resident: older
                .chain([self.expired])
                .fold(resident, u64::saturating_sub),
        });
        (self.open, self.opened_at) = (next, self.now);
    }
}

impl ArchivedKey {
    pub(super) fn new(body: &Digest, position: LogId, outcome: Outcome) -> Self {
        Self {
            body: first_half(body),
            position,
            outcome: Some(outcome).filter(|outcome| outcome.size() <= MAX_ARCHIVED_OUTCOME_BYTES),
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        postcard::to_stdvec(self).expect("invariant: serializing to memory cannot fail")
    }

    /// Returns the verdict of a command with this key, whose body has the digest `body`.
    pub(super) fn verdict(self, body: &Digest) -> Verdict {
        let position = self.position;
        match self.outcome {
            _ if self.body != first_half(body) => Verdict::KeyReused,
            Some(outcome) => Verdict::Replayed { position, outcome },
            None => Verdict::Forgotten { below: 0 },
        }
    }
}

fn first_half(digest: &Digest) -> [u8; 16] {
    std::array::from_fn(|at| digest.0[at])
}

/// Returns a name that sorts like the number.
fn table_name(generation: u64) -> String {
    format!("{generation:016x}")
}
