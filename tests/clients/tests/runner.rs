//! The test's end of a runner.
//!
//! A runner reads steps, one JSON object a line, and carries each out at once, beside those that are not yet over. It
//! answers with a line that has the step's `id`. When its input ends it closes its client, and must then end by itself.
//!
//! | `verb` | takes | answers |
//! |---|---|---|
//! | `connect` | `endpoints`, `token`, `ca`, `context`, `timeout_ms` | |
//! | `command` | `fsm`, `method`, `args`, `wait_ms`, `idempotency_key` | `value`, `index` |
//! | `query` | `fsm`, `method`, `args`, `consistency`, `min_index`, `wait_ms` | `value`, `index` |
//! | `apply` | `fsm`, `text`, `idempotency_key` | `value` |
//! | `watch` | `fsm`, `topics`, `after`, `index`; `patience_ms`, for which it goes on while no node serves it | |
//! | `next` | `count`; `skip` more before them, which are not told; `poll_ms`, after which a wait is cancelled and begun again where that can be done | `events` |
//! | `create_fsm` | `fsm`, the plugin's `file` or `digest`, `config`, `limits`; except in Rust, `replicas` | `name`, `plugin` |
//! | `list_fsms` | | `fsms`, each with `name`, `plugin`, `config` and `limits` |
//! | `remove_fsm` | `fsm` | |
//!
//! Results and events are read as a program that names no type would, and written back with all their digits.
//!
//! A step that fails answers `error`, which is the name of its class, with `message`, `code`, `reason` and `topic`.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use coracle_it::eventually;
use serde_json::Value;

use crate::nodes::Process;

/// The timeout for one response.
const PATIENCE: Duration = Duration::from_secs(90);

pub(crate) struct Runner {
    process: Process,
    lines: Receiver<String>,
    /// Responses that arrived before the test asked for them.
    early: BTreeMap<u64, Value>,
    sent: u64,
}

impl Runner {
    pub(crate) fn start(command: &mut Command) -> Self {
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("the runner starts");
        let output = BufReader::new(child.stdout.take().expect("a pipe"));
        let (tell, lines) = mpsc::channel();
        let mut said = output.lines().map_while(Result::ok);
        std::thread::spawn(move || said.try_for_each(|line| tell.send(line)));
        Self {
            process: Process(child),
            lines,
            early: BTreeMap::new(),
            sent: 0,
        }
    }

    /// Begins a step, and returns its id. Ids only grow.
    pub(crate) fn send(&mut self, mut step: Value) -> u64 {
        self.sent += 1;
        step["id"] = self.sent.into();
        let input = self.process.0.stdin.as_mut().expect("a pipe");
        let sent = input.write_all(format!("{step}\n").as_bytes());
        sent.expect("the runner reads");
        self.sent
    }

    /// The answer to any step whose id is `wanted`.
    pub(crate) fn answer(&mut self, wanted: impl Fn(u64) -> bool) -> Value {
        loop {
            let id = self.early.keys().copied().find(|id| wanted(*id));
            if let Some(answer) = id.and_then(|id| self.early.remove(&id)) {
                return answer;
            }
            let line = self.lines.recv_timeout(PATIENCE).expect("an answer");
            let answer: Value = serde_json::from_str(&line).expect("JSON");
            let id = answer["id"].as_u64().expect("an id");
            self.early.insert(id, answer);
        }
    }

    pub(crate) fn finish(mut self) {
        drop(self.process.0.stdin.take());
        let status = eventually("the runner to end", || {
            let status = self.process.0.try_wait().expect("a child");
            status.ok_or_else(|| "something keeps it alive".to_owned())
        });
        assert!(status.success(), "the runner has ended with {status}");
    }
}
