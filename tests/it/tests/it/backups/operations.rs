//! Restores and removals complete or change nothing, whatever happens to the command that began them.

use std::fs;

use coracle_client::{
    BackupSchedule, Code, CreateFsm, FsmToCreate, FsmToRestore, LinkToRestore, RestoreFsms,
};
use coracle_it::{Cluster, TOKEN};
use serde_json::{Value, json};

use super::links::{add_banks, banks, check_money, refused, said, total};
use super::{by, has, json, ok};
use crate::probe::http;

/// Backs up a state of `savings` that is too large for the limit which the fsm gets afterwards.
fn back_up_and_shrink(cluster: &Cluster) {
    ok(cluster, "snapshot save savings small");
    let savings = cluster.client().fsm("savings");
    for number in 0..8 {
        let account = json!({"id": format!("{number}{}", "y".repeat(900_000))});
        cluster
            .run(savings.command::<Value>("open", &account))
            .unwrap();
    }
    ok(cluster, "backup saved");
    ok(cluster, "snapshot restore savings small");
    ok(cluster, "fsm link bank savings");
    ok(cluster, "fsm limits savings memory_bytes=6291456");
    check_money(cluster);
}

/// Returns what the second, successful restore has printed.
fn check_refusal_changes_nothing(cluster: &Cluster) -> String {
    back_up_and_shrink(cluster);

    let told = refused(cluster, "restore saved --replace");

    // Unlike the command line, a plain HTTP client does not retry.
    for fsm in ["savings", "bank"] {
        let answer = http(cluster, 1, &format!("POST /v1/fsms/{fsm}/call/total"), "{}");
        assert_eq!(answer.status, 200, "{answer:?}");
    }
    has(&told, "the restore of the linked fsm savings failed");
    assert_eq!(total(cluster, "savings"), 1);
    check_money(cluster);
    ok(cluster, "fsm limits savings memory_bytes=268435456");
    let told = said(cluster, "restore saved --replace");
    assert_eq!(total(cluster, "savings"), 0);
    check_money(cluster);
    told
}

#[test]
fn a_refused_state_leaves_its_whole_cut_unchanged() {
    let cluster = banks(1, "teller");
    let told = check_refusal_changes_nothing(&cluster);
    has(&told, "this discards its state up to log index");
    assert!(!told.contains("warning"), "{told}");

    let told = said(&cluster, "fsm remove savings");
    has(&told, "savings: discarded its state up to log index");
    has(&told, "savings: removed link savings from bank");
}

#[test]
fn a_cluster_without_operations_tries_the_states_first_and_warns() {
    let mut cluster = add_banks(Cluster::start_as_upgraded(), "teller");
    has(
        &ok(&cluster, "health --wait 1m"),
        "coracle feature use operations",
    );
    cluster.stop(3);
    cluster.wait_for_leader();

    has(
        &check_refusal_changes_nothing(&cluster),
        "restored one at a time",
    );

    ok(&cluster, "fsm unlink bank savings");
    ok(&cluster, "fsm link bank savings");
    ok(&cluster, "fsm remove savings");
    assert_eq!(
        cluster
            .run(cluster.client().operations())
            .unwrap()
            .operations,
        []
    );
}

#[test]
fn a_backup_schedule_enables_the_features_that_a_restore_needs_while_a_node_is_down() {
    let cluster = Cluster::start_as_upgraded();
    ok(&cluster, "health --wait 1m");
    let client = cluster.client_of(&[1]);
    let saved = cluster.folder().join("saved").display().to_string();

    cluster
        .run(client.set_backup_schedule(&BackupSchedule::new(&saved, 3600, 2)))
        .unwrap();

    let features = cluster.run(client.releases()).unwrap().features;
    for name in ["operations", "progress"] {
        assert!(
            features
                .iter()
                .any(|feature| feature.name == name && feature.in_use),
            "{name}: {features:?}"
        );
    }
}

/// Uploads the current state of an fsm, and returns the request that restores it.
fn upload(cluster: &Cluster, fsm: &str) -> FsmToRestore {
    let digest = ok(cluster, &format!("snapshot save {fsm} {fsm}.file"))
        .parse()
        .unwrap();
    let file = fs::read(cluster.folder().join(format!("{fsm}.file"))).unwrap();
    let client = cluster.client();
    cluster
        .run(client.put_upload_part(digest, 0, file.into()))
        .unwrap();
    cluster.run(client.finish_upload(digest)).unwrap();
    FsmToRestore::new(fsm, digest)
}

