//! Golden bytes of the directory: its commands, its refusals and its state.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::{Digest, Limits};
use coracle_golden::{check, check_variants, read};
use coracle_proto::{GroupId, NodeId, ReplicaId};

use super::*;

const PLUGIN: Digest = Digest([7; 32]);
const NODE: NodeId = NodeId(300);

fn plugin() -> Plugin {
    Plugin {
        name: "kv".into(),
        version: "1.2.3".into(),
        bytes: 100_000,
    }
}

/// The default limits of the release that wrote the oldest golden file.
fn limits() -> Limits {
    Limits {
        state_fuel_per_mib: 200_000_000,
        ..Limits::default()
    }
}

fn config() -> Vec<(String, String)> {
    vec![("size".into(), "9".into())]
}

fn founder(node: u64) -> Founder {
    Founder {
        node: NodeId(node),
        quic: format!("127.0.0.1:{}", 7400 + node),
        http: format!("http://127.0.0.1:{}", 7500 + node),
    }
}

fn token() -> JoinToken {
    JoinToken {
        verifier: [5; 32],
        role: NodeRole::Witness,
        expires: 1_800_000_000_000_000_000,
        uses_left: 3,
    }
}

fn members() -> GroupMembers {
    let replica = |node, born| ReplicaId {
        node: NodeId(node),
        born,
    };
    GroupMembers {
        index: 40,
        voters: vec![replica(1, 0), replica(2, 0)],
        learners: vec![replica(3, 39)],
        witnesses: vec![replica(2, 0)],
    }
}

fn commands() -> Vec<DirectoryCommand> {
    use DirectoryCommand as C;
    let (node, group, expected) = (NODE, GroupId(9), Some(41));
    vec![
        C::RegisterPlugin {
            digest: PLUGIN,
            plugin: plugin(),
        },
        C::CreateFsm(NewFsm {
            name: "fsm".into(),
            plugin: PLUGIN,
            config: config(),
            limits: limits(),
            nodes: vec![NodeId(1), NODE],
        }),
        C::SetFsmPlugin {
            group,
            plugin: PLUGIN,
        },
        C::RetireFsm { name: "fsm".into() },
        C::DropFsm { group },
        C::FoundCluster {
            cluster: "blue".into(),
            founders: vec![founder(1), founder(2)],
        },
        C::AddNode(NewNode {
            token: 0x0102_0304,
            key: [6; 32],
            name: Some("east".into()),
            quic: "127.0.0.1:1".into(),
            http: "http://127.0.0.1:2".into(),
        }),
        C::SetNodeRole {
            node,
            role: NodeRole::Learner,
            expected,
        },
        C::ReplaceNode {
            old: NodeId(1),
            new: NODE,
            expected,
        },
        C::CompleteStaging { node, expected },
        C::SetNodeAddress {
            node,
            quic: "127.0.0.1:1".into(),
            http: "http://127.0.0.1:2".into(),
            expected: None,
        },
        C::SetPriority {
            node,
            priority: 200,
            expected,
        },
        C::RemoveNode { node, expected },
        C::DropNode { node, expected },
        C::CreateToken {
            id: 8,
            token: token(),
        },
        C::RevokeToken { id: 8 },
        C::ReportMembers {
            group,
            members: members(),
        },
        C::PlaceFsm {
            name: "fsm".into(),
            placement: Placement::Nodes(vec![NodeId(1), NODE]),
        },
        C::PlanUpgrade {
            group,
            plugin: PLUGIN,
        },
        C::FoundAccess { token: PLUGIN },
        C::CreateAccess {
            digest: PLUGIN,
            by: Digest([8; 32]),
            token: access(),
        },
        C::RevokeAccess { digest: PLUGIN },
        C::SetTenant {
            name: "shop".into(),
            quotas: Quotas::from([(Quota::Fsms, 9), (Quota::Weight, 2)]),
        },
        C::RemoveTenant {
            name: "shop".into(),
        },
        C::UploadPlugin {
            digest: PLUGIN,
            plugin: plugin(),
            tenant: "shop".into(),
        },
        C::BeginDeed {
            id: 8,
            deed: deed(),
        },
        C::EndDeed {
            id: 8,
            outcome: "conflict".into(),
        },
        C::SetSigners {
            tenant: "shop".into(),
            signers: BTreeSet::from([SIGNER]),
        },
        C::SignPlugin {
            plugin: PLUGIN,
            signer: SIGNER,
        },
        C::ReplaceAuthority(AuthorityStep::Trust {
            old: "old".into(),
            new: "new".into(),
        }),
        C::SetLimits {
            seen: 7,
            group,
            limits: limits(),
        },
        C::UseFeature {
            name: "tokenless".into(),
            members: 41,
        },
        C::CreateFsmAbove {
            fsm: NewFsm {
                name: "fsm".into(),
                plugin: PLUGIN,
                config: config(),
                limits: limits(),
                nodes: vec![NODE],
            },
            base: 1 << 52,
        },
        C::RewindTokens {
            from: 70_000,
            to: 300,
        },
        C::Revise {
            group: GroupId(9),
            step: HistoryStep::Begin(revision()),
        },
        C::Backups(backups::tests::hourly()),
        C::CreateFsmForRestore {
            fsm: NewFsm {
                name: "fsm".into(),
                plugin: PLUGIN,
                config: config(),
                limits: limits(),
                nodes: vec![NODE],
            },
            base: 1 << 52,
        },
        DirectoryCommand::CreatePlacedFsm {
            fsm: NewFsm {
                name: "fsm".into(),
                plugin: PLUGIN,
                config: config(),
                limits: limits(),
                nodes: vec![NODE],
            },
            replicas: 3,
            base: 300,
            for_restore: true,
        },
        DirectoryCommand::Placement(PlacementStep::SetCount {
            group: GroupId(9),
            count: 3,
            by_admin: true,
        }),
        DirectoryCommand::Links(LinkStep::Unlink {
            sender: GroupId(9),
            link: "to".into(),
            expected: Some(300),
        }),
        DirectoryCommand::Operation(crate::operations::OperationStep::Cancel { id: 300 }),
        DirectoryCommand::Ownership(OwnershipStep::RestoreTenant {
            name: "shop".into(),
            id: None,
            created: Some(300),
        }),
        DirectoryCommand::Recovery(crate::recovery::RecoveryStep::RequireBackupReview),
        DirectoryCommand::CompareAndSet {
            expected: Some(vec![7]),
            command: vec![8, 9],
        },
    ]
}

