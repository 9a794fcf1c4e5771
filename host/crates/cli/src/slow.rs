//! `coracle slow`: lists slow commands with a breakdown of their latency.

use clap::Args;
use coracle_client::SlowCommand;

use super::times::format_timestamp;
use super::{Failure, Global, console};

#[derive(Debug, Args)]
#[command(after_help = "\
Collects records from all nodes, for the fsms that you may read. Nodes keep the records until they stop, and
also write them to their logs. Times are in milliseconds:

  QUEUE   waiting for a leader, a quota or earlier commands, and forwarding to the leader
  LOG     writing to the leader's disk
  QUORUM  the additional time for replicating to a majority
  GUEST   running the plugin; GUEST and FUEL cover all SHARED commands of the log entry

Examples:
  coracle slow
  coracle slow kv --limit 5
  coracle config set metrics.slow_command_ms 100 --all-nodes")]
pub(super) struct Slow {
    /// Show only the commands of this fsm
    fsm: Option<String>,
    /// The number of most recent records to show
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=1000))]
    limit: u16,
}

impl Slow {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let slow = global
            .client()?
            .slow_commands(self.fsm.as_deref(), self.limit.into())
            .await?;
        if global.json() {
            return console::json(&slow);
        }
        for node in &slow.missing {
            console::message(&format!(
                "the records of n{node} are missing: the node does not respond, or runs an older release"
            ));
        }
        match (slow.threshold_ms, slow.commands.len()) {
            (0, _) => console::message("nothing is recorded while metrics.slow_command_ms is 0"),
            (ms, 0) => console::message(&format!("no command of {ms} ms or more is on record")),
            _ => {}
        }
        if slow.commands.is_empty() {
            return Ok(());
        }
        let head = "TIME FSM METHOD WHO INDEX RESULT TOTAL_MS QUEUE LOG QUORUM GUEST FUEL SHARED";
        let mut rows = vec![head.split(' ').map(str::to_owned).collect()];
        rows.extend(slow.commands.iter().rev().map(row));
        console::data(&console::table(&rows))
    }
}

fn row(command: &SlowCommand) -> Vec<String> {
    let (none, millis) = (|| "-".to_owned(), |millis: f64| format!("{millis:.1}"));
    let mut row = vec![
        format_timestamp(command.time_ms / 1000),
        command.fsm.clone(),
        command.method.clone().unwrap_or_else(none),
        command.principal.clone(),
        command.index.map_or_else(none, |index| index.to_string()),
        match command.count {
            1 => command.outcome.clone(),
            count => format!("{} x{count}", command.outcome),
        },
        millis(command.total_ms),
    ];
    match &command.entry {
        Some(entry) => {
            row.extend(
                [
                    entry.queue_ms,
                    entry.log_ms,
                    entry.quorum_ms,
                    entry.guest_ms,
                ]
                .map(millis),
            );
            row.extend([entry.fuel, entry.commands].map(|number| number.to_string()));
        }
        None => row.extend(vec![none(); 6]),
    }
    row
}
