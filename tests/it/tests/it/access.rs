//! Tests access control on real nodes.

mod contexts;
mod fsm_tokens;

use std::process::Output;
use std::time::Duration;

use coracle_it::{Cluster, eventually, eventually_for};

/// The exit code for permission denied.
const DENIED: Option<i32> = Some(4);

/// Creates an access token, authenticating with the token `maker`.
fn create(cluster: &Cluster, maker: Option<&str>, arguments: &[&str]) -> Output {
    let arguments = [&["token", "create", "access"], arguments].concat();
    match maker {
        None => cluster.coracle(&arguments),
        Some(maker) => run_as(cluster, maker, &arguments),
    }
}

fn run_as(cluster: &Cluster, token: &str, arguments: &[&str]) -> Output {
    let mut command = cluster.command(arguments);
    command.env("CORACLE_TOKEN", token).output().unwrap()
}

fn token(made: &Output) -> String {
    assert!(made.status.success(), "{}", said(made));
    String::from_utf8_lossy(&made.stdout).trim().to_owned()
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Returns the id of a principal's token.
pub(crate) fn id_of(cluster: &Cluster, principal: &str) -> String {
    let list = cluster.coracle_ok(&["token", "list"]);
    let named = |line: &&str| line.split_whitespace().nth(1) == Some(principal);
    let line = list.lines().find(named);
    let line = line.unwrap_or_else(|| panic!("{principal} is not in {list}"));
    line.split_whitespace().next().unwrap().to_owned()
}

#[test]
fn a_tenant_has_its_own_fsm_and_shares_no_more_than_it_has() {
    let cluster = Cluster::start(3);
    for fsm in ["shop", "bank"] {
        cluster.create_fsm(fsm, "kv", &[]);
    }
    let shop = token(&create(
        &cluster,
        None,
        &["shop-owner", "--role", "deploy", "--fsm", "shop"],
    ));
    let put = |token: &str, fsm| run_as(&cluster, token, &["apply", fsm, "put", "a", "1"]);
    assert!(put(&shop, "shop").status.success());
    for denied in [
        put(&shop, "bank"),
        run_as(&cluster, &shop, &["query", "bank", "get", "a"]),
        run_as(&cluster, &shop, &["fsm", "remove", "bank"]),
        run_as(&cluster, &shop, &["members", "list"]),
        create(&cluster, Some(&shop), &["me", "--role", "write"]),
        create(
            &cluster,
            Some(&shop),
            &["me", "--role", "admin", "--fsm", "shop"],
        ),
    ] {
        assert_eq!(denied.status.code(), DENIED, "{}", said(&denied));
    }

    let reader = create(
        &cluster,
        Some(&shop),
        &["till", "--role", "read", "--fsm", "shop"],
    );
    let reader = token(&reader);
    let got = run_as(&cluster, &reader, &["query", "shop", "get", "a"]);
    assert_eq!(String::from_utf8_lossy(&got.stdout).trim(), "1");
    assert_eq!(put(&reader, "shop").status.code(), DENIED);
}

#[test]
fn a_revoked_token_is_refused_by_every_node_with_all_that_were_made_with_it_also_after_a_restart() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    let alice = token(&create(
        &cluster,
        None,
        &["alice", "--role", "deploy", "--fsm", "kv"],
    ));
    let bob = token(&create(
        &cluster,
        Some(&alice),
        &["bob", "--role", "write", "--fsm", "kv"],
    ));
    let refused_everywhere = |cluster: &Cluster| {
        for token in [&alice, &bob] {
            for id in cluster.ids() {
                let arguments = [
                    "apply",
                    "--endpoint",
                    cluster.http(id),
                    "kv",
                    "put",
                    "a",
                    "1",
                ];
                let output = run_as(cluster, token, &arguments);
                if output.status.code() != DENIED {
                    return Err(format!("node {id}: {}: {}", output.status, said(&output)));
                }
            }
        }
        Ok(())
    };
    assert!(refused_everywhere(&cluster).is_err());

    cluster.coracle_ok(&["token", "revoke", &id_of(&cluster, "alice")]);
    eventually("the tokens to be refused", || refused_everywhere(&cluster));
    for id in cluster.ids() {
        cluster.kill(id);
    }
    for id in cluster.ids() {
        cluster.start_node(id);
    }
    cluster.wait_for_fsm_leader("kv");
    eventually("the tokens to be refused", || refused_everywhere(&cluster));
    cluster.coracle_ok(&["apply", "kv", "put", "a", "2"]);

    let last = cluster.coracle(&["token", "revoke", &id_of(&cluster, "admin")]);
    assert!(!last.status.success(), "the last admin can be locked out");
}

