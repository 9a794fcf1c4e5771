//! The `coracle` command line. Results go to stdout, everything else goes to stderr, and the exit code classifies
//! failures. `docs/internals/design.md` explains which arguments are positional.

mod apply;
mod audit;
mod authority;
mod availability;
mod backup;
mod bench;
mod build;
mod call;
mod calls;
mod client;
mod cluster_version;
mod conditional;
mod config;
mod console;
mod context;
mod convergence;
mod credentials;
mod demo;
mod dev;
mod discards;
mod discovery;
mod display;
mod events;
mod exact;
mod failed;
mod failure;
mod feature;
mod fsm;
mod guess;
mod health;
mod help;
mod history;
mod init;
mod leader;
mod legacy;
mod links;
mod local;
mod log;
mod manuals;
mod members;
#[cfg(test)]
mod mentions;
mod methods;
mod panic_hook;
mod placement;
mod plan;
mod plugin;
mod ports;
mod progress;
mod query;
mod recover;
mod replay;
mod restore;
mod rollback;
mod sdk;
mod shell;
mod slow;
mod snapshot;
mod start;
mod status;
mod table;
mod tenant;
mod test;
mod ticket;
mod time;
mod timers;
mod times;
mod token;
mod ui;
mod upgrade_status;
mod upload;
mod verification;
mod watch;

use std::error::Error;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{Args, FromArgMatches as _, Parser, Subcommand, ValueEnum};
use coracle_client::{Client, ClientBuilder, Endpoint, parse_duration};

use coracle_node::{build::Build, text};
use credentials::{TOKEN_VARIABLE, token_variable};
use failure::{Exit, Failure};

/// The maximum `--timeout`, which matches the longest time that nodes allow for a request.
const MAX_TIMEOUT: Duration = Duration::from_secs(600);

/// The HTTP address of the first node that `coracle init` creates.
const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:7401";

/// Replicated state machines as WebAssembly plugins.
#[derive(Debug, Parser)]
#[command(name = "coracle", version = Build::current().release, propagate_version = true, after_help = EXAMPLES)]
struct Cli {
    #[command(flatten)]
    global: Global,
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "\
A node is one process of a cluster. An fsm (replicated state machine) is a running plugin with its data,
replicated across several nodes.

Examples:
  coracle demo                      three nodes in this process, and a shell
  coracle init cluster              create certificates and configuration for each node
  coracle start cluster/n1
  coracle plugin examples           writes kv.wasm, a key-value store
  coracle fsm create kv kv.wasm
  coracle apply kv put boat coracle
  coracle query kv get boat

Exit codes:
  0 ok              4 forbidden      7 unavailable, not applied
  1 other failure   5 not found      8 timed out, outcome unknown
  2 usage           6 conflict       9 refused by the fsm, or failed in it
  3 no endpoint can be reached";

/// The options that all commands accept.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Options of all commands")]
struct Global {
    /// The output format: text, or one JSON document per line
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value_t = Format::Text, global = true)]
    output: Format,
    /// The HTTP addresses of one or more nodes, separated by commas [default: from the context, or
    /// http://127.0.0.1:7401]
    #[arg(
        long = "endpoint",
        value_name = "URL",
        env = "CORACLE_ENDPOINTS",
        value_delimiter = ',',
        value_parser = trimmed::<Endpoint>(),
        global = true
    )]
    endpoints: Vec<Endpoint>,
    /// The saved cluster to use; see `coracle context --help` [default: the selected context]
    #[arg(long, value_name = "NAME", env = "CORACLE_CONTEXT", value_parser = trimmed::<String>(), global = true)]
    context: Option<String>,
    /// The cluster's CA certificate (ca.crt), for verifying https:// endpoints [default: from the context]
    #[arg(long, value_name = "FILE", env = "CORACLE_CA", global = true)]
    #[arg(value_parser = OsStringValueParser::new().map(text::path))]
    ca: Option<PathBuf>,
    /// Whether the context is from the command line and the endpoints are from the environment, which must not win.
    #[arg(skip)]
    must_match_context: bool,
    /// An access token that overrides all other sources. There is no flag, because other users can see arguments.
    #[arg(skip)]
    token: Option<String>,
    /// Whether the command has created a cluster client, in which case the member cache is refreshed afterwards.
    #[arg(skip)]
    used_cluster: Arc<AtomicBool>,
    /// Set once the member cache has been refreshed because of an unknown endpoint.
    #[arg(skip)]
    members_refreshed: Arc<OnceLock<()>>,
    /// The timeout for a request, including retries, e.g. 500ms, 5s, 2m [default: 10s; 5m for plugins and snapshots]
    #[arg(long, value_name = "DURATION", value_parser = parse_timeout, global = true)]
    timeout: Option<Duration>,
}

