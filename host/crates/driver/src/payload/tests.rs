use bytes::Bytes;
use coracle_contract::{Digest, FrameError, Limits};
use proptest::prelude::*;

use super::*;

fn command(body: &[u8], key: Option<[u8; 16]>) -> Command {
    Command {
        body: Bytes::copy_from_slice(body),
        key,
        caller: None,
    }
}

fn spec() -> MachineSpec {
    MachineSpec {
        plugin: Digest([7; 32]),
        config: vec![("a".into(), "b".into())],
        // The default at the time when the golden file was written.
        limits: Limits {
            state_fuel_per_mib: 200_000_000,
            ..Limits::default()
        },
        contract: "0.1.0".into(),
        epoch: 1,
    }
}

fn decoded_group(payload: &Bytes) -> Batch {
    match decode(payload).expect("decodes").body {
        Body::Commands(group) => group,
        other => panic!("not a group: {other:?}"),
    }
}

/// Encodes a decoded payload again.
fn encode(payload: &Payload) -> Vec<u8> {
    encode_host(payload.time, payload.seed, &payload.body).into()
}

#[test]
fn every_payload_has_its_golden_bytes() {
    let commands = [command(b"ab", None), command(b"", Some([5; 16]))];
    let commands = decoded_group(&encode_commands(0, [0; 32], &commands));
    let restore = |fresh| Body::Restore {
        image: Digest([4; 32]),
        fresh,
        fills_indexes: false,
    };
    let payload = |body| Payload {
        monotonic: None,
        time: 0x0102,
        seed: [9; 32],
        body,
    };
    coracle_golden::check(
        "golden/payload.v1.hex",
        &[
            ("commands", payload(Body::Commands(commands))),
            ("create", payload(Body::Create(spec()))),
            ("activate", payload(Body::Activate(spec()))),
            ("checkpoint", payload(Body::Checkpoint)),
            ("retire", payload(Body::Retire)),
            ("restore", payload(restore(false))),
            ("restore-fresh", payload(restore(true))),
            ("epoch", payload(Body::Epoch(2))),
            ("skip", payload(Body::Skip { index: 70_000 })),
            ("export", payload(Body::Export)),
        ],
        encode,
        |bytes| decode(&Bytes::copy_from_slice(bytes)).expect("decodes"),
    );
    coracle_golden::check(
        "golden/payload-rewind.v1.hex",
        &[("rewind", payload(Body::Rewind))],
        encode,
        |bytes| decode(&Bytes::copy_from_slice(bytes)).expect("decodes"),
    );
    let timers = |founders: &[u64]| {
        let founders = founders.iter().copied().map(NodeId).collect();
        payload(Body::Timers { founders })
    };
    coracle_golden::check(
        "golden/payload-timers.v1.hex",
        &[("timers", timers(&[])), ("founders", timers(&[1, 2, 300]))],
        encode,
        |bytes| decode(&Bytes::copy_from_slice(bytes)).expect("decodes"),
    );
}

#[test]
fn the_entries_of_the_feature_timer_order_have_their_golden_bytes() {
    let timers = Body::OrderedTimers {
        founders: vec![NodeId(1), NodeId(300)],
        least_step: 70_000,
    };
    coracle_golden::check(
        "golden/payload-timer-order.v1.hex",
        &[("timers", timers), ("rewind", Body::RewindWithHooks)],
        |body| encode_host(0x0102, [9; 32], body).to_vec(),
        |bytes| {
            decode(&Bytes::copy_from_slice(bytes))
                .expect("decodes")
                .body
        },
    );
}

