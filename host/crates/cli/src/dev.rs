//! `coracle dev`: rebuilds a plugin and upgrades its fsm whenever a source file changes.

mod builds;
mod hook;
mod links;
mod machine;
mod methods;
mod source;
mod traffic;

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::Args;
use coracle_client::Client;
use coracle_plugin_test::Kept;
use futures_util::future::select_all;
use serde_json::{Map, Value};

use self::builds::UpgradeResult;
use self::hook::Server;
use self::links::{LinkSpec, Links};
use self::machine::Machine;
use self::source::Source;
use super::demo::{lines, prompt, show};
use super::local::LocalCluster;
use super::ports::Ports;
use super::shell::ShellOutput;
use super::{Failure, Global, console, start};

/// The name of the fsm that runs the project's plugin.
const FSM: &str = "dev";

/// The maximum number of running machines, including the main fsm.
const MAX_MACHINES: usize = 16;

/// The text that `.help` prints before the shell's own help.
const HELP: &str = "\
call METHOD A=B...   call a method:     call push job='wash the sails'
NAME = call ...      save the result:   job = call take, then call done ticket=$job.ticket
.link LINK [PATH]    link a machine:    from this project, another project or a .wasm file
.link FSM:LINK dev   link it back:      .link savings:bank dev
.hook LINK [URL]     link a webhook:    a built-in request printer, or http://127.0.0.1:8000/charge
.on FSM ...          use that machine:  .on savings call balance id=bob
.reset               discard the state and restart with the latest build";

/// The hint for a build that cannot restore the current state.
const INCOMPATIBLE_STATE_HINT: &str = "the previous build keeps running with its state: make the new code \
    accept that state and save again, or type `.reset` to discard it";

#[derive(Debug, Args)]
#[command(after_help = "\
Builds the plugin, runs it in a cluster in this process, and shows its log output. Type commands at the
prompt:

  apply 5
  query

If the machine has methods, call them as in a test script; the word `call` is optional. Events and timers are
shown as they occur:

  call push job='wash the sails'
  job = call take
  done ticket=$job.ticket

To try messages, create links with --link and --hook, or at the prompt:

  .link savings ../savings
  .on savings call open id=bob
  .hook billing

Whenever you save a file, the plugin is rebuilt and takes over the current state. If the new build cannot
restore the state, the previous build keeps running, and on a terminal you are asked whether to discard the
state. `.reset` discards the state at any time. The cluster's data is deleted on exit.")]
pub(super) struct Dev {
    /// The project directory
    #[arg(default_value = ".")]
    folder: PathBuf,
    /// Number of nodes; more nodes are slower, and each prints the plugin's log output
    #[arg(long, value_name = "N", default_value_t = 1)]
    nodes: u64,
    /// The first port; each node uses two ports, the second for HTTP [default: any free ports]
    #[arg(long, value_name = "PORT")]
    base_port: Option<u16>,
    /// Link to another machine; TO is a project, a .wasm file or a running machine, and defaults to this project. May
    /// be repeated
    #[arg(long = "link", value_name = "[FSM:]LINK[=TO]", value_parser = links::parse_machine_link)]
    links: Vec<LinkSpec<String>>,
    /// Link to a local HTTP server; without URL, to a built-in server that prints each request. May be repeated
    #[arg(long = "hook", value_name = "[FSM:]LINK[=URL]", value_parser = links::parse_hook_link)]
    hooks: Vec<LinkSpec<Server>>,
}

