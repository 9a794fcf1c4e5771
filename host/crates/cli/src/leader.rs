//! `coracle leader`, `coracle node` and `coracle barrier`: who leads, and nodes that are drained.

use std::time::Duration;

use clap::{Args, Subcommand};
use coracle_client::{Client, LeaderOrder, Leadership, RemainingReplicas, node_id};

use super::{Failure, Global, console, members, placement, progress, words};

/// The default timeout for moving the leader of an fsm, which waits up to 30 seconds for requests to hooks.
const LEADER_CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a drain waits for the list of remaining replicas, which needs a leader of the directory.
const REMAINING_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Subcommand)]
#[command(after_help = "\
Every fsm has a leader of its own; without --fsm the commands are about the leader of the cluster's
directory. `campaign` and `forget` act on the node that --endpoint names.

Examples:
  coracle leader show
  coracle leader transfer n2 --fsm kv
  coracle leader spread")]
pub(super) enum Leader {
    /// Show the leader of each fsm, as the asked node knows it
    Show(Which),
    /// Hand leadership over to another node; returns when it leads
    Transfer(Transfer),
    /// Hand leadership over to the node that is best placed
    StepDown(Which),
    /// Have the asked node stand for election; returns when it leads
    Campaign(Which),
    /// Have the asked node forget its leader until one speaks again; for tests
    Forget(Which),
    /// Ask a majority whether the leader still leads
    Verify(Which),
    /// Distribute the leaders of all fsms evenly over the nodes
    Spread,
}

/// The group whose leadership is meant.
#[derive(Debug, Args)]
pub(super) struct Which {
    /// The fsm [default: the directory of the cluster]
    #[arg(long, value_name = "NAME")]
    fsm: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct Transfer {
    /// The new leader, by its id (2 or n2) or name [default: the node that is best placed]
    node: Option<String>,
    #[command(flatten)]
    which: Which,
}

impl Which {
    /// None for the directory, also by the names that other commands and the metrics have for it.
    fn fsm(&self) -> Option<&str> {
        let is_fsm = |name: &&str| !["(system)", "(directory)", "_system"].contains(name);
        self.fsm.as_deref().filter(is_fsm)
    }

    fn order(&self) -> LeaderOrder {
        LeaderOrder {
            fsm: self.fsm().map(str::to_owned),
            to: None,
        }
    }
}

impl Transfer {
    async fn to(&self, client: &Client) -> Result<Option<u64>, Failure> {
        let Some(text) = &self.node else {
            return Ok(None);
        };
        match node_id(text) {
            Some(id) => Ok(Some(id)),
            None => members::resolve(&client.members().await?, text).map(Some),
        }
    }
}

fn waiting_for_hooks(global: &Global) -> Global {
    Global {
        timeout: global.timeout.or(Some(LEADER_CHANGE_TIMEOUT)),
        ..global.clone()
    }
}

impl Leader {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let client = match self {
            Self::Campaign(_) | Self::Forget(_) => global.node_client()?,
            Self::Spread => waiting_for_hooks(global).client()?,
            Self::Transfer(Transfer { which, .. }) | Self::StepDown(which)
                if which.fsm().is_some() =>
            {
                waiting_for_hooks(global).client()?
            }
            _ => global.client()?,
        };
        let led = match self {
            Self::Show(which) => {
                let leaders = client.leaders(which.fsm()).await?;
                return print(global, &leaders, &leaders.groups);
            }
            Self::Spread => {
                let spreading = client.spread_leaders();
                let spread = progress::during("spreading leaders", spreading).await?;
                return print_spread(global, &spread);
            }
            Self::Transfer(transfer) => {
                let order = LeaderOrder {
                    to: transfer.to(&client).await?,
                    ..transfer.which.order()
                };
                client.transfer_leader(&order).await?
            }
            Self::StepDown(which) => client.step_down(&which.order()).await?,
            Self::Campaign(which) => client.campaign(&which.order()).await?,
            Self::Forget(which) => client.forget_leader(&which.order()).await?,
            Self::Verify(which) => client.verify_leader(&which.order()).await?,
        };
        print(global, &led, std::slice::from_ref(&led))
    }
}

fn print(
    global: &Global,
    json: &impl serde::Serialize,
    groups: &[Leadership],
) -> Result<(), Failure> {
    if global.json() {
        return console::json(json);
    }
    let mut rows = vec![
        ["FSM", "GROUP", "LEADER", "TERM"]
            .map(str::to_owned)
            .to_vec(),
    ];
    rows.extend(groups.iter().map(|group| {
        vec![
            group.fsm.clone().unwrap_or_else(|| "(directory)".into()),
            group.group.to_string(),
            group
                .leader
                .map_or_else(|| "-".into(), |leader| format!("n{leader}")),
            group.term.to_string(),
        ]
    }));
    console::data(&console::table(&rows))
}