fn revision() -> Revision {
    Revision {
        index: 300,
        time: 70_000,
        by: Author::Principal("alice".into()),
        kind: RevisionKind::Upgrade,
        from: PLUGIN,
        to: Digest([8; 32]),
        probation: Some(Probation {
            percent: 5,
            min_calls: 20,
            duration_ms: 600,
            end: Some(ProbationEnd::Failed("no".into())),
        }),
        dropped: vec![
            Dropped::Field("/age".into()),
            Dropped::Timers("ring".into()),
        ],
    }
}

const SIGNER: Signer = Signer([4; 32]);

fn deed() -> AuditedOperation {
    AuditedOperation {
        token: 70_000,
        principal: "alice".into(),
        from: "127.0.0.1:1".into(),
        operation: "removeFsm".into(),
        place: Scope::Tenant("shop".into()),
        target: "/v1/fsms/fsm".into(),
        outcome: Some(String::new()),
    }
}

fn access() -> AccessToken {
    AccessToken {
        principal: "alice".into(),
        role: Role::Deploy,
        scope: Scope::Fsm("fsm".into()),
        expires: Some(1_800_000_000_000_000_000),
        parent: Some(Digest([8; 32])),
    }
}

fn refusals() -> Vec<Refusal> {
    use Refusal as R;
    let (name, group, node) = (String::from("fsm"), 9, 300);
    vec![
        R::NameTaken {
            name: name.clone(),
            group,
        },
        R::Retiring {
            name: name.clone(),
            group,
        },
        R::SameEntry { index: 70_000 },
        R::NotRetiring { group },
        R::UnknownPlugin { plugin: PLUGIN },
        R::UnknownFsm { name: name.clone() },
        R::UnknownGroup { group },
        R::BadName { name: name.clone() },
        R::BadNodes,
        R::BadConfig,
        R::Malformed,
        R::OtherIndex {
            expected: 41,
            actual: 42,
        },
        R::UnknownNode { node },
        R::RemovedNode { node },
        R::Leaving { node },
        R::NotLeaving { node },
        R::LastVoter { node },
        R::ReplacesItself { node },
        R::TooManyVoters,
        R::ClusterFull,
        R::NodeNameTaken {
            name: name.clone(),
            node,
        },
        R::AddressTaken {
            address: "127.0.0.1:1".into(),
            node,
        },
        R::BadNodeText { text: " ".into() },
        R::UnknownToken,
        R::TokenExpired,
        R::TokenUsed,
        R::TokenExists,
        R::BadUses { uses: 0 },
        R::TooManyTokens,
        R::NoVoterPlaced { name: name.clone() },
        R::OnlyPlace { name, node },
        R::BadPlacement { node },
        R::NotFounded,
        R::UnknownAccess,
        R::MoreAccess,
        R::TooManyAccess,
        R::LastAdmin,
        R::UnknownTenant {
            name: "shop".into(),
        },
        R::TenantInUse {
            name: "shop".into(),
            fsms: 3,
        },
        R::TooManyTenants,
        R::OverQuota {
            tenant: "shop".into(),
            quota: Quota::MemoryBytes,
            used: 70_000,
            more: 1,
            most: 70_000,
        },
        R::BadWeight { weight: 0 },
        R::Unsigned {
            plugin: PLUGIN,
            tenant: "shop".into(),
        },
        R::TooManySigners,
        R::AuthorityInUse,
        R::AuthorityUnused,
        Refusal::BadReplicas {
            count: 1,
            min: 3,
            max: 5,
        },
        Refusal::BadReplicaRule {
            numbers: vec![5, 3],
        },
        Refusal::NodesNamed { name: "fsm".into() },
        Refusal::NotVacated {
            name: "fsm".into(),
            node: 300,
        },
        Refusal::Link(LinkRefusal::BadQueueBytes { bytes: 300 }),
        Refusal::Operation(crate::operations::OperationRefusal::Unknown { id: 300 }),
        Refusal::SettingChanged,
    ]
}

