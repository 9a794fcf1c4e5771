//! Tests that unused uploads are deleted, while files that an fsm may need are kept.

use std::path::{Path, PathBuf};

use coracle_client::{Code, DigestHex};
use coracle_it::{Cluster, eventually, plugin};

const MIB: u64 = 1 << 20;

/// Bytes of plugins that no fsm uses, at most (docs/reference/limits.md).
const MOST_UNUSED: u64 = 128 * MIB;

/// Pads a plugin with a custom section, which changes its digest but not its behaviour.
pub(crate) fn variant(cluster: &Cluster, name: &str, number: u8, padding: usize) -> PathBuf {
    let mut component = std::fs::read(plugin(name)).unwrap();
    // A custom section: 0, its length, the length of its name, the name, anything.
    component.push(0);
    let mut length = padding + 2;
    while length >= 0x80 {
        component.push(length as u8 | 0x80);
        length >>= 7;
    }
    component.extend([length as u8, 1, b'x']);
    component.resize(component.len() + padding, number);
    let path = cluster.folder().join(format!("{name}-{number}.wasm"));
    std::fs::write(&path, component).unwrap();
    path
}

/// The files in a directory of a node's data whose names contain this, and their bytes.
fn files(cluster: &Cluster, node: u64, folder: &str, name: &str) -> (usize, u64) {
    let entries = std::fs::read_dir(match folder {
        "compiled" => cluster.compiled(),
        folder => cluster.data(node).join(folder),
    });
    let entries = entries.unwrap();
    let named = entries.flatten().filter(|entry| {
        let file = entry.file_name();
        file.to_string_lossy().contains(name)
    });
    // A file may be deleted concurrently.
    let sizes = named.filter_map(|entry| Some(entry.metadata().ok()?.len()));
    sizes.fold((0, 0), |(count, bytes), size| (count + 1, bytes + size))
}

fn wait_for_files(cluster: &Cluster, folder: &str, name: &str, wanted: usize) {
    for node in cluster.ids() {
        eventually(
            &format!("{wanted} files {name} of node {node}"),
            || match files(cluster, node, folder, name) {
                (count, _) if count == wanted => Ok(()),
                (count, bytes) => Err(format!("{count} with {bytes} bytes")),
            },
        );
    }
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Requests an upgrade that fails, and returns the plugin's digest.
fn upgrade_in_vain(cluster: &Cluster, number: u8) -> String {
    let path = variant(cluster, "counter", number, 10);
    let digest = cluster.coracle_ok(&["plugin", "add", text(&path)]);
    let output = cluster.coracle(&["upgrade", "kv", text(&path), "--force"]);
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(9), "{said}");
    digest.trim().to_owned()
}

#[test]
fn plugins_that_nobody_uses_go_and_a_replay_still_finds_all_that_it_needs() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    // After a second failed upgrade, only the log references the first plugin.
    let failed = upgrade_in_vain(&cluster, 1);
    upgrade_in_vain(&cluster, 2);
    let leader = cluster.wait_for_fsm_leader("kv");
    let down = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    cluster.kill(down);

    for number in 10..15 {
        let path = variant(&cluster, "kv", number, 30 * MIB as usize);
        cluster.coracle_ok(&["plugin", "add", text(&path)]);
        std::fs::remove_file(path).unwrap();
    }

    let listed = cluster.coracle_ok(&["plugin", "list"]);
    assert!(!listed.contains(&failed), "{listed}");
    let late = cluster.coracle(&["fsm", "create", "late", &failed]);
    let said = String::from_utf8_lossy(&late.stderr);
    assert_eq!(late.status.code(), Some(5), "{said}");
    assert!(said.contains("upload it first"), "{said}");
    cluster.start_node(down);
    for node in cluster.ids() {
        eventually("old plugins to go", || {
            let (count, bytes) = files(&cluster, node, "plugins", "");
            let (compiled, _) = files(&cluster, node, "compiled", ".aot");
            match bytes < MOST_UNUSED + MIB && compiled <= count {
                true => Ok(()),
                false => Err(format!(
                    "node {node}: {count} with {bytes} bytes, {compiled}"
                )),
            }
        });
        assert_eq!(
            files(&cluster, node, "plugins", &failed).0,
            1,
            "node {node}"
        );
    }
    for id in cluster.ids() {
        cluster.kill(id);
    }
    for id in cluster.ids() {
        cluster.start_node(id);
    }
    cluster.wait_for_fsm_leader("kv");
    assert_eq!(cluster.coracle_ok(&["query", "kv", "get", "a"]).trim(), "1");
    cluster.coracle_ok(&["apply", "kv", "put", "a", "2"]);
    cluster.converged_chain("kv");

    // After a snapshot, nothing needs the plugin.
    cluster.coracle_ok(&["snapshot", "kv"]);
    wait_for_files(&cluster, "plugins", &failed, 0);
    wait_for_files(&cluster, "compiled", &failed, 0);
}

#[test]
fn restores_at_once_do_not_harm_each_other_and_keep_each_image_once() {
    let cluster = Cluster::start(3);
    let mut files = Vec::new();
    for fsm in ["one", "two", "three"] {
        cluster.create_fsm(fsm, "kv", &[]);
        cluster.coracle_ok(&["apply", fsm, "put", "name", fsm]);
        let file = cluster.folder().join(fsm);
        cluster.coracle_ok(&["snapshot", "save", fsm, text(&file)]);
        files.push(file);
    }

    // Two of them restore from the same file.
    let restores = [("one", &files[1]), ("two", &files[2]), ("three", &files[1])];
    std::thread::scope(|scope| {
        for (fsm, file) in restores {
            let cluster = &cluster;
            scope.spawn(move || cluster.coracle_ok(&["snapshot", "restore", fsm, text(file)]));
        }
    });

    for (fsm, name) in [("one", "two"), ("two", "three"), ("three", "two")] {
        assert_eq!(
            cluster.coracle_ok(&["query", fsm, "get", "name"]).trim(),
            name
        );
        cluster.converged_chain(fsm);
    }
    wait_for_files(&cluster, "snapshots", ".image", 2);
}

#[test]
fn an_image_longer_than_any_snapshot_is_refused_with_the_figure() {
    let cluster = Cluster::start(1);
    let client = cluster.client();
    let image = DigestHex([1; 32]);
    let part = client.put_upload_part(image, 65 << 30, b"part".to_vec().into());
    let refused = cluster.run(part).unwrap_err();
    assert_eq!(refused.code(), Some(Code::TooLarge), "{refused}");
    assert!(refused.to_string().contains("68719476736"), "{refused}");
}

#[test]
fn nothing_is_uploaded_to_a_disk_that_is_nearly_full() {
    // More than any disk has.
    let cluster = Cluster::start_with(1, "\n[storage]\nlow_water_bytes = 1125899906842624\n");
    let client = cluster.client();
    let component = std::fs::read(plugin("kv")).unwrap();
    let uploaded = cluster.run(client.put_plugin(component.into(), |_| ()));
    let refused = uploaded.unwrap_err();
    assert_eq!(refused.code(), Some(Code::DiskFull), "{refused}");
    assert!(refused.to_string().contains("bytes free"), "{refused}");

    let part = client.put_upload_part(DigestHex([1; 32]), 0, b"part".to_vec().into());
    let refused = cluster.run(part).unwrap_err();
    assert_eq!(refused.code(), Some(Code::DiskFull), "{refused}");
    assert_eq!(files(&cluster, 1, "snapshots", "image-").0, 0);
}
