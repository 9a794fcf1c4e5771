//! Golden bytes of every call between nodes, and of every answer.

use std::collections::BTreeMap;

use coracle_client::{Code, Stage};
use coracle_contract::{Digest, Explanation, FailureClass, HitLimit, Limits, MessageAnswer};
use coracle_driver::Sequence;
use coracle_driver::directory::{Author, Dropped, Quota, Refusal, Scope};
use coracle_driver::divergence::{ChainReport, ChainVerdict, Finding, Quarantine};
use coracle_driver::events::{Page, Start};
use coracle_driver::failed_work::{FailedWorkEntry, WorkAction, WorkSelection};
use coracle_driver::fsm::TableStatus;
use coracle_driver::links::{DeliveryHeader, LinkEntry, LinkRequest, LinkResponse, Sender, Span};
use coracle_driver::rollback::{Rollback, RollbackOption, StateAfter};
use coracle_driver::task::{Step, UnknownReason};
use coracle_driver::timekeeper::TimeResponse;
use coracle_golden::{check, check_variants};
use coracle_proto::{GroupId, NodeId};
use serde_json::json;

use super::*;
use crate::api::inspection::{Inspection, Scan, Source};
use crate::join::wire::Admission;
use crate::server::rpc::reply::{Identity, RunReply};
use crate::server::rpc::{FailureKind, Redacted, request};

const DIGEST: Digest = Digest([7; 32]);

