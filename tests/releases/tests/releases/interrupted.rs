//! Today's nodes finish the operations during which 0.4.0 was killed.
//!
//! `0a26aa28/make-interrupted.sh` describes each state.

use std::time::Duration;

use coracle_client::{FsmState, OperationInfo};
use coracle_it::release::V0_4_0;
use coracle_it::{Cluster, eventually_for};
use coracle_releases::cli::{ok, run, wait_for};
use coracle_releases::folder::unpack_with_plugins;
use coracle_releases::kept;

/// The timeout for a step that waits until a node has compiled its plugins, which it does at a low priority.
const COMPILING: Duration = Duration::from_secs(300);

/// Unpacks the directories of `nodes` nodes, and starts the first `started` of them.
fn reopen(operation: &str, nodes: u64, started: u64) -> Cluster {
    let archive = kept(V0_4_0).join(format!("interrupted/{operation}.tar.gz"));
    let mut cluster = unpack_with_plugins(&archive, nodes, &[V0_4_0, "944e5cb"]);
    for id in 1..=started {
        cluster.start_node(id);
    }
    cluster
}

fn wait_for_state(cluster: &Cluster, nodes: &[u64], wanted: FsmState) {
    for node in nodes {
        eventually_for(COMPILING, &format!("n{node} to be {wanted}"), || {
            let state = cluster.fsm_status(*node, "kv")?.state;
            (state == wanted).then_some(()).ok_or(state.to_string())
        });
    }
}

fn wait_for_restore(
    cluster: &Cluster,
    is_wanted: impl Fn(&OperationInfo) -> bool,
) -> OperationInfo {
    eventually_for(COMPILING, "the phase of the restore", || {
        let list = cluster.run(cluster.client().operations());
        let list = list.map_err(|error| error.to_string())?.operations;
        let restore = list.iter().find(|operation| operation.kind == "restore");
        let wanted = restore.filter(|restore| is_wanted(restore));
        wanted.cloned().ok_or(format!("{list:?}"))
    })
}

/// Checks that both depots know the same parcels, and that their link carries one more.
fn check_depots(cluster: &Cluster, parcels: &str) {
    assert_eq!(ok(cluster, "call far received"), format!("[{parcels}]"));
    assert_eq!(ok(cluster, "call sender confirmed"), format!("[{parcels}]"));
    assert_eq!(ok(cluster, "call sender add count=2 --key first"), "2");
    ok(cluster, "call sender ship link=far id=9");
    wait_for(cluster, "call sender confirmed", &format!("[{parcels},9]"));
    assert_eq!(ok(cluster, "call far received"), format!("[{parcels},9]"));
}

/// The nodes now have the memory for the command, so only the skip keeps them from applying it.
#[test]
fn a_skip_takes_effect_on_every_replica() {
    // Without n3, only n1 can be elected, because its log has the skip.
    let mut cluster = reopen("skip", 3, 2);
    ok(&cluster, "apply stuck ok");
    cluster.start_node(3);
    let retry = run(&cluster, "apply stuck alloc --key alloc");
    let error = String::from_utf8_lossy(&retry.stderr);
    assert!(error.contains("skipped"), "{retry:?}");
    assert_eq!(ok(&cluster, "query stuck count"), "2");
    cluster.converged_chain("stuck");
}

#[test]
fn a_dispute_is_settled_by_the_third_replica() {
    let mut cluster = reopen("dispute", 3, 2);
    wait_for_state(&cluster, &[1, 2], FsmState::Diverged);
    cluster.start_node(3);
    wait_for_state(&cluster, &[1, 2, 3], FsmState::Running);
    assert!(ok(&cluster, "query kv get boat").contains("coracle"));
    // n1 has stored `astray1`, and has answered the deletion with that value.
    assert!(ok(&cluster, "apply kv --key deletion delete mark").contains("astray~"));
    cluster.converged_chain("kv");
}

#[test]
fn a_recovery_raises_the_index_and_holds_the_links() {
    let cluster = reopen("recovery", 1, 1);
    assert_eq!(ok(&cluster, "call sender add count=3 --key last"), "5");
    // A recovery continues at the time in microseconds, far above any index of the lost nodes.
    let index = cluster.fsm_status(1, "sender").unwrap().applied_index;
    assert!(index > 1 << 50, "{index}");
    assert_eq!(cluster.members().unwrap().members.len(), 1);
    wait_for(&cluster, "fsm links sender", "held");
    ok(&cluster, "fsm link sender far --resend");
    check_depots(&cluster, "1");
}

#[test]
fn an_undecided_restore_is_committed_once_its_last_member_is_back() {
    let mut cluster = reopen("restore-undecided", 3, 1);
    cluster.start_node(3);
    wait_for_restore(&cluster, |restore| restore.waits_for == ["sender"]);
    cluster.start_node(2);
    let restore = wait_for_restore(&cluster, |restore| !restore.active);
    assert_eq!(restore.phase, "done", "{restore:?}");
    check_depots(&cluster, "1");
}

#[test]
fn a_committed_restore_reaches_its_last_member() {
    let mut cluster = reopen("restore-committed", 3, 2);
    wait_for_restore(&cluster, |restore| restore.phase == "committed");
    cluster.start_node(3);
    wait_for_restore(&cluster, |restore| restore.phase == "done");
    check_depots(&cluster, "1");
}

#[test]
fn an_upgrade_activates_the_new_plugin() {
    let cluster = reopen("upgrade", 1, 1);
    assert_eq!(ok(&cluster, "query kv get boat"), "coracle");
    // Only the new plugin counts the versions of a key.
    assert_eq!(ok(&cluster, "query kv ver boat"), "1");
    ok(&cluster, "apply kv --key first put boat coracle");
    assert_eq!(ok(&cluster, "query kv ver boat"), "1");
    ok(&cluster, "apply kv put boat currach");
    assert_eq!(ok(&cluster, "query kv ver boat"), "2");
}

#[test]
fn a_backfill_converts_and_indexes_the_remaining_rows() {
    const ROWS: u64 = 6000;
    let cluster = reopen("backfill", 1, 1);
    let pending = eventually_for(COMPILING, "the pending upgrade", || {
        let status = cluster.run(cluster.client().upgrade_status("shop/depot"));
        let status = status.map_err(|error| error.to_string())?;
        status.pending.ok_or_else(|| "none".to_owned())
    });
    assert!((1..ROWS).contains(&pending.rows_done), "{pending:?}");

    ok(&cluster, "tenant quota shop commands_per_second=100000");
    eventually_for(COMPILING, "the upgrade to end", || {
        let status = cluster.run(cluster.client().upgrade_status("shop/depot"));
        let pending = status.map_err(|error| error.to_string())?.pending;
        pending.map_or(Ok(()), |pending| Err(format!("{pending:?}")))
    });

    let in_town = Vec::from_iter((1..ROWS).step_by(400));
    let in_town = serde_json::to_string(&in_town).unwrap();
    wait_for(&cluster, "call shop/depot bound_for town=town-1", &in_town);
    let grams = (0..ROWS).sum::<u64>() * 1000;
    assert_eq!(
        ok(&cluster, "call shop/depot total_grams"),
        grams.to_string()
    );
}
