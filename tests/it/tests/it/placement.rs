//! Tests replica placement while nodes join and leave.

mod disks;
mod successors;

use std::time::Duration;

use coracle_client::{
    Code, Condition, CreateFsm, CreateOptions, FsmsCreated, MemberRole, ReplicaRule,
};
use coracle_it::{Cluster, Load, eventually, plugin};

/// The pause between two writes of a writer. The check reads the keys one by one, so it would take longer than writers
/// without a rest.
const REST: Duration = Duration::from_millis(200);

fn upload(cluster: &Cluster) -> CreateFsm {
    let bytes = std::fs::read(plugin("kv")).unwrap();
    let added = cluster
        .run(cluster.client().put_plugin(bytes.into(), |_| ()))
        .unwrap();
    CreateFsm {
        plugin: added.digest,
        config: [].into(),
        limits: [].into(),
    }
}

fn names(count: u64) -> Vec<String> {
    (0..count).map(|number| format!("f{number}")).collect()
}

fn create(cluster: &Cluster, spec: &CreateFsm, count: u64, replicas: u8) -> FsmsCreated {
    cluster
        .run(
            cluster
                .client()
                .create_fsms("default", &names(count), spec, Some(replicas)),
        )
        .unwrap()
}

/// Waits until no move is in progress and the nodes have these replica counts.
pub(crate) fn until_placed(cluster: &Cluster, counts: &[u64]) {
    eventually("the replicas to be placed", || {
        let all = cluster
            .run(cluster.client().placement())
            .map_err(|error| error.to_string())?;
        let is_placed = all.moves.is_empty() && all.replicas.values().eq(counts);
        is_placed.then_some(()).ok_or(format!("{all:?}"))
    });
}

#[test]
fn replicas_spread_to_learners_and_leave_a_removed_node_under_load() {
    let mut cluster = Cluster::start(3);
    assert_eq!(create(&cluster, &upload(&cluster), 20, 3).created.len(), 20);
    let loads = ["f0", "f9"].map(|fsm| Load::start_calm_up_to(&cluster, fsm, REST, 5));
    cluster.join(MemberRole::Learner);
    cluster.join(MemberRole::Learner);
    until_placed(&cluster, &[12; 5]);
    cluster.remove(2);
    until_placed(&cluster, &[15; 4]);
    for load in &loads {
        load.wait_for(20);
        load.pause();
    }
    for load in loads {
        load.check(&cluster);
    }
}

#[test]
fn a_node_without_a_replica_says_that_an_fsm_awaits_its_restore() {
    let cluster = Cluster::start(2);
    let (client, spec) = (cluster.client(), upload(&cluster));
    let mut options = CreateOptions::default();
    (options.replicas, options.for_restore) = (Some(1), true);
    cluster
        .run(client.create_fsm_with("empty", &spec, options))
        .unwrap();
    for id in [1, 2] {
        eventually("the node to say so", || {
            let shown = crate::probe::http(&cluster, id, "GET /v1/fsms/empty", "").body;
            let awaits = shown["exact_state"] == coracle_client::AWAITING_RESTORE;
            awaits.then_some(()).ok_or(format!("n{id}: {shown}"))
        });
    }
}

#[test]
fn an_only_replica_takes_its_state_from_a_drained_node_and_back() {
    let cluster = Cluster::start(2);
    create(&cluster, &upload(&cluster), 4, 1);
    for name in names(4) {
        cluster.coracle_ok(&["apply", &name, "put", "a", &name]);
    }
    for (on, counts) in [(true, [4, 0]), (false, [2, 2])] {
        cluster.run(cluster.client_of(&[2]).drain(on)).unwrap();
        until_placed(&cluster, &counts);
        for name in names(4) {
            assert_eq!(
                cluster.coracle_ok(&["query", &name, "get", "a"]).trim(),
                name
            );
        }
    }
}

