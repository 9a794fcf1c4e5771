//! Takes each library through the files in `cases`. `CORACLE_CASE` keeps only the cases with this text in their title.
//!
//! A case begins with `== TITLE`, and has a runner and an fsm of the plugin `probe` to itself. Each further line is
//! `VERB [JSON] [-> PATTERN]`: a step of the [runner](crate::runner) with its [pattern](crate::pattern), or one of
//! these.
//!
//! | line | meaning |
//! |---|---|
//! | `env {..}` | variables for the runner, before its first step |
//! | `begin STEP`, `end -> PATTERN` | begins a step; takes the answer to the oldest of those |
//! | `until STEP -> PATTERN` | repeats a step until its answer fits |
//! | `many {"count", "at_once", "kills", ..}` | a command so often, while so many leaders are killed |
//! | `coracle [..]` | the command line |
//! | `kill NODES`, `pause NODES` | a list of ids, or `"leader"` |
//! | `heal` | all nodes run again |
//! | `replace` | a node joins, and the first is removed. Such a case has a cluster of one node to itself |
//! | `forget` | the [firewall](crate::relay) at `$relay` forgets its connections |
//! | `proxy RULE`, `proxied` | gives the [proxy](crate::proxy) at `$proxy` a rule, or `null`; answers its counts |
//! | `save {"bytes", "big_endian", "start", "end"}` | saves the contexts as `$new_file`, in units of so many bytes, with this start and end of lines |

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::process::Command;

use coracle_client::MemberRole;
use coracle_it::{Cluster, TOKEN, eventually, plugin};
use serde_json::{Value, json};

use crate::installed::Language;
use crate::nodes::{self, IDS};
use crate::pattern::Variables;
use crate::proxy::Proxy;
use crate::relay::Relay;
use crate::runner::Runner;

/// The default client timeout, long enough for elections on a busy machine.
const TIMEOUT_MS: u64 = 30_000;

struct Case<'a> {
    cluster: &'a mut Cluster,
    proxy: &'a Proxy,
    relay: &'a Relay,
    fsm: &'a str,
    program: Command,
    runner: Option<Runner>,
    variables: Variables,
    begun: VecDeque<u64>,
}

