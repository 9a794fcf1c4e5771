//! The deployment script of the manual, with a toolchain whose output differs in every build.

#![allow(clippy::unwrap_used, reason = "a panic in a helper fails its test")]

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use coracle_it::{Cluster, HOOK_SECRET, HookResponse, HookServer, binary};
use coracle_languages::{Project, succeed};

const PAGE: &str = include_str!("../../../docs/operators/deploying.md");

/// Returns what the script's `fsm deploy` commands print.
fn run_script(cluster: &Cluster, folder: &Path, hook: &HookServer) -> Vec<String> {
    let script = PAGE
        .split("```")
        .find_map(|block| block.strip_prefix("sh\n"));
    let mut shell = Command::new("sh");
    shell.args(["-c", script.unwrap()]).current_dir(folder);
    for (name, value) in cluster.command(&[]).get_envs() {
        shell.env(name, value.unwrap());
    }
    shell.env(
        "PATH",
        format!("{}:{}", folder.display(), env::var("PATH").unwrap()),
    );
    shell.env("PAYMENT_HOST", hook.address().to_string());
    shell.env("PAYMENT_SECRET", HOOK_SECRET);
    let printed = succeed(shell.output().unwrap());
    let results = printed
        .lines()
        .filter(|line| ["created", "updated", "unchanged"].contains(line));
    results.map(str::to_owned).collect()
}

/// Includes each fsm's log, except for the snapshots that a node takes on its own schedule.
fn state(cluster: &Cluster) -> String {
    let fsms = ["shop/ledger", "shop/orders"].map(|fsm| {
        let shown = cluster.coracle_ok(&["fsm", "show", fsm]);
        let history = cluster.run(cluster.client().stale_history(fsm)).unwrap();
        let log = cluster.coracle_ok(&["log", fsm]);
        let entries = log.lines().filter(|line| !line.ends_with("(snapshot)"));
        (shown, history.changes, Vec::from_iter(entries).join("\n"))
    });
    let lists = ["plugin", "tenant"].map(|kind| cluster.coracle_ok(&[kind, "list"]));
    format!("{fsms:?} {lists:?}")
}

#[test]
fn a_second_run_changes_nothing_and_keeps_the_rollback() {
    let [Some(ledger), Some(orders)] =
        ["ledger", "orders"].map(|name| Project::new(name, "javascript", "queue"))
    else {
        return;
    };
    let checkout = tempfile::tempdir().unwrap();
    for (name, target) in [
        ("ledger", ledger.folder()),
        ("orders", orders.folder()),
        ("coracle", binary()),
    ] {
        symlink(target, checkout.path().join(name)).unwrap();
    }
    let cluster = Cluster::start(1);
    let hook = HookServer::start(|_| HookResponse::status(200));
    let deploy = || run_script(&cluster, checkout.path(), &hook);
    let running = |fsm| cluster.run(cluster.client().get_fsm(fsm)).unwrap().plugin;

    assert_eq!(deploy(), ["created", "created"]);
    let first_version = running("shop/orders");
    orders.edit("package.json", "\"0.1.0\"", "\"0.2.0\"");
    assert_eq!(deploy(), ["unchanged", "updated"]);
    assert_ne!(running("shop/orders"), first_version);

    let before = state(&cluster);
    fs::remove_file(orders.component()).unwrap();
    assert_eq!(deploy(), ["unchanged", "unchanged"]);
    assert_eq!(state(&cluster), before);

    cluster.coracle_ok(&[
        "upgrade",
        "shop/orders",
        orders.component().to_str().unwrap(),
    ]);
    cluster.coracle_ok(&["fsm", "rollback", "shop/orders", "--code", "--yes"]);
    assert_eq!(running("shop/orders"), first_version);

    // A rebuild is a new version only if it brings a new signer.
    succeed(ledger.coracle(&["plugin", "key", "key.pem"]));
    for expected in ["updated\n", "unchanged\n"] {
        succeed(ledger.coracle(&["build"]));
        succeed(ledger.coracle(&["plugin", "sign", "ledger.wasm", "--key", "key.pem"]));
        let result = cluster.coracle_ok(&[
            "fsm",
            "deploy",
            "shop/ledger",
            ledger.component().to_str().unwrap(),
        ]);
        assert_eq!(result, expected);
    }
}
