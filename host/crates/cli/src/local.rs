//! A cluster in this process, over real loopback QUIC and real files in a temporary directory.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use coracle_client::{Client, Endpoint};
use tempfile::TempDir;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::ports::Ports;
use super::status::NodeView;
use super::{Failure, ui};
use coracle_node::api::http::ui::demo::DemoNode;
use coracle_node::config::Config;
use coracle_node::init;
use coracle_node::server::{self, Handle};

/// The interval between status polls.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The timeout for one status request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum time to wait for a condition.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster whose nodes run in this process; some may be down.
#[derive(Debug)]
pub(super) struct LocalCluster {
    token: String,
    nodes: Vec<LocalNode>,
    folder: TempDir,
    for_author: bool,
    _ports: Ports,
}

#[derive(Debug)]
struct LocalNode {
    files: init::Node,
    /// The running node, if any. Locked during a start or stop, which the shell and the web console can both request.
    handle: Mutex<Option<Handle>>,
    running: Arc<AtomicBool>,
}

impl LocalCluster {
    /// Starts `count` nodes in a new directory below `parent`, or the system's temporary directory.
    pub(super) async fn start(count: u64, parent: Option<&Path>) -> Result<Self, Failure> {
        Self::start_for(Ports::reserve(count, None)?, parent, false).await
    }

    /// Starts a cluster that is configured for frequent plugin rebuilds.
    pub(super) async fn start_for_author(ports: Ports) -> Result<Self, Failure> {
        Self::start_for(ports, None, true).await
    }

    async fn start_for(
        ports: Ports,
        parent: Option<&Path>,
        for_author: bool,
    ) -> Result<Self, Failure> {
        let mut builder = tempfile::Builder::new();
        builder.prefix("coracle-");
        let folder = match parent {
            Some(parent) => builder.tempdir_in(parent),
            None => builder.tempdir(),
        };
        let folder = folder
            .map_err(|e| Failure::other(format!("cannot create a temporary directory: {e}")))?;
        let laid_out = init::init(&folder.path().join("cluster"), None, ports.addresses(), "")?;
        let nodes = laid_out
            .nodes
            .into_iter()
            .map(|files| LocalNode {
                files,
                handle: Mutex::default(),
                running: Arc::default(),
            })
            .collect();
        let cluster = Self {
            token: laid_out.token,
            nodes,
            folder,
            for_author,
            _ports: ports,
        };
        for id in cluster.ids() {
            cluster.start_node(id).await?;
        }
        Ok(cluster)
    }

    /// Returns the cluster's temporary directory.
    pub(super) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the admin's access token.
    pub(super) fn token(&self) -> &str {
        &self.token
    }

    /// Returns the addresses and file paths of each node.
    pub(super) fn files(&self) -> impl Iterator<Item = &init::Node> {
        self.nodes.iter().map(|node| &node.files)
    }

    fn ids(&self) -> Vec<u64> {
        self.files().map(|files| files.id).collect()
    }

    fn node(&self, id: u64) -> Result<&LocalNode, Failure> {
        let count = self.nodes.len();
        let node = self.nodes.iter().find(|node| node.files.id == id);
        node.ok_or_else(|| Failure::usage(format!("there is no node n{id}, only n1 to n{count}")))
    }

    /// Starts a node that is down.
    pub(super) async fn start_node(&self, id: u64) -> Result<(), Failure> {
        let node = self.node(id)?;
        let mut handle = node.handle.lock().await;
        if handle.is_some() {
            return Err(Failure::usage(format!("n{id} is already running")));
        }
        let mut config = Config::load(&node.files.config)?;
        config.for_author = self.for_author;
        let started = server::start(config).await;
        *handle = Some(started.map_err(|e| Failure::other(format!("n{id}: {e:#}")))?);
        node.running.store(true, Ordering::SeqCst);
        Ok(())
    }

    /// Stops a node abruptly, simulating a crash.
    pub(super) async fn kill_node(&self, id: u64) -> Result<(), Failure> {
        let node = self.node(id)?;
        let mut locked = node.handle.lock().await;
        let Some(handle) = locked.take() else {
            return Err(Failure::usage(format!("n{id} is not running")));
        };
        node.running.store(false, Ordering::SeqCst);
        handle.kill().await;
        Ok(())
    }

    /// Returns the number of running nodes.
    pub(super) fn running(&self) -> usize {
        self.nodes
            .iter()
            .filter(|node| node.running.load(Ordering::SeqCst))
            .count()
    }

    /// Returns whether a majority of the nodes is running.
    pub(super) fn has_majority(&self) -> bool {
        self.running() > self.nodes.len() / 2
    }

    /// Returns the endpoints of all nodes, including stopped nodes.
    pub(super) fn endpoints(&self) -> Result<Vec<Endpoint>, Failure> {
        let parsed = self.files().map(|files| files.http.parse());
        let parsed: Result<_, coracle_client::InvalidEndpoint> = parsed.collect();
        parsed.map_err(|e| Failure::other(e.to_string()))
    }

    /// Returns the nodes for the demo's web console to monitor.
    pub(super) fn demo_nodes(&self) -> Vec<DemoNode> {
        let nodes = self.nodes.iter().map(|local| DemoNode {
            node: local.files.id,
            http: local.files.http.clone(),
            running: Arc::clone(&local.running),
        });
        nodes.collect()
    }

    /// Creates a login link for the web console of a running node.
    pub(super) async fn link(&self) -> Result<String, Failure> {
        Ok(
            ui::link(self.endpoints()?, |endpoint| self.client_of(endpoint), None)
                .await?
                .0,
        )
    }

    fn client_of(&self, endpoint: Endpoint) -> Result<Client, Failure> {
        let builder = Client::builder(vec![endpoint]).token(&self.token);
        Ok(builder.timeout(STATUS_TIMEOUT).retries(false).build()?)
    }

    /// Fetches the status of every node.
    pub(super) async fn views(&self) -> Result<Vec<NodeView>, Failure> {
        let mut views = Vec::new();
        for endpoint in self.endpoints()? {
            let client = self.client_of(endpoint.clone())?;
            views.push(NodeView::fetch(&endpoint, &client).await);
        }
        Ok(views)
    }

    /// Polls the nodes' status until `found` returns a value. `what` describes the condition in the timeout error.
    pub(super) async fn wait_for<T>(
        &self,
        what: &str,
        mut found: impl FnMut(&[NodeView]) -> Option<T>,
    ) -> Result<T, Failure> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            if let Some(found) = found(&self.views().await?) {
                return Ok(found);
            }
            if Instant::now() > deadline {
                return Err(Failure::other(format!(
                    "timed out after {WAIT_TIMEOUT:?} waiting for {what}"
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Shuts down all nodes gracefully and deletes the cluster's directory.
    pub(super) async fn shutdown(mut self) {
        let mut tasks = JoinSet::new();
        for handle in self
            .nodes
            .iter_mut()
            .filter_map(|node| node.handle.get_mut().take())
        {
            tasks.spawn(handle.shutdown());
        }
        tasks.join_all().await;
    }
}