fn calls() -> Vec<Call> {
    use Call as C;
    let (group, name) = (GroupId(9), String::from("fsm"));
    let settings = BTreeMap::from([("size".to_owned(), "9".to_owned())]);
    vec![
        C::Apply(Apply {
            group,
            key: Some([3; 16]),
            caller: None,
            body: Bytes::from_static(b"put a 1"),
        }),
        C::Query(Query {
            group,
            min_index: 70_000,
            caller: None,
            body: Bytes::from_static(b"get a"),
        }),
        C::Directory(request::Directory {
            command: vec![1, 2],
        }),
        C::ReadPoint(request::ReadPoint { group, lease: true }),
        C::CreateFsm(request::CreateFsm {
            name: name.clone(),
            plugin: DIGEST,
            config: settings.clone(),
            // The default of the time in which the golden file was written.
            limits: Limits {
                state_fuel_per_mib: 200_000_000,
                ..Limits::default()
            },
        }),
        C::RemoveFsm(request::RemoveFsm { name: name.clone() }),
        C::Upgrade(request::Upgrade {
            group,
            name,
            plugin: DIGEST,
        }),
        C::Checkpoint(request::Checkpoint { group }),
        C::Member(request::Member {
            command: vec![1, 2],
            force: true,
        }),
        C::Join(request::Join {
            proof: [5; 32],
            fields: vec![5, 6],
            exporter: Redacted(vec![7, 8]),
        }),
        C::AuthorityKey(request::AuthorityKey),
        C::Moved(request::Moved {
            quic: "127.0.0.1:1".into(),
        }),
        C::Restore(request::Restore {
            group,
            image: DIGEST,
            fresh: true,
        }),
        C::StageImage(request::StageImage {
            image: DIGEST,
            from: NodeId(300),
        }),
        C::Stage(request::Stage {
            plugin: DIGEST,
            from: NodeId(300),
        }),
        C::Transfer(request::Transfer {
            group,
            to: Some(NodeId(300)),
        }),
        C::Configure(request::Configure { set: settings }),
        C::Draining(request::Draining),
        C::Skip(request::Skip {
            group,
            index: 70_000,
            force: true,
        }),
        C::IsStuck(request::IsStuck {
            group,
            index: 70_000,
        }),
        // With the name before it.
        C::Apply(Apply {
            group,
            key: None,
            caller: Some("shop/till".into()),
            body: Bytes::from_static(b"put a 1"),
        }),
        C::Certify(request::Certify { csr: vec![1, 2] }),
        C::CertifyClient(request::CertifyClient { csr: vec![1, 2] }),
        C::Identity(request::Identity),
        C::ReplaceAuthority(request::ReplaceAuthority),
        C::FinishAuthority(request::FinishAuthority { force: true }),
        C::SetLimits(request::SetLimits {
            group,
            name: "fsm".into(),
            limits: BTreeMap::from([("reply_bytes".into(), 9)]),
        }),
        C::Staging(request::Staging { plugin: DIGEST }),
        C::OpenSession(request::OpenSession { group: GroupId(9) }),
        C::Run(Run {
            group: GroupId(9),
            sequence: Sequence {
                session: [3; 16],
                since: 300,
                first: 5,
                acknowledged: 3,
                strict: true,
            },
            caller: Some("ann".into()),
            bodies: ["put a 1".into(), "".into()].into(),
        }),
        C::Testify(request::Testify {
            at: vec![(GroupId(9), 300)],
        }),
        C::Rule(request::Rule {
            group: GroupId(9),
            ruling: ruling(Finding::Right),
        }),
        C::Export(request::Export { group }),
        C::CreateFsmAbove(request::CreateFsmAbove {
            fsm: request::CreateFsm {
                name: "fsm".into(),
                plugin: DIGEST,
                config: BTreeMap::from([("a".into(), "b".into())]),
                limits: Limits::default(),
            },
            base: 1 << 52,
        }),
        C::Clock(request::Clock),
        C::AcceptClock(request::AcceptClock { back_only: true }),
        C::Rewind(request::Rewind {
            group: GroupId(9),
            write: true,
        }),
        C::Health(request::Health),
        C::Try(Try(Apply {
            group,
            key: Some([3; 16]),
            caller: None,
            body: Bytes::from_static(b"take {}"),
        })),
        C::Events(request::Events {
            group,
            start: Start::After("9-300-7-00000000000000ff".parse().expect("a cursor")),
            topics: vec!["key/".into()],
            stirred: 200,
            wait_ms: 250,
        }),
        C::Describe(request::Describe { group }),
        C::Timings(request::Timings {
            entries: [(group, 300)].into(),
        }),
        C::SlowRecords(request::SlowRecords {
            scope: Scope::Tenant("shop".into()),
            limit: 300,
        }),
        C::Counters(request::Counters {
            scope: Scope::Cluster,
            contains: "k".into(),
            page: vec![group],
        }),
        C::UpgradeBy(request::UpgradeBy(
            request::Upgrade {
                group,
                name: "fsm".into(),
                plugin: Digest([7; 32]),
            },
            Author::Principal("alice".into()),
            None,
        )),
        C::RestoreBy(request::RestoreBy(
            request::Restore {
                group,
                image: Digest([8; 32]),
                fresh: true,
            },
            Author::Unknown,
        )),
        C::RollBack(request::RollBack {
            group,
            name: "fsm".into(),
            upgrade: 300,
            entry: Rollback {
                plugin: Digest([7; 32]),
                state: StateAfter::Replayed {
                    image: Digest([8; 32]),
                    after: 400,
                },
            },
            by: Author::Probation,
            dropped: vec![Dropped::Timers("ring".into())],
        }),
        C::Keeps(request::Keeps {
            group,
            upgrade: 300,
        }),
        C::Recall(request::Recall {
            group,
            key: [3; 16],
        }),
        C::LastIndex(request::LastIndex { name: "fsm".into() }),
        C::CreateFsmForRestore(request::CreateFsmForRestore {
            fsm: request::CreateFsm {
                name: "fsm".into(),
                plugin: DIGEST,
                config: BTreeMap::new(),
                limits: Limits::default(),
            },
            base: 1 << 52,
        }),
        C::Resources(request::Resources),
        C::TryWay(request::TryWay {
            group,
            upgrade: 300,
            way: RollbackOption::Replay,
            wait_ms: 9,
        }),
        C::CreateFsms(request::CreateFsms {
            fsm: request::CreateFsm {
                name: "a".into(),
                plugin: Digest([7; 32]),
                config: BTreeMap::new(),
                limits: Limits::default(),
            },
            more: vec!["b".into()],
            replicas: Some(3),
            base: 300,
            for_restore: true,
        }),
        C::LastIndexes(request::LastIndexes {
            names: vec!["a".into()],
        }),
        C::Started(request::Started {
            groups: vec![group],
        }),
        C::Load(request::Load),
        C::Leading(request::Leading),
        C::Deliver(request::Deliver {
            group,
            parcel: LinkRequest::Delivery {
                header: DeliveryHeader {
                    sender: sender(),
                    generation: 3,
                    acknowledged: 4,
                    span: span(),
                },
                commands: vec![b"x".to_vec().into()],
            },
        }),
        C::ProposeLink(request::ProposeLink {
            group,
            entry: LinkEntry::Retry { link: "b".into() },
        }),
        C::LinkEnds(request::LinkEnds {
            group,
            window_of: Some("b".into()),
            compare: Some((sender(), span())),
        }),
        C::PauseCourier(request::PauseCourier {
            group,
            id: 7,
            for_ms: 300,
        }),
        C::CancelRestore(request::CancelRestore { group }),
        C::RemoveRetired(request::RemoveRetired { group }),
        C::UpgradeStatus(request::UpgradeStatus { group }),
        C::CancelUpgrade(request::CancelUpgrade { group, id: 9 }),
        C::CheckRoom(request::CheckRoom { bytes: 300 }),
        C::Inspect(request::Inspect {
            group,
            inspection: Inspection::Rows(Scan {
                table: "t".into(),
                after: Some("7".into()),
                limit: 300,
                source: Source::View {
                    node: NodeId(300),
                    id: 5,
                },
            }),
        }),
        C::OwnsUpload(request::OwnsUpload {
            upload: DIGEST,
            owner: "shop".into(),
        }),
        C::PauseWrites(request::PauseWrites {
            group,
            id: 5,
            is_paused: true,
        }),
        C::PlanCreation(request::PlanCreation(request::CreateFsms {
            fsm: request::CreateFsm {
                name: "a".into(),
                plugin: Digest([7; 32]),
                config: BTreeMap::new(),
                limits: Limits::default(),
            },
            more: Vec::new(),
            replicas: Some(3),
            base: 300,
            for_restore: true,
        })),
        C::Survivor(request::Survivor { group: GroupId(9) }),
        C::AskReadiness(request::AskReadiness { delays: true }),
        C::SetPaused(request::SetPaused {
            group,
            is_paused: true,
        }),
        C::ChangeFailedWork(request::ChangeFailedWork {
            group,
            entry: FailedWorkEntry {
                action: WorkAction::Drop,
                selection: WorkSelection::default(),
            },
        }),
        C::UpgradeDroppingTimers(request::UpgradeDroppingTimers(
            request::Upgrade {
                group,
                name: "fsm".into(),
                plugin: DIGEST,
            },
            Author::Unknown,
        )),
    ]
}

