//! `coracle fsm` and `coracle upgrade`: manage replicated state machines and their plugins.

mod create;
mod deploy;
mod many;
mod pause;
mod place;
mod recover;
mod show;
mod unchanged;
mod upgrade;

use std::collections::BTreeMap;
use std::path::Path;

use clap::{Args, Subcommand};
use coracle_client::{Client, CreateFsm, DigestHex, FsmInfo, Skip};
use coracle_contract as contract;

pub(super) use self::upgrade::{Upgrade, upgrade};
use super::discards::Discards;
use super::restore::links::warn_about_held_links;
use super::{
    Failure, Global, availability, console, links, members, placement, plugin, progress, rollback,
};

#[derive(Debug, Subcommand)]
pub(super) enum Fsm {
    /// Create an fsm from a plugin
    Create(create::Create),
    /// Create many fsms from one plugin and a file of names
    CreateMany(many::CreateMany),
    /// Create an fsm, or update it if its plugin, limits or replicas differ
    Deploy(deploy::Deploy),
    /// List the fsms
    List,
    /// Show one fsm, with its replicas, methods, timers and links
    Show {
        /// The name of the fsm
        name: String,
    },
    /// Show the limits of an fsm, or change them while it runs
    Limits(Limits),
    /// Stop an fsm's commands, timers and messages; it still answers queries
    Pause(pause::Pause),
    /// Let a paused fsm, such as a restored copy, run again
    Resume(pause::Resume),
    /// Create, change, retry or resume a link on which an fsm sends messages to another fsm or a webhook
    Link(links::Link),
    /// Remove a link
    Unlink(links::Unlink),
    /// List the links of an fsm in both directions, with their backlogs and last errors
    Links {
        /// The name of the fsm
        name: String,
    },
    /// List the upgrades, restores and rollbacks of an fsm, and its rollback options
    History {
        /// The name of the fsm
        name: String,
    },
    /// Undo the last upgrade
    Rollback(rollback::Rollback),
    /// Choose an fsm's nodes or its number of replicas; the fsm moves without downtime
    Place(place::Place),
    /// Skip a log entry that has halted an fsm on every node
    Skip(SkipEntry),
    /// Choose the authoritative replica when the replicas of an fsm have diverged and no majority agrees
    Trust(Trust),
    /// Recover an fsm from a surviving replica after the majority of its replicas is lost
    Recover(recover::Recover),
    /// Permanently remove an fsm and its data
    Remove {
        /// The name of the fsm
        name: String,
    },
}

// The options shared by `create`, `create-many` and `deploy`. A doc comment would replace their help text.
#[derive(Debug, Args)]
struct FsmOptions {
    /// The number of replicas; the cluster chooses the nodes [default: the configured default, or all nodes]
    #[arg(long, value_name = "N", value_parser = placement::parse_count)]
    replicas: Option<u8>,
    /// A configuration value for the plugin; may be repeated
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = parse_setting)]
    settings: Vec<(String, String)>,
    /// Override a sandbox limit, e.g. memory_bytes; may be repeated
    #[arg(long = "limit", value_name = "KEY=NUMBER", value_parser = parse_limit)]
    limits: Vec<(String, u64)>,
}

