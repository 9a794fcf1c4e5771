//! Reads entries from any thread, concurrently with the [`Store`](crate::Store) that writes them.
//!
//! The index maps entries to rows. The table view is taken while the index is locked, so it contains every row that the
//! index refers to.
//!
//! A log's *floor* is the point up to which its entries have been compacted away. A *commit* here is one atomic write
//! to the node's log file, not a Raft commit. It is stored as *rows* of a redb table.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use bytes::Bytes;
use coracle_driver::payload::Attachment;
use coracle_driver::{Floor, LogError, LogReader};
use coracle_proto::{Entry, EntryKind, GroupId, Index, Term};

use crate::fields::Malformed;
use crate::index::{LogIndex, Replica};
use crate::record::{RECORD_HEADER_BYTES, Record};
use crate::row::{Location, ROW_BODY_BYTES, parse};
use crate::space::{LowWaterMark, Space};
use crate::table::{Table, View};

/// The payload bytes verified per batch.
const VERIFY_BATCH_BYTES: usize = 1 << 20;

/// The state shared by the store and its readers.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) table: Table,
    pub(crate) index: RwLock<LogIndex>,
    pub(crate) space: Space,
}

/// Reads what [`Store`](crate::Store) made durable. Clones are cheap.
#[derive(Debug, Clone)]
pub struct Reader(pub(crate) Arc<Shared>);

impl Reader {
    /// Returns a shared handle to the threshold for low disk space.
    pub fn low_water_mark(&self) -> LowWaterMark {
        self.0.space.mark.clone()
    }

    /// Returns whether free disk space is below the low-water mark. Proposals should then be refused, but votes should
    /// not.
    pub fn low_on_space(&self) -> bool {
        self.0.space.low()
    }

    /// Returns the group's durable floor. Its snapshot file must be kept, while those of lower floors may be deleted.
    pub fn floor(&self, group: GroupId) -> Option<Floor> {
        let index = self.0.index();
        let replica = index.replicas.get(&group)?;
        Some(replica.state.floor.clone())
    }

    /// Returns the plugins and images that the log refers to, committed or not, and whether each is needed after a
    /// restart.
    pub fn attachments(&self) -> BTreeMap<Attachment, bool> {
        self.0.index().attachments()
    }

    /// Returns the plugins and images that a group's entries refer to, by index.
    pub fn attachments_of(&self, group: GroupId) -> BTreeMap<Index, Attachment> {
        let index = self.0.index();
        let replica = index.replicas.get(&group);
        replica
            .map(|replica| replica.attachments.clone())
            .unwrap_or_default()
    }

    /// Verifies the stored records of all entries of a group, including those whose payloads are also in memory.
    pub fn verify(&self, group: GroupId) -> Result<(), LogError> {
        let (mut after, mut through) = (0, Index::MAX);
        loop {
            let index = self.0.index();
            let Some(replica) = index.replicas.get(&group) else {
                return Ok(());
            };
            after = replica.state.floor.last.index.max(after);
            through = replica.last().min(through);
            let mut entries = wanted(replica, group, after + 1, through, VERIFY_BATCH_BYTES);
            let Some(last) = entries.last().map(|entry| entry.index) else {
                return Ok(());
            };
            let view = self.0.table.view()?;
            drop(index);
            entries.iter_mut().for_each(|entry| entry.recent = None);
            read(Some(&view), entries)?;
            after = last;
        }
    }

    /// Returns the durable floors of all groups.
    pub fn floors(&self) -> BTreeMap<GroupId, Floor> {
        let index = self.0.index();
        let floors = index
            .replicas
            .iter()
            .map(|(group, replica)| (*group, replica.state.floor.clone()));
        floors.collect()
    }
}

