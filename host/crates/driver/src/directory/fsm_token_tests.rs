//! Tests that a token ends with its fsm, and that only a restore of that fsm makes it valid again.

use coracle_contract::Digest;
use coracle_proto::{GroupId, Index};

use super::access::MAX_CHILD_TOKENS;
use super::tests::{PLUGIN, create, register};
use super::{
    AccessToken, Author, DirectoryCommand as C, DirectoryState, MAX_ACCESS_TOKENS, NodeRole,
    Origin, Refusal, Role, Scope,
};
use crate::features::Feature;
use crate::features::tests::cluster;
use crate::operations::{
    MemberReport, NewOperation, OperationKind, OperationStep, RestoreState, RestoreTarget,
    coordinator_step,
};

const ADMIN: Digest = Digest([1; 32]);
const TOKEN: Digest = Digest([2; 32]);
const OTHER: Digest = Digest([3; 32]);

#[derive(Default)]
struct Rig {
    state: DirectoryState,
    index: Index,
}

impl Rig {
    /// Returns a directory that has not adopted version 0.5.
    fn upgraded() -> Self {
        let mut rig = Self::default();
        rig.apply(register(PLUGIN)).unwrap();
        rig.apply(C::FoundAccess { token: ADMIN }).unwrap();
        rig
    }

    /// Returns a directory with the fsm `kv` and its `TOKEN`, and the fsm's group.
    fn with_kv() -> (Self, GroupId) {
        let mut rig = Self::upgraded();
        rig.adopt();
        let group = rig.create();
        rig.grant(TOKEN, ADMIN, "kv").unwrap();
        (rig, group)
    }

    fn apply(&mut self, command: C) -> Result<Vec<u8>, Refusal> {
        self.index += 1;
        let result = self.state.apply(self.index, 7, command);
        let decoded = DirectoryState::decode(&self.state.encode());
        assert_eq!(decoded.as_ref(), Ok(&self.state));
        result
    }

    fn step(&mut self, step: OperationStep) -> Vec<u8> {
        self.apply(C::Operation(step)).unwrap()
    }

    fn adopt(&mut self) {
        let (name, members) = (Feature::Version5.name().into(), self.state.members.index);
        self.apply(C::UseFeature { name, members }).unwrap();
    }

    fn grant(&mut self, digest: Digest, by: Digest, fsm: &str) -> Result<(), Refusal> {
        let token = token(Scope::Fsm(fsm.into()));
        self.apply(C::CreateAccess { digest, by, token }).map(drop)
    }

    fn create(&mut self) -> GroupId {
        self.apply(create("kv")).unwrap();
        GroupId(self.index)
    }

    fn remove(&mut self) {
        let group = self.state.fsm("kv").unwrap().group;
        self.apply(C::RetireFsm { name: "kv".into() }).unwrap();
        self.apply(C::DropFsm { group }).unwrap();
    }

    fn operation(&self, kind: OperationKind) -> NewOperation {
        NewOperation {
            key: self.index.into(),
            by: Author::Unknown,
            timeout_seconds: 30,
            kind,
        }
    }

    fn restore_step(&self, target: RestoreTarget, origin: Origin) -> OperationStep {
        let states = vec![RestoreState {
            image: Digest([5; 32]),
            target,
            ordered_hooks: [].into(),
        }];
        let links = Vec::new();
        OperationStep::BeginRestore {
            new: self.operation(OperationKind::Restore { states, links }),
            origins: [("kv".into(), origin)].into(),
        }
    }

    /// Begins an operation with one member, and returns its id and the member's group.
    fn begin(&mut self, step: OperationStep) -> (u64, GroupId) {
        let id = u64::from_le_bytes(self.step(step).try_into().unwrap());
        if self.state.operation(id).unwrap().members[0].group.is_none() {
            self.step(coordinator_step(self.state.operation(id).unwrap()).unwrap());
        }
        (
            id,
            self.state.operation(id).unwrap().members[0].group.unwrap(),
        )
    }

