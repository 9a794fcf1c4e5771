//! `coracle start`: run a node.

mod bootstrap;
mod join;

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{ArgGroup, Args};
use coracle_transport::Address;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _, fmt, reload};

use super::{Failure, console, credentials, legacy, trimmed};
use coracle_node::api::Service;
use coracle_node::config::{Config, ConfigError, zone_name};
use coracle_node::init::CONFIGURATION;
use coracle_node::output::{self, Json, LogFormat};
use coracle_node::server::{self, LogControl};
use coracle_node::text;

/// The environment variable that overrides the setting `log.level`.
const LOG_VARIABLE: &str = "CORACLE_LOG";

#[derive(Debug, Args)]
#[command(after_help = "\
Runs until SIGTERM or SIGINT, and then hands its work over to other nodes and stops. Logs go to stderr.
CORACLE_LOG (e.g. debug) overrides the setting log.level. SIGHUP reloads the configuration.

With --join, the node first joins the cluster that issued the ticket, and creates its directory. Later starts
need no ticket. The node is a non-voting learner until it has caught up.

With --peers, nodes that share the secret in CORACLE_SECRET form a cluster automatically. The first node in
the list creates the cluster once all nodes have reported empty directories. A node that has lost its
directory rejoins with a new id. The nodes coordinate over TCP, on the announced port plus two.

Examples:
  coracle start cluster/n1
  coracle start node --peers db1,db2,db3 --announce db2
  coracle start node4 --join crc1... --announce db4.example.org
  coracle start node4")]
#[command(group = ArgGroup::new("new").args(["join", "peers"]))]
pub(super) struct Start {
    /// The node's directory, which contains coracle.toml, or a configuration file
    #[arg(value_name = "NODE", required = true)]
    path: Option<PathBuf>,
    #[arg(long, value_name = "FILE", hide = true, conflicts_with_all = ["path", "new"])]
    config: Option<PathBuf>,
    #[arg(long, value_name = "DIR", hide = true, conflicts_with = "path")]
    data_dir: Option<PathBuf>,
    /// Join a running cluster with this ticket; NODE is a new directory
    #[arg(
        long,
        value_name = "TICKET",
        env = "CORACLE_TICKET",
        hide_env_values = true
    )]
    join: Option<OsString>,
    /// Create or join a cluster of these nodes, separated by commas; use the same list on every node
    #[arg(
        long,
        value_name = "HOST[:PORT]",
        env = "CORACLE_PEERS",
        value_delimiter = ','
    )]
    #[arg(value_parser = trimmed::<String>())]
    #[arg(requires = "announce", conflicts_with_all = ["quic", "http", "announce_http", "name", "zone"])]
    peers: Vec<String>,
    /// With --peers: settings that override coracle.toml, e.g. 'zone = "a"'
    #[arg(
        long,
        value_name = "TOML",
        env = "CORACLE_SETTINGS",
        hide_env_values = true
    )]
    #[arg(requires = "peers", conflicts_with = "join")]
    settings: Option<String>,
    /// Where a new node listens for the other nodes [default: this machine, a free port from 7400]
    #[arg(long, value_name = "HOST:PORT", requires = "join")]
    quic: Option<Address>,
    /// Where a new node listens for clients [default: the port after that of --quic]
    #[arg(long, value_name = "HOST:PORT", requires = "join")]
    http: Option<Address>,
    /// The address at which other nodes reach a new node, such as a DNS name or NAT address [default: its listen
    /// address]
    #[arg(long, value_name = "HOST[:PORT]", env = "CORACLE_ANNOUNCE")]
    #[arg(value_parser = trimmed::<String>(), requires = "new")]
    announce: Option<String>,
    /// The address at which clients reach a new node [default: the host of --announce, the port of --http]
    #[arg(long, value_name = "HOST[:PORT]", requires = "join")]
    announce_http: Option<String>,
    /// Rewrite the log file first, so that no compacted entry remains readable in it
    #[arg(long)]
    rewrite_log: bool,
    /// Append trace events to this file, for checking with `coracle-trace` (docs/internals/testing.md)
    #[arg(long, value_name = "FILE", env = "CORACLE_TRACE_EVENTS", hide = true)]
    trace_events: Option<PathBuf>,
    /// The format of log output
    #[arg(
        long,
        value_name = "FORMAT",
        env = "CORACLE_LOG_FORMAT",
        default_value = "text"
    )]
    log_format: LogFormat,
    /// A name for a new node, in addition to its id
    #[arg(long, value_name = "NAME", requires = "join")]
    name: Option<String>,
    /// The zone of a new node
    #[arg(long, value_name = "NAME", requires = "join", value_parser = zone_name)]
    zone: Option<String>,
    /// The raft.commit_zones setting of a new node, which should match the other nodes
    #[arg(long, value_name = "COUNT", requires = "zone", value_parser = clap::value_parser!(u64).range(..=15))]
    commit_zones: Option<u64>,
}

