//! The anchor: a small file beside redb that says how far the log had come.
//!
//! A disk that lies about a sync, or a file restored from an old copy, gives redb an older state
//! that looks perfectly sound, and a node that votes from it votes twice in a term. So the anchor
//! names a commit as soon as it is durable, before anything that depends on it is sent. If the log
//! does not hold the commit that the anchor names, acknowledged data is gone.
//!
//! The anchor is synced after a commit with a new term or vote and after every 256th. After the
//! others it is written without a sync, which a killed process leaves behind and a power cut
//! perhaps not.
//!
//! ```text
//! file    slot | slot | slot               4096 bytes each: no write touches two
//! slot    record, zeros | the same again   2048 bytes each: one of the two may rot
//! record  u64 counter | identity | u64 first key of the commit | SHA-256 of its stream | u32 CRC-32C
//! ```
//!
//! The record with the highest counter counts. The slot that was synced last is never the next to
//! be written; the other two take turns, so that the last two commits always stand in two slots. If
//! both records of a slot are unreadable, it may have named a later commit than the other slots do.
//! Then the log must hold a later one, because a commit is durable before it is named.

use std::path::Path;

use coracle_contract::Digest;
use coracle_driver::{Disk, File, Hasher, LogError};

use crate::errors::{damaged, io_error};
use crate::fields::{Fields, Malformed};
use crate::identity::Identity;

/// Number of slots in the file.
const SLOTS: u64 = 3;

/// Bytes of a slot: as many as a page, so that no two slots share one.
const SLOT_BYTES: usize = 4096;

/// Where the second copy of a slot's record begins.
const COPY_BYTES: usize = SLOT_BYTES / 2;

/// Length of the file, always.
const FILE_BYTES: u64 = SLOTS * SLOT_BYTES as u64;

/// Length of an encoded identity.
const IDENTITY_BYTES: usize = 4 + 16 + 8 + 4;

/// What is higher is no number of a format.
const MAX_FORMAT: u32 = 0xffff;

const RECORD_BYTES: usize = 8 + IDENTITY_BYTES + 8 + 32 + 4;

/// The commit that is known to be durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Synced {
    /// The commit's first key; 0 before the first commit.
    pub(crate) commit: u64,
    pub(crate) digest: Digest,
}

/// What the anchor says the log must hold.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Claim {
    /// The log must hold this commit.
    pub(crate) synced: Synced,
    /// The log must also hold a later one, because a slot is unreadable.
    pub(crate) later: bool,
}

/// The anchor's file, open.
#[derive(Debug)]
pub(crate) struct Anchor {
    file: Box<dyn File>,
    identity: Identity,
    counter: u64,
    /// The slot written last.
    latest: u64,
    /// The slot that is known to be durable: never written before another one is.
    durable: u64,
    synced: Synced,
    found: Found,
}

/// Damage that was found when the file was opened.
#[derive(Debug, Default, Clone, Copy)]
struct Found {
    /// Some record does not match its checksum.
    damage: bool,
    /// Some slot has no record that does.
    lost_slot: bool,
}

/// What a slot holds, twice: a commit that was durable when it was written.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Record {
    /// One more than in the record before; the highest counts.
    pub(crate) counter: u64,
    pub(crate) identity: Identity,
    pub(crate) synced: Synced,
}

impl Synced {
    pub(crate) fn of(commit: u64, stream: &[u8]) -> Self {
        Self {
            commit,
            digest: Hasher::digest(&[stream]),
        }
    }

    /// What the anchor names before the first commit.
    pub(crate) fn nothing() -> Self {
        Self::of(0, &[])
    }
}