impl Dev {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        start::log_to_stderr("error,coracle::guest=trace,coracle::timer=trace")?;
        // Reserve the ports first, so that a conflict is reported before the slow build.
        let ports = Ports::reserve(self.nodes, self.base_port)?;
        let source = Source::open(&self.folder).await?;
        let cluster = LocalCluster::start_for_author(ports).await?;
        let result = tokio::select! {
            result = self.run_on_cluster(&cluster, source, global) => result,
            _ = tokio::signal::ctrl_c() => Ok(()),
        };
        cluster.shutdown().await;
        result
    }

    async fn run_on_cluster(
        &self,
        cluster: &LocalCluster,
        source: Source,
        global: &Global,
    ) -> Result<(), Failure> {
        let mut session = Session::begin(cluster, source, global).await?;
        for wanted in &self.links {
            console::message(&session.link(wanted).await?);
        }
        for wanted in &self.hooks {
            console::message(&session.hook(wanted).await?);
        }
        session.print_banner().await;
        let mut lines = lines(None)?;
        loop {
            session.prompt();
            // From here on, failures are only printed, because exiting would discard the state.
            let done = tokio::select! {
                line = lines.recv() => match line {
                    Some(Ok(line)) => session.handle_line(line.trim()).await,
                    Some(Err(error)) => Err(Failure::other(format!("cannot read stdin: {error}"))),
                    None => return Ok(()),
                },
                (at, next) = first(session.machines.iter_mut().map(|machine| machine.methods.next())) => {
                    session.machines[at].methods.show(next, global.json()).await
                }
                (at, ()) = first(session.sources.iter_mut().map(Source::change)) => {
                    session.rebuild(at).await
                }
            };
            match done {
                Ok(()) if session.has_ended => return Ok(()),
                Ok(()) => {}
                Err(failure) => failure.print(global.json()),
            }
        }
    }
}

/// Returns the index and output of the first future to complete, and cancels the others.
async fn first<F: Future>(all: impl Iterator<Item = F>) -> (usize, F::Output) {
    let (result, index, _) = select_all(all.map(Box::pin)).await;
    (index, result)
}

fn first_word(line: &str) -> (&str, &str) {
    let (word, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    (word, rest.trim_start())
}

/// The state of an interactive `coracle dev` session.
struct Session<'a> {
    cluster: &'a LocalCluster,
    client: Client,
    /// The watched projects and plugins. The first is the main project.
    sources: Vec<Source>,
    /// The running machines. The first is [`FSM`].
    machines: Vec<Machine<'a>>,
    links: Links,
    kept: Kept,
    json: bool,
    /// Whether the prompt is asking for confirmation to discard the state.
    is_confirming_reset: bool,
    has_ended: bool,
}

impl<'a> Session<'a> {
    async fn begin(
        cluster: &'a LocalCluster,
        source: Source,
        global: &Global,
    ) -> Result<Self, Failure> {
        let nodes = cluster.endpoints()?;
        let client = global
            .with_cluster(nodes.clone(), cluster.token())
            .client_of(nodes)?;
        Ok(Self {
            cluster,
            machines: vec![Machine::begin(cluster, &client, FSM, 0, &source.file).await?],
            sources: vec![source],
            links: Links::new(client.clone()),
            client,
            kept: Kept::default(),
            json: global.json(),
            is_confirming_reset: false,
            has_ended: false,
        })
    }

    async fn print_banner(&self) {
        let (cluster, file) = (self.cluster, &self.sources[0].file);
        let endpoints = Vec::from_iter(cluster.files().map(|node| node.http.as_str())).join(",");
        console::message(&format!(
            "other programs can connect to the fsm {FSM} with CORACLE_ENDPOINTS={endpoints} \
             CORACLE_TOKEN={}\n{} runs until you quit; save a file to rebuild it, or type \
             `call METHOD NAME=VALUE`, `apply COMMAND`, `query QUERY`, or `.help`",
            cluster.token(),
            file.display()
        ));
        self.machines[0].shell.show_link().await;
    }

    fn machine_index(&self, name: &str) -> Result<usize, Failure> {
        let names = Vec::from_iter(self.machines.iter().map(|machine| machine.name));
        let unknown = || {
            format!(
                "no machine is named {name:?}; running machines: {}",
                names.join(", ")
            )
        };
        let index = names.iter().position(|other| *other == name);
        index.ok_or_else(|| Failure::usage(unknown()).hint("start a machine with `.link NAME`"))
    }