fn state() -> DirectoryState {
    let node = Node {
        name: Some("east".into()),
        quic: "127.0.0.1:1".into(),
        http: "http://127.0.0.1:2".into(),
        role: NodeRole::Learner,
        staged: Some(NodeRole::Voter),
        replaces: Some(NodeId(1)),
        priority: 100,
        leaving: true,
        key: Some([6; 32]),
    };
    let fsm = Fsm {
        group: GroupId(9),
        plugin: PLUGIN,
        created: Digest([8; 32]),
        planned: Some(PLUGIN),
        config: config(),
        limits: limits(),
        nodes: vec![NodeId(1), NODE],
        retiring: false,
        placement: Placement::Nodes(vec![NODE]),
        members: Some(members()),
    };
    let mut deeds = AuditRecords::default();
    deeds.add(AuditRecord {
        id: 8,
        number: 2,
        time: 1_800_000_000_000_000_000,
        deed: deed(),
    });
    DirectoryState {
        plugins: BTreeMap::from([(PLUGIN, plugin())]),
        fsms: [("fsm".into(), fsm)].into_iter().collect(),
        members: ClusterMembers {
            index: 41,
            cluster: "blue".into(),
            last_node: 300,
            nodes: BTreeMap::from([(NODE, node)]),
            tokens: BTreeMap::from([(8, token())]),
        },
        unused: vec![Digest([9; 32])],
        access: BTreeMap::from([(PLUGIN, access())]),
        tenants: BTreeMap::from([("shop".into(), Quotas::from([(Quota::FuelPerSecond, 9)]))]),
        owners: BTreeMap::from([(PLUGIN, BTreeSet::from(["shop".into()]))]),
        signers: BTreeMap::from([("shop".into(), BTreeSet::from([SIGNER]))]),
        signatures: BTreeMap::from([(PLUGIN, BTreeSet::from([SIGNER]))]),
        trail: Trail { last: 2, deeds },
        authorities: Authorities {
            trusted: vec!["old".into(), "new".into()],
            newest_signs: true,
        },
        limits: BTreeMap::from([(GroupId(9), (limits(), 7))]),
        features: BTreeSet::new(),
        bases: BTreeMap::new(),
        histories: Histories::default(),
        backups: None,
        for_restore: BTreeSet::new(),
        verification: None,
        lineage: None,
        placement: PlacementRules::default(),
        links: link_table::LinkTable::default(),
        operations: operations::Operations::default(),
        ownership: ownership::Ownership::default(),
        recoveries: recoveries::Recoveries::default(),
        fsm_tokens: fsm_tokens::FsmTokens::default(),
        ended_schedule: None,
    }
}

#[test]
fn every_command_has_its_golden_bytes() {
    check_variants(
        "golden/directory-commands.v10.hex",
        commands(),
        DirectoryCommand::encode,
        DirectoryCommand::decode,
    );
}

