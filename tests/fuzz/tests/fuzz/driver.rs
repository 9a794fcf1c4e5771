//! Fuzzes the decoders of entries, snapshots, the cluster directory and guest output.

use bytes::Bytes;
use coracle_contract::{Digest, Limits, MachineSpec, Reply, read_outcomes};
use coracle_driver::directory::{
    AccessToken, DirectoryCommand, DirectoryState, Founder, GroupMembers, JoinToken, Link,
    MoveReason, NewFsm, NewNode, NodeRole, Placement, PlacementStep, Plugin, Refusal, ReplicaRule,
    Role, Scope,
};
use coracle_driver::failed_work::{FailedWorkEntry, WorkAction, WorkSelection};
use coracle_driver::fsm::{SnapshotHeader, fuzzing};
use coracle_driver::migration::MigrationEntry;
use coracle_driver::operations::{OperationAction, OperationEntry, Preparation};
use coracle_driver::payload::{self, Body};
use coracle_driver::recording;
use coracle_driver::rollback::{Field, Rollback, StateAfter};
use coracle_driver::task::Command;
use coracle_fuzz::{Tape, damaged, input, within};
use coracle_proto::{Entry, EntryKind, GroupId, NodeId, ReplicaId};
use sha2::{Digest as _, Sha256};

const SLACK: usize = 16 << 10;

fn spec() -> MachineSpec {
    MachineSpec {
        plugin: Digest([3; 32]),
        config: vec![("a".into(), "1".into()), ("b".into(), String::new())],
        limits: Limits::default(),
        contract: "0.1.0".into(),
        epoch: 1,
    }
}

fn payloads() -> Vec<Vec<u8>> {
    let command = |body: &'static [u8], key, caller: Option<&str>| Command {
        body: Bytes::from_static(body),
        key,
        caller: caller.map(str::to_owned),
    };
    let commands = [
        command(b"put a 1", Some([9; 16]), None),
        command(b"", None, Some("shop/till")),
    ];
    let hosts = [
        Body::Create(spec()),
        Body::Activate(spec()),
        Body::Checkpoint,
        Body::Export,
        Body::Rewind,
        Body::RewindWithHooks,
        Body::OrderedTimers {
            founders: vec![NodeId(1)],
            least_step: 5,
        },
        Body::CreateFrom {
            image: Digest([4; 32]),
            spec: spec(),
            fills_indexes: false,
        },
        Body::Start,
        Body::SetPaused(true),
        Body::ActivateDroppingTimers(spec()),
        Body::FailedWork(FailedWorkEntry {
            action: WorkAction::Drop,
            selection: WorkSelection {
                ids: ["msg_1".into()].into(),
                link: Some("out".into()),
                method: None,
            },
        }),
        Body::Epoch(2),
        Body::Retire,
        Body::Restore {
            image: Digest([4; 32]),
            fresh: true,
            fills_indexes: false,
        },
        Body::Skip { index: 5 },
        Body::Rollback(Rollback {
            plugin: Digest([4; 32]),
            state: StateAfter::Present {
                dropped: vec![Field(vec![None, Some(b"age".to_vec())])],
                drops_timers: true,
            },
        }),
        Body::Migration(MigrationEntry::Begin {
            plugin: Digest([4; 32]),
            is_rollback: true,
            dropped: vec![Field(vec![None, Some(b"age".to_vec())])],
            request: vec![1, 2],
        }),
        Body::Migration(MigrationEntry::Step {
            id: 5,
            plugin: Digest([4; 32]),
            rows: 300,
        }),
        Body::Migration(MigrationEntry::Abort {
            id: 5,
            reason: "cancelled".into(),
        }),
        Body::Operation(OperationEntry {
            id: 5,
            action: OperationAction::Prepare(Preparation::Seal {
                links: [("out".into(), 7)].into(),
                give_up: false,
            }),
        }),
        Body::Migration(MigrationEntry::Release {
            plugin: Digest([4; 32]),
        }),
        Body::Timers {
            founders: vec![NodeId(1), NodeId(300)],
        },
    ];
    let mut all = vec![payload::encode_commands(7, [1; 32], &commands).to_vec()];
    let sequence = coracle_driver::Sequence {
        session: [3; 16],
        since: 7,
        first: 5,
        acknowledged: 3,
        strict: true,
    };
    let run = coracle_driver::Run {
        sequence,
        bodies: ["a".into(), "b".into()].into(),
        caller: None,
    };
    all.push(payload::encode_proposals(7, [1; 32], &[coracle_driver::Proposal::Run(run)]).to_vec());
    all.extend(hosts.map(|entry| payload::encode_host(7, [1; 32], &entry).to_vec()));
    all
}