fn spec_of(cluster: &Cluster, fsm: &str) -> CreateFsm {
    let like = cluster.run(cluster.client().get_fsm(fsm)).unwrap();
    CreateFsm {
        plugin: like.plugin,
        config: like.config,
        limits: like.limits,
    }
}

fn both_banks(cluster: &Cluster) -> RestoreFsms {
    let (mut request, mut link) = (RestoreFsms::default(), LinkToRestore::default());
    (link.from, link.to) = ("bank".into(), "savings".into());
    (link.name, link.queue_bytes) = ("savings".into(), 1 << 20);
    request.fsms = vec![upload(cluster, "bank"), upload(cluster, "savings")];
    request.links = vec![link];
    request
}

#[test]
fn a_restore_that_has_begun_survives_its_client_and_its_node() {
    let mut cluster = banks(1, "teller");
    let request = both_banks(&cluster);
    check_money(&cluster);

    let begun = cluster
        .run(cluster.client().begin_restore(&request))
        .unwrap();
    cluster.kill(1);
    cluster.start_node(1);
    cluster.wait_for_leader();

    let client = cluster.client();
    let ended = cluster.run(client.wait_for_operation(begun.id, 0)).unwrap();
    assert_eq!((ended.phase.as_str(), ended.error), ("done", None));
    assert_eq!(total(&cluster, "savings"), 0);
    check_money(&cluster);
    let too_late = cluster.run(client.cancel_operation(begun.id));
    assert_eq!(too_late.unwrap_err().code(), Some(Code::Conflict));
}

#[test]
fn a_request_is_checked_before_it_begins_and_begins_once() {
    let cluster = banks(1, "teller");
    let request = both_banks(&cluster);
    let post = |body: &Value| {
        http(
            &cluster,
            1,
            "POST /v1/operations\r\nidempotency-key: once",
            &body.to_string(),
        )
    };
    for (field, value, status) in [
        ("/fsms", json!([]), 400),
        ("/fsms/1/fsm", json!("bank"), 400),
        ("/fsms/1/fsm", json!("shop/savings"), 400),
        ("/links/0/to", json!("other"), 400),
        ("/fsms/1/group", json!(1), 409),
        ("/fsms/1/upload", json!("07".repeat(32)), 404),
    ] {
        let mut body = json!(request);
        *body.pointer_mut(field).unwrap() = value;
        let answer = post(&body);
        assert_eq!(answer.status, status, "{field}: {answer:?}");
    }
    let token = ok(
        &cluster,
        "token create access clerk --role deploy --fsm savings",
    );
    let clerk = cluster.run(async {
        let builder = coracle_client::Client::builder(vec![cluster.http(1).parse().unwrap()]);
        builder.token(token).build().unwrap()
    });
    assert_eq!(
        cluster
            .run(clerk.begin_restore(&request))
            .unwrap_err()
            .code(),
        Some(Code::Forbidden)
    );
    assert_eq!(
        cluster
            .run(cluster.client().operations())
            .unwrap()
            .operations,
        []
    );

    let [first, second] = [(); 2].map(|()| post(&json!(request)).body["id"].as_u64().unwrap());

    assert_eq!(first, second);
    assert_eq!(cluster.run(clerk.operations()).unwrap().operations, []);
    assert_eq!(
        cluster
            .run(clerk.cancel_operation(first))
            .unwrap_err()
            .code(),
        Some(Code::NotFound)
    );
}