impl Case<'_> {
    fn take(&mut self, line: &str) {
        let (step, pattern) = line.split_once(" -> ").unwrap_or((line, "{}"));
        let pattern = self.read(pattern);
        let check = |case: &mut Self, step| {
            let answer = case.carry_out(step);
            match case.variables.fits(&pattern, &answer) {
                true => Ok(()),
                false => Err(format!("{line}\n  answers {:.1000}", answer.to_string())),
            }
        };
        match step.strip_prefix("until ") {
            Some(step) => eventually("an answer that fits", || check(self, step)),
            None => check(self, step).unwrap_or_else(|wrong| panic!("{wrong}")),
        }
    }

    fn read(&self, text: &str) -> Value {
        let value = serde_json::from_str(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        self.variables.filled(&value)
    }

    fn carry_out(&mut self, step: &str) -> Value {
        let (verb, rest) = step.split_once(' ').unwrap_or((step, "{}"));
        match verb {
            "env" => {
                let given = self.read(rest);
                let given = given.as_object().expect("names and values").iter();
                let given = given.map(|(name, value)| (name, value.as_str().expect("a text")));
                self.program.envs(given);
            }
            "coracle" => {
                let words: Vec<String> = serde_json::from_value(self.read(rest)).expect("words");
                let words: Vec<&str> = words.iter().map(String::as_str).collect();
                self.cluster.coracle_ok(&words);
            }
            "kill" | "pause" => {
                let ids = serde_json::from_value(self.read(rest));
                for id in ids.unwrap_or_else(|_| vec![self.cluster.wait_for_fsm_leader(self.fsm)]) {
                    match verb {
                        "kill" => self.cluster.kill(id),
                        _ => self.cluster.pause(id),
                    }
                }
            }
            "heal" => heal(self.cluster),
            "replace" => replace(self.cluster),
            "forget" => self.relay.forget(),
            "proxy" => {
                let rule = serde_json::from_value(self.read(rest));
                self.proxy.follow(rule.expect("a rule"));
            }
            "proxied" => return self.proxy.counts(),
            "save" => self.save(&self.read(rest)),
            "many" => return self.many(&self.read(rest)),
            "begin" => {
                let (verb, rest) = rest.split_once(' ').expect("a step");
                let id = self.send(verb, self.read(rest));
                self.begun.push_back(id);
            }
            "end" => {
                let id = self.begun.pop_front().expect("a step that has begun");
                return self.answer(|received| received == id);
            }
            _ => {
                let id = self.send(verb, self.read(rest));
                return self.answer(|received| received == id);
            }
        }
        json!({})
    }

    fn save(&self, given: &Value) {
        let text = |name: &str| given[name].as_str().unwrap_or_default();
        let contexts = fs::read_to_string(self.cluster.folder().join("contexts.toml"));
        let contexts = contexts.expect("the contexts").replace('\n', text("end"));
        let contexts = format!("{}{contexts}", text("start"));
        let width = given["bytes"].as_u64().expect("a number") as usize;
        let unit = |letter: char| {
            let mut unit = u32::from(letter).to_le_bytes()[..width].to_vec();
            if given["big_endian"] == true {
                unit.reverse();
            }
            unit
        };
        let bytes = match width {
            1 => contexts.into_bytes(),
            _ => contexts.chars().flat_map(unit).collect(),
        };
        fs::write(self.cluster.folder().join(self.fsm), bytes).expect("a file");
    }

    fn send(&mut self, verb: &str, given: Value) -> u64 {
        if self.runner.is_none() && verb != "connect" {
            self.take("connect");
        }
        let mut step = json!({"verb": verb, "fsm": self.fsm, "timeout_ms": TIMEOUT_MS});
        let given: serde_json::Map<_, _> = serde_json::from_value(given).expect("an object");
        step.as_object_mut().expect("an object").extend(given);
        // A proxy is not an address of the context, so a client does not send it the context's token.
        let is_relayed = [&self.proxy.url, &self.relay.url].map(|url| step["endpoints"][0] == *url);
        if is_relayed.contains(&true) && step["token"].is_null() {
            step["token"] = TOKEN.into();
        }
        let start = || Runner::start(&mut self.program);
        self.runner.get_or_insert_with(start).send(step)
    }

    /// Receives a response. If it has `events`, adds the list of their payloads as `data`.
    fn answer(&mut self, wanted: impl Fn(u64) -> bool) -> Value {
        let mut answer = self.runner.as_mut().expect("a runner").answer(wanted);
        if let Some(events) = answer["events"].as_array() {
            answer["data"] = events.iter().map(|event| event["data"].clone()).collect();
        }
        answer
    }

    /// Returns the sorted `values`, the `errors`, and how many log `entries` and HTTP `requests` it has taken.
    fn many(&mut self, given: &Value) -> Value {
        let number = |name: &str| given[name].as_u64().unwrap_or(0);
        let (count, period) = (number("count"), number("count") / (number("kills") + 1));
        let requests = self.requests();
        let (mut ids, mut answers, mut leader) = (Vec::new(), Vec::new(), 0);
        for answered in 0..count {
            // The leader is looked for in advance, so that calls are on their way when it is killed.
            if number("kills") > 0 && answered % period == period / 2 {
                heal(self.cluster);
                leader = self.cluster.wait_for_fsm_leader(self.fsm);
            }
            while (ids.len() as u64) < count.min(answered + number("at_once")) {
                ids.push(self.send("command", given.clone()));
            }
            if answered % period == 0 && (1..=number("kills")).contains(&(answered / period)) {
                self.cluster.kill(leader);
            }
            answers.push(self.answer(|id| id >= ids[0]));
        }
        let (errors, good): (Vec<_>, Vec<_>) = answers
            .iter()
            .partition(|answer| answer["error"].is_string());
        let mut values: Vec<_> = good.iter().map(|answer| answer["value"].as_u64()).collect();
        values.sort_unstable();
        let entries: BTreeSet<_> = good.iter().map(|answer| answer["index"].as_u64()).collect();
        let requests = self.requests().saturating_sub(requests);
        json!({"errors": errors, "entries": entries.len(), "requests": requests, "values": values})
    }

    fn requests(&self) -> u64 {
        let cluster = &*self.cluster;
        let running = IDS.into_iter().filter(|id| cluster.is_running(*id));
        running.map(|id| requests(cluster, id, "")).sum()
    }
}

/// Counts the requests that a node has answered on the routes that have this text.
fn requests(cluster: &Cluster, id: u64, route: &str) -> u64 {
    let metrics = cluster.run(cluster.client_of(&[id]).metrics());
    let metrics = metrics.expect("metrics");
    let lines = metrics.lines().filter(|line| line.contains(route));
    let lines = lines.filter(|line| line.starts_with("coracle_http_requests_total"));
    let counts = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
    counts.sum()
}

fn replace(cluster: &mut Cluster) {
    cluster.join(MemberRole::Voter);
    let asked = || requests(cluster, 1, "/v1/members");
    let before = asked();
    eventually("the client to ask for the members", || {
        let has_asked = asked() > before;
        has_asked.then_some(()).ok_or_else(|| "it has not".into())
    });
    cluster.remove(1);
}