#[test]
fn entry_payload() {
    let seeds = [payloads(), crate::links::payloads()].concat();
    fuzz!(60_000, 256, |tape: &[u8]| {
        let bytes = Bytes::from(input(&mut Tape::new(tape), &seeds));
        let _ = payload::time_of(&bytes);
        let _ = payload::skips(&bytes);
        let Ok(decoded) = within(SLACK + 32 * bytes.len(), || payload::decode(&bytes)) else {
            return;
        };
        if let Body::Commands(batch) = &decoded.body {
            for run in batch.runs() {
                assert!(!run.ordinals.is_empty() && run.ordinals.end <= batch.len());
                assert!(run.ordinals.clone().all(|at| batch.run_of(at) == Some(run)));
            }
        }
        let again = payload::encode_host(decoded.time, decoded.seed, &decoded.body);
        assert_eq!(payload::decode(&again), Ok(decoded), "it comes back");
    });
}

#[test]
fn recorded_entries() {
    let entry = |index, payload: &[u8]| Entry {
        term: 1,
        index,
        kind: EntryKind::Normal,
        payload: Bytes::copy_from_slice(payload),
    };
    let all = (7..).zip(payloads());
    let all: Vec<Entry> = all.map(|(index, payload)| entry(index, &payload)).collect();
    let seeds = [&all[..0], &all[..1], &all].map(|entries| {
        let mut recording = recording::encode(entries);
        recording.truncate(recording.len() - 32);
        recording
    });
    fuzz!(60_000, 256, |tape: &[u8]| {
        // Add a matching digest, or every input would fail that check.
        let mut recorded = input(&mut Tape::new(tape), &seeds);
        let digest = Sha256::digest(&recorded);
        recorded.extend_from_slice(&digest);
        let recorded = Bytes::from(recorded);
        let read = within(SLACK + 8 * recorded.len(), || recording::decode(&recorded));
        if let Ok(entries) = read {
            assert_eq!(recording::encode(&entries), recorded, "one encoding only");
        }
    });
}

#[test]
fn guest_outcomes() {
    let seeds = [
        outcomes(&[]),
        outcomes(&[Reply::Ok(vec![1; 40].into()), Reply::Refused(Bytes::new())]),
        outcomes(&vec![Reply::Ok(vec![2].into()); 9]),
    ];
    let limits = Limits {
        reply_bytes: 100,
        group_reply_bytes: 300,
        ..Limits::default()
    };
    fuzz!(60_000, 256, |tape: &[u8]| {
        let mut tape = Tape::new(tape);
        let commands = *tape.pick(&[0usize, 2, 9, 1]);
        let frame = Bytes::from(input(&mut tape, &seeds));
        let allowed = SLACK + 64 * frame.len();
        let read = within(allowed, || read_outcomes(&frame, commands, &limits));
        if let Ok(replies) = read {
            assert_eq!(outcomes(&replies), frame, "one encoding only");
        }
    });
}

/// A frame as a guest answers it.
fn outcomes(replies: &[Reply]) -> Vec<u8> {
    let mut frame = (replies.len() as u32).to_le_bytes().to_vec();
    for reply in replies {
        let (status, bytes) = match reply {
            Reply::Ok(bytes) => (0, bytes),
            Reply::Refused(bytes) => (1, bytes),
        };
        frame.push(status);
        frame.extend((bytes.len() as u32).to_le_bytes());
        frame.extend(bytes);
    }
    frame
}

