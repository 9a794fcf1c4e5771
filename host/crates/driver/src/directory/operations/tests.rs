//! The directory's part in operations.

use coracle_contract::Digest;
use coracle_proto::{GroupId, Index};

use super::MAX_ENDED_PER_TENANT;
use crate::directory::tests::{PLUGIN, create, register};
use crate::directory::{
    Author, DirectoryCommand, DirectoryState, LinkStep, LinkTarget, NewLink, NodeRole, Refusal,
};
use crate::features::tests::cluster;
use crate::links::MIN_QUEUE_BYTES;
use crate::operations::*;
use crate::steward::ReconcileTask;

const A: GroupId = GroupId(2);
const B: GroupId = GroupId(3);
const C: GroupId = GroupId(4);
const IMAGE: Digest = Digest([5; 32]);

/// A directory in which `a` and `b` send to `c`.
#[derive(Default)]
struct Rig {
    state: DirectoryState,
    index: Index,
}

impl Rig {
    fn new() -> Self {
        let mut rig = Self::default();
        for command in [
            register(PLUGIN),
            create("a"),
            create("b"),
            create("c"),
            link(A, C),
            link(B, C),
        ] {
            rig.apply(command).unwrap();
        }
        rig
    }

    fn apply(&mut self, command: DirectoryCommand) -> Result<Vec<u8>, Refusal> {
        self.index += 1;
        let before = self.state.clone();
        let result = self.state.apply(self.index, 7, command);
        assert!(result.is_ok() || self.state == before);
        assert_eq!(
            DirectoryState::decode(&self.state.encode()).unwrap(),
            self.state
        );
        result
    }

    /// Applies a step twice, because the repetition must change nothing.
    fn step(&mut self, step: OperationStep) -> Result<Vec<u8>, Refusal> {
        let result = self.apply(DirectoryCommand::Operation(step.clone()));
        let after = self.state.clone();
        assert_eq!(self.apply(DirectoryCommand::Operation(step)), result);
        assert_eq!(self.state, after);
        result
    }

    fn begin(&mut self, kind: OperationKind) -> Result<OperationId, Refusal> {
        let new = NewOperation {
            key: self.index.into(),
            by: Author::Unknown,
            timeout_seconds: 30,
            kind,
        };
        let reply = self.step(OperationStep::Begin(new))?;
        Ok(u64::from_le_bytes(reply.try_into().unwrap()))
    }

    fn report(&mut self, id: OperationId, group: GroupId, report: MemberReport) -> OperationPhase {
        self.step(OperationStep::Report { id, group, report })
            .unwrap();
        self.state.operation(id).unwrap().phase.clone()
    }

    /// Begins a [`restore`], and returns its id and the group that it has created.
    fn begin_restore(&mut self, queue_bytes: u64) -> (OperationId, GroupId) {
        let id = self.begin(restore(queue_bytes)).unwrap();
        self.step(coordinator_step(self.state.operation(id).unwrap()).unwrap())
            .unwrap();
        (id, self.state.fsm("new").unwrap().group)
    }

    fn is_retiring(&self, group: GroupId) -> bool {
        self.state.fsm_of(group).unwrap().1.retiring
    }
}

fn link(sender: GroupId, receiver: GroupId) -> DirectoryCommand {
    DirectoryCommand::Links(LinkStep::Link(NewLink::new(
        sender,
        "out",
        LinkTarget::Fsm(receiver),
    )))
}

fn remove(group: GroupId, is_lost: bool) -> OperationKind {
    OperationKind::Remove { group, is_lost }
}

/// Restores `a` and the missing `new`, with a link between them.
fn restore(queue_bytes: u64) -> OperationKind {
    let DirectoryCommand::CreateFsm(fsm) = create("new") else {
        unreachable!()
    };
    let targets = [
        RestoreTarget::Existing {
            group: A,
            fresh: false,
        },
        RestoreTarget::New {
            fsm: Box::new(fsm),
            replicas: None,
            base: 0,
            placement: None,
        },
    ];
    OperationKind::Restore {
        states: targets
            .map(|target| RestoreState {
                image: IMAGE,
                target,
                ordered_hooks: [].into(),
            })
            .into(),
        links: vec![RestoreLink {
            from: "a".into(),
            link: "new".into(),
            to: "new".into(),
            queue_bytes,
        }],
    }
}

