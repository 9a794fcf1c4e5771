//! The schedule, with the credentials of S3 in the environment of the nodes.

use std::fs::File;
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;

use coracle_client::BackupStatus;
use coracle_it::{Cluster, binary, eventually};

use super::store::{KEY_ID, SECRET, Store};
use super::{add_notebooks, check_notes, is_below, note};
use crate::backups::has;

fn start(store: &Store, cluster: &mut Cluster, node: u64) {
    let log = File::options()
        .create(true)
        .append(true)
        .open(cluster.log_path(node));
    let mut command = Command::new(binary());
    store.introduce(command.stderr(log.unwrap()));
    cluster.start_node_by(node, &mut command);
}

fn status_when(cluster: &Cluster, holds: impl Fn(&BackupStatus) -> bool) -> BackupStatus {
    eventually("the schedule", || {
        match cluster.run(cluster.client().backup_status()) {
            Ok(status) if holds(&status) => Ok(status),
            other => Err(format!("{other:?}")),
        }
    })
}

#[test]
fn it_outlives_a_kill_in_the_middle_of_a_run_and_shows_no_credentials() {
    const PLACE: &str = "s3://bucket/prod";
    let Some(store) = Store::start() else { return };
    let mut cluster = Cluster::init(3);
    for node in cluster.ids() {
        start(&store, &mut cluster, node);
    }
    cluster.wait_for_leader();
    add_notebooks(&cluster);
    let refusal = store
        .run(&cluster, "backup schedule s3://absent/prod --no-encryption")
        .unwrap_err();
    has(&refusal, "s3://absent/prod");
    let schedule = format!("backup schedule {PLACE} --every 1h --keep 1");
    has(&store.run(&cluster, &schedule).unwrap_err(), "needs a key");
    store.ok(&cluster, &format!("{schedule} --no-encryption"));
    let mut last = status_when(&cluster, |status| !status.runs.is_empty());

    // Kill the node while it writes, while it publishes, and just before it prunes.
    for (word, step) in [
        ("kayak", "after PUT /bucket/prod/chunks/"),
        ("punt", "after PUT /bucket/prod/backups/"),
        ("skiff", "after PUT /bucket/prod/findings"),
    ] {
        note(&cluster, word);
        let (tell, reached) = mpsc::channel();
        // The node repeats this request, and so gets no further.
        store
            .relay
            .rule(move |request| !(request.starts_with(step) && tell.send(()).is_ok()));
        store.ok(&cluster, "backup schedule --now");
        reached.recv_timeout(Duration::from_secs(60)).expect(step);
        let node = status_when(&cluster, |status| status.running_on.is_some())
            .running_on
            .unwrap();
        cluster.kill(node);
        // The next leader has to wait until the dead one's lock is removed.
        store
            .relay
            .rule(|request| !request.starts_with("before PUT /bucket/prod/locks/"));
        assert!(!store.whole(&cluster, PLACE).is_empty());
        store.unlock("prod");
        store.relay.settle();
        last = status_when(&cluster, |status| {
            status.runs.len() > last.runs.len() && status.running_on.is_none()
        });
        let run = &last.runs[0];
        assert!(run.node != node && run.error.is_none(), "{last:?}");
        assert_eq!(
            store.whole(&cluster, PLACE),
            [run.backup.as_deref().unwrap()]
        );
        start(&store, &mut cluster, node);
        cluster.coracle_ok(&["health", "--wait", "1m"]);
    }
    note(&cluster, "canoe");
    store.ok(&cluster, &format!("restore {PLACE} --replace"));
    check_notes(&cluster, "skiff");

    let path = format!(
        "/prod/backups/{}.backup",
        last.runs[0].backup.as_ref().unwrap()
    );
    let manifest = store.request("GET", &path).unwrap();
    has(&manifest, "blog/posts");
    store.relay.rule(|_| false);
    store.ok(&cluster, "backup schedule --now");
    let failed = format!("{:?}", status_when(&cluster, |status| status.failures > 0));
    has(&failed, "cannot use s3://bucket/prod");
    let shown = [
        refusal,
        manifest,
        failed,
        cluster.coracle_ok(&["config", "show"]),
    ]
    .concat();
    assert!(is_below(cluster.folder(), "a scheduled backup has failed"));
    for secret in [KEY_ID, SECRET] {
        assert!(
            !shown.contains(secret) && !is_below(cluster.folder(), secret),
            "{secret}"
        );
    }
}
