//! Upgrades that convert tables, as an operator sees them.

mod faults;
mod progress;
mod resources;
mod rollbacks;

use std::process::{Child, Stdio};

use coracle_client::{PendingUpgrade, UpgradeStatus};
use coracle_it::{Cluster, eventually, plugin};

use crate::backups::ok;

const FSM: &str = "shop/depot";

/// `depot-v2` needs several seconds for this many rows, and no dry run converts them all.
const MANY: u64 = 3000;
const FEW: u64 = 20;

/// Exit codes.
const DENIED: i32 = 4;
const CONFLICT: i32 = 6;
const REFUSED: i32 = 9;

/// Starts a cluster whose fsm runs `depot` and has the parcels `0..rows`.
fn depot(nodes: u64, rows: u64) -> Cluster {
    with_depot(
        Cluster::start(nodes),
        plugin("depot").to_str().unwrap(),
        rows,
    )
}

fn with_depot(cluster: Cluster, plugin: &str, rows: u64) -> Cluster {
    ok(&cluster, "tenant create shop");
    cluster.coracle_ok(&["fsm", "create", FSM, plugin]);
    call(&cluster, &format!("add count={rows}"));
    cluster
}

fn call(cluster: &Cluster, line: &str) -> String {
    ok(cluster, &format!("call {FSM} {line}"))
}

/// Checks the parcels `0..rows`, to whose weights `extra` kilograms were added, and that all replicas agree.
fn assert_parcels(cluster: &Cluster, rows: u64, extra: u64) {
    let grams = ((0..rows).sum::<u64>() + extra) * 1000;
    assert_eq!(call(cluster, "total_grams"), grams.to_string());
    cluster.converged_chain(FSM);
}

fn runs_v2(cluster: &Cluster) -> bool {
    ok(cluster, "fsm show shop/depot").contains("weighing")
}

#[test]
fn the_tables_of_a_paused_fsm_are_converted() {
    let cluster = depot(1, MANY / 4);
    ok(&cluster, "fsm pause shop/depot");
    cluster.coracle_ok(&["upgrade", FSM, plugin("depot-v2").to_str().unwrap()]);
    assert!(runs_v2(&cluster));
    assert!(ok(&cluster, "fsm list").contains("paused"));
    assert_parcels(&cluster, MANY / 4, 0);
}

fn status_when(cluster: &Cluster, is_wanted: impl Fn(&UpgradeStatus) -> bool) -> UpgradeStatus {
    eventually("the status of the upgrade", || {
        match cluster.run(cluster.client().upgrade_status(FSM)) {
            Ok(status) if is_wanted(&status) => Ok(status),
            other => Err(format!("{other:?}")),
        }
    })
}

/// Compiles a plugin in advance, so that the compilation does not count against a later wait.
fn upload(cluster: &Cluster, name: &str) {
    cluster.coracle_ok(&["plugin", "add", plugin(name).to_str().unwrap()]);
}

fn spawn_upgrade(cluster: &Cluster, flags: &[&str]) -> Child {
    upload(cluster, "depot-v2");
    let mut command = cluster.command(&["upgrade", FSM]);
    command.arg(plugin("depot-v2")).args(flags);
    command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

/// Waits until some rows are converted, and then stops the steps by taking the tenant's quota away.
fn pause_midway(cluster: &Cluster) -> PendingUpgrade {
    let has_progress = |status: &UpgradeStatus| {
        status
            .pending
            .as_ref()
            .is_some_and(|pending| pending.rows_done > 0)
    };
    status_when(cluster, has_progress);
    ok(cluster, "tenant quota shop commands_per_second=0");
    status_when(cluster, has_progress).pending.unwrap()
}

fn resume(cluster: &Cluster) {
    ok(cluster, "tenant quota shop commands_per_second=100000");
}

/// Waits for a command to exit with this code, and returns its standard error.
fn finish(command: Child, code: i32) -> String {
    let output = command.wait_with_output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(code), "{text}");
    text
}
