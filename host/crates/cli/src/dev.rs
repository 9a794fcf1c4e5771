//! `coracle dev`: a plugin that is built anew and takes over whenever its author saves a file.

mod builds;
mod methods;

use std::fs;
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use clap::Args;
use coracle_plugin_test::Kept;
use serde_json::{Map, Value};
use tokio::time::sleep;

use self::builds::{Builds, Takeover};
use self::methods::Methods;
use super::demo::{lines, prompt, show};
use super::local::{self, LocalCluster};
use super::shell::{Said, Shell};
use super::{Failure, Global, build, console, start};

/// The fsm that runs the plugin.
const FSM: &str = "dev";

/// Between two looks at the files of the project.
const LOOK: Duration = Duration::from_millis(100);

/// Most files that are watched.
const MAX_FILES: usize = 10_000;

/// Folders in which tools leave what they make.
const MADE: [&str; 4] = ["target", "node_modules", "__pycache__", "zig-out"];

/// What `.help` says above the help of the shell.
const HELP: &str = "\
call METHOD A=B...   call a method:     call push job='wash the sails'
NAME = call ...      keep its answer:   job = call take, then call done ticket=$job.ticket
.reset               drop the state, and have the newest build begin anew";

/// What an author can do about a build that does not get the state.
const REMEDY: &str = "the old build goes on with its state: have the new one take it and save again, or type `.reset` to drop it";

#[derive(Debug, Args)]
#[command(after_help = "\
Builds the plugin, runs it in a cluster in this process, and shows what it writes into its log. Type commands while you work on it:

  apply 5
  query

A machine with methods takes calls as a script has them; the word `call` may be left out. Its events and timers are shown as they
happen:

  call push job='wash the sails'
  job = call take
  done ticket=$job.ticket

Whenever you save a file, the plugin is built again and takes over the state. If it cannot, the last build goes on, and on a
terminal you are asked whether to drop the state. `.reset` drops it at any time. The cluster's data is deleted at the end.")]
pub(super) struct Dev {
    /// The folder of the project
    #[arg(default_value = ".")]
    folder: PathBuf,
    /// Number of nodes; more are slower, and show each line of the log several times
    #[arg(long, value_name = "N", default_value_t = 1)]
    nodes: u64,
    /// The first port; each node takes two, the second for HTTP [default: free ones]
    #[arg(long, value_name = "PORT")]
    base_port: Option<u16>,
}

