//! `coracle time`: recovers from incorrect clocks.

use std::time::Duration;

use clap::Subcommand;
use coracle_client::{ClocksAccepted, StatusReport, TimeAhead};
use coracle_contract::printable;

use super::times::span;
use super::{Failure, Global, console, status};

/// The maximum number of groups named on one line of `status`.
const MAX_NAMED: usize = 5;

const REWIND_EFFECTS: &str = "\
After a rewind, an fsm sees its time run backwards once, even on its monotonic clock. Stored data does not
change: expired locks and leases stay expired, and those granted while the time was ahead last until their
incorrect expiry date, unless a command releases them. Tokens and tickets that expired under the incorrect
time are gone. All others keep their remaining lifetime.";

#[derive(Debug, Subcommand)]
#[command(after_help = "\
Nodes compare their clocks, so a single incorrect clock does no harm. These commands handle the cases that a
majority of the nodes cannot resolve. `coracle status` tells you when to run them.

Examples:
  coracle time accept           the clocks have jumped, and are right now
  coracle time rewind           show which fsms are ahead, and the effects of a rewind
  coracle time rewind --yes")]
pub(super) enum Time {
    /// Make nodes trust their clocks again after a jump
    Accept,
    /// Rewind the time of fsms and of the cluster directory where it is ahead of the clocks
    Rewind {
        /// Perform the rewind; without --yes, nothing is written
        #[arg(long)]
        yes: bool,
    },
}

impl Time {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Accept => accept(global).await,
            Self::Rewind { yes: false } => preview_rewind(global).await,
            Self::Rewind { yes: true } => rewind(global).await,
        }
    }
}

async fn accept(global: &Global) -> Result<(), Failure> {
    let done = global.client()?.accept_clocks().await?;
    if global.json() {
        return console::json(&done);
    }
    let ClocksAccepted {
        accepted, silent, ..
    } = &done;
    print_accepted(accepted);
    if accepted.is_empty() {
        console::message("no node is ignoring a clock jump");
    }
    for node in silent {
        console::message(&format!("warning: n{node} does not answer"));
    }
    Ok(())
}

async fn preview_rewind(global: &Global) -> Result<(), Failure> {
    let views = status::fetch_cluster_status(global).await?;
    let reports = || views.iter().filter_map(|view| view.status.as_ref().ok());
    if global.json() {
        let clocks =
            reports().map(|report| serde_json::json!({"node": report.node, "clock": report.clock}));
        console::json(&serde_json::json!({"nodes": Vec::from_iter(clocks)}))?;
    } else if reports().all(|report| report.clock.is_none()) {
        console::data(
            "nothing to rewind: the contacted nodes report no fsm with a timestamp in the future",
        )?;
    } else {
        console::data(&Vec::from_iter(reports().flat_map(warnings)).join("\n"))?;
    }
    console::message(REWIND_EFFECTS);
    console::message(
        "Nothing was written. Once the clocks are correct, run: coracle time rewind --yes",
    );
    Ok(())
}

async fn rewind(global: &Global) -> Result<(), Failure> {
    let done = global.client()?.rewind_time().await?;
    print_accepted(&done.accepted);
    if global.json() {
        console::json(&done)?;
    } else {
        for group in &done.groups {
            let (name, by) = (name(group), format_time_ahead(group));
            console::data(&format!("the time of {name} was rewound by {by}"))?;
        }
    }
    console::message(match done.groups.is_empty() {
        true => "nothing to rewind: no time is ahead of the clocks",
        false => REWIND_EFFECTS,
    });
    Ok(())
}

fn print_accepted(nodes: &[u64]) {
    for node in nodes {
        console::message(&format!("n{node} trusts its clock again"));
    }
}

/// Returns the clock warnings for `status`. A wrong clock is reported separately, as a reason not to lead.
pub(super) fn warnings(report: &StatusReport) -> Vec<String> {
    let (node, Some(clock)) = (report.node, &report.clock) else {
        return Vec::new();
    };
    let mut lines = Vec::new();
    if !["trusted", "wrong"].contains(&clock.standing.as_str()) {
        lines.push(format!("n{node}: {}", printable(&clock.detail)));
    }
    if let Some(furthest) = clock.ahead.iter().max_by_key(|group| group.ahead_ms) {
        let mut names: Vec<_> = clock.ahead.iter().take(MAX_NAMED).map(name).collect();
        let more = clock.ahead.len() - names.len();
        names.extend((more > 0).then(|| format!("{more} more")));
        lines.push(format!(
            "n{node} finds the time of {} up to {} ahead of the clocks, so that time is paused until the clocks \
             catch up; see `coracle time rewind`",
            names.join(", "),
            format_time_ahead(furthest)
        ));
    }
    lines
}

fn name(group: &TimeAhead) -> String {
    printable(group.fsm.as_deref().unwrap_or("the directory")).to_string()
}

fn format_time_ahead(group: &TimeAhead) -> String {
    span(Duration::from_millis(group.ahead_ms))
}
