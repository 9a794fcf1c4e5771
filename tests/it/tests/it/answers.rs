//! Tests that responses are correct through any node, whatever its condition.

mod callers;
mod changes;
mod connections;
mod founders;
mod hung_disk;
mod interrupted;
mod overdue;
mod queries;
mod readiness;
mod removed;
mod reports;
mod retries;
mod roles;
mod stream;
mod waiters;

use std::fs;

use coracle_client::FsmState;
use coracle_it::{Cluster, eventually};

/// Restarts a node with a total memory limit of `bytes` for its fsms.
fn restart_with_memory(cluster: &mut Cluster, node: u64, bytes: u64) {
    cluster.stop(node);
    let text = fs::read_to_string(cluster.config(node)).unwrap();
    let rest = text.split("\n[limits]\n").next().unwrap();
    let text = format!("{rest}\n[limits]\nguest_memory_bytes = {bytes}\n");
    fs::write(cluster.config(node), text).unwrap();
    cluster.start_node(node);
}

/// Waits until the replica on a node is in this state.
fn until_state(cluster: &Cluster, node: u64, fsm: &str, wanted: FsmState) {
    eventually(&format!("{fsm} to be {wanted} on n{node}"), || {
        let state = cluster.fsm_status(node, fsm)?.state;
        (state == wanted).then_some(()).ok_or(state.to_string())
    });
}

/// Waits until `/readyz` of a node passes, or fails.
fn until_ready(cluster: &Cluster, node: u64, wanted: bool) {
    eventually(&format!("/readyz of n{node} to say {wanted}"), || {
        let probe = cluster.run(cluster.client_of(&[node]).ready());
        let probe = probe.map_err(|error| error.to_string())?;
        let is_so = probe.ok == wanted;
        is_so.then_some(()).ok_or(format!("{probe:?}"))
    });
}
