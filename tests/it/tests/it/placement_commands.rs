//! Tests placement through the CLI, in backups, and after a recovery.

use std::fs::{self, File};
use std::process::Command;

use coracle_it::{Cluster, TOKEN, eventually, plugin};
use serde_json::{Value, json};

use crate::backups::{by, has, json, ok};

/// A cluster whose directory has `kv.wasm`.
fn start(nodes: u64) -> Cluster {
    let cluster = Cluster::start(nodes);
    fs::copy(plugin("kv"), cluster.folder().join("kv.wasm")).unwrap();
    cluster
}

/// Waits until an fsm has the given replica setting and has settled on the given number of nodes. Returns those nodes.
fn settled(cluster: &Cluster, fsm: &str, number: Option<u8>, nodes: usize) -> Vec<u64> {
    let client = cluster.client();
    eventually(&format!("{fsm} to settle"), || {
        match cluster.run(client.replicas(fsm)) {
            Ok(it) if (it.replicas, it.nodes.len()) == (number, nodes) && it.moving.is_none() => {
                Ok(it.nodes)
            }
            other => Err(format!("{other:?}")),
        }
    })
}

fn rules(cluster: &Cluster) -> [Value; 3] {
    let shown = json(cluster, "placement show");
    ["rule", "tenants", "replace_after_seconds"].map(|field| shown[field].clone())
}

#[test]
fn the_commands_of_the_page_work_and_a_rule_changes_only_by_the_numbers_given() {
    let cluster = start(3);
    for name in ["shop.wasm", "lobby.wasm"] {
        fs::copy(plugin("kv"), cluster.folder().join(name)).unwrap();
    }
    ok(&cluster, "fsm create kv kv.wasm");
    ok(&cluster, "tenant create trial");
    let page = include_str!("../../../../docs/operators/placement.md");
    for line in page.lines().filter_map(|line| line.strip_prefix("$ ")) {
        if let Some(line) = line.strip_prefix("coracle ") {
            ok(&cluster, line);
            continue;
        }
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(line.replace(" 5000 ", " 4 "));
        assert!(
            shell
                .current_dir(cluster.folder())
                .status()
                .unwrap()
                .success(),
            "{line}"
        );
    }
    for fsm in ["orders", "kv", "room-4"] {
        has(
            &ok(&cluster, &format!("fsm show {fsm}")),
            "replicas: 3 of 3, on n1, n2, n3",
        );
    }
    has(&ok(&cluster, "placement show"), "replaced after 30m");

    ok(&cluster, "placement set --min none");
    ok(&cluster, "placement set --tenant trial --max 2");
    let rule = json!({"replicas": 3, "min": null, "max": 5});
    let tenants = json!({"trial": {"replicas": 1, "min": null, "max": 2}});
    assert_eq!(rules(&cluster), [rule.clone(), tenants, json!(1800)]);
    ok(&cluster, "placement set --replace-after none");
    ok(
        &cluster,
        "placement set --tenant trial --replicas none --max none",
    );
    assert_eq!(rules(&cluster), [rule, json!({}), Value::Null]);
}

#[test]
fn place_and_remove_return_when_the_replicas_have_moved() {
    let mut cluster = start(3);
    ok(&cluster, "fsm create kv kv.wasm --replicas 1");
    for count in [3, 2] {
        let placed = json(&cluster, &format!("fsm place kv --replicas {count}"));
        assert_eq!(placed["nodes"].as_array().unwrap().len(), count, "{placed}");
        assert!(placed["moving"].is_null(), "{placed}");
    }
    let gone = settled(&cluster, "kv", Some(2), 2)[0];
    cluster.remove(gone);
    let others = Vec::from_iter((1..=3).filter(|node| *node != gone));
    assert_eq!(
        json(&cluster, "fsm show kv")["placement"]["nodes"],
        json!(others)
    );
}

