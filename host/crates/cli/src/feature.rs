//! `coracle feature`: enables features that an upgraded cluster does not enable automatically.

use clap::Subcommand;
use coracle_contract::printable;

use super::{Failure, Global, console};

#[derive(Debug, Subcommand)]
#[command(after_help = "\
A new cluster has all of these features enabled. `coracle health` reports features that an upgraded cluster
has not enabled. All nodes must be running, and no node can be downgraded to an earlier release afterwards.

Features:
  contention          messages and timers that keep a queue full cannot hold up waiting commands
  corrections         clients that keep a queue full cannot hold up messages from other fsms
  operations          restores and removals finish automatically, even while a node is down
  progress            more ways to retry, move and report work that would otherwise be stuck
  safeguards          clients that keep a queue full cannot hold up timers
  timer-order         overdue timers fire in the order of their due times
  verified-backups    `health` and metrics report when a backup was last test-restored

Examples:
  coracle feature use timer-order")]
pub(super) enum Feature {
    /// Enable a feature permanently
    Use {
        /// The name of the feature
        name: String,
    },
}

impl Feature {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let Self::Use { name } = self;
        let releases = global.client()?.use_feature(name).await?;
        if global.json() {
            return console::json(&releases);
        }
        console::message(&format!("the feature {} is in use", printable(name)));
        Ok(())
    }
}
