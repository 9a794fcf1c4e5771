//! The golden bytes of operations.

use coracle_contract::{Digest, Limits, MachineSpec};
use coracle_golden::check;
use coracle_proto::{GroupId, NodeId};

use super::*;
use crate::directory::{Author, DirectoryCommand, NewFsm, Placement, Refusal};
use crate::links::{Receiver, Resumption, Route};
use crate::payload::{Attachment, Body, attachment_of, decode, encode_host};

const IMAGE: Digest = Digest([5; 32]);

#[test]
fn steps_have_their_golden_bytes() {
    let (id, group) = (300, GroupId(9));
    let begin = |kind| {
        OperationStep::Begin(NewOperation {
            key: 1 << 100,
            by: Author::Unknown,
            timeout_seconds: 30,
            kind,
        })
    };
    let report = |report| OperationStep::Report { id, group, report };
    let fsm = Box::new(NewFsm {
        name: "b".into(),
        plugin: Digest([7; 32]),
        config: Vec::new(),
        limits: Limits::default(),
        nodes: vec![NodeId(1)],
    });
    let targets = [
        RestoreTarget::Existing { group, fresh: true },
        RestoreTarget::Halted {
            group: GroupId(11),
            base: 900,
        },
        RestoreTarget::New {
            fsm,
            replicas: Some(3),
            base: 500,
            placement: Some(Placement::All),
        },
    ];
    let states = targets
        .map(|target| RestoreState {
            image: IMAGE,
            target,
            ordered_hooks: [("hook".into(), 2048)].into(),
        })
        .into();
    let links = vec![RestoreLink {
        from: "a".into(),
        link: "out".into(),
        to: "b".into(),
        queue_bytes: 1024,
    }];
    let steps = [
        ("restore", begin(OperationKind::Restore { states, links })),
        (
            "unlink",
            begin(OperationKind::Unlink {
                sender: group,
                link: "out".into(),
                generation: 7,
                give_up: true,
            }),
        ),
        (
            "remove",
            begin(OperationKind::Remove {
                group,
                is_lost: true,
            }),
        ),
        (
            "cancel-restore",
            begin(OperationKind::CancelRestore { group }),
        ),
        (
            "create",
            OperationStep::Create {
                id,
                fsm: "b".into(),
            },
        ),
        ("prepared", report(MemberReport::Prepared)),
        ("refused", report(MemberReport::Refused(Obstacle::BadState))),
        ("done", report(MemberReport::Done(40))),
        ("failed", report(MemberReport::Failed)),
        ("cancel", OperationStep::Cancel { id }),
        ("expire", OperationStep::Expire { id, progress: 2 }),
        ("abandon", OperationStep::Abandon { group }),
        ("retire", OperationStep::Retire { group }),
        ("skip-ids", OperationStep::SkipIds { through: id }),
    ];
    let commands = steps.map(|(name, step)| (name, DirectoryCommand::Operation(step)));
    check(
        "golden/directory-operations.v1.hex",
        &commands,
        DirectoryCommand::encode,
        |bytes| DirectoryCommand::decode(bytes).unwrap(),
    );
}

