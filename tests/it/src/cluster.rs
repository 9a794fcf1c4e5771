//! A cluster of real processes on loopback, in a temporary directory.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::Duration;

use coracle_client::{Client, Endpoint, FsmStatus, Status};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::ports::{MAX_PORTS, Ports};
use crate::wait::eventually;

/// The name of the CLI's contexts file in the cluster's temporary directory.
const CONTEXTS: &str = "contexts.toml";

/// The access token of every cluster's admin.
pub const TOKEN: &str = "cra100112233445566778899aabbccddeeff";

/// A test cluster. Dropping the cluster kills its processes.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    runtime: Runtime,
    folder: TempDir,
    ports: Ports,
}

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) config: PathBuf,
    pub(crate) http: String,
    pub(crate) process: Option<Child>,
}

/// Returns the path of the plugin `name`, as built by `cargo xtask plugins`.
///
/// # Panics
/// If the file does not exist.
pub fn plugin(name: &str) -> PathBuf {
    let folder = std::env::var_os("CORACLE_PLUGINS")
        .map_or_else(|| target_folder().join("plugins"), PathBuf::from);
    let path = folder.join(format!("{name}.wasm"));
    assert!(
        path.exists(),
        "{} is missing: run `cargo xtask plugins` first",
        path.display()
    );
    path
}

/// Returns Cargo's target directory, given that tests run from `<target>/<profile>/deps`.
fn target_folder() -> PathBuf {
    profile_folder()
        .parent()
        .expect("a profile's folder is in the target folder")
        .to_path_buf()
}

fn profile_folder() -> PathBuf {
    let test = std::env::current_exe().expect("a test knows its own path");
    let deps = test.parent().expect("a test is in a folder");
    deps.parent()
        .expect("`deps` is in the profile's folder")
        .to_path_buf()
}

/// Returns the path in `CORACLE_BINARY`, or else that of the `coracle` binary built with this test.
///
/// # Panics
/// If the file does not exist.
pub fn binary() -> PathBuf {
    let path = std::env::var_os("CORACLE_BINARY")
        .map_or_else(|| profile_folder().join("coracle"), PathBuf::from);
    assert!(
        path.exists(),
        "{} is missing: run `cargo build -p coracle`",
        path.display()
    );
    path
}

/// Returns the path of the binary that has failpoints and other test hooks.
///
/// # Panics
/// If the file does not exist.
pub fn failpoints_binary() -> PathBuf {
    let path = profile_folder().join("coracle-failpoints");
    assert!(
        path.exists(),
        "{} is missing: run `cargo xtask test --long failpoints`",
        path.display()
    );
    path
}

impl Cluster {
    /// Starts `count` nodes, and waits until each of them answers, and knows a leader and the members.
    pub fn start(count: u64) -> Self {
        let cluster = Self::start_with(count, "");
        // The leader records the members after its election.
        for id in 1..=count {
            eventually(&format!("n{id} to know the members"), || {
                let list = cluster.run(cluster.client_of(&[id]).members());
                let known = list.map_err(|error| error.to_string())?.members.len();
                (known > 0).then_some(()).ok_or("it knows none".to_owned())
            });
        }
        cluster
    }

    /// Starts three nodes that enable features only on first use, like the nodes of an upgraded cluster.
    pub fn start_as_upgraded() -> Self {
        let mut cluster = Self::init(3);
        // A new cluster enables its features when all founders meet, so at most two run until their markers are gone.
        for pair in [[1, 2], [2, 3]] {
            pair.iter().for_each(|id| cluster.start_node(*id));
            cluster.wait_for_leader();
            pair.iter().for_each(|id| cluster.kill(*id));
        }
        for id in cluster.ids() {
            std::fs::remove_file(cluster.data(id).join("new-cluster"))
                .expect("a founder has the marker");
            cluster.start_node(id);
        }
        cluster.wait_for_leader();
        cluster
    }

