//! Tests of tenant ids and measured storage, and their golden bytes.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::{Digest, Limits};
use coracle_golden::check;
use coracle_proto::GroupId;

use super::tests::{PLUGIN, create, register};
use super::{DirectoryCommand as C, *};
use crate::features::Feature;
use crate::links::{LinkView, PendingAnswers};
use crate::operations::{
    NewOperation, OperationKind, OperationStep, RestoreLink, RestoreState, RestoreTarget,
};

const A: GroupId = GroupId(4);
const B: GroupId = GroupId(5);
const MIB: u64 = 1 << 20;

/// A directory whose entry `n` has the time of `n` microseconds.
#[derive(Clone, Default)]
struct Log {
    state: DirectoryState,
    index: u64,
}

impl Log {
    fn with_fsms(quota: Quota, bytes: u64) -> Self {
        let mut log = Self::default();
        log.run([
            enable(),
            register(PLUGIN),
            shop(&[(quota, bytes)]),
            create("shop/a"),
            create("shop/b"),
        ]);
        log
    }

    fn run(&mut self, commands: impl IntoIterator<Item = C>) {
        for command in commands {
            self.index += 1;
            self.state
                .apply(self.index, self.index * 1000, command)
                .expect("is applied");
            assert_eq!(
                DirectoryState::decode(&self.state.encode()).as_ref(),
                Ok(&self.state)
            );
        }
    }

    fn assert_over_quota(&self, command: C) {
        let mut state = self.state.clone();
        let refused = state.apply(self.index + 1, 0, command);
        assert!(
            matches!(refused, Err(Refusal::OverQuota { .. })),
            "{refused:?}"
        );
        assert_eq!(state, self.state);
    }

    fn used(&self, quota: Quota) -> u64 {
        self.state.usage("shop").remove(&quota).unwrap_or(0)
    }
}

fn enable() -> C {
    C::UseFeature {
        name: Feature::Operations.name().into(),
        members: 0,
    }
}

fn shop(quotas: &[(Quota, u64)]) -> C {
    C::SetTenant {
        name: "shop".into(),
        quotas: quotas.iter().copied().collect(),
    }
}

fn audited_removal(id: u64) -> [C; 3] {
    let deed = AuditedOperation {
        token: 7,
        principal: "admin".into(),
        from: "127.0.0.1:1".into(),
        operation: "removeTenant".into(),
        place: Scope::Cluster,
        target: "/v1/tenants/sho%70".into(),
        outcome: None,
    };
    [
        C::BeginDeed { id, deed },
        C::RemoveTenant {
            name: "shop".into(),
        },
        C::EndDeed {
            id,
            outcome: String::new(),
        },
    ]
}

fn restore_shop() -> C {
    C::Ownership(OwnershipStep::RestoreTenant {
        name: "shop".into(),
        id: Some(Digest([9; 32])),
        created: Some(300),
    })
}

fn queues(size: u64, stored: u64) -> BTreeMap<String, QueueUsage> {
    [("out".to_owned(), QueueUsage { size, stored })].into()
}

fn reserve(group: GroupId, size: u64, stored: u64) -> C {
    C::Ownership(OwnershipStep::ReserveQueues {
        group,
        queues: queues(size, stored),
    })
}

fn measure(queues: BTreeMap<String, QueueUsage>, table_bytes: u64, seen: u64) -> C {
    C::Ownership(OwnershipStep::Measure {
        group: A,
        usage: StorageUsage {
            queues,
            table_bytes,
        },
        seen,
    })
}

fn link(sender: GroupId, bytes: u64) -> C {
    C::Links(LinkStep::Link(NewLink {
        queue_bytes: Some(bytes),
        ..NewLink::new(sender, "out", LinkTarget::Fsm(B))
    }))
}

#[test]
fn a_recreated_tenant_has_a_new_id_even_if_a_recovery_repeats_the_index_and_time() {
    let mut log = Log::default();
    log.run([enable(), shop(&[])]);
    let first = log.state.tenant_id("shop");
    log.run([shop(&[(Quota::Fsms, 1)])]);
    assert_eq!(log.state.tenant_id("shop"), first);
    let mut logs = [log.clone(), log.clone(), log];
    for (request, log) in (1..).zip(&mut logs[1..]) {
        log.run(audited_removal(request));
        log.run([shop(&[])]);
        assert_eq!(log.state.tenant_created("shop"), Some(log.index));
    }
    assert_eq!(
        BTreeSet::from_iter(logs.iter().filter_map(|log| log.state.tenant_id("shop"))).len(),
        3
    );
    assert_eq!(
        BTreeSet::from_iter(logs.iter().map(|log| log.state.tenant_key("shop"))).len(),
        3
    );
}

#[test]
fn without_ids_the_audit_trail_distinguishes_tenants_and_the_feature_keeps_that_evidence() {
    let mut log = Log::default();
    log.run([shop(&[])]);
    assert_eq!(log.state.tenant_key("shop"), "shop");
    log.run(audited_removal(1));
    log.run([shop(&[])]);
    assert_eq!(
        (log.state.tenant_id("shop"), log.state.encode()[0]),
        (None, 3)
    );
    assert_eq!(log.state.tenant_key("shop"), "shop@2");
    log.run([enable()]);
    log.state.trail = Trail::default();
    assert!(log.state.tenant_id("shop").is_some());
    assert_eq!(log.state.tenant_key("shop"), "shop@2");
}

