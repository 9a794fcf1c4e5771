//! `coracle leader`, `coracle node` and `coracle barrier`: manage leadership, drain nodes and wait for replicas.

use std::time::Duration;

use clap::{Args, Subcommand};
use coracle_client::{Client, LeaderOrder, Leadership, RemainingReplicas, node_id};

use super::{Failure, Global, console, display, members, placement, progress};

/// The default timeout for moving an fsm's leader. The leader first waits up to 30 seconds for webhook requests.
const LEADER_CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a drain waits for the list of remaining replicas, which needs a leader of the directory.
const REMAINING_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Subcommand)]
#[command(after_help = "\
Each fsm has its own leader. Without --fsm, these commands act on the leader of the cluster directory, which
stores the cluster's metadata. `campaign` and `forget` act on the node given by --endpoint.

Examples:
  coracle leader show
  coracle leader transfer n2 --fsm kv
  coracle leader spread")]
pub(super) enum Leader {
    /// Show the leader of each fsm, as seen by the contacted node
    Show(GroupArgs),
    /// Transfer leadership to another node, and wait until that node is the leader
    Transfer(Transfer),
    /// Transfer leadership to the most suitable node
    StepDown(GroupArgs),
    /// Start an election on the contacted node, and wait until that node is the leader
    Campaign(GroupArgs),
    /// Make the contacted node forget its leader until a leader contacts it again; for testing
    Forget(GroupArgs),
    /// Confirm with a majority that the leader is still current
    Verify(GroupArgs),
    /// Distribute the leaders of all fsms evenly over the nodes
    Spread,
}

/// Selects the Raft group on which a leadership command acts.
#[derive(Debug, Args)]
pub(super) struct GroupArgs {
    /// The name of the fsm [default: the cluster directory]
    #[arg(long, value_name = "NAME")]
    fsm: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct Transfer {
    /// The id (2 or n2) or name of the new leader [default: the most suitable node]
    node: Option<String>,
    #[command(flatten)]
    which: GroupArgs,
}

impl GroupArgs {
    /// Returns the fsm's name, or `None` for the cluster directory. The labels that other output and metrics use for
    /// the cluster directory also give `None`.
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

fn with_leader_change_timeout(global: &Global) -> Global {
    Global {
        timeout: global.timeout.or(Some(LEADER_CHANGE_TIMEOUT)),
        ..global.clone()
    }
}

impl Leader {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let client = match self {
            Self::Campaign(_) | Self::Forget(_) => global.node_client()?,
            Self::Spread => with_leader_change_timeout(global).client()?,
            Self::Transfer(Transfer { which, .. }) | Self::StepDown(which)
                if which.fsm().is_some() =>
            {
                with_leader_change_timeout(global).client()?
            }
            _ => global.client()?,
        };
        let leadership = match self {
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
        print(global, &leadership, std::slice::from_ref(&leadership))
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
        console::message(&format!(
            "cannot move the leader of {}: {}",
            failed.fsm, failed.reason
        ));
    }
    if global.json() {
        return console::json(spread);
    }
    for moved in &spread.moved {
        console::message(&format!("{}: n{} -> n{}", moved.fsm, moved.from, moved.to));
    }
    let mut rows = vec![["NODE", "LEADS"].map(str::to_owned).to_vec()];
    let leaders = spread.leaders.iter();
    rows.extend(leaders.map(|(node, count)| vec![format!("n{node}"), count.to_string()]));
    console::data(&console::table(&rows))
}

#[derive(Debug, Subcommand)]
#[command(after_help = "\
All commands except `list` act on the node given by --endpoint. A drained node transfers its leaderships and
returns 503 from /readyz, but still serves requests. The node stays drained until `undrain` or a restart. Use
`coracle members` to add and remove nodes.

Example:
  coracle node drain --endpoint http://127.0.0.1:7403")]
pub(super) enum Node {
    /// List the nodes: the same as `coracle members list`
    List,
    /// Move leaderships and replicas off the node, and accept no new ones
    #[command(after_help = "\
Waits until the node has transferred its leaderships. Fsms with a replica count then move their replicas to
other nodes where possible. Other fsms stay on the node. The command lists the remaining replicas with the
reasons, as does `coracle placement show`.

You do not need to drain a node before a restart: a node transfers its leaderships when it stops, and no data
is copied.")]
    Drain,
    /// Return a drained node to service
    Undrain,
    /// Exit with 0 if /readyz succeeds, for container health checks; needs no token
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
        let client = with_leader_change_timeout(global).node_client()?;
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
                .for_each(|replicas| console::message(&placement::remaining(replicas))),
            Err(reason) => console::message(&format!(
                "cannot list the replicas that remain on the node: {reason}"
            )),
        }
        if !drained.still_leads.is_empty() {
            let groups = Vec::from_iter(drained.still_leads.iter().copied().map(display::group));
            console::message(&format!(
                "the node still leads {}: no other node could take over",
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
        .map_err(|_| "the cluster directory did not respond")?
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
        let failed =
            failed.map(|check| format!("{}: {}", check.name, check.detail.unwrap_or_default()));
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
Waits until the contacted node has applied all previously acknowledged commands, and prints the log index.
Afterwards, `coracle query --stale` on that node reflects all of those commands.

Example:
  coracle barrier kv --endpoint http://127.0.0.1:7405")]
pub(super) struct Barrier {
    /// The name of the fsm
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
