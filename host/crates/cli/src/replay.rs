//! `coracle replay`: checks whether a new build of a plugin produces the same outcomes as the old build.

mod bundle;
pub(super) mod replica;

use std::path::PathBuf;

use bytes::Bytes;
use clap::Args;
use coracle_contract::rows::Rows;
use coracle_contract::{Digest, FILL_INDEXES};
use coracle_driver::fsm::{DifferenceSummary, RoundTripError, Unverified, compare_rows};
use coracle_proto::{Entry, Index};
use serde_json::{Map, Value};

use self::replica::LocalReplica;
use super::calls::{Call, effect_text};
use super::display;
use super::history::History;
use super::{Failure, Global, console, plugin, progress};
use coracle_node::entries::{self, Content};

#[derive(Debug, Args)]
#[command(after_help = "\
Both builds run on a local copy, so the fsm is not affected. The new build starts from the state that the old
build had before the first entry. Both then apply the same entries, with the same time and random numbers as
in the cluster. Finally, the new build must restore the old build's final state, as in an upgrade. The exit
code is 1 if that restore fails or silently ignores a field, if any outcome differs, or if the final table
rows differ.

A command's outcome includes its events and timers. Timers that fire are compared like commands.

A cluster keeps only recent entries, which `coracle log FSM` shows. A saved snapshot contains no entries, so
replaying it only checks that the new build can restore it.

A diverged replica saves a diagnostic bundle, which contains its history and hashes of its outcomes. Replay a
bundle without --plugin to find the first entry for which this machine produces a different outcome.

Examples:
  coracle replay kv --plugin kv-v2.wasm
  coracle log kv --save kv.history && coracle replay kv.history --plugin kv-v2.wasm
  coracle replay kv.snapshot --plugin kv-v2.wasm
  coracle replay n3/data/diverged/g9-1200")]
pub(super) struct Replay {
    /// The name of the fsm, a directory from `coracle log --save`, or a saved snapshot; the last two need no cluster
    #[arg(value_name = "FSM|HISTORY|SNAPSHOT")]
    source: PathBuf,
    /// The new build: a file, or the digest of an uploaded plugin. Omit it to replay a diverged replica's diagnostic
    /// bundle, which contains its own plugin
    #[arg(long, value_name = "FILE")]
    plugin: Option<PathBuf>,
    /// The first log index to replay with the new build [default: the oldest available]
    #[arg(long, value_name = "INDEX", requires = "plugin")]
    from: Option<Index>,
    /// The last log index to replay [default: the newest]
    #[arg(long, value_name = "INDEX", requires = "plugin")]
    to: Option<Index>,
}

/// The results of a replay.
#[derive(Debug, Default)]
struct ReplayReport {
    /// The first and last index that both builds applied.
    range: Option<(Index, Index)>,
    commands: u64,
    /// The number of timers that fired in the old build.
    timers: u64,
    differences: u64,
    first: Option<Difference>,
    /// The rows that differ after the last entry.
    rows: DifferenceSummary<String, String>,
    /// The reason why the new build cannot restore the old build's state.
    cannot_restore: Option<String>,
    /// The reason why the restored state could not be checked for completeness.
    not_verified: Option<String>,
    /// The hash of the old build's outcomes.
    chain: Option<String>,
}

#[derive(Debug)]
struct Difference {
    entry: Entry,
    /// The position of the command or timer within the entry.
    at: usize,
    /// The old build's result, or `None` if only the new build fired a timer at this position.
    old: Option<Call>,
    new: Option<Call>,
}

impl Replay {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let Some(new) = &self.plugin else {
            return bundle::run(global, &self.source).await;
        };
        let new = plugin::read_or_fetch(global, new).await?;
        let history = History::load(global, &self.source).await?;
        let (from, to) = self.range(&history)?;
        let replay = replica::run_on_plugin_thread(move || replay(&history, &new, from, to));
        let found = progress::during("replaying", replay).await?;
        match global.json() {
            true => console::json(&found.object())?,
            false => console::data(&found.text())?,
        }
        found.verdict()
    }

    fn range(&self, history: &History) -> Result<(Index, Index), Failure> {
        let (Some(first), Some(last)) = (history.entries.first(), history.entries.last()) else {
            return match (self.from, self.to) {
                (None, None) => Ok((0, 0)),
                _ => Err(Failure::usage(
                    "cannot use --from or --to: the source contains no log entries",
                )),
            };
        };
        let (from, to) = (self.from, self.to);
        let (from, to) = (from.unwrap_or(first.index), to.unwrap_or(last.index));
        if first.index <= from && from <= to && to <= last.index {
            return Ok((from, to));
        }
        let (first, last) = (first.index, last.index);
        let text = format!(
            "cannot replay entries {from} to {to}: only entries {first} to {last} are available"
        );
        Err(Failure::usage(text))
    }
}