#[test]
fn guest_states() {
    let seeds = [
        br#"{"a":[1,-2.50e3,null,{"b":"\u00e9\ud83d\ude00\n"}],"c":true}"#.to_vec(),
        br#"{"~#state":1,"shared":[{}]} {"a":{"~#ref":0},"~#:{\"~#ref\":0}":[[]]}"#.to_vec(),
    ];
    fuzz!(30_000, 400, |tape: &[u8]| {
        let mut tape = Tape::new(tape);
        let (first, second) = (input(&mut tape, &seeds), input(&mut tape, &seeds));
        let refuses = |one: &[u8], other: &[u8]| {
            let most = 64 * 1024 + 1024 * (one.len() + other.len());
            within(most, || fuzzing::compare(one, other)).is_err_and(|error| error.refuses())
        };
        assert!(!refuses(&first, &first));
        assert_eq!(refuses(&first, &second), refuses(&second, &first));
    });
}

#[test]
fn sessions() {
    let seeds = [
        fuzzing::sessions(&[]),
        fuzzing::sessions(&[b"one".to_vec(), Vec::new(), vec![7; 300]]),
    ];
    fuzz!(30_000, 200, |tape: &[u8]| {
        let bytes = Bytes::from(input(&mut Tape::new(tape), &seeds));
        let read = within(256 * 1024 + 64 * bytes.len(), || {
            fuzzing::read(bytes.clone())
        });
        if let Some(again) = read {
            assert_eq!(
                fuzzing::read(again.clone().into()),
                Some(again),
                "it comes back"
            );
        }
    });
}

#[test]
fn snapshot_header() {
    let mut seeds = [false, true].map(fuzzing::snapshot_header).to_vec();
    let mut with_rows = SnapshotHeader::decode(&seeds[0]).expect("the seed is sound");
    with_rows.rows = crate::rows::some().summary();
    seeds.push(with_rows.encode());
    fuzz!(30_000, 200, |tape: &[u8]| {
        let bytes = input(&mut Tape::new(tape), &seeds);
        let read = within(SLACK + 128 * bytes.len(), || SnapshotHeader::decode(&bytes));
        if let Ok(header) = read {
            let again = SnapshotHeader::decode(&header.encode());
            assert_eq!(again, Ok(header), "it comes back");
        }
    });
}

#[test]
fn image_pages() {
    use coracle_contract::{Environment, Machines as _};
    let machines = coracle_doubles::kv::NativeKvs::new();
    machines.set_imaged(true);
    let (index, time, seed) = (1, 0, [0; 32]);
    let machine = machines.start(&spec(), &Environment { index, time, seed }, None, false);
    let image = machine
        .and_then(|mut machine| machine.freeze())
        .expect("it is imaged");
    let seeds = [fuzzing::pages(&*image)];
    assert_eq!(
        fuzzing::read_pages(seeds[0].clone().into()),
        7,
        "the seed is sound"
    );
    fuzz!(5_000, 200, |tape: &[u8]| {
        let bytes = input(&mut Tape::new(tape), &seeds);
        // A block has 64 KiB, packed and unpacked.
        within(SLACK + (256 << 10) + 2 * bytes.len(), || {
            fuzzing::read_pages(bytes.clone().into())
        });
    });
}

