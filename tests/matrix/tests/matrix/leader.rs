//! A client of a healthy node, through which tests change and inspect the actual state.

use std::time::Duration;

use coracle_it::eventually;
use serde_json::{Value, json};

use crate::http::{Request, Response};
use crate::judge::Traces;
use crate::verdict::Verdict;

const TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Debug, Clone)]
pub(crate) struct Leader {
    pub(crate) address: String,
    pub(crate) token: String,
}

/// An exported snapshot.
#[derive(Debug)]
pub(crate) struct Saved {
    pub(crate) bytes: Vec<u8>,
    pub(crate) digest: String,
    pub(crate) index: u64,
}

/// The arguments of a `transfer` that the bank always takes.
pub(crate) fn transfer(id: &str) -> Value {
    json!({"id": id, "from": 1, "to": 2, "amount": 0})
}

impl Leader {
    /// Retries an idempotent request, and returns the first response that is not retryable.
    pub(crate) fn ask(&self, request: Request) -> Response {
        let request = request.header_unless_set("Coracle-Timeout", "60s");
        eventually("the leader's answer", || {
            let answer = request.send(&self.address, &self.token).finish(TIMEOUT);
            match Verdict::of(&answer) {
                Verdict::Success => Ok(answer.unwrap()),
                Verdict::Problem(problem) if !problem.is_retryable => Ok(answer.unwrap()),
                other => Err(other.to_string()),
            }
        })
    }

    pub(crate) fn must(&self, request: Request) -> Response {
        let asked = format!("{request:?}");
        let response = self.ask(request);
        assert_eq!(response.status, 200, "{asked:.200}: {}", response.text());
        response
    }

    pub(crate) fn get(&self, path: &str) -> Value {
        self.must(Request::new(&format!("GET {path}"))).json()
    }

    pub(crate) fn change(&self, line: &str, body: &Value) -> Value {
        self.must(Request::new(line).json(body)).json()
    }

    /// Applies a command exactly once, using `name` as the idempotency key.
    pub(crate) fn apply(&self, fsm: &str, name: &str, command: &str) -> Response {
        let request = Request::new(&format!("POST /v1/fsms/{fsm}/apply"));
        self.ask(request.header("Idempotency-Key", name).bytes(command))
    }

    /// Calls a bank command exactly once, and returns its journal entry.
    pub(crate) fn call(&self, fsm: &str, method: &str, arguments: &Value) -> Value {
        let name = format!("{:.64}", arguments["id"].as_str().unwrap());
        let response = self.apply(fsm, &name, &format!("{method} {arguments}"));
        assert_eq!(response.status, 200, "{fsm} {method}: {}", response.text());
        response.json()
    }

    pub(crate) fn journal(&self, fsm: &str) -> Vec<Value> {
        let line = format!("POST /v1/fsms/{fsm}/call/journal");
        let answer = self.change(&line, &json!({"after": 0}));
        answer[1].as_array().unwrap().clone()
    }

    /// The log index of the journal's last entry.
    pub(crate) fn last_index(&self, fsm: &str) -> u64 {
        self.journal(fsm).last().unwrap()["index"].as_u64().unwrap()
    }

    /// The commands with this id that have had an effect.
    pub(crate) fn booked(&self, fsm: &str, id: &str) -> Traces {
        let journal = self.journal(fsm).into_iter();
        let entries = journal.filter(|entry| entry["id"] == id);
        entries
            .map(|entry| entry["caller"].as_str().map(String::from))
            .collect()
    }

    /// Returns the changes in an fsm's history whose kind starts with `kind`.
    pub(crate) fn changes(&self, fsm: &str, kind: &str) -> Vec<Value> {
        let history = self.get(&format!("/v1/fsms/{fsm}/history"));
        let mut changes = history["changes"].as_array().unwrap().clone();
        changes.retain(|change| change["kind"].as_str().unwrap().starts_with(kind));
        changes
    }

    pub(crate) fn show(&self, fsm: &str) -> Option<Value> {
        let response = self.ask(Request::new(&format!("GET /v1/fsms/{fsm}")));
        assert!(matches!(response.status, 200 | 404), "{}", response.text());
        (response.status == 200).then(|| response.json())
    }

    /// Returns the leader of an fsm, or of the cluster directory for `None`.
    pub(crate) fn leader_of(&self, fsm: Option<&str>) -> Option<u64> {
        let verified = self.change("POST /v1/leader/verify", &json!({"fsm": fsm}));
        verified["leader"].as_u64()
    }

    pub(crate) fn export(&self, fsm: &str) -> Saved {
        let line = format!("POST /v1/fsms/{fsm}/snapshot");
        let index = &self.change(&line, &json!({"export": true}))["index"];
        let file = self.must(Request::new(&format!(
            "GET /v1/fsms/{fsm}/snapshots/{index}"
        )));
        Saved {
            digest: file.headers["etag"].replace('"', ""),
            bytes: file.body,
            index: index.as_u64().unwrap(),
        }
    }

    pub(crate) fn upload(&self, Saved { bytes, digest, .. }: &Saved) {
        self.must(Request::new(&format!("PUT /v1/uploads/{digest}/0")).bytes(bytes.clone()));
        self.must(Request::new(&format!("POST /v1/uploads/{digest}")));
    }
}
