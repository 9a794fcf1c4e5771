//! The cluster that a benchmark measures: a running one, or nodes in this process.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use coracle_client::{Client, ClientError, Code, CreateFsm, DigestHex, Endpoint};

use super::super::local::LocalCluster;
use super::super::{Failure, Global, fsm, progress, start};

/// Arguments that choose the cluster.
#[derive(Debug, Args)]
pub(super) struct ClusterArgs {
    /// The plugin for fsms that do not exist yet; required without --endpoint
    #[arg(value_name = "PLUGIN")]
    plugin: Option<PathBuf>,
    #[arg(
        long = "plugin",
        value_name = "PLUGIN",
        hide = true,
        conflicts_with = "plugin"
    )]
    former_plugin: Option<PathBuf>,
    /// The number of nodes to run in this process if --endpoint is not given
    #[arg(long, value_name = "N", default_value_t = 3)]
    nodes: u64,
    /// The data directory for nodes in this process [default: the system's temporary directory]
    #[arg(long, value_name = "DIR")]
    pub(super) dir: Option<PathBuf>,
}

impl ClusterArgs {
    fn plugin(&self) -> Option<&Path> {
        self.plugin.as_deref().or(self.former_plugin.as_deref())
    }

    /// Returns the endpoints to measure. Without `--endpoint`, also starts and returns a local cluster, and points
    /// `global` at it.
    pub(super) async fn open(
        &self,
        global: &mut Global,
    ) -> Result<(Vec<Endpoint>, Option<LocalCluster>), Failure> {
        if !global.endpoints.is_empty() {
            return Ok((global.endpoints.clone(), None));
        }
        if self.plugin().is_none() {
            let text = "specify a plugin to run on nodes in this process, or --endpoint URL";
            return Err(Failure::usage(text));
        }
        start::log_to_stderr("error")?;
        let starting = LocalCluster::start(self.nodes, self.dir.as_deref());
        let cluster = progress::during("starting nodes", starting).await?;
        let nodes = cluster.endpoints()?;
        *global = global.with_cluster(nodes.clone(), cluster.token());
        Ok((nodes, Some(cluster)))
    }

    /// Creates the fsm if it does not exist.
    pub(super) async fn ensure_fsm(&self, client: &Client, name: &str) -> Result<(), Failure> {
        let missing = |error: &ClientError| error.code() == Some(Code::NotFound);
        match (client.get_fsm(name).await, self.plugin()) {
            (Ok(_), _) => Ok(()),
            (Err(error), Some(plugin)) if missing(&error) => {
                let spec = CreateFsm {
                    // Set once the plugin is uploaded.
                    plugin: DigestHex([0; 32]),
                    config: [].into(),
                    limits: BTreeMap::new(),
                };
                fsm::create(client, name, plugin, spec).await.map(|_| ())
            }
            (Err(error), _) => Err(error.into()),
        }
    }
}
