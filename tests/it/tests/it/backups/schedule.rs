//! The schedule that runs in the cluster.

use std::fs;

use coracle_client::{BackupRun, BackupStatus};
use coracle_it::{Cluster, TOKEN, eventually};

use super::{by, has, json, ok};
use crate::probe::{http, metric};

fn after_runs(cluster: &Cluster, node: u64, runs: usize) -> BackupStatus {
    eventually("a run to end", || {
        let status = cluster.run(cluster.client_of(&[node]).backup_status());
        let status = status.map_err(|error| error.to_string())?;
        if status.runs.len() >= runs {
            Ok(status)
        } else {
            Err(format!("{status:?}"))
        }
    })
}

/// Triggers a scheduled backup with this CLI command, and returns the result of the run.
pub(crate) fn run_once(cluster: &Cluster, line: &str) -> BackupRun {
    let newest = || {
        cluster
            .run(cluster.client().backup_status())
            .map_err(|error| error.to_string())
    };
    let before = newest().unwrap().runs;
    ok(cluster, &format!("backup schedule {line}"));
    eventually("the run to end", || match newest()? {
        status if status.runs != before && status.running_on.is_none() => {
            Ok(status.runs[0].clone())
        }
        status => Err(format!("{status:?}")),
    })
}

/// Returns the backup ids in a repository, oldest first.
pub(crate) fn listed(cluster: &Cluster, place: &str) -> Vec<String> {
    let listed = json(cluster, &format!("backup list {place}"));
    let all = listed["backups"].as_array().unwrap().iter();
    all.map(|backup| backup["id"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn it_runs_once_prunes_its_own_outlives_its_node_and_shows_its_failures() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    let (saved, key) = (cluster.folder().join("saved"), cluster.folder().join("key"));
    let schedule = format!(
        "backup schedule {} --every 1h --keep 2 --key {}",
        saved.display(),
        key.display()
    );
    has(&by(&cluster, TOKEN, &schedule, 1), "the key in");
    has(
        &by(&cluster, TOKEN, "backup schedule saved", 1),
        "absolute path",
    );
    let misspelt = serde_json::json!({"to": saved, "every_seconds": 9, "keep": 1, "key": key});
    assert_eq!(
        http(
            &cluster,
            1,
            "PUT /v1/backups/schedule",
            &misspelt.to_string()
        )
        .code(),
        (400, "bad-request")
    );
    by(&cluster, TOKEN, "backup schedule --now", 6);
    ok(&cluster, "backup key key");
    let by_hand = ok(&cluster, "backup saved --key key");
    let ids = |cluster: &Cluster| listed(cluster, "saved --key key");
    ok(&cluster, &schedule);
    let first = after_runs(&cluster, 1, 1).runs.remove(0);
    assert_eq!(ids(&cluster), [by_hand.clone(), first.backup.unwrap()]);

    has(
        &ok(&cluster, "health --wait 1m"),
        "newest verified backup is",
    );
    let interval = metric(&cluster, 1, "coracle_backup_verify_interval_seconds");
    assert_eq!(interval, 86_400.0);
    assert!(json(&cluster, "backup status")["verified_age_seconds"].is_u64());
    eventually("the verified backup to age", || {
        let age = metric(&cluster, 1, "coracle_backup_verified_age_seconds");
        (age > 0.0).then_some(()).ok_or(age.to_string())
    });

    let (other, away) = (first.node % 3 + 1, saved.with_extension("away"));
    fs::rename(&saved, &away).unwrap();
    ok(&cluster, "backup schedule --now");
    assert_eq!(after_runs(&cluster, other, 2).failures, 1);
    let health = cluster.run(cluster.client_of(&[other]).health()).unwrap();
    has(
        &format!("{health:?}"),
        "the last scheduled backup has failed",
    );
    assert_eq!(metric(&cluster, other, "coracle_backup_failures"), 1.0);
    assert_eq!(
        metric(&cluster, other, "coracle_backup_interval_seconds"),
        3600.0
    );
    has(
        &ok(
            &cluster,
            &format!("--endpoint {} backup status", cluster.http(other)),
        ),
        "not mounted",
    );

    fs::rename(&away, &saved).unwrap();
    cluster.kill(first.node);
    ok(&cluster, "apply kv put boat coracle");
    ok(&cluster, &schedule.replace("1h", "1s"));
    let status = after_runs(&cluster, other, 4);
    assert_eq!(status.failures, 0, "{status:?}");
    eventually("two scheduled backups to be left", || {
        match &ids(&cluster)[..] {
            [oldest, _, _] if *oldest == by_hand => Ok(()),
            all => Err(format!("{all:?}")),
        }
    });
    for (flag, kept) in [("", 7), (" --keep 48", 48), ("", 48), (" --keep 9", 9)] {
        let line = schedule.replace(" --keep 2", flag);
        assert_eq!(json(&cluster, &line)["schedule"]["keep"], kept, "{line}");
    }
    assert!(json(&cluster, "backup schedule --off")["schedule"].is_null());
    // A run that has begun may still write a backup, which could hold the next command.
    let newest = ids(&cluster).pop().unwrap();
    ok(&cluster, "apply kv put boat ark");
    let restore = format!("restore saved --key key --id {newest} --replace");
    ok(&cluster, &restore);
    assert_eq!(ok(&cluster, "query kv get boat"), "coracle");
}

#[test]
fn setting_the_schedule_again_keeps_its_key() {
    let cluster = Cluster::start(1);
    let path = |name: &str| cluster.folder().join(name).display().to_string();
    let set = |rest: &str| format!("backup schedule {}", path(rest));
    let key_of = |line: &str| json(&cluster, line)["schedule"]["key_file"].take();
    let key = path("key");
    ok(&cluster, "backup key key");
    ok(&cluster, &set(&format!("first --key {key}")));
    for rest in ["first --every 2h", "second", "third --keep 3"] {
        assert_eq!(key_of(&set(rest)), key, "{rest}");
    }
    ok(&cluster, &set("third --keep 50"));
    ok(&cluster, "backup schedule --off");
    ok(&cluster, "backup schedule --off");
    let again = json(&cluster, &set("after-a-pause"))["schedule"].take();
    assert_eq!(
        (&again["key_file"], &again["keep"]),
        (&key.clone().into(), &50.into())
    );
    assert_eq!(again["every_seconds"], 2 * 60 * 60);
    let put =
        |body: serde_json::Value| http(&cluster, 1, "PUT /v1/backups/schedule", &body.to_string());
    let mut body =
        serde_json::json!({"to": path("fourth"), "every_seconds": 99, "keep": 1, "key_file": null});
    put(body.clone());
    has(
        &by(&cluster, TOKEN, "backup list fourth", 1),
        "is encrypted",
    );
    (body["key_file"], body["no_encryption"]) = (key.clone().into(), true.into());
    assert_eq!(put(body).code(), (400, "bad-request"));

    ok(&cluster, "backup plain");
    has(&by(&cluster, TOKEN, &set("plain"), 1), "--no-encryption");
    assert_eq!(key_of("backup status"), key);
    assert!(key_of(&set("plain --no-encryption")).is_null());
}