#[test]
fn a_restore_gives_its_id_only_to_a_missing_tenant() {
    let mut log = Log::default();
    log.run([enable(), shop(&[]), restore_shop()]);
    assert_ne!(log.state.tenant_id("shop"), Some(Digest([9; 32])));
    log.run(audited_removal(1));
    log.run([restore_shop(), shop(&[])]);
    assert_eq!(log.state.tenant_id("shop"), Some(Digest([9; 32])));
    assert_eq!(log.state.tenant_created("shop"), Some(300));
}

#[test]
fn a_restored_queue_is_counted_once_until_its_fsm_is_gone() {
    let mut log = Log::with_fsms(Quota::MessageBytes, MIB);
    log.run([reserve(A, MIB, 0), reserve(A, MIB, 0), reserve(B, MIB, 0)]);
    assert_eq!(
        [A, B].map(|group| log.state.is_queue_reserved(group, "out", MIB)),
        [true, false]
    );
    log.assert_over_quota(link(B, 1024));
    log.run([link(A, MIB)]);
    assert_eq!(log.used(Quota::MessageBytes), MIB);
    log.run([
        C::RetireFsm {
            name: "shop/a".into(),
        },
        C::DropFsm { group: A },
        link(B, MIB),
    ]);
    assert_eq!(log.state.measured_groups().count(), 0);
}

#[test]
fn restored_backlogs_add_up() {
    let mut log = Log::with_fsms(Quota::MessageBytes, MIB);
    log.run([reserve(A, MIB, 3 * MIB)]);
    log.assert_over_quota(reserve(B, MIB, MIB + 1));
    log.run([
        reserve(B, MIB, MIB),
        shop(&[(Quota::MessageBytes, 1)]),
        reserve(B, MIB, MIB),
    ]);
    assert_eq!(log.used(Quota::MessageBytes), 4 * MIB);
}

#[test]
fn the_routes_of_a_restore_come_first_and_no_measurement_erases_its_reservation() {
    let mut log = Log::with_fsms(Quota::MessageBytes, 2 * MIB);
    let states = [A, B].map(|group| RestoreState {
        image: PLUGIN,
        ordered_hooks: BTreeMap::new(),
        target: RestoreTarget::Existing {
            group,
            fresh: false,
        },
    });
    let route = RestoreLink {
        from: "shop/b".into(),
        link: "out".into(),
        to: "shop/a".into(),
        queue_bytes: MIB,
    };
    let kind = OperationKind::Restore {
        states: states.into(),
        links: vec![route],
    };
    log.run([C::Operation(OperationStep::Begin(NewOperation {
        key: 1,
        by: Author::Unknown,
        timeout_seconds: 9,
        kind,
    }))]);
    let id = log.state.last_operation_id();
    log.run([reserve(A, MIB + 1, 0), reserve(B, MIB, 9)]);
    assert_eq!(
        [A, B].map(|group| log.state.is_queue_reserved(group, "out", MIB)),
        [false, true]
    );
    log.run([reserve(A, MIB, 0)]);
    let reserved = log.index;
    let empty = |seen| measure(BTreeMap::new(), 0, seen);
    log.run([
        empty(reserved),
        C::Operation(OperationStep::Cancel { id }),
        empty(reserved - 1),
    ]);
    assert_eq!(log.used(Quota::MessageBytes), MIB);
    log.run([empty(reserved)]);
    assert_eq!(log.used(Quota::MessageBytes), 0);
}

#[test]
fn answers_count_unless_a_route_covers_them() {
    let mut log = Log::with_fsms(Quota::MessageBytes, MIB);
    let answers = [(
        "out".to_owned(),
        PendingAnswers {
            count: 1,
            bytes: 300,
            dormant: 1,
        },
    )]
    .into();
    let view = LinkView {
        answers,
        ..LinkView::default()
    };
    log.run([measure(log.state.uncovered_queues(A, &view), 0, 0)]);
    assert_eq!(log.used(Quota::MessageBytes), 300);
    log.assert_over_quota(link(B, MIB));
    log.run([link(A, MIB)]);
    assert_eq!(log.state.uncovered_queues(A, &view), BTreeMap::new());
}

#[test]
fn shadow_tables_take_quota_from_new_fsms_and_limits_but_not_from_restores() {
    let limit = Limits::default().store_bytes;
    let mut log = Log::with_fsms(Quota::StoreBytes, 3 * limit);
    log.run([measure(BTreeMap::new(), 2 * limit, 0), create("shop/b")]);
    assert_eq!(log.used(Quota::StoreBytes), 3 * limit);
    let raise = |group| C::SetLimits {
        group,
        limits: Limits {
            store_bytes: limit + 1,
            ..Limits::default()
        },
        seen: 0,
    };
    log.assert_over_quota(create("shop/c"));
    log.assert_over_quota(raise(B));
    log.clone().run([raise(A)]);
    let C::CreateFsm(fsm) = create("shop/c") else {
        panic!("another command")
    };
    log.run([C::CreateFsmForRestore { fsm, base: 0 }]);
}

#[test]
fn ownership_has_its_golden_bytes() {
    let mut log = Log::with_fsms(Quota::MessageBytes, MIB);
    let commands = [
        ("restore-tenant", restore_shop()),
        ("reserve", reserve(B, 1024, 300)),
        ("measure", measure(queues(2048, 301), 70_000, 5)),
    ];
    log.run(commands.clone().map(|(_, command)| command));
    check(
        "golden/directory-ownership.v1.hex",
        &commands,
        C::encode,
        |bytes| C::decode(bytes).expect("a command"),
    );
    check(
        "golden/directory-state.v14.hex",
        &[("full", log.state)],
        DirectoryState::encode,
        |bytes| DirectoryState::decode(bytes).expect("a state"),
    );
}