    /// Links to a running machine, or starts a machine named after the link. Returns a message for the user.
    async fn link(&mut self, wanted: &LinkSpec<String>) -> Result<String, Failure> {
        let LinkSpec { sender, link, to } = wanted;
        self.machine_index(sender)?;
        let index = match self.machine_index(to.as_ref().unwrap_or(link)) {
            Ok(index) => index,
            Err(_) => self.start(link, to.as_deref().map(Path::new)).await?,
        };
        let Machine { name, source, .. } = self.machines[index];
        self.links.link(sender, link, name).await?;
        let file = self.sources[source].file.display();
        Ok(format!(
            "the link {link} of {sender} points to the machine {name} ({file}); call it with `.on {name} call ...`"
        ))
    }

    async fn hook(&mut self, wanted: &LinkSpec<Server>) -> Result<String, Failure> {
        let LinkSpec { sender, link, .. } = wanted;
        self.machine_index(sender)?;
        let to = self.links.hook(wanted, self.json).await?;
        Ok(format!("the link {link} of {sender} points to {to}"))
    }

    /// Starts the receiver of a link and returns its index. Without `path`, the machine runs the main project.
    async fn start(&mut self, link: &str, path: Option<&Path>) -> Result<usize, Failure> {
        // Fsm names cannot contain capital letters.
        let name = link.to_lowercase();
        let known = self
            .sources
            .iter()
            .position(|source| path.is_none_or(|path| source.is_at(path)));
        if let Ok(index) = self.machine_index(&name) {
            let is_same = known == Some(self.machines[index].source);
            let text = format!("the machine {name} already runs a different plugin");
            let hint = format!(
                "start this plugin under another name with `.link OTHER PATH`, then type \
                     `.link {link} OTHER`"
            );
            return is_same
                .then_some(index)
                .ok_or_else(|| Failure::usage(text).hint(&hint));
        }
        if self.machines.len() == MAX_MACHINES {
            return Err(Failure::usage(format!(
                "cannot run more than {MAX_MACHINES} machines: link to a running machine instead"
            )));
        }
        let new = match path.filter(|_| known.is_none()) {
            Some(path) => Some(Source::open(path).await?),
            None => None,
        };
        let source = known.unwrap_or(self.sources.len());
        let file = &new.as_ref().unwrap_or_else(|| &self.sources[source]).file;
        // Leaking the name is harmless, because a machine lives until the process exits.
        let machine = Machine::begin(self.cluster, &self.client, name.leak(), source, file).await?;
        self.sources.extend(new);
        self.machines.push(machine);
        Ok(self.machines.len() - 1)
    }

    fn prompt(&self) {
        match self.is_confirming_reset {
            true => prompt("Discard the state and restart with the new build? [y/N] "),
            false => prompt(FSM),
        }
    }

    /// Rebuilds a plugin and upgrades every machine that runs it.
    async fn rebuild(&mut self, source: usize) -> Result<(), Failure> {
        self.is_confirming_reset = false;
        let began = Instant::now();
        self.sources[source].build().await?;
        let built = began.elapsed().as_secs_f64();
        for index in 0..self.machines.len() {
            if self.machines[index].source != source {
                continue;
            }
            let taken = self.take_over(index).await.map(|kept| {
                let all = began.elapsed().as_secs_f64();
                format!("the new build runs after {all:.1} s (build time {built:.1} s), {kept}")
            });
            match (self.machines[index].name, taken) {
                (FSM, Ok(text)) => console::message(&text),
                (FSM, Err(failure)) => failure.print(self.json),
                (name, Ok(text)) => console::message(&format!("{name}: {text}")),
                (name, Err(failure)) => failure.at(name).print(self.json),
            }
        }
        Ok(())
    }

