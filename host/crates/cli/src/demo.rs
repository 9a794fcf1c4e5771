//! `coracle demo`: runs a cluster in this process, with a shell for sending commands and killing nodes.

mod languages;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, IsTerminal as _, Read, Write as _};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Instant;

use clap::Args;
use coracle_client::{Client, Code, CreateFsm, DigestHex};
use serde_json::{Map, Value};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use super::local::LocalCluster;
use super::plugin::examples::{self, EXAMPLES};
use super::shell::{Shell, ShellOutput};
use super::{Failure, Global, console, fsm, plugin, progress, start};
use coracle_node::api::ApiError;
use coracle_node::api::http::ui::demo::{DemoConsole, Order};
use coracle_node::text::{Lines, MAX_LINE_BYTES};

/// The name of the demo's fsm.
const FSM: &str = "kv";

#[derive(Debug, Args)]
#[command(after_help = "\
The demo runs real nodes. Their data is stored in a temporary directory, which is deleted on exit. Type .help
in the shell for a list of commands. With --exec, the demo runs the lines of a file and prints each with its
result. The first line that fails stops the demo and determines the exit code. Blank lines and lines that
start with # are skipped.

Examples:
  coracle demo
  coracle demo kv.wasm --exec script.txt
  coracle demo --languages")]
pub(super) struct Demo {
    /// The plugin for the demo's fsm, kv [default: the built-in key-value store]
    plugin: Option<PathBuf>,
    #[arg(long = "plugin", value_name = "PLUGIN", hide = true, conflicts_with_all = ["plugin", "languages"])]
    former_plugin: Option<PathBuf>,
    /// Build the same key-value store in every installed language, and upgrade the fsm from each to the next
    #[arg(long, conflicts_with = "plugin")]
    languages: bool,
    /// Run the lines of a file, or of stdin (-), instead of a shell
    #[arg(long, value_name = "FILE|-")]
    exec: Option<PathBuf>,
    /// Number of nodes
    #[arg(long, value_name = "N", default_value_t = 3)]
    nodes: u64,
}

impl Demo {
    fn plugin(&self) -> Option<&Path> {
        self.plugin.as_deref().or(self.former_plugin.as_deref())
    }

    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        start::log_to_stderr("error")?;
        // Report an unreadable plugin before starting any node.
        self.plugin().map(plugin::read).transpose()?;
        let lines = lines(self.exec.as_deref())?;
        let started = Instant::now();
        let mut terminate = signal(SignalKind::terminate()).map_err(signal_error)?;
        let mut interrupt = signal(SignalKind::interrupt()).map_err(signal_error)?;
        let cluster = LocalCluster::start(self.nodes, None).await?;
        // Signals are handled here so that the nodes always stop and their directory is always deleted.
        let result = tokio::select! {
            result = self.run_on_cluster(&cluster, started, lines, global) => result,
            _ = interrupt.recv() => self.interrupted(),
            _ = terminate.recv() => self.interrupted(),
        };
        cluster.shutdown().await;
        result
    }

    /// Returns the result after a signal: success for an interactive shell, and failure for an unfinished script.
    fn interrupted(&self) -> Result<(), Failure> {
        match self.exec {
            Some(_) => Err(Failure::other("interrupted")),
            None => Ok(()),
        }
    }

    async fn run_on_cluster(
        &self,
        cluster: &LocalCluster,
        started: Instant,
        lines: mpsc::Receiver<io::Result<String>>,
        global: &Global,
    ) -> Result<(), Failure> {
        let nodes = cluster.endpoints()?;
        let global = &global.with_cluster(nodes.clone(), cluster.token());
        let client = global.client_of(nodes)?;
        let leader = cluster.wait_for("a leader", |views| {
            views
                .iter()
                .find_map(|view| view.status.as_ref().ok()?.leader)
        });
        let leader = progress::during("electing a leader", leader).await?;
        print_banner(cluster, leader, started);
        examples::write(cluster.folder())?;
        match self.plugin() {
            Some(plugin) => {
                create_fsm(&client, plugin).await?;
                console::message(&format!("fsm {FSM} runs {}", plugin.display()));
            }
            None if self.languages => {
                languages::upgrade_through_languages(cluster, &client, global.json()).await?
            }
            None => {
                let [(first, _), (next, _)] = EXAMPLES;
                create_fsm(&client, &cluster.folder().join(first)).await?;
                console::message(&format!(
                    "fsm {FSM} runs a key-value store; `.upgrade {FSM} {next}` installs its next version"
                ));
            }
        }
        let served = DemoConsole::start(cluster.demo_nodes(), cluster.token()).await;
        let (demo, orders) =
            served.map_err(|e| Failure::other(format!("cannot serve the console: {e}")))?;
        let mut shell = Shell::new(cluster, client, FSM);
        shell.demo = Some(&demo);
        shell.show_link().await;
        let typed = async {
            match &self.exec {
                Some(_) => run_script(&mut shell, lines, global.json()).await,
                None => run_interactive(&mut shell, lines, global.json()).await,
            }
        };
        tokio::select! {
            result = typed => result,
            () = handle_node_requests(cluster, orders) => Ok(()),
        }
    }
}

