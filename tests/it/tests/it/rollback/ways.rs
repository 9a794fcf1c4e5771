//! Tests that every node correctly reports rollback options, and exports made around a rollback.

use coracle_client::{FsmHistory, Way};
use coracle_it::{Cluster, eventually};

use super::{CONFLICT, expect, history_when, kinds, ok, run_as, spoil, total};
use crate::probe::http;

/// Returns whether each rollback option is available, or `None` if it was not tried.
fn ways(history: &FsmHistory) -> Vec<Option<bool>> {
    let ways = history.ways.iter();
    ways.map(|way| (!way.untried).then_some(way.open)).collect()
}

#[test]
fn a_way_is_open_only_if_it_was_tried_also_through_a_node_without_the_fsm() {
    let cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    ok(&cluster, "apply kv put a one");
    ok(&cluster, "upgrade kv @kv-v2");
    ok(&cluster, "fsm place kv --node n2,n3");
    eventually("n1 to give it up", || {
        match cluster.fsm_status(1, "kv")? {
            status if status.chain.is_empty() => Ok(()),
            status => Err(status.state.to_string()),
        }
    });

    for node in cluster.ids() {
        let client = cluster.client_of(&[node]);
        let history = eventually("both trials", || match cluster.run(client.history("kv")) {
            Ok(history) if ways(&history).iter().all(Option::is_some) => Ok(history),
            other => Err(format!("{other:?}")),
        });
        assert_eq!(ways(&history), [Some(false), Some(true)], "n{node}");
        let stale = cluster.run(client.stale_history("kv")).unwrap();
        assert!(
            stale.ways.iter().all(|way| way.untried && !way.open),
            "{stale:?}"
        );
    }
    let words = "cannot take today's state";
    expect(
        &cluster,
        "fsm history kv",
        0,
        &["code is unavailable", words],
    );
    expect(&cluster, "fsm rollback kv --code --yes", CONFLICT, &[words]);
    let reader = cluster.coracle_ok(&["token", "create", "access", "rita", "--role", "read"]);
    let shown = String::from_utf8(run_as(&cluster, &reader, "fsm history kv").stdout).unwrap();
    assert!(
        shown.contains("code is unavailable") && !shown.contains(words),
        "{shown}"
    );
}

#[test]
fn a_kept_state_that_is_damaged_closes_the_replay_only_when_no_node_has_it_whole() {
    let cluster = Cluster::start(2);
    spoil(&cluster, "s");
    let keepers = |history: &FsmHistory| history.kept.as_ref().map(|kept| kept.nodes.clone());
    let mut sound = vec![1, 2];
    let leader = cluster.wait_for_fsm_leader("s");
    for node in [leader, 3 - leader] {
        history_when(&cluster, "s", |history| {
            ways(history)[1] == Some(true) && keepers(history).as_ref() == Some(&sound)
        });
        let kept = std::fs::read_dir(cluster.data(node).join("rollback")).unwrap();
        for file in kept
            .map(|entry| entry.unwrap().path())
            .filter(|path| path.is_file())
        {
            let mut bytes = std::fs::read(&file).unwrap();
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            std::fs::write(file, bytes).unwrap();
        }
        sound.retain(|other| *other != node);
    }
    let history = cluster.run(cluster.client().history("s")).unwrap();
    assert!(!history.ways[1].open, "{history:?}");
    let words = "no reachable node has the state before";
    expect(
        &cluster,
        "fsm rollback s --replay --yes",
        CONFLICT,
        &[words],
    );
    assert_eq!(total(&cluster, "s"), 10);
}

#[test]
fn a_replay_through_a_node_that_lacks_the_state_goes_on_to_one_that_has_it() {
    let cluster = Cluster::start(2);
    spoil(&cluster, "s");
    history_when(&cluster, "s", |history| {
        history
            .kept
            .as_ref()
            .is_some_and(|kept| kept.nodes == [1, 2])
    });
    let kept = std::fs::read_dir(cluster.data(1).join("rollback")).unwrap();
    for file in kept
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_file())
    {
        let mut bytes = std::fs::read(&file).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(file, bytes).unwrap();
    }
    eventually("n1 to give its file up", || {
        let client = cluster.client_of(&[1, 2]);
        let planned = cluster.run(client.plan_rollback("s", Way::Replay));
        match cluster.run(client.stale_history("s")).unwrap().kept {
            Some(kept) if kept.nodes == [2] => Ok(()),
            other => Err(format!("{other:?} after {planned:?}")),
        }
    });

    let line = format!(
        "fsm rollback s --replay --yes --endpoint {}",
        cluster.http(1)
    );
    expect(&cluster, &line, 0, &["n1 lacks the state"]);

    assert_eq!(total(&cluster, "s"), 16);
}

#[test]
fn no_refused_request_closes_a_way_through_any_node() {
    let cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    let file = cluster.folder().join("foreign").display().to_string();
    let digest = cluster.coracle_ok(&["snapshot", "save", "kv", &file]);
    spoil(&cluster, "s");
    let client = cluster.client();
    let stale = cluster.run(client.plan_rollback("s", Way::Replay)).unwrap();
    assert!(super::play(&cluster, "s", "ann", 1));

    for node in cluster.ids() {
        for line in [
            &format!("snapshot restore s {file}"),
            "upgrade s @kv --force",
            "fsm rollback s --code",
        ] {
            let line = format!("{line} --endpoint {}", cluster.http(node));
            let output = run_as(&cluster, coracle_it::TOKEN, &line);
            assert!(
                matches!(output.status.code(), Some(CONFLICT | 9)),
                "{line}: {output:?}"
            );
        }
        let fresh = format!(r#"{{"upload":"{}","fresh":true}}"#, digest.trim());
        let refused = http(&cluster, node, "POST /v1/fsms/s/restore", &fresh);
        assert_eq!(refused.code().1, "restore-failed", "{refused:?}");
        let client = cluster.client_of(&[node]);
        cluster
            .run(client.roll_back("s", &stale.accept()))
            .unwrap_err();
    }

    let history = history_when(&cluster, "s", |history| ways(history) == [Some(true); 2]);
    assert_eq!(kinds(&history), ["upgrade"]);
    ok(&cluster, "fsm rollback s --replay --yes");
    assert_eq!(total(&cluster, "s"), 17);
}

#[test]
fn an_export_is_verified_directly_after_an_upgrade_or_a_restore_from_another_plugin() {
    let cluster = Cluster::start(1);
    // The first writes other bytes than its predecessor, and the second a further field.
    for (old, new, command) in [
        ("kv", "kv-v2", "put a 1"),
        ("scores", "scores-flawed", r#"["ann",1]"#),
    ] {
        cluster.create_fsm(old, old, &[]);
        cluster.coracle_ok(&["apply", old, command]);
        let file = cluster.folder().join(old).display().to_string();
        ok(&cluster, &format!("snapshot save {old} {file}"));
        let changes = [
            format!("upgrade {old} @{new}"),
            format!("snapshot restore {old} {file}"),
        ];
        for (at, change) in changes.iter().enumerate() {
            ok(&cluster, change);
            expect(
                &cluster,
                &format!("snapshot save {old} {file}{at}"),
                0,
                &[", verified"],
            );
        }
    }
}
