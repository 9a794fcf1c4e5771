//! Tests that a restore never exposes an empty fsm, overwrites another fsm, or causes a token to be issued twice.

use std::collections::BTreeSet;

use coracle_client::{Code, CreateFsm, FsmState};
use coracle_it::{Cluster, TOKEN, eventually};
use serde_json::json;
use tokio::task::JoinSet;

use super::{by, has, json, ok};
use crate::probe::{self, state, until};

/// Simulates a restore of `like` as `name` that was killed after creating the fsm.
fn interrupt(cluster: &Cluster, like: &str, name: &str) {
    let client = cluster.client();
    let like = cluster.run(client.get_fsm(like)).unwrap();
    let spec = CreateFsm {
        plugin: like.plugin,
        config: like.config,
        limits: like.limits,
    };
    cluster
        .run(client.create_fsm_for_restore(name, &spec, 1 << 50))
        .unwrap();
}

fn until_health_names(cluster: &Cluster, name: &str) {
    eventually("health to name it, and nothing else", || {
        let health = cluster.command(&["health"]).output().unwrap();
        let said = String::from_utf8_lossy(&[health.stdout, health.stderr].concat()).into_owned();
        let is_named = said.contains(&format!("{name}: waiting for a restore"));
        (is_named && !said.contains("starting") && !health.status.success())
            .then_some(())
            .ok_or(said)
    });
}