fn directory_commands() -> Vec<DirectoryCommand> {
    use DirectoryCommand as C;
    let node = NodeId(4);
    let replica = |node| ReplicaId {
        node: NodeId(node),
        born: 0,
    };
    let text = |text: &str| text.to_owned();
    let founder = |node: u64| Founder {
        node: NodeId(node),
        quic: format!("127.0.0.1:{node}"),
        http: format!("http://127.0.0.1:{node}"),
    };
    let (quic, http) = (text("127.0.0.1:4"), text("http://127.0.0.1:4"));
    vec![
        C::FoundCluster {
            cluster: text("c"),
            founders: (1..=3).map(founder).collect(),
        },
        C::RegisterPlugin {
            digest: Digest([3; 32]),
            plugin: Plugin {
                name: text("kv"),
                version: text("1"),
                bytes: 7,
            },
        },
        C::CreateFsm(NewFsm {
            name: text("a"),
            plugin: Digest([3; 32]),
            config: vec![(text("k"), text("v"))],
            limits: Limits::default(),
            nodes: (1..=3).map(NodeId).collect(),
        }),
        C::SetFsmPlugin {
            group: GroupId(3),
            plugin: Digest([3; 32]),
        },
        C::CreateToken {
            id: 5,
            token: JoinToken {
                verifier: [7; 32],
                role: NodeRole::Voter,
                expires: u64::MAX,
                uses_left: 9,
            },
        },
        C::AddNode(NewNode {
            token: 5,
            key: [1; 32],
            name: None,
            quic: quic.clone(),
            http: http.clone(),
        }),
        C::SetNodeRole {
            node,
            role: NodeRole::Learner,
            expected: None,
        },
        C::ReplaceNode {
            old: NodeId(1),
            new: node,
            expected: None,
        },
        C::CompleteStaging {
            node,
            expected: None,
        },
        C::SetNodeAddress {
            node,
            quic,
            http,
            expected: Some(3),
        },
        C::SetPriority {
            node,
            priority: 9,
            expected: None,
        },
        C::RemoveNode {
            node,
            expected: None,
        },
        C::DropNode {
            node,
            expected: None,
        },
        C::RevokeToken { id: 5 },
        C::ReportMembers {
            group: GroupId(3),
            members: GroupMembers {
                index: 9,
                voters: vec![replica(1), replica(2)],
                learners: vec![replica(4)],
                witnesses: Vec::new(),
            },
        },
        C::PlaceFsm {
            name: text("a"),
            placement: Placement::Nodes(vec![NodeId(1), node]),
        },
        C::RetireFsm { name: text("a") },
        C::DropFsm { group: GroupId(3) },
        C::FoundAccess {
            token: Digest([8; 32]),
        },
        C::CreateAccess {
            digest: Digest([9; 32]),
            by: Digest([8; 32]),
            token: AccessToken {
                principal: text("alice"),
                role: Role::Write,
                scope: Scope::Fsm(text("a")),
                expires: Some(1 << 39),
                parent: None,
            },
        },
        C::RevokeAccess {
            digest: Digest([8; 32]),
        },
    ]
}

/// Returns commands of placement, which follow the first two of [`directory_commands`].
fn placement_commands() -> Vec<DirectoryCommand> {
    let (group, nodes) = (GroupId(3), vec![NodeId(1), NodeId(2)]);
    let rule = ReplicaRule {
        replicas: Some(2),
        min: Some(1),
        max: Some(5),
    };
    let fsm = NewFsm {
        name: "a".into(),
        plugin: Digest([3; 32]),
        config: Vec::new(),
        limits: Limits::default(),
        nodes: nodes.clone(),
    };
    let create = |for_restore| DirectoryCommand::CreatePlacedFsm {
        fsm: fsm.clone(),
        replicas: 2,
        base: 7,
        for_restore,
    };
    let steps = [
        PlacementStep::SetClusterRule {
            rule,
            replace_after_seconds: Some(60),
        },
        PlacementStep::SetTenantRule {
            tenant: "default".into(),
            rule,
        },
        PlacementStep::SetCount {
            group,
            count: 3,
            by_admin: false,
        },
        PlacementStep::Move {
            group,
            before: nodes,
            after: vec![NodeId(1), NodeId(3)],
            reason: MoveReason::Balance,
        },
    ];
    [
        &[false, true].map(create)[..],
        &steps.map(DirectoryCommand::Placement),
    ]
    .concat()
}

