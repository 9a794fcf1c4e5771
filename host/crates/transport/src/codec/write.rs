//! Encodes messages.
//!
//! An *envelope* is a Raft message with its group, sender and recipient.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use coracle_proto::{
    AppendOutcome, Configuration, DEFAULT_PRIORITY, Entry, Envelope, LogId, Message, ReadMode,
    ReplicaId, SnapshotMeta,
};

use super::read::REPLICA_BYTES;
use super::reader::COPY_OVERHEAD;
use super::varint::{self, put};
use crate::limits::MEMORY_PER_WEIGHT;

pub(super) mod tag {
    pub(crate) const VOTE: u8 = 1;
    pub(crate) const VOTE_REPLY: u8 = 2;
    pub(crate) const APPEND: u8 = 3;
    pub(crate) const MATCHED: u8 = 4;
    pub(crate) const REJECTED: u8 = 5;
    pub(crate) const HEARTBEAT: u8 = 6;
    pub(crate) const HEARTBEAT_REPLY: u8 = 7;
    pub(crate) const SNAPSHOT: u8 = 8;
    pub(crate) const QUIESCE: u8 = 9;
    pub(crate) const TIMEOUT_NOW: u8 = 10;
    pub(crate) const READ_INDEX: u8 = 11;
    pub(crate) const READ_INDEX_GRANTED: u8 = 12;
    pub(crate) const READ_INDEX_REFUSED: u8 = 13;
    pub(crate) const LEASE_HEARTBEAT: u8 = 14;
    pub(crate) const HEARTBEAT_PROMISE: u8 = 15;
    pub(crate) const READ_LEASE: u8 = 16;
    pub(crate) const WAKE: u8 = 17;
}

/// Bits of the byte that ends the fixed sets of a configuration.
pub(super) mod flag {
    pub(crate) const AUTO_LEAVE: u8 = 1;
    pub(crate) const WITNESSES: u8 = 2;
}

/// The maximum encoded size of an envelope's address and term.
const ADDRESS: usize = 6 * varint::MAX_BYTES;
/// The maximum encoded size of a message without a list: one tag and four varints.
const FIXED: usize = 1 + 4 * varint::MAX_BYTES;
/// The maximum encoded size of an entry, excluding its payload.
const PER_ENTRY: usize = 3 * varint::MAX_BYTES + 1;
/// The maximum encoded size of a replica id.
const PER_REPLICA: usize = 2 * varint::MAX_BYTES;
/// The maximum encoded size of a configuration, excluding its members.
const CONFIGURATION: usize = 6 * varint::MAX_BYTES + 1;

/// Checks that a full frame cannot exceed the receiver's memory limit. Including its wire bytes, no element may need
/// more than [`MEMORY_PER_WEIGHT`] bytes of memory per byte of weight.
const _: () = {
    let spare_factor = MEMORY_PER_WEIGHT - 1;
    assert!(size_of::<Envelope>() <= spare_factor * (ADDRESS + FIXED));
    assert!(size_of::<Entry>() + COPY_OVERHEAD <= spare_factor * PER_ENTRY);
    assert!(REPLICA_BYTES <= spare_factor * PER_REPLICA);
};

/// Returns an upper bound on the encoded size of an envelope. Queue limits use this measure.
pub fn weight(envelope: &Envelope) -> usize {
    let lists = match &envelope.message {
        Message::Append { entries, .. } => entries
            .iter()
            .map(|entry| entry.payload.len() + PER_ENTRY)
            .sum(),
        Message::Snapshot { meta } => {
            let members = &meta.configuration;
            let sets = [
                &members.voters,
                &members.outgoing,
                &members.learners,
                &members.learners_next,
                &members.witnesses,
            ];
            let replicas: usize = sets.iter().map(|set| set.len()).sum();
            CONFIGURATION + replicas * PER_REPLICA
        }
        _ => 0,
    };
    // An Append has prev, commit and the count of its entries.
    ADDRESS + FIXED + lists
}