fn replay(history: &History, new: &Bytes, from: Index, to: Index) -> Result<ReplayReport, Failure> {
    let (engine, digest) = (replica::engine()?, plugin::digest(new));
    let new = &replica::stage(&engine, new)?;
    let mut found = ReplayReport::default();
    let begin = history.snapshot.as_deref();
    let plugin = history.plugin.as_ref();
    let Some(plugin) = plugin.filter(|_| !history.entries.is_empty()) else {
        found.take_over(LocalReplica::from_snapshot(new, begin)?, digest)?;
        return Ok(found);
    };
    let plugin = replica::stage(&engine, plugin)?;
    let mut old = LocalReplica::begin(&plugin, history, from - 1)?;
    old.finish()?;
    let taken_over = match old.runs() {
        true => old.hand_over(new)?,
        false => {
            let mut fresh = LocalReplica::begin(new, history, from - 1)?;
            fresh.finish()?;
            Ok(fresh)
        }
    };
    let new_side = match taken_over {
        Ok(side) => side,
        Err(reason) => {
            found.cannot_restore = Some(reason);
            return Ok(found);
        }
    };
    found.range = Some((from, to));
    old.enqueue(history, to);
    let rows = found.compare(&mut old, new_side, history, to)?;
    found.compare_rows(&old, &rows)?;
    found.chain = Some(old.chain());
    if old.runs() {
        let successor = old.hand_over(new)?;
        // Compare again, because the new build's migration of the rows does not count as a difference.
        if let (Ok(successor), 1..) = (&successor, found.rows.count) {
            found.compare_rows(successor, &rows)?;
        }
        found.take_over(successor, digest)?;
    }
    Ok(found)
}

impl ReplayReport {
    /// Records whether the new build, identified by `digest`, restored the old build's state completely.
    fn take_over(
        &mut self,
        new: Result<LocalReplica, String>,
        digest: Digest,
    ) -> Result<(), Failure> {
        match new.map(|new| new.rehearse(digest)) {
            Err(reason) => self.cannot_restore = Some(reason),
            Ok(finding) => match finding? {
                Ok(()) => {}
                Err(RoundTripError::Unverified(doubt))
                    if !matches!(doubt, Unverified::Ignored { .. }) =>
                {
                    self.not_verified = Some(doubt.to_string());
                }
                Err(loss) => self.cannot_restore = Some(loss.to_string()),
            },
        }
        Ok(())
    }

    fn compare_rows(&mut self, old: &LocalReplica, new: &Rows) -> Result<(), Failure> {
        let compared = compare_rows([old.rows(), new.clone()]);
        self.rows = compared.map_err(|error| Failure::other(error.to_string()))?;
        Ok(())
    }

    /// Applies the entries up to `to` to both builds and records the differences. Returns the new build's final rows.
    fn compare(
        &mut self,
        old: &mut LocalReplica,
        mut new: LocalReplica,
        history: &History,
        to: Index,
    ) -> Result<Rows, Failure> {
        new.enqueue(history, to);
        while let (Some(mut was), Some(mut is)) = (old.step()?, new.step()?) {
            was.calls.retain(|call| !fills_indexes(call));
            is.calls.retain(|call| !fills_indexes(call));
            if let (_, Content::Commands(batch)) = entries::content(&was.entry) {
                self.commands += batch.len() as u64;
            }
            self.timers += was.calls.iter().filter(|call| call.timer.is_some()).count() as u64;
            for at in 0..was.calls.len().max(is.calls.len()) {
                let (old, new) = (was.calls.get(at), is.calls.get(at));
                if old.zip(new).is_some_and(|(old, new)| old.is_like(new)) {
                    continue;
                }
                self.differences += 1;
                self.first.get_or_insert_with(|| Difference {
                    entry: was.entry.clone(),
                    at,
                    old: old.cloned(),
                    new: new.cloned(),
                });
            }
        }
        Ok(new.rows())
    }

    /// Formats the results as text.
    fn text(&self) -> String {
        let mut lines = Vec::new();
        if let Some((from, to)) = self.range {
            let (commands, differences) = (self.commands, self.differences);
            let timers = match self.timers {
                0 => String::new(),
                timers => format!(", timers: {timers}"),
            };
            lines.push(format!(
                "entries {from} to {to}, commands: {commands}{timers}, outcomes that differ: {differences}"
            ));
        }
        if self.commands + self.timers == 0 && self.cannot_restore.is_none() {
            lines.push("there were no commands to compare".to_owned());
        }
        if let Some(first) = &self.first {
            let index = first.entry.index;
            lines.push(format!("first at entry {index}: {}", first.command()));
            for (name, call) in first.sides() {
                lines.extend(side_lines(name, call));
            }
        }
        if self.rows.count > 0 {
            lines.push(format!("differences in the tables: {}", self.rows.count));
        }
        for row in &self.rows.examples {
            let [old, new] =
                [&row.was, &row.would_be].map(|value| value.as_deref().unwrap_or("nothing"));
            lines.push(format!("  {}: old {old}, new {new}", row.at));
        }
        // The reasons contain untrusted text from the plugin.
        let because =
            |what: &str, why: &str| format!("{what}: {}", console::printable_lines(why, "  "));
        lines.push(match &self.cannot_restore {
            None => "the new build can read the state".to_owned(),
            Some(why) => because("the new build cannot take over the state", why),
        });
        lines.extend(
            self.not_verified
                .iter()
                .map(|why| because("not verified", why)),
        );
        lines.join("\n")
    }

