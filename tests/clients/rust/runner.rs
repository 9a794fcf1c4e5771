//! Carries out the steps of cases by the Rust client. See `tests/runner.rs` of this package.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{
    Called, Client, ClientBuilder, ClientError, Consistency, CreateFsm, DigestHex, Outcome,
    QueryOptions, Watch, WatchFrom, exact_code,
};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Mutex;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Step {
    id: u64,
    verb: String,
    endpoints: Option<Vec<String>>,
    token: Option<String>,
    ca: Option<String>,
    context: Option<String>,
    timeout_ms: u64,
    fsm: String,
    method: String,
    args: Value,
    wait_ms: u64,
    consistency: String,
    min_index: Option<u64>,
    text: String,
    topics: Vec<String>,
    prefixes: Vec<String>,
    after: Option<String>,
    index: Option<u64>,
    count: usize,
    skip: usize,
    poll_ms: Option<u64>,
    patience_ms: Option<u64>,
    idempotency_key: Option<String>,
    file: String,
    digest: Option<DigestHex>,
    config: BTreeMap<String, String>,
    limits: BTreeMap<String, u64>,
}

async fn connect(step: &Step) -> Result<Client, Box<dyn Error>> {
    let mut builder = ClientBuilder::from_context(step.context.as_deref())?;
    if let Some(endpoints) = &step.endpoints {
        let endpoints: Result<_, _> = endpoints.iter().map(|it| it.parse()).collect();
        builder = builder.endpoints(endpoints?);
    }
    if let Some(token) = &step.token {
        builder = builder.token(token);
    }
    if let Some(file) = &step.ca {
        builder = builder.authority(std::fs::read_to_string(file)?);
    }
    let builder = builder.timeout(Duration::from_millis(step.timeout_ms));
    Ok(builder.connect().await?)
}

async fn carry_out(
    client: &Client,
    watch: &Mutex<Option<Watch>>,
    step: &Step,
) -> Result<Value, ClientError> {
    let fsm = client
        .fsm(&step.fsm)
        .waiting(Duration::from_millis(step.wait_ms));
    let called = |it: Called<Value>| json!({"value": it.value, "index": it.index});
    match &*step.verb {
        "command" => match &step.idempotency_key {
            Some(key) => fsm
                .command_with_key(&step.method, &step.args, key)
                .await
                .map(called),
            None => fsm.command(&step.method, &step.args).await.map(called),
        },
        "create_fsm" => {
            let file = || std::fs::read(&step.file).expect("a file").into();
            let plugin = match step.digest {
                Some(digest) => digest,
                None => client.put_plugin(file(), drop).await?.digest,
            };
            let (config, limits) = (step.config.clone(), step.limits.clone());
            let spec = CreateFsm {
                plugin,
                config,
                limits,
            };
            Ok(json!(client.create_fsm(&step.fsm, &spec).await?))
        }
        "list_fsms" => Ok(json!(client.list_fsms().await?)),
        "remove_fsm" => Ok(json!(client.remove_fsm(&step.fsm).await?)),
        "query" => {
            let mut all = Consistency::ALL.into_iter();
            let consistency = all.find(|it| it.word() == step.consistency);
            let options = QueryOptions {
                consistency: consistency.unwrap_or_default(),
                min_index: step.min_index,
                max_staleness: None,
            };
            let queried = fsm.query(&step.method, &step.args, options).await;
            queried.map(called)
        }
        "apply" => {
            let command = step.text.clone().into();
            let applied = match &step.idempotency_key {
                Some(key) => client.apply_with_key(&step.fsm, command, key).await?,
                None => client.apply(&step.fsm, command).await?,
            };
            Ok(json!({"value": String::from_utf8_lossy(&applied.reply)}))
        }
        "watch" => {
            let topics: Vec<&str> = step.topics.iter().map(String::as_str).collect();
            let prefixes: Vec<&str> = step.prefixes.iter().map(String::as_str).collect();
            let after = step.after.clone().map(WatchFrom::Cursor);
            let from = after.or(step.index.map(WatchFrom::Index));
            let mut begun = fsm
                .watch_with_prefixes(&topics, &prefixes, from.unwrap_or_default())
                .await?;
            if let Some(patience) = step.patience_ms {
                begun.set_patience(Duration::from_millis(patience));
            }
            *watch.lock().await = Some(begun);
            Ok(json!({}))
        }
        _ => {
            let mut watch = watch.lock().await;
            let watch = watch.as_mut().expect("`watch` comes before `next`");
            let mut events = Vec::new();
            let patience = step.poll_ms.map_or(Duration::MAX, Duration::from_millis);
            while events.len() < step.skip + step.count {
                if let Ok(event) = tokio::time::timeout(patience, watch.next()).await {
                    events.push(event?);
                }
            }
            Ok(json!({"events": events[step.skip..]}))
        }
    }
}

/// In the words of the other libraries.
fn failure(error: &ClientError) -> Value {
    let code = match error {
        ClientError::Request(_) => Some(exact_code::BAD_CALL),
        ClientError::Unreachable(_) => Some("unreachable"),
        ClientError::Protocol(_) => Some("bad-reply"),
        _ => error.exact_code(),
    };
    let kind = match (code, error.outcome()) {
        (_, Outcome::Unknown) => "Unknown",
        (Some(exact_code::NOT_YET), _) => "NotYet",
        (Some("refused"), _) => "Refused",
        (Some(exact_code::BAD_CALL | exact_code::UNKNOWN_METHOD), _) => "BadCall",
        (Some(exact_code::RESET | exact_code::COMPACTED), _) => "Gap",
        (_, Outcome::NotApplied) => "NotApplied",
        (_, Outcome::Applied) => "CoracleError",
    };
    let reply = error.problem().and_then(|it| it.reply.as_ref());
    json!({"error": kind, "message": error.to_string(), "code": code, "reason": reply, "topic": reply})
}

fn tell(step: &Step, mut answer: Value) {
    answer["id"] = step.id.into();
    writeln!(io::stdout(), "{answer}").expect("the test listens");
}

fn main() -> Result<(), Box<dyn Error>> {
    let runtime = tokio::runtime::Runtime::new()?;
    let (mut client, watch) = (None, Arc::default());
    for line in io::stdin().lines() {
        let step: Step = serde_json::from_str(&line?)?;
        if step.verb == "connect" {
            let connected = runtime.block_on(connect(&step));
            let wrong = |it| json!({"error": "CoracleError", "code": "settings", "message": format!("{it}")});
            tell(&step, connected.as_ref().map_or_else(wrong, |_| json!({})));
            client = connected.ok();
            continue;
        }
        let client = client.clone().ok_or("`connect` comes first")?;
        let watch = Arc::clone(&watch);
        runtime.spawn(async move {
            let answer = carry_out(&client, &watch, &step).await;
            tell(&step, answer.unwrap_or_else(|it| failure(&it)));
        });
    }
    Ok(())
}
