//! Encodes one envelope of a batch, omitting the fields that follow from the previous envelope.
//!
//! The first byte, the head, holds the tag and the omission flags. A heartbeat of the next group therefore needs only
//! the head, commit index and round. Omission is mandatory, so that the encoding is canonical.
//!
//! An *envelope* is a Raft message with its group, sender and recipient.

use bytes::{BufMut, BytesMut};
use coracle_proto::{Envelope, GroupId, NodeId, ReplicaId, Term};

use super::reader::Reader;
use super::{CodecError, read, varint, write};

/// The minimum size of an envelope, which is just its head.
pub(super) const MIN_BYTES: usize = 1;

/// The mask for the message tag.
const TAG: u8 = 0x1f;
/// The group is the previous one plus one.
const NEXT_GROUP: u8 = 0x20;
/// The sender and recipient are those of the previous envelope.
const SAME_REPLICAS: u8 = 0x40;
/// The term is the previous one.
const SAME_TERM: u8 = 0x80;

/// Address and term of the previous envelope; zeros before the first.
#[derive(Debug, Clone, Copy)]
pub(super) struct Previous {
    group: GroupId,
    from: ReplicaId,
    to: ReplicaId,
    term: Term,
}

impl Previous {
    pub(super) fn none() -> Self {
        let nobody = ReplicaId {
            node: NodeId(0),
            born: 0,
        };
        Self {
            group: GroupId(0),
            from: nobody,
            to: nobody,
            term: 0,
        }
    }

    fn set(&mut self, envelope: &Envelope) {
        *self = Self {
            group: envelope.group,
            from: envelope.from,
            to: envelope.to,
            term: envelope.term,
        };
    }

    fn next_group(&self) -> GroupId {
        GroupId(self.group.0.wrapping_add(1))
    }
}

pub(super) fn put(out: &mut BytesMut, previous: &mut Previous, envelope: &Envelope) {
    let is_next_group = envelope.group == previous.next_group();
    let same_replicas = (envelope.from, envelope.to) == (previous.from, previous.to);
    let same_term = envelope.term == previous.term;
    let mut head = write::tag_of(&envelope.message);
    for (is_set, bit) in [
        (is_next_group, NEXT_GROUP),
        (same_replicas, SAME_REPLICAS),
        (same_term, SAME_TERM),
    ] {
        head |= if is_set { bit } else { 0 };
    }
    out.put_u8(head);
    if !is_next_group {
        varint::put(out, envelope.group.0);
    }
    if !same_replicas {
        write::replica(out, envelope.from);
        write::replica(out, envelope.to);
    }
    if !same_term {
        varint::put(out, envelope.term);
    }
    write::fields(out, &envelope.message);
    previous.set(envelope);
}

pub(super) fn read(reader: &mut Reader, previous: &mut Previous) -> Result<Envelope, CodecError> {
    let head = reader.byte("message")?;
    let group = match head & NEXT_GROUP != 0 {
        true => previous.next_group(),
        false => reject_redundant(
            GroupId(reader.varint("group")?),
            previous.next_group(),
            "group",
        )?,
    };
    let before = (previous.from, previous.to);
    let (from, to) = match head & SAME_REPLICAS != 0 {
        true => before,
        false => {
            let from = read::replica(reader, "sender")?;
            let to = read::replica(reader, "addressee")?;
            reject_redundant((from, to), before, "sender and addressee")?
        }
    };
    let term = match head & SAME_TERM != 0 {
        true => previous.term,
        false => reject_redundant(reader.varint("term")?, previous.term, "term")?,
    };
    let envelope = Envelope {
        group,
        from,
        to,
        term,
        message: read::message(reader, head & TAG)?,
    };
    previous.set(&envelope);
    Ok(envelope)
}

/// Refuses a value that should have been left out.
fn reject_redundant<T: PartialEq>(
    value: T,
    implied: T,
    field: &'static str,
) -> Result<T, CodecError> {
    match value == implied {
        true => Err(CodecError::Redundant { field }),
        false => Ok(value),
    }
}
