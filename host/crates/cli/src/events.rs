//! `coracle events`: what happens on the nodes, as it happens.

use std::time::Duration;

use clap::Args;
use coracle_client::{Client, ClientError, Event, EventFilter, EventKind, Exact, Happening};
use coracle_contract::printable;
use serde_json::Value;
use tokio::sync::mpsc;

use super::{Failure, Global, console};

/// Most events that wait to be printed.
const WAITING: usize = 256;

/// Time between two attempts to reach a node again.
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
        let (sender, mut events) = mpsc::channel(WAITING);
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

/// Follows one node until nobody listens. If the node goes away after it has answered once, this
/// waits for it; if it never answered, that is an error.
async fn follow(
    client: Client,
    filter: EventFilter,
    mut after: Option<u64>,
    sender: mpsc::Sender<Result<Exact<Event>, ClientError>>,
) {
    let mut known = false;
    while !sender.is_closed() {
        let failed = match client.events(&filter, after).await {
            Ok(mut stream) => {
                known = true;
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
                let lasts = error.problem().is_some_and(|it| !it.retryable);
                (!known || lasts).then_some(error)
            }
        };
        if let Some(error) = failed {
            // Whoever printed them may have ended.
            let _ = sender.send(Err(error)).await;
            return;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

fn print(global: &Global, event: &Exact<Event>) -> Result<(), Failure> {
    // This also stands for the events of newer nodes, which are shown as they came.
    let is_lagged = matches!(event.what, Happening::Lagged { .. });
    let what = match (global.json(), is_lagged) {
        (true, true) => return console::json(&in_own_words(event)),
        // A deed has a `time_ms` too, and no name may come twice.
        (true, false) if matches!(event.what, Happening::Administered(_)) => {
            return console::json(event.json());
        }
        (true, false) => return console::json(&**event),
        (false, true) => in_own_words(event),
        (false, false) => {
            serde_json::to_value(&event.what).map_err(|e| Failure::other(e.to_string()))?
        }
    };
    let mut words = Vec::new();
    if let Some(members) = what.as_object() {
        let kind = members.get("type").and_then(|kind| kind.as_str());
        words.push(kind.unwrap_or_default().to_owned());
        let told = ["type", "id", "time_ms", "node", "group", "fsm"];
        let told = if is_lagged { &told[..] } else { &told[..1] };
        let others = members
            .iter()
            .filter(|(name, _)| !told.contains(&name.as_str()));
        words.extend(others.map(|(name, value)| match value.as_str() {
            Some(text) => format!("{name}={text}"),
            None => format!("{name}={value}"),
        }));
    }
    if words.first().is_some_and(|it| it == "lagged") {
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

/// Without the `lagged` that a node puts before an event for clients that would not know it.
fn in_own_words(event: &Exact<Event>) -> Value {
    let mut json = event.json().clone();
    if let Some(members) = json.as_object_mut()
        && let Some(exact) = members.remove("exact_type")
    {
        members.remove("missed");
        members.insert("type".into(), exact);
    }
    json
}
