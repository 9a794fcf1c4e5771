//! Tests links and webhooks on real nodes, using the balances of the `teller` plugin.

mod failed_work;
mod hooks;
mod pauses;
mod queues;
mod recovery;
mod rights;
mod transfers;

use std::fmt::Debug;

use coracle_client::{ClientError, LinkState, OutgoingLink, QueryOptions};
use coracle_it::{Cluster, TOKEN, eventually};
use serde_json::{Value, json};

use crate::backups::{by, ok};

/// The initial balance of the account `ann` in each fsm.
const MONEY: u64 = 1_000_000;

/// Exit codes of the command line.
const FORBIDDEN: i32 = 4;
const NOT_FOUND: i32 = 5;
const CONFLICT: i32 = 6;

/// A cluster in which `bank` has a link to `savings`.
fn linked(nodes: u64, settings: &str) -> Cluster {
    let cluster = Cluster::start_with(nodes, settings);
    ok(&cluster, "health --wait 1m");
    create(&cluster, "bank");
    create(&cluster, "savings");
    ok(&cluster, "fsm link bank savings");
    cluster
}

fn create(cluster: &Cluster, fsm: &str) {
    cluster.create_fsm(fsm, "teller", &[]);
    command(cluster, fsm, "open", json!({"id": "ann", "amount": MONEY})).unwrap();
}

fn command(
    cluster: &Cluster,
    fsm: &str,
    method: &str,
    arguments: Value,
) -> Result<Value, ClientError> {
    let fsm = cluster.client().fsm(fsm);
    Ok(cluster.run(fsm.command(method, arguments))?.value)
}

/// The arguments of a transfer. Any other target than `ann` is refused.
fn to(target: &str, amount: u64) -> Value {
    json!({"source": "ann", "target": target, "amount": amount})
}

fn transfer(cluster: &Cluster, target: &str, amount: u64) {
    command(cluster, "bank", "transfer", to(target, amount)).unwrap();
}

fn query(cluster: &Cluster, fsm: &str, method: &str) -> Value {
    let fsm = cluster.client().fsm(fsm);
    eventually(method, || {
        let answer = cluster.run(fsm.query(method, (), QueryOptions::default()));
        answer
            .map(|reply| reply.value)
            .map_err(|error| error.to_string())
    })
}

/// Polls `look` until its result satisfies `is`.
fn when<T: Debug>(
    what: &str,
    look: impl Fn() -> Result<T, ClientError>,
    is: impl Fn(&T) -> bool,
) -> T {
    eventually(what, || match look() {
        Ok(seen) if is(&seen) => Ok(seen),
        other => Err(format!("{other:?}")),
    })
}

fn link_when(
    cluster: &Cluster,
    fsm: &str,
    link: &str,
    is: impl Fn(&OutgoingLink) -> bool,
) -> OutgoingLink {
    let look = || {
        Ok(cluster
            .run(cluster.client().links(fsm))?
            .link(link)
            .cloned())
    };
    when("the link to change", look, |link| {
        link.as_ref().is_some_and(&is)
    })
    .unwrap()
}

fn drained(cluster: &Cluster, fsm: &str, link: &str) -> OutgoingLink {
    // A listing without a leader may be old.
    link_when(cluster, fsm, link, |link| {
        link.state == LinkState::Open && link.backlog + link.answers == 0
    })
}

/// Returns one field of each answer that `bank` has received.
fn answered(cluster: &Cluster, member: &str) -> Vec<Value> {
    let answers = query(cluster, "bank", "answers");
    answers
        .as_array()
        .unwrap()
        .iter()
        .map(|answer| answer[member].clone())
        .collect()
}

/// Waits until the link is drained, and asserts that exactly `amount` moved from `bank` to `savings`.
#[track_caller]
fn assert_moved(cluster: &Cluster, amount: u64) {
    drained(cluster, "bank", "savings");
    let totals = ["bank", "savings"].map(|fsm| query(cluster, fsm, "total"));
    assert_eq!(totals, [MONEY - amount, MONEY + amount]);
}

fn refused(cluster: &Cluster, line: &str, code: i32) -> String {
    by(cluster, TOKEN, line, code)
}

/// Runs a CLI command, and returns its output and whether it succeeded.
fn said(cluster: &Cluster, line: &str) -> (String, bool) {
    let mut command = cluster.command(&Vec::from_iter(line.split(' ')));
    let output = command.current_dir(cluster.folder()).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (
        String::from_utf8_lossy(&text).into_owned(),
        output.status.success(),
    )
}

#[track_caller]
fn fails_with(cluster: &Cluster, line: &str, words: &str) {
    let (text, is_ok) = said(cluster, line);
    assert!(!is_ok && text.contains(words), "{line}: {text}");
}

fn wait_for_finding(cluster: &Cluster, words: &str) {
    when(
        words,
        || Ok(said(cluster, "health").0),
        |output| output.contains(words),
    );
}

/// Waits until the series of a metric on n1 have this sum. Returns all metrics.
fn wait_for_metric(cluster: &Cluster, name: &str, sum: u32) -> String {
    let look = || cluster.run(cluster.client_of(&[1]).metrics());
    when(name, look, |text| {
        text.contains(name) && crate::metrics::sum(text, name) == f64::from(sum)
    })
}