impl Start {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        output::detach(self.log_format)
            .map_err(|e| Failure::other(format!("cannot set up logging: {e}")))?;
        let path = self.node();
        if let Some(ticket) = &self.join {
            return join::run(self, credentials::ticket(ticket)?, path).await;
        }
        if let Some(announce) = &self.announce {
            return bootstrap::run(self, announce, path).await;
        }
        self.serve(&configuration(path), async |_| {}).await
    }

    /// Runs the node configured in `file`, with `beside` as a concurrent task.
    async fn serve<F>(
        &self,
        file: &Path,
        beside: impl FnOnce(Arc<dyn Service>) -> F,
    ) -> Result<(), Failure>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut config = Config::load(file)?;
        config.trace_events.clone_from(&self.trace_events);
        config.rewrite_log = self.rewrite_log;
        let log = log_to_stderr(&config.log.level)?;
        server::run_with(config, log, beside)
            .await
            .map_err(|e| Failure::other(format!("{e:#}")))
    }

    /// Returns the node's directory or configuration file, from the positional argument or a former flag.
    fn node(&self) -> &Path {
        let Some(config) = &self.config else {
            return legacy::either(&self.path, &self.data_dir);
        };
        if let Some(folder) = &self.data_dir {
            let folder = folder.display();
            console::message(&format!(
                "{folder} is not used: the configuration file sets the data directory"
            ));
        }
        config
    }
}

/// Resolves a node's directory or configuration file to the configuration file.
pub(super) fn configuration(node: &Path) -> PathBuf {
    match node.is_dir() {
        true => node.join(CONFIGURATION),
        false => node.to_owned(),
    }
}

/// Sends logs to stderr, filtered by `CORACLE_LOG` or else by `level`.
pub(super) fn log_to_stderr(level: &str) -> Result<LogControl, Failure> {
    let variable = std::env::var_os(LOG_VARIABLE);
    let ignores_file = variable.is_some();
    let given = variable.unwrap_or_else(|| level.into());
    let directives = text::value(given.as_bytes());
    let directives = directives.map_err(|e| Failure::usage(format!("{LOG_VARIABLE}: {e}")))?;
    let typo = check_levels(directives).err();
    // Fall back to `info` instead of failing, because earlier releases accepted an invalid level.
    let fallback = typo.as_ref().map_or("", |_| "info,");
    let filter = EnvFilter::try_new(output::filter_of(&format!("{fallback}{directives}")))
        .map_err(|e| Failure::usage(format!("invalid log level {directives:?}: {e}")))?;
    let (filter, handle) = reload::Layer::new(filter);
    // tracing-subscriber panics if colours are enabled without its `ansi` feature, or if it cannot print an internal
    // error.
    let lines = fmt::layer().with_ansi(false).log_internal_errors(false);
    let lines = lines.event_format(output::Text::default());
    let lines = match output::detached() {
        None => lines.with_writer(io::stderr).boxed(),
        Some(to) => match to.format {
            LogFormat::Text => lines.with_writer(Arc::clone(to)).boxed(),
            LogFormat::Json => lines.with_writer(Arc::clone(to)).event_format(Json).boxed(),
        },
    };
    let subscriber = tracing_subscriber::registry().with(lines).with(filter);
    subscriber
        .try_init()
        .map_err(|e| Failure::other(format!("cannot set up logging: {e}")))?;
    coracle_store::forward_library_warnings();
    if let Some(typo) = typo {
        tracing::warn!(target: "coracle::cli::start", "falling back to log level info: {typo}");
    }
    let mut control = LogControl::new(move |directives| {
        check_levels(directives)?;
        let new = EnvFilter::try_new(output::filter_of(directives));
        let new = new.map_err(|e| format!("{directives:?}: {e}"))?;
        handle.reload(new).map_err(|e| e.to_string())
    });
    control.ignores_file = ignores_file;
    Ok(control)
}

/// Rejects a filter that looks like a mistyped level. It would be parsed as a module name and silence the node.
fn check_levels(directives: &str) -> Result<(), String> {
    let is_meant = |word: &str| {
        word.parse::<LevelFilter>().is_ok()
            || word.starts_with("coracle")
            || word.contains(['=', ':', '['])
    };
    match directives.split(',').any(is_meant) {
        true => Ok(()),
        false => Err(format!(
            "invalid log level {directives:?}: expected error, warn, info, debug, trace or MODULE=LEVEL"
        )),
    }
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        match error {
            ConfigError::Invalid { .. } => Self::usage(error.to_string()),
            _ => Self::other(error.to_string()),
        }
    }
}
