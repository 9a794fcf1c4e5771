//! Tests `backup verify` and `backup prune`.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::PathBuf;
use std::process::Command;

use coracle_it::{Cluster, TOKEN, binary};
use serde_json::Value;

use super::schedule::listed;
use super::{by, files, has, json, ok};
use crate::advice::follow;

/// One node, and a backup for each of these values.
fn with_backups<const N: usize>(values: [&str; N]) -> (Cluster, [String; N]) {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    let ids = values.map(|value| {
        ok(&cluster, &format!("apply kv put boat {value}"));
        ok(&cluster, "backup saved")
    });
    (cluster, ids)
}

fn manifest(cluster: &Cluster, id: &str) -> PathBuf {
    cluster.folder().join(format!("saved/backups/{id}.backup"))
}

/// Flips a bit in a chunk that only this backup has.
fn hurt(cluster: &Cluster, id: &str) {
    let text = fs::read_to_string(manifest(cluster, id)).unwrap();
    let json: Value = serde_json::from_str(text.split_once('\n').unwrap().1).unwrap();
    let name = json["states"]["kv"]["header"].as_str().unwrap();
    let file = cluster
        .folder()
        .join(format!("saved/chunks/{}/{name}", &name[..2]));
    let mut bytes = fs::read(&file).unwrap();
    bytes[9] ^= 4;
    fs::write(file, bytes).unwrap();
}

#[test]
fn the_newest_that_restores_stays_and_verify_names_the_hurt_ones() {
    let (cluster, [first, second, third]) = with_backups(["ark", "punt", "skiff"]);
    hurt(&cluster, &third);
    let before = files(&cluster.folder().join("saved")).len();
    assert_eq!(ok(&cluster, "backup prune saved --keep 1 --dry-run"), first);
    assert_eq!(files(&cluster.folder().join("saved")).len(), before);
    assert_eq!(ok(&cluster, "backup prune saved --keep 1"), first);
    has(
        &by(&cluster, TOKEN, "backup verify saved --all", 1),
        &format!("1 of 2, the last of them {third}"),
    );
    has(
        &by(&cluster, TOKEN, "restore saved --fsm kv --as back", 1),
        &format!("--id {second}"),
    );

    // The fsm has not changed, so the next backup has that chunk.
    ok(&cluster, "backup saved");
    ok(&cluster, "backup verify saved --all");
    assert_eq!(listed(&cluster, "saved").len(), 3);
}

#[test]
fn copied_stray_and_cut_manifests_neither_become_the_newest_nor_stop_pruning() {
    let (cluster, [first, second, third]) = with_backups(["ark", "punt", "skiff"]);
    let future = "20990101T000000.000Z-0000";
    fs::copy(manifest(&cluster, &first), manifest(&cluster, future)).unwrap();
    fs::copy(manifest(&cluster, &first), manifest(&cluster, "zzz keep")).unwrap();
    fs::write(manifest(&cluster, "notes"), "no backup").unwrap();
    assert_eq!(json(&cluster, "backup verify saved")["id"], third);

    let whole = fs::read(manifest(&cluster, &third)).unwrap();
    fs::write(manifest(&cluster, &third), &whole[..whole.len() / 2]).unwrap();
    has(
        &by(&cluster, TOKEN, "restore saved --fsm kv --as back", 1),
        &format!("--id {second}"),
    );
    assert_eq!(ok(&cluster, "backup prune saved --keep 1"), first);
    let twice = format!("backup prune saved --id {third} --id {third}");
    assert_eq!(ok(&cluster, &twice), third);
    for (name, choice, value) in [
        ("newest", String::new(), "punt"),
        ("copy", format!(" --id {future}"), "ark"),
    ] {
        ok(
            &cluster,
            &format!("restore saved --fsm kv --as {name}{choice}"),
        );
        assert_eq!(ok(&cluster, &format!("query {name} get boat")), value);
    }
}

#[test]
fn a_symbolic_link_exempts_a_backup_from_pruning() {
    let (cluster, [first, second, _]) = with_backups(["ark", "punt", "skiff"]);
    let link = manifest(&cluster, "before-upgrade");
    symlink(format!("{first}.backup"), &link).unwrap();

    assert_eq!(ok(&cluster, "backup prune saved --keep 1"), second);

    let restore = "restore saved --fsm kv --as back --id before-upgrade";
    ok(&cluster, restore);
    assert_eq!(ok(&cluster, "query back get boat"), "ark");
    fs::remove_file(link).unwrap();
    assert_eq!(ok(&cluster, "backup prune saved --keep 1"), first);
}

