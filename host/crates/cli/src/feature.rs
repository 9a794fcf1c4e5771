//! `coracle feature`: what an upgraded cluster takes up only when it is told to.

use clap::Subcommand;
use coracle_contract::printable;

use super::{Failure, Global, console};

#[derive(Debug, Subcommand)]
#[command(after_help = "\
A new cluster has all of these from the start. `coracle health` says when an upgraded one lacks any.
All nodes must be up, and none can go back to an earlier release afterwards.

Features:
  operations          restores and removals finish by themselves, even while a node is down
  progress            more ways to retry, move and report work that would otherwise be stuck
  timer-order         overdue timers fire in the order of their due times
  verified-backups    `health` and metrics say when a backup was last restored on trial

Examples:
  coracle feature use timer-order")]
pub(super) enum Feature {
    /// Bring a feature into use, for good
    Use {
        /// Its name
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
        console::say(&format!("the feature {} is in use", printable(name)));
        Ok(())
    }
}
