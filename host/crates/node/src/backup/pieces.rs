//! Splits a snapshot into chunks (*pieces*) for a backup. Unchanged data yields identical pieces.
//!
//! ```text
//! piece    u8 kind | u32 length, little-endian | bytes
//! ```
//!
//! The header comes first, then the sections in their order, and last an end or a failure. A reader refuses a kind that
//! it does not know, so a new format must use new kind numbers.

use bytes::{Bytes, BytesMut};
use coracle_backup::MAX_CHUNK_BYTES;
use coracle_driver::Section;
use fastcdc::v2020::FastCDC;

use super::whole::FlatSnapshot;

/// The minimum, average and maximum size of a content-defined piece.
const PIECE_SIZES: (usize, usize, usize) = (64 << 10, 256 << 10, 1 << 20);

const HEAD_BYTES: usize = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Header = 1,
    Sessions = 2,
    State = 3,
    Pages = 4,
    End = 5,
    /// The transfer failed. The piece contains a human-readable reason.
    Failed = 6,
    /// Table rows, written inline instead of as references to table files.
    Rows = 7,
    /// The JSON record of an open link. A stream of linked fsms starts with one record per link, followed by `End` and
    /// then the states.
    Links = 8,
    /// The request's deadline has passed, but the node is still fetching a large snapshot.
    Waiting = 9,
}

/// A piece with an unknown kind or an excessive length.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node sends a piece of kind {0} with {1} bytes: use its release of coracle")]
pub(crate) struct Unknown(u8, usize);

impl Kind {
    const ALL: [Self; 9] = [
        Self::Header,
        Self::Sessions,
        Self::State,
        Self::Pages,
        Self::End,
        Self::Failed,
        Self::Rows,
        Self::Links,
        Self::Waiting,
    ];

    pub(crate) fn encode(self, bytes: &[u8]) -> Bytes {
        let length = (bytes.len() as u32).to_le_bytes();
        [&[self as u8], &length[..], bytes].concat().into()
    }
}

/// Removes and returns the first piece in `buffer`, if it is complete.
pub(crate) fn decode(buffer: &mut BytesMut) -> Result<Option<(Kind, Bytes)>, Unknown> {
    let Some(&[number, ref length @ ..]) = buffer.first_chunk::<HEAD_BYTES>() else {
        return Ok(None);
    };
    let length = u32::from_le_bytes(*length) as usize;
    let kind = Kind::ALL.into_iter().find(|kind| *kind as u8 == number);
    let kind = kind
        .filter(|_| length <= MAX_CHUNK_BYTES)
        .ok_or(Unknown(number, length))?;
    let end = HEAD_BYTES + length;
    Ok((buffer.len() >= end).then(|| (kind, buffer.split_to(end).freeze().slice(HEAD_BYTES..))))
}

/// A sink for pieces. Fails once the receiver is gone.
type PieceSink<'a> = &'a mut dyn FnMut(Bytes) -> anyhow::Result<()>;

/// Splits a snapshot into pieces and passes them to `emit`. Blocks.
pub(crate) fn cut(mut snapshot: FlatSnapshot, emit: PieceSink<'_>) -> anyhow::Result<()> {
    if let Some(image) = &mut snapshot.header.image {
        image.has_state = false;
    }
    emit(Kind::Header.encode(&snapshot.header.encode()))?;
    let (mut kind, mut window) = (Kind::Sessions, Vec::new());
    snapshot.sections(&mut |section, bytes| {
        let next = match section {
            Section::Sessions => Kind::Sessions,
            Section::Rows => Kind::Rows,
            Section::State => Kind::State,
            Section::Pages => Kind::Pages,
        };
        if next != kind {
            emit_pieces(&mut window, 0, kind, emit)?;
            kind = next;
        }
        if kind == Kind::Pages {
            return emit(kind.encode(bytes));
        }
        window.extend_from_slice(bytes);
        emit_pieces(&mut window, PIECE_SIZES.2, kind, emit)
    })?;
    emit_pieces(&mut window, 0, kind, emit)?;
    emit(Kind::End.encode(&[]))
}

/// Emits pieces until at most `max_remaining` bytes remain. Boundaries depend on the content, so an insertion does not
/// change all later pieces.
fn emit_pieces(
    window: &mut Vec<u8>,
    max_remaining: usize,
    kind: Kind,
    emit: PieceSink<'_>,
) -> anyhow::Result<()> {
    let (min_size, average_size, max_size) = PIECE_SIZES;
    while window.len() > max_remaining {
        let first = FastCDC::new(window, min_size, average_size, max_size).next();
        let length = first.map_or(window.len(), |chunk| chunk.length);
        emit(kind.encode(window.drain(..length).as_slice()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_piece_has_its_golden_bytes() {
        let names = [
            "header", "sessions", "state", "pages", "end", "failed", "rows", "links", "waiting",
        ];
        let pieces = Kind::ALL.map(|kind| (kind, Bytes::from("ab")));
        let all = Vec::from_iter(names.into_iter().zip(pieces));
        for (file, pieces) in [
            ("../../golden/backup-pieces.v1.hex", &all[..6]),
            ("../../golden/backup-pieces.v2.hex", &all[6..]),
        ] {
            coracle_golden::check(
                file,
                pieces,
                |(kind, bytes)| kind.encode(bytes).to_vec(),
                |bytes| decode(&mut bytes.into()).unwrap().unwrap(),
            );
        }
    }

    #[test]
    fn a_piece_waits_for_its_end_and_one_that_is_too_long_does_not() {
        let whole = Kind::Pages.encode(b"abc");
        for length in 0..whole.len() {
            assert_eq!(decode(&mut whole[..length].into()), Ok(None));
        }
        assert_eq!(
            decode(&mut [4, 0, 0, 0, 2][..].into()),
            Err(Unknown(4, 32 << 20))
        );
        assert_eq!(
            decode(&mut [10, 0, 0, 0, 0][..].into()),
            Err(Unknown(10, 0))
        );
    }
}
