//! Tests fsm observability: slow commands, per-method statistics, counters, output and the decoded log.

use std::time::Duration;

use coracle_client::SlowCommand;
use coracle_it::{Cluster, TOKEN, eventually, plugin};
use serde_json::{Value, json};

use crate::console_sessions::{Visitor, token};
use crate::probe::{self, Answer, http, metric};

fn set_threshold(cluster: &Cluster, ms: &str) {
    cluster.coracle_ok(&[
        "config",
        "set",
        "metrics.slow_command_ms",
        ms,
        "--all-nodes",
    ]);
}

/// Waits until there are exactly `count` slow command records.
fn records(cluster: &Cluster, count: usize) -> Vec<SlowCommand> {
    eventually("the records", || {
        let slow = cluster
            .run(cluster.client().slow_commands(None, 100))
            .unwrap();
        match slow.commands.len() == count {
            true => Ok(slow.commands),
            false => Err(format!("{slow:?}")),
        }
    })
}

/// On a busy machine, threads go on for a moment after the signal.
fn freeze(cluster: &Cluster, node: u64) {
    cluster.pause(node);
    let status = format!("/proc/{}/status", cluster.process_id(node).unwrap());
    eventually("the stop", || match std::fs::read_to_string(&status) {
        Ok(status) if !status.contains("(stopped)") => Err(status),
        _ => Ok(()),
    });
}

/// One member of each object in a list.
fn each(list: &Value, member: &str) -> Value {
    list.as_array()
        .unwrap()
        .iter()
        .map(|item| item[member].clone())
        .collect()
}

#[test]
fn a_slow_command_leaves_one_record_whichever_node_it_came_to() {
    let mut cluster = Cluster::start_with(
        3,
        "[metrics]\nslow_command_ms = 0\n[fsm]\ncommand_fuel = 50_000_000",
    );
    cluster.coracle_ok(&["tenant", "create", "shop"]);
    cluster.create_fsm("busy", "hostile", &[]);
    let anna = token(&cluster, "anna --role write");
    let spin = |node| {
        Visitor::bearing(cluster.http(node), &anna)
            .ask("POST /v1/fsms/busy/apply", "spin")
            .body
    };
    spin(1);
    set_threshold(&cluster, "600000");
    spin(2);
    set_threshold(&cluster, "1");
    let answers = [1, 2, 3].map(spin);

    for (record, node) in records(&cluster, 3).iter().rev().zip(1..) {
        assert_eq!(
            (record.node, record.index),
            (node, answers[node as usize - 1]["index"].as_u64())
        );
        assert_eq!(
            [&record.fsm, &record.principal, &record.outcome],
            ["busy", "anna", "fuel"]
        );
        assert_eq!(record.method, None, "its first word may be a secret");
        let entry = record.entry.as_ref().unwrap();
        assert!((40_000_000..60_000_000).contains(&entry.fuel), "{entry:?}");
        let times = [
            entry.queue_ms,
            entry.log_ms,
            entry.quorum_ms,
            entry.guest_ms,
        ];
        assert!(times.iter().all(|time| *time > 0.0), "{entry:?}");
        assert!((times.iter().sum::<f64>() - record.total_ms).abs() < 0.01);
        assert_eq!(metric(&cluster, node, "coracle_slow_commands_total "), 1.0);
        eventually("its line", || {
            let log = cluster.log(node);
            let words = ["was slow", "anna", "guest_ms"];
            let lines = log
                .lines()
                .filter(|line| words.iter().all(|word| line.contains(word)));
            (lines.count() == 1).then_some(()).ok_or(log)
        });
    }
    assert_eq!(
        cluster
            .coracle_ok(&["slow", "busy", "--limit", "2"])
            .matches("anna")
            .count(),
        2
    );
    assert_eq!(cluster.coracle(&["slow", "bsuy"]).status.code(), Some(5));

    let with = |rights| Visitor::bearing(cluster.http(1), &token(&cluster, rights));
    let shop = with("shop --role admin --tenant shop");
    assert_eq!(shop.get("/v1/slow").body["commands"], json!([]));
    assert_eq!(shop.get("/v1/slow?fsm=busy").status, 403);
    assert_eq!(with("graphs --role monitor").get("/v1/slow").status, 403);
    let reader = with("reader --role read --fsm busy");
    cluster.stop(3);
    let left = reader.get("/v1/slow").body;
    assert_eq!(
        (each(&left["commands"], "node"), &left["missing"]),
        (json!([2, 1]), &json!([3]))
    );
}