#[test]
fn the_commands_of_earlier_releases_are_written_as_before() {
    let kept = |file| std::fs::read_to_string(file).expect("a golden file");
    for before in [
        "golden/directory-commands.v1.hex",
        "golden/directory-commands.v2.hex",
        "golden/directory-commands.v3.hex",
        "golden/directory-commands.v4.hex",
        "golden/directory-commands.v5.hex",
        "golden/directory-commands.v6.hex",
        "golden/directory-commands.v7.hex",
        "golden/directory-commands.v8.hex",
        "golden/directory-commands.v9.hex",
    ] {
        assert!(kept("golden/directory-commands.v10.hex").starts_with(&kept(before)));
    }
    for before in [
        "golden/directory-refusals.v1.hex",
        "golden/directory-refusals.v2.hex",
        "golden/directory-refusals.v3.hex",
        "golden/directory-refusals.v4.hex",
    ] {
        assert!(kept("golden/directory-refusals.v5.hex").starts_with(&kept(before)));
    }
}

#[test]
fn a_state_with_a_log_that_begins_high_has_its_golden_bytes() {
    let with = DirectoryState {
        features: BTreeSet::from(["index-above".into()]),
        bases: BTreeMap::from([(GroupId(9), 1 << 52)]),
        ..state()
    };
    check(
        "golden/directory-state.v6.hex",
        &[("full", with)],
        DirectoryState::encode,
        |bytes| DirectoryState::decode(bytes).expect("a state"),
    );
}

#[test]
fn a_state_with_an_fsm_for_a_restore_has_its_golden_bytes() {
    let with = DirectoryState {
        for_restore: BTreeSet::from([GroupId(9)]),
        ..state()
    };
    check(
        "golden/directory-state.v9.hex",
        &[("full", with)],
        DirectoryState::encode,
        |bytes| DirectoryState::decode(bytes).expect("a state"),
    );
}

#[test]
fn a_state_with_a_feature_in_use_has_its_golden_bytes() {
    let with = DirectoryState {
        features: BTreeSet::from(["tokenless".into()]),
        ..state()
    };
    check(
        "golden/directory-state.v5.hex",
        &[("full", with)],
        DirectoryState::encode,
        |bytes| DirectoryState::decode(bytes).expect("a state"),
    );
}

#[test]
fn every_refusal_has_its_golden_bytes() {
    check_variants(
        "golden/directory-refusals.v5.hex",
        refusals(),
        Refusal::encode,
        |bytes| Refusal::decode(bytes).ok_or("it is none"),
    );
}

#[test]
fn the_state_has_its_golden_bytes() {
    let states = [("full", state())];
    check(
        "golden/directory-state.v4.hex",
        &states,
        DirectoryState::encode,
        |bytes| DirectoryState::decode(bytes).expect("a state"),
    );
}

#[test]
fn a_state_without_changed_limits_is_written_as_before() {
    let without = DirectoryState {
        limits: BTreeMap::new(),
        ..state()
    };
    let states = [("empty", DirectoryState::default()), ("full", without)];
    check(
        "golden/directory-state.v3.hex",
        &states,
        DirectoryState::encode,
        |bytes| DirectoryState::decode(bytes).expect("a state"),
    );
}

#[test]
fn a_state_from_before_an_authority_could_be_replaced_is_read() {
    let without = DirectoryState {
        authorities: Authorities::default(),
        limits: BTreeMap::new(),
        ..state()
    };
    let states = [("empty", DirectoryState::default()), ("full", without)];
    read("golden/directory-state.v2.hex", &states, |bytes| {
        DirectoryState::decode(bytes).expect("a state")
    });
}

#[test]
fn a_state_from_before_there_were_access_tokens_is_read() {
    let without = DirectoryState {
        access: BTreeMap::new(),
        tenants: BTreeMap::new(),
        owners: BTreeMap::new(),
        signers: BTreeMap::new(),
        signatures: BTreeMap::new(),
        trail: Trail::default(),
        authorities: Authorities::default(),
        limits: BTreeMap::new(),
        ..state()
    };
    let states = [("empty", DirectoryState::default()), ("full", without)];
    read("golden/directory-state.v1.hex", &states, |bytes| {
        DirectoryState::decode(bytes).expect("a state")
    });
}

