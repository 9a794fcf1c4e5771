//! Restores a backup into a single-node cluster that runs alongside the original cluster.

use std::process::Child;

use coracle_client::{Client, Endpoint};
use coracle_it::Ports;
use serde_json::Value;

use crate::cluster::TOKEN;
use crate::failure::Failure;
use crate::program;
use crate::run::Run;

/// A restored cluster, whose node is killed when this is dropped.
pub(crate) struct Restored {
    pub(crate) client: Client,
    node: Child,
    _ports: Ports,
}

impl Restored {
    pub(crate) fn start(run: &Run, backup: &str) -> Result<Self, Failure> {
        let ports = Ports::take(2);
        let mut restore = std::process::Command::new(run.cluster.binary());
        restore
            .args(["-o", "json", "restore", backup, "--nodes", "1"])
            .args(["--new-cluster", &format!("{backup}-restored")])
            .args(["--base-port", &ports.base.to_string()])
            .env("CORACLE_TOKEN", TOKEN)
            .env("CORACLE_CONTEXTS", format!("{backup}-contexts.toml"));
        let said = program::output(&mut restore)?;
        let told: Value = said.parse().unwrap_or_default();
        let node = &told["nodes"][0];
        let endpoint = node["http"]
            .as_str()
            .and_then(|address| address.parse::<Endpoint>().ok());
        let Some((endpoint, config)) = endpoint.zip(node["config"].as_str()) else {
            return Err(Failure::harness("find the restored node", said));
        };
        let client = Client::builder(vec![endpoint]).token(TOKEN).build();
        Ok(Self {
            client: client.map_err(|error| Failure::harness("make a client", error))?,
            node: run.cluster.beside(&["start", config])?,
            _ports: ports,
        })
    }
}

impl Drop for Restored {
    fn drop(&mut self) {
        // A process that survives is killed when the PID namespace ends.
        let _ended = self.node.kill().and_then(|()| self.node.wait());
    }
}