/// Returns a parser that trims a value, which may have come from a file through an environment variable. Not for
/// secrets, because errors show the value.
fn trimmed<T>() -> impl TypedValueParser<Value = T>
where
    T: FromStr<Err: Error + Send + Sync + 'static> + Clone + Send + Sync + 'static,
{
    OsStringValueParser::new().try_map(|given: OsString| {
        Ok::<T, Box<dyn Error + Send + Sync>>(text::value(given.as_bytes())?.parse()?)
    })
}

/// Parses `--timeout`. Zero is rejected, because it would be unclear whether a request was sent.
fn parse_timeout(text: &str) -> Result<Duration, String> {
    let limit = parse_duration(text).map_err(|e| e.to_string())?;
    if limit.is_zero() || limit > MAX_TIMEOUT {
        return Err(format!(
            "must be greater than 0 and at most {MAX_TIMEOUT:?}"
        ));
    }
    Ok(limit)
}

/// The output format. Doc comments on the variants would make clap use its long layout for every help page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    Text,
    Json,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run three nodes in this process, with a shell for sending commands and killing nodes
    Demo(demo::Demo),
    /// Create a plugin project in any of eight languages
    New(build::New),
    /// Run a plugin locally, and rebuild and reload it whenever you save a file
    Dev(dev::Dev),
    /// Build the plugin in this directory
    Build(build::Build),
    /// Test a plugin's behaviour, determinism and snapshots without a cluster
    Test(test::Test),
    /// Update the copy of the SDK in a project
    #[command(subcommand)]
    Sdk(sdk::Sdk),
    /// Check which language toolchains are installed, and show how to install the others
    Doctor(build::Doctor),
    /// Create a new cluster: a directory with a certificate and configuration for each node
    Init(init::Init),
    /// Run a node, or join a new node to a cluster
    Start(start::Start),
    /// Apply a command, which may change the data of an fsm
    Apply(apply::Apply),
    /// Read from an fsm without changing it
    Query(query::Query),
    /// Call a method of an fsm
    Call(call::Call),
    /// Follow the events of an fsm
    Watch(watch::Watch),
    /// Generate a typed Python, TypeScript or Go client for an fsm
    Client(client::Client),
    /// Upload, list and sign plugins, or write the examples
    #[command(subcommand)]
    Plugin(plugin::Plugin),
    /// Create, list, place and remove fsms; show their history, and roll an upgrade back
    #[command(subcommand)]
    Fsm(fsm::Fsm),
    /// Replace the plugin of a running fsm
    Upgrade(fsm::Upgrade),
    /// Back up the cluster, a tenant or an fsm, to a directory or to S3
    Backup(backup::Backup),
    /// Restore a backup into a running cluster, or as a new cluster
    Restore(restore::Restore),
    /// Save the data of an fsm to a file, and restore it
    Snapshot(snapshot::Snapshot),
    /// Show the entries of an fsm's log
    Log(log::Log),
    /// Read or export the rows of an fsm's tables
    #[command(subcommand)]
    Table(table::Table),
    /// List the pending timers of an fsm
    Timers(timers::Timers),
    /// List, retry or drop the timers and messages that have not succeeded
    #[command(subcommand)]
    Failed(failed::Failed),
    /// Replay an fsm's log with another build of its plugin, and compare the outcomes
    Replay(replay::Replay),
    /// Recover a cluster that has permanently lost the majority of its nodes
    Recover(recover::Recover),
    /// Show leaders and transfer leadership
    #[command(subcommand)]
    Leader(leader::Leader),
    /// List nodes, check a node's readiness, or drain a node
    #[command(subcommand)]
    Node(leader::Node),
    /// Wait until a node has applied everything that was acknowledged
    Barrier(leader::Barrier),
    /// Follow the events of nodes: new leaders, members, snapshots
    Events(events::Events),
    /// Show and change settings while nodes run
    #[command(subcommand)]
    Config(config::Config),
    /// Show the state of nodes and fsms
    Status(status::Status),
    /// Check the cluster's health and failure tolerance, and suggest fixes
    Health(health::Health),
    /// Show slow commands with a breakdown of their latency
    Slow(slow::Slow),
    /// Print a login link for the web console
    Ui(ui::Ui),
    /// Add, promote, demote, replace and remove nodes
    #[command(subcommand)]
    Members(members::Members),
    /// Configure replica counts, and show replicas that are moving
    #[command(subcommand)]
    Placement(placement::Placement),
    /// Manage the saved addresses and credentials of clusters
    #[command(subcommand)]
    Context(context::Contexts),
    /// Create, list and revoke access tokens for clients
    #[command(subcommand)]
    Token(token::Token),
    /// Create, list and revoke the tickets that let new nodes join
    #[command(subcommand)]
    Ticket(ticket::Ticket),
    /// Manage tenants, which own fsms, and their quotas
    #[command(subcommand)]
    Tenant(tenant::Tenant),
    /// Show the audit trail of administrative changes
    Audit(audit::Audit),
    /// Show or replace the certificate authority, and renew node certificates
    #[command(subcommand)]
    Authority(authority::Authority),
    /// Show, adopt or delay the cluster version after an upgrade
    ClusterVersion(cluster_version::ClusterVersion),
    /// Enable a feature in an upgraded cluster
    #[command(subcommand)]
    Feature(feature::Feature),
    /// Accept a clock jump, or rewind fsm time that is ahead of the clocks
    #[command(subcommand)]
    Time(time::Time),
    /// Measure commands and queries per second
    #[command(subcommand)]
    Bench(bench::Bench),
    /// Print a shell completion script
    Completions(manuals::Completions),
    /// Write the man pages into a directory
    Man(manuals::Man),
}