    /// Starts two of three nodes. The release of n3 stays unknown, so the cluster can enable no feature.
    pub fn start_without_features() -> Self {
        let mut cluster = Self::init(3);
        cluster.start_node(1);
        cluster.start_node(2);
        cluster.wait_for_leader();
        cluster
    }

    /// Like `start`, but with a low fuel limit, so that plugins with infinite loops fail quickly.
    pub fn start_frugal(count: u64) -> Self {
        let fuel = "command_fuel = 50_000_000\nquery_fuel = 500_000_000\nstate_fuel_per_mib = 2_000_000_000";
        Self::start_with(count, &format!("\n[fsm]\n{fuel}\n"))
    }

    /// Like `start`, with lines added to every node's configuration file. It does not wait for the members, which a node
    /// cannot record if these settings leave it no disk space.
    pub fn start_with(count: u64, settings: &str) -> Self {
        let mut cluster = Self::init(count);
        for node in &cluster.nodes {
            append(&node.config, settings);
        }
        for id in 1..=count {
            cluster.start_node(id);
        }
        // A majority can elect a leader before the last node listens.
        for id in 1..=count {
            cluster.wait_for_node(id);
        }
        cluster
    }

    /// Creates certificates and configuration files for `count` nodes, without starting them.
    pub fn init(count: u64) -> Self {
        Self::init_with(count, &[])
    }

    /// Like `init`, with more arguments for `coracle init`.
    pub fn init_with(count: u64, arguments: &[&str]) -> Self {
        Self::init_from(&binary(), count, arguments)
    }

    /// Like `init_with`, with another build of `coracle`.
    pub fn init_from(program: &Path, count: u64, arguments: &[&str]) -> Self {
        let count = count.to_string();
        Self::lay_out(
            program,
            &[&["init", "--nodes", &count], arguments].concat(),
            None,
        )
        .0
    }

    /// Starts a new cluster from a backup and waits until it is healthy. Also returns the output of `coracle restore`.
    /// The harness numbers the nodes from 1, regardless of their actual ids.
    pub fn restore(arguments: &[&str]) -> (Self, serde_json::Value) {
        let (mut cluster, told) = Self::restore_stopped(arguments);
        for id in cluster.ids() {
            cluster.start_node(id);
        }
        cluster.coracle_ok(&["health", "--wait", "2m"]);
        (cluster, told)
    }

    /// Like `restore`, but no node is started.
    pub fn restore_stopped(arguments: &[&str]) -> (Self, serde_json::Value) {
        let line = [&["restore"], arguments].concat();
        Self::lay_out(&binary(), &line, Some("--new-cluster"))
    }

    /// Runs a command that creates a cluster's files. `flag` precedes the directory in the arguments.
    fn lay_out(
        program: &Path,
        arguments: &[&str],
        flag: Option<&str>,
    ) -> (Self, serde_json::Value) {
        let folder = tempfile::tempdir().expect("a temporary folder");
        // Reserve ports for nodes that join later.
        let ports = Ports::take(MAX_PORTS);
        let output = Command::new(program)
            .args(arguments)
            .args(["-o", "json", "--base-port", &ports.base.to_string()])
            .args(flag)
            .arg(folder.path().join("cluster"))
            .env("CORACLE_TOKEN", TOKEN)
            .env("CORACLE_CONTEXTS", folder.path().join(CONTEXTS))
            .output()
            .expect("coracle init runs");
        assert!(
            output.status.success(),
            "coracle {arguments:?}: {}",
            text(&output.stderr)
        );
        let json: serde_json::Value =
            serde_json::from_slice(&output.stdout).expect("coracle init -o json prints json");
        let nodes = json["nodes"]
            .as_array()
            .expect("a list of nodes")
            .iter()
            .map(|node| Node {
                config: PathBuf::from(node["config"].as_str().expect("a path")),
                http: node["http"].as_str().expect("an address").to_owned(),
                process: None,
            })
            .collect();
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let cluster = Self {
            nodes,
            runtime,
            folder,
            ports,
        };
        (cluster, json)
    }