    fn run(&mut self, step: OperationStep) -> GroupId {
        let (id, group) = self.begin(step);
        for report in [MemberReport::Prepared, MemberReport::Done(9)] {
            self.step(OperationStep::Report { id, group, report });
        }
        group
    }

    /// Creates `kv` from a state that `group` has saved.
    fn restore(&mut self, group: GroupId) -> GroupId {
        self.run(self.restore_step(missing_kv(), origin(group)))
    }

    fn is_valid(&self, token: Digest) -> bool {
        self.state.access.contains_key(&token) && !self.state.has_token_ended(&token)
    }
}

fn token(scope: Scope) -> AccessToken {
    AccessToken {
        principal: "alice".into(),
        role: Role::Write,
        scope,
        expires: None,
        parent: None,
    }
}

fn origin(group: GroupId) -> Origin {
    Origin::new("", group)
}

fn missing_kv() -> RestoreTarget {
    let C::CreateFsm(fsm) = create("kv") else {
        unreachable!()
    };
    RestoreTarget::New {
        fsm: Box::new(fsm),
        replicas: None,
        base: 0,
        placement: None,
    }
}

#[test]
fn every_kind_of_removal_ends_the_tokens_of_that_fsm_only() {
    for kind in 0..3 {
        let (mut rig, group) = Rig::with_kv();
        rig.grant(OTHER, ADMIN, "other").unwrap();
        let is_lost = false;
        let remove = rig.operation(OperationKind::Remove { group, is_lost });
        match kind {
            0 => drop(rig.apply(C::RetireFsm { name: "kv".into() })),
            1 => drop(rig.step(OperationStep::Retire { group })),
            _ => drop(rig.run(OperationStep::Begin(remove))),
        }
        rig.apply(C::DropFsm { group }).unwrap();
        rig.create();
        assert!(!rig.is_valid(TOKEN), "{kind}");
        assert!(rig.is_valid(OTHER) && rig.is_valid(ADMIN), "{kind}");
        let child = rig.grant(Digest([4; 32]), TOKEN, "kv");
        assert_eq!(child, Err(Refusal::UnknownAccess));
    }
}

#[test]
fn only_a_committed_restore_of_the_same_fsm_revives_a_token() {
    let (mut rig, first) = Rig::with_kv();
    rig.remove();
    let second = rig.create();
    rig.grant(OTHER, ADMIN, "kv").unwrap();
    rig.remove();

    rig.restore(second);
    assert!(!rig.is_valid(TOKEN) && rig.is_valid(OTHER));
    rig.remove();
    rig.run(rig.restore_step(missing_kv(), Origin::new("staging", first)));
    assert!(!rig.is_valid(TOKEN) && !rig.is_valid(OTHER));
    rig.remove();

    let before = rig.state.fsm_tokens.clone();
    let (id, group) = rig.begin(rig.restore_step(missing_kv(), origin(first)));
    assert!(!rig.is_valid(TOKEN));
    rig.step(OperationStep::Cancel { id });
    rig.apply(C::DropFsm { group }).unwrap();
    assert_eq!(rig.state.fsm_tokens, before);

    // The same backup works again, although the fsm had another group in between.
    for _ in 0..2 {
        rig.restore(first);
        assert!(rig.is_valid(TOKEN) && !rig.is_valid(OTHER));
        rig.remove();
    }
    rig.apply(C::RevokeAccess { digest: TOKEN }).unwrap();
    rig.restore(first);
    assert!(!rig.is_valid(TOKEN));
}

#[test]
fn a_backup_from_before_a_token_revives_it() {
    let (mut rig, first) = Rig::with_kv();
    rig.remove();
    rig.restore(first);
    rig.grant(OTHER, ADMIN, "kv").unwrap();
    rig.remove();

    rig.restore(first);

    assert!(rig.is_valid(TOKEN) && rig.is_valid(OTHER));
}

