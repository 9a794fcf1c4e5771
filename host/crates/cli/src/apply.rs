//! `coracle apply`: sends commands to an fsm.

mod answers;
mod journal;
mod lines;
mod options;
pub(crate) mod source;

use std::path::PathBuf;

use clap::Args;
use serde_json::Map;

use super::{Failure, Global, console};

#[derive(Debug, Args)]
#[command(after_help = "\
Prints the fsm's reply. With -o json, the output is {\"index\":I,\"replayed\":BOOL,\"reply\":TEXT}, with
reply_base64 instead of reply if the reply is not UTF-8. A command is applied only once, even if the request
is retried.

With --lines, each non-empty line of the file is a command. The commands are applied in order and once each,
even if the leader changes. The load stops at the first line that fails. To continue an interrupted load, pass
--resume with the session that was printed at its start. Lines end in LF or CRLF, and keep all their other
characters. The file is UTF-8, or UTF-16 with a byte order mark. A load does not time out while the fsm keeps
applying commands.

Examples:
  coracle apply kv put boat coracle
  coracle apply kv --key order-17 put order 17     repeating this has no further effect
  coracle apply kv --lines commands.txt
  coracle apply kv --lines commands.txt --answers > answers.txt
  generate | coracle apply kv --lines - -o json")]
pub(super) struct Apply {
    /// The name of the fsm
    fsm: String,
    /// The command; its words are joined by single spaces. Put `--` before words that start with a dash
    #[arg(required_unless_present = "lines", allow_negative_numbers = true)]
    command: Vec<String>,
    /// An idempotency key: the command is not applied again if this key was already used
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Apply each line of a file, or of stdin (-), instead of a command
    #[arg(long, value_name = "FILE|-", conflicts_with_all = ["command", "key"])]
    lines: Option<PathBuf>,
    #[command(flatten)]
    options: options::LoadOptions,
}

impl Apply {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let client = global.client()?;
        if let Some(file) = &self.lines {
            return lines::run(&client, &self.fsm, file, &self.options, global.json()).await;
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
        console::add_reply_fields(&mut object, &applied.reply);
        console::json(&object)
    }
}