#[test]
fn a_state_with_a_history_has_its_golden_bytes() {
    let mut with = state();
    for step in [
        HistoryStep::End(revision()),
        HistoryStep::Measure(300, 4096),
        HistoryStep::Begin(Revision {
            index: 400,
            ..revision()
        }),
    ] {
        with.histories.apply(GroupId(9), step);
    }
    check(
        "golden/directory-state.v7.hex",
        &[("full", with)],
        DirectoryState::encode,
        |bytes| DirectoryState::decode(bytes).expect("a state"),
    );
}

#[test]
fn a_state_with_a_schedule_of_backups_has_its_golden_bytes() {
    use backups::tests::{hourly, run, step};
    let mut with = state();
    step(&mut with, 1, hourly());
    run(&mut with, 2, None);
    run(&mut with, 20, Some("away"));
    step(&mut with, 40, BackupStep::Begin(NodeId(3)));
    check(
        "golden/directory-state.v8.hex",
        &[("full", with)],
        DirectoryState::encode,
        |bytes| DirectoryState::decode(bytes).expect("a state"),
    );
}

#[test]
fn a_state_with_a_lineage_and_verified_backups_has_its_golden_bytes() {
    let schedule = BackupSchedule {
        to: "/saved".into(),
        every_seconds: 3600,
        keep: std::num::NonZeroU32::MIN,
        key_file: None,
    };
    let found = Verified {
        time: Some(70_000),
        hurt: 2,
        may_not_delete: true,
    };
    let steps = [
        ("set", BackupStep::SetVerified(schedule, 300)),
        ("begin", BackupStep::Begin(NODE)),
        ("verified", BackupStep::Verified(2, found)),
    ];
    let parting = Parting {
        cluster: "blue".into(),
        born: 5,
        index: 300,
        time: 70_000,
        sequence: 70_001,
    };
    let mut with = state();
    with.lineage = Some(Lineage {
        index: 1 << 52,
        time: 80_000,
        ancestors: vec![parting],
    });
    for (at, (_, step)) in (1..).zip(steps.clone()) {
        backups::tests::step(&mut with, at, step);
    }
    assert_eq!(Verification::of(&with).found, found);
    check(
        "golden/directory-state.v10.hex",
        &[("full", with)],
        DirectoryState::encode,
        |bytes| DirectoryState::decode(bytes).expect("a state"),
    );
    check(
        "golden/directory-verified-backups.v1.hex",
        &steps.map(|(name, step)| (name, DirectoryCommand::Backups(step))),
        DirectoryCommand::encode,
        |bytes| DirectoryCommand::decode(bytes).expect("a command"),
    );
}

#[test]
fn placement_has_its_golden_bytes() {
    use MoveReason::{Balance, Count, Down, Drained, Leaving, Zone};
    let rule = ReplicaRule {
        replicas: Some(3),
        min: Some(2),
        max: Some(5),
    };
    let rules = [
        (
            "cluster",
            PlacementStep::SetClusterRule {
                rule,
                replace_after_seconds: Some(300),
            },
        ),
        (
            "tenant",
            PlacementStep::SetTenantRule {
                tenant: DEFAULT_TENANT.into(),
                rule,
            },
        ),
    ];
    let mut with = state();
    for (_, step) in rules.clone() {
        replicas::Placer::new(&mut with)
            .apply(step)
            .expect("is set");
    }
    let set = ReplicaSet {
        count: 3,
        nodes: vec![NodeId(1), NODE],
        reason: Zone,
    };
    let fsm = Fsm {
        limits: limits(),
        ..tests::placed(Placement::Replicas(set))
    };
    with.fsms = Fsms::from_iter([("fsm".to_owned(), fsm)]);
    check(
        "golden/directory-state.v11.hex",
        &[("full", with)],
        DirectoryState::encode,
        |bytes| DirectoryState::decode(bytes).expect("a state"),
    );
    let moves = [Leaving, Down, Count, Drained, Zone, Balance].map(|reason| {
        let (group, before, after) = (GroupId(9), vec![NodeId(1)], vec![NODE]);
        (
            reason.word(),
            PlacementStep::Move {
                group,
                before,
                after,
                reason,
            },
        )
    });
    let steps = rules.into_iter().chain(moves);
    check(
        "golden/directory-placement.v1.hex",
        &Vec::from_iter(steps.map(|(name, step)| (name, DirectoryCommand::Placement(step)))),
        DirectoryCommand::encode,
        |bytes| DirectoryCommand::decode(bytes).expect("a command"),
    );
}
