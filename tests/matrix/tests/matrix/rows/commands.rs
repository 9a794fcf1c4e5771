//! Commands: single ones, methods and batches. The name of a row's case is the id of its command.

use serde_json::{Value, json};

use super::{Row, Serves::Commands, row};
use crate::fsms::{COMMANDS, CREATED, REMOVED, UPGRADED};
use crate::http::Request;
use crate::judge::CALLER;
use crate::leader::transfer;
use crate::stage::LATEST;
use crate::trial::{Answer, Trial, equal};
use crate::verdict::Verdict;

const APPLY: &str = "POST /v1/fsms/{fsm}/apply";
pub(super) const CALL: &str = "POST /v1/fsms/{fsm}/call/{method}";

#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    row(APPLY, "a command", COMMANDS, Commands, |trial| booked(trial, &applied(trial))),
    row(APPLY, "a command with a key", COMMANDS, Commands, |trial| booked(trial, &keyed(applied(trial), "a"))),
    row(APPLY, "a key that was used", COMMANDS, Commands, repetition),
    row(APPLY, "a key of another command", COMMANDS, Commands, |trial| {
        refused(trial, &keyed(applied(trial), LATEST), "key-reused")
    }),
    row(APPLY, "a command for a new fsm", CREATED, Commands, |trial| booked(trial, &applied(trial))),
    row(APPLY, "a command for a removed fsm", REMOVED, Commands, |trial| {
        trial.send(&applied(trial)).refused_with("not-found").into()
    }),
    row(APPLY, "the caller behind an upgrade", UPGRADED, Commands, |trial| {
        caller(trial, &trial.request().bytes("whoami {}"))
    }),
    row(APPLY, "a batch", COMMANDS, Commands, batch),
    row(APPLY, "a batch behind an upgrade", UPGRADED, Commands, batch_of_callers),
    row(CALL, "a method", COMMANDS, Commands, |trial| booked(trial, &called(trial, "transfer"))),
    row(CALL, "a method with a key", COMMANDS, Commands, |trial| booked(trial, &keyed(called(trial, "transfer"), "b"))),
    row(CALL, "a method of a new fsm", CREATED, Commands, |trial| booked(trial, &called(trial, "transfer"))),
    row(CALL, "a method that an upgrade has brought", UPGRADED, Commands, |trial| {
        caller(trial, &called(trial, "whoami").json(&json!({})))
    }),
    row(CALL, "a refusal", COMMANDS, Commands, |trial| {
        refused(trial, &called(trial, "transfer").json(&overdraft(trial.row.case)), "refused")
    }),
    row(CALL, "a trap", COMMANDS, Commands, |trial| refused(trial, &called(trial, "crash"), "trap")),
    row(CALL, "an unknown method", COMMANDS, Commands, |trial| refused(trial, &called(trial, "rob"), "unknown-method")),
    row(CALL, "wrong arguments", COMMANDS, Commands, |trial| refused(trial, &called(trial, "subscribe"), "bad-call")),
];

fn command(arguments: &Value) -> String {
    format!("transfer {arguments}")
}

fn overdraft(id: &str) -> Value {
    json!({"id": id, "from": 1, "to": 2, "amount": 1000})
}

fn applied(trial: &Trial<'_>) -> Request {
    trial.request().bytes(command(&transfer(trial.row.case)))
}

fn called(trial: &Trial<'_>, method: &str) -> Request {
    let request = trial.request().fill("method", method);
    request.json(&transfer(trial.row.case))
}

fn keyed(request: Request, key: &str) -> Request {
    request.header("Idempotency-Key", key)
}

/// Checks that the reply is the entry that the journal has under this id.
fn is_entry(trial: &Trial<'_>, reply: &Value, id: &str) -> Result<(), String> {
    let journal = trial.leader.journal(trial.row.fsm);
    let entry = journal.into_iter().find(|entry| entry["id"] == id);
    equal(reply, &entry.unwrap_or_default())
}

