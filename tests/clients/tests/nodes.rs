//! Three nodes that programs reach by HTTPS, with a token, through the selected context.

use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command};

use coracle_it::{Cluster, eventually};

pub(crate) const IDS: [u64; 3] = [1, 2, 3];

/// A process that ends with the test.
pub(crate) struct Process(pub(crate) Child);

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

pub(crate) fn https(cluster: &Cluster, id: u64) -> String {
    cluster.http(id).replace("http:", "https:")
}

pub(crate) fn authority(cluster: &Cluster) -> PathBuf {
    cluster.folder().join("cluster/ca.crt")
}

/// Selects a context that has the nodes by HTTPS only.
pub(crate) fn select_context(cluster: &Cluster) {
    let endpoints = cluster.ids().into_iter().map(|id| https(cluster, id));
    let endpoints = endpoints.collect::<Vec<_>>().join(",");
    let ca = authority(cluster).display().to_string();
    cluster.coracle_ok(&[
        "context",
        "add",
        "all",
        "--endpoint",
        &endpoints,
        "--ca",
        &ca,
    ]);
    // Remove the CLI's member cache, which also lists the endpoints without TLS.
    let _ = fs::remove_dir_all(cluster.folder().join("contexts.members"));
}

/// Configures a command with only this cluster's contexts.
pub(crate) fn in_context<'a>(cluster: &Cluster, command: &'a mut Command) -> &'a mut Command {
    for name in ["ENDPOINTS", "TOKEN", "CA", "CONTEXT"] {
        command.env_remove(format!("CORACLE_{name}"));
    }
    command.env("CORACLE_CONTEXTS", cluster.folder().join("contexts.toml"))
}

/// Starts the nodes that do not run, and waits until all are ready.
pub(crate) fn restart(cluster: &mut Cluster) {
    for id in IDS {
        if !cluster.is_running(id) {
            cluster.start_node(id);
        }
    }
    for id in IDS {
        eventually("a node to be ready", || {
            match cluster.run(cluster.client_of(&[id]).ready()) {
                Ok(probe) if probe.ok => Ok(()),
                other => Err(format!("{other:?}")),
            }
        });
    }
}