fn sender() -> Sender {
    Sender {
        fsm: "a".into(),
        link: "b".into(),
    }
}

fn span() -> Span {
    Span {
        first: 5,
        before: 6,
        digests: vec![300],
    }
}

fn ruling(finding: Finding) -> ChainVerdict {
    ChainVerdict {
        index: 300,
        own: Some(DIGEST),
        finding,
    }
}

fn testimony(finding: Finding) -> (GroupId, ChainReport) {
    let quarantine = Some(Quarantine {
        ruling: ruling(finding),
        through: 301,
        skipped: 2,
    });
    (
        GroupId(9),
        ChainReport {
            head: None,
            applied: 302,
            committed: 303,
            skipped: 3,
            quarantine,
        },
    )
}

fn replies() -> Vec<CallReply> {
    use CallReply as R;
    let index = 70_000;
    vec![
        R::Applied {
            index,
            term: 3,
            reply: b"done".to_vec(),
            replayed: true,
        },
        R::Queried {
            index,
            reply: b"1".to_vec(),
        },
        R::At { index },
        R::Group { group: 9 },
        R::Leader { node: 300 },
        R::Member {
            index,
            before: 1,
            after: 2,
        },
        R::Admitted(Admission {
            node: 4,
            certificate: "PEM".into(),
            authority: "PEM".into(),
            cluster: "blue".into(),
            members: vec![(1, "127.0.0.1:1".into(), "127.0.0.1:2".into())],
        }),
        R::AuthorityKey(Redacted(vec![7, 8])),
        R::Done,
        R::Draining { on: true },
        R::Certificate { pem: "PEM".into() },
        R::Identity(Identity {
            trusted: vec!["PEM".into()],
            certificate: "PEM".into(),
            signs_for: vec!["PEM".into()],
        }),
        R::Staging {
            stage: Stage::Compiling,
            seconds: 300,
        },
        R::Repeated {
            index: 7,
            unsaved: Box::new("no".into()),
        },
        R::Run {
            each: vec![
                RunReply::Forgotten { below: 6 },
                RunReply::Ok {
                    index,
                    reply: b"yes".to_vec(),
                    replayed: true,
                },
                RunReply::Refused {
                    index,
                    reply: b"no".to_vec(),
                },
                RunReply::Failed(Box::new(FailureKind::Skipped.into()), None),
            ],
            withheld: false,
        },
        R::Testimonies(
            [Finding::Outvoted(Some(DIGEST)), Finding::Undecided]
                .map(testimony)
                .into(),
        ),
        R::Clock(TimeResponse {
            clock: Some(70_000),
            time: 300,
            confirmed: true,
        }),
        R::Accepted { was_held: true },
        R::Ahead { time: Some(300) },
        R::Health { json: "{}".into() },
        R::Events(page()),
        R::Described {
            schema: "{}".into(),
            tables: tables(),
        },
        CallReply::Created(vec![Ok(GroupId(9)), Err(FailureKind::Unfinished.into())]),
        CallReply::Parcel(LinkResponse::Answers(vec![MessageAnswer::ok(b"1")])),
    ]
}