impl Anchor {
    /// Creates the file, complete or not at all.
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
            durable: 0,
            synced: Synced::nothing(),
            found: Found::default(),
        };
        anchor.fill(Synced::nothing())?;
        disk.rename(temporary, path).map_err(io_error(context))
    }

    /// Reads the newest record of all slots.
    pub(crate) fn open(disk: &dyn Disk, path: &Path) -> Result<Self, LogError> {
        let context = "opening the anchor";
        let file = disk.open(path, false).map_err(io_error(context))?;
        let len = file.len().map_err(io_error(context))?;
        if len != FILE_BYTES {
            return Err(damaged(format!(
                "the anchor has {len} bytes instead of {FILE_BYTES}"
            )));
        }
        let (mut newest, mut found) = (None, Found::default());
        for slot in 0..SLOTS {
            let mut bytes = [0; SLOT_BYTES];
            file.read_at(place(slot), &mut bytes)
                .map_err(io_error(context))?;
            let sound: Vec<Record> = bytes
                .chunks(COPY_BYTES)
                .filter_map(Record::decode)
                .collect();
            found.damage |= sound.len() < SLOT_BYTES / COPY_BYTES;
            found.lost_slot |= sound.is_empty();
            let of_slot = sound.into_iter().map(|record| (slot, record));
            newest = newest
                .into_iter()
                .chain(of_slot)
                .max_by_key(|(_, record)| record.counter);
        }
        let (slot, record) =
            newest.ok_or_else(|| damaged("no slot of the anchor matches its checksum"))?;
        // What a killed process only noted may not be on the disk yet.
        file.sync().map_err(io_error(context))?;
        Ok(Self {
            file,
            identity: record.identity,
            counter: record.counter,
            latest: slot,
            durable: slot,
            synced: record.synced,
            found,
        })
    }

    pub(crate) fn identity(&self) -> Identity {
        self.identity
    }

    pub(crate) fn synced(&self) -> Synced {
        self.synced
    }

    pub(crate) fn claim(&self) -> Claim {
        Claim {
            synced: self.synced,
            later: self.found.lost_slot,
        }
    }

    /// Moves the anchor to what a start has found in the log. Done even if it stands there already:
    /// after a failed sync what was read may be in memory only. Damage is written over.
    pub(crate) fn renew(&mut self, last: Synced) -> Result<(), LogError> {
        match std::mem::take(&mut self.found).damage {
            true => self.fill(last),
            false => self.write(last),
        }
    }

    fn fill(&mut self, synced: Synced) -> Result<(), LogError> {
        (0..SLOTS).try_for_each(|_| self.write(synced))
    }

    /// Moves the anchor to a commit that is durable; the anchor is durable when this returns.
    pub(crate) fn write(&mut self, synced: Synced) -> Result<(), LogError> {
        self.note(synced)?;
        self.file.sync().map_err(io_error("writing the anchor"))?;
        self.durable = self.latest;
        self.synced = synced;
        Ok(())
    }

    /// Names a commit that is durable, without a sync: a killed process leaves it behind, a power
    /// cut perhaps not. The slot that is known to be durable stays as it is.
    pub(crate) fn note(&mut self, latest: Synced) -> Result<(), LogError> {
        let counter = self
            .counter
            .checked_add(1)
            .ok_or_else(|| damaged("the anchor counts no further"))?;
        let record = Record {
            counter,
            identity: self.identity,
            synced: latest,
        };
        let mut record = record.encode();
        record.resize(COPY_BYTES, 0);
        let next = (self.latest + 1) % SLOTS;
        let slot = match next == self.durable {
            true => (next + 1) % SLOTS,
            false => next,
        };
        let written = self.file.write_at(place(slot), &record.repeat(2));
        written.map_err(io_error("writing the anchor"))?;
        (self.counter, self.latest) = (counter, slot);
        Ok(())
    }
}

/// The highest format that the file names, whichever that is; none if it is damaged beyond that.
pub(crate) fn format_of(file: &dyn File) -> std::io::Result<Option<u32>> {
    let mut bytes = vec![0; file.len()?.min(FILE_BYTES) as usize];
    file.read_at(0, &mut bytes)?;
    let copies = || bytes.chunks(COPY_BYTES);
    let sound = copies().filter_map(Record::decode);
    if let Some(format) = sound.map(|record| record.identity.format).max() {
        return Ok(Some(format));
    }
    // The records of a later format may look different. No accident writes the same small number into all of them.
    let mut numbers = copies().filter_map(|copy| Fields(copy.get(8..)?).u32().ok());
    let first = numbers.next().filter(|it| (1..=MAX_FORMAT).contains(it));
    Ok(first.filter(|first| numbers.all(|it| it == *first)))
}

/// Where a slot begins.
fn place(slot: u64) -> u64 {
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

    /// The record at the beginning of a slot or of its second half, if it is sound.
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
                synced: Synced {
                    commit: fields.u64()?,
                    digest: Digest(fields.array()?),
                },
            })
        };
        record(&mut fields).ok()
    }
}
