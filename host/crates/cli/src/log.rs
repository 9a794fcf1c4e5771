//! `coracle log`: shows or saves the entries of an fsm's log.

use std::path::{Path, PathBuf};

use clap::Args;
use coracle_proto::{Entry, Index};
use serde_json::{Map, Value};

use super::calls::{Call, effect_text};
use super::display;
use super::history::{self, History};
use super::replay::replica::{self, LocalReplica};
use super::times::format_timestamp;
use super::{Failure, Global, console};
use coracle_node::entries::{self, Content};

#[derive(Debug, Args)]
#[command(after_help = "\
Each line shows the log index, the time, the caller (if the plugin uses callers) and the command. Commands
that arrived together share an index. Entries in parentheses were created by Coracle. Older entries are
replaced by snapshots; the setting `snapshot.retained_entries` controls how many are kept.

The log contains no replies. It does contain duplicate and out-of-order commands, which have no effect.
--outcomes replays the entries on a local copy, marks such commands, lists the timers that fired, and shows
the events and timers that each command or timer produced.

Examples:
  coracle log kv
  coracle log kv --from 1200 --outcomes
  coracle log kv --save kv.history           for `coracle replay`, which then needs no cluster")]
pub(super) struct Log {
    /// The name of the fsm, or a directory written by --save
    #[arg(value_name = "FSM|HISTORY")]
    source: PathBuf,
    /// The first log index to show [default: the oldest available]
    #[arg(
        long,
        value_name = "INDEX",
        default_value_t = 0,
        hide_default_value = true
    )]
    from: Index,
    /// The last log index to show [default: the newest]
    #[arg(long, value_name = "INDEX", default_value_t = Index::MAX, hide_default_value = true)]
    to: Index,
    /// Show the outcome of each command and timer
    #[arg(long)]
    outcomes: bool,
    /// Save the entries, the plugin and the preceding snapshot to a new directory
    #[arg(long, value_name = "FOLDER", conflicts_with_all = ["from", "to", "outcomes"])]
    save: Option<PathBuf>,
}

impl Log {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let json = global.json();
        if let Some(folder) = &self.save {
            return self.save(global, folder).await;
        }
        if self.outcomes {
            let history = History::load(global, &self.source).await?;
            let (from, to) = (self.from, self.to);
            return replica::run_on_plugin_thread(move || {
                replay_with_outcomes(&history, from, to, json)
            })
            .await;
        }
        if history::is_saved(&self.source) {
            let history = History::load(global, &self.source).await?;
            let wanted = history.entries.iter();
            let mut wanted = wanted.filter(|entry| (self.from..=self.to).contains(&entry.index));
            return wanted.try_for_each(|entry| show(entry, &[], json));
        }
        let fsm = self.source.to_string_lossy();
        let client = global.reading_client(&fsm).await?;
        history::catch_up(&client, &fsm).await;
        let mut from = self.from;
        loop {
            let page = history::page(&client, &fsm, from).await?;
            let wanted = page.iter().filter(|entry| entry.index <= self.to);
            wanted
                .into_iter()
                .try_for_each(|entry| show(entry, &[], json))?;
            match page.last() {
                Some(last) if last.index < self.to => from = last.index + 1,
                _ => return Ok(()),
            }
        }
    }

    async fn save(&self, global: &Global, folder: &Path) -> Result<(), Failure> {
        let fsm = self.source.to_string_lossy();
        history::save(&global.reading_client(&fsm).await?, &fsm, folder).await?;
        let saved = History::load(global, folder).await?.entries;
        let ends = (saved.first(), saved.last());
        let (first, last) = (
            ends.0.map(|entry| entry.index),
            ends.1.map(|entry| entry.index),
        );
        if global.json() {
            return console::json(&serde_json::json!({ "first": first, "last": last }));
        }
        let text = match (first, last) {
            (Some(first), Some(last)) => format!("entries {first} to {last} of {fsm}"),
            _ => format!("a snapshot of {fsm}, and no later entries"),
        };
        console::message(&format!("{} contains {text}", folder.display()));
        Ok(())
    }
}

