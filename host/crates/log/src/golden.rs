//! Golden bytes of everything that this crate stores; `docs/internals/formats.md` tells how they change.

use bytes::Bytes;
use coracle_contract::Digest;
use coracle_driver::{Floor, Section, SnapshotRef};
use coracle_golden::check;
use coracle_proto::{
    Configuration, Entry, EntryKind, GroupId, HardState, LogId, NodeId, ReplicaId,
};

use crate::anchor::{self, DurableCommit};
use crate::identity::Identity;
use crate::journal::Frame;
use crate::record::{Cause, Record, ReplicaState};
use crate::row;
use crate::snapshot_format::{ChunkHead, Head, decode_trailer, encode_trailer};

fn replica(node: u64) -> ReplicaId {
    ReplicaId {
        node: NodeId(node),
        born: 7 * node,
    }
}

fn configuration() -> Configuration {
    Configuration {
        index: 40,
        voters: [replica(1), replica(2)].into(),
        outgoing: [replica(1)].into(),
        learners: [replica(3)].into(),
        learners_next: [replica(4)].into(),
        witnesses: [replica(2)].into(),
        auto_leave: true,
    }
}

fn floor() -> Floor {
    Floor {
        last: LogId {
            term: 3,
            index: 100,
        },
        configuration: configuration(),
        snapshot: Some(SnapshotRef {
            last: LogId { term: 2, index: 90 },
            configuration: Configuration::default(),
            digest: Digest([0xab; 32]),
            plugin: Digest([0xcd; 32]),
        }),
    }
}

fn identity() -> Identity {
    Identity {
        format: crate::LOG_FORMAT,
        store: *b"sixteen of bytes",
        node: NodeId(5),
    }
}

fn records() -> Vec<(&'static str, Record)> {
    let group = GroupId(9);
    let hard_state = HardState {
        term: 4,
        vote: Some(replica(2)),
    };
    let state = |cause| Record::State {
        group,
        cause,
        state: Box::new(ReplicaState {
            born: 14,
            hard_state,
            applied: 95,
            floor: floor(),
        }),
    };
    let entry = |kind, payload| Record::Entry {
        group,
        entry: Entry {
            term: 4,
            index: 101,
            kind,
            payload: Bytes::from_static(payload),
        },
    };
    vec![
        ("state-host", state(Cause::Host)),
        ("state-compact", state(Cause::Compact)),
        ("state-install", state(Cause::Install)),
        ("state-rebase", state(Cause::Rebase)),
        ("hard-state", Record::HardState { group, hard_state }),
        ("entry-noop", entry(EntryKind::Noop, b"")),
        ("entry-normal", entry(EntryKind::Normal, b"payload")),
        (
            "entry-configuration",
            entry(EntryKind::Configuration, b"configuration"),
        ),
        ("applied", Record::Applied { group, index: 99 }),
        ("removed", Record::Removed { group, born: 14 }),
    ]
}

#[test]
fn a_record_of_every_kind_has_its_golden_bytes() {
    check_records("golden/records.v1.hex", &records());
    let known_in = Record::KnownIn {
        group: GroupId(9),
        term: 3,
    };
    check_records("golden/records-progress.v1.hex", &[("known-in", known_in)]);
}

