//! Plays cases on a real node, where time passes by itself: `advance` waits for what the step expects.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use coracle_client::{
    Client, ClientError, Code, CreateFsm, DigestHex, QueryOptions, Watch, WatchFrom, exact_code,
};
use coracle_it::{Cluster, TOKEN, eventually};
use serde_json::{Value, json};

use super::cases::{check, steps};
use super::links::{self, Hook};

/// How long an event or an answer may take.
const TIMEOUT: Duration = Duration::from_secs(120);

/// `versions` has the plugin of each version of the machine.
pub(super) fn play(versions: &[PathBuf], cases: &[Value]) {
    assert!(!cases.is_empty());
    let cluster = Cluster::start(1);
    let client_with = |token: &str| {
        let endpoint = cluster.http(1).parse().expect("an address");
        let client = Client::builder(vec![endpoint]).token(token.trim());
        client.timeout(TIMEOUT).build().expect("a client")
    };
    let [test, ann] = ["test", "ann"].map(|name| {
        client_with(&cluster.coracle_ok(&["token", "create", "access", name, "--role", "write"]))
    });
    let (admin, hook) = (client_with(TOKEN), Hook::start(&cluster));
    let versions = Vec::from_iter(versions.iter().map(|path| {
        let plugin = fs::read(path).expect("the plugin").into();
        let uploaded = cluster.run(admin.put_plugin(plugin, drop));
        uploaded.expect("an upload").digest
    }));
    for case in cases {
        #[expect(
            clippy::print_stdout,
            reason = "the output of a failed test names its last case"
        )]
        {
            println!("on the node: {}", case["name"]);
        }
        let fsms = create(&cluster, case, versions[0], &hook);
        let mut watches = BTreeMap::new();
        for (at, step) in steps(case).iter().enumerate() {
            let fsm = step["on"].as_str().unwrap_or("main");
            let seen = if step.get("advance").is_some() {
                awaited(
                    &cluster,
                    fsm,
                    watches.entry(fsm).or_default(),
                    &step["then"],
                )
            } else if let Some(version) = step.get("upgrade") {
                cluster.run(upgrade(&admin, fsm, versions[usize::from(version == 2)]))
            } else if step.get("respond").is_some() {
                hook.respond(step);
                links::backlog(&cluster, &step["then"])
            } else if step.get("deliver").is_some() {
                links::backlog(&cluster, &step["then"])
            } else {
                let client = if step["as"] == "ann" { &ann } else { &test };
                let called = cluster.run(call(client, fsm, step, at));
                called.map_or_else(
                    |error| outcome_of(&error),
                    |result| json!({"result": result}),
                )
            };
            check("the node", case, step, &seen);
        }
        for fsm in fsms {
            cluster.run(admin.remove_fsm(fsm)).expect("a removal");
        }
    }
}

/// Creates the fsms and links of a case, and returns the names of the fsms.
fn create(
    cluster: &Cluster,
    case: &Value,
    plugin: DigestHex,
    hook: &Hook,
) -> &'static [&'static str] {
    let config: Option<_> = serde_json::from_value(case["config"].clone()).expect("settings");
    let spec = CreateFsm {
        plugin,
        config: config.unwrap_or_default(),
        limits: BTreeMap::new(),
    };
    let has_links = case["links"] == true;
    let fsms: &[_] = if has_links {
        &["main", "peer"]
    } else {
        &["main"]
    };
    for fsm in fsms {
        let created = cluster.run(cluster.client().create_fsm(fsm, &spec));
        created.expect("an fsm");
    }
    if has_links {
        links::open(cluster, hook);
    }
    fsms
}

async fn upgrade(admin: &Client, fsm: &str, plugin: DigestHex) -> Value {
    match admin.upgrade(fsm, plugin).await {
        Ok(_) => json!("upgraded"),
        // The debug form includes what the plugin has logged about a bug.
        Err(error) => json!({"refused": format!("{:?}", error.problem().expect("a reply"))}),
    }
}

async fn call(client: &Client, fsm: &str, step: &Value, at: usize) -> Result<Value, ClientError> {
    let text = |reply: &[u8]| Value::from(String::from_utf8_lossy(reply));
    let (methods, options) = (client.fsm(fsm), QueryOptions::default());
    Ok(
        match ["apply", "query", "call", "ask"].map(|verb| step[verb].as_str().map(str::to_owned)) {
            [Some(command), ..] => text(&client.apply(fsm, command.into()).await?.reply),
            [_, Some(query), ..] => text(&client.query(fsm, query.into(), options).await?.reply),
            // With a key it goes by HTTP, where the node checks it against the schema too.
            [_, _, Some(method), _] => {
                let key = format!("step-{at}");
                let called = methods.command_with_key(&method, &step["with"], &key);
                called.await?.value
            }
            [.., method] => {
                let method = method.expect("a method");
                methods.query(&method, &step["with"], options).await?.value
            }
        },
    )
}

fn outcome_of(error: &ClientError) -> Value {
    let Some(problem) = error.problem() else {
        panic!("{error}");
    };
    match (problem.exact_code(), problem.code) {
        (exact_code::NOT_YET, _) => json!({"wait": problem.reply}),
        (exact_code::BAD_CALL | exact_code::UNKNOWN_METHOD, _) => json!("bad call"),
        (_, Code::Refused) => json!({"refused": problem.reply}),
        (_, Code::Trap) => json!("trap"),
        _ => panic!("{error}"),
    }
}

/// Waits for the events and timer counts that a step expects. A surplus event is detected by the next such step.
fn awaited(cluster: &Cluster, fsm: &str, watch: &mut Option<Watch>, wanted: &Value) -> Value {
    let fsm = cluster.client().fsm(fsm);
    let watch = watch.get_or_insert_with(|| {
        let opened = cluster.run(fsm.watch(&[], WatchFrom::Index(0)));
        opened.expect("a watch")
    });
    let events = wanted["events"].as_array().expect("a list").iter();
    let events = Value::from_iter(events.map(|wanted| {
        let next = cluster.run(async { tokio::time::timeout(TIMEOUT, watch.next()).await });
        let next = next.unwrap_or_else(|_| panic!("{wanted} has not come"));
        let event = next.expect("an event");
        json!([event.topic, event.data])
    }));
    eventually("the timers of the step", || {
        let timers = cluster
            .run(fsm.timers())
            .map_err(|error| error.to_string())?;
        let seen = json!({"events": events, "pending": timers.pending, "dormant": timers.dormant});
        match ["pending", "dormant"].map(|field| seen[field] == wanted[field]) {
            [true, true] => Ok(seen),
            _ => Err(seen.to_string()),
        }
    })
}