#[test]
fn a_waiting_restore_is_shown_fails_no_backup_and_can_be_cancelled() {
    if !coracle_it::can_hang_disks() {
        return;
    }
    let mut cluster = Cluster::start_without_features();
    let gate = cluster.start_node_with_sync_gate(3);
    cluster.create_fsm("kv", "kv", &[]);
    ok(&cluster, "health --wait 2m");
    ok(&cluster, "feature use operations");
    ok(
        &cluster,
        &format!("--endpoint {} node drain", cluster.http(3)),
    );
    let mut target = upload(&cluster, "kv");
    let mut create = FsmToCreate::new(spec_of(&cluster, "kv"), 100);
    create.placement = Some(coracle_client::PlaceFsm {
        nodes: Some(vec![2, 3]),
    });
    (target.fsm, target.create) = ("copy".into(), Some(create));
    let mut request = RestoreFsms::default();
    request.fsms.push(target);
    // Each of the two replicas is needed for the first election, and n3 cannot store its vote.
    gate.lock().unwrap();
    let client = cluster.client_of(&[1]);
    let id = cluster.run(client.begin_restore(&request)).unwrap().id;
    coracle_it::eventually("the operation to create its fsm", || {
        cluster
            .run(client.get_fsm("copy"))
            .map_err(|error| error.to_string())
    });

    let shown = format!("operation {id} (restore copy) is preparing, and waits for copy");
    // The node with the hung disk cannot learn of the operation.
    let endpoint = format!("--endpoint {}", cluster.http(1));
    has(&ok(&cluster, &format!("{endpoint} status")), &shown);
    has(&refused(&cluster, &format!("{endpoint} health")), &shown);
    assert_eq!(json(&cluster, "backup saved")["fsms"], json!(["kv"]));

    assert_eq!(
        cluster.run(client.cancel_operation(id)).unwrap().phase,
        "aborted"
    );
    gate.unlock().unwrap();
    coracle_it::eventually("the name to be free", || {
        match cluster.run(client.get_fsm("copy")) {
            Err(error) if error.code() == Some(Code::NotFound) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
}

#[test]
fn a_restore_that_lacks_an_fsm_fails_and_names_the_backup_that_has_it() {
    let cluster = Cluster::start(1);
    for name in ["kept", "lost"] {
        cluster.create_fsm(name, "kv", &[]);
    }
    ok(&cluster, "apply lost put boat coracle");
    let complete = ok(&cluster, "backup saved");
    ok(&cluster, "fsm remove lost");
    let without = ok(&cluster, "backup saved");
    let spec = spec_of(&cluster, "kept");
    cluster
        .run(cluster.client().create_fsm_for_restore("lost", &spec, 100))
        .unwrap();
    by(&cluster, TOKEN, "backup saved", 1);
    let listed = json(&cluster, "backup list saved");
    let mut ids = listed["backups"]
        .as_array()
        .unwrap()
        .iter()
        .map(|backup| backup["id"].as_str().unwrap());
    let lacking = ids.find(|id| *id != complete && *id != without).unwrap();
    ok(&cluster, "fsm remove kept");

    let remedy = format!("--id {complete} --fsm lost");
    for choice in [
        format!("--id {lacking} --fsm lost"),
        format!("--id {without} --fsm lost"),
        format!("--id {lacking}"),
    ] {
        has(
            &by(&cluster, TOKEN, &format!("restore saved {choice}"), 5),
            &remedy,
        );
    }

    ok(&cluster, "fsm show kept");
    ok(&cluster, &format!("restore saved {remedy}"));
    assert_eq!(ok(&cluster, "query lost get boat"), "coracle");
}

#[test]
fn a_restored_hook_keeps_its_order_and_its_size() {
    let old = Cluster::start(1);
    old.create_fsm("bank", "teller", &[]);
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = server.local_addr().unwrap();
    let link = |cluster: &Cluster, hook: &str, flags: &str| {
        fs::write(
            cluster.folder().join("secret"),
            format!("whsec_{}", "c2VzYW1l".repeat(4)),
        )
        .unwrap();
        ok(cluster, &format!("tenant hooks default --allow {address}"));
        ok(
            cluster,
            &format!("fsm link bank {hook} --url http://{address}/ --secret-file secret {flags}"),
        );
    };
    link(&old, "billing", "--ordered --queue-bytes 4096");
    link(&old, "mail", "--queue-bytes 67108864");
    ok(&old, "backup saved");
    ok(&old, "fsm remove bank");
    ok(&old, "restore saved");
    // The options also survive a backup that is taken while the hooks have no addresses.
    ok(&old, "backup again");
    let (new, _) = Cluster::restore(&[old.folder().join("again").to_str().unwrap()]);

    for cluster in [&old, &new] {
        ok(cluster, "call bank total");
        for (at, hook, is_ordered, bytes) in [
            (0_usize, "billing", true, 4096),
            (1, "mail", false, 64 << 20),
        ] {
            let shown = || json(cluster, "fsm links bank")["outgoing"][at].take();
            assert_eq!(shown()["state"], "held");
            link(cluster, hook, "--resend");
            let shown = shown();
            assert_eq!(
                json!([shown["state"], shown["ordered"], shown["queue_bytes"]]),
                json!(["open", is_ordered, bytes])
            );
        }
    }
}
