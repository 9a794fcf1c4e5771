//! Plans, directory steps and the settlement of operations.

use std::collections::BTreeMap;

use coracle_contract::{Digest, Limits};
use coracle_proto::{LogId, ReplicaId};

use super::*;
use crate::directory::{
    Author, DirectoryCommand, DirectoryState, NewFsm, NodeRole, Placement, Plugin, Refusal,
};
use crate::features::tests::cluster;
use crate::operations::{
    NewOperation, OperationAction, OperationEntry, OperationKind, OperationPhase, OperationStep,
    RestoreState, RestoreTarget,
};
use crate::payload::{Body, decode, encode_host};

const ORDERS: GroupId = GroupId(20);
const STOCK: GroupId = GroupId(21);
const NOW: u64 = 1_800_000_000_000_000;
const RESTORE: OperationId = 30;

fn nodes<T: FromIterator<NodeId>>(ids: &[u64]) -> T {
    ids.iter().copied().map(NodeId).collect()
}

fn removal(node: u64) -> DirectoryCommand {
    DirectoryCommand::RemoveNode {
        node: NodeId(node),
        expected: None,
    }
}

/// Seven nodes, of which these are leaving. Two fsms have replicas on the first five.
fn directory(leaving: &[u64]) -> DirectoryState {
    let (mut state, digest) = (cluster(&[NodeRole::Voter; 7]), Digest([3; 32]));
    let plugin = Plugin {
        name: "kv".into(),
        version: "1".into(),
        bytes: 10,
    };
    state
        .apply(19, 0, DirectoryCommand::RegisterPlugin { digest, plugin })
        .unwrap();
    for (name, group) in [("orders", ORDERS), ("stock", STOCK)] {
        let fsm = NewFsm {
            name: name.into(),
            plugin: digest,
            config: Vec::new(),
            limits: Limits::default(),
            nodes: nodes(&[1, 2, 3, 4, 5]),
        };
        let create = DirectoryCommand::CreatePlacedFsm {
            fsm,
            replicas: 5,
            base: 0,
            for_restore: false,
        };
        state.apply(group.0, 0, create).unwrap();
    }
    for node in leaving {
        state.apply(22, 0, removal(*node)).unwrap();
    }
    state
}

fn survivor(term: u64, index: u64) -> Survivor {
    Survivor {
        last: LogId { term, index },
        is_usable: true,
        is_witness: false,
        knows_leader: false,
        quorums: vec![nodes(&[1, 2, 3, 4, 5])],
        damaged_floor: None,
    }
}

/// Plans with the answers of nodes 1, 2 and so on.
fn plan<const N: usize>(
    state: &DirectoryState,
    replicas: [Survivor; N],
) -> Result<RecoveryPlan, PlanError> {
    let survey = (1..).map(NodeId).zip(replicas.map(Some)).collect();
    RecoveryPlan::make(state, state.fsm("orders").unwrap(), &survey, NOW)
}

fn begin(source: u64, lost: &[u64]) -> RecoveryStep {
    let recovery = Recovery {
        source: NodeId(source),
        learners: nodes(&[7]),
        index: NOW + source,
    };
    RecoveryStep::Begin {
        group: ORDERS,
        recovery,
        lost: nodes(lost),
    }
}

fn finish(source: u64) -> RecoveryStep {
    let (index, voters) = (
        NOW + source,
        vec![ReplicaId {
            node: NodeId(source),
            born: 0,
        }],
    );
    RecoveryStep::Finish {
        group: ORDERS,
        index,
        members: GroupMembers {
            index,
            voters,
            ..GroupMembers::default()
        },
    }
}

fn apply(state: &mut DirectoryState, step: RecoveryStep) -> Result<Option<NodeId>, Refusal> {
    state.apply(40, 0, DirectoryCommand::Recovery(step))?;
    Ok(state.recovery_of(ORDERS).map(|recovery| recovery.source))
}

#[test]
fn the_most_recent_usable_log_is_the_source() {
    let state = directory(&[3, 4, 5]);
    let planned = plan(&state, [survivor(1, 90), survivor(2, 70)]).unwrap();
    assert_eq!(
        (
            planned.recovery.source,
            planned.last_index,
            planned.missing_entries
        ),
        (NodeId(2), 70, 0)
    );
    assert_eq!(
        (planned.recovery.learners, planned.lost),
        (nodes(&[1]), nodes(&[3, 4, 5]))
    );

    let damaged = Survivor {
        is_usable: false,
        ..survivor(2, 70)
    };
    let planned = plan(&state, [survivor(2, 60), damaged.clone()]).unwrap();
    assert_eq!(
        (planned.recovery.source, planned.missing_entries),
        (NodeId(1), 10)
    );
    assert!(planned.recovery.learners.is_empty());
    assert_eq!(planned.newer_replicas, nodes(&[2]));
    assert_eq!(plan(&state, [damaged]), Err(PlanError::NoSurvivor));
}