fn print_spread(global: &Global, spread: &coracle_client::Spread) -> Result<(), Failure> {
    for failed in &spread.failed {
        console::say(&format!(
            "{} stays where it is: {}",
            failed.fsm, failed.reason
        ));
    }
    if global.json() {
        return console::json(spread);
    }
    for moved in &spread.moved {
        console::say(&format!("{}: n{} -> n{}", moved.fsm, moved.from, moved.to));
    }
    let mut rows = vec![["NODE", "LEADS"].map(str::to_owned).to_vec()];
    let leaders = spread.leaders.iter();
    rows.extend(leaders.map(|(node, count)| vec![format!("n{node}"), count.to_string()]));
    console::data(&console::table(&rows))
}

#[derive(Debug, Subcommand)]
#[command(after_help = "\
All but `list` act on the node that --endpoint names. A drained node hands its leaderships over and its
/readyz says 503, but it answers whoever still asks it. It stays drained until `undrain` or a restart.
`coracle members` adds and removes nodes.

Example:
  coracle node drain --endpoint http://127.0.0.1:7403")]
pub(super) enum Node {
    /// List the nodes: the same as `coracle members list`
    List,
    /// Hand over all leaderships, let replicas move away, and take no new ones
    #[command(after_help = "\
Returns when the leaderships are handed over. Fsms with a number of replicas then move theirs to
other nodes, where one can take them. Other fsms stay. The command names the replicas that are still on
the node, and why; `coracle placement show` repeats that list.
A restart needs no drain: a node that is stopped hands its leaderships over, and nothing is copied.")]
    Drain,
    /// Let the node take part again
    Undrain,
    /// Succeed if /readyz does, as the health check of a container; needs no token
    Ready,
}

impl Node {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let on = match self {
            Self::List => return members::list(&global.client()?, global).await,
            Self::Drain => true,
            Self::Undrain => false,
            Self::Ready => return ready(&global.node_client()?, global).await,
        };
        let client = waiting_for_hooks(global).node_client()?;
        let drained = client.drain(on).await?;
        let remaining = match on {
            true => remaining_on(&client, drained.node).await,
            false => Ok(Vec::new()),
        };
        if global.json() {
            let mut shown = serde_json::json!(drained);
            shown["remaining"] = serde_json::json!(remaining.ok());
            return console::json(&shown);
        }
        match remaining {
            Ok(all) => all
                .iter()
                .for_each(|replicas| console::say(&placement::remaining(replicas))),
            Err(reason) => console::say(&format!(
                "the replicas that remain on the node are unknown: {reason}"
            )),
        }
        if !drained.still_leads.is_empty() {
            let groups = Vec::from_iter(drained.still_leads.iter().copied().map(words::group));
            console::say(&format!(
                "it still leads {}: nobody could take over",
                groups.join(", ")
            ));
        }
        let state = if drained.draining {
            "drained"
        } else {
            "serving"
        };
        console::data(&format!("n{} {state}", drained.node))
    }
}

async fn remaining_on(client: &Client, node: u64) -> Result<Vec<RemainingReplicas>, String> {
    let answer = tokio::time::timeout(REMAINING_TIMEOUT, client.placement()).await;
    let mut placement = answer
        .map_err(|_| "the directory does not answer")?
        .map_err(|error| error.to_string())?;
    if placement.capacity.is_empty() {
        return Err("the node runs an older release".into());
    }
    placement.remaining.retain(|replicas| replicas.node == node);
    Ok(placement.remaining)
}

async fn ready(client: &Client, global: &Global) -> Result<(), Failure> {
    let probe = client.ready().await?;
    if !probe.ok {
        let failed = probe.checks.into_iter().filter(|check| !check.ok);
        let failed = failed.map(|it| format!("{}: {}", it.name, it.detail.unwrap_or_default()));
        return Err(Failure::other(format!(
            "not ready: {}",
            failed.collect::<Vec<_>>().join("; ")
        )));
    }
    match global.json() {
        true => console::json(&probe),
        false => console::data("ready"),
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
Returns when the asked node has applied everything that was acknowledged before the call, and prints
the log index. After that, `coracle query --stale` at this node reflects all of it.

Example:
  coracle barrier kv --endpoint http://127.0.0.1:7405")]
pub(super) struct Barrier {
    /// The fsm
    fsm: String,
}

impl Barrier {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        if global.is_elsewhere(global.endpoints()?, &self.fsm).await? {
            return Err(crate::discovery::no_replica(&self.fsm));
        }
        let barrier = global.node_client()?.barrier(&self.fsm).await?;
        if global.json() {
            console::json(&barrier)
        } else {
            let what = format!("the node has applied {} up to", self.fsm);
            console::index(barrier.index, &what)
        }
    }
}
