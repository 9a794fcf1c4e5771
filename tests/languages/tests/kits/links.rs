//! The two links of a case on a real node: `peer` leads to another fsm, and `hook` to a server on loopback.

use std::sync::{Arc, Mutex};

use coracle_client::{LinkState, OutgoingLink, SetLink};
use coracle_it::{Cluster, HOOK_SECRET, HookResponse, HookServer, eventually};
use serde_json::{Value, json};

/// After this status a node keeps the message queued, and knows that the server has not acted on it.
const TOO_MANY_REQUESTS: u16 = 429;

/// A hook's server, which defers every message until a step responds to it.
pub(super) struct Hook {
    server: HookServer,
    response: Arc<Mutex<Option<HookResponse>>>,
}

impl Hook {
    pub(super) fn start(cluster: &Cluster) -> Self {
        let response = Arc::<Mutex<Option<HookResponse>>>::default();
        let shared = Arc::clone(&response);
        let server = HookServer::start(move |_| {
            let response = shared.lock().expect("not poisoned").take();
            response.unwrap_or_else(|| HookResponse::status(TOO_MANY_REQUESTS))
        });
        let address = server.address().to_string();
        cluster.coracle_ok(&["tenant", "hooks", "default", "--allow", &address]);
        Self { server, response }
    }

    /// Sets the response to the next request.
    pub(super) fn respond(&self, step: &Value) {
        let status = serde_json::from_value(step["respond"].clone()).expect("a status");
        let body = step["body"].as_str().unwrap_or_default().to_owned();
        *self.response.lock().expect("not poisoned") = Some(HookResponse::With(status, body));
    }
}

/// Waits until the links are open, because opening a link makes dormant timers fire again.
pub(super) fn open(cluster: &Cluster, hook: &Hook) {
    let mut to_hook = SetLink::default();
    to_hook.url = Some(format!("http://{}/", hook.server.address()));
    (to_hook.secret, to_hook.ordered) = (Some(HOOK_SECRET.into()), Some(true));
    for (name, link) in [("peer", SetLink::default()), ("hook", to_hook)] {
        let linked = cluster.run(cluster.client().link("main", name, &link));
        linked.expect("a link");
    }
    wait_for(cluster, "open links", |links| {
        links.iter().all(|link| link.state == LinkState::Open)
    });
}

/// Waits for the number of unanswered messages that a step expects.
pub(super) fn backlog(cluster: &Cluster, wanted: &Value) -> Value {
    let outcome = |links: &[OutgoingLink]| {
        let backlog: u64 = links.iter().map(|link| link.backlog).sum();
        json!({"backlog": backlog})
    };
    let links = wait_for(cluster, "the backlog", |links| outcome(links) == *wanted);
    outcome(&links)
}

fn wait_for(
    cluster: &Cluster,
    what: &str,
    holds: impl Fn(&[OutgoingLink]) -> bool,
) -> Vec<OutgoingLink> {
    let client = cluster.client();
    eventually(what, || match cluster.run(client.links("main")) {
        Ok(links) if holds(&links.outgoing) => Ok(links.outgoing),
        other => Err(format!("{other:?}")),
    })
}