#[test]
fn the_entries_of_the_feature_schema_changes_have_their_golden_bytes() {
    let (id, plugin) = (300, Digest([4; 32]));
    let dropped = vec![crate::rollback::Field(vec![None, Some(b"age".into())])];
    let entries = [
        (
            "begin",
            MigrationEntry::Begin {
                plugin,
                is_rollback: true,
                dropped,
                request: vec![1, 2],
            },
        ),
        (
            "step",
            MigrationEntry::Step {
                id,
                plugin,
                rows: 500,
            },
        ),
        (
            "abort",
            MigrationEntry::Abort {
                id,
                reason: "cancelled".into(),
            },
        ),
        ("release", MigrationEntry::Release { plugin }),
    ];
    coracle_golden::check(
        "golden/payload-migration.v1.hex",
        &entries.map(|(name, entry)| (name, Body::Migration(entry))),
        |body| encode_host(0x0102, [9; 32], body).to_vec(),
        |bytes| {
            decode(&Bytes::copy_from_slice(bytes))
                .expect("decodes")
                .body
        },
    );
}

#[test]
fn restores_that_fill_indexes_have_their_golden_bytes() {
    let (image, fills_indexes) = (Digest([4; 32]), true);
    coracle_golden::check(
        "golden/payload-restores.v2.hex",
        &[
            (
                "restore",
                Body::Restore {
                    image,
                    fresh: false,
                    fills_indexes,
                },
            ),
            (
                "create-from",
                Body::CreateFrom {
                    image,
                    spec: spec(),
                    fills_indexes,
                },
            ),
        ],
        |body| encode_host(0x0102, [9; 32], body).to_vec(),
        |bytes| {
            decode(&Bytes::copy_from_slice(bytes))
                .expect("decodes")
                .body
        },
    );
}

#[test]
fn the_entries_about_failed_work_have_their_golden_bytes() {
    use crate::failed_work::{WorkAction, WorkSelection};
    let retry = FailedWorkEntry {
        action: WorkAction::Retry {
            resends_unknown: true,
        },
        selection: WorkSelection {
            ids: ["msg_1".into()].into(),
            link: Some("savings".into()),
            method: Some("deposit".into()),
        },
    };
    let drop = FailedWorkEntry {
        action: WorkAction::Drop,
        selection: WorkSelection::default(),
    };
    let upgrade = Body::ActivateDroppingTimers(spec());
    let named = attachment_of(&encode_host(0, [0; 32], &upgrade));
    assert_eq!(named, Some(Attachment::Plugin(spec().plugin)));
    coracle_golden::check(
        "golden/payload-failed-work.v1.hex",
        &[
            ("retry", Body::FailedWork(retry)),
            ("drop", Body::FailedWork(drop)),
            ("upgrade", upgrade),
        ],
        |body| encode_host(0x0102, [9; 32], body).to_vec(),
        |bytes| {
            decode(&Bytes::copy_from_slice(bytes))
                .expect("decodes")
                .body
        },
    );
}

#[test]
fn the_entries_of_the_feature_restores_have_their_golden_bytes() {
    let (image, spec) = (Digest([4; 32]), spec());
    let create = Body::CreateFrom {
        image,
        spec,
        fills_indexes: false,
    };
    let named = attachment_of(&encode_host(0, [0; 32], &create));
    assert_eq!(named, Some(Attachment::Image(image)));
    coracle_golden::check(
        "golden/payload-restores.v1.hex",
        &[("create-from", create), ("start", Body::Start)],
        |body| encode_host(0x0102, [9; 32], body).to_vec(),
        |bytes| {
            decode(&Bytes::copy_from_slice(bytes))
                .expect("decodes")
                .body
        },
    );
}

#[test]
fn a_tentative_command_has_its_golden_bytes() {
    let key = Some([5; 16]);
    let proposals = vec![
        Proposal::Tentative(command(b"ab", key)),
        Proposal::Command(command(b"ab", key)),
        Proposal::Tentative(command(b"c", None)),
    ];
    coracle_golden::check(
        "golden/payload-tentative.v1.hex",
        &[("tentative", proposals)],
        |proposals| encode_proposals(0x0102, [9; 32], proposals).to_vec(),
        |bytes| {
            let batch = decoded_group(&Bytes::copy_from_slice(bytes));
            let proposal = |at: usize| {
                let command = command(batch.body(at), batch.headers()[at].key);
                match batch.is_tentative(at) {
                    true => Proposal::Tentative(command),
                    false => Proposal::Command(command),
                }
            };
            let written = encode_host(0x0102, [9; 32], &Body::Commands(batch.clone()));
            assert_eq!(written, bytes);
            (0..batch.len()).map(proposal).collect()
        },
    );
}

