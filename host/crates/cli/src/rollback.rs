//! `coracle fsm history` and `coracle fsm rollback`.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use clap::Args;
use coracle_client::{
    Client, ClientError, Code, DigestHex, FsmChange, Rollback as RollbackRequest, RollbackPlan,
    Way, WayBack,
};
use coracle_contract::printable;
use serde_json::json;
use tokio::time::timeout;

use super::failure::Exit;
use super::plan::{self, plugin, replay_lines, sections};
use super::times::{format_timestamp, span};
use super::{Failure, Global, console, progress, upgrade_status};

/// The timeout for the optional requests that locate the pre-upgrade state.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
#[command(after_help = "\
Without --code or --replay, shows what each rollback option would lose, and changes nothing. With either flag,
shows the losses, asks for confirmation if there are any, and prints the log index at which the old plugin
takes over.

Commands and timers are paused during the last part of a replay. A confirmation at the prompt is valid only if
nothing was written in the meantime, so use --yes for a busy fsm.

Examples:
  coracle fsm rollback kv
  coracle fsm rollback kv --code
  coracle fsm rollback kv --replay --yes")]
pub(super) struct Rollback {
    /// The name of the fsm
    pub(super) name: String,
    /// Run the old plugin on the current state
    #[arg(long, group = "way")]
    code: bool,
    /// Return to the state before the upgrade, and replay the later commands with the old plugin
    #[arg(long, group = "way")]
    replay: bool,
    /// Accept any losses without asking for confirmation
    #[arg(long, requires = "way")]
    yes: bool,
}

impl Rollback {
    pub(super) async fn run(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let following = match !self.code && is_kept_elsewhere(client, &self.name).await {
            true => Some(global.discovering_client().await?),
            false => None,
        };
        let client = following.as_ref().unwrap_or(client);
        let way = match (self.code, self.replay) {
            (true, _) => Way::Code,
            (_, true) => Way::Replay,
            _ => return self.compare(client, global).await,
        };
        let order = match self.yes {
            true => RollbackRequest::new(way, true),
            false => confirm(&self.plan(client, way).await?).await?,
        };
        let label = format!("rolling {} back", self.name);
        let done = client.roll_back(&self.name, &order);
        let done = upgrade_status::during(client, &self.name, &label, done).await?;
        if global.json() {
            return console::json(&done);
        }
        if self.yes {
            console::message(&text(&done.plan));
        }
        console::index(done.index, &format!("{} is rolled back at", self.name))
    }

    async fn plan(&self, client: &Client, way: Way) -> Result<RollbackPlan, ClientError> {
        let label = format!("testing --{way} on a copy of {}", self.name);
        progress::during(&label, client.plan_rollback(&self.name, way)).await
    }

    async fn compare(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let (mut plans, mut closed) = (Vec::new(), Vec::new());
        for way in [Way::Code, Way::Replay] {
            match self.plan(client, way).await {
                Err(ClientError::Problem(problem)) if problem.code == Code::Conflict => {
                    closed.push(WayBack::new(way, Some(problem.detail)))
                }
                Err(error) => {
                    // Print the plans so far, because the user may only need the other option.
                    if !global.json() {
                        plans
                            .iter()
                            .try_for_each(|plan| console::data(&text(plan)))?;
                    }
                    return Err(error.into());
                }
                Ok(plan) => plans.push(plan),
            }
        }
        if global.json() {
            console::json(&json!({ "plans": plans, "closed": closed }))?;
        } else {
            let closed = closed.into_iter().map(|option| {
                sections(&[(&format!("--{}", option.way), Vec::from_iter(option.reason))])
            });
            console::data(
                &plans
                    .iter()
                    .map(text)
                    .chain(closed)
                    .collect::<Vec<_>>()
                    .join("\n\n"),
            )?;
        }
        if plans.is_empty() {
            return Err(Failure::new(
                Exit::Conflict,
                "no rollback option is available",
            ));
        }
        let flags = Vec::from_iter(plans.iter().map(|plan| format!("--{}", plan.way)));
        console::message(&format!(
            "nothing has changed: choose a rollback option with {}",
            flags.join(" or ")
        ));
        Ok(())
    }
}

/// Returns whether the contacted node lacks the pre-upgrade state, so that another member must run the replay.
///
/// Prints a warning, because those members may be unreachable. This is not an error, because the endpoint may be a load
/// balancer.
async fn is_kept_elsewhere(client: &Client, fsm: &str) -> bool {
    if let Ok(Ok(history)) = timeout(STATUS_TIMEOUT, client.stale_history(fsm)).await
        && let Some(kept) = history.kept.filter(|kept| !kept.nodes.is_empty())
        && let Ok(Ok(status)) = timeout(STATUS_TIMEOUT, client.status()).await
        && !kept.nodes.contains(&status.node)
    {
        if client.endpoints().len() == 1 {
            let nodes = Vec::from_iter(kept.nodes.iter().map(|node| format!("n{node}")));
            console::message(&format!(
                "warning: n{} lacks the state from before the upgrade, so the replay needs {}; if the command \
                 hangs, pass that node's address with --endpoint",
                status.node,
                nodes.join(" or ")
            ));
        }
        return true;
    }
    false
}

