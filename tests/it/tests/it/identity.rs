//! Tests the renewal of node certificates and the rotation of the certificate authority.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coracle_client::MemberRole;
use coracle_it::{Cluster, Load, eventually, eventually_for};
use coracle_proto::NodeId;
use coracle_transport::identity::{Authority, authorities, certificate_expiry, spki_pin};

/// Nodes have to start and find each other in this time.
const SHORT: Duration = Duration::from_secs(40);

fn path(cluster: &Cluster, node: u64, name: &str) -> PathBuf {
    cluster.config(node).with_file_name(name)
}

fn read(cluster: &Cluster, node: u64, name: &str) -> String {
    fs::read_to_string(path(cluster, node, name)).unwrap()
}

fn seconds(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH).unwrap().as_secs() as i64
}

/// Kills a node and starts it again: it has to make all connections again.
fn restart(cluster: &mut Cluster, node: u64) {
    cluster.kill(node);
    cluster.start_node(node);
    eventually("the node to serve again", || {
        let reached = cluster.run(cluster.client_of(&[node]).barrier("kv"));
        reached.map(drop).map_err(|error| error.to_string())
    });
}

#[test]
fn certificates_are_renewed_before_they_end_and_nobody_notices() {
    let mut cluster = Cluster::init(3);
    let key = fs::read_to_string(cluster.folder().join("cluster/ca.key")).unwrap();
    let authority = Authority::from_pem(&read(&cluster, 1, "ca.crt"), &key).unwrap();
    let ends = seconds(SystemTime::now() + SHORT);
    for node in cluster.ids() {
        let short = authority.issue_node_for(NodeId(node), SHORT).unwrap();
        fs::write(path(&cluster, node, "node.crt"), short.cert_pem()).unwrap();
        fs::write(path(&cluster, node, "node.key"), short.key_pem()).unwrap();
    }
    for node in cluster.ids() {
        cluster.start_node(node);
    }
    cluster.wait_for_leader();
    cluster.create_fsm("kv", "kv", &[]);
    let load = Load::start(&cluster, "kv");
    eventually("all nodes to have new certificates", || {
        let old =
            |node: &u64| certificate_expiry(&read(&cluster, *node, "node.crt")).unwrap() <= ends;
        match cluster.ids().into_iter().find(old) {
            Some(node) => Err(format!("node {node} has the old one")),
            None => Ok(()),
        }
    });
    eventually_for(2 * SHORT, "the old certificates to end", || {
        let now = seconds(SystemTime::now());
        (now > ends)
            .then_some(())
            .ok_or(format!("{} s are left", ends - now))
    });
    load.wait_for(10);
    for node in cluster.ids() {
        restart(&mut cluster, node);
    }
    load.check(&cluster);
}

#[test]
fn the_authority_is_replaced_while_clients_are_served() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    let load = Load::start(&cluster, "kv");
    let old = read(&cluster, 1, "ca.crt");
    let early = cluster.coracle(&["authority", "finish"]);
    assert!(!early.status.success(), "nobody has a new certificate yet");

    // An interrupted operator would repeat the command.
    for _ in 0..2 {
        cluster.coracle_ok(&["authority", "replace"]);
    }
    let both = cluster.coracle_ok(&["authority", "show"]);
    assert_eq!(authorities(&both).unwrap().len(), 2);
    let joined = cluster.join(MemberRole::Voter);
    restart(&mut cluster, 1);
    cluster.coracle_ok(&["authority", "finish"]);

    let new = cluster.coracle_ok(&["authority", "show"]);
    let pin = spki_pin(&new).unwrap();
    assert_ne!(pin, spki_pin(&old).unwrap());
    for node in cluster.ids() {
        eventually("the node to trust the new authority alone", || {
            let trusted = authorities(&read(&cluster, node, "ca.crt")).unwrap();
            let keys = read(&cluster, node, "ca.key");
            let has_key = Authority::find(&trusted[0], &keys).is_ok();
            let is_done = trusted.len() == 1 && spki_pin(&trusted[0]).unwrap() == pin && has_key;
            is_done.then_some(()).ok_or(format!("node {node}"))
        });
        restart(&mut cluster, node);
    }
    assert!(cluster.ids().contains(&joined));
    cluster.join(MemberRole::Learner);
    load.check(&cluster);
}

#[test]
fn an_authority_that_some_node_does_not_know_signs_nothing() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.kill(3);
    let refused = cluster.coracle(&["authority", "replace", "--timeout", "5s"]);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && said.contains("n3"), "{said}");
    cluster.start_node(3);
    cluster.coracle_ok(&["authority", "replace"]);
    cluster.coracle_ok(&["authority", "finish"]);
    restart(&mut cluster, 3);
}

#[test]
fn a_look_at_another_cluster_changes_nothing_in_the_context_of_the_own() {
    let (own, other) = (Cluster::start(1), Cluster::start(1));
    let command = own.command(&[]);
    let mut variables = command.get_envs();
    let contexts = variables.find(|(name, _)| *name == "CORACLE_CONTEXTS");
    let contexts = contexts.and_then(|(_, value)| value).unwrap().to_owned();
    let before = fs::read_to_string(&contexts).unwrap();
    assert!(before.contains("BEGIN CERTIFICATE"), "{before}");
    let mut show = other.command(&["authority", "show"]);
    let shown = show.env("CORACLE_CONTEXTS", &contexts).output().unwrap();
    assert!(shown.status.success());
    assert_eq!(fs::read_to_string(&contexts).unwrap(), before);
}