    /// Formats the results as JSON.
    fn object(&self) -> Map<String, Value> {
        let first = self.first.as_ref().map(Difference::object);
        let fields: [(&str, Value); 9] = [
            ("from", self.range.map(|range| range.0).into()),
            ("to", self.range.map(|range| range.1).into()),
            ("commands", self.commands.into()),
            ("timers", self.timers.into()),
            ("differences", self.differences.into()),
            ("first", first.map_or(Value::Null, Value::Object)),
            ("cannot_restore", self.cannot_restore.clone().into()),
            ("not_verified", self.not_verified.clone().into()),
            ("chain", self.chain.clone().into()),
        ];
        let rows = (self.rows.count > 0).then(|| ("table_differences", self.rows.count.into()));
        let fields = fields.into_iter().chain(rows);
        fields
            .map(|(name, value)| (name.to_owned(), value))
            .collect()
    }

    fn verdict(&self) -> Result<(), Failure> {
        match (self.differences, &self.cannot_restore) {
            (0, None) if self.rows.count > 0 => {
                Err(Failure::other("the new build writes different rows"))
            }
            (0, None) => Ok(()),
            (_, Some(_)) => Err(Failure::other("the new build cannot replace the old one")),
            (_, None) => Err(Failure::other("the new build produces different outcomes")),
        }
    }
}

impl Difference {
    fn command(&self) -> String {
        match entries::content(&self.entry).1 {
            Content::Commands(batch) => display::text(batch.body(self.at)),
            Content::Other(text) => text,
        }
    }

    fn object(&self) -> Map<String, Value> {
        let mut object = Map::new();
        object.insert("index".into(), self.entry.index.into());
        match entries::content(&self.entry).1 {
            Content::Commands(batch) => display::add_command_fields(&mut object, &batch, self.at),
            Content::Other(text) => drop(object.insert("text".into(), text.into())),
        }
        for (name, call) in self.sides() {
            let mut side = Map::new();
            if let Some(call) = call {
                call.members(&mut side);
            }
            object.insert(name.into(), side.into());
        }
        object
    }

    fn sides(&self) -> [(&'static str, Option<&Call>); 2] {
        [("old", self.old.as_ref()), ("new", self.new.as_ref())]
    }
}

/// Returns whether a call is the SDK's index backfill, which only builds with indexes perform.
fn fills_indexes(call: &Call) -> bool {
    call.timer
        .as_ref()
        .is_some_and(|timer| timer.command == FILL_INDEXES)
}

/// Formats one build's result for a command or timer.
fn side_lines(name: &str, call: Option<&Call>) -> Vec<String> {
    let Some(call) = call else {
        return vec![format!("  {name}  no timer fires")];
    };
    let timer = call
        .timer
        .as_ref()
        .map(|timer| display::text(&timer.command));
    let timer = timer.map_or_else(String::new, |command| format!("{command}  => "));
    let head = format!("  {name}  {timer}{}", display::outcome(&call.answer));
    let effects = call.effects.iter().map(effect_text);
    let effects = effects.map(|text| format!("         {text}"));
    std::iter::once(head).chain(effects).collect()
}

#[cfg(test)]
mod tests {
    use coracle_contract::rows::Row;

    use super::*;

    #[test]
    fn other_rows_fail_a_replay_whose_outcomes_are_equal() {
        let found = |values: [&str; 2]| {
            let both = values.map(|value| {
                let (mut rows, row) = (Rows::default(), Row::new(1, value.as_bytes()));
                rows.put("orders", b"a", row, u64::MAX).unwrap();
                rows
            });
            ReplayReport {
                rows: compare_rows(both).unwrap(),
                ..ReplayReport::default()
            }
        };
        assert!(found(["[1,2]", "[1, 2]"]).verdict().is_ok());
        let other = found(["[1,2]", "[1,3]"]);
        assert!(other.verdict().is_err());
        assert!(other.text().contains("in the tables: 1\n  orders["));
        assert_eq!(other.object()["table_differences"], 1);
    }

    #[test]
    fn the_reason_of_a_guest_stays_text() {
        let found = ReplayReport {
            cannot_restore: Some("no\x1b[2J\nthe new build can read the state".into()),
            ..ReplayReport::default()
        };
        let shown = "the new build cannot take over the state: no\\u{1b}[2J\n  the new build can read the state";
        assert_eq!(found.text(), shown);
    }
}
