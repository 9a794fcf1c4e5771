//! `coracle apply`: commands for an fsm.

mod answers;
mod how;
mod lines;
pub(crate) mod source;

use std::path::PathBuf;

use clap::Args;
use serde_json::Map;

use super::{Failure, Global, console};

#[derive(Debug, Args)]
#[command(after_help = "\
Prints the answer of the fsm; with -o json {\"index\":I,\"replayed\":BOOL,\"reply\":TEXT}, or reply_base64
where the answer is not UTF-8. A command is applied once, however often it has to be sent.

With --lines each line of the file is a command; blank lines are skipped. They are applied in their
order and each once, also when the leader changes. Nothing is applied after a line that fails. A load
that was interrupted goes on with --resume and the session that it named when it began. The file may
be UTF-8 or UTF-16, and its lines may end in LF, CRLF or CR; blanks at their ends are left out.

Examples:
  coracle apply kv put boat coracle
  coracle apply kv --key order-17 put order 17     the same key is applied once
  coracle apply kv --lines commands.txt
  coracle apply kv --lines commands.txt --answers > answers.txt
  generate | coracle apply kv --lines - -o json")]
pub(super) struct Apply {
    /// The fsm
    fsm: String,
    /// The words of the command, joined by single spaces; after `--` they may begin with a dash
    #[arg(required_unless_present = "lines", allow_negative_numbers = true)]
    command: Vec<String>,
    /// Apply the command only if none with the same key was applied before
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Apply each line of a file, or of stdin (-), instead of a command
    #[arg(long, value_name = "FILE|-", conflicts_with_all = ["command", "key"])]
    lines: Option<PathBuf>,
    #[command(flatten)]
    how: how::How,
}

impl Apply {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let client = global.client()?;
        if let Some(file) = &self.lines {
            return lines::run(&client, &self.fsm, file, &self.how, global.json()).await;
        }
        let command = self.command.join(" ").into();
        let applied = match &self.key {
            Some(key) => client.apply_with_key(&self.fsm, command, key).await?,
            None => client.apply(&self.fsm, command).await?,
        };
        if !global.json() {
            return console::bytes(&applied.reply);
        }
        let mut object = Map::new();
        object.insert("index".into(), applied.index.into());
        object.insert("replayed".into(), applied.replayed.into());
        console::reply_members(&mut object, &applied.reply);
        console::json(&object)
    }
}