#[test]
fn a_recovery_requires_a_lost_majority_whose_removal_has_begun() {
    let (state, replica) = (directory(&[4, 5]), || survivor(1, 9));
    assert_eq!(
        plan(&state, [replica(), replica()]),
        Err(PlanError::NotLeaving(nodes(&[3])))
    );
    assert_eq!(
        plan(&state, [replica(), replica(), replica()]),
        Err(PlanError::HasMajority)
    );
    let witness = Survivor {
        is_usable: false,
        is_witness: true,
        ..survivor(1, 12)
    };
    assert_eq!(
        plan(&state, [replica(), replica(), witness])
            .unwrap()
            .missing_entries,
        3
    );
}

#[test]
fn a_voter_that_needs_a_corrupt_snapshot_does_not_count_towards_the_majority() {
    let state = directory(&[4, 5]);
    let damaged = |floor| Survivor {
        damaged_floor: Some(LogId {
            term: 1,
            index: floor,
        }),
        ..survivor(1, 90)
    };
    let source = |replicas| plan::<3>(&state, replicas).map(|plan| plan.recovery.source.0);
    let behind = || survivor(1, 40);
    assert_eq!(source([damaged(50), behind(), behind()]), Ok(1));
    let stateless = || Survivor {
        is_usable: false,
        ..damaged(50)
    };
    assert_eq!(source([stateless(), behind(), stateless()]), Ok(2));
    for repairable in [
        [damaged(40), behind(), behind()],
        [damaged(40), behind(), damaged(50)],
        [survivor(1, 80), behind(), damaged(50)],
    ] {
        assert_eq!(source(repairable), Err(PlanError::HasMajority));
    }
}

#[test]
fn all_lost_nodes_are_dropped_or_nothing_changes() {
    let mut state = directory(&[3, 4]);
    assert_eq!(
        apply(&mut state, begin(1, &[3, 4, 5])),
        Err(Refusal::NotLeaving { node: 5 })
    );
    assert_eq!(state, directory(&[3, 4]));

    let mut state = directory(&[3, 4, 5]);
    let stock = state.fsm("stock").unwrap().clone();
    assert!(!state.has_lost_majority(&stock, |_| false));
    apply(&mut state, begin(1, &[3, 4, 5])).unwrap();
    assert!(state.members.is_removed(NodeId(5)) && state.has_lost_majority(&stock, |_| false));
    assert_eq!(
        state.wanted(state.fsm("orders").unwrap()).voters,
        nodes(&[1, 2])
    );
}

#[test]
fn another_source_takes_over_only_from_a_lost_source() {
    let mut state = directory(&[1, 3, 4, 5]);
    let steps = [
        begin(1, &[3, 4, 5]),
        begin(2, &[3, 4, 5]),
        begin(2, &[1]),
        finish(1),
        finish(2),
        begin(2, &[1]),
    ];
    let sources = steps.map(|step| apply(&mut state, step).unwrap().map(|node| node.0));
    assert_eq!(sources, [Some(1), Some(1), Some(2), Some(2), None, None]);
}

#[test]
fn only_an_fsm_without_another_named_voter_is_placed_before_a_forced_removal() {
    let mut state = directory(&[]);
    let place = |name: &str, placement| DirectoryCommand::PlaceFsm {
        name: name.into(),
        placement,
    };
    state
        .apply(25, 0, place("orders", Placement::Nodes(nodes(&[3]))))
        .unwrap();
    state
        .apply(26, 0, place("stock", Placement::Nodes(nodes(&[2, 3]))))
        .unwrap();
    assert_eq!(
        state.placements_before(&removal(3)),
        Ok(vec![place("orders", Placement::All)])
    );
    assert_eq!(
        state.placements_before(&removal(9)),
        Err(Refusal::UnknownNode { node: 9 })
    );
}

#[test]
fn the_new_index_is_above_the_clock_and_above_an_index_that_a_user_chose() {
    assert_eq!(unused_index(7, NOW), NOW + CLOCK_SLACK);
    assert_eq!(unused_index(NOW + CLOCK_SLACK, NOW), NOW + 2 * CLOCK_SLACK);
    assert_eq!(unused_index(1 << 52, NOW), (1 << 52) + GAP_WITHOUT_CLOCK);
}