impl Global {
    /// Returns the endpoints from `--endpoint`, or else from the context, or else the default endpoint.
    fn endpoints(&self) -> Result<Vec<Endpoint>, Failure> {
        if !self.endpoints.is_empty() {
            return Ok(self.endpoints.clone());
        }
        if let Some(context) = context::find(self.context.as_deref())? {
            return context.endpoints();
        }
        let default = DEFAULT_ENDPOINT.parse();
        Ok(vec![
            default.expect("invariant: the default endpoint is valid"),
        ])
    }

    /// Returns the CA certificate from `--ca`, or else from the context.
    fn authority(&self) -> Result<Option<String>, Failure> {
        let Some(file) = &self.ca else {
            let context = context::find(self.context.as_deref())?;
            return Ok(context.and_then(|context| context.authority));
        };
        let failed = |e| Failure::usage(format!("cannot read {}: {e}", file.display()));
        text::read(file).map(Some).map_err(failed)
    }

    /// Returns a copy of these options with another cluster's endpoints and token.
    fn with_cluster(&self, endpoints: Vec<Endpoint>, token: &str) -> Self {
        Self {
            endpoints,
            token: Some(token.to_owned()),
            ..self.clone()
        }
    }

    /// Returns a client for requests that any member can handle.
    fn client(&self) -> Result<Client, Failure> {
        self.used_cluster.store(true, Ordering::Relaxed);
        self.client_of(self.known_endpoints()?)
    }

    /// Returns a client that discovers other members, for work that may outlive the initial endpoints.
    async fn discovering_client(&self) -> Result<Client, Failure> {
        self.used_cluster.store(true, Ordering::Relaxed);
        Ok(self.builder(self.known_endpoints()?)?.connect().await?)
    }

    /// Returns a client for node-specific requests, which never falls back to discovered members.
    fn node_client(&self) -> Result<Client, Failure> {
        self.client_of(self.endpoints()?)
    }

    fn client_of(&self, endpoints: Vec<Endpoint>) -> Result<Client, Failure> {
        Ok(self.builder(endpoints)?.build()?)
    }

    fn builder(&self, endpoints: Vec<Endpoint>) -> Result<ClientBuilder, Failure> {
        let mut builder = Client::builder(endpoints);
        if let Some(timeout) = self.timeout {
            builder = builder.timeout(timeout).admin_timeout(timeout);
        }
        if let Some(authority) = self.authority()? {
            builder = builder.authority(authority);
        }
        Ok(match self.token()? {
            Some(token) => builder.token(token),
            None => builder,
        })
    }