#[test]
fn a_restore_commits_with_its_last_member_and_resumes_links_only_if_both_ends_are_done() {
    for (last_report, seen) in [(MemberReport::Done(4), 70), (MemberReport::Failed, 0)] {
        let mut rig = Rig::new();
        let (id, new) = rig.begin_restore(MIN_QUEUE_BYTES);
        assert_eq!(
            rig.report(id, A, MemberReport::Prepared),
            OperationPhase::Preparing
        );
        assert_eq!(
            rig.report(id, new, MemberReport::Prepared),
            OperationPhase::Committed
        );
        assert_eq!(
            rig.step(OperationStep::Cancel { id }),
            Err(OperationRefusal::Committed { id }.into())
        );
        rig.step(OperationStep::Expire { id, progress: 4 }).unwrap();
        rig.report(id, A, MemberReport::Refused(Obstacle::BadState));
        assert_eq!(
            rig.report(id, A, MemberReport::Done(70)),
            OperationPhase::Committed
        );
        assert!(rig.state.wants_upload(&IMAGE));

        assert_eq!(rig.report(id, new, last_report), OperationPhase::Done);
        assert_eq!(rig.state.link(A, "new").unwrap().route.seen, seen);
        assert_eq!(
            (rig.state.lock_of(A), rig.state.last_restore_of(A)),
            (None, Some(id))
        );
        assert!(!rig.state.wants_upload(&IMAGE));
    }
}

#[test]
fn a_route_that_cannot_be_written_aborts_a_restore_and_removes_only_the_created_fsm() {
    let mut rig = Rig::new();
    let routes = rig.state.routes(A);
    let (id, new) = rig.begin_restore(1);
    rig.report(id, A, MemberReport::Prepared);
    assert!(matches!(
        rig.report(id, new, MemberReport::Prepared),
        OperationPhase::Aborted(AbortReason::Directory(_))
    ));
    assert!(rig.is_retiring(new) && !rig.is_retiring(A));
    assert_eq!(
        (rig.state.routes(A), rig.state.last_restore_of(A)),
        (routes, None)
    );
}

#[test]
fn a_removal_takes_all_links_or_none() {
    for (report, links) in [
        (MemberReport::Refused(Obstacle::NotRunning), 2),
        (MemberReport::Prepared, 0),
    ] {
        let mut rig = Rig::new();
        let id = rig.begin(remove(C, false)).unwrap();
        rig.report(id, A, MemberReport::Prepared);
        rig.report(id, B, report);
        assert_eq!(
            (rig.state.links_to(C).count(), rig.is_retiring(C)),
            (links, links == 0)
        );
    }
}

#[test]
fn a_lock_refuses_conflicting_changes_except_the_removal_of_a_lost_member() {
    let mut rig = Rig::new();
    let id = rig.begin(restore(MIN_QUEUE_BYTES)).unwrap();
    let is_locked =
        |refusal| matches!(refusal, Refusal::Operation(OperationRefusal::Locked { .. }));
    for command in [
        link(A, C),
        link(C, A),
        create("new"),
        DirectoryCommand::RetireFsm { name: "a".into() },
    ] {
        assert!(is_locked(rig.apply(command).unwrap_err()));
    }
    for kind in [restore(MIN_QUEUE_BYTES), remove(A, false), remove(C, true)] {
        assert!(is_locked(rig.begin(kind).unwrap_err()));
    }
    rig.begin(remove(A, true)).unwrap();
    assert!(rig.is_retiring(A) && !rig.state.operation(id).unwrap().is_active());
    rig.apply(create("new")).unwrap();
}

#[test]
fn a_member_aborts_only_an_operation_that_the_directory_knows_to_have_ended() {
    let mut rig = Rig::new();
    let stale = rig.state.clone();
    let (id, _) = rig.begin_restore(MIN_QUEUE_BYTES);
    rig.report(id, A, MemberReport::Prepared);
    let mark = Mark {
        id,
        state: MarkState::Frozen,
    };
    assert_eq!(member_step(&stale, A, Some(&mark)), None);
    rig.step(OperationStep::Expire { id, progress: 2 }).unwrap();
    assert_eq!(member_step(&rig.state, A, Some(&mark)), None);
    rig.step(OperationStep::Expire { id, progress: 3 }).unwrap();
    let entry = OperationEntry {
        id,
        action: OperationAction::Abort,
    };
    assert_eq!(
        member_step(&rig.state, A, Some(&mark)),
        Some(ReconcileTask::Operation { group: A, entry })
    );
}

