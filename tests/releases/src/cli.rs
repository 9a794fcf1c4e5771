//! Runs command lines against a test cluster. A line is split at spaces, and runs in the cluster's temporary directory.

use std::process::Output;

use coracle_it::{Cluster, eventually};

/// An fsm answers nothing while its plugin compiles, which takes minutes for Python on a busy machine.
const TIMEOUT: &str = "10m";

/// Runs a CLI command, which may fail.
///
/// # Panics
/// If the program cannot be started.
pub fn run(cluster: &Cluster, line: &str) -> Output {
    let words: Vec<&str> = line.split(' ').chain(["--timeout", TIMEOUT]).collect();
    let mut command = cluster.command(&words);
    let output = command.current_dir(cluster.folder()).output();
    output.expect("coracle runs")
}

/// Runs a CLI command and returns its trimmed output.
///
/// # Panics
/// If the command fails.
#[track_caller]
pub fn ok(cluster: &Cluster, line: &str) -> String {
    let output = run(cluster, line);
    assert!(output.status.success(), "coracle {line}: {output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// Repeats a CLI command until its output contains `expected`.
///
/// # Panics
/// If that does not happen within a minute.
pub fn wait_for(cluster: &Cluster, line: &str, expected: &str) {
    eventually(&format!("`coracle {line}` to print {expected}"), || {
        let output = run(cluster, line);
        let is_printed = String::from_utf8_lossy(&output.stdout).contains(expected);
        is_printed.then_some(()).ok_or(format!("{output:?}"))
    });
}

/// Makes an upgraded cluster adopt today's cluster version, as soon as it knows that all nodes run today's release.
///
/// # Panics
/// If that does not happen within a minute.
pub fn adopt_cluster_version(cluster: &Cluster) {
    eventually("the cluster version to be adopted", || {
        let output = run(cluster, "cluster-version adopt");
        let is_adopted = output.status.success();
        is_adopted.then_some(()).ok_or(format!("{output:?}"))
    });
}
