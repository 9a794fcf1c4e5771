//! `coracle watch`: streams the events of an fsm.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io::{self, Write as _};
use std::time::Duration;

use clap::Args;
use coracle_client::{FsmEvent, WatchFrom, parse_duration};
use coracle_contract::printable;
use serde_json::value::RawValue;
use tracing::field::Field;
use tracing::instrument::WithSubscriber as _;
use tracing::{Dispatch, Event, Subscriber};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

use super::{Failure, Global, console, exact};

#[derive(Debug, Args)]
#[command(after_help = "\
Prints one line per event, with its log index, topic and data. With -o json, each line also contains a cursor
for --after. If a node fails, the watch continues on another node without gaps or duplicates. If that is
impossible, the watch ends with the error `reset` or `compacted`. While no node responds, the command keeps
retrying and prints a warning to stderr. For node events, see `coracle events`.

Examples:
  coracle watch jobs
  coracle watch settings key/user-1              not key/user-17
  coracle watch settings --prefix key/user-1     also key/user-17
  coracle watch settings key/db. --index 0       from the first event, if the fsm still retains it
  coracle watch jobs dead --count 1 -o json")]
pub(super) struct Watch {
    /// The name of the fsm
    fsm: String,
    /// Show the events on these topics and on those that follow them after a `/`. A topic that does not end in a letter
    /// or digit, such as `key/`, is a prefix
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// Show the events whose topic starts with this text. May be repeated
    #[arg(long = "prefix", value_name = "TEXT")]
    prefixes: Vec<String>,
    /// Resume after the event with this cursor
    #[arg(long, value_name = "CURSOR")]
    after: Option<String>,
    /// Start after this log index, such as the index that a query returned
    #[arg(long, value_name = "INDEX", conflicts_with = "after")]
    index: Option<u64>,
    /// Exit after this many events
    #[arg(long, value_name = "NUMBER")]
    count: Option<u64>,
    /// Fail if no node serves the watch for this long [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    patience: Option<Duration>,
}

/// Prints the client library's log messages in the same form as the command line's own warnings.
struct PrintWarnings;

impl<S: Subscriber> Layer<S> for PrintWarnings {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        event.record(&mut |field: &Field, value: &dyn Debug| {
            if field.name() == "message" {
                console::message(&format!("warning: {value:?}"));
            }
        });
    }
}

impl Watch {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let from = match (&self.after, self.index) {
            (Some(cursor), _) => WatchFrom::Cursor(cursor.clone()),
            (None, Some(index)) => WatchFrom::Index(index),
            (None, None) => WatchFrom::Now,
        };
        let fsm = global.discovering_client().await?.fsm(&self.fsm);
        let topics: Vec<_> = self.topics.iter().map(String::as_str).collect();
        let prefixes: Vec<_> = self.prefixes.iter().map(String::as_str).collect();
        let mut watch = fsm.watch_with_prefixes(&topics, &prefixes, from).await?;
        if let Some(patience) = self.patience {
            watch.set_patience(patience);
        }
        let subscriber = tracing_subscriber::registry().with(PrintWarnings);
        let warnings = Dispatch::new(subscriber.with(LevelFilter::WARN));
        console::message(&format!("watching {}", self.fsm));
        for _ in 0..self.count.unwrap_or(u64::MAX) {
            let event = watch.next().with_subscriber(warnings.clone()).await?;
            let line = if global.json() {
                document(&event)?
            } else {
                line(&event)
            };
            match writeln!(io::stdout(), "{line}") {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => break,
                Err(error) => {
                    return Err(Failure::other(format!("cannot write to stdout: {error}")));
                }
            }
        }
        Ok(())
    }
}

/// Formats an event as a line of text.
pub(super) fn line(event: &FsmEvent) -> String {
    let data = event.data_base64.clone().unwrap_or_else(|| data(event));
    printable(&format!("{:<8} {} {data}", event.index, event.topic)).into_owned()
}

/// Formats an event as a line of JSON.
pub(super) fn document(event: &FsmEvent) -> Result<String, Failure> {
    let written = || -> serde_json::Result<String> {
        let rounded = serde_json::to_string(event)?;
        let mut members: BTreeMap<String, Box<RawValue>> = serde_json::from_str(&rounded)?;
        if event.data_base64.is_none() {
            members.insert("data".to_owned(), RawValue::from_string(data(event))?);
        }
        serde_json::to_string(&members)
    };
    written().map_err(|error| Failure::other(format!("cannot format an event: {error}")))
}

/// Formats an event's data without rounding its numbers.
fn data(event: &FsmEvent) -> String {
    match event.data_as::<Box<RawValue>>() {
        Ok(json) => exact::line(&json),
        Err(_) => event.data.to_string(),
    }
}