#[test]
fn one_endpoint_without_a_replica_is_enough() {
    let cluster = start(2);
    fs::copy(plugin("kv-v2"), cluster.folder().join("v2.wasm")).unwrap();
    ok(
        &cluster,
        "fsm create kv kv.wasm --replicas 1 --index-above 1000",
    );
    let host = settled(&cluster, "kv", Some(1), 1)[0];
    let there = |line: &str| {
        ok(
            &cluster,
            &format!("--endpoint {} {line}", cluster.http(3 - host)),
        )
    };
    there("apply kv put boat coracle");
    assert!(cluster.run(cluster.client().barrier("kv")).unwrap().index > 1000);
    has(
        &there("fsm show kv"),
        &format!("replicas: 1 of 1, on n{host}"),
    );
    eventually("one row, for the replica", || {
        let status = there("status");
        let rows = Vec::from_iter(status.lines().filter(|line| line.starts_with("kv ")));
        let is_right = matches!(rows[..], [row] if row.contains("running"));
        is_right.then_some(()).ok_or(status)
    });
    has(&there("log kv"), "put boat");
    for line in [
        "snapshot save kv kv.snapshot",
        "snapshot list kv",
        "snapshot restore kv kv.snapshot",
        "upgrade kv v2.wasm --plan",
        "upgrade kv v2.wasm",
        "fsm rollback kv --replay --yes",
        "fsm create copy --from-snapshot kv.snapshot --replicas 1",
    ] {
        there(line);
    }
    settled(&cluster, "copy", Some(1), 1);
    assert_eq!(there("query copy get boat"), "coracle");

    ok(&cluster, "placement set --max 1");
    let line = "fsm create wide --from-snapshot kv.snapshot --replicas 2";
    let mut command = cluster.command(&Vec::from_iter(line.split(' ')));
    let refused = command.current_dir(cluster.folder()).output().unwrap();
    has(&String::from_utf8_lossy(&refused.stderr), "1 to 1 replicas");
    assert!(!refused.status.success());
    by(&cluster, TOKEN, "fsm show wide", 5);
}

#[test]
fn a_token_that_cannot_list_the_nodes_is_told_what_would_help() {
    let cluster = start(2);
    ok(&cluster, "tenant create shop");
    ok(&cluster, "fsm create shop/kv kv.wasm --replicas 1");
    let host = settled(&cluster, "shop/kv", Some(1), 1)[0];
    let token = ok(
        &cluster,
        "token create access till --role admin --tenant shop",
    );
    let there = |line: &str, code: i32| {
        let line = format!("--endpoint {} {line}", cluster.http(3 - host));
        by(&cluster, &token, &line, code)
    };
    there("apply shop/kv put boat coracle", 0);
    for line in [
        "log shop/kv",
        "snapshot list shop/kv",
        "snapshot save shop/kv saved",
    ] {
        has(&there(line, 7), "none of the contacted nodes has a replica");
    }
    for line in ["placement set --max 1", "fsm place shop/kv --node n1"] {
        has(&there(line, 4), "role admin");
    }
    ok(&cluster, "backup backups --tenant shop");
    has(
        &there("restore backups --tenant shop", 6),
        "is kept even if it is unused",
    );
    has(
        &ok(&cluster, "health --wait 1m"),
        "coracle fsm place --replicas",
    );
}

#[test]
fn many_fsms_come_from_a_file_as_people_save_it_and_each_fails_alone() {
    let cluster = start(1);
    let (file, line) = (
        cluster.folder().join("names"),
        "fsm create-many names kv.wasm",
    );
    for (text, words) in [
        ("a\n\nNo Name\n", "line 3"),
        ("a\ndefault/b", "line 2"),
        ("\n", "no name"),
    ] {
        fs::write(&file, text).unwrap();
        has(&by(&cluster, TOKEN, line, 2), words);
    }
    assert_eq!(json(&cluster, "plugin list")["plugins"], json!([]));

    ok(&cluster, "tenant create shop");
    ok(
        &cluster,
        "fsm create taken kv.wasm --limit memory_bytes=33554432",
    );
    let text = "\u{feff}a \r\n\r\n shop/a\r\ntaken\r\na\r\nz".encode_utf16();
    fs::write(&file, Vec::from_iter(text.flat_map(u16::to_le_bytes))).unwrap();
    has(&by(&cluster, TOKEN, line, 6), "error: taken: ");
    let mut piped = cluster.command(&["fsm", "create-many", "-", "kv", "-o", "json"]);
    let output = piped.stdin(File::open(&file).unwrap()).output().unwrap();
    assert_eq!(output.status.code(), Some(6), "{output:?}");
    let told: Value = serde_json::from_slice(&output.stdout).unwrap();
    let created = Vec::from_iter(told["created"].as_object().unwrap().keys().cloned());
    assert_eq!(created, ["a", "shop/a", "z"]);
    assert_eq!(told["failed"]["taken"]["exit"], 6);

    ok(&cluster, "fsm remove taken");
    assert_eq!(ok(&cluster, line), "4");
    ok(&cluster, "apply shop/a put boat coracle");
}