fn heal(cluster: &mut Cluster) {
    for id in IDS.into_iter().filter(|id| cluster.is_running(*id)) {
        cluster.resume(id);
    }
    nodes::restart(cluster);
}

/// Reads the title and the lines of each case.
fn cases(folder: &Path) -> Vec<(String, Vec<String>)> {
    let files = fs::read_dir(folder).expect("the cases");
    let files: BTreeSet<_> = files.map(|entry| entry.expect("a file").path()).collect();
    let mut cases: Vec<(String, Vec<String>)> = Vec::new();
    for file in files {
        let text = fs::read_to_string(file).expect("cases");
        for line in text
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
        {
            match line.strip_prefix("== ") {
                Some(title) => cases.push((title.to_owned(), Vec::new())),
                None => cases.last_mut().expect("a title").1.push(line.to_owned()),
            }
        }
    }
    let wanted = std::env::var("CORACLE_CASE").unwrap_or_default();
    cases.retain(|(title, _)| title.contains(&wanted));
    assert!(!cases.is_empty(), "no case has {wanted:?} in its title");
    cases
}

fn variables(cluster: &Cluster, stranger: &Cluster, fsm: &str) -> Variables {
    let mut variables = Variables::default();
    for (name, file) in [
        ("ca", nodes::authority(cluster)),
        ("other_ca", nodes::authority(stranger)),
        ("new_file", cluster.folder().join(fsm)),
        ("probe", plugin("probe")),
        ("plain", plugin("probe-plain")),
        ("queue", plugin("queue")),
    ] {
        variables.set(name, file.to_string_lossy());
    }
    for id in cluster.ids() {
        variables.set(&format!("http{id}"), cluster.http(id));
        variables.set(&format!("https{id}"), nodes::https(cluster, id));
    }
    variables.set(
        "localhost1",
        cluster.http(1).replace("127.0.0.1", "localhost"),
    );
    variables.set("stranger", stranger.http(1));
    variables.set("token", TOKEN);
    variables.set("saved_token", format!("\u{feff}{TOKEN}\r"));
    variables.set("fsm", fsm);
    variables
}

fn passes(program: impl Fn() -> Command) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("cases");
    passes_cases(&folder, &[], program);
}

/// Takes the runner that `program` starts through the cases in a directory, except the `omitted` titles.
pub(crate) fn passes_cases(folder: &Path, omitted: &[String], program: impl Fn() -> Command) {
    let (mut shared, stranger) = (Cluster::start(3), Cluster::init(1));
    let (proxy, relay) = (Proxy::start(shared.http(1)), Relay::start(shared.http(1)));
    let mut failed = Vec::new();
    let mut cases = cases(folder);
    cases.retain(|(title, _)| !omitted.contains(title));
    for (number, (title, lines)) in cases.into_iter().enumerate() {
        let (fsm, mut program) = (format!("case-{number}"), program());
        let is_alone = lines.iter().any(|line| line == "replace");
        let mut own = is_alone.then(|| Cluster::start(1));
        let cluster = own.as_mut().unwrap_or(&mut shared);
        nodes::select_context(cluster);
        nodes::in_context(cluster, &mut program);
        cluster.create_fsm(&fsm, "probe", &[]);
        let mut variables = variables(cluster, &stranger, &fsm);
        variables.set("proxy", &*proxy.url);
        variables.set("relay", &*relay.url);
        proxy.follow(None);
        let mut case = Case {
            variables,
            proxy: &proxy,
            relay: &relay,
            cluster,
            fsm: &fsm,
            program,
            runner: None,
            begun: VecDeque::new(),
        };
        let run = AssertUnwindSafe(move || {
            lines.iter().for_each(|line| case.take(line));
            case.runner.expect("the case has a step").finish();
        });
        failed.extend(catch_unwind(run).is_err().then_some(title));
        heal(&mut shared);
        // The case may have removed it.
        let _ = shared.run(shared.client().remove_fsm(&fsm));
    }
    assert!(failed.is_empty(), "these cases have failed: {failed:#?}");
}

fn passes_in(language: Language, arguments: &[&str]) {
    if language.is_here() {
        passes(|| {
            let mut runner = language.program("runner");
            runner.args(arguments);
            runner
        });
    }
}

#[test]
fn python() {
    passes_in(Language::Python, &[]);
}

#[test]
fn python_with_asyncio() {
    passes_in(Language::Python, &["asyncio"]);
}

#[test]
fn typescript() {
    passes_in(Language::TypeScript, &[]);
}

#[test]
fn go() {
    passes_in(Language::Go, &[]);
}

#[test]
fn rust() {
    passes(|| Command::new(env!("CARGO_BIN_EXE_coracle-clients-runner")));
}