#[test]
fn nothing_is_pruned_while_a_folder_with_a_kept_backup_is_closed() {
    let (cluster, [first, second]) = with_backups(["ark", "punt"]);
    let (folder, kept) = (
        cluster.folder().join("saved/backups/yearly"),
        format!("yearly/{first}"),
    );
    fs::create_dir(&folder).unwrap();
    fs::rename(manifest(&cluster, &first), manifest(&cluster, &kept)).unwrap();
    let mut prune = Command::new("setpriv");
    if fs::metadata(&folder).unwrap().uid() == 0 {
        // These capabilities would let root bypass directory permissions.
        prune.args([
            "--bounding-set=-dac_override,-dac_read_search",
            "--inh-caps=-all",
        ]);
    }
    prune
        .arg(binary())
        .args(["backup", "prune", "saved", "--id", &second])
        .current_dir(cluster.folder());
    for mode in [0o000, 0o400] {
        fs::set_permissions(&folder, Permissions::from_mode(mode)).unwrap();
        let refused = prune.output().unwrap();
        fs::set_permissions(&folder, Permissions::from_mode(0o700)).unwrap();
        has(
            &String::from_utf8_lossy(&refused.stderr),
            "backups/yearly cannot be read",
        );
    }
    assert!(prune.output().unwrap().status.success());
    ok(
        &cluster,
        &format!("restore saved --id {kept} --fsm kv --as back"),
    );
    assert_eq!(ok(&cluster, "query back get boat"), "ark");
}

#[test]
fn a_backup_survives_a_prune_while_its_manifest_is_missing() {
    let (cluster, [first, second, _]) = with_backups(["ark", "punt", "skiff"]);
    let away = cluster.folder().join("away");
    fs::rename(manifest(&cluster, &first), &away).unwrap();

    assert_eq!(ok(&cluster, "backup prune saved --keep 1"), second);

    fs::rename(away, manifest(&cluster, &first)).unwrap();
    ok(&cluster, &format!("backup verify saved --id {first}"));
    fs::remove_file(manifest(&cluster, &first)).unwrap();
    let saved = cluster.folder().join("saved").display().to_string();
    let warnings =
        || String::from_utf8(cluster.coracle(&["backup", "list", &saved]).stderr).unwrap();
    assert_eq!(follow(&cluster, &warnings()), first);
    assert!(!warnings().contains(&first));
    ok(&cluster, "restore saved --fsm kv --as copy");
    assert_eq!(ok(&cluster, "query copy get boat"), "skiff");
}

#[test]
fn the_hint_of_a_blocked_prune_removes_only_the_backup_that_blocks_it() {
    let (cluster, [first, second, _]) = with_backups(["ark", "punt", "skiff"]);
    fs::remove_file(manifest(&cluster, &first)).unwrap();
    fs::write(
        cluster
            .folder()
            .join(format!("saved/published/{first}.chunks")),
        "damaged",
    )
    .unwrap();
    let output = by(&cluster, TOKEN, "backup prune saved --keep 1", 1);
    let (_, hint) = output.split_once("nothing was removed").unwrap();

    assert_eq!(follow(&cluster, hint), first);

    ok(&cluster, "backup verify saved --all");
    assert_eq!(ok(&cluster, "backup prune saved --keep 1"), second);
    ok(&cluster, "restore saved --fsm kv --as copy");
    assert_eq!(ok(&cluster, "query copy get boat"), "skiff");
}

#[test]
fn a_new_tenant_does_not_displace_the_backup_of_an_earlier_tenant_with_its_name() {
    let cluster = Cluster::start(1);
    ok(&cluster, "feature use operations");
    ok(&cluster, "tenant create shop");
    ok(&cluster, "backup saved --tenant shop");
    ok(&cluster, "tenant remove shop");
    ok(&cluster, "tenant create shop");
    let displaced = ok(&cluster, "backup saved --tenant shop");
    ok(&cluster, "backup saved --tenant shop");
    assert_eq!(ok(&cluster, "backup prune saved --keep 1"), displaced);
}