impl LogReader for Reader {
    fn entries(
        &self,
        group: GroupId,
        from: Index,
        through: Index,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, LogError> {
        let (wanted, view) = {
            let index = self.0.index();
            let wanted = index
                .replicas
                .get(&group)
                .map(|replica| wanted(replica, group, from, through, max_bytes))
                .unwrap_or_default();
            if wanted.is_empty() {
                return Err(LogError::Compacted { group, index: from });
            }
            // Take the view under the index lock, so that it contains every indexed row.
            let needs_disk_read = wanted.iter().any(|entry| entry.recent.is_none());
            let view = needs_disk_read.then(|| self.0.table.view()).transpose()?;
            (wanted, view)
        };
        read(view.as_ref(), wanted)
    }
}

impl Shared {
    pub(crate) fn index(&self) -> RwLockReadGuard<'_, LogIndex> {
        self.index.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The identity and location of an entry to read.
#[derive(Debug)]
pub(crate) struct EntryLocation {
    group: GroupId,
    index: Index,
    term: Term,
    kind: EntryKind,
    location: Location,
    recent: Option<Bytes>,
}

/// Locates the existing entries in `from..=through`, up to `max_bytes`. The first entry may exceed that limit.
pub(crate) fn wanted(
    replica: &Replica,
    group: GroupId,
    from: Index,
    through: Index,
    max_bytes: usize,
) -> Vec<EntryLocation> {
    let mut wanted = Vec::new();
    let mut bytes = 0;
    for index in from..=through.min(replica.last()) {
        let (Some(slot), Some(term)) = (replica.slot(index), replica.term_at(index)) else {
            break;
        };
        bytes += slot.location.len as usize - RECORD_HEADER_BYTES;
        if !wanted.is_empty() && bytes > max_bytes {
            break;
        }
        wanted.push(EntryLocation {
            group,
            index,
            term,
            kind: slot.kind,
            location: slot.location,
            recent: slot.recent.clone(),
        });
    }
    wanted
}

/// Reads entries, verifying each record's checksum and identity.
pub(crate) fn read(
    view: Option<&View<'_>>,
    wanted: Vec<EntryLocation>,
) -> Result<Vec<Entry>, LogError> {
    let mut stream = view.map(RecordReader::new);
    wanted
        .into_iter()
        .map(|mut entry| match (entry.recent.take(), &mut stream) {
            (Some(payload), _) => Ok(Entry {
                term: entry.term,
                index: entry.index,
                kind: entry.kind,
                payload,
            }),
            (None, Some(stream)) => stream.entry(&entry),
            (None, None) => {
                Err(entry.damaged("the entry is neither in memory nor in the log file"))
            }
        })
        .collect()
}

impl EntryLocation {
    fn damaged(&self, reason: impl Into<String>) -> LogError {
        LogError::Damaged {
            group: self.group.0,
            index: self.index,
            reason: reason.into(),
        }
    }
}

/// Reads records from rows. Caches the last row, which usually contains the next record too.
struct RecordReader<'a> {
    view: &'a View<'a>,
    key: Option<u64>,
    body: Vec<u8>,
}

impl<'a> RecordReader<'a> {
    fn new(view: &'a View<'a>) -> Self {
        Self {
            view,
            key: None,
            body: Vec::new(),
        }
    }

    fn entry(&mut self, wanted: &EntryLocation) -> Result<Entry, LogError> {
        let bytes = self.record(wanted)?;
        let record = Record::decode(&bytes).map_err(|Malformed(reason)| wanted.damaged(reason))?;
        match record {
            (Record::Entry { group, entry }, _)
                if group == wanted.group
                    && (entry.index, entry.term, entry.kind)
                        == (wanted.index, wanted.term, wanted.kind) =>
            {
                Ok(entry)
            }
            _ => Err(wanted.damaged("a different record is stored at the entry's location")),
        }
    }

    fn record(&mut self, wanted: &EntryLocation) -> Result<Vec<u8>, LogError> {
        let len = wanted.location.len as usize;
        let mut bytes = Vec::with_capacity(len);
        let mut offset = wanted.location.offset as usize;
        while bytes.len() < len {
            self.load(wanted, (offset / ROW_BODY_BYTES) as u64)?;
            let rest = self.body.get(offset % ROW_BODY_BYTES..).unwrap_or_default();
            let part = &rest[..rest.len().min(len - bytes.len())];
            if part.is_empty() {
                return Err(wanted.damaged("the row that stores the entry is too short"));
            }
            bytes.extend_from_slice(part);
            offset += part.len();
        }
        Ok(bytes)
    }

    fn load(&mut self, wanted: &EntryLocation, position: u64) -> Result<(), LogError> {
        let key = wanted.location.commit + position;
        if self.key == Some(key) {
            return Ok(());
        }
        self.key = None;
        let body = &mut self.body;
        let parsed = self.view.row(key, |value| {
            let row = parse(key, value, false)?;
            if u64::from(row.position) != position {
                return Err(Malformed(
                    "the row that stores the entry has the wrong position in its commit",
                ));
            }
            body.clear();
            body.extend_from_slice(row.body);
            Ok(())
        })?;
        match parsed {
            None => Err(wanted.damaged(format!("row {key} is missing"))),
            Some(Err(Malformed(reason))) => Err(wanted.damaged(reason)),
            Some(Ok(())) => {
                self.key = Some(key);
                Ok(())
            }
        }
    }
}
