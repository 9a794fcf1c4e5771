//! Opens data directories written by earlier releases, with new certificates and on free ports.

use std::fs;
use std::path::Path;
use std::process::Command;

use coracle_client::DigestHex;
use coracle_it::Cluster;
use sha2::{Digest as _, Sha256};

/// Creates a stopped cluster from a `.tar.gz` that contains `n1/data`, `n2/data` and so on.
///
/// Certificates and configuration files are regenerated, because stored ones would expire and name ports that may be in
/// use. The cluster sees this as a change of every node's address.
///
/// # Panics
/// If the archive cannot be unpacked, or lacks a node.
pub fn unpack(archive: &Path, name: &str, nodes: u64) -> Cluster {
    let cluster = Cluster::init_with(nodes, &["--cluster", name]);
    for id in cluster.ids() {
        let data = cluster.data(id);
        let node = data.parent().expect("the data is in the node's folder");
        let status = Command::new("tar")
            .arg("-xzf")
            .arg(archive)
            .arg("-C")
            .arg(node.parent().expect("the node is in the cluster's folder"))
            .args(["--no-same-owner", &format!("n{id}/data")])
            .status()
            .expect("tar runs");
        assert!(status.success(), "tar ended with {status}");
        fs::remove_file(node.join("first-start")).expect("init leaves it");
    }
    cluster
}

/// Like [`unpack`], for the three nodes that `make-folder.sh` of 0.2.0 or later has left.
///
/// Adds what the archive omits: the plugins, and the setting that keeps rollbacks possible.
///
/// # Panics
/// If a file cannot be read or written.
pub fn unpack_release(release: &str) -> Cluster {
    unpack_with_plugins(&crate::kept(release).join("folder.tar.gz"), 3, &[release])
}

/// Like [`unpack_release`], for any archive whose fsms run plugins of these releases.
///
/// # Panics
/// If a file cannot be read or written.
pub fn unpack_with_plugins(archive: &Path, nodes: u64, releases: &[&str]) -> Cluster {
    let cluster = unpack(archive, "kept", nodes);
    for id in cluster.ids() {
        for release in releases {
            let plugins = fs::read_dir(crate::kept(release).join("plugins"));
            for plugin in plugins.expect("the plugins are kept") {
                let bytes = fs::read(plugin.expect("an entry").path()).expect("a plugin");
                let path = format!("plugins/{}.wasm", DigestHex(Sha256::digest(&bytes).into()));
                fs::write(cluster.data(id).join(path), bytes).expect("the plugin is written");
            }
        }
        let config = fs::read_to_string(cluster.config(id)).expect("a configuration");
        let config = config + "[snapshot]\nrollback_ms = 3153600000000\n";
        fs::write(cluster.config(id), config).expect("the configuration is written");
    }
    cluster
}

/// Unpacks an archive of any compression into a directory.
///
/// # Panics
/// If it cannot be unpacked.
pub fn extract(archive: &Path, folder: &Path) {
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xf"]).arg(archive);
    let status = tar.current_dir(folder).status().expect("tar runs");
    assert!(status.success(), "tar ended with {status}");
}

/// Repeats the commands recorded from a release, given as lines of `ARGUMENTS => FIRST LINE OF THE ANSWER`.
///
/// # Panics
/// If the output differs.
pub fn check_answers(cluster: &Cluster, answers: &Path) {
    let answers = fs::read_to_string(answers).expect("the answers are kept");
    for line in answers.lines() {
        let (words, wanted) = line.split_once(" => ").expect("a question and its answer");
        // An fsm does not respond while its plugin compiles.
        let words: Vec<&str> = words.split(' ').chain(["--timeout", "120s"]).collect();
        let output = cluster.coracle(&words);
        let said = [output.stdout, output.stderr].concat();
        let said = String::from_utf8_lossy(&said);
        let said = said.lines().next().unwrap_or_default();
        // An object may have gained members.
        let object = serde_json::from_str::<serde_json::Map<String, serde_json::Value>>;
        if let (Ok(mut now), Ok(then)) = (object(said), object(wanted)) {
            now.retain(|name, _| then.contains_key(name));
            assert_eq!(now, then, "coracle {words:?}");
        } else {
            assert_eq!(said, wanted, "coracle {words:?}");
        }
    }
}