/// A directory with an undecided restore of both fsms.
fn restoring() -> DirectoryState {
    let states = [ORDERS, STOCK].map(|group| RestoreState {
        image: Digest([5; 32]),
        target: RestoreTarget::Existing {
            group,
            fresh: false,
        },
        ordered_hooks: BTreeMap::new(),
    });
    let kind = OperationKind::Restore {
        states: states.into(),
        links: Vec::new(),
    };
    let new = NewOperation {
        key: 1,
        by: Author::Unknown,
        timeout_seconds: 60,
        kind,
    };
    let mut state = directory(&[3, 4, 5]);
    state
        .apply(
            RESTORE,
            0,
            DirectoryCommand::Operation(OperationStep::Begin(new)),
        )
        .unwrap();
    state
}

fn entry(id: OperationId, action: OperationAction) -> Body {
    Body::Operation(OperationEntry { id, action })
}

/// Decides the operations, and returns the entries for `orders`.
fn settle(state: &mut DirectoryState, evidence: &OperationEvidence) -> Vec<Body> {
    for step in evidence.decisions(state) {
        state
            .apply(31, 0, DirectoryCommand::Operation(step))
            .unwrap();
    }
    evidence.settlement(state, ORDERS)
}

#[test]
fn both_kinds_of_recovery_abort_an_undecided_restore() {
    let (mut offline, mut online) = (restoring(), restoring());
    apply(&mut online, begin(1, &[3, 4, 5])).unwrap();
    assert!(online.lock_of(STOCK).is_none());
    for state in [&mut offline, &mut online] {
        assert_eq!(
            settle(state, &OperationEvidence::default()),
            [entry(RESTORE, OperationAction::Abort)]
        );
        assert!(matches!(
            state.operation(RESTORE).unwrap().phase,
            OperationPhase::Aborted(_)
        ));
    }
}

#[test]
fn a_commit_in_one_log_commits_a_restore_for_all_members() {
    let (mut state, mut evidence) = (restoring(), OperationEvidence::default());
    evidence.add_entry(
        STOCK,
        &OperationEntry {
            id: RESTORE,
            action: OperationAction::Commit,
        },
    );
    let required = Body::Recovery(RecoveryEntry::RequireRestore(RESTORE));
    assert_eq!(
        settle(&mut state, &evidence)[..2],
        [entry(RESTORE, OperationAction::Commit), required]
    );
    assert_eq!(
        state.operation(RESTORE).unwrap().phase,
        OperationPhase::Committed
    );
}

#[test]
fn an_operation_that_the_directory_has_lost_is_finished_and_its_id_is_not_reused() {
    let (mut state, mut evidence) = (directory(&[]), OperationEvidence::default());
    let prepare = OperationAction::Prepare(crate::operations::Preparation::StayEmpty);
    evidence.add_entry(
        ORDERS,
        &OperationEntry {
            id: 900,
            action: prepare,
        },
    );
    assert_eq!(
        settle(&mut state, &evidence),
        [entry(900, OperationAction::Abort)]
    );
    assert_eq!(state.last_operation_id(), 900);
    evidence.add_entry(
        STOCK,
        &OperationEntry {
            id: 900,
            action: OperationAction::Commit,
        },
    );
    assert_eq!(
        settle(&mut state, &evidence)[0],
        entry(900, OperationAction::Commit)
    );
}

#[test]
fn the_formats_have_their_golden_bytes() {
    let entries = [
        ("require-restore", RecoveryEntry::RequireRestore(300)),
        ("raise-index", RecoveryEntry::RaiseIndex(NOW)),
    ];
    coracle_golden::check(
        "golden/payload-recovery.v1.hex",
        &entries.map(|(name, entry)| (name, Body::Recovery(entry))),
        |body| encode_host(0x0102, [9; 32], body).to_vec(),
        |bytes| decode(&bytes.to_vec().into()).unwrap().body,
    );
    let steps = [
        ("begin", begin(1, &[3])),
        ("finish", finish(1)),
        ("review", RecoveryStep::RequireBackupReview),
    ];
    coracle_golden::check(
        "golden/directory-recovery.v1.hex",
        &steps.map(|(name, step)| (name, DirectoryCommand::Recovery(step))),
        DirectoryCommand::encode,
        |bytes| DirectoryCommand::decode(bytes).unwrap(),
    );
    let mut state = directory(&[3]);
    apply(&mut state, begin(1, &[3])).unwrap();
    apply(&mut state, RecoveryStep::RequireBackupReview).unwrap();
    coracle_golden::check(
        "golden/directory-state.v15.hex",
        &[("recovering", state)],
        DirectoryState::encode,
        |bytes| DirectoryState::decode(bytes).unwrap(),
    );
}
