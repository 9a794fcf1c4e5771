//! The anchor: a small file that records the log's last durable commit, to detect lost writes.
//!
//! A disk that ignores syncs, or a file restored from an old copy, gives redb an older but valid state. A node could
//! then vote twice in a term. The anchor therefore records each commit once it is durable, before any dependent message
//! is sent. If the log lacks the anchored commit, acknowledged data was lost.
//!
//! The anchor is synced after each commit with a new term or vote, and at least every 256 commits. Other updates are
//! not synced, so they survive a process crash but may not survive a power failure.
//!
//! ```text
//! file    slot | slot | slot               4096 bytes each: no write touches two
//! slot    record, zeros | the same again   2048 bytes each: one of the two may rot
//! record  u64 counter | identity | u64 first key of the commit | SHA-256 of its stream | u32 CRC-32C
//! ```
//!
//! The record with the highest counter is current. The last synced slot is never overwritten, and the other two
//! alternate, so the last two commits are always in different slots. A slot with two unreadable records may have been
//! the newest. The log must then contain a later commit than the other slots name, because a commit is durable before
//! it is anchored.
//!
//! A *commit* here is one atomic write to the node's log file, not a Raft commit. It is stored as *rows* of a redb
//! table.

use std::path::Path;

use coracle_contract::Digest;
use coracle_driver::{Disk, File, Hasher, LogError};

use crate::errors::{damaged, io_error};
use crate::fields::{Fields, Malformed};
use crate::identity::Identity;

/// Number of slots in the file.
const SLOTS: u64 = 3;

/// The size of a slot. It equals the page size, so that no two slots share a page.
const SLOT_BYTES: usize = 4096;

/// The offset of the second copy of a slot's record.
const COPY_BYTES: usize = SLOT_BYTES / 2;

/// The fixed length of the anchor file.
const FILE_BYTES: u64 = SLOTS * SLOT_BYTES as u64;

/// Length of an encoded identity.
const IDENTITY_BYTES: usize = 4 + 16 + 8 + 4;

/// The highest plausible format number.
const MAX_FORMAT: u32 = 0xffff;

const RECORD_BYTES: usize = 8 + IDENTITY_BYTES + 8 + 32 + 4;

/// Identifies a durable commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DurableCommit {
    /// The commit's first key; 0 before the first commit.
    pub(crate) commit: u64,
    pub(crate) digest: Digest,
}

/// The commits that the log must contain, according to the anchor.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Claim {
    /// The log must hold this commit.
    pub(crate) synced: DurableCommit,
    /// Whether the log must also contain a later commit, because a slot is unreadable.
    pub(crate) later: bool,
}

/// An open anchor file.
#[derive(Debug)]
pub(crate) struct Anchor {
    file: Box<dyn File>,
    identity: Identity,
    counter: u64,
    /// The slot written last.
    latest: u64,
    /// The last synced slot. It is never overwritten until another slot has been synced.
    synced_slot: u64,
    synced: DurableCommit,
    slot_damage: SlotDamage,
}

/// Damage that was found when the file was opened.
#[derive(Debug, Default, Clone, Copy)]
struct SlotDamage {
    /// Whether any record fails its checksum.
    damage: bool,
    /// Whether both records of any slot fail their checksums.
    lost_slot: bool,
}

/// A reference to a durable commit. Each slot stores two copies.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Record {
    /// The sequence number. The record with the highest number is current.
    pub(crate) counter: u64,
    pub(crate) identity: Identity,
    pub(crate) synced: DurableCommit,
}

impl DurableCommit {
    pub(crate) fn of(commit: u64, stream: &[u8]) -> Self {
        Self {
            commit,
            digest: Hasher::digest(&[stream]),
        }
    }

    /// Returns the anchor's value for an empty log.
    pub(crate) fn nothing() -> Self {
        Self::of(0, &[])
    }
}

impl Anchor {
    /// Creates the anchor file atomically.
    pub(crate) fn create(
        disk: &dyn Disk,
        path: &Path,
        temporary: &Path,
        identity: Identity,
    ) -> Result<(), LogError> {
        let context = "creating the anchor";
        let file = disk.open(temporary, true).map_err(io_error(context))?;
        file.set_len(FILE_BYTES).map_err(io_error(context))?;
        let mut anchor = Self {
            file,
            identity,
            counter: 0,
            latest: 0,
            synced_slot: 0,
            synced: DurableCommit::nothing(),
            slot_damage: SlotDamage::default(),
        };
        anchor.write_all_slots(DurableCommit::nothing())?;
        disk.rename(temporary, path).map_err(io_error(context))
    }