impl FsmOptions {
    /// Builds the creation request with a placeholder digest, which the caller must replace.
    fn spec(&self) -> Result<CreateFsm, Failure> {
        Ok(CreateFsm {
            plugin: DigestHex([0; 32]),
            config: self.settings.iter().cloned().collect(),
            limits: to_stored_limits(&self.limits)?,
        })
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
Without KEY=NUMBER, shows all limits. Otherwise, waits until the new limits are in effect and prints the log
index from which they apply. All nodes take a snapshot at that index and resume from it under the new limits.
If that fails, the old limits remain and the exit code is 9. An fsm that is suspended because its snapshots
fail resumes once its limits are high enough.

Examples:
  coracle fsm limits kv
  coracle fsm limits kv command_fuel=8000000000 memory_bytes=536870912")]
pub(super) struct Limits {
    /// The name of the fsm
    name: String,
    /// A limit and its new value; other limits are unchanged
    #[arg(value_name = "KEY=NUMBER", value_parser = parse_limit)]
    limits: Vec<(String, u64)>,
}

/// Converts limits from the command line to the names that nodes of every release accept.
pub(super) fn to_stored_limits(given: &[(String, u64)]) -> Result<BTreeMap<String, u64>, Failure> {
    let limits = contract::Limits::with_stored_names(given.iter().cloned());
    limits.map_err(|twice| Failure::usage(twice.to_string()))
}

impl Limits {
    async fn run(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let Self { name, limits } = self;
        if limits.is_empty() {
            let limits = client.get_fsm(name).await?.limits;
            if global.json() {
                return console::json(&limits);
            }
            let shown = |name: &str| contract::Limits::public_name(name).to_owned();
            let limits = limits.iter().map(|(name, value)| (shown(name), value));
            let limits: BTreeMap<_, _> = limits.collect();
            let rows = limits
                .into_iter()
                .map(|(name, value)| vec![name, value.to_string()]);
            let head = vec!["LIMIT".to_owned(), "VALUE".to_owned()];
            let rows: Vec<_> = std::iter::once(head).chain(rows).collect();
            return console::data(&console::table(&rows));
        }
        let label = format!("changing the limits of {name}");
        let set = client.set_limits(name, to_stored_limits(limits)?);
        let set = progress::during(&label, set).await?;
        if global.json() {
            console::json(&set)
        } else {
            console::index(set.index, &format!("{name} has the new limits from"))
        }
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
An fsm halts on a node that cannot apply the next log entry, either because the entry needs more memory than
the node has or because the node is faulty. If every node halts at that entry and you cannot fix the cause,
skip the entry. The fsm then continues as if the entry had never been logged, and clients are told that their
commands in it were skipped. `coracle status` shows the index, for example as `halted at 7`.

Example:
  coracle fsm skip kv --index 7")]
pub(super) struct SkipEntry {
    /// The name of the fsm
    name: String,
    /// The log index of the entry
    #[arg(long)]
    index: u64,
    /// Skip the entry even if a node does not respond; if that node has applied the entry, the effect is undone
    #[arg(long)]
    force: bool,
}

impl SkipEntry {
    async fn run(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let Self { name, index, force } = self;
        let (index, force) = (*index, *force);
        let label = format!("skipping entry {index} of {name}");
        let skipped = progress::during(&label, client.skip(name, Skip { index, force })).await?;
        warn_about_held_links(client, name).await;
        if global.json() {
            return console::json(&skipped);
        }
        console::message(&format!("fsm {name} continues without entry {index}"));
        Ok(())
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
`coracle status` shows an fsm as `diverged` when its replicas have produced different outcomes and no majority
agrees. Each replica saves a diagnostic bundle under `diverged` in its data directory. Run `coracle replay
BUNDLE` to check whether this machine reproduces that replica's outcomes. The fsm continues from the chosen
node's newest snapshot and the log entries after it. The other replicas discard their state.

Example:
  coracle fsm trust kv n2")]
pub(super) struct Trust {
    /// The name of the fsm
    name: String,
    /// The node whose state to keep
    node: String,
}

impl Trust {
    async fn run(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let node = members::resolve(&client.members().await?, &self.node)?;
        let trusted = client.trust(&self.name, node).await?;
        if global.json() {
            return console::json(&trusted);
        }
        console::message(&format!(
            "the state of fsm {} on n{node} is now authoritative; `coracle status` shows when the fsm runs again",
            self.name
        ));
        Ok(())
    }
}

pub(super) fn parse_setting(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE".into()),
    }
}

pub(super) fn parse_limit(text: &str) -> Result<(String, u64), String> {
    let (key, value) = parse_setting(text).map_err(|_| "expected KEY=NUMBER")?;
    let value = value
        .parse()
        .map_err(|_| format!("{value:?} is not a number"))?;
    Ok((key, value))
}

impl Fsm {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let client = match self {
            Self::Rollback(rollback::Rollback { name, .. })
            | Self::Skip(SkipEntry { name, .. })
            | Self::Trust(Trust { name, .. }) => global.replica_client(name).await?,
            _ => global.client()?,
        };
        match self {
            Self::Create(create) => {
                let info = create.run(&client).await?;
                let is_paused =
                    create.restores() && availability::report_pauses(&client, &[&info.name]).await;
                if global.json() {
                    console::json(&info)
                } else {
                    show::print(&[info], |fsm| match is_paused {
                        true => availability::PAUSED.to_owned(),
                        false => fsm.state.to_string(),
                    })
                }
            }
            Self::CreateMany(many) => many.run(&client, global).await,
            Self::Deploy(deploy) => deploy.run(&client, global).await,
            Self::List => show::list(&client, global).await,
            Self::Show { name } => show::show(&client, name, global).await,
            Self::Limits(limits) => limits.run(&client, global).await,
            Self::Pause(pause) => pause.run(&client, global).await,
            Self::Resume(resume) => resume.run(&client, global).await,
            Self::Link(link) => link.run(&client, global).await,
            Self::Unlink(unlink) => unlink.run(&client, global).await,
            Self::Links { name } => links::list(&client, name, global).await,
            Self::History { name } => rollback::history(&client, name, global).await,
            Self::Rollback(rollback) => rollback.run(&client, global).await,
            Self::Place(place) => place.run(&client, global).await,
            Self::Trust(trust) => trust.run(&client, global).await,
            Self::Recover(recover) => recover.run(&client, global).await,
            Self::Skip(skip) => skip.run(&client, global).await,
            Self::Remove { name } => remove(&client, name, global).await,
        }
    }
}

async fn remove(client: &Client, name: &str, global: &Global) -> Result<(), Failure> {
    let discards = Discards::fetch(client, name).await;
    let removed = progress::during(&format!("removing {name}"), client.remove_fsm(name)).await?;
    console::message(&format!("{name}: discarded {}", discards.data));
    for link in &discards.links {
        console::message(&format!("{name}: removed {link}"));
    }
    if global.json() {
        return console::json(&removed);
    }
    console::message(&format!("fsm {name} is removed"));
    Ok(())
}

/// Uploads the plugin if it is a file, and creates the fsm from it.
pub(super) async fn create(
    client: &Client,
    name: &str,
    plugin: &Path,
    spec: CreateFsm,
) -> Result<FsmInfo, Failure> {
    coracle_client::check_fsm_name(name).map_err(|e| Failure::usage(e.to_string()))?;
    let spec = CreateFsm {
        plugin: resolve(client, plugin).await?,
        ..spec
    };
    let label = format!("creating fsm {name}");
    Ok(progress::during(&label, client.create_fsm(name, &spec)).await?)
}

/// Returns the digest for a PLUGIN argument. A file is uploaded first.
async fn resolve(client: &Client, plugin: &Path) -> Result<DigestHex, Failure> {
    match plugin::named::word(plugin) {
        Some(word) => plugin::named::find(client, word).await,
        None => Ok(plugin::upload(client, plugin).await?.digest),
    }
}