impl Dev {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        start::log_to_stderr("error,coracle::guest=trace,coracle::timer=trace")?;
        // A build takes long, so they are looked at before it, and again after.
        local::addresses(self.nodes, self.base_port)?;
        let stamp = newest(&self.folder);
        let file = build(&self.folder).await?;
        let addresses = local::addresses(self.nodes, self.base_port)?;
        let cluster = LocalCluster::start_for_author(&addresses).await?;
        let result = tokio::select! {
            result = self.with(&cluster, &file, stamp, global) => result,
            _ = tokio::signal::ctrl_c() => Ok(()),
        };
        cluster.shutdown().await;
        result
    }

    async fn with(
        &self,
        cluster: &LocalCluster,
        file: &Path,
        stamp: Stamp,
        global: &Global,
    ) -> Result<(), Failure> {
        let mut session = Session::begin(cluster, file, global).await?;
        let mut lines = lines(None)?;
        // It outlasts a turn of the loop, or a steady flow of events would keep it from ever looking.
        let mut saved = Box::pin(change(&self.folder, stamp));
        loop {
            session.prompt();
            // Whatever fails from here on is shown, and ends nothing: the state would go with it.
            let done = tokio::select! {
                line = lines.recv() => match line {
                    Some(Ok(line)) => session.enter(line.trim()).await,
                    Some(Err(error)) => Err(Failure::other(format!("cannot read stdin: {error}"))),
                    None => return Ok(()),
                },
                next = session.methods.next() => session.methods.show(next, global.json()).await,
                changed = &mut saved => {
                    saved = Box::pin(change(&self.folder, changed));
                    session.rebuild(&self.folder).await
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

/// An author at the prompt.
struct Session<'a> {
    builds: Builds<'a>,
    shell: Shell<'a>,
    methods: Methods,
    kept: Kept,
    json: bool,
    /// The next line may say whether the state is to be dropped.
    is_asking: bool,
    has_ended: bool,
}

impl<'a> Session<'a> {
    async fn begin(
        cluster: &'a LocalCluster,
        file: &Path,
        global: &Global,
    ) -> Result<Self, Failure> {
        let nodes = cluster.endpoints()?;
        let client = global.of(nodes.clone(), cluster.token()).client_of(nodes)?;
        let builds = Builds::begin(cluster, client.clone(), file).await?;
        let methods = Methods::of(client.fsm(FSM)).await;
        let endpoints = Vec::from_iter(cluster.files().map(|it| it.http.as_str())).join(",");
        console::say(&format!(
            "other programs find the fsm {FSM} with CORACLE_ENDPOINTS={endpoints} CORACLE_TOKEN={}\n\
             {} runs until you quit; save a file to have it built again, or type `call METHOD NAME=VALUE`, `apply COMMAND`, \
             `query QUESTION`, or `.help`",
            cluster.token(),
            file.display()
        ));
        let shell = Shell::new(cluster, client, FSM);
        shell.show_link().await;
        Ok(Self {
            builds,
            shell,
            methods,
            kept: Kept::default(),
            json: global.json(),
            is_asking: false,
            has_ended: false,
        })
    }

    fn prompt(&self) {
        match self.is_asking {
            true => prompt("Drop the state, and have the new build begin anew? [y/N] "),
            false => prompt(FSM),
        }
    }

    /// Builds the plugin and has it go on with the state, if it can.
    async fn rebuild(&mut self, folder: &Path) -> Result<(), Failure> {
        self.is_asking = false;
        let began = Instant::now();
        let file = build(folder).await?;
        let built = began.elapsed().as_secs_f64();
        let takeover = self.builds.take_over(&file).await?;
        let is_new = matches!(takeover, Takeover::Begun);
        let kept = match takeover {
            Takeover::Kept => "with its state",
            Takeover::Repeated => "with what it makes of the last commands",
            Takeover::Begun => "with an empty state",
            Takeover::Refused(failure) => {
                self.is_asking = io::stdin().is_terminal();
                return Err(failure.hint(REMEDY));
            }
        };
        self.methods.follow(is_new).await;
        let all = began.elapsed().as_secs_f64();
        console::say(&format!(
            "the new build runs after {all:.1} s ({built:.1} s of them to build it), {kept}"
        ));
        Ok(())
    }

    /// Carries out a line. One that does not answer the question leaves the state alone.
    async fn enter(&mut self, line: &str) -> Result<(), Failure> {
        let was_asking = std::mem::take(&mut self.is_asking);
        match &*line.to_lowercase() {
            ".reset" => self.reset(line).await,
            "y" | "yes" if was_asking => self.reset(line).await,
            "" | "n" | "no" if was_asking => {
                console::say(REMEDY);
                Ok(())
            }
            _ if line.is_empty() || line.starts_with('#') => Ok(()),
            _ => self.run(line).await,
        }
    }

    async fn reset(&mut self, line: &str) -> Result<(), Failure> {
        self.builds.reset().await?;
        self.methods.follow(true).await;
        let members = Map::from_iter([("reset".to_owned(), true.into())]);
        let text = "the newest build runs with an empty state";
        show(line, text, members, self.json)
    }

    async fn run(&mut self, line: &str) -> Result<(), Failure> {
        let (name, step) = Kept::split(line);
        let step = self.methods.for_shell(step, &self.kept).await?;
        let Said::Result(mut text, members) = self.shell.run(&step).await? else {
            self.has_ended = true;
            return Ok(());
        };
        if step.starts_with(".upgrade") {
            self.methods.follow(false).await;
        } else if step == ".help" {
            text = format!("{HELP}\n{text}");
        }
        if let Some(name) = name {
            match members.get("reply").and_then(Value::as_str) {
                Some(reply) => self.kept.keep(name, reply.as_bytes()),
                None => console::say(&format!("there is no text to keep as `{name}`")),
            }
        }
        show(line, &text, members, self.json)
    }
}

/// Builds the project beside the tasks that keep the cluster alive.
async fn build(folder: &Path) -> Result<PathBuf, Failure> {
    let folder = folder.to_owned();
    let built = tokio::task::spawn_blocking(move || build::build(&folder, build::For::Dev));
    built
        .await
        .map_err(|_| Failure::other("building ended in a panic: this is a bug of Coracle"))?
}

/// How many files there are, and when one was last written.
type Stamp = (usize, Option<SystemTime>);

/// Waits until a file of the project is another one, and no more follow at once.
async fn change(folder: &Path, last: Stamp) -> Stamp {
    let mut seen = last;
    loop {
        sleep(LOOK).await;
        let now = newest(folder);
        if now == seen && seen != last {
            return now;
        }
        seen = now;
    }
}

fn newest(folder: &Path) -> Stamp {
    let (mut count, mut newest) = (0, None);
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        // Each build writes to the cache, which may lie within the project.
        if folder.ends_with("compiled") && folder.with_extension("key").exists() {
            continue;
        }
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let name = entry.file_name();
            let name = name.to_string_lossy();
            if name.starts_with('.') || name.ends_with(".wasm") || MADE.contains(&&*name) {
                continue;
            }
            let Ok(about) = entry.metadata() else {
                continue;
            };
            if about.is_dir() {
                folders.push(entry.path());
                continue;
            }
            newest = newest.max(about.modified().ok());
            count += 1;
            if count == MAX_FILES {
                return (count, newest);
            }
        }
    }
    (count, newest)
}
