//! Tests two concurrent restores to the same name, one of which fails and cleans up.

use std::sync::mpsc::channel;
use std::sync::{Barrier, Mutex};
use std::thread;
use std::time::Duration;

use coracle_client::{Code, CreateFsm, FsmState};
use coracle_it::{Cluster, TOKEN, eventually};

use super::relay::Relay;
use super::{add_notebooks, check_note};
use crate::backups::{by, has, json, ok};
use crate::probe::{Answer, http, send};

/// How long a restore may take to fail.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(60);

const BEFORE_RESTORE: &str = "before POST /v1/fsms/diary/restore";

/// Three nodes with the notebooks, and the state of one in `file`.
fn with_a_file() -> Cluster {
    let cluster = Cluster::start(3);
    add_notebooks(&cluster);
    ok(&cluster, "snapshot save diary file");
    cluster
}

fn create_waiting(cluster: &Cluster, name: &str) {
    let client = cluster.client();
    let spec = CreateFsm {
        plugin: cluster.run(client.get_fsm("diary")).unwrap().plugin,
        config: Default::default(),
        limits: Default::default(),
    };
    let created = client.create_fsm_for_restore(name, &spec, 100);
    cluster.run(created).unwrap();
}

#[test]
fn a_restore_does_not_need_its_backup_once_the_first_fsm_changes() {
    let cluster = super::with_notebooks();
    ok(&cluster, "backup saved");
    super::note(&cluster, "kayak");
    let (relay, saved) = (Relay::to(cluster.http(1)), cluster.folder().join("saved"));
    relay.rule(move |step| {
        if step == "before POST /v1/operations" && saved.exists() {
            std::fs::remove_dir_all(&saved).unwrap();
        }
        true
    });

    ok(
        &cluster,
        &format!("restore saved --replace --endpoint {}", relay.url()),
    );

    assert!(!cluster.folder().join("saved").exists());
    super::check_notes(&cluster, "dinghy");
}

#[test]
fn a_failed_restore_leaves_the_fsm_that_another_has_filled_before_it_clears_up() {
    // Only without the feature `operations` does the command line clear up by itself.
    let mut cluster = Cluster::start_as_upgraded();
    add_notebooks(&cluster);
    ok(&cluster, "snapshot save diary file");
    create_waiting(&cluster, "first");
    // A rule forbids its number of replicas, which shows only once the fsm waits.
    ok(&cluster, "placement set --max 3");
    cluster.stop(3);
    cluster.wait_for_leader();
    let relay = Relay::to(cluster.http(1));
    let ((arrive, arrived), (go_on, may_go_on)) = (channel(), channel::<()>());
    let may_go_on = Mutex::new(may_go_on);
    relay.rule(move |step| {
        if step.starts_with("before DELETE ") {
            arrive.send(()).unwrap();
            let _ended = may_go_on.lock().unwrap().recv();
        }
        true
    });
    let line = format!(
        "fsm create copy --from-snapshot file --replicas 5 --endpoint {}",
        relay.url()
    );

    let said = thread::scope(|scope| {
        let failing = scope.spawn(|| by(&cluster, TOKEN, &line, 1));
        let go_on = go_on;
        arrived.recv_timeout(FAILURE_TIMEOUT).unwrap();
        ok(&cluster, "snapshot restore copy file");
        drop(go_on);
        failing.join().unwrap()
    });

    check_note(&cluster, "copy", "dinghy");
    has(&said, "fsm copy was not removed");
}

#[test]
fn a_restore_without_operations_does_not_overwrite_a_recreated_fsm() {
    let mut cluster = Cluster::start_as_upgraded();
    add_notebooks(&cluster);
    ok(&cluster, "backup saved");
    ok(&cluster, "snapshot save diary file");
    // Creating an fsm from a backup needs the feature `index-above`, which only all nodes together can enable.
    ok(&cluster, "fsm create spare notebook --index-above 100");
    cluster.stop(3);
    cluster.wait_for_leader();
    for step in ["after POST /v1/operations", BEFORE_RESTORE] {
        // Each round leaves another fsm under the name, which `--as` accepts as the target.
        let line = "restore saved --fsm diary --as diary --replace";
        recreate_during(&cluster, line, step);
    }
    recreate_during(&cluster, "snapshot restore diary file", BEFORE_RESTORE);
    for line in [
        "restore saved --fsm diary",
        "fsm create diary --from-snapshot file",
    ] {
        ok(&cluster, "fsm remove diary");
        recreate_during(&cluster, line, BEFORE_RESTORE);
    }
}

#[test]
fn a_snapshot_restore_does_not_overwrite_a_recreated_fsm() {
    recreate_during(
        &with_a_file(),
        "snapshot restore diary file",
        BEFORE_RESTORE,
    );
}