#[test]
fn both_kinds_of_restore_bring_numbers_and_rules_back_onto_fewer_nodes() {
    let old = start(3);
    for line in [
        "tenant create shop",
        "fsm create everywhere kv.wasm",
        "placement set --replicas 1 --replace-after 1h",
        "placement set --tenant shop --min 2",
        "fsm create a kv",
        "fsm create b kv",
        "fsm create shop/wide kv --replicas 3",
        "apply b put boat coracle",
        "backup saved",
    ] {
        ok(&old, line);
    }
    let saved = old.folder().join("saved").display().to_string();
    let check = |new: &Cluster| {
        assert_eq!(rules(new), rules(&old));
        settled(new, "everywhere", None, 2);
        settled(new, "shop/wide", Some(3), 2);
        eventually("a and b to be apart", || {
            let [a, b] = ["a", "b"].map(|fsm| settled(new, fsm, Some(1), 1));
            (a != b)
                .then_some(())
                .ok_or_else(|| format!("both are on {a:?}"))
        });
        assert_eq!(ok(new, "query b get boat"), "coracle");
    };
    check(&Cluster::restore(&[&saved, "--nodes", "2"]).0);
    let running = Cluster::start(2);
    ok(&running, &format!("restore {saved}"));
    check(&running);
}

#[test]
fn a_recovery_keeps_the_numbers_and_the_survivors_share_the_replicas() {
    let mut cluster = start(3);
    let singles = ["a", "b", "c"];
    ok(&cluster, "fsm create wide kv.wasm --replicas 3");
    ok(&cluster, "apply wide put boat coracle");
    cluster.converged_chain("wide");
    // One on each node, so the last is lost.
    for (node, name) in (1..).zip(singles) {
        ok(&cluster, &format!("fsm create {name} kv"));
        ok(&cluster, &format!("fsm place {name} --node n{node}"));
        ok(&cluster, &format!("fsm place {name} --replicas 1"));
        ok(&cluster, &format!("apply {name} put boat coracle"));
    }
    ok(&cluster, "backup saved --fsm c");
    for node in cluster.ids() {
        cluster.kill(node);
    }
    ok(
        &cluster,
        "recover cluster/n1 cluster/n2 --survivors n1,n2 --yes",
    );
    cluster.start_node(1);
    cluster.start_node(2);

    assert_eq!(settled(&cluster, "wide", Some(3), 2), [1, 2]);
    ok(&cluster, "restore saved --fsm c");
    for name in singles {
        eventually("one survivor to run it", || {
            let [one, two] = [1, 2].map(|node| cluster.fsm_status(node, name));
            let mut states = [one?, two?].map(|status| status.state.to_string());
            states.sort();
            (states == ["elsewhere", "running"])
                .then_some(())
                .ok_or_else(|| states.join(", "))
        });
        settled(&cluster, name, Some(1), 1);
        ok(&cluster, &format!("apply {name} put after 1"));
    }
    for name in ["wide", "a", "b", "c"] {
        assert_eq!(ok(&cluster, &format!("query {name} get boat")), "coracle");
    }
    assert_eq!(cluster.members().unwrap().members.len(), 2);
}
