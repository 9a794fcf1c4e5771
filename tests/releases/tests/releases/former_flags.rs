//! Tests that the flags of 461fb13 that became positional arguments still work.

use std::fs;
use std::process::{Child, Output, Stdio};

use coracle_client::MemberRole;
use coracle_it::{Cluster, eventually, plugin};
use serde_json::Value;

/// Each former flag, with a command line that also passes the same value in the current form.
const FORMER: [(&str, &str); 13] = [
    ("demo --plugin", "demo p --plugin p"),
    ("init --dir", "init d --dir d"),
    ("start --config", "start n --config f"),
    ("start --data-dir", "start n --join t --data-dir d"),
    ("fsm create --plugin", "fsm create kv p --plugin p"),
    ("snapshot save --out", "snapshot save kv f --out f"),
    ("snapshot restore --from", "snapshot restore kv f --from f"),
    ("recover --data-dir", "recover n --data-dir d"),
    ("recover --config", "recover n --config f"),
    ("events --from", "events --after 1 --from 1"),
    ("bench apply --plugin", "bench apply p --plugin p"),
    ("bench reads --plugin", "bench reads p --plugin p"),
    ("bench groups --plugin", "bench groups p --plugin p"),
];

/// Runs a command line in the directory of the cluster.
fn run(cluster: &Cluster, line: &str) -> Output {
    let mut command = cluster.command(&line.split(' ').collect::<Vec<_>>());
    command.current_dir(cluster.folder()).output().unwrap()
}

fn ok(cluster: &Cluster, line: &str) -> String {
    let output = run(cluster, line);
    assert!(output.status.success(), "{line}: {}", said(&output));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

fn json(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&ok(cluster, &format!("{line} -o json"))).unwrap()
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// A node that was started by a command line of the test's own.
struct Started(Child);

impl Started {
    fn by(cluster: &Cluster, line: &str) -> Self {
        let mut command = cluster.command(&line.split(' ').collect::<Vec<_>>());
        let command = command.current_dir(cluster.folder()).stderr(Stdio::null());
        Self(command.spawn().unwrap())
    }
}

impl Drop for Started {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

#[test]
fn the_help_shows_none_of_them_and_both_forms_together_are_refused() {
    let cluster = Cluster::init(1);
    for (former, both) in FORMER {
        let (command, flag) = former.rsplit_once(' ').unwrap();
        let page = ok(&cluster, &format!("{command} --help"));
        assert!(!page.contains(&format!("{flag} ")), "{former}: {page}");

        let refused = run(&cluster, both);
        let words = said(&refused);
        assert_eq!(refused.status.code(), Some(2), "{both}: {words}");
        assert!(
            words.contains("cannot be used with") && words.contains(flag),
            "{words}"
        );
    }
}

#[test]
fn a_script_of_then_lays_out_starts_grows_and_recovers_a_cluster() {
    let cluster = Cluster::init(1);
    let (quic, _) = cluster.addresses(1);
    let port = quic.rsplit_once(':').unwrap().1;
    let laid_out = json(
        &cluster,
        &format!("init --nodes 1 --dir old --base-port {port}"),
    );
    assert_eq!(laid_out["nodes"][0]["config"], "old/n1/coracle.toml");
    let first = Started::by(&cluster, "start --config old/n1/coracle.toml");
    let (ticket, (quic, http)) = (cluster.ticket(MemberRole::Voter), cluster.addresses(2));
    let join = format!("start --join {ticket} --data-dir node2 --quic {quic} --http {http}");
    let second = Started::by(&cluster, &join);
    eventually("the new node to vote", || {
        let members = json(&cluster, "members list");
        let is_voter = members["members"][1]["role"] == "voter";
        is_voter.then_some(()).ok_or(members.to_string())
    });
    drop((first, second));

    let by_folders = json(
        &cluster,
        "recover --data-dir old/n1/data --data-dir node2/data",
    );
    let configs = "recover --config old/n1/coracle.toml --config node2/coracle.toml";
    for report in [by_folders, json(&cluster, configs)] {
        let folders = report["folders"].as_array().unwrap();
        let nodes: Vec<_> = folders.iter().map(|directory| &directory["node"]).collect();
        assert_eq!(nodes, [1, 2]);
    }
    let mixed = run(
        &cluster,
        &format!("{configs} --config cluster/n1/coracle.toml"),
    );
    assert_eq!(mixed.status.code(), Some(2));
    assert!(
        said(&mixed).contains("different clusters"),
        "{}",
        said(&mixed)
    );
}

#[test]
fn a_script_of_then_creates_saves_restores_and_follows_an_fsm() {
    let cluster = Cluster::start(1);
    let ok = |line: &str| ok(&cluster, line);
    fs::copy(plugin("kv"), cluster.folder().join("kv.wasm")).unwrap();
    ok("fsm create kv --plugin kv.wasm");
    ok("apply kv put a 1");
    ok("snapshot save kv --out first");
    ok("apply kv put a 2");
    let taken = ok("snapshot take kv");
    ok("apply kv put a 3");

    // It takes no new snapshot where there is one.
    let newest = json(&cluster, "snapshot save --out newest kv");
    assert_eq!(newest["index"].to_string(), taken);
    ok(&format!("snapshot save kv --out numbered --index {taken}"));
    for (file, value) in [("first", "1"), ("newest", "2"), ("numbered", "2")] {
        ok(&format!("snapshot restore kv --from {file}"));
        assert_eq!(ok("query kv get a"), value, "{file}");
    }
    ok("fsm create copy --from-snapshot first --plugin kv.wasm");
    assert_eq!(ok("query copy get a"), "1");

    // The first line says that the node does not know this id.
    let events = ok("events --after 0 --count 3 -o json");
    let events = events
        .lines()
        .map(|line| serde_json::from_str(line).unwrap());
    let events: Vec<Value> = events.collect();
    let line = format!("events --from {} --count 1", events[1]["id"]);
    assert_eq!(json(&cluster, &line), events[2]);
}

#[test]
fn the_demo_and_the_benchmarks_run_the_plugin_of_the_flag() {
    let cluster = Cluster::start(1);
    fs::copy(plugin("kv"), cluster.folder().join("kv.wasm")).unwrap();
    fs::write(cluster.folder().join("script"), "apply put boat dinghy").unwrap();
    let shown = ok(&cluster, "demo --plugin kv.wasm --nodes 1 --exec script");
    assert!(shown.contains("\nok "), "{shown}");

    for (bench, fsm) in [
        ("apply --fsm a --sizes 16", "a"),
        ("groups --groups 1", "bench-1"),
        ("reads --fsm r", "r"),
    ] {
        let line = format!("bench {bench} --plugin kv.wasm --clients 1 --seconds 1");
        let _measuring = Started::by(&cluster, &line);
        eventually("its fsm", || cluster.fsm_status(1, fsm));
    }
}
