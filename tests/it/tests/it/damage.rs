//! Tests that damaged files are detected and reported, and never used to serve requests.

use std::path::{Path, PathBuf};

use coracle_client::{ClientError, DigestHex, FsmState, MemberRole, Restore, Restored};
use coracle_it::Cluster;

use crate::advice::quoted_commands;
use crate::backups::{has, ok};

pub(crate) fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_path_buf()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|found| found == extension) {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

/// Changes one byte in every `step` of a file.
pub(crate) fn damage(path: &Path, step: usize) {
    let mut bytes = std::fs::read(path).unwrap();
    for position in (step / 2..bytes.len()).step_by(step) {
        bytes[position] ^= 0x40;
    }
    std::fs::write(path, bytes).unwrap();
}

#[test]
fn a_damaged_log_stops_the_node_and_the_others_go_on() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    cluster.stop(2);
    for file in files(&cluster.data(2), "redb") {
        damage(&file, 512);
    }

    cluster.start_node(2);
    let status = cluster.wait_for_exit(2);

    assert!(!status.success());
    cluster.coracle_ok(&["apply", "kv", "put", "b", "2"]);
    assert_eq!(
        cluster.coracle_ok(&["query", "kv", "get", "a"]).trim_end(),
        "1"
    );

    let log = cluster.log(2);
    let (_, hint) = log.rsplit_once("To replace the node").expect(&log);
    let commands = quoted_commands(hint);
    let ticket = ok(&cluster, commands[0]);
    assert_eq!(commands[1], "start NEW_FOLDER --join TICKET");
    let new = cluster.start_joining(&ticket);
    cluster.wait_for_role(new, MemberRole::Learner);
    ok(&cluster, &commands[2].replace("NEW", &format!("n{new}")));
    ok(&cluster, &format!("{} --wait 1m", commands[3]));

    // Without n1, only the new node can complete a majority.
    cluster.stop(1);
    cluster.wait_for_fsm_leader("kv");
    assert_eq!(ok(&cluster, "query kv get b"), "2");
    cluster.converged_chain("kv");
}

#[test]
fn a_damaged_snapshot_is_not_restored_from() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    for number in 0..20 {
        cluster.coracle_ok(&["apply", "kv", "put", &format!("k{number}"), "value"]);
    }
    cluster.coracle_ok(&["snapshot", "kv"]);
    // A snapshot file that the log does not reference yet would correctly be ignored.
    coracle_it::eventually("the node to have a snapshot", || {
        let status = cluster.fsm_status(3, "kv")?;
        if status.snapshot_index > 0 {
            Ok(())
        } else {
            Err(format!("{status:?}"))
        }
    });
    cluster.stop(3);
    let group = cluster.fsm_status(1, "kv").unwrap().group;
    for file in files(&cluster.data(3), "snapshot") {
        if file.to_string_lossy().contains(&format!("{group}")) {
            damage(&file, 64);
        }
    }

    cluster.start_node(3);

    coracle_it::eventually("the damage to be named", || {
        let log = cluster.log(3);
        if log.contains("snapshot") && (log.contains("checksum") || log.contains("damaged")) {
            Ok(())
        } else {
            Err(log.lines().last().unwrap_or_default().to_owned())
        }
    });
    cluster.coracle_ok(&["apply", "kv", "put", "b", "2"]);
    assert_eq!(
        cluster.coracle_ok(&["query", "kv", "get", "k7"]).trim_end(),
        "value"
    );
}