#[test]
fn reasons_have_their_golden_bytes() {
    let (id, name) = (300, || "a".to_owned());
    let member = |obstacle| AbortReason::Refused {
        fsm: name(),
        obstacle,
    };
    let directory = |refusal| AbortReason::Directory(Refusal::Operation(refusal));
    let reasons = [
        ("cancelled", AbortReason::Cancelled),
        ("expired", AbortReason::Expired { fsm: name() }),
        ("overridden", AbortReason::Overridden { fsm: name() }),
        (
            "backlog",
            member(Obstacle::Backlog {
                link: name(),
                messages: 2,
            }),
        ),
        (
            "link-changed",
            member(Obstacle::LinkChanged { link: name() }),
        ),
        ("has-state", member(Obstacle::HasState)),
        ("not-running", member(Obstacle::NotRunning)),
        ("schema-change", member(Obstacle::SchemaChange)),
        ("skipped", member(Obstacle::Skipped)),
        (
            "rejected",
            member(Obstacle::Rejected {
                message: "no".into(),
                detail: vec![1],
            }),
        ),
        ("not-fresh", member(Obstacle::NotFresh)),
        (
            "locked",
            directory(OperationRefusal::Locked { fsm: name(), id }),
        ),
        (
            "pending",
            directory(OperationRefusal::PendingRevision { fsm: name() }),
        ),
        ("too-many", directory(OperationRefusal::TooMany)),
        ("bad-members", directory(OperationRefusal::BadMembers)),
        ("committed", directory(OperationRefusal::Committed { id })),
        (
            "not-awaiting",
            directory(OperationRefusal::NotAwaiting { fsm: name() }),
        ),
        (
            "linked",
            directory(OperationRefusal::Linked { fsm: name() }),
        ),
    ];
    check(
        "golden/operation-aborts.v1.hex",
        &reasons,
        |reason| postcard::to_stdvec(reason).unwrap(),
        |bytes| postcard::from_bytes(bytes).unwrap(),
    );
}

#[test]
fn a_pause_and_a_restore_that_pauses_have_their_golden_bytes() {
    let target = RestoreTarget::Existing {
        group: GroupId(9),
        fresh: false,
    };
    let state = RestoreState {
        image: IMAGE,
        target,
        ordered_hooks: [].into(),
    };
    check(
        "golden/operation-kind-pause.v1.hex",
        &[(
            "restore-and-pause",
            OperationKind::restore(vec![state], Vec::new(), [0].into()),
        )],
        |kind| postcard::to_stdvec(kind).unwrap(),
        |bytes| postcard::from_bytes(bytes).unwrap(),
    );
    let action = OperationAction::Prepare(Preparation::Restore {
        image: IMAGE,
        fresh: true,
        fills_indexes: false,
        spec: None,
        unreserved_queues: [].into(),
        routes: [].into(),
        pauses: true,
    });
    check(
        "golden/payload-pause.v1.hex",
        &[
            ("pause", Body::SetPaused(true)),
            ("resume", Body::SetPaused(false)),
            (
                "restore",
                Body::Operation(OperationEntry { id: 300, action }),
            ),
        ],
        |body| encode_host(7, [1; 32], body).to_vec(),
        |bytes| decode(&bytes.to_vec().into()).unwrap().body,
    );
}

#[test]
fn entries_have_their_golden_bytes_and_name_their_upload() {
    let spec = MachineSpec {
        plugin: Digest([7; 32]),
        config: Vec::new(),
        limits: Limits::default(),
        contract: "0.1.0".into(),
        epoch: 4,
    };
    let restore = Preparation::Restore {
        image: IMAGE,
        fresh: true,
        fills_indexes: false,
        spec: Some(Box::new(spec)),
        unreserved_queues: ["out".into()].into(),
        routes: [(
            "out".into(),
            Route {
                generation: 7,
                receiver: Receiver::Fsm(GroupId(9)),
                queue_bytes: 1024,
                resumption: Resumption::Exact,
                seen: 3,
            },
        )]
        .into(),
        pauses: false,
    };
    let seal = Preparation::Seal {
        links: [("out".into(), 7)].into(),
        give_up: true,
    };
    let bodies = [
        ("restore", OperationAction::Prepare(restore)),
        ("seal", OperationAction::Prepare(seal)),
        (
            "stay-empty",
            OperationAction::Prepare(Preparation::StayEmpty),
        ),
        ("commit", OperationAction::Commit),
        ("abort", OperationAction::Abort),
    ]
    .map(|(name, action)| (name, Body::Operation(OperationEntry { id: 300, action })));
    let encode = |body: &Body| encode_host(7, [1; 32], body).to_vec();
    check(
        "golden/payload-operations.v1.hex",
        &bodies,
        encode,
        |bytes| decode(&bytes.to_vec().into()).unwrap().body,
    );
    assert_eq!(
        attachment_of(&encode(&bodies[0].1)),
        Some(Attachment::Image(IMAGE))
    );
}
