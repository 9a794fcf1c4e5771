//! Rows for watches, waits and waiting commands. The event is triggered on the leader, and each listener must receive
//! it or an error. A row's case name is the id of its cheque.

use std::io::{BufRead, BufReader, Read};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::Serves::{Everything, TheCluster};
use super::{Row, commands::CALL, row};
use crate::fsms::EVENTS;
use crate::http::{Pending, Request};
use crate::judge;
use crate::stage::Stage;
use crate::trial::{Answer, GRACE, Trial, equal};
use crate::verdict::Verdict;

const WATCH: &str = "GET /v1/fsms/{fsm}/watch";
const WAIT: &str = "GET /v1/fsms/{fsm}/wait";

/// How long the first try of a waiting command is looked for in the log. It may never get there.
const FIRST_TRY: Duration = Duration::from_secs(2);

/// The case name suffix of listeners that start before the condition.
const EARLY: &str = "-from-before";

#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    row(WATCH, "watch", EVENTS, TheCluster, late),
    row(WAIT, "wait", EVENTS, TheCluster, late),
    row(CALL, "waiting-command", EVENTS, TheCluster, late),
    row(WATCH, "watch-from-before", EVENTS, Everything, early),
    row(WAIT, "wait-from-before", EVENTS, Everything, early),
    row(CALL, "waiting-command-from-before", EVENTS, Everything, early),
];

/// Starts the listeners that must be active when the condition begins. The target node must not restart afterwards.
pub(crate) fn listen(stage: &Stage) {
    for row in ROWS.iter().filter(|row| row.case.ends_with(EARLY)) {
        let (leader, must_serve) = (&stage.leader, false);
        let pending = begin(&Trial {
            stage,
            leader,
            row,
            must_serve,
        });
        stage.listeners.lock().unwrap().insert(row.case, pending);
    }
}

fn early(trial: &Trial<'_>) -> Vec<Answer> {
    let pending = trial.stage.listeners.lock().unwrap().remove(trial.row.case);
    pending
        .map(|pending| end(trial, pending))
        .into_iter()
        .collect()
}

fn late(trial: &Trial<'_>) -> Vec<Answer> {
    trial.persist(|| end(trial, begin(trial))).into()
}

fn begin(trial: &Trial<'_>) -> Pending {
    let id = trial.row.case;
    let first = &trial.leader.journal(EVENTS)[0]["index"];
    // Longer than any test, so that only the event or the node can end it.
    let waiting = trial.request().header("Coracle-Wait", "10m");
    match trial.row.operation {
        WATCH => trial.begin(&trial.request().query(&format!("topic=entry&index={first}"))),
        WAIT => trial.begin(&waiting.query(&format!("topic=cheque/{id}&index={first}"))),
        _ => {
            let collect = waiting.fill("method", "collect");
            let pending = trial.begin(&collect.json(&json!({"id": id, "to": 2})));
            let log = Request::new(&format!("GET /v1/fsms/{EVENTS}/log"));
            let (began, quoted) = (Instant::now(), format!("\"{id}\\\""));
            while began.elapsed() < FIRST_TRY
                && !trial.leader.must(log.clone()).text().contains(&quoted)
            {
                std::thread::sleep(FIRST_TRY / 20);
            }
            pending
        }
    }
}

fn end(trial: &Trial<'_>, pending: Pending) -> Answer {
    let id = trial.row.case;
    let cheque = json!({"id": format!("for-{id}"), "cheque": id, "from": 3, "amount": 0});
    let sent = trial.leader.call(EVENTS, "send", &cheque);
    match trial.row.operation {
        WATCH => watch(pending, sent["number"].as_u64().unwrap()),
        WAIT => Answer::of(pending.finish(GRACE))
            .check(|response| equal(&response.json(), &json!({"woken": true}))),
        _ => Answer::of(pending.finish(GRACE)).leaves(move |leader| leader.booked(EVENTS, id)),
    }
}

/// Reads a watch that started after the journal's first entry, up to entry `last`.
fn watch(pending: Pending, last: u64) -> Answer {
    let body = match pending.open(GRACE) {
        Ok((response, body)) if response.status == 200 => body,
        Ok((mut response, mut body)) => {
            return Answer::of(body.read_to_end(&mut response.body).map(|_| response));
        }
        Err(error) => return Answer::of(Err(error)),
    };
    let mut numbers = Vec::new();
    let verdict = read_events(body, last, &mut numbers);
    match judge::watch(&numbers, 1) {
        Ok(()) => Answer::new(verdict),
        // An error at the end does not make up for a gap before it.
        Err(gap) => Answer::new(Verdict::Success).check(|_| Err(gap)),
    }
}

fn read_events(body: impl Read, last: u64, numbers: &mut Vec<u64>) -> Verdict {
    let (began, mut kind) = (Instant::now(), String::new());
    for line in BufReader::new(body).lines() {
        let line = match line {
            Ok(line) => line,
            Err(error) => return Verdict::of_failure(&error),
        };
        match line.split_once(": ") {
            Some(("event", name)) => name.clone_into(&mut kind),
            Some(("data", data)) => {
                let data: Value = serde_json::from_str(data).unwrap_or_default();
                if kind == "problem" {
                    return Verdict::of_document(&data);
                }
                numbers.extend(data["data"]["number"].as_u64());
            }
            _ if line.is_empty() => kind.clear(),
            _ => {}
        }
        if numbers.last() >= Some(&last) {
            return Verdict::Success;
        }
        if began.elapsed() > GRACE {
            return Verdict::Missing("nothing but heartbeats".to_owned());
        }
    }
    Verdict::Missing("it has ended without a problem".to_owned())
}
