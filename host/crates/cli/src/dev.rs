//! `coracle dev`: a plugin that is built anew and takes over whenever its author saves a file.

mod methods;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use clap::Args;
use coracle_client::{Client, CreateFsm, DigestHex};
use tokio::time::sleep;

use self::methods::Methods;
use super::demo::{lines, prompt, show};
use super::local::LocalCluster;
use super::shell::{Said, Shell};
use super::{Failure, Global, build, console, fsm, start};

/// The fsm that runs the plugin.
const FSM: &str = "dev";

/// Between two looks at the files of the project.
const LOOK: Duration = Duration::from_millis(100);

/// Most files that are watched.
const MAX_FILES: usize = 10_000;

/// Folders in which tools leave what they make.
const MADE: [&str; 4] = ["target", "node_modules", "__pycache__", "zig-out"];

#[derive(Debug, Args)]
#[command(after_help = "\
Builds the plugin, runs it in a cluster in this process, and shows what it writes into its log. Type commands while you work on it:

  apply 5
  query

A machine with methods takes `METHOD {arguments}` or `METHOD NAME=VALUE`, and its events and timers are shown as they happen:

  push {\"job\":\"wash the sails\"}
  stats

Whenever you save a file, the plugin is built again and takes over the state. Where it cannot read the state of the last build, it
begins anew. The cluster's data is deleted at the end.")]
pub(super) struct Dev {
    /// The folder of the project
    #[arg(default_value = ".")]
    folder: PathBuf,
    /// Number of nodes; more are slower, and show each line of the log several times
    #[arg(long, value_name = "N", default_value_t = 1)]
    nodes: u64,
}

impl Dev {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        start::log_to_stderr("error,coracle::guest=trace,coracle::timer=trace")?;
        let stamp = newest(&self.folder);
        let file = build(&self.folder).await?;
        let cluster = LocalCluster::start_for_author(self.nodes).await?;
        let result = tokio::select! {
            result = self.with(&cluster, file, stamp, global) => result,
            _ = tokio::signal::ctrl_c() => Ok(()),
        };
        cluster.shutdown().await;
        result
    }

    async fn with(
        &self,
        cluster: &LocalCluster,
        file: PathBuf,
        stamp: Stamp,
        global: &Global,
    ) -> Result<(), Failure> {
        let nodes = cluster.endpoints()?;
        let client = global.of(nodes.clone(), cluster.token()).client_of(nodes)?;
        begin(&client, &file).await?;
        let mut methods = Methods::of(client.fsm(FSM)).await;
        console::say(&format!(
            "{} runs; save a file to have it built again, or type `METHOD {{arguments}}`, `apply COMMAND`, `query QUESTION`, or `.help`",
            file.display()
        ));
        let mut shell = Shell::new(cluster, client.clone(), FSM);
        shell.show_link().await;
        let mut lines = lines(None)?;
        // It outlasts a turn of the loop, or a steady flow of events would keep it from ever looking.
        let mut saved = Box::pin(change(&self.folder, stamp));
        loop {
            prompt(FSM);
            let changed = tokio::select! {
                line = lines.recv() => {
                    let Some(line) = line else { return Ok(()) };
                    if !answer(&mut shell, &mut methods, line, global.json()).await? {
                        return Ok(());
                    }
                    continue;
                }
                next = methods.next() => {
                    methods.show(next, global.json()).await?;
                    continue;
                }
                changed = &mut saved => changed,
            };
            saved = Box::pin(change(&self.folder, changed));
            if let Err(failure) = self.take_over(&client, &mut methods).await {
                failure.print(global.json());
            }
        }
    }

    /// Builds the plugin and has it go on with the state, or without it.
    async fn take_over(&self, client: &Client, methods: &mut Methods) -> Result<(), Failure> {
        let began = Instant::now();
        let file = build(&self.folder).await?;
        let built = began.elapsed().as_secs_f64();
        let kept = match fsm::upgrade(client, FSM, &file, false).await {
            Ok(upgraded) if upgraded.done.unsaved.is_some() => {
                "with what it makes of the last commands"
            }
            Ok(_) => "with its state",
            Err(failure) if failure.is_of_fsm() => {
                failure.print(false);
                client.remove_fsm(FSM).await?;
                begin(client, &file).await?;
                methods.follow(true).await;
                "with an empty state, because it cannot read the old one"
            }
            Err(failure) => return Err(failure),
        };
        methods.follow(false).await;
        let all = began.elapsed().as_secs_f64();
        console::say(&format!(
            "the new build runs after {all:.1} s ({built:.1} s of them to build it), {kept}"
        ));
        Ok(())
    }
}

async fn begin(client: &Client, file: &Path) -> Result<(), Failure> {
    let spec = CreateFsm {
        plugin: DigestHex([0; 32]),
        config: [].into(),
        limits: BTreeMap::new(),
    };
    fsm::create(client, FSM, file, spec).await.map(drop)
}

/// Builds the project beside the tasks that keep the cluster alive.
async fn build(folder: &Path) -> Result<PathBuf, Failure> {
    let folder = folder.to_owned();
    let built = tokio::task::spawn_blocking(move || build::build(&folder, build::For::Dev));
    built
        .await
        .map_err(|_| Failure::other("building ended in a panic: this is a bug of Coracle"))?
}

/// Carries out a line; false ends it all.
async fn answer(
    shell: &mut Shell<'_>,
    methods: &mut Methods,
    line: io::Result<String>,
    json: bool,
) -> Result<bool, Failure> {
    let line = line.map_err(|e| Failure::other(format!("cannot read stdin: {e}")))?;
    if line.trim().is_empty() {
        return Ok(true);
    }
    let said = match methods.for_shell(&line).await {
        Ok(line) => shell.run(&line).await,
        Err(failure) => Err(failure),
    };
    if said.is_ok() && line.trim_start().starts_with(".upgrade") {
        methods.follow(false).await;
    }
    match said {
        Ok(Said::Result(text, members)) => show(&line, &text, members, json)?,
        Ok(Said::Quit) => return Ok(false),
        Err(failure) => failure.print(json),
    }
    Ok(true)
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
