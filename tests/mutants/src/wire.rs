//! Frames, sound and damaged, and two nodes on loopback: the random search for bugs of the
//! transport.

mod loopback;

use bytes::{BufMut, Bytes, BytesMut};
use coracle_proto::{
    AppendOutcome, Entry, EntryKind, Envelope, GroupId, LogId, Message, NodeId, ReplicaId,
};
use coracle_transport::MAX_FRAME_BYTES;
use coracle_transport::codec::{CodecError, decode, encode, encode_packed};

pub(crate) use loopback::{foreign_sender, resumed_transfer};

use crate::storage::Random;

/// Set in the version byte of a compressed frame.
const PACKED: u8 = 0x80;

/// Envelopes of a drawn frame, at most.
const MAX_ENVELOPES: u64 = 6;

/// The interval between seeds that also test real connections.
const LOOPBACK_EVERY: u64 = 4;

/// Runs one seed.
pub(crate) fn run(seed: u64) -> Result<(), String> {
    let mut random = Random::new(seed);
    let batch = draw(&mut random);
    round_trip(&batch)?;
    trailing(&batch, random.below(40) as usize + 1)?;
    claim(MAX_FRAME_BYTES as u64 + 1 + random.below(1 << 20))?;
    if seed % LOOPBACK_EVERY == 1 {
        foreign_sender(3 + random.below(5))?;
        resumed_transfer(100_000, 1 + random.below(99_998))?;
    }
    Ok(())
}

fn draw(random: &mut Random) -> Vec<Envelope> {
    let replica = |random: &mut Random| ReplicaId {
        node: NodeId(1 + random.below(2)),
        born: random.below(2),
    };
    let envelope = |random: &mut Random| Envelope {
        group: GroupId(random.below(3)),
        from: replica(random),
        to: replica(random),
        term: 1 + random.below(2),
        message: message(random),
    };
    let count = 2 + random.below(MAX_ENVELOPES - 1);
    (0..count).map(|_| envelope(random)).collect()
}

fn message(random: &mut Random) -> Message {
    let id = LogId {
        term: 1,
        index: 1 + random.below(300),
    };
    match random.below(3) {
        0 => Message::AppendReply(AppendOutcome::Matched { index: id.index }),
        1 => Message::Heartbeat {
            commit: id.index,
            round: random.below(9),
            lease: false,
        },
        _ => Message::Append {
            prev: id,
            entries: vec![Entry {
                term: 1,
                index: id.index + 1,
                kind: EntryKind::Normal,
                payload: Bytes::from(vec![7; random.below(700) as usize]),
            }],
            commit: 0,
        },
    }
}

/// Checks that a batch decodes to what was encoded.
pub(crate) fn round_trip(batch: &[Envelope]) -> Result<(), String> {
    for frame in [encode(batch), encode_packed(batch)] {
        match decode(frame) {
            Ok(found) if found == batch => {}
            found => return Err(format!("round trip gives {found:?}")),
        }
    }
    Ok(())
}

/// Checks that a frame with trailing bytes is rejected.
pub(crate) fn trailing(batch: &[Envelope], bytes: usize) -> Result<(), String> {
    let mut frame = BytesMut::from(&encode(batch)[..]);
    frame.extend(std::iter::repeat_n(0, bytes));
    match decode(frame.freeze()) {
        Err(CodecError::Trailing { .. }) => Ok(()),
        found => Err(format!("trailing bytes: {found:?}")),
    }
}

/// Checks that nothing is allocated for a compressed frame whose claimed size exceeds the limit.
pub(crate) fn claim(claimed: u64) -> Result<(), String> {
    let mut frame = BytesMut::new();
    frame.put_u8(1 | PACKED);
    let mut rest = claimed;
    while rest >= 0x80 {
        frame.put_u8(rest as u8 | 0x80);
        rest >>= 7;
    }
    frame.put_u8(rest as u8);
    frame.put_bytes(0, MAX_FRAME_BYTES / 200);
    match decode(frame.freeze()) {
        Err(CodecError::Uncompressed { .. }) => Ok(()),
        found => Err(format!("claimed length: {claimed} bytes give {found:?}")),
    }
}
