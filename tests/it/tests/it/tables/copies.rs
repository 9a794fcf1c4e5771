//! Rows leave a cluster and enter one, in saved snapshots and in backups.

use std::fs;

use coracle_it::{Cluster, plugin};

use super::{FSM, VALUE_BYTES, assert_rows, checkpoint, fill, filled, remove, until_no_row_files};
use crate::backups::{files, has, json, ok};
use crate::rollback::crash;

#[test]
fn a_saved_snapshot_brings_its_rows_back_here_and_in_another_cluster() {
    let mut cluster = filled(3, "");
    remove(&cluster, 0..3);
    checkpoint(&cluster);
    remove(&cluster, 3..200);
    fill(&cluster, 1000..1303);
    ok(&cluster, "snapshot save rows last --last");
    ok(&cluster, "snapshot save rows now");
    assert_eq!(
        json(&cluster, "snapshot inspect now")["tables"]["orders"]["rows"],
        1103
    );

    for (file, rows) in [("last", 3..1000), ("now", 200..1303)] {
        ok(&cluster, &format!("snapshot restore rows {file}"));
        assert_rows(&cluster, rows.clone());
        crash(&mut cluster, &[1, 2, 3], FSM);
        assert_rows(&cluster, rows);
    }

    let other = Cluster::start(1);
    fs::copy(cluster.folder().join("now"), other.folder().join("now")).unwrap();
    drop(cluster);
    other.coracle_ok(&["plugin", "add", plugin("rows").to_str().unwrap()]);
    ok(&other, "fsm create rows --from-snapshot now");
    assert_rows(&other, 200..1303);
}

#[test]
fn a_nodes_own_file_is_refused_by_the_command_line_and_by_the_node() {
    const REMEDY: &str = "`coracle snapshot save` to get a self-contained snapshot";
    let cluster = filled(1, "");
    let index = checkpoint(&cluster);
    let name = format!(
        "g{}-{index:020}-",
        cluster.fsm_status(1, FSM).unwrap().group
    );
    let mut all = files(&cluster.data(1).join("snapshots")).into_iter();
    let file = all
        .find(|path| {
            path.file_name()
                .unwrap()
                .to_string_lossy()
                .starts_with(&name)
        })
        .unwrap();
    remove(&cluster, 0..100);

    let output = cluster.coracle(&["snapshot", "restore", FSM, file.to_str().unwrap()]);
    assert!(!output.status.success());
    has(&String::from_utf8_lossy(&output.stderr), REMEDY);

    let client = cluster.client();
    let listed = cluster.run(client.snapshots(FSM)).unwrap().snapshots;
    let digest = listed
        .iter()
        .find(|snapshot| snapshot.index == index)
        .unwrap()
        .digest;
    let refused = cluster.run(async {
        client
            .put_upload_part(digest, 0, fs::read(file).unwrap().into())
            .await?;
        client.finish_upload(digest).await
    });
    has(&refused.unwrap_err().to_string(), REMEDY);
    assert_rows(&cluster, 100..1000);
}

#[test]
fn a_second_backup_stores_little_and_restores_all_rows() {
    let cluster = filled(1, "");
    fill(&cluster, 1000..4000);
    let saved = cluster.folder().join("saved");
    let back_up = || -> u64 {
        ok(&cluster, "backup saved");
        files(&saved)
            .iter()
            .map(|path| path.metadata().unwrap().len())
            .sum()
    };
    let first = back_up();
    assert!(first > 2000 * VALUE_BYTES, "{first}");
    fill(&cluster, 4000..4003);
    let added = back_up() - first;
    assert!(added < first / 3, "{added} after {first}");
    has(
        &ok(&cluster, "backup verify saved"),
        "restored and verified",
    );

    remove(&cluster, 0..500);
    fill(&cluster, 4003..4100);
    ok(&cluster, "restore saved --replace");
    assert_rows(&cluster, 0..4003);

    let (new, _) = Cluster::restore(&[saved.to_str().unwrap()]);
    assert_rows(&new, 0..4003);
}

#[test]
fn a_backup_fetches_the_rows_of_another_node() {
    let cluster = filled(2, "");
    ok(&cluster, "fsm place rows --node n2");
    until_no_row_files(&cluster, 1);
    ok(
        &cluster,
        &format!("--endpoint {} backup saved", cluster.http(1)),
    );

    let (new, _) = Cluster::restore(&[cluster.folder().join("saved").to_str().unwrap()]);
    ok(&new, "fsm place rows --all");
    assert_rows(&new, 0..1000);
}