/// Prints a plan, and asks for confirmation if it has losses.
async fn confirm(plan: &RollbackPlan) -> Result<RollbackRequest, Failure> {
    console::message(&text(plan));
    if plan.losses.is_empty() {
        // Allow commands that arrive after the plan, as long as nothing is lost.
        let mut order = plan.accept();
        order.through = None;
        return Ok(order);
    }
    if io::stdin().is_terminal() {
        console::message("Accept these losses? [y/N]");
        let line = tokio::task::spawn_blocking(|| io::stdin().lines().next()?.ok()).await;
        if line
            .ok()
            .flatten()
            .is_some_and(|line| matches!(&*line.trim().to_lowercase(), "y" | "yes"))
        {
            return Ok(plan.accept());
        }
    }
    Err(Failure::new(Exit::Conflict, "nothing has changed")
        .hint("add --yes to accept these losses"))
}

fn text(plan: &RollbackPlan) -> String {
    let (old, upgrade) = (plugin(&plan.to), plan.upgrade);
    let mut lines = vec![match plan.replay {
        None => {
            format!("{old} with the current state, including the changes that the new plugin made")
        }
        Some(_) => format!(
            "{old} with the state of index {upgrade} and the commands since; watchers are reset"
        ),
    }];
    lines.extend(plan.sampled.then(|| plan::SAMPLED.to_owned()));
    lines.extend(
        plan.closes_when
            .iter()
            .map(|event| format!("becomes unavailable when {event}")),
    );
    lines.extend(plan::changed_values(plan.changed_values.as_ref()));
    lines.extend(plan.replay.iter().flat_map(replay_lines));
    let losses = match plan.losses.is_empty() {
        true => vec!["none".to_owned()],
        false => plan.losses.clone(),
    };
    sections(&[(&format!("--{}", plan.way), lines), ("losses", losses)])
}

pub(super) async fn history(client: &Client, fsm: &str, global: &Global) -> Result<(), Failure> {
    let history = match client.history(fsm).await {
        Err(error) if error.code() == Some(Code::Unavailable) => {
            let stale = client.stale_history(fsm).await.map_err(|_| error)?;
            console::message(
                "warning: no leader has confirmed this history, so it may lack the newest changes",
            );
            stale
        }
        history => history?,
    };
    if global.json() {
        return console::json(&history);
    }
    let head = ["INDEX", "TIME", "BY", "CHANGE", "PLUGIN", "NOTES"]
        .map(str::to_owned)
        .to_vec();
    let rows: Vec<_> = std::iter::once(head)
        .chain(history.changes.iter().map(row))
        .collect();
    let kept = history.kept.iter().map(|kept| {
        let (old, until) = (plugin(&kept.plugin), format_timestamp(kept.until_ms / 1000));
        format!(
            "{old} until {until}, with {} of at most {} bytes",
            kept.bytes, kept.max_bytes
        )
    });
    let ways = history.ways.iter().flat_map(plan::way);
    // A table cell would truncate these reasons.
    let reasons = history.changes.iter().filter_map(|change| {
        let reason = change.probation.as_ref()?.reason.as_ref()?;
        Some(format!("at index {}: {reason}", change.index))
    });
    let below = sections(&[
        ("probation", reasons.collect()),
        ("kept", kept.collect()),
        ("rollback", ways.collect()),
    ]);
    console::data(&format!("{}\n\n{below}", console::table(&rows)))
}

fn row(change: &FsmChange) -> Vec<String> {
    let probation = change.probation.iter().map(|probation| {
        let (time, state) = (
            span(Duration::from_millis(probation.duration_ms)),
            probation.state.replace('_', " "),
        );
        format!("probation of {}% for {time}: {state}", probation.percent)
    });
    let dropped =
        (!change.dropped.is_empty()).then(|| format!("dropped {}", change.dropped.join(", ")));
    let cells = [
        change.index.to_string(),
        format_timestamp(change.time_ms / 1000),
        if change.by.is_empty() {
            "-"
        } else {
            &change.by
        }
        .to_owned(),
        change.kind.replace('_', " --"),
        plugin(&change.to),
        probation.chain(dropped).collect(),
    ];
    cells
        .iter()
        .map(|cell| printable(cell).into_owned())
        .collect()
}

/// Warns after an upgrade from the plugin `previous_plugin` if the cluster does not record upgrade histories yet.
pub(super) async fn warn_if_unrecorded(
    client: &Client,
    fsm: &str,
    previous_plugin: Option<DigestHex>,
) {
    // Check the stale history first, because fetching the current history tests both rollback options, which is slow.
    let stale = client.stale_history(fsm).await;
    if stale.is_ok_and(|history| history.changes.is_empty())
        && let Ok(history) = client.history(fsm).await
        && let (
            [],
            [
                WayBack {
                    reason: Some(why), ..
                },
                ..,
            ],
        ) = (&history.changes[..], &history.ways[..])
        && client
            .get_fsm(fsm)
            .await
            .is_ok_and(|info| Some(info.plugin) != previous_plugin)
    {
        console::message(&format!(
            "warning: this upgrade cannot be rolled back: {why}"
        ));
    }
}
