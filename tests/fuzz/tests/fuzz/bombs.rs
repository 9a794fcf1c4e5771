//! Batches that are small on the wire, and would be large in memory.

use bytes::Bytes;
use coracle_fuzz::{Tape, peak_bytes};
use coracle_transport::codec::decode;
use coracle_transport::{MAX_BATCH_MEMORY_BYTES, MAX_FRAME_BYTES, fuzzing};

/// The memory allowed regardless of the input size.
const SLACK: usize = 64 << 10;

/// The maximum overhead of a batch, excluding its filling.
const ROOM: usize = 64;

/// Fills a batch with up to the given number of bytes.
type Filling = fn(&mut Vec<u8>, &mut Tape<'_>, usize);

/// The kinds of filling, each in its smallest wire encoding.
const FILLINGS: &[Filling] = &[entries, payloads, replicas, envelopes, appends];

/// The header of an envelope that omits every optional field.
const SAID_BEFORE: u8 = 0xe0;

const APPEND: u8 = 3;
const SNAPSHOT: u8 = 8;
const WAKE: u8 = 17;

#[test]
fn batch_bombs() {
    fuzz!(40, 32, |tape: &[u8]| {
        let mut tape = Tape::new(tape);
        let filling = tape.pick(FILLINGS);
        let most = (1 << (10 + tape.below(15))) - ROOM;
        let mut batch = vec![1];
        filling(&mut batch, &mut tape, most);
        let batch = match tape.flag() {
            true => fuzzing::packed(&batch),
            false => batch.clone(),
        };
        let batch = Bytes::from(batch);
        if batch.len() > MAX_FRAME_BYTES {
            return;
        }
        let (_, peak) = peak_bytes(|| decode(batch));
        assert!(
            peak <= SLACK + MAX_BATCH_MEMORY_BYTES,
            "{peak} bytes of memory"
        );
    });
}

fn varint(out: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// One append of empty entries.
fn entries(out: &mut Vec<u8>, _: &mut Tape<'_>, most: usize) {
    let entry = [1, 1, 0, 0];
    out.push(1);
    out.push(SAID_BEFORE | APPEND);
    out.extend([0, 0, 0]);
    varint(out, most / entry.len());
    out.extend(entry.iter().cycle().take(most));
}

/// One append of entries with payloads that are copied.
fn payloads(out: &mut Vec<u8>, tape: &mut Tape<'_>, most: usize) {
    let length = 1 + tape.byte() % 127;
    let mut entry = vec![1, 1, 1, length];
    entry.resize(entry.len() + usize::from(length), 0);
    let count = most / entry.len();
    out.push(1);
    out.push(SAID_BEFORE | APPEND);
    out.extend([0, 0, 0]);
    varint(out, count);
    out.extend(entry.iter().cycle().take(count * entry.len()));
}

/// One configuration of many voters.
fn replicas(out: &mut Vec<u8>, tape: &mut Tape<'_>, most: usize) {
    out.push(1);
    out.push(SAID_BEFORE | SNAPSHOT);
    out.extend([1, 1, 1]);
    let mut ids = Vec::new();
    let mut count = 0;
    // As many as two bytes have room for, or wider ones.
    let born = if tape.flag() { 1 } else { 128 };
    while ids.len() < most {
        varint(&mut ids, count / born);
        varint(&mut ids, count % born);
        count += 1;
    }
    varint(out, count);
    out.extend(ids);
    out.extend([0, 0, 0, 0]);
}

/// Many messages without fields.
fn envelopes(out: &mut Vec<u8>, _: &mut Tape<'_>, most: usize) {
    let count = most.min(coracle_transport::MAX_BATCH_ENVELOPES);
    varint(out, count);
    out.extend(std::iter::repeat_n(SAID_BEFORE | WAKE, count));
}

/// Many appends, each of a few entries.
fn appends(out: &mut Vec<u8>, tape: &mut Tape<'_>, most: usize) {
    let mut one = Vec::new();
    one.push(SAID_BEFORE | APPEND);
    let few = 1 + tape.byte() % 64;
    one.extend([0, 0, 0, few]);
    one.extend([1, 1, 0, 0].iter().cycle().take(4 * usize::from(few)));
    let count = (most / one.len()).min(coracle_transport::MAX_BATCH_ENVELOPES);
    varint(out, count);
    out.extend(one.iter().cycle().take(count * one.len()));
}