/// The tag that says which fields follow.
pub(super) fn tag_of(message: &Message) -> u8 {
    match message {
        Message::Vote { .. } => tag::VOTE,
        Message::VoteReply { .. } => tag::VOTE_REPLY,
        Message::Append { .. } => tag::APPEND,
        Message::AppendReply(AppendOutcome::Matched { .. }) => tag::MATCHED,
        Message::AppendReply(AppendOutcome::Rejected { .. }) => tag::REJECTED,
        Message::Heartbeat { lease: false, .. } => tag::HEARTBEAT,
        Message::Heartbeat { lease: true, .. } => tag::LEASE_HEARTBEAT,
        Message::HeartbeatReply { hold, priority, .. } => {
            match fits_short_reply(*hold, *priority) {
                true => tag::HEARTBEAT_REPLY,
                false => tag::HEARTBEAT_PROMISE,
            }
        }
        Message::Snapshot { .. } => tag::SNAPSHOT,
        Message::Quiesce { .. } => tag::QUIESCE,
        Message::TimeoutNow => tag::TIMEOUT_NOW,
        Message::ReadIndex { mode, .. } => match mode {
            ReadMode::Index => tag::READ_INDEX,
            ReadMode::Lease => tag::READ_LEASE,
        },
        Message::Wake => tag::WAKE,
        Message::ReadIndexReply { index: Some(_), .. } => tag::READ_INDEX_GRANTED,
        Message::ReadIndexReply { index: None, .. } => tag::READ_INDEX_REFUSED,
    }
}

/// Appends the fields that follow the tag.
pub(super) fn fields(out: &mut BytesMut, message: &Message) {
    match message {
        Message::Vote { kind, last } => {
            out.put_u8(*kind as u8);
            log_id(out, *last);
        }
        Message::VoteReply { kind, granted } => {
            out.put_slice(&[*kind as u8, u8::from(*granted)]);
        }
        Message::Append {
            prev,
            entries,
            commit,
        } => {
            log_id(out, *prev);
            put(out, *commit);
            put(out, entries.len() as u64);
            for item in entries {
                entry(out, item);
            }
        }
        Message::AppendReply(outcome) => append_outcome(out, *outcome),
        Message::Heartbeat { commit, round, .. } => {
            put(out, *commit);
            put(out, *round);
        }
        Message::HeartbeatReply {
            round,
            hold,
            priority,
        } => {
            put(out, *round);
            if !fits_short_reply(*hold, *priority) {
                put(out, u64::try_from(hold.as_micros()).unwrap_or(u64::MAX));
                out.put_u8(*priority);
            }
        }
        Message::Snapshot { meta } => snapshot_meta(out, meta),
        Message::Quiesce { last, commit } => {
            log_id(out, *last);
            put(out, *commit);
        }
        Message::TimeoutNow | Message::Wake => {}
        Message::ReadIndex { round, .. } => put(out, *round),
        Message::ReadIndexReply { round, index } => {
            put(out, *round);
            if let Some(index) = index {
                put(out, *index);
            }
        }
    }
}

/// Returns whether a heartbeat reply fits the short form: no promise and the default priority.
fn fits_short_reply(hold: Duration, priority: u8) -> bool {
    hold.is_zero() && priority == DEFAULT_PRIORITY
}

fn append_outcome(out: &mut BytesMut, outcome: AppendOutcome) {
    match outcome {
        AppendOutcome::Matched { index } => put(out, index),
        AppendOutcome::Rejected { rejected, hint } => {
            put(out, rejected);
            log_id(out, hint);
        }
    }
}

fn entry(out: &mut BytesMut, entry: &Entry) {
    put(out, entry.term);
    put(out, entry.index);
    out.put_u8(entry.kind as u8);
    put(out, entry.payload.len() as u64);
    out.put_slice(&entry.payload);
}

fn snapshot_meta(out: &mut BytesMut, meta: &SnapshotMeta) {
    log_id(out, meta.last);
    configuration(out, &meta.configuration);
}

fn configuration(out: &mut BytesMut, configuration: &Configuration) {
    put(out, configuration.index);
    replicas(out, &configuration.voters);
    replicas(out, &configuration.outgoing);
    replicas(out, &configuration.learners);
    replicas(out, &configuration.learners_next);
    let witnesses = !configuration.witnesses.is_empty();
    let auto_leave = if configuration.auto_leave {
        flag::AUTO_LEAVE
    } else {
        0
    };
    out.put_u8(auto_leave | if witnesses { flag::WITNESSES } else { 0 });
    if witnesses {
        replicas(out, &configuration.witnesses);
    }
}

fn replicas(out: &mut BytesMut, set: &BTreeSet<ReplicaId>) {
    put(out, set.len() as u64);
    for id in set {
        replica(out, *id);
    }
}

pub(super) fn replica(out: &mut BytesMut, id: ReplicaId) {
    put(out, id.node.0);
    put(out, id.born);
}

fn log_id(out: &mut BytesMut, id: LogId) {
    put(out, id.term);
    put(out, id.index);
}