/// Returns a cluster directory after the first `commands` commands that bootstrap it and place an fsm.
fn placed(commands: u64) -> DirectoryState {
    let mut state = DirectoryState::default();
    let all = directory_commands()
        .into_iter()
        .take(2)
        .chain(placement_commands());
    for (index, command) in (1..=commands).zip(all) {
        state.apply(index, 1, command).expect("the seed is sound");
    }
    state
}

/// Commands of one run, at most.
const MAX_COMMANDS: usize = 24;

/// Applies commands, some of them damaged, to the directory that is [`placed`] up to `index`.
fn direct(tape: &[u8], seeds: &[Vec<u8>], mut index: u64) {
    let (mut tape, mut state) = (Tape::new(tape), placed(index));
    while !tape.is_empty() && index < MAX_COMMANDS as u64 {
        index += 1;
        let time = tape.small(1 << 40);
        let seed = tape.pick(seeds).clone();
        let bytes = match tape.byte() % 3 {
            0 => damaged(&mut tape, seed),
            _ => seed,
        };
        let allowed = SLACK + 64 * bytes.len();
        let command = within(allowed, || DirectoryCommand::decode(&bytes));
        if let Ok(command) = command {
            let again = DirectoryCommand::decode(&command.encode());
            assert_eq!(again, Ok(command.clone()), "it comes back");
            let before = state.clone();
            if let Err(refusal) = state.apply(index, time, command) {
                assert_eq!(state, before, "what is refused changes nothing");
                assert_eq!(Refusal::decode(&refusal.encode()), Some(refusal));
            }
        }
    }
    assert_eq!(DirectoryState::decode(&state.encode()), Ok(state));
}

#[test]
fn directory() {
    let seeds = Vec::from_iter(directory_commands().iter().map(DirectoryCommand::encode));
    fuzz!(15_000, 300, |tape: &[u8]| {
        direct(tape, &seeds, 0);
    });
}

/// The directory begins with an fsm, because chance seldom creates the group that the commands name.
#[test]
fn placement() {
    let commands = [directory_commands(), placement_commands()].concat();
    let seeds = Vec::from_iter(commands.iter().map(DirectoryCommand::encode));
    fuzz!(5_000, 300, |tape: &[u8]| {
        direct(tape, &seeds, 3);
    });
}

/// The commands that link meet a directory that has an fsm already.
#[test]
fn routes() {
    let mut seeds = crate::links::golden("directory-links.v1");
    seeds.push(DirectoryCommand::RetireFsm { name: "a".into() }.encode());
    fuzz!(5_000, 300, |tape: &[u8]| {
        direct(tape, &seeds, 3);
    });
}

/// Returns the memory that serde may preallocate for the list of links: one item per input byte, up to 1 MiB.
fn room_for_links(bytes: usize) -> usize {
    (bytes * size_of::<(GroupId, String, Link)>()).min(1 << 20)
}

#[test]
fn directory_state() {
    let mut state = DirectoryState::default();
    let mut refused = Vec::new();
    for (index, command) in (1..).zip(directory_commands().into_iter().take(12)) {
        let name = format!("{command:?}");
        refused.extend(state.apply(index, 1, command).err().map(|why| (name, why)));
    }
    assert!(state.fsm("a").is_some(), "{refused:?}");
    let seeds = [
        state.encode(),
        placed(u64::MAX).encode(),
        DirectoryState::default().encode(),
        crate::links::golden("directory-state.v12").remove(0),
    ];
    fuzz!(15_000, 200, |tape: &[u8]| {
        let bytes = input(&mut Tape::new(tape), &seeds);
        let allowed = SLACK + 64 * bytes.len() + room_for_links(bytes.len());
        let read = within(allowed, || DirectoryState::decode(&bytes));
        if let Ok(state) = read {
            assert_eq!(DirectoryState::decode(&state.encode()), Ok(state));
        }
    });
}
