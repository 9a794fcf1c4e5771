//! `coracle failed`: lists, retries and drops the timers and messages that have not succeeded.

use clap::{ArgGroup, Args, Subcommand};
use coracle_client::{FailedWorkChanged, FailedWorkOptions, FailedWorkSelection};

use super::display::count;
use super::times::format_timestamp;
use super::{Failure, Global, console};

#[derive(Debug, Subcommand)]
pub(super) enum Failed {
    /// List the failed timers and messages with their arguments
    #[command(after_help = "\
An fsm keeps a timer whose method refuses, waits or fails, and a message without a callback whose outcome is
not `ok`. Timers are listed first. Long arguments are shortened, except with `-o json`.

Example:
  coracle failed list bank --link savings")]
    List(List),
    /// Fire failed timers again, and send failed messages again
    #[command(after_help = "\
A message goes to the end of its link's queue, and keeps its id. Work that fails again is kept again.

Examples:
  coracle failed retry bank --all
  coracle failed retry bank --method charge")]
    Retry {
        #[command(flatten)]
        target: Target,
        /// Also send the messages with the outcome `unknown`, even if some may be applied twice
        #[arg(long)]
        resend: bool,
    },
    /// Discard failed timers and messages, so that their work is never done
    #[command(after_help = "\
Example:
  coracle failed drop bank --link savings")]
    Drop(Target),
}

#[derive(Debug, Args)]
pub(super) struct List {
    /// The name of the fsm
    fsm: String,
    /// Only the messages of this link
    #[arg(long, value_name = "NAME")]
    link: Option<String>,
    /// Only the timers and messages that call this method
    #[arg(long, value_name = "NAME")]
    method: Option<String>,
    /// Continue after an earlier page, which prints this value
    #[arg(long, value_name = "CURSOR")]
    after: Option<String>,
    /// The maximum number of items
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    limit: u16,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("selection").required(true).multiple(true)))]
pub(super) struct Target {
    /// The name of the fsm
    fsm: String,
    /// Only the item with this id, which `coracle failed list` shows; may be repeated
    #[arg(long = "id", value_name = "ID", group = "selection")]
    ids: Vec<String>,
    /// Only the messages of this link
    #[arg(long, value_name = "NAME", group = "selection")]
    link: Option<String>,
    /// Only the timers and messages that call this method
    #[arg(long, value_name = "NAME", group = "selection")]
    method: Option<String>,
    /// All failed timers and messages of the fsm
    #[arg(long, group = "selection", conflicts_with_all = ["ids", "link", "method"])]
    all: bool,
}

impl Failed {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let (changed, target, verb) = match self {
            Self::List(list) => return list.run(global).await,
            Self::Retry { target, resend } => {
                let (client, selection) = (global.client()?, target.selection());
                let retried = client.retry_failed_work(&target.fsm, &selection, *resend);
                (retried.await?, target, "is retrying")
            }
            Self::Drop(target) => {
                let (client, selection) = (global.client()?, target.selection());
                let dropped = client.drop_failed_work(&target.fsm, &selection);
                (dropped.await?, target, "has dropped")
            }
        };
        let found = changed.timers + changed.messages + changed.unknown + changed.blocked;
        if found == 0 && !target.ids.is_empty() {
            let problem = format!(
                "{} has no failed work with the id {}",
                target.fsm,
                target.ids.join(" or ")
            );
            return Err(
                Failure::other(problem).hint(&format!("see `coracle failed list {}`", target.fsm))
            );
        }
        if global.json() {
            return console::json(&changed);
        }
        for line in describe(&target.fsm, verb, &changed) {
            console::message(&line);
        }
        Ok(())
    }
}

impl List {
    async fn run(&self, global: &Global) -> Result<(), Failure> {
        let mut options = FailedWorkOptions::default();
        (options.link, options.method) = (self.link.clone(), self.method.clone());
        (options.after, options.limit) = (self.after.clone(), Some(self.limit));
        let page = global.client()?.failed_work(&self.fsm, &options).await?;
        if global.json() {
            return console::json(&page);
        }
        let titles = [
            "ID",
            "TIME",
            "LINK",
            "OUTCOME",
            "METHOD",
            "ARGUMENTS",
            "REASON",
        ];
        let mut lines = vec![titles.map(str::to_owned).to_vec()];
        for item in page.items {
            lines.push(vec![
                item.id,
                format_timestamp(item.time_ms / 1000),
                item.link.unwrap_or_else(|| "-".into()),
                item.outcome,
                item.method,
                item.arguments,
                item.reason,
            ]);
        }
        console::data(&console::table(&lines))?;
        if let Some(next) = page.next {
            let total = page.total;
            console::message(&format!(
                "there are {total} items; continue with --after {next}"
            ));
        }
        Ok(())
    }
}

impl Target {
    fn selection(&self) -> FailedWorkSelection {
        let mut selection = FailedWorkSelection::default();
        (selection.ids, selection.all) = (self.ids.clone(), self.all);
        (selection.link, selection.method) = (self.link.clone(), self.method.clone());
        selection
    }
}

fn describe(fsm: &str, verb: &str, changed: &FailedWorkChanged) -> Vec<String> {
    let (timers, messages) = (
        count(changed.timers, "timer"),
        count(changed.messages, "message"),
    );
    let mut lines = vec![format!("{fsm} {verb} {timers} and {messages}")];
    if changed.unknown > 0 {
        lines.push(format!(
            "warning: {} with the outcome `unknown` may already have been applied; --resend includes such messages",
            count(changed.unknown, "message")
        ));
    }
    if changed.blocked > 0 {
        lines.push(format!(
            "warning: {} found a link missing, held or full; see `coracle fsm links {fsm}`, and then retry again",
            count(changed.blocked, "message")
        ));
    }
    lines
}