#[test]
fn a_decoded_batch_is_written_as_it_was_proposed() {
    let named = Command {
        caller: Some("ann".into()),
        ..command(b"ab", Some([5; 16]))
    };
    let run = Run {
        sequence: Sequence {
            session: [3; 16],
            since: 300,
            first: 5,
            acknowledged: 3,
            strict: true,
        },
        bodies: ["c".into(), "".into()].into(),
        caller: Some("bo".into()),
    };
    let proposals = [Proposal::Command(named), Proposal::Run(run)];
    let proposed = encode_proposals(7, [9; 32], &proposals);
    assert_eq!(encode(&decode(&proposed).expect("decodes")), proposed);
}

#[test]
fn an_export_is_a_checkpoint_where_a_node_may_not_know_images() {
    let export = |epoch| Body::export(Some(&spec().in_epoch(epoch)));
    assert_eq!((export(3), export(4)), (Body::Checkpoint, Body::Export));
    assert_eq!(Body::export(None), Body::Checkpoint);
}

#[test]
fn a_run_has_its_golden_bytes_and_stays_inside_its_batch() {
    let sequence = Sequence {
        session: [3; 16],
        since: 300,
        first: 5,
        acknowledged: 3,
        strict: true,
    };
    let run = Run {
        sequence,
        bodies: ["ab".into(), "".into()].into(),
        caller: None,
    };
    let encode =
        |run: &Run| encode_proposals(0x0102, [9; 32], &[Proposal::Run(run.clone())]).to_vec();
    for count in [0, 3] {
        let mut raw = encode(&run);
        raw[HEADER_BYTES + 5] = count;
        assert_eq!(decode(&raw.into()), Err(PayloadError::Run { ordinal: 0 }));
    }
    coracle_golden::check(
        "golden/payload-run.v1.hex",
        &[("run", run)],
        encode,
        |bytes| {
            let batch = decoded_group(&Bytes::copy_from_slice(bytes));
            let RunHeader { ordinals, sequence } = batch.runs()[0].clone();
            let bodies = ordinals
                .map(|at| Bytes::copy_from_slice(batch.body(at)))
                .collect();
            Run {
                sequence,
                bodies,
                caller: None,
            }
        },
    );
}

#[test]
fn an_entry_that_has_another_skipped_is_known_without_decoding_the_rest() {
    let host = |entry| encode_host(1, [0; 32], &entry);
    assert_eq!(skips(&host(Body::Skip { index: 7 })), Some(7));
    assert_eq!(skips(&host(Body::Epoch(7))), None);
    assert_eq!(skips(&[]), None);
}

#[test]
fn the_frame_is_the_entrys_own_bytes() {
    let payload = encode_commands(1, [0; 32], &[command(b"x", None), command(b"yz", None)]);

    let group = decoded_group(&payload);

    let at = payload.len() - group.frame().len();
    assert_eq!(group.frame().as_ptr(), payload[at..].as_ptr());
    assert_eq!(group.frame_of(&[0, 1]), *group.frame());
    assert_eq!(
        group.frame_of(&[1]),
        &[1, 0, 0, 0, 2, 0, 0, 0, b'y', b'z'][..]
    );
}

#[test]
fn who_gave_a_command_stands_beside_it() {
    let by = |name: &str| Command {
        caller: Some(name.into()),
        ..command(b"x", Some([7; 16]))
    };
    let commands = [by("shop/till"), command(b"x", None), by("")];

    let group = decoded_group(&encode_commands(1, [0; 32], &commands));

    let callers = [0, 1, 2, 3].map(|ordinal| group.caller(ordinal));
    assert_eq!(callers, [Some(&b"shop/till"[..]), None, Some(b""), None]);
    assert_eq!(group.headers()[0].key, Some([7; 16]));
}