    /// Returns the path of the contexts file that `coracle init` wrote.
    fn contexts(&self) -> PathBuf {
        self.folder.path().join(CONTEXTS)
    }

    /// Returns the temporary directory that contains all files of the cluster.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns a node's data directory.
    pub fn data(&self, id: u64) -> PathBuf {
        self.node(id)
            .config
            .parent()
            .expect("a config is in a folder")
            .join("data")
    }

    /// Returns the directory of compiled plugins, which all nodes share.
    pub fn compiled(&self) -> PathBuf {
        self.data(1).join("../../compiled")
    }

    /// The configuration file of a node.
    pub fn config(&self, id: u64) -> &Path {
        &self.node(id).config
    }

    /// The ids of all nodes.
    pub fn ids(&self) -> Vec<u64> {
        (1..=self.nodes.len() as u64).collect()
    }

    /// Starts a node that is not running.
    pub fn start_node(&mut self, id: u64) {
        self.start_node_with(id, &[]);
    }

    /// Like `start_node`, with these environment variables.
    pub fn start_node_with(&mut self, id: u64, environment: &[(&str, &str)]) {
        self.start_node_from(id, &binary(), environment);
    }

    /// Like `start_node_with`, with another build of `coracle`.
    pub fn start_node_from(&mut self, id: u64, program: &Path, environment: &[(&str, &str)]) {
        let log = self.log_path(id);
        let stderr = File::options()
            .create(true)
            .append(true)
            .open(&log)
            .expect("a log file");
        let mut command = Command::new(program);
        self.start_node_by(id, command.envs(environment.iter().copied()).stderr(stderr));
    }

    /// Starts a node by a command to which `start` and the configuration file are added.
    pub fn start_node_by(&mut self, id: u64, command: &mut Command) {
        let node = self.node_mut(id);
        assert!(node.process.is_none(), "node {id} runs already");
        let process = command
            .arg("start")
            .arg(&node.config)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()
            .expect("coracle start runs");
        node.process = Some(process);
    }

    /// Crashes a node with SIGKILL.
    pub fn kill(&mut self, id: u64) {
        if let Some(mut process) = self.node_mut(id).process.take() {
            process.kill().expect("a child can be killed");
            process.wait().expect("a killed child ends");
        }
    }

    /// Shuts a node down with SIGTERM and returns its exit status.
    pub fn stop(&mut self, id: u64) -> ExitStatus {
        let mut process = self.node_mut(id).process.take().expect("the node runs");
        signal("TERM", process.id());
        process.wait().expect("a child ends")
    }

    /// Suspends a node with SIGSTOP.
    pub fn pause(&self, id: u64) {
        signal(
            "STOP",
            self.node(id).process.as_ref().expect("the node runs").id(),
        );
    }

    /// Sends SIGHUP, which makes a node reload its configuration.
    pub fn hang_up(&self, id: u64) {
        signal("HUP", self.process_id(id).expect("the node runs"));
    }

    /// Resumes a suspended node with SIGCONT.
    pub fn resume(&self, id: u64) {
        signal(
            "CONT",
            self.node(id).process.as_ref().expect("the node runs").id(),
        );
    }

    /// Waits for a node to exit by itself.
    pub fn wait_for_exit(&mut self, id: u64) -> ExitStatus {
        let mut process = self.node_mut(id).process.take().expect("the node runs");
        eventually("the node to end", || match process.try_wait() {
            Ok(Some(status)) => Ok(status),
            Ok(None) => Err("it still runs".to_owned()),
            Err(error) => Err(error.to_string()),
        })
    }

    /// Returns true if the node has a process.
    pub fn is_running(&self, id: u64) -> bool {
        self.node(id).process.is_some()
    }

    /// Returns the ids of the nodes that have a process.
    pub fn running(&self) -> Vec<u64> {
        let mut ids = self.ids();
        ids.retain(|id| self.is_running(*id));
        ids
    }

    /// Returns the process id of a running node.
    pub fn process_id(&self, id: u64) -> Option<u32> {
        self.node(id).process.as_ref().map(Child::id)
    }