    fn json(&self) -> bool {
        self.output == Format::Json
    }
}

/// Runs the command line.
pub fn main() -> ExitCode {
    let line: Vec<OsString> = std::env::args_os().collect();
    let cli = match parse(&line) {
        Ok(cli) => cli,
        Err(exit) => return exit.into(),
    };
    panic_hook::install(cli.global.json());
    let runtime = match tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => return Failure::other(format!("cannot start threads: {error}")).report(&cli),
    };
    let result = runtime.block_on(run(&cli));
    if result.is_ok() && cli.global.used_cluster.load(Ordering::Relaxed) {
        runtime.block_on(cli.global.refresh_context());
    }
    // Blocked threads, such as one that reads stdin, must not delay the exit.
    runtime.shutdown_background();
    match result {
        Ok(()) => Exit::Ok.into(),
        Err(failure) => failure.report(&cli),
    }
}

/// Parses the command line. If there is no command to run, prints the help or the error and returns the exit code.
fn parse(line: &[OsString]) -> Result<Cli, Exit> {
    let read = |line: &[OsString]| {
        let matches = help::parser().try_get_matches_from(line)?;
        let mut cli = Cli::from_arg_matches(&matches)?;
        cli.global.must_match_context = matches.value_source("context")
            == Some(ValueSource::CommandLine)
            && matches.value_source("endpoints") == Some(ValueSource::EnvVariable);
        Ok::<_, clap::Error>(cli)
    };
    let json = requests_json_output(line.iter().map(|word| word.to_string_lossy().into_owned()));
    let refuse = |failure: Failure| {
        failure.print(json);
        failure.exit
    };
    let parsed = match read(line) {
        Err(error) if error.use_stderr() => match guess::correct(&help::parser(), line) {
            Some(meant) => read(&meant.map_err(refuse)?),
            None => Err(error),
        },
        parsed => parsed,
    };
    parsed.map_err(|error| {
        if error.use_stderr() && json {
            let text = error.to_string();
            return refuse(Failure::usage(
                text.trim_end().trim_start_matches("error: "),
            ));
        }
        // clap also returns help and version output as errors. A failure to print cannot be reported.
        let _ = error.print();
        match error.use_stderr() {
            true => Exit::Usage,
            false => Exit::Ok,
        }
    })
}

/// Returns whether an invalid command line requests JSON output, so that the parse error can be JSON too.
fn requests_json_output(line: impl Iterator<Item = String>) -> bool {
    let words: Vec<String> = line.take_while(|word| word != "--").collect();
    let one = |word: &String| ["-ojson", "-o=json", "--output=json"].contains(&word.as_str());
    let two = |pair: &[String]| ["-o", "--output"].contains(&pair[0].as_str()) && pair[1] == "json";
    words.iter().any(one) || words.windows(2).any(two)
}

impl Failure {
    fn report(&self, cli: &Cli) -> ExitCode {
        self.print(cli.global.json());
        self.exit.into()
    }
}