fn check_records(path: &str, records: &[(&'static str, Record)]) {
    check(
        path,
        records,
        |record| {
            let mut out = Vec::new();
            record.encode(&mut out);
            out
        },
        |bytes| Record::decode(bytes).expect("a record").0,
    );
}

/// Also the payload of an entry that changes the members.
#[test]
fn a_configuration_has_its_golden_bytes() {
    let founded = Configuration::initial([1, 2, 3].map(NodeId));
    check(
        "golden/configuration.v1.hex",
        &[("founded", founded), ("changing", configuration())],
        |configuration| configuration.encode().into(),
        |bytes| Configuration::decode(bytes).expect("a configuration"),
    );
}

#[test]
fn a_row_has_its_golden_bytes() {
    check(
        "golden/row.v1.hex",
        &[("seventh", b"a stream of records".to_vec())],
        |stream| row::rows(7, 3, stream).next().expect("one row").1,
        |bytes| {
            let row = row::parse(7, bytes, true).expect("a row");
            assert_eq!((row.first, row.position, row.count), (3, 0, 1));
            assert!(row.intact);
            row.body.to_vec()
        },
    );
}

#[test]
fn a_frame_of_the_journal_has_its_golden_bytes() {
    check(
        "golden/journal.v1.hex",
        &[("seventh", (7, 3, b"a stream of records".to_vec()))],
        |(commit, first, stream)| {
            Frame {
                synced: DurableCommit::of(*commit, stream),
                first: *first,
                stream,
            }
            .encode(&identity().store)
        },
        |bytes| {
            let frame = Frame::decode(bytes, &identity().store).expect("a frame");
            (frame.synced.commit, frame.first, frame.stream.to_vec())
        },
    );
}

#[test]
fn identity_and_anchor_have_their_golden_bytes() {
    check(
        "golden/identity.v1.hex",
        &[("node-5", identity())],
        Identity::encode,
        |bytes| Identity::decode(bytes).expect("an identity"),
    );
    let record = anchor::Record {
        counter: 300,
        identity: identity(),
        synced: DurableCommit {
            commit: 77,
            digest: Digest([0xcd; 32]),
        },
    };
    check(
        "golden/anchor.v1.hex",
        &[("commit-77", record)],
        anchor::Record::encode,
        |bytes| anchor::Record::decode(bytes).expect("a record of the anchor"),
    );
}

#[test]
fn the_parts_of_a_snapshot_file_have_their_golden_bytes() {
    let head = Head {
        group: GroupId(9),
        last: LogId { term: 2, index: 90 },
        below: None,
        links: Vec::new(),
        header: b"the header of the fsm".to_vec(),
    };
    check(
        "golden/snapshot-head.v1.hex",
        &[("group-9", head.clone())],
        Head::encode,
        |bytes| Head::decode(bytes).expect("a head"),
    );
    let below = Some((LogId { term: 1, index: 70 }, Digest([0xab; 32])));
    let linked = |below| Head {
        below,
        links: vec![(300, 7), (5 << 30, u128::MAX - 1)],
        ..head.clone()
    };
    check(
        "golden/snapshot-head.v3.hex",
        &[("linked", linked(None)), ("linked-layer", linked(below))],
        Head::encode,
        |bytes| Head::decode(bytes).expect("a head"),
    );
    check(
        "golden/snapshot-head.v2.hex",
        &[("layer", Head { below, ..head })],
        Head::encode,
        |bytes| Head::decode(bytes).expect("a head"),
    );
    let chunk = |section| ChunkHead::of(section, b"state");
    check(
        "golden/snapshot-chunk.v1.hex",
        &[
            ("sessions", chunk(Section::Sessions)),
            ("state", chunk(Section::State)),
            ("pages", chunk(Section::Pages)),
        ],
        |chunk| chunk.encode().to_vec(),
        |bytes| ChunkHead::decode(bytes.try_into().expect("nine bytes")).expect("a chunk"),
    );
    check(
        "golden/snapshot-chunk.v2.hex",
        &[("rows", chunk(Section::Rows))],
        |chunk| chunk.encode().to_vec(),
        |bytes| ChunkHead::decode(bytes.try_into().expect("nine bytes")).expect("a chunk"),
    );
    check(
        "golden/snapshot-trailer.v1.hex",
        &[("length-300", (300, Digest([0xef; 32])))],
        |(len, digest)| encode_trailer(*len, digest),
        |bytes| decode_trailer(bytes.try_into().expect("45 bytes")).expect("a trailer"),
    );
}
