//! The format in which committed entries are exported from a log and stored for a replay.
//!
//! ```text
//! version u32 | n x (index u64 | term u64 | kind u8 | length u32 | payload) | SHA-256 of all before
//! ```
//!
//! All numbers are little-endian. Each entry follows the one before it.

use bytes::{Buf as _, BufMut as _, Bytes};
use coracle_proto::{Entry, EntryKind, Index};

use crate::Hasher;

/// The version that this build writes, and the only one it reads.
pub const RECORDING_VERSION: u32 = 1;

/// The length of the header before each payload.
const HEADER_BYTES: usize = 8 + 8 + 1 + 4;

const DIGEST_BYTES: usize = 32;

/// An error from decoding a recording.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordingError {
    /// The digest does not match.
    #[error("the recorded entries are damaged or truncated: their digest does not match")]
    Damaged,
    /// The recording's version is unsupported.
    #[error(
        "the recorded entries have version {version}, but this build reads {RECORDING_VERSION}"
    )]
    Version {
        /// The version found.
        version: u32,
    },
    /// An entry is truncated, of an unknown kind, or not consecutive.
    #[error("the recorded entries are malformed after entry {after}")]
    Entry {
        /// The index of the last valid entry.
        after: Index,
    },
}

/// Encodes consecutive entries as a recording.
pub fn encode(entries: &[Entry]) -> Vec<u8> {
    let payloads: usize = entries
        .iter()
        .map(|entry| HEADER_BYTES + entry.payload.len())
        .sum();
    let mut out = Vec::with_capacity(4 + payloads + DIGEST_BYTES);
    out.put_u32_le(RECORDING_VERSION);
    for entry in entries {
        out.put_u64_le(entry.index);
        out.put_u64_le(entry.term);
        out.put_u8(entry.kind as u8);
        // The cast cannot truncate, because an entry has at most a few MiB.
        out.put_u32_le(entry.payload.len() as u32);
        out.put_slice(&entry.payload);
    }
    let digest = Hasher::digest(&[&out]).0;
    out.put_slice(&digest);
    out
}

/// Decodes a recording without copying payloads.
///
/// # Errors
/// Returns a [`RecordingError`] if the recording is corrupt or has an unsupported version.
pub fn decode(recording: &Bytes) -> Result<Vec<Entry>, RecordingError> {
    let end = recording.len().checked_sub(DIGEST_BYTES);
    let end = end.filter(|end| *end >= 4).ok_or(RecordingError::Damaged)?;
    if Hasher::digest(&[&recording[..end]]).0[..] != recording[end..] {
        return Err(RecordingError::Damaged);
    }
    let mut rest = recording.slice(..end);
    let version = rest.get_u32_le();
    if version != RECORDING_VERSION {
        return Err(RecordingError::Version { version });
    }
    let mut entries: Vec<Entry> = Vec::new();
    while !rest.is_empty() {
        let after = entries.last().map_or(0, |last| last.index);
        let entry = take(&mut rest).ok_or(RecordingError::Entry { after })?;
        if !entries.is_empty() && after.checked_add(1) != Some(entry.index) {
            return Err(RecordingError::Entry { after });
        }
        entries.push(entry);
    }
    Ok(entries)
}

fn take(rest: &mut Bytes) -> Option<Entry> {
    if rest.len() < HEADER_BYTES {
        return None;
    }
    let (index, term) = (rest.get_u64_le(), rest.get_u64_le());
    let kinds = [EntryKind::Noop, EntryKind::Normal, EntryKind::Configuration];
    let kind = rest.get_u8();
    let kind = kinds
        .into_iter()
        .find(|candidate| *candidate as u8 == kind)?;
    let length = rest.get_u32_le() as usize;
    let payload = (rest.len() >= length).then(|| rest.split_to(length))?;
    Some(Entry {
        term,
        index,
        kind,
        payload,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: Index, kind: EntryKind, payload: &'static [u8]) -> Entry {
        Entry {
            term: 2,
            index,
            kind,
            payload: Bytes::from_static(payload),
        }
    }

    fn entries() -> Vec<Entry> {
        vec![
            entry(7, EntryKind::Noop, b""),
            entry(8, EntryKind::Normal, b"put a 1"),
            entry(9, EntryKind::Configuration, b"n1"),
        ]
    }

    #[test]
    fn recorded_entries_have_their_golden_bytes() {
        coracle_golden::check(
            "golden/recording.v1.hex",
            &[("nothing", Vec::new()), ("entries", entries())],
            |entries| encode(entries),
            |bytes| decode(&Bytes::copy_from_slice(bytes)).expect("decodes"),
        );
    }

    #[test]
    fn every_wrong_or_missing_byte_is_noticed() {
        let whole = encode(&entries());
        for at in 0..whole.len() {
            let cut = Bytes::copy_from_slice(&whole[..at]);
            assert_eq!(decode(&cut), Err(RecordingError::Damaged), "{at}");
            let mut wrong = whole.clone();
            wrong[at] ^= 1;
            assert_eq!(decode(&wrong.into()), Err(RecordingError::Damaged), "{at}");
        }
    }

    #[test]
    fn a_gap_between_entries_is_refused() {
        let mut gap = entries();
        gap.remove(1);
        let refused = RecordingError::Entry { after: 7 };
        assert_eq!(decode(&encode(&gap).into()), Err(refused));
    }
}
