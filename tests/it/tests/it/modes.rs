//! Tests that data directories and saved files are accessible only to their owner.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use coracle_it::{Cluster, binary};

/// Creates a wrapper that runs `coracle` with a fully permissive umask.
fn without_umask(cluster: &Cluster) -> PathBuf {
    let path = cluster.folder().join("without-umask");
    let script = format!("#!/bin/sh\numask 0\nexec '{}' \"$@\"\n", binary().display());
    // Written by another process: a file that this one has open cannot be run while other tests fork.
    let write = ["-c", r#"printf %s "$1" > "$0" && chmod 700 "$0""#];
    let written = Command::new("sh")
        .args(write)
        .arg(&path)
        .arg(script)
        .status();
    assert!(written.unwrap().success());
    path
}

/// Lists the paths under `path`, inclusive, on which other users have any permission.
fn open_to_others(path: &Path) -> Vec<PathBuf> {
    let is_open = fs::metadata(path).unwrap().permissions().mode() & 0o077 != 0;
    let below = fs::read_dir(path).into_iter().flatten();
    let below = below.flat_map(|entry| open_to_others(&entry.unwrap().path()));
    below.chain(is_open.then(|| path.to_owned())).collect()
}

#[test]
fn nothing_that_holds_data_is_open_to_others_whatever_the_umask() {
    let mut cluster = Cluster::init(1);
    let program = without_umask(&cluster);
    cluster.start_node_from(1, &program, &[]);
    cluster.wait_for_leader();
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);

    let saved = [
        (["snapshot", "save", "kv"], "file"),
        (["log", "kv", "--save"], "history"),
    ];
    for (arguments, name) in saved {
        let path = cluster.folder().join(name);
        let usual = cluster.command(&[]);
        let variables = usual.get_envs().map(|(name, value)| (name, value.unwrap()));
        let output = Command::new(&program)
            .envs(variables)
            .args(arguments)
            .arg(&path)
            .output();
        assert!(output.unwrap().status.success(), "{arguments:?}");
        assert_eq!(open_to_others(&path), [] as [PathBuf; 0]);
    }
    cluster.stop(1);
    assert_eq!(open_to_others(&cluster.data(1)), [] as [PathBuf; 0]);
}

#[test]
fn a_data_folder_that_was_open_to_others_is_closed_at_the_start() {
    let mut cluster = Cluster::init(1);
    fs::create_dir_all(cluster.data(1)).unwrap();
    fs::set_permissions(cluster.data(1), Permissions::from_mode(0o755)).unwrap();

    cluster.start_node(1);
    cluster.wait_for_leader();

    let mode = fs::metadata(cluster.data(1)).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
}
