//! Rows for link operations. Each row that changes a link has its own link, named after its case.

use serde_json::json;

use super::Serves::TheCluster;
use super::{Row, row};
use crate::fsms::{CREATED, LINKED, RECEIVER, REMOVED, SENDER};
use crate::http::Request;
use crate::leader::Leader;
use crate::trial::{Answer, Trial, equal};

const LIST: &str = "GET /v1/fsms/{fsm}/links";
const SET: &str = "PUT /v1/fsms/{fsm}/links/{link}";

/// The links that a new stage has from [`SENDER`] to [`RECEIVER`].
pub(crate) const FIRST: [&str; 2] = ["ended-by-sender", "ended-by-receiver"];

/// The link that `Stage::move_on` adds to [`LINKED`].
pub(crate) const LATEST: &str = "latest";

#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    row(LIST, LATEST, LINKED, TheCluster, lists),
    row(LIST, "a removed fsm", REMOVED, TheCluster, |trial| {
        trial.send(&trial.request()).refused_with("not-found").into()
    }),
    row(SET, "to-a-new-fsm", SENDER, TheCluster, |trial| link(trial, CREATED).into()),
    row(SET, "to-a-removed-fsm", SENDER, TheCluster, |trial| {
        link(trial, REMOVED).refused_with("not-found").never().into()
    }),
    row("DELETE /v1/fsms/{fsm}/links/{link}", FIRST[0], SENDER, TheCluster, unlink),
    row("DELETE /v1/fsms/{fsm}/senders/{sender}/{link}", FIRST[1], RECEIVER, TheCluster, unlink),
    row("POST /v1/fsms/{fsm}/links/{link}/retry", LATEST, LINKED, TheCluster, lists),
    row("DELETE /v1/fsms/{fsm}/links/{link}/answers", LATEST, LINKED, TheCluster, lists),
    row("GET /v1/fsms/{fsm}/failed", "none", LINKED, TheCluster, |trial| trial.compare(trial.request(), &[]).into()),
    row("POST /v1/fsms/{fsm}/failed/retry", "none", LINKED, TheCluster, changes_no_failed_work),
    row("POST /v1/fsms/{fsm}/failed/drop", "none", LINKED, TheCluster, changes_no_failed_work),
];

fn request(trial: &Trial<'_>) -> Request {
    trial
        .request()
        .fill("link", trial.row.case)
        .fill("sender", SENDER)
}

fn has_link(leader: &Leader, link: &str) -> bool {
    let links = &leader.get(&format!("/v1/fsms/{SENDER}/links"))["outgoing"];
    links
        .as_array()
        .unwrap()
        .iter()
        .any(|listed| listed["name"] == link)
}

/// The bank sends nothing, so the answer is all that can be checked.
fn changes_no_failed_work(trial: &Trial<'_>) -> Vec<Answer> {
    let answer = trial.send(&trial.request().json(&json!({"link": LATEST})));
    answer
        .check(|response| equal(&response.json()["messages"], &json!(0)))
        .into()
}

fn lists(trial: &Trial<'_>) -> Vec<Answer> {
    let answer = trial.send(&request(trial)).check(|response| {
        let shown = &response.json()["outgoing"][0];
        equal(&shown["name"], &json!(LATEST))?;
        // A node that does not reach the fsm's leader says so.
        match shown["state"] == "unknown" && !trial.must_serve {
            true => Ok(()),
            false => equal(
                &json!([shown["state"], shown["to"]]),
                &json!(["open", RECEIVER]),
            ),
        }
    });
    answer.into()
}

fn link(trial: &Trial<'_>, receiver: &str) -> Answer {
    let link = trial.row.case;
    let answer = trial.send(&request(trial).json(&json!({"to": receiver})));
    answer.makes_true(move |leader| has_link(leader, link))
}

fn unlink(trial: &Trial<'_>) -> Vec<Answer> {
    let link = trial.row.case;
    let answer = trial.send(&request(trial));
    answer
        .makes_true(move |leader| !has_link(leader, link))
        .into()
}
