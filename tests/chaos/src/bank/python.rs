//! The adapter for the Python library. A subprocess makes the calls, and the harness times them with its own clock.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use serde_json::{Value, json};

use super::BANK;
use super::library::{CALL_TIMEOUT, LISTEN_TIMEOUT, Library, Request, TOPIC};
use super::notes::Answer;
use crate::cluster::endpoint;
use crate::failure::Failure;

const PROGRAM: &str = include_str!("calls.py");

/// The library as it is in this checkout.
const PACKAGES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/python");

/// The log file that receives the subprocesses' stderr.
const LOG: &str = "python.log";

#[derive(Debug)]
pub(super) struct Python {
    process: Child,
    requests: ChildStdin,
    answers: BufReader<ChildStdout>,
}

impl Python {
    /// A client of these nodes, in this order.
    pub(super) fn of(logs: &Path, ids: &[u64], token: &str) -> Result<Box<dyn Library>, Failure> {
        let endpoints: Vec<String> = ids.iter().copied().map(endpoint).collect();
        let settings = json!({
            "endpoints": endpoints,
            "token": token,
            "fsm": BANK,
            "topic": TOPIC,
            "timeout": CALL_TIMEOUT.as_secs_f64(),
            "listen": LISTEN_TIMEOUT.as_secs_f64(),
        });
        let log = File::options()
            .create(true)
            .append(true)
            .open(logs.join(LOG));
        let mut process = Command::new("python3")
            .args(["-B", "-c", PROGRAM, &settings.to_string()])
            .env("PYTHONPATH", PACKAGES)
            .env("CORACLE_CONTEXTS", logs.join("contexts.toml"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log.map_err(|error| Failure::harness("open a log", error))?)
            .spawn()
            .map_err(|error| Failure::harness("run python3", error))?;
        let pipes = process.stdin.take().zip(process.stdout.take());
        let (requests, answers) =
            pipes.ok_or_else(|| Failure::harness("run python3", "no pipe"))?;
        Ok(Box::new(Self {
            process,
            requests,
            answers: BufReader::new(answers),
        }))
    }

    fn exchange(&mut self, request: &Request<'_>) -> std::io::Result<Answer<Value>> {
        let mut line = serde_json::to_string(request)? + "\n";
        self.requests.write_all(line.as_bytes())?;
        line.clear();
        self.answers.read_line(&mut line)?;
        Ok(serde_json::from_str(&line)?)
    }
}

impl Library for Python {
    fn ask(&mut self, request: Request<'_>) -> Result<Answer<Value>, Failure> {
        self.exchange(&request)
            .map_err(|error| Failure::harness("call through Python", format!("{error}; see {LOG}")))
    }

    fn takes_keys(&self) -> bool {
        false
    }
}

impl Drop for Python {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ended = self.process.kill().and_then(|()| self.process.wait());
    }
}