async fn run(cli: &Cli) -> Result<(), Failure> {
    let global = &cli.global;
    global.check_context()?;
    match &cli.command {
        Command::Demo(command) => command.run(global).await,
        Command::New(command) => command.run(global),
        Command::Dev(command) => command.run(global).await,
        Command::Build(command) => command.run(global),
        Command::Test(command) => command.run(global).await,
        Command::Sdk(command) => command.run(global),
        Command::Doctor(command) => command.run(global),
        Command::Init(command) => command.run(global),
        Command::Start(command) => command.run().await,
        Command::Apply(command) => command.run(global).await,
        Command::Query(command) => command.run(global).await,
        Command::Call(command) => command.run(global).await,
        Command::Watch(command) => command.run(global).await,
        Command::Client(command) => command.run(global).await,
        Command::Plugin(command) => command.run(global).await,
        Command::Fsm(command) => command.run(global).await,
        Command::Upgrade(command) => command.run(global).await,
        Command::Backup(command) => command.run(global).await,
        Command::Restore(command) => command.run(global).await,
        Command::Snapshot(command) => command.run(global).await,
        Command::Log(command) => command.run(global).await,
        Command::Table(command) => command.run(global).await,
        Command::Timers(command) => command.run(global).await,
        Command::Failed(command) => command.run(global).await,
        Command::Replay(command) => command.run(global).await,
        Command::Recover(command) => command.run(global),
        Command::Leader(command) => command.run(global).await,
        Command::Node(command) => command.run(global).await,
        Command::Barrier(command) => command.run(global).await,
        Command::Events(command) => command.run(global).await,
        Command::Config(command) => command.run(global).await,
        Command::Status(command) => command.run(global).await,
        Command::Health(command) => command.run(global).await,
        Command::Slow(command) => command.run(global).await,
        Command::Ui(command) => command.run(global).await,
        Command::Members(command) => command.run(global).await,
        Command::Placement(command) => command.run(global).await,
        Command::Context(command) => command.run(global).await,
        Command::Token(command) => command.run(global).await,
        Command::Ticket(command) => command.run(global).await,
        Command::Tenant(command) => command.run(global).await,
        Command::Audit(command) => command.run(global).await,
        Command::Authority(command) => command.run(global).await,
        Command::ClusterVersion(command) => command.run(global).await,
        Command::Feature(command) => command.run(global).await,
        Command::Time(command) => command.run(global).await,
        Command::Bench(command) => command.run(global).await,
        Command::Completions(command) => command.run(help::parser()),
        Command::Man(command) => command.run(help::parser()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        help::parser().debug_assert();
    }

    #[test]
    fn global_options_may_stand_anywhere() {
        for line in [
            "coracle --endpoint http://a:1 -o json apply kv put a 1",
            "coracle apply --endpoint http://a:1 kv -o json put a 1",
            "coracle apply kv put a 1 --endpoint http://a:1 -o json",
        ] {
            let cli = Cli::try_parse_from(line.split(' ')).expect(line);
            assert_eq!(cli.global.endpoints[0].to_string(), "http://a:1", "{line}");
            assert!(cli.global.json(), "{line}");
        }
    }

    #[test]
    fn json_is_noticed_on_a_line_that_is_no_command() {
        let asked = |line: &str| requests_json_output(line.split(' ').map(str::to_owned));
        for line in [
            "coracle -o json x",
            "coracle x --output=json",
            "coracle -ojson",
        ] {
            assert!(asked(line), "{line}");
        }
        for line in [
            "coracle x",
            "coracle apply kv -- -o json",
            "coracle x -o text json",
        ] {
            assert!(!asked(line), "{line}");
        }
    }

    #[test]
    fn usage_errors_are_found_before_anything_is_sent() {
        for line in [
            "coracle",
            "coracle apply",
            "coracle apply kv",
            "coracle apply kv put --lines f",
            "coracle apply kv --lines f --key k",
            "coracle fsm create kv",
            "coracle fsm create kv f --config novalue",
            "coracle fsm create kv f --replicas 0",
            "coracle fsm create-many names f --replicas 10",
            "coracle fsm place kv",
            "coracle fsm place kv --replicas 3 --all",
            "coracle fsm place kv --replicas 3 --node n1",
            "coracle placement set",
            "coracle placement set --tenant shop",
            "coracle placement set --tenant shop --replace-after 1h",
            "coracle placement set --replace-after 0s",
            "coracle status --timeout soon",
            "coracle status --timeout 0s",
            "coracle status --timeout 11m",
            "coracle status --endpoint ftp://a",
            "coracle init",
            "coracle init d --nodes three",
            "coracle ticket create --ttl 0s",
            "coracle ticket create --uses 0",
            "coracle ticket create --uses 65",
            "coracle recover",
            "coracle recover d --survivors x",
            "coracle start",
            "coracle start d --announce a",
            "coracle start d --peers a",
            "coracle start d --peers a --announce a --join t",
            "coracle start d --peers a --announce a --zone z",
            "coracle snapshot save kv",
            "coracle snapshot save kv f --last --index 3",
            "coracle snapshot restore kv",
            "coracle log",
            "coracle log kv --save d --from 3",
            "coracle replay kv --from 3",
            "coracle bench apply --clients 0",
        ] {
            assert!(Cli::try_parse_from(line.split(' ')).is_err(), "{line}");
        }
    }
}