#[test]
fn a_replica_whose_snapshot_is_damaged_or_gone_gets_another_nodes_and_goes_on() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    for number in 0..20 {
        cluster.coracle_ok(&["apply", "kv", "put", &format!("k{number}"), "value"]);
    }
    let taken: u64 = cluster
        .coracle_ok(&["snapshot", "kv"])
        .trim()
        .parse()
        .unwrap();
    for (node, spoil) in [(2, false), (3, true)] {
        coracle_it::eventually("the node to have a snapshot", || {
            match cluster.fsm_status(node, "kv")?.snapshot_index {
                index if index >= taken => Ok(()),
                index => Err(format!("it is at {index}")),
            }
        });
        let group = cluster.fsm_status(node, "kv").unwrap().group;
        cluster.stop(node);
        let own = format!("g{group}-");
        let mut touched = 0;
        for file in files(&cluster.data(node), "snapshot") {
            if file
                .file_name()
                .unwrap()
                .to_string_lossy()
                .starts_with(&own)
            {
                touched += 1;
                match spoil {
                    true => damage(&file, 64),
                    false => std::fs::remove_file(file).unwrap(),
                }
            }
        }
        assert!(touched > 0);
        cluster.coracle_ok(&["apply", "kv", "put", &format!("after{node}"), "2"]);

        cluster.start_node(node);

        coracle_it::eventually("the fsm to run again", || {
            match cluster.fsm_status(node, "kv")?.state {
                FsmState::Running => Ok(()),
                state => Err(state.to_string()),
            }
        });
        cluster.converged_chain("kv");
        assert!(cluster.log(node).contains("a lost snapshot was fetched"));
    }
}

#[test]
fn an_unread_damaged_snapshot_is_replaced_before_the_other_replica_goes() {
    let mut cluster = Cluster::start_with(2, "\n[snapshot]\nretained_entries = 0\n");
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    cluster.coracle_ok(&["snapshot", "kv"]);
    let group = coracle_it::eventually("the node to have a snapshot", || {
        let status = cluster.fsm_status(1, "kv")?;
        let has_one = status.snapshot_index > 0;
        has_one.then_some(status.group).ok_or(format!("{status:?}"))
    });
    let own = format!("/g{group}-");
    let snapshots = |cluster: &Cluster, node: u64| {
        let mut all = files(&cluster.data(node), "snapshot");
        all.retain(|path| path.to_string_lossy().contains(&own));
        all
    };
    damage(&snapshots(&cluster, 1).pop().unwrap(), 64);

    cluster.coracle_ok(&["fsm", "place", "kv", "--node", "n1", "--timeout", "60s"]);

    coracle_it::eventually("the other copy to go", || {
        let left = snapshots(&cluster, 2);
        left.is_empty().then_some(()).ok_or(format!("{left:?}"))
    });
    cluster.kill(1);
    cluster.start_node(1);
    coracle_it::eventually("the fsm to run again", || {
        match cluster.fsm_status(1, "kv")?.state {
            FsmState::Running => Ok(()),
            state => Err(state.to_string()),
        }
    });
    assert_eq!(
        cluster.coracle_ok(&["query", "kv", "get", "a"]).trim_end(),
        "1"
    );
}

#[test]
fn a_damaged_plugin_is_named_and_fetched_again() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    cluster.kill(3);
    let bytes = files(&cluster.data(3), "wasm").remove(0);
    damage(&bytes, 64);
    std::fs::remove_dir_all(cluster.compiled()).unwrap();
    // The limit for uploads must not apply to a plugin that the cluster has already accepted.
    let config = std::fs::read_to_string(cluster.config(3)).unwrap();
    std::fs::write(
        cluster.config(3),
        config + "\n[limits]\nplugin_bytes = 1024\n",
    )
    .unwrap();

    cluster.start_node(3);

    coracle_it::eventually("the fsm to run again", || {
        let status = cluster.fsm_status(3, "kv")?;
        if status.state == FsmState::Running {
            Ok(())
        } else {
            Err(status.state.to_string())
        }
    });
    cluster.converged_chain("kv");
    assert!(cluster.log(3).contains("damaged"), "{}", cluster.log(3));
}