    /// Returns a node's stderr output, across all restarts.
    pub fn log(&self, id: u64) -> String {
        std::fs::read_to_string(self.log_path(id)).unwrap_or_default()
    }

    /// The HTTP address of a node.
    pub fn http(&self, id: u64) -> &str {
        &self.node(id).http
    }

    /// A client of all nodes.
    pub fn client(&self) -> Client {
        self.client_of(&self.ids())
    }

    /// A client of some nodes, tried in this order.
    pub fn client_of(&self, ids: &[u64]) -> Client {
        let endpoints = ids
            .iter()
            .map(|id| {
                self.node(*id)
                    .http
                    .parse::<Endpoint>()
                    .expect("init prints addresses")
            })
            .collect();
        Client::builder(endpoints)
            .token(TOKEN)
            .timeout(Duration::from_secs(10))
            .admin_timeout(Duration::from_secs(60))
            .build()
            .expect("a client")
    }

    /// Returns a client for nodes 1 to `last`, including nodes that have not joined yet.
    pub fn client_up_to(&self, last: u64) -> Client {
        let endpoints = (1..=last).map(|id| {
            let (_, http) = self.addresses(id);
            let endpoint = format!("http://{http}").parse::<Endpoint>();
            endpoint.expect("an address is an endpoint")
        });
        Client::builder(endpoints.collect())
            .token(TOKEN)
            .timeout(Duration::from_secs(10))
            .admin_timeout(Duration::from_secs(60))
            .build()
            .expect("a client")
    }

    /// Returns the QUIC and HTTP addresses reserved for node `id`.
    pub fn addresses(&self, id: u64) -> (String, String) {
        let port = self.ports.base + u16::try_from(2 * (id - 1)).expect("few nodes");
        (
            format!("127.0.0.1:{port}"),
            format!("127.0.0.1:{}", port + 1),
        )
    }

    /// Registers a node that a test started itself. The node must have the next id.
    pub(crate) fn add(&mut self, node: Node) {
        self.nodes.push(node);
    }

    /// Runs a future to completion.
    pub fn run<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    /// Returns the runtime, for spawning background work.
    pub fn runtime(&self) -> &Runtime {
        &self.runtime
    }

    /// Runs the command line with this cluster's endpoints.
    pub fn coracle(&self, arguments: &[&str]) -> Output {
        let output = self.command(arguments).output();
        output.expect("coracle runs")
    }