    /// Upgrades a machine to the latest build. Returns a phrase that describes the resulting state.
    async fn take_over(&mut self, index: usize) -> Result<&'static str, Failure> {
        let machine = &mut self.machines[index];
        let takeover = machine
            .builds
            .take_over(&self.sources[machine.source].file)
            .await?;
        let is_new = matches!(takeover, UpgradeResult::Created);
        let kept = match takeover {
            UpgradeResult::Kept => "with its state",
            UpgradeResult::Replayed => "with a state rebuilt by replaying the last commands",
            UpgradeResult::Created => "with an empty state",
            UpgradeResult::Refused(failure) => {
                self.is_confirming_reset = io::stdin().is_terminal();
                return Err(failure.hint(INCOMPATIBLE_STATE_HINT));
            }
        };
        machine.follow(is_new).await;
        if is_new {
            self.links.recreate_all(self.json).await;
        }
        Ok(kept)
    }

    /// Handles an input line. If confirmation is pending, any line other than a yes or `.reset` keeps the state.
    async fn handle_line(&mut self, line: &str) -> Result<(), Failure> {
        let was_confirming_reset = std::mem::take(&mut self.is_confirming_reset);
        match &*line.to_lowercase() {
            ".reset" => self.reset(line).await,
            "y" | "yes" if was_confirming_reset => self.reset(line).await,
            "" | "n" | "no" if was_confirming_reset => {
                console::message(INCOMPATIBLE_STATE_HINT);
                Ok(())
            }
            _ if line.is_empty() || line.starts_with('#') => Ok(()),
            _ => {
                let text = match first_word(line) {
                    (".link", rest) => {
                        self.link(&links::parse_machine_link(rest).map_err(Failure::usage)?)
                            .await?
                    }
                    (".hook", rest) => {
                        self.hook(&links::parse_hook_link(rest).map_err(Failure::usage)?)
                            .await?
                    }
                    _ => return self.run(line).await,
                };
                let members = Map::from_iter([("linked".to_owned(), text.as_str().into())]);
                show(line, &text, members, self.json)
            }
        }
    }

    /// Discards the states of all machines, because each state may depend on the others.
    async fn reset(&mut self, line: &str) -> Result<(), Failure> {
        let mut done = self.links.remove_all().await;
        for machine in &mut self.machines {
            match machine.builds.reset().await {
                Ok(()) => machine.follow(true).await,
                failed => done = done.and(failed),
            }
        }
        self.links.recreate_all(self.json).await;
        done?;
        let members = Map::from_iter([("reset".to_owned(), true.into())]);
        let text = "the newest build runs with an empty state";
        show(line, text, members, self.json)
    }

    async fn run(&mut self, line: &str) -> Result<(), Failure> {
        let (name, step) = Kept::split(line);
        let (fsm, step) = match first_word(step) {
            (".on", rest) => first_word(rest),
            _ => (FSM, step),
        };
        let index = self.machine_index(fsm)?;
        let machine = &mut self.machines[index];
        let step = machine.methods.to_shell_line(step, &self.kept).await?;
        let output = machine.shell.run(&step).await;
        let output = output.map_err(|failure| match links::remedy(fsm, failure.message()) {
            Some(remedy) => failure.hint(&remedy),
            None => failure,
        });
        let ShellOutput::Result(mut text, members) = output? else {
            self.has_ended = true;
            return Ok(());
        };
        if step.starts_with(".upgrade") {
            machine.follow(false).await;
        } else if step == ".help" {
            text = format!("{HELP}\n{text}");
        }
        if let Some(name) = name {
            match members.get("reply").and_then(Value::as_str) {
                Some(reply) => self.kept.keep(name, reply.as_bytes()),
                None => console::message(&format!(
                    "cannot set `{name}`: the line returned no text result"
                )),
            }
        }
        show(line, &text, members, self.json)
    }
}
