//! Concurrent commands that change parts of one setting do not undo each other.

use std::process::Stdio;

use coracle_client::{BackupSchedule, Expected, exact_code};
use coracle_it::Cluster;
use serde_json::json;

use crate::backups::{json, ok};

const CONFLICT: i32 = 6;

/// Runs `prefix` with each of the `endings` at once, and returns the sorted exit codes.
fn together(cluster: &Cluster, prefix: &str, endings: &[&str]) -> Vec<i32> {
    let children = Vec::from_iter(endings.iter().map(|ending| {
        let line = format!("{prefix} {ending} --timeout 1m");
        let mut command = cluster.command(&Vec::from_iter(line.split(' ')));
        command.stdout(Stdio::null()).spawn().unwrap()
    }));
    let mut codes = Vec::from_iter(
        children
            .into_iter()
            .map(|mut child| child.wait().unwrap().code().unwrap()),
    );
    codes.sort_unstable();
    codes
}

#[test]
fn concurrent_changes_of_a_setting_are_all_kept() {
    let cluster = Cluster::start(3);
    ok(&cluster, "feature use safeguards");
    assert_eq!(
        together(&cluster, "tenant create", &["shop"; 3]),
        [0, CONFLICT, CONFLICT]
    );

    for tenant in ["shop", "default"] {
        let quotas = ["fsms=7", "plugins=8", "weight=9"];
        assert_eq!(
            together(&cluster, &format!("tenant quota {tenant}"), &quotas),
            [0; 3]
        );
        let shown = json(&cluster, &format!("tenant show {tenant}"));
        assert_eq!(
            shown["quotas"],
            json!({"fsms": 7, "plugins": 8, "weight": 9})
        );
    }

    ok(&cluster, "tenant hooks shop --allow old.example");
    let hosts = [
        "--remove old.example",
        "--allow a.example",
        "--allow b.example",
    ];
    assert_eq!(together(&cluster, "tenant hooks shop", &hosts), [0; 3]);
    assert_eq!(
        json(&cluster, "tenant hooks shop")["hosts"],
        json!(["a.example", "b.example"])
    );

    ok(&cluster, "placement set --replace-after 1h");
    for prefix in ["placement set", "placement set --tenant shop"] {
        assert_eq!(
            together(&cluster, prefix, &["--min 1", "--replicas 2", "--max 3"]),
            [0; 3]
        );
    }
    let shown: coracle_client::ClusterPlacement =
        serde_json::from_value(json(&cluster, "placement show")).unwrap();
    for rule in [shown.rule, shown.tenants["shop"]] {
        assert_eq!([rule.min, rule.replicas, rule.max], [1, 2, 3].map(Some));
    }
    assert_eq!(shown.replace_after_seconds, Some(3600));
}

#[test]
fn only_one_of_several_changes_of_the_same_backup_schedule_succeeds() {
    let cluster = Cluster::start(1);
    ok(&cluster, "feature use contention");
    let (client, to) = (cluster.client(), cluster.folder().join("backups"));
    ok(
        &cluster,
        &format!("backup schedule {} --keep 30", to.display()),
    );
    for keeps in [1..6, 6..11] {
        let expected = Expected::backup_schedule(&cluster.run(client.backup_status()).unwrap());
        let changes = Vec::from_iter(keeps.clone().map(|keep| {
            let (client, schedule) = (
                client.clone(),
                BackupSchedule::new(to.to_str().unwrap(), 3600, keep),
            );
            let change = async move { client.set_backup_schedule_if(&schedule, expected).await };
            cluster.runtime().spawn(change)
        }));
        let results = Vec::from_iter(
            changes
                .into_iter()
                .map(|change| cluster.run(change).unwrap()),
        );

        let saved = cluster
            .run(client.backup_status())
            .unwrap()
            .schedule
            .unwrap();
        for (keep, result) in keeps.zip(results) {
            let code = result.as_ref().err().map(|error| error.exact_code());
            let refusal = (keep != saved.keep).then_some(Some(exact_code::SETTING_CHANGED));
            assert_eq!(code, refusal, "{result:?}");
        }
    }
}

#[test]
fn concurrently_added_contexts_are_all_kept() {
    let cluster = Cluster::start(1);
    let count = || json(&cluster, "context list").as_array().unwrap().len();
    let before = count();
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let prefix = format!("context add --endpoint {}", cluster.http(1));
    assert_eq!(together(&cluster, &prefix, &names), [0; 8]);
    assert_eq!(count(), before + names.len());
}
