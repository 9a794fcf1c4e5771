//! `coracle events`: streams node events.

use std::time::Duration;

use clap::Args;
use coracle_client::{Client, ClientError, Event, EventFilter, EventKind, Exact, Happening};
use coracle_contract::printable;
use serde_json::Value;
use tokio::sync::mpsc;

use super::{Failure, Global, console};

/// The maximum number of events waiting to be printed.
const MAX_QUEUED_EVENTS: usize = 256;

/// The delay before reconnecting to a node.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
#[command(after_help = "\
Streams events from every endpoint until interrupted, and reconnects if a node restarts. With -o json, each
event is printed as one JSON object per line.

Examples:
  coracle events --kinds leader,membership
  coracle events --fsm kv -o json")]
pub(super) struct Events {
    /// Kinds of events: leader, membership, snapshot, fsm, peer, node, audit [default: all]
    #[arg(long, value_delimiter = ',', value_name = "KIND")]
    kinds: Vec<EventKind>,
    /// Show only events of this fsm
    #[arg(long, value_name = "NAME")]
    fsm: Option<String>,
    /// Start after the event with this id instead of now; use with a single endpoint
    #[arg(long, value_name = "ID")]
    after: Option<u64>,
    #[arg(long, value_name = "ID", hide = true, conflicts_with = "after")]
    from: Option<u64>,
    /// Exit after this many events
    #[arg(long, value_name = "COUNT")]
    count: Option<u64>,
}

impl Events {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let filter = EventFilter {
            kinds: self.kinds.iter().copied().collect(),
            fsm: self.fsm.clone(),
        };
        let after = self.after.or(self.from);
        let (sender, mut events) = mpsc::channel(MAX_QUEUED_EVENTS);
        for endpoint in global.endpoints()? {
            let client = global.client_of(vec![endpoint])?;
            let follower = follow(client, filter.clone(), after, sender.clone());
            tokio::spawn(follower);
        }
        drop(sender);
        let mut left = self.count.unwrap_or(u64::MAX);
        while left > 0 {
            match events.recv().await {
                Some(Ok(event)) => print(global, &event)?,
                Some(Err(error)) => return Err(error.into()),
                None => break,
            }
            left -= 1;
        }
        Ok(())
    }
}

/// Forwards one node's events until the receiver is dropped. Reconnects to a node that has responded before, and
/// reports an error for a node that has never responded.
async fn follow(
    client: Client,
    filter: EventFilter,
    mut after: Option<u64>,
    sender: mpsc::Sender<Result<Exact<Event>, ClientError>>,
) {
    let mut has_connected = false;
    while !sender.is_closed() {
        let failed = match client.events(&filter, after).await {
            Ok(mut stream) => {
                has_connected = true;
                after = after.or(stream.began_after());
                loop {
                    let event = match stream.next_exact().await {
                        Ok(Some(event)) => event,
                        ended => break ended.err(),
                    };
                    after = Some(event.id);
                    if sender.send(Ok(event)).await.is_err() {
                        return;
                    }
                }
            }
            Err(error) => {
                let is_permanent = error.problem().is_some_and(|problem| !problem.retryable);
                (!has_connected || is_permanent).then_some(error)
            }
        };
        if let Some(error) = failed {
            // The receiver may already have been dropped.
            let _ = sender.send(Err(error)).await;
            return;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Prints one event. `Exact` pairs the decoded event with the JSON that the node sent.
fn print(global: &Global, event: &Exact<Event>) -> Result<(), Failure> {
    // Unknown event types from newer nodes also decode as `Lagged`, and are printed as received.
    let is_lagged = matches!(event.what, Happening::Lagged { .. });
    let what = match (global.json(), is_lagged) {
        (true, true) => return console::json(&with_exact_type(event)),
        // An audit record has its own `time_ms`, so serializing the event again would duplicate that key.
        (true, false) if matches!(event.what, Happening::Administered(_)) => {
            return console::json(event.json());
        }
        (true, false) => return console::json(&**event),
        (false, true) => with_exact_type(event),
        (false, false) => {
            serde_json::to_value(&event.what).map_err(|e| Failure::other(e.to_string()))?
        }
    };
    let mut words = Vec::new();
    if let Some(members) = what.as_object() {
        let kind = members.get("type").and_then(|kind| kind.as_str());
        words.push(kind.unwrap_or_default().to_owned());
        let omitted = ["type", "id", "time_ms", "node", "group", "fsm"];
        let omitted = if is_lagged {
            &omitted[..]
        } else {
            &omitted[..1]
        };
        let others = members
            .iter()
            .filter(|(name, _)| !omitted.contains(&name.as_str()));
        words.extend(others.map(|(name, value)| match value.as_str() {
            Some(text) => format!("{name}={text}"),
            None => format!("{name}={value}"),
        }));
    }
    if words.first().is_some_and(|kind| kind == "lagged") {
        words.retain(|word| word != "missed=null");
        words.push("(a gap: events are missing here)".into());
    }
    let group = event.group.map(|group| match group {
        0 => "(directory)".to_owned(),
        group => format!("group {group}"),
    });
    let about = event.fsm.clone().or(group).unwrap_or_else(|| "-".into());
    let line = format!("n{} {about} {}", event.node, words.join(" "));
    console::data(&printable(&line))
}

/// Returns an event's JSON with its real type. Nodes label new event types `lagged` for older clients.
fn with_exact_type(event: &Exact<Event>) -> Value {
    let mut json = event.json().clone();
    if let Some(members) = json.as_object_mut()
        && let Some(exact) = members.remove("exact_type")
    {
        members.remove("missed");
        members.insert("type".into(), exact);
    }
    json
}