#[test]
fn a_node_that_is_down_keeps_its_replicas_until_a_time_is_set() {
    let mut cluster = Cluster::start(4);
    create(&cluster, &upload(&cluster), 4, 3);
    until_placed(&cluster, &[3; 4]);
    cluster.kill(4);
    let client = cluster.client_of(&[1, 2, 3]);
    eventually("the node to be missed", || {
        let health = cluster
            .run(client.health())
            .map_err(|error| error.to_string())?;
        (health.condition == Condition::Degraded)
            .then_some(())
            .ok_or(format!("{health:?}"))
    });
    until_placed(&cluster, &[3; 4]);
    cluster
        .run(client.set_placement(ReplicaRule::default(), Some(3)))
        .unwrap();
    until_placed(&cluster, &[4, 4, 4, 0]);
    cluster.start_node(4);
    until_placed(&cluster, &[3; 4]);
}

#[test]
fn each_fsm_of_a_batch_ends_alone_wherever_it_runs() {
    let cluster = Cluster::start(3);
    let (client, spec) = (cluster.client(), upload(&cluster));
    let mut starved = spec.clone();
    starved.limits.insert("memory_bytes".into(), 1 << 20);
    assert_eq!(create(&cluster, &starved, 3, 1).failed.len(), 3);
    assert_eq!(cluster.run(client.list_fsms()).unwrap().fsms, []);

    cluster.run(client.create_fsm("f1", &spec)).unwrap();
    let first = create(&cluster, &spec, 4, 1);
    assert!(first.created.keys().eq(["f0", "f2", "f3"]), "{first:?}");
    assert_eq!(first.failed["f1"].code, Code::Conflict);
    assert_eq!(create(&cluster, &spec, 4, 1).created, first.created);
}

#[test]
fn a_default_may_exceed_the_nodes_and_leaves_older_fsms_as_they_are() {
    let mut cluster = Cluster::start(1);
    let (client, spec) = (cluster.client(), upload(&cluster));
    let old = cluster.run(client.create_fsm("old", &spec)).unwrap();
    let (mut options, mut rule) = (CreateOptions::default(), ReplicaRule::default());
    (options.replicas, rule.replicas) = (Some(2), Some(2));
    let refused = cluster
        .run(client.create_fsm_with("new", &spec, options))
        .unwrap_err();
    assert!(
        refused.to_string().contains("the cluster has 1"),
        "{refused}"
    );

    cluster.run(client.set_placement(rule, None)).unwrap();
    cluster.run(client.create_fsm("new", &spec)).unwrap();
    let health = cluster.run(client.health()).unwrap();
    assert!(
        format!("{health:?}").contains("new: there are fewer replicas"),
        "{health:?}"
    );
    cluster.join(MemberRole::Voter);
    until_placed(&cluster, &[2, 2]);
    assert_eq!(
        cluster.run(client.create_fsm("old", &spec)).unwrap().group,
        old.group
    );
    assert_eq!(cluster.run(client.replicas("old")).unwrap().replicas, None);
}

#[test]
fn health_counts_the_vote_of_a_witness() {
    let mut cluster = Cluster::start(2);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.join(MemberRole::Witness);
    eventually("one node to be spare", || {
        let health = cluster
            .run(cluster.client().health())
            .map_err(|error| error.to_string())?;
        (health.survives == 1)
            .then_some(())
            .ok_or(format!("{health:?}"))
    });
}

#[test]
fn an_fsm_that_was_lost_with_its_node_can_be_removed() {
    let mut cluster = Cluster::start(3);
    create(&cluster, &upload(&cluster), 3, 1);
    let client = cluster.client_of(&[1, 2]);
    let is_lost = |fsm: &String| cluster.run(client.replicas(fsm)).unwrap().nodes == [3];
    let lost = names(3).into_iter().find(is_lost).unwrap();
    cluster.kill(3);
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.coracle_ok(&["members", "remove", "n3"]));
        eventually("the node to be leaving", || {
            cluster
                .member(3)?
                .leaving
                .then_some(())
                .ok_or_else(String::new)
        });
        cluster.run(client.remove_fsm(&lost)).unwrap();
    });
    until_placed(&cluster, &[1, 1]);
}
