//! Golden bytes of what the driver puts into a snapshot file: the header, remembered commands, timers and events.

use coracle_contract::rows::{RowsSummary, TableSummary};
use coracle_contract::{Digest, Effect, Environment, FailureClass, Limits, MachineSpec};
use coracle_golden::check;
use coracle_proto::{Configuration, GroupId, LogId, NodeId};

use super::chain::Chain;
use super::effects::Change;
use super::header::{SessionSummary, SnapshotHeader};
use super::host_state::{HostRecord, HostState};
use super::key_archive::{ArchivedKey, KeyArchive};
use super::keys::KeyedOutcome;
use super::sessions::Record;
use super::verdict::Verdict;
use crate::links::{FailedMessage, LinkRecord};
use crate::task::{Outcome, Step};
use crate::version::ClusterVersion;

#[test]
fn the_header_of_a_snapshot_has_its_golden_bytes() {
    let mut chain = Chain::new();
    (1..=300).for_each(|index| chain.push(index, &[], None));
    let header = SnapshotHeader {
        group: GroupId(9),
        last: LogId {
            term: 2,
            index: 300,
        },
        configuration: Configuration::initial([1, 2, 3].map(NodeId)),
        environment: Environment {
            index: 300,
            time: 1_700_000_000_000_000_000,
            seed: [9; 32],
        },
        spec: MachineSpec {
            plugin: Digest([7; 32]),
            config: vec![("size".into(), "9".into())],
            // The default of the time in which the golden file was written.
            limits: Limits {
                state_fuel_per_mib: 200_000_000,
                ..Limits::default()
            },
            contract: "0.1.0".into(),
            epoch: 1,
        },
        sessions: SessionSummary { commands: 5 },
        chain,
        skipped: 290,
        image: None,
        rows: None,
        version: Default::default(),
        keys: Default::default(),
    };
    check(
        "golden/snapshot-header.v1.hex",
        &[("group-9", header.clone())],
        SnapshotHeader::encode,
        |bytes| SnapshotHeader::decode(bytes).expect("a header"),
    );
    let image = Some(super::ImageSummary {
        digest: Digest([5; 32]),
        outline: vec![1, 2, 3],
        has_state: true,
        layers: 2,
        pages: 300,
    });
    let table = TableSummary {
        name: "orders".into(),
        bytes: 5 << 30,
        sum: u64::MAX - 1,
        versions: [(1, 300), (2, 5)].into(),
    };
    let with_rows = |image| SnapshotHeader {
        image,
        rows: Some(RowsSummary {
            tables: vec![table.clone()],
        }),
        ..header.clone()
    };
    check(
        "golden/snapshot-header.v3.hex",
        &[
            ("rows", with_rows(None)),
            ("rows-and-image", with_rows(image.clone())),
        ],
        SnapshotHeader::encode,
        |bytes| SnapshotHeader::decode(bytes).expect("a header"),
    );
    let mut archive = KeyArchive::default();
    archive.advance((2, 5), &Limits::default(), 9);
    archive.advance((2, 3_000_000_000_000), &Limits::default(), 9);
    archive.take([1; 16], &archived(Outcome::Done));
    let mut keys = archive.summary();
    keys.files = 3;
    let switched = SnapshotHeader {
        version: ClusterVersion::V0_5,
        keys,
        ..with_rows(image.clone())
    };
    check(
        "golden/snapshot-header.v4.hex",
        &[("archived-keys", switched)],
        SnapshotHeader::encode,
        |bytes| SnapshotHeader::decode(bytes).expect("a header"),
    );
    check(
        "golden/snapshot-header.v2.hex",
        &[("group-9", SnapshotHeader { image, ..header })],
        SnapshotHeader::encode,
        |bytes| SnapshotHeader::decode(bytes).expect("a header"),
    );
}

fn archived(outcome: Outcome) -> ArchivedKey {
    ArchivedKey::new(
        &Digest([2; 32]),
        LogId {
            term: 3,
            index: 400,
        },
        outcome,
    )
}

#[test]
fn archived_keys_have_their_golden_bytes() {
    let archived = |bytes| archived(Outcome::Ok(vec![7; bytes]));
    check(
        "golden/archived-keys.v1.hex",
        &[("small", archived(2)), ("large", archived(2000))],
        ArchivedKey::encode,
        |bytes| postcard::from_bytes(bytes).expect("a key"),
    );
}

#[test]
fn remembered_commands_have_their_golden_bytes() {
    let session = |outcome| KeyedOutcome {
        key: [3; 16],
        body: Digest([4; 32]),
        position: LogId {
            term: 2,
            index: 300,
        },
        outcome,
    };
    let failed = |step, class| {
        session(Outcome::HostEntryFailed {
            step,
            class,
            message: b"no".to_vec(),
        })
    };
    check(
        "golden/sessions.v1.hex",
        &[
            ("ok", session(Outcome::Ok(b"done".to_vec()))),
            ("refused", session(Outcome::Refused(b"no".to_vec()))),
            ("trap", session(Outcome::Failed(FailureClass::Trap))),
            ("fuel", session(Outcome::Failed(FailureClass::Fuel))),
            ("memory", session(Outcome::Failed(FailureClass::Memory))),
            ("stack", session(Outcome::Failed(FailureClass::Stack))),
            (
                "bad-result",
                session(Outcome::Failed(FailureClass::BadResult)),
            ),
            ("done", session(Outcome::Done)),
            ("skipped", session(Outcome::Skipped)),
            ("init-trapped", failed(Step::Init, Some(FailureClass::Trap))),
            ("restore-refused", failed(Step::Restore, None)),
        ],
        |session| postcard::to_stdvec(session).expect("plain data encodes"),
        |bytes| postcard::from_bytes(bytes).expect("a session"),
    );
}

