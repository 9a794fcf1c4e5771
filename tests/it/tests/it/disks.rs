//! Tests nodes that are low on disk space.

mod erasure;
mod volumes;

use coracle_client::{Code, LeaderOrder};
use coracle_it::{Cluster, eventually};

use crate::backups::{has, ok};

/// A low-water mark larger than any disk.
pub(crate) const NO_ROOM: &str = "\n[storage]\nlow_water_bytes = 1125899906842624\n";

pub(crate) fn restart_with(cluster: &mut Cluster, id: u64, settings: &str) {
    cluster.stop(id);
    let text = std::fs::read_to_string(cluster.config(id)).unwrap();
    std::fs::write(cluster.config(id), text + settings).unwrap();
    cluster.start_node(id);
}

#[test]
fn a_node_that_is_short_of_room_says_so_and_is_given_no_leadership() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.converged_chain("kv");
    restart_with(&mut cluster, 3, NO_ROOM);
    cluster.converged_chain("kv");
    let (fsm, to) = (Some("kv".into()), Some(3));
    let (order, full) = (LeaderOrder { fsm, to }, cluster.client_of(&[3]));

    let refused = cluster.run(full.campaign(&order)).unwrap_err();
    assert_eq!(refused.code(), Some(Code::Conflict), "{refused}");
    eventually("the leader to refuse a transfer", || {
        match cluster.run(cluster.client().transfer_leader(&order)) {
            Err(refused) if refused.to_string().contains("n3 must not lead") => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });

    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    let status = cluster.coracle_ok(&["status"]);
    assert!(
        status.contains("n3 must not lead: the free space on its disk"),
        "{status}"
    );
    let ready = format!("{:?}", cluster.run(full.ready()));
    assert!(ready.contains("its disk"), "{ready}");
    assert!(cluster.log(3).contains("its disk"));
}

#[test]
fn where_all_are_short_of_room_the_error_names_the_leader_and_the_first_with_room_takes_over() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.converged_chain("kv");
    let with_room = std::fs::read(cluster.config(1)).unwrap();
    for id in cluster.ids() {
        restart_with(&mut cluster, id, NO_ROOM);
    }
    let client = cluster.client();
    let put = |cluster: &Cluster| cluster.run(client.apply("kv", "put a 1".into()));
    eventually("a refusal that names the leader", || {
        let named = format!("the disk of n{}", cluster.wait_for_fsm_leader("kv"));
        match put(&cluster) {
            Err(refused) if refused.to_string().contains(&named) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });

    std::fs::write(cluster.config(1), with_room).unwrap();
    restart_with(&mut cluster, 1, "");

    eventually("a command", || {
        put(&cluster).map_err(|error| error.to_string())
    });
    assert_eq!(cluster.wait_for_fsm_leader("kv"), 1);
}

#[test]
fn what_makes_room_or_closes_a_door_works_without_room_and_is_audited() {
    let mut cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    let made = cluster.coracle_ok(&[
        "token", "create", "access", "ann", "--role", "read", "-o", "json",
    ]);
    let made: serde_json::Value = serde_json::from_str(&made).unwrap();
    restart_with(&mut cluster, 1, NO_ROOM);
    cluster.wait_for_fsm_leader("kv");
    let client = cluster.client();
    let refused = cluster.run(client.apply("kv", "put a 2".into()));
    assert_eq!(refused.unwrap_err().code(), Some(Code::DiskFull));

    cluster.run(client.snapshot("kv")).unwrap();
    eventually("the log to be compacted", || {
        let status = cluster.fsm_status(1, "kv")?;
        (status.first_index > status.applied_index)
            .then_some(())
            .ok_or(format!("{status:?}"))
    });
    cluster
        .run(client.revoke_access(made["id"].as_str().unwrap()))
        .unwrap();
    cluster.run(client.remove_fsm("kv")).unwrap();

    let trail = format!("{:?}", cluster.run(client.audit_trail()).unwrap());
    assert!(trail.to_lowercase().contains("revoke"), "{trail}");
}

#[test]
fn the_room_of_a_removed_fsm_goes_back_at_the_next_start() {
    let mut cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    let put = format!("put a {}", "x".repeat(500_000));
    for _ in 0..40 {
        cluster
            .run(cluster.client().apply("kv", put.clone().into()))
            .unwrap();
    }
    cluster.run(cluster.client().remove_fsm("kv")).unwrap();
    let log = cluster.data(1).join("log/log.redb");

    cluster.kill(1);
    cluster.start_node(1);
    cluster.wait_for_leader();

    let bytes = std::fs::metadata(log).unwrap().len();
    assert!(bytes < 8 << 20, "{bytes}");
}

#[test]
fn a_fresh_volume_elsewhere_is_taken_once() {
    let mut cluster = Cluster::init(1);
    let volume = cluster.folder().join("mnt/volume");
    let format = || std::fs::create_dir_all(volume.join("lost+found")).unwrap();
    format();
    let text = std::fs::read_to_string(cluster.config(1)).unwrap();
    let text = text.replace("\"data\"", &format!("\"{}\"", volume.display()));
    std::fs::write(cluster.config(1), text).unwrap();

    cluster.start_node(1);
    cluster.wait_for_leader();
    cluster.stop(1);
    std::fs::remove_dir_all(&volume).unwrap();
    format();
    cluster.start_node(1);

    assert_eq!(cluster.wait_for_exit(1).code(), Some(1));
    assert!(cluster.log(1).contains("its data is lost"));
}

#[test]
fn the_cache_of_compiled_code_may_be_deleted_while_the_node_runs() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    std::fs::remove_dir_all(cluster.compiled()).unwrap();

    cluster.create_fsm("counter", "counter", &[]);

    assert!(
        std::fs::read_dir(cluster.compiled())
            .unwrap()
            .next()
            .is_some()
    );
}

#[test]
fn a_restore_begins_only_if_a_majority_has_disk_space() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    ok(&cluster, "apply kv put boat ark");
    let image = ok(&cluster, "snapshot save kv file").parse().unwrap();
    ok(&cluster, "apply kv put boat punt");
    let (client, first) = (
        cluster.client_of(&[1]),
        format!("--endpoint {}", cluster.http(1)),
    );
    let fill_disk = |cluster: &mut Cluster, node| {
        restart_with(cluster, node, NO_ROOM);
        cluster.wait_for_node(node);
        eventually("the full node to rejoin", || {
            let leader = cluster.fsm_status(node, "kv")?.leader;
            leader
                .filter(|leader| *leader < node)
                .ok_or_else(|| format!("{leader:?} leads"))
        });
    };
    fill_disk(&mut cluster, 3);
    ok(&cluster, &format!("{first} snapshot restore kv file"));
    assert_eq!(ok(&cluster, &format!("{first} query kv get boat")), "ark");
    ok(&cluster, &format!("{first} apply kv put boat skiff"));
    fill_disk(&mut cluster, 2);

    let restore = coracle_client::Restore {
        image,
        fresh: false,
    };
    let error = cluster
        .run(client.restore_sized("kv", restore, 0))
        .unwrap_err();

    assert_eq!(error.code(), Some(Code::DiskFull), "{error}");
    has(&error.to_string(), "bytes on n2");
    assert_eq!(
        cluster.run(client.operations()).unwrap().operations.len(),
        1
    );
    assert_eq!(ok(&cluster, &format!("{first} query kv get boat")), "skiff");
}