fn booked(trial: &Trial<'_>, request: &Request) -> Vec<Answer> {
    let &Row { fsm, case, .. } = trial.row;
    let answer = trial.send(request).check(|response| {
        is_entry(trial, &response.json(), case)?;
        equal(
            &response.number("coracle-index").into(),
            &response.json()["index"],
        )
    });
    answer.leaves(move |leader| leader.booked(fsm, case)).into()
}

fn refused(trial: &Trial<'_>, request: &Request, code: &'static str) -> Vec<Answer> {
    let &Row { fsm, case, .. } = trial.row;
    let answer = trial.send(request).refused_with(code);
    answer
        .leaves(move |leader| leader.booked(fsm, case))
        .never()
        .into()
}

fn repetition(trial: &Trial<'_>) -> Vec<Answer> {
    let request = trial.request().bytes(command(&transfer(LATEST)));
    let answer = trial.send(&keyed(request, LATEST)).check(|response| {
        is_entry(trial, &response.json(), LATEST)?;
        equal(
            &json!(response.headers.get("idempotency-replayed")),
            &json!("true"),
        )
    });
    let again = answer.leaves(|leader| leader.booked(COMMANDS, LATEST).split_off(1));
    again.never().into()
}

fn caller(trial: &Trial<'_>, request: &Request) -> Vec<Answer> {
    let answer = trial.send(request);
    answer
        .check(|response| equal(&response.json(), &json!(CALLER)))
        .into()
}

/// Sends a batch, and gives the verdict and the reply of each line. The problem that ends a batch is
/// the verdict of all lines that have none of their own.
fn send_lines(trial: &Trial<'_>, lines: &[String]) -> Vec<Answer> {
    let request = trial.request().lines(lines);
    let request = request.header("Coracle-First-Attempt", true);
    let whole = trial.persist(|| {
        let mut answer = trial.send_once(&request);
        if answer.is_success() && !answer.response.text().contains("\"line\":") {
            answer.cell.verdict = Verdict::of_document(&answer.response.json()["problem"]);
        }
        answer
    });
    let text = whole.response.text();
    let parsed = text.lines().map(serde_json::from_str::<Value>);
    let answers: Vec<Value> = parsed.map(Result::unwrap_or_default).collect();
    let of_line = |number: usize| {
        if !whole.is_success() {
            return Answer::new(whole.cell.verdict.clone());
        }
        let own = answers.iter().find(|item| item["line"] == number);
        let line = own.or(answers.last()).unwrap();
        let Some(reply) = own.and_then(|item| item["reply"].as_str()) else {
            return Answer::new(Verdict::of_document(&line["problem"]));
        };
        let mut answer = Answer::new(Verdict::Success);
        answer.response.body = reply.into();
        answer
    };
    (1..=lines.len()).map(of_line).collect()
}

/// The second of its three lines is refused, which does not stop the third.
fn batch(trial: &Trial<'_>) -> Vec<Answer> {
    let ids = ["line 1", "line 2", "line 3"];
    let lines = [transfer(ids[0]), overdraft(ids[1]), transfer(ids[2])];
    let answers = send_lines(trial, &lines.map(|line| command(&line)));
    let judged = answers.into_iter().zip(ids).map(|(answer, id)| {
        let answer = answer.leaves(move |leader| leader.booked(COMMANDS, id));
        match id == ids[1] {
            true => answer.refused_with("refused").never(),
            false => answer.check(|response| is_entry(trial, &response.json(), id)),
        }
    });
    judged.collect()
}

fn batch_of_callers(trial: &Trial<'_>) -> Vec<Answer> {
    let answers = send_lines(trial, &vec!["whoami {}".to_owned(); 2]);
    let check = |answer: Answer| answer.check(|response| equal(&response.json(), &json!(CALLER)));
    answers.into_iter().map(check).collect()
}
