//! `coracle timers`: lists the pending timers of an fsm.

use clap::Args;

use super::times::format_timestamp;
use super::{Failure, Global, console};

#[derive(Debug, Args)]
#[command(after_help = "\
Timers are listed in firing order. A dormant timer has failed, and is retried after an upgrade, after a change
of limits, or when its link has queue space. A refused timer waits for `coracle failed retry`. Long arguments
are shortened, except with `-o json`.

Example:
  coracle timers billing --limit 10")]
pub(super) struct Timers {
    /// The name of the fsm
    fsm: String,
    /// Continue after an earlier page, which prints this value
    #[arg(long, value_name = "CURSOR")]
    after: Option<String>,
    /// The maximum number of timers
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    limit: u16,
}

impl Timers {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let client = global.client()?;
        let page = client
            .pending_timers(&self.fsm, self.after.as_deref(), self.limit)
            .await?;
        if global.json() {
            return console::json(&page);
        }
        let mut lines = vec![
            ["DUE", "STATE", "METHOD", "ARGUMENTS"]
                .map(str::to_owned)
                .to_vec(),
        ];
        for timer in page.timers {
            let state = match (timer.refused, timer.dormant) {
                (true, _) => "refused",
                (false, true) => "dormant",
                (false, false) => "pending",
            };
            lines.push(vec![
                format_timestamp(timer.due_ms / 1000),
                state.to_owned(),
                timer.method,
                timer.arguments,
            ]);
        }
        console::data(&console::table(&lines))?;
        if let Some(next) = page.next {
            console::message(&format!("more timers follow; continue with --after {next}"));
        }
        Ok(())
    }
}