#[test]
fn the_records_of_sessions_have_their_golden_bytes() {
    let (id, position) = (
        [3; 16],
        LogId {
            term: 2,
            index: 300,
        },
    );
    let outcome = Outcome::Ok(b"done".to_vec());
    check(
        "golden/session-records.v1.hex",
        &[
            ("ended", Record::Ended(200)),
            (
                "session",
                Record::Session {
                    id,
                    used: 300,
                    kept_from: 5,
                    stopped: true,
                },
            ),
            (
                "applied",
                Record::Kept(id, Verdict::Replayed { position, outcome }),
            ),
            (
                "too-large",
                Record::Kept(id, Verdict::TooLarge { bytes: 9, limit: 8 }),
            ),
        ],
        |record| postcard::to_stdvec(record).expect("plain data encodes"),
        |bytes| postcard::from_bytes(bytes).expect("a record"),
    );
}

#[test]
fn the_records_of_timers_and_events_have_their_golden_bytes() {
    let entry = Environment {
        index: 300,
        time: 1_700_000_000_000_000_000,
        seed: [9; 32],
    };
    let set = |due, command: &'static str| {
        let command = command.into();
        Change::Effect(0, Effect::Set { due, command })
    };
    let emit = |topic: &'static str| {
        let (topic, data) = (topic.into(), "1".into());
        Change::Effect(0, Effect::Emit { topic, data })
    };
    let fired = |command: &'static str, outcome| Change::Fired {
        command: command.into(),
        due: 5,
        outcome,
    };
    let changes = [
        set(entry.time + 9, "expire {}"),
        set(5, "gone {}"),
        fired("gone {}", Outcome::BadCall(b"no".to_vec())),
        fired("take {}", Outcome::NotYet(b"ready".to_vec())),
        emit("dropped"),
        emit("kept"),
    ];
    let limits = Limits {
        event_bytes: 150,
        ..Limits::default()
    };
    let (mut host_state, mut restored) = (HostState::default(), HostState::default());
    host_state.replace(200, None);
    host_state.on_spec_changed(
        &Environment {
            index: 250,
            ..entry
        },
        &limits,
    );
    // It goes into the outcome chain.
    assert_eq!(
        host_state.record(&entry, &changes, &limits, ClusterVersion::V0_4),
        6_841_430_611_843_228_134
    );
    let names = ["head", "timer", "dormant", "event"];
    check(
        "golden/table-records.v1.hex",
        &names
            .into_iter()
            .zip(host_state.records())
            .collect::<Vec<_>>(),
        |record| postcard::to_stdvec(record).expect("plain data encodes"),
        |bytes| postcard::from_bytes(bytes).expect("a record"),
    );
    host_state
        .records()
        .for_each(|record| restored.restore(record));
    assert!(host_state.take_discarded());
    assert_eq!(restored, host_state);
}

#[test]
fn the_records_of_links_have_their_golden_bytes() {
    let links = crate::links::golden::some_links();
    let names = "head restored rejected opening open message with-callback incoming kept closed ended blocked";
    let blocked = HostRecord::Blocked {
        command: b"pay {}".into(),
        link: "d".into(),
    };
    // A queue in memory shows its messages, which its own record leaves out.
    let encoded = links
        .records()
        .map(HostRecord::Link)
        .chain([blocked])
        .map(|record| postcard::to_stdvec(&record).unwrap());
    let records = Vec::from_iter(names.split(' ').zip(encoded));
    check(
        "golden/link-records.v1.hex",
        &records,
        Vec::clone,
        <[u8]>::to_vec,
    );
    let mut restored = HostState::default();
    for (_, bytes) in &records {
        restored.restore(postcard::from_bytes(bytes).expect("a record"));
    }
    assert_eq!(restored.links(), Some(&links));
}

#[test]
fn the_records_of_failed_work_have_their_golden_bytes() {
    let message = FailedMessage {
        link: "savings".into(),
        id: postcard::from_bytes(&[7; 16]).expect("an id"),
        time: 300,
        command: b"deposit {}".into(),
        outcome: coracle_contract::MessageOutcome::Refused,
        reason: "closed".into(),
    };
    let timer = HostRecord::Refused {
        command: b"charge {}".into(),
        reason: "not enough".into(),
    };
    check(
        "golden/failed-work-records.v1.hex",
        &[
            ("timer", timer),
            ("message", HostRecord::Link(LinkRecord::Failed(5, message))),
        ],
        |record| postcard::to_stdvec(record).expect("plain data encodes"),
        |bytes| postcard::from_bytes(bytes).expect("a record"),
    );
}

#[test]
fn the_time_of_the_last_dropped_work_in_a_snapshot_of_0_4_is_ignored() {
    let file = std::fs::read_to_string("golden/last-drop.v1.hex").expect("a golden file");
    let hex = file.split_whitespace().last().expect("a record");
    let digits = (0..hex.len()).step_by(2).map(|at| &hex[at..at + 2]);
    let record = Vec::from_iter(digits.map(|pair| u8::from_str_radix(pair, 16).expect("a byte")));
    assert_eq!(postcard::from_bytes(&record), Ok(Record::Ended(0)));
    assert!(super::state_file::decode_mark(&record).is_none());
    assert!(super::plugin_stats::PluginStats::decode(&record).is_none());
}