    /// Opens the anchor and reads its newest valid record.
    pub(crate) fn open(disk: &dyn Disk, path: &Path) -> Result<Self, LogError> {
        let context = "opening the anchor";
        let file = disk.open(path, false).map_err(io_error(context))?;
        let len = file.len().map_err(io_error(context))?;
        if len != FILE_BYTES {
            return Err(damaged(format!(
                "the anchor file has {len} bytes, expected {FILE_BYTES}"
            )));
        }
        let (mut newest, mut slot_damage) = (None, SlotDamage::default());
        for slot in 0..SLOTS {
            let mut bytes = [0; SLOT_BYTES];
            file.read_at(slot_offset(slot), &mut bytes)
                .map_err(io_error(context))?;
            let valid_records: Vec<Record> = bytes
                .chunks(COPY_BYTES)
                .filter_map(Record::decode)
                .collect();
            slot_damage.damage |= valid_records.len() < SLOT_BYTES / COPY_BYTES;
            slot_damage.lost_slot |= valid_records.is_empty();
            let of_slot = valid_records.into_iter().map(|record| (slot, record));
            newest = newest
                .into_iter()
                .chain(of_slot)
                .max_by_key(|(_, record)| record.counter);
        }
        let (slot, record) =
            newest.ok_or_else(|| damaged("no slot of the anchor file has a valid checksum"))?;
        // Sync first, because a killed process may have left unsynced writes in the page cache.
        file.sync().map_err(io_error(context))?;
        Ok(Self {
            file,
            identity: record.identity,
            counter: record.counter,
            latest: slot,
            synced_slot: slot,
            synced: record.synced,
            slot_damage,
        })
    }

    pub(crate) fn identity(&self) -> Identity {
        self.identity
    }

    pub(crate) fn synced(&self) -> DurableCommit {
        self.synced
    }

    pub(crate) fn claim(&self) -> Claim {
        Claim {
            synced: self.synced,
            later: self.slot_damage.lost_slot,
        }
    }

    /// Moves the anchor to the last commit found at startup, and overwrites damaged slots. Writes even if the commit is
    /// unchanged, because after a failed sync the record may exist only in the page cache.
    pub(crate) fn renew(&mut self, last: DurableCommit) -> Result<(), LogError> {
        match std::mem::take(&mut self.slot_damage).damage {
            true => self.write_all_slots(last),
            false => self.write(last),
        }
    }

    /// Records `synced` in every slot, syncing after each write.
    fn write_all_slots(&mut self, synced: DurableCommit) -> Result<(), LogError> {
        (0..SLOTS).try_for_each(|_| self.write(synced))
    }

    /// Records a durable commit and syncs the anchor.
    pub(crate) fn write(&mut self, synced: DurableCommit) -> Result<(), LogError> {
        self.write_unsynced(synced)?;
        self.file.sync().map_err(io_error("writing the anchor"))?;
        self.synced_slot = self.latest;
        self.synced = synced;
        Ok(())
    }

    /// Records a durable commit without syncing. The record survives a process crash, but may not survive a power
    /// failure. The last synced slot is left untouched.
    pub(crate) fn write_unsynced(&mut self, latest: DurableCommit) -> Result<(), LogError> {
        let counter = self
            .counter
            .checked_add(1)
            .ok_or_else(|| damaged("the write counter of the anchor file overflowed"))?;
        let record = Record {
            counter,
            identity: self.identity,
            synced: latest,
        };
        let mut record = record.encode();
        record.resize(COPY_BYTES, 0);
        let next = (self.latest + 1) % SLOTS;
        let slot = match next == self.synced_slot {
            true => (next + 1) % SLOTS,
            false => next,
        };
        let written = self.file.write_at(slot_offset(slot), &record.repeat(2));
        written.map_err(io_error("writing the anchor"))?;
        (self.counter, self.latest) = (counter, slot);
        Ok(())
    }
}

/// Returns the highest format number in the file, known or not, or `None` if the file is too corrupt to tell.
pub(crate) fn format_of(file: &dyn File) -> std::io::Result<Option<u32>> {
    let mut bytes = vec![0; file.len()?.min(FILE_BYTES) as usize];
    file.read_at(0, &mut bytes)?;
    let copies = || bytes.chunks(COPY_BYTES);
    let valid_records = copies().filter_map(Record::decode);
    if let Some(format) = valid_records.map(|record| record.identity.format).max() {
        return Ok(Some(format));
    }
    // A later format may use another record layout. Corruption would not put the same small number in every record.
    let mut numbers = copies().filter_map(|copy| Fields(copy.get(8..)?).u32().ok());
    let first = numbers
        .next()
        .filter(|format| (1..=MAX_FORMAT).contains(format));
    Ok(first.filter(|first| numbers.all(|format| format == *first)))
}

/// Returns the file offset of a slot.
fn slot_offset(slot: u64) -> u64 {
    slot * SLOT_BYTES as u64
}

impl Record {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = self.counter.to_le_bytes().to_vec();
        out.extend_from_slice(&self.identity.encode());
        out.extend_from_slice(&self.synced.commit.to_le_bytes());
        out.extend_from_slice(&self.synced.digest.0);
        out.extend_from_slice(&crc32c::crc32c(&out).to_le_bytes());
        out
    }

    /// Decodes one copy of a slot's record. Returns `None` if it is corrupt.
    pub(crate) fn decode(copy: &[u8]) -> Option<Self> {
        let (covered, checksum) = copy.get(..RECORD_BYTES)?.split_at(RECORD_BYTES - 4);
        if checksum != crc32c::crc32c(covered).to_le_bytes() {
            return None;
        }
        let mut fields = Fields(covered);
        let record = |fields: &mut Fields<'_>| {
            Ok::<_, Malformed>(Self {
                counter: fields.u64()?,
                identity: Identity::decode(fields.bytes(IDENTITY_BYTES)?)?,
                synced: DurableCommit {
                    commit: fields.u64()?,
                    digest: Digest(fields.array()?),
                },
            })
        };
        record(&mut fields).ok()
    }
}