fn page() -> Page {
    let cursor = |number| json!({"group": 9, "index": 300, "number": number, "digest": 255});
    let event = json!({"index": 300, "time": 70_000, "topic": "a", "data": [49], "digest": 255});
    let page = json!({
        "events": [[cursor(7), event]], "begin": cursor(6), "next": cursor(8), "has_more": true, "stirred": 200,
    });
    serde_json::from_value(page).expect("a page")
}

fn tables() -> TableStatus {
    let failure = json!({"method": "ring", "due": 300, "outcome": {"Refused": [110, 111]}});
    let timers =
        json!({"pending": 3, "next": 70_000, "dormant": 1, "failed": 2, "failures": [failure]});
    serde_json::from_value(json!({"timers": timers, "events": 8})).expect("a status")
}

/// Every reason of a failure; some of them hold another one.
fn reasons() -> Vec<FailureKind> {
    use FailureKind as W;
    let cause = || String::from("why");
    let inner = || {
        Box::new(W::Other {
            code: Code::DiskFull,
            words: cause(),
        })
    };
    let (node, nodes, index) = (300, vec![1, 2], 70_000);
    vec![
        W::NotLeader,
        W::NoLeader,
        W::Transferring,
        W::Overwritten,
        W::Busy,
        W::Uncommitted,
        W::DiskFull,
        W::TooLarge { bytes: 2, limit: 1 },
        W::KeyReused,
        W::Suspended { cause: cause() },
        W::Ended { cause: cause() },
        W::Refused {
            reply: b"no".to_vec(),
        },
        W::Failed {
            class: FailureClass::Fuel,
        },
        W::HostEntry {
            step: Step::Restore,
            class: Some(FailureClass::Trap),
            message: b"no".to_vec(),
        },
        W::Directory(Refusal::UnknownNode { node }),
        W::Stopping,
        W::NotHosted,
        W::Elsewhere {
            fsm: "fsm".into(),
            node,
            nodes: nodes.clone(),
        },
        W::Behind { index },
        W::Stuck {
            applied: index,
            cause: cause(),
        },
        W::TooStale {
            age: Some(900),
            most: 500,
            why: None,
        },
        W::Unknown(UnknownReason::Removed),
        W::Late,
        W::TooLong,
        W::Succeeded {
            asked: 1,
            leads: node,
        },
        W::Stopped,
        W::Nonsense,
        W::Unfinished,
        W::Again {
            first: inner(),
            last: inner(),
        },
        W::NoFsm { name: "fsm".into() },
        W::NoSnapshot {
            fsm: "fsm".into(),
            index: Some(index),
        },
        W::NotFetched {
            what: "plugin".into(),
            tried: vec![cause()],
            nowhere: true,
        },
        W::NoMajority {
            what: "plugin".into(),
            have: 1,
            nodes: 3,
            missing: vec![cause()],
        },
        W::CannotStage { node, why: inner() },
        W::Imports {
            imports: vec!["wasi:clocks".into()],
        },
        W::NoTarget,
        W::NotTakenOver,
        W::CannotLead {
            node,
            witness: true,
            able: nodes,
        },
        W::NotElected,
        W::Leads,
        W::NoPlugin { plugin: DIGEST },
        W::NotStarted { cause: cause() },
        W::HaltedAtOnce { cause: cause() },
        W::Starting { fsm: "fsm".into() },
        W::ForPeers,
        W::NoMembers,
        W::NoQuorum {
            alive: 1,
            voters: 3,
            majority: 2,
            silent: vec![2, 3],
        },
        W::NoAddress { text: " ".into() },
        W::NameLikeId { name: "n4".into() },
        W::BadProof,
        W::NoVoter { node },
        W::BadTtl { most: 60 },
        W::Other {
            code: Code::Internal,
            words: cause(),
        },
        W::Skipped,
        W::NotStuck {
            index,
            applied: 69_000,
            stuck: Some(69_001),
        },
        W::Passed {
            index,
            nodes: vec![node],
        },
        W::MayPass {
            index,
            nodes: vec![node],
        },
        W::Starved { cause: cause() },
        W::Throttled {
            tenant: "shop".into(),
            quota: Quota::FuelPerSecond,
            used: 70_000,
            most: 100,
            wait: 60,
        },
        W::OutOfOrder,
        W::SessionEnded,
        W::NotYet { topic: "a".into() },
        W::BadCall { words: cause() },
        W::NoMethods,
        W::Reset,
        W::Compacted,
        W::InDoubt {
            why: Box::new(W::Other {
                code: Code::Busy,
                words: cause(),
            }),
        },
        W::UpgradePending { id: 9 },
        W::Forgotten,
        W::Paused,
    ]
}