    /// Builds a CLI command with this cluster's endpoints, without running it.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let endpoints: Vec<&str> = self.nodes.iter().map(|node| node.http.as_str()).collect();
        let mut command = Command::new(binary());
        command
            .args(arguments)
            .env("CORACLE_ENDPOINTS", endpoints.join(","))
            .env("CORACLE_TOKEN", TOKEN)
            .env("CORACLE_CONTEXTS", self.contexts())
            .stdin(Stdio::null());
        command
    }

    /// Runs the CLI, asserts that it succeeds, and returns its stdout.
    pub fn coracle_ok(&self, arguments: &[&str]) -> String {
        let output = self.coracle(arguments);
        assert!(
            output.status.success(),
            "coracle {arguments:?} ended with {}: {}",
            output.status,
            text(&output.stderr)
        );
        text(&output.stdout)
    }

    /// Creates an fsm from a plugin of this repository.
    pub fn create_fsm(&self, name: &str, plugin_name: &str, config: &[&str]) {
        let path = plugin(plugin_name);
        let path = path.to_str().expect("a plain path");
        let mut arguments = vec!["fsm", "create", name, path];
        for setting in config {
            arguments.extend(["--config", setting]);
        }
        self.coracle_ok(&arguments);
    }

    /// Requests a node's status.
    pub fn status(&self, id: u64) -> Result<Status, String> {
        self.run(self.client_of(&[id]).status())
            .map_err(|error| error.to_string())
    }

    /// Requests the status of an fsm's replica on a node.
    pub fn fsm_status(&self, id: u64, fsm: &str) -> Result<FsmStatus, String> {
        let status = self.status(id)?;
        status
            .fsms
            .into_iter()
            .find(|status| status.name == fsm)
            .ok_or_else(|| format!("node {id} has no fsm {fsm}"))
    }

    /// Waits until this node answers, and knows a leader of group 0.
    pub fn wait_for_node(&self, id: u64) {
        eventually(&format!("n{id} to know a leader"), || {
            let leader = self.status(id)?.leader;
            leader.ok_or_else(|| "it knows none".to_owned())
        });
    }

    /// Waits until a running node knows the leader of group 0, and returns the leader's id.
    pub fn wait_for_leader(&self) -> u64 {
        let running = self.running();
        eventually("a leader of group 0", || {
            running
                .iter()
                .find_map(|id| {
                    let leader = self.status(*id).ok()?.leader?;
                    self.is_running(leader).then_some(leader)
                })
                .ok_or_else(|| "nobody knows one".to_owned())
        })
    }

    /// Waits until a running node leads an fsm, and returns that node's id.
    pub fn wait_for_fsm_leader(&self, fsm: &str) -> u64 {
        let running = self.running();
        eventually("a leader of the fsm", || {
            running
                .iter()
                .find(|id| {
                    self.fsm_status(**id, fsm)
                        .is_ok_and(|fsm| fsm.leader == Some(**id))
                })
                .copied()
                .ok_or_else(|| "no running node leads it".to_owned())
        })
    }

    /// Waits until all running nodes have applied the same index of an fsm, and asserts that their outcome chains
    /// agree. Returns the index and the chain head.
    pub fn converged_chain(&self, fsm: &str) -> (u64, String) {
        let running = self.running();
        let statuses = eventually("all nodes to apply the same index", || {
            let statuses: Vec<FsmStatus> = running
                .iter()
                .map(|id| self.fsm_status(*id, fsm))
                .collect::<Result<_, _>>()?;
            let indexes: Vec<u64> = statuses.iter().map(|status| status.applied_index).collect();
            if indexes.iter().all(|index| *index == indexes[0]) {
                Ok(statuses)
            } else {
                Err(format!("they have applied {indexes:?}"))
            }
        });
        let first = &statuses[0];
        for (id, status) in running.iter().zip(&statuses) {
            assert_eq!(
                status.chain, first.chain,
                "node {id} differs from node {} at index {}",
                running[0], first.applied_index
            );
        }
        (first.applied_index, first.chain.clone())
    }

    /// The file to which a node logs.
    pub fn log_path(&self, id: u64) -> PathBuf {
        self.folder.path().join(format!("n{id}.log"))
    }

    fn node(&self, id: u64) -> &Node {
        &self.nodes[usize::try_from(id - 1).expect("small")]
    }

    fn node_mut(&mut self, id: u64) -> &mut Node {
        &mut self.nodes[usize::try_from(id - 1).expect("small")]
    }
}

impl Drop for Cluster {
    #[expect(
        clippy::print_stdout,
        reason = "the test's own output explains its failure"
    )]
    fn drop(&mut self) {
        if std::thread::panicking() {
            for id in self.ids() {
                let log = self.log(id);
                let tail: Vec<&str> = log.lines().rev().take(40).collect();
                println!("--- the end of what node {id} logged");
                for line in tail.iter().rev() {
                    println!("{line}");
                }
            }
        }
        for id in self.ids() {
            self.kill(id);
        }
    }
}

fn signal(name: &str, process: u32) {
    // Minimal systems have `kill` only as a shell builtin.
    let status = Command::new("sh")
        .args(["-c", &format!("kill -{name} {process}")])
        .status()
        .expect("kill runs");
    assert!(
        status.success(),
        "kill -{name} {process} ended with {status}"
    );
}

fn append(path: &Path, text: &str) {
    let mut content = std::fs::read_to_string(path).expect("init wrote it");
    content.push_str(text);
    std::fs::write(path, content).expect("it can be changed");
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