#[test]
fn a_node_that_hears_from_nobody_lets_nobody_in_but_shows_admins_how_it_is() {
    let cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    let alone = cluster.http(3);
    let stale = |cluster: &Cluster| {
        cluster.coracle(&["query", "--stale", "--endpoint", alone, "kv", "get", "a"])
    };
    eventually("node 3 to know the state", || {
        match stale(&cluster).stdout {
            value if value.starts_with(b"1") => Ok(()),
            value => Err(String::from_utf8_lossy(&value).into_owned()),
        }
    });
    for id in [1, 2] {
        cluster.pause(id);
    }

    assert!(stale(&cluster).status.success());
    eventually_for(Duration::from_secs(90), "node 3 to refuse", || {
        let answer = stale(&cluster);
        match said(&answer).contains("were revoked") {
            true => Ok(()),
            false => Err(said(&answer)),
        }
    });
    cluster.coracle_ok(&["status", "--endpoint", alone]);

    for id in [1, 2] {
        cluster.resume(id);
    }
    eventually("node 3 to let people in", || match stale(&cluster) {
        answer if answer.status.success() => Ok(()),
        answer => Err(said(&answer)),
    });
}

#[test]
fn a_monitor_sees_how_the_cluster_is_and_no_data() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["snapshot", "take", "kv"]);
    let monitor = token(&create(&cluster, None, &["prom", "--role", "monitor"]));
    assert!(
        cluster
            .coracle_ok(&["token", "list"])
            .contains("monitor on the cluster")
    );
    for line in ["status", "health --wait 1m", "members list"] {
        let output = run_as(&cluster, &monitor, &line.split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{line}: {}", said(&output));
    }
    for line in [
        "query kv get a",
        "snapshot list kv",
        "log kv",
        "events",
        "token create access x --role read",
    ] {
        let output = run_as(&cluster, &monitor, &line.split(' ').collect::<Vec<_>>());
        assert_eq!(output.status.code(), DENIED, "{line}");
    }
    cluster.coracle_ok(&["token", "revoke", "prom"]);
    for unknown in ["prom", "0123456789abcdef"] {
        let said = cluster.coracle(&["token", "revoke", unknown]).stderr;
        let said = String::from_utf8_lossy(&said);
        assert!(said.contains("token") && !said.contains("ticket"), "{said}");
    }
    assert_eq!(
        run_as(&cluster, &monitor, &["status"]).status.code(),
        DENIED
    );
}

#[test]
fn the_folder_and_the_key_get_a_new_admin_and_the_trail_says_so() {
    let mut cluster = Cluster::start(1);
    cluster.coracle_ok(&["tenant", "create", "shop"]);
    let config = cluster.config(1).to_owned();
    let recover = |cluster: &Cluster, patience| {
        run_as(
            cluster,
            "lost",
            &[
                "token",
                "recover",
                config.to_str().unwrap(),
                "--timeout",
                patience,
            ],
        )
    };
    let running = token(&recover(&cluster, "1m"));
    assert!(token(&run_as(&cluster, &running, &["audit"])).contains("the folder of n1"));

    cluster.stop(1);
    let stopped = token(&recover(&cluster, "1ms"));
    cluster.start_node(1);
    eventually("the second token to be good", || {
        let audit = run_as(&cluster, &stopped, &["audit"]);
        let deeds = String::from_utf8_lossy(&audit.stdout)
            .matches("recoverAccess")
            .count();
        (deeds == 2).then_some(()).ok_or_else(|| said(&audit))
    });

    std::fs::remove_file(config.with_file_name("ca.key")).unwrap();
    assert_eq!(recover(&cluster, "1m").status.code(), DENIED);
}

#[test]
fn what_one_command_prints_of_a_plugin_the_others_take() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    let shown = cluster.coracle_ok(&["fsm", "show", "kv"]);
    let short = shown.split_whitespace().last().unwrap();
    assert_eq!(short.len(), 12, "{shown}");
    cluster.coracle_ok(&["upgrade", "kv", short]);
    cluster.coracle_ok(&["fsm", "create", "second", short]);
    cluster.coracle_ok(&["fsm", "create", "third", "kv"]);
    cluster.coracle_ok(&["leader", "verify", "--fsm", "(system)"]);
}

#[test]
fn a_node_that_starts_alone_calls_no_good_token_revoked() {
    let mut cluster = Cluster::start(3);
    let made = cluster.coracle(&["token", "create", "access", "ann", "--role", "admin"]);
    let ann = token(&made);
    for id in cluster.ids() {
        cluster.kill(id);
    }
    cluster.start_node(1);
    eventually("an answer that is not about the token", || {
        let asked = ["health", "--timeout", "3s", "--endpoint", cluster.http(1)];
        let health = run_as(&cluster, &ann, &asked);
        assert_ne!(health.status.code(), DENIED, "{}", said(&health));
        let is_answered = health.status.code() == Some(7);
        is_answered.then_some(()).ok_or_else(|| said(&health))
    });
}