#[test]
fn who_gives_a_command_stands_before_it_in_these_bytes() {
    let call = Call::Apply(Apply {
        group: GroupId(9),
        key: None,
        caller: Some("shop".into()),
        body: Bytes::from_static(b"x"),
    });
    assert_eq!(call.encode(), &b"\x01\x14\x04shop\x01\x00\x09\x00x"[..]);
}

#[test]
fn every_call_has_its_golden_bytes() {
    check_variants(
        "../../golden/calls.v13.hex",
        calls(),
        |call| call.encode().into(),
        |bytes| Call::decode(&Bytes::copy_from_slice(bytes)),
    );
}

#[test]
fn the_calls_of_earlier_releases_are_written_as_before() {
    let kept =
        |name| std::fs::read_to_string(format!("../../golden/{name}")).expect("a golden file");
    assert!(kept("calls.v2.hex").starts_with(&kept("calls.v1.hex")));
    assert!(kept("calls.v3.hex").starts_with(&kept("calls.v2.hex")));
    assert!(kept("calls.v4.hex").starts_with(&kept("calls.v3.hex")));
    assert!(kept("calls.v5.hex").starts_with(&kept("calls.v4.hex")));
    assert!(kept("calls.v6.hex").starts_with(&kept("calls.v5.hex")));
    assert!(kept("calls.v7.hex").starts_with(&kept("calls.v6.hex")));
    assert!(kept("failure-reasons.v3.hex").starts_with(&kept("failure-reasons.v2.hex")));
    assert!(kept("replies.v3.hex").starts_with(&kept("replies.v2.hex")));
    assert!(kept("calls.v8.hex").starts_with(&kept("calls.v7.hex")));
    assert!(kept("replies.v4.hex").starts_with(&kept("replies.v3.hex")));
    assert!(kept("calls.v9.hex").starts_with(&kept("calls.v8.hex")));
    assert!(kept("calls.v10.hex").starts_with(&kept("calls.v9.hex")));
    assert!(kept("replies.v5.hex").starts_with(&kept("replies.v4.hex")));
    assert!(kept("failure-reasons.v4.hex").starts_with(&kept("failure-reasons.v3.hex")));
    assert!(kept("calls.v11.hex").starts_with(&kept("calls.v10.hex")));
    assert!(kept("calls.v12.hex").starts_with(&kept("calls.v11.hex")));
    assert!(kept("calls.v13.hex").starts_with(&kept("calls.v12.hex")));
    assert!(kept("failure-reasons.v5.hex").starts_with(&kept("failure-reasons.v4.hex")));
    let reasons = kept("failure-reasons.v2.hex");
    assert!(reasons.starts_with(&kept("failure-reasons.v1.hex")));
    assert!(kept("replies.v2.hex").starts_with(&kept("replies.v1.hex")));
}

#[test]
fn every_reply_has_its_golden_bytes() {
    check_variants("../../golden/replies.v5.hex", replies(), encode, |bytes| {
        decode(bytes).map(|(reply, _)| reply)
    });
}

#[test]
fn every_failure_has_its_golden_bytes() {
    let reason = |bytes: &[u8]| decode(bytes).map(|(why, _): (FailureKind, _)| why);
    check_variants(
        "../../golden/failure-reasons.v5.hex",
        reasons(),
        encode,
        reason,
    );
    let failure = Failure {
        why: FailureKind::NotLeader,
        leader: Some(300),
        index: Some(70_000),
        replayed: true,
        detail: None,
    };
    let explained = Failure {
        detail: Some(Box::new(Explanation {
            lines: vec!["at apply".into()],
            limit: Some(HitLimit::new(&Limits::default(), "reply_bytes", Some(9))),
        })),
        ..failure.clone()
    };
    check(
        "../../golden/answers.v1.hex",
        &[
            ("ok", Ok(CallReply::Done)),
            ("failed", Err(failure)),
            ("explained", Err(explained)),
        ],
        |answer| encode_result(answer).into(),
        decode_result,
    );
}