#[test]
fn outcomes_are_forgotten_in_the_order_of_their_ending() {
    let mut rig = Rig::new();
    let id = rig.begin(remove(A, false)).unwrap();
    for _ in 0..MAX_ENDED_PER_TENANT {
        rig.begin(remove(B, true)).unwrap();
    }
    rig.step(OperationStep::Cancel { id }).unwrap();
    assert_eq!(rig.state.operations().count(), MAX_ENDED_PER_TENANT);
    assert!(rig.state.operation(id).is_some());
}

#[test]
fn a_state_with_operations_has_its_golden_bytes() {
    let mut rig = Rig::new();
    assert_eq!(rig.state.encode()[0], 12);
    rig.begin(remove(B, false)).unwrap();
    rig.begin(remove(B, true)).unwrap();
    let (id, new) = rig.begin_restore(MIN_QUEUE_BYTES);
    for group in [A, new] {
        rig.report(id, group, MemberReport::Prepared);
    }
    rig.step(OperationStep::Abandon { group: new }).unwrap();
    let decode = |bytes: &[u8]| DirectoryState::decode(bytes).unwrap();
    coracle_golden::check(
        "golden/directory-state.v13.hex",
        &[("operations", rig.state)],
        DirectoryState::encode,
        decode,
    );
}

#[test]
fn a_halted_fsm_loses_its_name_and_routes_only_when_its_replacement_commits() {
    for commits in [false, true] {
        let mut rig = Rig::new();
        rig.state.members = cluster(&[NodeRole::Voter]).members;
        rig.apply(link(C, C)).unwrap();
        let before = rig.state.routes(C);
        let target = RestoreTarget::Halted {
            group: C,
            base: 900,
        };
        let states = vec![RestoreState {
            image: IMAGE,
            target,
            ordered_hooks: [].into(),
        }];
        let restore = OperationKind::Restore {
            states,
            links: Vec::new(),
        };
        let id = rig.begin(restore.clone()).unwrap();
        rig.step(coordinator_step(rig.state.operation(id).unwrap()).unwrap())
            .unwrap();
        let new = rig.state.operation(id).unwrap().members[0].group.unwrap();
        for rival in [restore, remove(C, false)] {
            assert_eq!(
                rig.begin(rival),
                Err(OperationRefusal::Locked {
                    fsm: "c".into(),
                    id
                }
                .into())
            );
        }
        assert_eq!(
            (rig.state.routes(C), rig.state.base_of(new)),
            (before.clone(), 900)
        );

        let (kept, retired) = if commits {
            rig.report(id, new, MemberReport::Prepared);
            rig.report(id, new, MemberReport::Done(903));
            (new, C)
        } else {
            rig.report(id, new, MemberReport::Refused(Obstacle::BadState));
            (C, new)
        };

        assert_eq!(rig.state.fsm("c").unwrap().group, kept);
        assert!(rig.is_retiring(retired) && !rig.is_retiring(kept));
        assert_eq!(rig.state.routes(kept).incoming, before.incoming);
        assert_eq!((rig.state.lock_of(C), rig.state.lock_of(new)), (None, None));
    }
}

#[test]
fn a_member_that_halts_after_the_decision_can_be_replaced_and_still_commits_if_it_heals() {
    let mut rig = Rig::new();
    let (id, new) = rig.begin_restore(MIN_QUEUE_BYTES);
    for group in [A, new] {
        rig.report(id, group, MemberReport::Prepared);
    }
    rig.report(id, new, MemberReport::Done(4));
    let targets = [
        RestoreTarget::Existing {
            group: new,
            fresh: false,
        },
        RestoreTarget::Halted {
            group: A,
            base: 900,
        },
    ];
    let states = targets
        .map(|target| RestoreState {
            image: IMAGE,
            target,
            ordered_hooks: [].into(),
        })
        .into();
    let second = rig
        .begin(OperationKind::Restore {
            states,
            links: Vec::new(),
        })
        .unwrap();
    assert!(!rig.state.operation(id).unwrap().is_active());

    rig.step(OperationStep::Cancel { id: second }).unwrap();
    let mark = Mark {
        id,
        state: MarkState::Frozen,
    };
    let entry = OperationEntry {
        id,
        action: OperationAction::Commit,
    };
    assert_eq!(
        member_step(&rig.state, A, Some(&mark)),
        Some(ReconcileTask::Operation { group: A, entry })
    );
}