#[test]
fn what_does_not_fit_is_named() {
    let good = encode_commands(1, [0; 32], &[command(b"x", None)]);
    let with = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut raw = good.to_vec();
        change(&mut raw);
        decode(&Bytes::from(raw)).expect_err("is refused")
    };

    assert!(matches!(
        with(&|raw| raw[0] = 99),
        PayloadError::Kind { kind: 99 }
    ));
    assert!(matches!(
        with(&|raw| raw[1] = 3),
        PayloadError::Version { version: 3 }
    ));
    assert!(matches!(
        with(&|raw| raw[HEADER_BYTES + 4] = 16),
        PayloadError::Flags { flags: 16, .. }
    ));
    assert!(matches!(
        with(&|raw| raw[HEADER_BYTES + 5] = 2),
        PayloadError::Frame(FrameError::Short { .. })
    ));
    assert!(matches!(
        with(&|raw| raw.push(0)),
        PayloadError::Frame(FrameError::Trailing { extra: 1 })
    ));
    let empty = encode_commands(1, [0; 32], &[]);
    assert!(matches!(decode(&empty), Err(PayloadError::Count { .. })));
}

proptest! {
    #[test]
    fn groups_round_trip(
        time: u64,
        seed: [u8; 32],
        commands in prop::collection::vec(
            (prop::collection::vec(any::<u8>(), 0..40), prop::option::of(any::<[u8; 16]>())),
            1..20,
        ),
    ) {
        let commands: Vec<_> = commands.iter().map(|(body, key)| command(body, *key)).collect();

        let payload = encode_commands(time, seed, &commands);

        let group = decoded_group(&payload);
        prop_assert_eq!(time_of(&payload), Ok(time));
        prop_assert_eq!(group.len(), commands.len());
        for (ordinal, command) in commands.iter().enumerate() {
            prop_assert_eq!(group.headers()[ordinal].key, command.key);
            prop_assert_eq!(group.body(ordinal), &command.body[..]);
        }
    }

    #[test]
    fn a_shortened_payload_is_refused(cut in 0usize..80) {
        let payload = encode_commands(1, [1; 32], &[command(b"hello", Some([1; 16]))]);
        prop_assume!(cut < payload.len());
        prop_assert!(decode(&payload.slice(..cut)).is_err());
    }

    #[test]
    fn noise_never_panics(noise in prop::collection::vec(any::<u8>(), 0..300), kind in 0u8..7) {
        let mut raw = vec![kind, PAYLOAD_VERSION];
        raw.extend(noise);
        let _ = decode(&Bytes::from(raw));
    }
}

#[test]
fn rollbacks_have_their_golden_bytes() {
    let present = StateAfter::Present {
        dropped: vec![crate::rollback::Field(vec![None, Some(b"age".to_vec())])],
        drops_timers: true,
    };
    let (plugin, image, after) = (Digest([1; 32]), Digest([2; 32]), 300);
    let body = |state| Body::Rollback(Rollback { plugin, state });
    coracle_golden::check(
        "golden/payload-rollback.v1.hex",
        &[
            ("present", body(present)),
            ("replayed", body(StateAfter::Replayed { image, after })),
        ],
        |body| encode_host(7, [3; 32], body).to_vec(),
        |bytes| {
            decode(&Bytes::copy_from_slice(bytes))
                .expect("decodes")
                .body
        },
    );
}

#[test]
fn a_stamped_payload_has_its_golden_bytes() {
    let payload = Payload {
        time: 0x0102,
        seed: [9; 32],
        monotonic: Some(0x0304),
        body: Body::Skip { index: 7 },
    };
    assert_eq!(payload.version(), ClusterVersion::V0_5);
    coracle_golden::check(
        "golden/payload-stamped.v1.hex",
        &[("skip", payload)],
        |payload| {
            stamp(
                &encode_host(payload.time, payload.seed, &payload.body),
                0x0304,
            )
            .to_vec()
        },
        |bytes| decode(&Bytes::copy_from_slice(bytes)).expect("a payload"),
    );
}