#[test]
fn a_token_survives_the_replacement_of_a_halted_or_lost_group() {
    let (mut rig, first) = Rig::with_kv();
    // The replacement of a halted fsm needs voters.
    rig.state.members.nodes = cluster(&[NodeRole::Voter; 2]).members.nodes;
    let halted = RestoreTarget::Halted {
        group: first,
        base: 0,
    };
    let group = rig.run(rig.restore_step(halted, origin(first)));
    assert!(rig.is_valid(TOKEN));

    let is_replaced = true;
    rig.step(OperationStep::Withdraw { group, is_replaced });
    rig.apply(C::DropFsm { group }).unwrap();
    let C::CreateFsm(fsm) = create("kv") else {
        unreachable!()
    };
    rig.apply(C::CreateFsmForRestore { fsm, base: 0 }).unwrap();
    assert!(rig.is_valid(TOKEN));

    let group = GroupId(rig.index);
    let cancel = rig.operation(OperationKind::CancelRestore { group });
    rig.run(OperationStep::Begin(cancel));
    rig.apply(C::DropFsm { group }).unwrap();
    assert!(!rig.is_valid(TOKEN));
    rig.restore(first);
    assert!(rig.is_valid(TOKEN));
}

#[test]
fn a_token_waits_for_its_fsm_through_a_failed_creation() {
    let mut rig = Rig::upgraded();
    rig.adopt();
    rig.grant(TOKEN, ADMIN, "kv").unwrap();
    let (group, is_replaced) = (rig.create(), false);
    rig.step(OperationStep::Withdraw { group, is_replaced });
    rig.apply(C::DropFsm { group }).unwrap();
    rig.create();
    assert!(rig.is_valid(TOKEN));
    rig.remove();
    assert!(!rig.is_valid(TOKEN));
}

#[test]
fn nothing_changes_before_the_adoption_which_ends_the_tokens_without_an_fsm() {
    let mut rig = Rig::upgraded();
    rig.create();
    rig.grant(TOKEN, ADMIN, "kv").unwrap();
    rig.grant(OTHER, ADMIN, "other").unwrap();
    rig.remove();
    rig.create();
    assert!(!rig.state.fsm_tokens.is_used());
    rig.adopt();
    assert!(rig.is_valid(TOKEN) && !rig.is_valid(OTHER));
}

#[test]
fn the_key_of_an_ended_certificate_can_be_granted_access_again() {
    let (mut rig, _) = Rig::with_kv();
    rig.remove();
    rig.grant(TOKEN, ADMIN, "kv").unwrap();
    assert!(rig.is_valid(TOKEN));
}

#[test]
fn ended_tokens_make_room_for_new_ones() {
    for (parent, count) in [
        (None, MAX_ACCESS_TOKENS - 3),
        (Some(OTHER), MAX_CHILD_TOKENS),
    ] {
        let (mut rig, _) = Rig::with_kv();
        rig.state.access.insert(OTHER, token(Scope::Cluster));
        for number in 0..count as u64 {
            let mut digest = Digest([0; 32]);
            digest.0[..8].copy_from_slice(&number.to_le_bytes());
            let kv = token(Scope::Fsm("kv".into()));
            rig.state
                .access
                .insert(digest, AccessToken { parent, ..kv });
        }
        let (new, by) = (Digest([4; 32]), parent.unwrap_or(ADMIN));
        assert_eq!(rig.grant(new, by, "other"), Err(Refusal::TooManyAccess));
        rig.remove();
        rig.grant(new, by, "other").unwrap();
    }
}

#[test]
fn the_steps_and_the_records_have_their_golden_bytes() {
    let (mut rig, group) = Rig::with_kv();
    rig.remove();
    let (restore, is_replaced) = (rig.restore_step(missing_kv(), origin(group)), true);
    let withdraw = OperationStep::Withdraw { group, is_replaced };
    coracle_golden::check(
        "golden/directory-fsm-tokens.v1.hex",
        &[
            ("begin-restore", C::Operation(restore.clone())),
            ("withdraw", C::Operation(withdraw)),
        ],
        C::encode,
        |bytes| C::decode(bytes).unwrap(),
    );
    rig.begin(restore);
    coracle_golden::check(
        "golden/directory-state.v16.hex",
        &[("ended-token", rig.state)],
        DirectoryState::encode,
        |bytes| DirectoryState::decode(bytes).unwrap(),
    );
}
