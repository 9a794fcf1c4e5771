//! A program as it was written against `coracle-client` of 0.2.0. It never changes.

use std::error::Error;
use std::time::Duration;

use coracle_client::{Client, Consistency, QueryOptions, WatchFrom};
use serde_json::{Value, json};

/// Uses the queue `jobs`, and answers what it has seen.
pub(crate) async fn run(client: &Client) -> Result<Vec<String>, Box<dyn Error>> {
    let (jobs, mut seen) = (client.fsm("jobs"), Vec::new());
    let pushed = jobs.command::<u64>("push", json!({"job": "a"})).await?;
    let options = QueryOptions {
        consistency: Consistency::Stale,
        min_index: Some(pushed.index),
        max_staleness: None,
    };
    let stats = jobs.query::<Value>("stats", (), options).await?;
    seen.push(format!("{} {}", pushed.value, stats.value["ready"]));
    let patient = jobs.waiting(Duration::from_secs(60));
    let taken = patient.command::<Value>("take", json!({"seconds": 3600}));
    seen.push(taken.await?.value["job"].to_string());

    let hasty = jobs.waiting(Duration::from_millis(50));
    let calls = [
        ("take", json!({})),
        ("done", json!({"ticket": 9})),
        ("nothing", json!({})),
    ];
    for (method, arguments) in calls {
        let error = hasty.command::<Value>(method, arguments).await.err();
        seen.extend(error.and_then(|it| it.exact_code().map(String::from)));
    }
    let mut watch = jobs.watch(&["ready"], WatchFrom::Index(0)).await?;
    let event = watch.next().await?;
    seen.push(format!("{} {}", event.topic, event.data));

    for _ in 0..2 {
        let once = jobs.command_with_key::<u64>("push", json!({"job": "b"}), "b");
        seen.push(once.await?.value.to_string());
    }
    seen.push(format!("{} pending", jobs.timers().await?.pending));
    client.history("jobs").await?;
    client.backup_status().await?;
    Ok(seen)
}
