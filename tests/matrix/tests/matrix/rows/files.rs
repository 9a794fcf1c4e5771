//! Snapshots, uploads, backups and the log.

use serde_json::{Value, json};

use super::Serves::{ItsFiles, TheCluster};
use super::{Row, row};
use crate::fsms::{BACKUP, EXPORT, FILES, READS, SNAPSHOT, UPLOAD};
use crate::http::Request;
use crate::leader::{Leader, Saved};
use crate::stage::LATEST;
use crate::trial::{Answer, Trial, equal, holds};

const TAKE: &str = "POST /v1/fsms/{fsm}/snapshot";
const PART: &str = "PUT /v1/uploads/{digest}/{offset}";

#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    row(TAKE, "an image", SNAPSHOT, TheCluster, take),
    row(TAKE, "an export", EXPORT, TheCluster, take),
    row("POST /v1/fsms/{fsm}/backup", "the present state", BACKUP, TheCluster, back_up),
    row(PART, "a whole file", FILES, TheCluster, |trial| send_part(trial).into()),
    row("POST /v1/uploads/{digest}", "and a restore by the leader", UPLOAD, TheCluster, complete),
    row("GET /v1/fsms/{fsm}/snapshots", "its own", FILES, ItsFiles, own),
    row("GET /v1/fsms/{fsm}/snapshots/{index}", "an export", FILES, ItsFiles, download),
    row("POST /v1/fsms/{fsm}/snapshots/{index}/verify", "an export", FILES, ItsFiles, verify),
    row("GET /v1/fsms/{fsm}/log", "the latest entries", READS, ItsFiles, log),
    row("GET /v1/fsms/{fsm}/log/{index}", "from the latest command on", READS, ItsFiles, recording),
    row("GET /v1/fsms/{fsm}/output", "its own", READS, ItsFiles, own),
];

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// A cluster takes snapshots by itself too, so one that exists does not refute "not applied".
fn take(trial: &Trial<'_>) -> Vec<Answer> {
    let (leader, fsm) = (trial.leader, trial.row.fsm);
    let request = trial.request().json(&json!({"export": fsm == EXPORT}));
    let answer = trial.send(&request).check(|response| {
        let (index, last) = (response.json()["index"].as_u64(), leader.last_index(fsm));
        holds(index >= Some(last), || {
            format!("{index:?} is before {last}")
        })?;
        coracle_it::eventually("the leader to have the snapshot", || {
            let list = leader.get(&format!("/v1/fsms/{fsm}/snapshots"));
            let has_it =
                items(&list["snapshots"]).any(|snapshot| snapshot["index"].as_u64() >= index);
            holds(has_it, || format!("{index:?} is not in {list}"))
        });
        Ok(())
    });
    answer.into()
}

fn has_latest(answer: Answer) -> Vec<Answer> {
    let missing = || "the latest command is not in it".to_owned();
    answer
        .check(|response| holds(response.text().contains(LATEST), missing))
        .into()
}

fn back_up(trial: &Trial<'_>) -> Vec<Answer> {
    has_latest(trial.send(&trial.request()))
}

fn send_part(trial: &Trial<'_>) -> Answer {
    let Saved { bytes, digest, .. } = &trial.stage.saved[trial.row.fsm];
    let request = Request::new(PART)
        .fill("digest", digest)
        .fill("offset", "0");
    let answer = trial.send(&request.bytes(bytes.clone()));
    answer.check(|response| equal(&response.json()["received"], &json!(bytes.len())))
}

fn complete(trial: &Trial<'_>) -> Vec<Answer> {
    let part = send_part(trial);
    if !part.is_success() {
        return part.into();
    }
    let digest = trial.stage.saved[UPLOAD].digest.clone();
    let answer = trial.send(&trial.request().fill("digest", &digest));
    let restore = move |leader: &Leader| {
        let restore = Request::new(&format!("POST /v1/fsms/{UPLOAD}/restore"));
        let restored = leader.ask(restore.json(&json!({"upload": digest})));
        holds(restored.status == 200, || restored.text())
    };
    answer.check_later(restore).into()
}

/// Checks that a response about the target node does not describe another node.
fn own(trial: &Trial<'_>) -> Vec<Answer> {
    let answer = trial.send(&trial.request());
    answer
        .check(|response| equal(&response.json()["node"], &json!(trial.stage.asked)))
        .into()
}

/// Addresses the export that every node has taken while it was healthy.
fn export(trial: &Trial<'_>) -> Request {
    let index = trial.stage.saved[FILES].index;
    trial.request().fill("index", &index.to_string())
}

fn download(trial: &Trial<'_>) -> Vec<Answer> {
    let answer = trial.send(&export(trial)).check(|response| {
        let is_same = response.body == trial.stage.saved[FILES].bytes;
        holds(is_same, || "it is not the leader's file".into())
    });
    answer.into()
}

/// A node that runs out of memory or time must report that, and must not report success.
fn verify(trial: &Trial<'_>) -> Vec<Answer> {
    let answer = trial.send(&export(trial)).check(|response| {
        let found = response.json();
        let is_excused = !trial.must_serve && found["reason"].is_string();
        holds(found["verified"] == true || is_excused, || {
            found.to_string()
        })
    });
    answer.into()
}

/// The node may lack entries, but its entries must match the leader's.
fn log(trial: &Trial<'_>) -> Vec<Answer> {
    let answer = trial.send(&trial.request()).check(|response| {
        let (own, leaders) = (response.json(), trial.leader.must(trial.request()).json());
        items(&own["entries"]).try_for_each(|entry| {
            let same = items(&leaders["entries"]).find(|other| other["index"] == entry["index"]);
            same.map_or(Ok(()), |same| equal(entry, same))
        })
    });
    answer.into()
}

fn recording(trial: &Trial<'_>) -> Vec<Answer> {
    let index = trial.leader.last_index(READS);
    let answer = trial.send(&trial.request().fill("index", &index.to_string()));
    match trial.must_serve {
        true => has_latest(answer),
        // Its own log may end before that entry.
        false => answer.into(),
    }
}
