//! `coracle fsm pause` and `coracle fsm resume`.

use clap::Args;
use coracle_client::{Client, PauseSet};

use crate::restore::links::warn_about_held_links;
use crate::{Failure, Global, console};

#[derive(Debug, Args)]
#[command(after_help = "\
A paused fsm answers queries and retries of commands that it has already applied. It can be backed up, upgraded
and rolled back. It fires no timers, sends no messages, and refuses new commands with exit code 6. Messages to it
stay queued at their senders. The pause lasts until `coracle fsm resume`, also across restarts.

Example:
  coracle fsm pause kv")]
pub(crate) struct Pause {
    /// The name of the fsm
    name: String,
}

impl Pause {
    pub(super) async fn run(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let set = client.pause_fsm(&self.name).await?;
        print(global, set, &format!("{} is paused from", self.name))
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
The fsm accepts commands and sends its queued messages again. Timers that became due during the pause fire at
once; `coracle timers FSM` lists them beforehand.

Example:
  coracle fsm resume kv")]
pub(crate) struct Resume {
    /// The name of the fsm
    name: String,
}

impl Resume {
    pub(super) async fn run(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let set = client.resume_fsm(&self.name).await?;
        warn_about_held_links(client, &self.name).await;
        print(global, set, &format!("{} runs from", self.name))
    }
}

fn print(global: &Global, set: PauseSet, sentence: &str) -> Result<(), Failure> {
    match global.json() {
        true => console::json(&set),
        false => console::index(set.index, sentence),
    }
}