/// Recreates `diary` while a restore is paused at a request, and checks that the restore leaves the new fsm alone.
fn recreate_during(cluster: &Cluster, line: &str, paused_at: &'static str) {
    let relay = Relay::to(cluster.http(1));
    let ((arrive, arrived), (resume, resumed)) = (channel(), channel::<()>());
    let resumed = Mutex::new(resumed);
    relay.rule(move |step| {
        if step == paused_at {
            arrive.send(()).unwrap();
            let _ended = resumed.lock().unwrap().recv();
        }
        true
    });
    let line = format!("{line} --endpoint {}", relay.url());

    let message = thread::scope(|scope| {
        let restore = scope.spawn(|| by(cluster, TOKEN, &line, 6));
        let resume = resume;
        arrived.recv_timeout(FAILURE_TIMEOUT).unwrap();
        ok(cluster, "fsm remove diary");
        ok(cluster, "fsm create diary notebook");
        super::note(cluster, "kayak");
        drop(resume);
        restore.join().unwrap()
    });

    has(&message, "the name now belongs to a different fsm");
    check_note(cluster, "diary", "kayak");
}

#[test]
fn of_a_restore_and_its_cancellation_exactly_one_succeeds() {
    let cluster = with_a_file();
    // That leaves the upload in the cluster.
    ok(&cluster, "snapshot restore diary file");
    let saved = json(&cluster, "snapshot inspect file");
    let restore = coracle_client::Restore {
        image: serde_json::from_value(saved["digest"].clone()).unwrap(),
        fresh: true,
    };
    for round in 0..12 {
        let name = format!("copy-{round}");
        create_waiting(&cluster, &name);
        let (both, node) = (Barrier::new(2), round % 3 + 1);
        let (restored, cancelled) = thread::scope(|scope| {
            let restored = scope.spawn(|| {
                both.wait();
                cluster.run(cluster.client().restore(&name, restore))
            });
            let client = cluster.client_of(&[node]);
            both.wait();
            // A restore needs more preparation, so each round gives it a longer head start.
            for _ in 0..round * round {
                cluster.run(client.get_fsm("diary")).unwrap();
            }
            let cancelled = cluster.run(client.cancel_restore(&name));
            (restored.join().unwrap(), cancelled)
        });

        let shown = cluster.run(cluster.client().get_fsm(&name));
        match (restored, cancelled) {
            (Ok(_), Err(refused)) => {
                assert_eq!(refused.code(), Some(Code::Conflict));
                check_note(&cluster, &name, "dinghy");
            }
            (Err(_), Ok(_)) => assert_eq!(shown.unwrap_err().code(), Some(Code::NotFound)),
            both => panic!("{name}: {both:?}"),
        }
    }
}

#[test]
fn a_cancellation_through_any_node_frees_the_name_of_an_fsm_that_waits_and_of_no_other() {
    let cluster = with_a_file();
    for node in 1..=3 {
        let client = cluster.client_of(&[node]);
        create_waiting(&cluster, "copy");
        cluster.run(client.cancel_restore("copy")).unwrap();
        let refusal = |fsm| cluster.run(client.cancel_restore(fsm)).unwrap_err().code();
        assert_eq!(refusal("copy"), Some(Code::NotFound));
        assert_eq!(refusal("diary"), Some(Code::Conflict));
    }
    check_note(&cluster, "diary", "dinghy");
}

#[test]
fn a_cancellation_that_its_client_gives_up_leaves_no_retired_fsm_behind() {
    let cluster = with_a_file();
    // The timeouts range from too short for the first step to long enough for all steps.
    for ms in [2, 5, 10, 20, 40, 80] {
        let name = format!("copy-{ms}");
        create_waiting(&cluster, &name);
        let head = format!("DELETE /v1/fsms/{name}/restore\r\ncoracle-timeout: {ms}ms");
        let _any_answer = http(&cluster, 1, &head, "");
    }
    eventually("no fsm to be retired", || {
        let fsms = cluster.run(cluster.client().list_fsms()).unwrap().fsms;
        let retired = fsms.into_iter().find(|fsm| fsm.state == FsmState::Retired);
        retired.map_or(Ok(()), |fsm| Err(fsm.name))
    });
}

#[test]
fn of_several_cancellations_at_once_none_reports_an_outage_or_a_doubt() {
    let cluster = with_a_file();
    for _ in 0..4 {
        create_waiting(&cluster, "copy");
        let sent = [1, 2, 3].map(|node| send(&cluster, node, "DELETE /v1/fsms/copy/restore", ""));
        for answer in sent.map(Answer::read) {
            let came_too_late = answer.status == 404 && answer.body["outcome"] == "not_applied";
            assert!(answer.status == 200 || came_too_late, "{answer:?}");
        }
    }
}