fn replay_with_outcomes(
    history: &History,
    from: Index,
    to: Index,
    json: bool,
) -> Result<(), Failure> {
    let Some(plugin) = &history.plugin else {
        return Err(Failure::usage("a snapshot file contains no log entries"));
    };
    let plugin = replica::stage(&replica::engine()?, plugin)?;
    let mut side = LocalReplica::begin(&plugin, history, to)?;
    let first = history.entries.first().map(|entry| entry.index);
    if first.is_none_or(|first| from < first && from > 0) {
        let text = match first {
            Some(first) => format!("{first} is the first entry that can be replayed"),
            None => "no entry can be replayed".to_owned(),
        };
        console::message(&format!(
            "{text}; the entries that came before are covered only by a snapshot of this or an older plugin"
        ));
    }
    for entry in &history.entries {
        let Some(applied) = side.step()? else { break };
        if entry.index >= from {
            show(entry, &applied.calls, json)?;
        }
    }
    Ok(())
}

fn show(entry: &Entry, calls: &[Call], json: bool) -> Result<(), Failure> {
    match json {
        true => console::json(&object(entry, calls)),
        false => lines(entry, calls)
            .iter()
            .try_for_each(|line| console::data(line)),
    }
}

/// Formats an entry with one line per command or timer, and one line per effect.
pub(super) fn lines(entry: &Entry, calls: &[Call]) -> Vec<String> {
    let (time, content) = entries::content(entry);
    let time = time.map_or_else(
        || "-".to_owned(),
        |nanos| format_timestamp(nanos / 1_000_000_000),
    );
    let line = |who: &str, what: &str| format!("{:<8} {time:<20} {who:<12} {what}", entry.index);
    let mut lines = Vec::new();
    let mut add = |call: Option<&Call>, who: &str, what: &str| {
        let Some(call) = call else {
            return lines.push(line(who, what));
        };
        let result = display::outcome(&call.answer);
        lines.push(line(who, &format!("{what}  => {result}")));
        let effects = call.effects.iter();
        lines.extend(effects.map(|effect| line("-", &format!("  {}", effect_text(effect)))));
    };
    match content {
        Content::Other(text) => {
            // An entry with link receipts has its own outcome, and also fires the callbacks as timers.
            if !are_timers(calls) {
                add(calls.first(), "-", &text);
            }
            for (call, timer) in calls
                .iter()
                .filter_map(|call| Some(call).zip(call.timer.as_ref()))
            {
                add(
                    Some(call),
                    "-",
                    &format!("(timer) {}", display::text(&timer.command)),
                );
            }
        }
        Content::Commands(batch) => {
            for at in 0..batch.len() {
                let who = batch.caller(at).map_or("-".to_owned(), display::text);
                add(calls.get(at), &who, &display::text(batch.body(at)));
            }
        }
    }
    lines
}

fn are_timers(calls: &[Call]) -> bool {
    calls.first().is_some_and(|call| call.timer.is_some())
}

fn object(entry: &Entry, calls: &[Call]) -> Map<String, Value> {
    let (time, content) = entries::content(entry);
    let mut object = Map::new();
    object.insert("index".into(), entry.index.into());
    object.insert("term".into(), entry.term.into());
    object.insert("time".into(), time.into());
    match content {
        Content::Other(text) => {
            object.insert("text".into(), text.into());
            let (timers, own): (Vec<_>, Vec<_>) =
                calls.iter().partition(|call| call.timer.is_some());
            if !timers.is_empty() {
                let timer = |call: &Call| {
                    let mut timer = Map::new();
                    call.members(&mut timer);
                    Value::Object(timer)
                };
                object.insert("timers".into(), timers.into_iter().map(timer).collect());
            }
            if let Some(call) = own.first() {
                call.members(&mut object);
            }
        }
        Content::Commands(batch) => {
            let command = |at| {
                let mut command = Map::new();
                display::add_command_fields(&mut command, &batch, at);
                if let Some(call) = calls.get(at) {
                    call.members(&mut command);
                }
                Value::Object(command)
            };
            let commands = (0..batch.len()).map(command).collect();
            object.insert("commands".into(), Value::Array(commands));
        }
    }
    object
}