/// Kills and restarts nodes at the request of the web console.
async fn handle_node_requests(cluster: &LocalCluster, mut orders: mpsc::Receiver<Order>) {
    while let Some(order) = orders.recv().await {
        let result = match order.is_kill {
            true => cluster.kill_node(order.node).await,
            false => cluster.start_node(order.node).await,
        };
        let result = result.map_err(|failure| ApiError::new(Code::Conflict, failure.message()));
        let _ignored = order.done.send(result);
    }
}

async fn create_fsm(client: &Client, plugin: &Path) -> Result<(), Failure> {
    let spec = CreateFsm {
        plugin: DigestHex([0; 32]),
        config: [].into(),
        limits: BTreeMap::new(),
    };
    fsm::create(client, FSM, plugin, spec).await.map(drop)
}

/// Reads the lines of a file or of stdin on a separate thread, because reading stdin blocks.
pub(super) fn lines(script: Option<&Path>) -> Result<mpsc::Receiver<io::Result<String>>, Failure> {
    let source: Box<dyn Read + Send> = match script {
        None => Box::new(io::stdin()),
        Some(path) if path == Path::new("-") => Box::new(io::stdin()),
        Some(path) => {
            let file = File::open(path);
            let failed = |e| Failure::other(format!("cannot read {}: {e}", path.display()));
            Box::new(file.map_err(failed)?)
        }
    };
    let (sender, receiver) = mpsc::channel(1);
    thread::spawn(move || {
        if let Err(error) = forward_lines(source, &sender) {
            let _ignored = sender.blocking_send(Err(error));
        }
    });
    Ok(receiver)
}

/// Forwards lines until the input ends, an error affects more than one line, or the receiver is dropped.
fn forward_lines(mut source: impl Read, to: &mpsc::Sender<io::Result<String>>) -> io::Result<()> {
    let mut lines = Lines::new(MAX_LINE_BYTES);
    while !lines.has_ended() {
        lines.read(&mut source)?;
        while let Some(line) = lines.take()? {
            let text = line.text().map(str::to_owned).map_err(io::Error::from);
            if to.blocking_send(text).is_err() {
                return Ok(());
            }
        }
    }
    Ok(())
}

fn print_banner(cluster: &LocalCluster, leader: u64, started: Instant) {
    let head = ["NODE", "QUIC", "HTTP"].map(str::to_owned).to_vec();
    let rows = cluster.files().map(|node| {
        let mark = if node.id == leader { " (leader)" } else { "" };
        vec![
            format!("n{}{mark}", node.id),
            node.quic.to_string(),
            node.http.clone(),
        ]
    });
    let table = console::table(&std::iter::once(head).chain(rows).collect::<Vec<_>>());
    console::message(&format!(
        "Coracle {}: {} nodes in this process, data in {} (deleted at the end)\n{table}\n\
         n{leader} leads, {:.1} s after the start\n\
         other programs send the header `Authorization: Bearer {}`",
        env!("CARGO_PKG_VERSION"),
        cluster.files().count(),
        cluster.folder().display(),
        started.elapsed().as_secs_f64(),
        cluster.token(),
    ));
}

/// Runs lines until one fails.
async fn run_script(
    shell: &mut Shell<'_>,
    mut lines: mpsc::Receiver<io::Result<String>>,
    json: bool,
) -> Result<(), Failure> {
    let mut number = 0;
    while let Some(line) = lines.recv().await {
        number += 1;
        let line = line.map_err(|e| Failure::other(format!("cannot read line {number}: {e}")))?;
        if line.trim().is_empty() || line.trim_start().starts_with('#') {
            continue;
        }
        if !json {
            console::data(&format!("> {line}"))?;
        }
        match shell.run(&line).await {
            Ok(ShellOutput::Result(text, members)) => show(&line, &text, members, json)?,
            Ok(ShellOutput::Quit) => return Ok(()),
            Err(failure) => return Err(failure.at(&format!("line {number}"))),
        }
    }
    Ok(())
}

/// Runs the interactive shell. A failure is printed and does not end the session.
async fn run_interactive(
    shell: &mut Shell<'_>,
    mut lines: mpsc::Receiver<io::Result<String>>,
    json: bool,
) -> Result<(), Failure> {
    console::message("type `apply put boat coracle`, `query get boat`, `.kill n1`, or `.help`");
    loop {
        prompt(FSM);
        let Some(line) = lines.recv().await else {
            return Ok(());
        };
        let line = line.map_err(|e| Failure::other(format!("cannot read stdin: {e}")))?;
        if line.trim().is_empty() || line.trim_start().starts_with('#') {
            continue;
        }
        match shell.run(&line).await {
            Ok(ShellOutput::Result(text, members)) => show(&line, &text, members, json)?,
            Ok(ShellOutput::Quit) => return Ok(()),
            Err(failure) => failure.print(json),
        }
    }
}

/// Prints the prompt if stdin is a terminal.
pub(super) fn prompt(fsm: &str) {
    if io::stdin().is_terminal() {
        // The shell also works without a prompt, so write errors are ignored.
        let _ = write!(io::stderr(), "{fsm}> ").and_then(|()| io::stderr().flush());
    }
}

/// Prints the result of a shell line as text, or as a JSON document that includes the line.
pub(super) fn show(
    line: &str,
    text: &str,
    mut members: Map<String, Value>,
    json: bool,
) -> Result<(), Failure> {
    if !json {
        return console::data(text);
    }
    members.insert("line".into(), line.trim().into());
    console::json(&members)
}

fn signal_error(error: io::Error) -> Failure {
    Failure::other(format!("cannot install a signal handler: {error}"))
}
