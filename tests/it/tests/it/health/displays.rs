//! All displays agree with each other and with a client, through any node.

use coracle_client::{Condition, CreateFsm};
use coracle_it::{Cluster, eventually};
use serde_json::json;

use super::wait_for_health;
use crate::backups::{has, json, ok};
use crate::probe::{self, http, metric};

/// Checks that every display on `node` shows `expected` as the availability of the fsms `solo` and `wide`.
fn assert_displays(cluster: &Cluster, node: u64, expected: [&str; 2]) {
    let through = |line: &str| {
        json(
            cluster,
            &format!("{line} --endpoint {}", cluster.http(node)),
        )
    };
    let get = |path: &str| http(cluster, node, &format!("GET {path}"), "").body;
    eventually("the availability to settle", || {
        let list = get("/v1/availability");
        let is_settled =
            (0..2).all(|position| list["fsms"][position]["availability"] == expected[position]);
        is_settled.then_some(()).ok_or(list.to_string())
    });
    let (list, status) = (through("fsm list"), through("status"));
    let (health, stats) = (get("/v1/health"), get("/v1/stats"));
    for (position, (fsm, word)) in ["solo", "wide"].into_iter().zip(expected).enumerate() {
        for shown in [
            &list["fsms"][position]["availability"],
            &stats["fsms"][position]["availability"],
            &status["availability"]["fsms"][position],
            &through(&format!("fsm show {fsm}"))["availability"],
        ] {
            assert_eq!(shown["availability"], word, "{shown}");
        }
        let series = format!(r#"coracle_fsm_availability{{fsm="{fsm}",availability="{word}"}}"#);
        assert_eq!(metric(cluster, node, &series), 1.0);
        let count = expected.iter().filter(|other| **other == word).count();
        let series = format!(r#"coracle_cluster_fsms{{availability="{word}"}}"#);
        assert_eq!(metric(cluster, node, &series), count as f64);
        assert_eq!(health["fsms"][word], count);

        let accepts = word != "unavailable";
        let timeout = if accepts { "1m" } else { "1s" };
        let output = cluster.coracle(&[
            "apply",
            fsm,
            "put a 1",
            "--timeout",
            timeout,
            "--endpoint",
            cluster.http(node),
        ]);
        assert_eq!(output.status.success(), accepts, "{output:?}");
    }
}

#[test]
fn every_display_counts_unavailable_and_under_replicated_fsms() {
    let mut cluster = Cluster::start(3);
    // A cluster that has never run a plugin with methods knows that no fsm has timers, without asking a replica.
    cluster.create_fsm("probe", "probe", &[]);
    ok(&cluster, "fsm remove probe");
    // Likewise, links can be unknown only in a cluster that has used messages.
    for fsm in ["payer", "payee"] {
        cluster.create_fsm(fsm, "teller", &[]);
    }
    ok(&cluster, "fsm link payer peer --to payee");
    ok(&cluster, "fsm unlink payer peer");
    for fsm in ["payer", "payee"] {
        ok(&cluster, &format!("fsm remove {fsm}"));
    }
    for fsm in ["solo", "wide"] {
        cluster.create_fsm(fsm, "kv", &[]);
    }
    ok(&cluster, "fsm place solo --node n3");
    assert_displays(&cluster, 1, ["available"; 2]);
    eventually("the totals to include the fsm that runs elsewhere", || {
        let stats = http(&cluster, 1, "GET /v1/stats?contains=solo", "").body;
        let fuel = &stats["total"]["fuel"];
        (*fuel != 0 && *fuel == stats["fsms"][0]["fuel"])
            .then_some(())
            .ok_or(stats.to_string())
    });

    cluster.stop(3);
    for node in [1, 2] {
        assert_displays(&cluster, node, ["unavailable", "under_replicated"]);
    }
    let counts = "fsms: 0 available, 1 under-replicated, 1 unavailable";
    wait_for_health(&cluster, 7, &[counts]);
    let status = Vec::from_iter(ok(&cluster, "status").split_whitespace()).join(" ");
    for part in [
        counts,
        "solo n3 unknown",
        "wide n3 unknown",
        "links of solo: unknown",
    ] {
        has(&status, part);
    }
    has(&ok(&cluster, "fsm list"), "unavailable");
    has(&ok(&cluster, "fsm show solo"), "timers: unknown");
    let shown = ok(&cluster, "fsm show solo --timeout 7s");
    has(&shown, "timers: unknown");
    assert!(!shown.contains("within 5 s"), "{shown}");

    cluster.start_node(3);
    ok(&cluster, "health --wait 1m");
    assert_displays(&cluster, 3, ["available"; 2]);
}

#[test]
fn failed_work_degrades_health_but_does_not_block_a_wait() {
    let mut cluster = probe::start(1, "");
    let dropped = || {
        metric(
            &cluster,
            1,
            r#"coracle_cluster_work_problems{kind="dropped"}"#,
        )
    };
    assert_eq!(dropped(), 0.0);
    probe::call(
        &cluster,
        "schedule",
        json!({"method": "nope", "id": 1, "ms": 0}),
    );
    wait_for_health(
        &cluster,
        1,
        &["probe: messages or timers have not succeeded"],
    );
    assert_eq!(dropped(), 1.0);
    has(&ok(&cluster, "health --wait 1m"), "have not succeeded");

    ok(&cluster, "snapshot take probe");
    cluster.stop(1);
    cluster.start_node(1);
    wait_for_health(
        &cluster,
        1,
        &["probe: messages or timers have not succeeded"],
    );

    ok(&cluster, "failed drop probe --all");
    eventually("the cluster to be healthy", || {
        let said = cluster.coracle(&["health"]);
        said.status
            .success()
            .then_some(())
            .ok_or(format!("{said:?}"))
    });
}

#[test]
fn a_restart_never_makes_an_fsm_that_waits_for_its_restore_healthy() {
    let mut cluster = Cluster::start(2);
    cluster.create_fsm("kv", "kv", &[]);
    let client = cluster.client();
    let like = cluster.run(client.get_fsm("kv")).unwrap();
    let spec = CreateFsm {
        plugin: like.plugin,
        config: like.config,
        limits: like.limits,
    };
    cluster
        .run(client.create_fsm_for_restore("copy", &spec, 1 << 50))
        .unwrap();
    ok(&cluster, "fsm remove kv");
    for node in [1, 2, 1] {
        cluster.kill(node);
        cluster.start_node(node);
        eventually("the restore to be the only finding", || {
            let health = cluster
                .run(cluster.client_of(&[node]).health())
                .map_err(|error| error.to_string())?;
            assert_ne!(health.condition, Condition::Healthy);
            match &health.findings[..] {
                [only] if only.problem.starts_with("copy: waiting for a restore") => Ok(()),
                findings => Err(format!("{findings:?}")),
            }
        });
    }
}

#[test]
fn refused_uploads_and_an_unprotected_reserve_degrade_health_but_do_not_block_a_wait() {
    let mut cluster = Cluster::start(1);
    let (reserve, uploads) = ("n1 lets commands use its reserved", "space for uploads");
    ok(&cluster, "config set storage.use_reserve true");
    wait_for_health(&cluster, 1, &[reserve]);
    assert!(!ok(&cluster, "health --wait 1m").contains(uploads));
    crate::disks::restart_with(&mut cluster, 1, crate::disks::NO_ROOM);
    has(&ok(&cluster, "health --wait 1m"), uploads);
}