#[test]
fn an_fsm_serves_nothing_until_an_interrupted_restore_is_repeated() {
    let mut cluster = probe::start(2, "");
    until(&cluster, "starts", &json!(1));
    ok(&cluster, "backup saved");
    interrupt(&cluster, "probe", "copy");
    until_health_names(&cluster, "copy");
    for node in [1, 2] {
        cluster.kill(node);
        cluster.start_node(node);
    }
    until_health_names(&cluster, "copy");

    for node in [1, 2] {
        let client = cluster.client_of(&[node]);
        eventually("it to wait", || {
            let state = cluster
                .run(client.get_fsm("copy"))
                .map_err(|error| error.to_string())?
                .state;
            (state == FsmState::Waiting)
                .then_some(())
                .ok_or(format!("{state:?}"))
        });
        let at = format!("--endpoint {} --timeout 1s", cluster.http(node));
        for line in [
            "apply copy draw",
            "query copy state",
            "query copy state --consistency stale",
            "snapshot take copy",
        ] {
            let words = format!("{at} {line}");
            // On a busy machine, the short timeout may pass before the node answers.
            eventually("the refusal to name the restore", || {
                let refused = cluster.coracle(&Vec::from_iter(words.split(' ')));
                assert!(!refused.status.success(), "{line}");
                let said = String::from_utf8_lossy(&refused.stderr).into_owned();
                let is_named = said.contains("waits for a restore");
                is_named.then_some(()).ok_or(said)
            });
        }
        eventually("the node to be ready", || {
            let ready = probe::http(&cluster, node, "GET /readyz", "");
            (ready.status == 200)
                .then_some(())
                .ok_or(ready.body.to_string())
        });
    }
    // Otherwise this backup could displace the one from which the fsm is being restored.
    has(&by(&cluster, TOKEN, "backup others", 1), "lacks copy");

    let repeated = json(&cluster, "restore saved --fsm probe --as copy");
    assert_eq!(repeated["fsms"][0]["result"], "filled");
    ok(&cluster, "fsm resume copy");
    eventually("one more start than the backup has had", || {
        let state = ok(&cluster, "call copy state");
        state.contains(r#""starts":2"#).then_some(()).ok_or(state)
    });
    cluster.converged_chain("copy");
    ok(&cluster, "health --wait 1m");

    interrupt(&cluster, "probe", "unwanted");
    ok(&cluster, "fsm remove unwanted");
    let gone = cluster.run(cluster.client().get_fsm("unwanted"));
    assert_eq!(gone.unwrap_err().code(), Some(Code::NotFound));
}

#[test]
fn a_replacement_says_what_it_overwrites_and_a_hint_names_one_fsm() {
    let cluster = Cluster::start(1);
    for name in ["one", "two"] {
        cluster.create_fsm(name, "kv", &[]);
    }
    ok(&cluster, "backup saved");
    ok(&cluster, "restore saved --fsm one --as copy");
    ok(&cluster, "fsm resume copy");
    ok(&cluster, "apply copy put a 1");
    for (line, hint) in [
        ("restore saved", "`--fsm NAME --replace`"),
        ("restore saved --fsm one", "`--fsm one --replace`"),
        (
            "restore saved --fsm one --as copy",
            "`--fsm one --as copy --replace`",
        ),
    ] {
        has(&by(&cluster, TOKEN, line, 6), hint);
    }
    ok(&cluster, "fsm remove two");
    let saved = cluster.folder().join("saved");
    let replaced = cluster.coracle(&["restore", saved.to_str().unwrap(), "--replace"]);
    let said = String::from_utf8_lossy(&replaced.stderr);
    assert!(replaced.status.success(), "{said}");
    has(&said, "overwriting the state of one ");
    assert_eq!(said.matches("overwriting").count(), 1, "{said}");
}

/// Has each template give out many numbers at once, so that they share entries. Returns them all.
fn draw(cluster: &Cluster, round: u32) -> BTreeSet<u64> {
    let client = cluster.client();
    let one = |number: u32| {
        let [locks, jobs, config] = ["lock", "queue", "config"].map(|name| client.fsm(name));
        async move {
            let name = format!("{round}-{number}");
            jobs.command::<u64>("push", json!({"job": name}))
                .await
                .unwrap();
            let taken = jobs.command::<serde_json::Value>("take", json!({})).await;
            let token = locks
                .command("acquire", json!({"lock": name, "owner": "ann"}))
                .await;
            let version = config
                .command("set", json!({"key": name, "value": ""}))
                .await;
            [
                taken.unwrap().value["ticket"].as_u64().unwrap(),
                token.unwrap().value,
                version.unwrap().value,
            ]
        }
    };
    let all = cluster.run(async { JoinSet::from_iter((0..50).map(one)).join_all().await });
    for kind in 0..3 {
        assert_eq!(
            BTreeSet::from_iter(all.iter().map(|values| values[kind])).len(),
            all.len()
        );
    }
    all.into_iter().flatten().collect()
}

#[test]
fn after_each_kind_of_restore_on_start_runs_and_no_token_comes_twice() {
    let old = probe::start(1, "");
    for name in ["lock", "queue", "config"] {
        old.create_fsm(name, name, &[]);
    }
    until(&old, "starts", &json!(1));
    ok(&old, "token create access brief --role read --ttl 1s");
    ok(&old, "backup saved");
    let first = draw(&old, 1);

    ok(&old, "restore saved --replace");
    until(&old, "starts", &json!(2));
    let second = draw(&old, 2);
    assert!(second.first() > first.last());

    ok(&old, "snapshot save probe file");
    ok(&old, "snapshot restore probe file");
    until(&old, "starts", &json!(3));
    ok(&old, "fsm create copy --from-snapshot file");
    eventually("the copy to start", || {
        let state = ok(&old, "call copy state");
        state.contains(r#""starts":3"#).then_some(()).ok_or(state)
    });

    eventually("the token to end", || {
        let tokens = ok(&old, "token list");
        (tokens.contains("expired") || !tokens.contains("brief"))
            .then_some(())
            .ok_or(tokens)
    });
    let (new, told) = Cluster::restore(&[old.folder().join("saved").to_str().unwrap()]);
    assert!(!told["tokens"].to_string().contains("brief"), "{told}");
    until(&new, "starts", &json!(2));
    assert!(draw(&new, 3).first() > second.last());
    assert_eq!(state(&new).value["starts"], 2);
    assert_eq!(
        new.run(new.client().fsm("lock").timers()).unwrap().dormant,
        0
    );
}

#[test]
fn after_a_schedule_the_first_restore_needs_only_a_majority() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    ok(&cluster, "apply kv put a 1");
    ok(&cluster, "backup saved");
    let scheduled = cluster.folder().join("scheduled");
    ok(
        &cluster,
        &format!(
            "backup schedule {} --every 1h --keep 1",
            scheduled.display()
        ),
    );
    cluster.kill(3);
    cluster.wait_for_leader();
    ok(&cluster, "apply kv put a 2");

    let saved = cluster.folder().join("saved");
    let restored = cluster.coracle(&[
        "restore",
        saved.to_str().unwrap(),
        "--fsm",
        "kv",
        "--as",
        "copy",
    ]);
    let said = String::from_utf8_lossy(&restored.stderr);
    assert!(
        restored.status.success() && !said.contains("warning"),
        "{said}"
    );
    assert_eq!(ok(&cluster, "query copy get a"), "1");
}
