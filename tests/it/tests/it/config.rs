//! Settings that change while nodes run.

use coracle_client::MemberRole;
use coracle_it::{Cluster, eventually};

fn value(cluster: &Cluster, node: u64, key: &str) -> (String, String) {
    let view = cluster.run(cluster.client_of(&[node]).config()).unwrap();
    let found = view.settings.into_iter().find(|setting| setting.key == key);
    let setting = found.unwrap();
    (setting.value.to_string(), setting.origin)
}

#[test]
fn a_change_reaches_every_node_and_outlives_a_restart() {
    let mut cluster = Cluster::start(3);

    cluster.coracle_ok(&["config", "set", "snapshot.entries", "77", "--all-nodes"]);

    for node in cluster.ids() {
        let expected = ("77".to_owned(), "runtime".to_owned());
        assert_eq!(value(&cluster, node, "snapshot.entries"), expected);
    }
    cluster.stop(2);
    cluster.start_node(2);
    eventually("the node to come back with its setting", || {
        let back = cluster.run(cluster.client_of(&[2]).config());
        let view = back.map_err(|error| error.to_string())?;
        let setting = view.settings.iter().find(|s| s.key == "snapshot.entries");
        match setting {
            Some(setting) if setting.value == 77 => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    cluster.coracle_ok(&["config", "unset", "snapshot.entries", "--all-nodes"]);
    let (_, origin) = value(&cluster, 1, "snapshot.entries");
    assert_ne!(origin, "runtime");
}

#[test]
fn the_log_shows_more_as_soon_as_it_is_told_to() {
    let cluster = Cluster::start(1);
    assert!(!cluster.log(1).contains("TRACE"));

    cluster.coracle_ok(&["config", "set", "log.level", "trace"]);

    cluster.create_fsm("kv", "kv", &[]);
    eventually("finer lines in the log", || {
        let shown = cluster.log(1).contains("TRACE");
        shown.then_some(()).ok_or_else(|| "nothing yet".to_owned())
    });
}

#[test]
fn what_cannot_change_says_why_and_what_to_do() {
    let cluster = Cluster::start(1);
    for (key, value, code, hint) in [
        ("storage.cache_bytes", "5", 6, "restart the node"),
        (
            "raft.hartbeat_ms",
            "5",
            5,
            "did you mean raft.heartbeat_ms?",
        ),
        ("log.level", "", 1, "must not be empty"),
        ("log.level", "loud=quiet=x", 1, "log.level"),
    ] {
        let output = cluster.coracle(&["config", "set", key, value]);
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{said}");
        assert!(said.contains(hint), "{said}");
    }
}

#[test]
fn a_change_for_all_nodes_reaches_a_witness_too() {
    let mut cluster = Cluster::start(1);
    let witness = cluster.join(MemberRole::Witness);

    // The witness has its role before it has started.
    let nodes = eventually("each node to take the change", || {
        let change = [("snapshot.entries".to_owned(), 77.into())].into();
        let changed = cluster.run(cluster.client_of(&[1]).set_config(change, true));
        let nodes = changed.unwrap().nodes;
        match nodes.iter().all(|node| node.ok) {
            true => Ok(nodes),
            false => Err(format!("{nodes:?}")),
        }
    });

    let nodes: Vec<u64> = nodes.iter().map(|node| node.node).collect();
    assert_eq!(nodes, [1, witness]);
}

#[test]
fn sighup_takes_the_hot_settings_of_the_file_and_a_wrong_file_changes_nothing() {
    let cluster = Cluster::start(1);
    cluster.coracle_ok(&["config", "set", "snapshot.bytes", "9000000"]);
    let file = std::fs::read_to_string(cluster.config(1)).unwrap();
    let reload = |more: &str, said: &str| {
        std::fs::write(cluster.config(1), format!("{file}\n[snapshot]\n{more}")).unwrap();
        cluster.hang_up(1);
        eventually(said, || {
            cluster
                .log(1)
                .contains(said)
                .then_some(())
                .ok_or_else(String::new)
        });
    };
    let entries = || value(&cluster, 1, "snapshot.entries");

    reload(
        "entries = 77\nbytes = 8000000\nkeep = 5",
        "snapshot.keep in the configuration file",
    );
    assert_eq!(entries(), ("77".to_owned(), "file".to_owned()));
    assert_eq!(value(&cluster, 1, "snapshot.bytes").0, "9000000");
    assert_eq!(value(&cluster, 1, "snapshot.keep").0, "2");

    reload(
        "entries = 88\nentrys = 1",
        "cannot reload the configuration",
    );
    cluster.coracle_ok(&["config", "unset", "snapshot.bytes"]);
    assert_eq!(entries().0, "77");
    assert_eq!(value(&cluster, 1, "snapshot.bytes").0, "8000000");
}

#[test]
fn a_level_that_is_none_silences_no_node() {
    let mut cluster = Cluster::start(1);
    let refused = cluster.coracle(&["config", "set", "log.level", "warning"]);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(
        !refused.status.success() && said.contains("invalid log level"),
        "{said}"
    );
    cluster.coracle_ok(&["config", "set", "log.level", "coracle=debug"]);
    cluster.coracle_ok(&["config", "unset", "log.level"]);

    cluster.stop(1);
    let file = std::fs::read_to_string(cluster.config(1)).unwrap();
    std::fs::write(cluster.config(1), file + "\n[log]\nlevel = \"warning\"\n").unwrap();
    cluster.start_node(1);
    cluster.wait_for_leader();
    assert!(cluster.log(1).contains("falling back to log level info"));
}
