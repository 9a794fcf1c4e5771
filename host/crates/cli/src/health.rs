//! `coracle health`: reports the cluster's health as a summary and an exit code.

use std::time::Duration;

use clap::Args;
use coracle_client::{ClientError, Code, Condition, Health as HealthReport};
use coracle_contract::printable;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::failure::Exit;
use super::{Failure, Global, console, parse_timeout};

/// The interval between checks with `--wait`.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
#[command(after_help = "\
The contacted node checks all other nodes and all fsms, including those of tenants. This works without a
leader and requires the role `monitor`. The exit codes are:
  0  healthy
  1  degraded: all fsms are serving, but there is a problem
  7  unavailable: the cluster directory or an fsm cannot accept commands
  3  no endpoint can be reached
  4  the token is invalid or lacks the required role

Examples:
  coracle health
  coracle health --wait 5m        after a restart, before the next node is stopped")]
pub(super) struct Health {
    /// Wait up to this long for the cluster to become healthy, e.g. 30s, 5m. Findings about an application's work or
    /// limits, stalled moves, replicas that lack nodes, failed probations, and damaged or unverified backups are then
    /// shown but do not affect the exit code
    #[arg(long, value_name = "DURATION", value_parser = parse_timeout)]
    wait: Option<Duration>,
}

impl Health {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let deadline = Instant::now() + self.wait.unwrap_or_default();
        let report = loop {
            let report = fetch_health(global).await;
            let is_final = match &report {
                Ok(report) => is_settled(report),
                Err(failure) => matches!(failure.exit, Exit::Usage | Exit::Forbidden),
            };
            if is_final || Instant::now() >= deadline {
                break report?;
            }
            sleep(POLL_INTERVAL).await;
        };
        match global.json() {
            true => console::json(&report)?,
            false => console::data(&text(&report))?,
        }
        let exit = match report.condition {
            Condition::Healthy => return Ok(()),
            _ if self.wait.is_some() && is_settled(&report) => return Ok(()),
            Condition::Degraded => Exit::Other,
            _ => Exit::Unavailable,
        };
        Err(Failure::new(
            exit,
            format!("the cluster is {}", report.condition),
        ))
    }
}

/// Returns whether the cluster is healthy apart from long-lived findings, such as a tenant's dormant timer. Such
/// findings must not block a rolling upgrade.
fn is_settled(report: &HealthReport) -> bool {
    let mut wrong = report
        .findings
        .iter()
        .filter(|finding| finding.condition > Condition::Healthy)
        .peekable();
    report.condition == Condition::Healthy
        || (wrong.peek().is_some() && wrong.all(|finding| finding.lasting))
}

/// Queries all endpoints concurrently, and prefers a report that covers a majority over that of a partitioned node.
async fn fetch_health(global: &Global) -> Result<HealthReport, Failure> {
    let mut requests = JoinSet::new();
    for endpoint in global.endpoints()? {
        let client = global.client_of(vec![endpoint])?;
        requests.spawn(async move { client.health().await });
    }
    let mut best = Err(ClientError::Unreachable(Vec::new()));
    while let Some(Ok(answer)) = requests.join_next().await {
        best = match (answer, best) {
            (Ok(report), _) if report.answering * 2 > report.nodes => return Ok(report),
            (Ok(report), _) | (Err(_), Ok(report)) => Ok(report),
            (Err(_), Err(error @ ClientError::Problem(_))) | (Err(error), Err(_)) => Err(error),
        };
    }
    best.map_err(|error| match error.code() {
        Some(Code::NotFound) => Failure::from(error)
            .hint("the node runs an earlier release: use --endpoint to contact an upgraded node"),
        _ => error.into(),
    })
}

fn text(report: &HealthReport) -> String {
    let survives = match report.survives {
        _ if report.condition >= Condition::Unavailable => String::new(),
        1 => "; it survives 1 more failure".to_owned(),
        count => format!("; it survives {count} more failures"),
    };
    let (condition, up, all) = (report.condition, report.answering, report.nodes);
    let mut lines = vec![format!(
        "{condition}: {up} of {all} nodes respond, according to n{}{survives}",
        report.node
    )];
    if let Some(fsms) = report.fsms.filter(|fsms| fsms.available < fsms.total) {
        lines.push(format!("fsms: {fsms}"));
    }
    if let Some(age) = report.backup_verified_age_seconds {
        let age = crate::times::span(Duration::from_secs(age));
        lines.push(format!("the newest verified backup is {age} old"));
    }
    for finding in &report.findings {
        lines.push(format!("- {}", printable(&finding.problem)));
        lines.push(format!("  what to do: {}", printable(&finding.remedy)));
    }
    if report.condition == Condition::Healthy && report.survives == 0 {
        lines.push("to survive a failure, the cluster and each fsm need three voters, and a spare zone if \
             commits wait for zones: see `coracle ticket create --help` to add nodes, and \
             `coracle fsm place --replicas` to add replicas".into());
    }
    lines.join("\n")
}