/// Saves `kv` in the file `saved`, changes the fsm, and uploads the file to every node. Returns the upload's digest.
fn uploaded_everywhere(cluster: &Cluster) -> DigestHex {
    cluster.create_fsm("kv", "kv", &[]);
    // The random value fills the middle of the file, away from the header and the trailer.
    let noise = (0..2_000).map(|_| coracle_client::random_key().unwrap());
    ok(
        cluster,
        &format!("apply kv put noise {}", String::from_iter(noise)),
    );
    ok(cluster, "apply kv put a saved");
    let image = ok(cluster, "snapshot save kv saved").parse().unwrap();
    ok(cluster, "apply kv put a later");
    let path = cluster.folder().join("saved");
    for node in cluster.ids() {
        let (client, bytes) = (cluster.client_of(&[node]), std::fs::read(&path).unwrap());
        cluster
            .run(client.put_upload_part(image, 0, bytes.into()))
            .unwrap();
        cluster.run(client.finish_upload(image)).unwrap();
    }
    image
}

fn damage_upload(cluster: &Cluster, node: u64) {
    let [file] = &files(&cluster.data(node), "image")[..] else {
        panic!("n{node} does not have exactly one upload");
    };
    damage(file, file.metadata().unwrap().len() as usize);
}

fn restore_upload(cluster: &Cluster, image: DigestHex) -> Result<Restored, ClientError> {
    let fresh = false;
    cluster.run(cluster.client().restore("kv", Restore { image, fresh }))
}

#[test]
fn replicas_whose_copies_of_an_upload_are_damaged_fetch_another_and_go_on() {
    let cluster = Cluster::start(3);
    let image = uploaded_everywhere(&cluster);
    let leader = cluster.wait_for_fsm_leader("kv");
    let damaged = [leader, leader % 3 + 1];
    for node in damaged {
        damage_upload(&cluster, node);
    }

    restore_upload(&cluster, image).unwrap();

    assert_eq!(ok(&cluster, "query kv get a"), "saved");
    ok(&cluster, "apply kv put a new");
    cluster.converged_chain("kv");
    for node in damaged {
        has(&cluster.log(node), "the upload is damaged on this disk");
    }
}

#[test]
fn an_upload_without_an_intact_copy_does_not_stop_the_fsm() {
    let cluster = Cluster::start(1);
    let image = uploaded_everywhere(&cluster);
    damage_upload(&cluster, 1);

    restore_upload(&cluster, image).unwrap_err();

    assert_eq!(ok(&cluster, "query kv get a"), "later");
    ok(&cluster, "apply kv put a new");
}

#[test]
fn uploading_a_file_again_replaces_a_damaged_copy() {
    let cluster = Cluster::start(1);
    uploaded_everywhere(&cluster);
    damage_upload(&cluster, 1);
    let saved = cluster.folder().join("saved").display().to_string();

    let refused = cluster.coracle(&["snapshot", "restore", "kv", &saved]);

    assert!(!refused.status.success());
    has(&String::from_utf8_lossy(&refused.stderr), "upload it again");
    assert_eq!(ok(&cluster, "query kv get a"), "later");
    ok(&cluster, "snapshot restore kv saved");
    assert_eq!(ok(&cluster, "query kv get a"), "saved");
}

#[test]
fn a_wiped_node_does_not_come_back_as_itself() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    cluster.kill(1);
    std::fs::remove_dir_all(cluster.data(1)).unwrap();

    cluster.start_node(1);
    let status = cluster.wait_for_exit(1);

    assert!(!status.success());
    assert!(cluster.log(1).contains("data"), "{}", cluster.log(1));
    assert_eq!(
        cluster.coracle_ok(&["query", "kv", "get", "a"]).trim_end(),
        "1"
    );
}

#[test]
fn an_old_copy_of_the_log_is_refused() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    cluster.stop(3);
    let log = ["log/log.redb", "log/journal"].map(|file| cluster.data(3).join(file));
    let old = log.map(|file| (std::fs::read(&file).unwrap(), file));
    cluster.start_node(3);
    for number in 0..20 {
        cluster.coracle_ok(&["apply", "kv", "put", "a", &number.to_string()]);
    }
    cluster.converged_chain("kv");
    cluster.stop(3);
    for (bytes, file) in old {
        std::fs::write(file, bytes).unwrap();
    }

    cluster.start_node(3);
    let status = cluster.wait_for_exit(3);

    assert!(!status.success());
    assert!(
        cluster.log(3).contains("acknowledged data is missing"),
        "{}",
        cluster.log(3)
    );
}