#[test]
fn a_wait_for_the_quorum_is_named_and_a_timeout_leaves_a_record_too() {
    const HELD: Duration = Duration::from_millis(200);
    let cluster = probe::start(
        2,
        "[raft]\nelection_timeout_ms = 2000\n[metrics]\nslow_command_ms = 100",
    );
    cluster.converged_chain("probe");
    let leader = cluster.wait_for_fsm_leader("probe");
    let add = "POST /v1/fsms/probe/call/add";
    freeze(&cluster, 3 - leader);
    let held = probe::send(&cluster, leader, add, r#"{"n":1}"#);
    let late = http(
        &cluster,
        leader,
        &format!("{add}\r\nCoracle-Timeout: {:?}", 3 * HELD),
        r#"{"n":1}"#,
    );
    cluster.resume(3 - leader);
    assert_eq!((Answer::read(held).status, late.status), (200, 504));

    let records = records(&cluster, 2);
    assert!(
        records
            .iter()
            .all(|record| record.method.as_deref() == Some("add"))
    );
    let entry = records[0].entry.as_ref().unwrap();
    assert!(entry.quorum_ms > HELD.as_millis() as f64, "{entry:?}");
    assert_eq!((records[1].index, &records[1].entry), (None, &None));
}

#[test]
fn calls_are_counted_by_method_and_a_client_invents_no_series() {
    let cluster = probe::start(1, "");
    let batch = "add {\"n\":1}\nadd {\"n\":2}\nrefuse_first {}\nsecret1\nsecret2\nadd {\"n\":3}\n";
    http(
        &cluster,
        1,
        "POST /v1/fsms/probe/apply\r\nContent-Type: application/x-ndjson",
        batch,
    );
    probe::call(&cluster, "add", json!({ "n": 4 }));
    probe::try_call(&cluster, "trap", json!({})).unwrap_err();
    assert_eq!(probe::state(&cluster).value["total"], 10);

    for (method, kind, result, count) in [
        ("add", "command", "ok", 4.0),
        ("refuse_first", "command", "refused", 1.0),
        ("trap", "command", "failed", 1.0),
        ("", "command", "failed", 2.0),
        ("state", "query", "ok", 1.0),
    ] {
        let labels = format!("fsm=\"probe\",method={method:?},kind={kind:?}");
        for series in [
            format!("coracle_method_calls_total{{{labels},result={result:?}}}"),
            format!("coracle_method_seconds_bucket{{le=\"+Inf\",{labels}}}"),
        ] {
            assert_eq!(metric(&cluster, 1, &series), count, "{series}");
        }
    }
    let text = || cluster.run(cluster.client().metrics()).unwrap();
    assert!(!text().contains("secret"));
    cluster.coracle_ok(&["config", "set", "metrics.max_fsms", "0"]);
    assert!(!text().contains("method=\""));
}

#[test]
fn counters_are_summed_over_the_nodes_within_the_rights_of_the_token() {
    let cluster = probe::start(2, "");
    cluster.coracle_ok(&["tenant", "create", "shop"]);
    for name in ["shop/a", "shop/b"] {
        cluster.create_fsm(name, "probe", &[]);
    }
    cluster.coracle_ok(&["fsm", "place", "shop/b", "--node", "n2"]);
    let shop = Visitor::bearing(
        cluster.http(1),
        &token(&cluster, "shop --role read --tenant shop"),
    );
    eventually("the move", || {
        let stats = shop.get("/v1/stats").body;
        (stats["states"] == json!({ "running": 1, "elsewhere": 1 }))
            .then_some(())
            .ok_or(stats.to_string())
    });
    for (node, fsm) in [(1, "probe"), (2, "probe"), (1, "shop%2Fb"), (2, "shop%2Fb")] {
        assert_eq!(
            http(
                &cluster,
                node,
                &format!("POST /v1/fsms/{fsm}/call/add"),
                r#"{"n":1}"#
            )
            .status,
            200
        );
    }

    let all = shop.get("/v1/stats").body;
    assert_eq!(each(&all["fsms"], "name"), json!(["shop/a", "shop/b"]));
    assert_eq!(all["total"]["commands"]["count"], 2);
    assert_eq!(
        http(&cluster, 2, "GET /v1/stats", "").body["total"]["commands"]["count"],
        4
    );
    for (query, name) in [
        ("limit=1", "shop/a"),
        ("offset=1", "shop/b"),
        ("state=elsewhere", "shop/b"),
        ("contains=b", "shop/b"),
    ] {
        assert_eq!(
            each(
                &shop.get(&format!("/v1/stats?{query}")).body["fsms"],
                "name"
            ),
            json!([name])
        );
    }
    let one = &shop.get("/v1/stats?fsm=shop/b").body["fsms"][0];
    assert_eq!(
        [&one["state"], &one["methods"][0]["method"]],
        ["running", "add"]
    );
    assert_eq!([&one["leader"], &one["methods"][0]["count"]], [2; 2]);
    assert!(
        ["applied", "fuel", "memory_bytes"]
            .iter()
            .all(|field| one[field].as_u64() >= Some(2))
    );
    let status = |query| shop.get(&format!("/v1/stats?{query}")).status;
    assert_eq!(
        ["fsm=probe", "fsm=shop/c", "limit=201", "offset=-1"].map(status),
        [403, 404, 400, 400]
    );
}

#[test]
fn whoever_may_deploy_an_fsm_reads_its_output_and_its_log() {
    let cluster = Cluster::start_with(1, "[log]\nlevel = \"error\"");
    cluster.create_fsm("loud", "hostile", &[]);
    let admin = Visitor::bearing(cluster.http(1), TOKEN);
    let get = |what: &str| admin.get(&format!("/v1/fsms/loud/{what}")).body;
    for command in ["log", "ok", &"x".repeat(600)] {
        admin.ask("POST /v1/fsms/loud/apply", command);
    }
    assert_eq!(each(&get("output")["lines"], "number"), json!([1, 2]));
    assert_eq!(each(&get("output?after=1")["lines"], "number"), json!([2]));

    let newest = get("log?limit=2");
    let long = json!({ "command": "x".repeat(512), "bytes": 600, "caller": null });
    assert_eq!(newest["entries"][1]["commands"], json!([long]));
    let older = get(&format!("log?before={}", newest["entries"][0]["index"]));
    assert_eq!(
        older["entries"].as_array().unwrap().last().unwrap()["commands"][0]["command"],
        "log"
    );
    assert!(older.to_string().contains("(created with plugin"));

    let writer = Visitor::bearing(cluster.http(1), &token(&cluster, "anna --role write"));
    assert_eq!(
        ["output", "log"].map(|route| writer.get(&format!("/v1/fsms/loud/{route}")).status),
        [403; 2]
    );
    cluster.run(cluster.client().remove_fsm("loud")).unwrap();
    cluster.create_fsm("loud", "hostile", &[]);
    assert_eq!(get("output")["lines"], json!([]));
}

#[test]
fn a_tenant_learns_nothing_of_another_from_a_plugin_that_both_have() {
    let cluster = Cluster::start(1);
    let file = plugin("kv");
    let [shop, _] = ["shop", "bank"].map(|tenant| {
        cluster.coracle_ok(&["tenant", "create", tenant]);
        let token = token(
            &cluster,
            &format!("{tenant} --role admin --tenant {tenant}"),
        );
        let name = format!("{tenant}/kv");
        let mut create = cluster.command(&["fsm", "create", &name, file.to_str().unwrap()]);
        let created = create.env("CORACLE_TOKEN", &token).output().unwrap();
        assert!(created.status.success(), "{created:?}");
        Visitor::bearing(cluster.http(1), &token)
    });
    let uses = |who: &Visitor| {
        let plugins = who.get("/v1/plugin-uses").body["plugins"].take();
        json!([each(&plugins, "tenants"), each(&plugins, "run_by")])
    };
    assert_eq!(
        uses(&shop),
        json!([[["shop"]], [{"count": 1, "first": ["shop/kv"]}]])
    );
    assert_eq!(
        uses(&Visitor::bearing(cluster.http(1), TOKEN)),
        json!([[["bank", "shop"]], [{"count": 2, "first": ["bank/kv", "shop/kv"]}]])
    );
    for path in ["/v1/nodes", "/v1/stats?fsm=bank/kv"] {
        assert_eq!(shop.get(path).status, 403, "{path}");
    }
}
