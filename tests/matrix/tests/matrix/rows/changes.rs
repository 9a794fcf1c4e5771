//! Rows for administrative changes to an fsm.

use coracle_client::FsmState;
use serde_json::{Value, json};

use super::Serves::{ItsState, TheCluster};
use super::{Row, row};
use crate::fsms::{self, BANK, BANK_V2};
use crate::judge::Traces;
use crate::leader::Leader;
use crate::stage::{LATEST, LEADER};
use crate::trial::{Answer, Trial, equal, holds};
use crate::verdict::Verdict;

const CREATE: &str = "PUT /v1/fsms/{fsm}";
const ROLLBACK: &str = "POST /v1/fsms/{fsm}/rollback";
const LEADERSHIP: &str = "POST /v1/leader/{action}";

#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    row(CREATE, "a new name", fsms::CREATION, TheCluster, create),
    row(CREATE, "a name that is taken", fsms::CREATED, TheCluster, create_again),
    row("POST /v1/tenants/{tenant}/fsms", "a new name", fsms::BATCH_CREATION, TheCluster, create_many),
    row("DELETE /v1/fsms/{fsm}", "an fsm", fsms::REMOVAL, TheCluster, remove),
    row("PUT /v1/fsms/{fsm}/placement", "on one node", fsms::PLACEMENT, TheCluster, place),
    row("PUT /v1/fsms/{fsm}/replicas", "on every node", fsms::REPLICAS, TheCluster, set_replicas),
    row("PATCH /v1/fsms/{fsm}/limits", "one limit", fsms::LIMITS, TheCluster, limit),
    row("POST /v1/fsms/{fsm}/pause", "a running fsm", fsms::PAUSE, TheCluster, set_paused),
    row("POST /v1/fsms/{fsm}/resume", "a paused fsm", fsms::RESUME, TheCluster, set_paused),
    row("POST /v1/fsms/{fsm}/upgrade", "verified", fsms::UPGRADE, ItsState, upgrade),
    row("POST /v1/fsms/{fsm}/upgrade/plan", "one more field", fsms::UPGRADE_PLAN, ItsState, plan_upgrade),
    row("DELETE /v1/fsms/{fsm}/upgrade", "none is pending", fsms::UPGRADE_PLAN, TheCluster, cancel_upgrade),
    row(ROLLBACK, "code", fsms::ROLLBACK_CODE, ItsState, roll_back),
    row(ROLLBACK, "replay", fsms::ROLLBACK_REPLAY, ItsState, roll_back),
    row("POST /v1/fsms/{fsm}/rollback/plan", "replay", fsms::ROLLBACK_PLAN, ItsState, plan_rollback),
    row("POST /v1/fsms/{fsm}/restore", "the first state", fsms::RESTORE, TheCluster, restore),
    row("DELETE /v1/fsms/{fsm}/restore", "an fsm with a state", fsms::RESTORE, TheCluster, cancel_restore),
    row("POST /v1/fsms/{fsm}/skip", "an entry that was applied", fsms::REPAIRS, TheCluster, skip),
    row("POST /v1/fsms/{fsm}/trust", "the leader's state", fsms::REPAIRS, ItsState, trust),
    row("GET /v1/fsms/{fsm}/recovery", "no node is lost", fsms::REPAIRS, TheCluster, plan_recovery),
    row("POST /v1/fsms/{fsm}/recovery", "no node is lost", fsms::REPAIRS, TheCluster, recover),
    row(LEADERSHIP, "transfer", fsms::TRANSFER, TheCluster, transfer),
    row(LEADERSHIP, "verify", fsms::READS, ItsState, verify),
];

fn send(trial: &Trial<'_>, body: &Value) -> Answer {
    trial.send(&trial.request().json(body))
}

/// Returns a function that lists the callers of changes of this kind in the fsm's history.
fn recorded(fsm: &'static str, kind: &'static str) -> impl Fn(&Leader) -> Traces {
    move |leader| {
        let changes = leader.changes(fsm, kind).into_iter();
        changes
            .map(|change| change["by"].as_str().map(String::from))
            .collect()
    }
}

/// A change that the history records, and after which the fsm runs `plugin` with or without the latest command.
fn change(trial: &Trial<'_>, body: &Value, kind: &'static str, state: (&str, bool)) -> Vec<Answer> {
    let (leader, fsm) = (trial.leader, trial.row.fsm);
    let answer = send(trial, body).check(|response| {
        let change = leader.changes(fsm, kind).pop().unwrap_or_default();
        equal(&response.json()["index"], &change["index"])?;
        let line = format!("POST /v1/fsms/{fsm}/call/statement");
        let statement = leader.change(&line, &json!({"scribble": false}));
        let has_latest = !leader.booked(fsm, LATEST).is_empty();
        equal(&json!([statement["plugin"], has_latest]), &json!(state))
    });
    answer.leaves(recorded(fsm, kind)).into()
}

fn upgrade(trial: &Trial<'_>) -> Vec<Answer> {
    change(
        trial,
        &json!({"plugin": BANK_V2.digest}),
        "upgrade",
        ("bank-v2", true),
    )
}

fn roll_back(trial: &Trial<'_>) -> Vec<Answer> {
    let body = json!({"way": trial.row.case, "accept_losses": true});
    change(trial, &body, "rollback", ("bank", true))
}

fn restore(trial: &Trial<'_>) -> Vec<Answer> {
    let body = json!({"upload": trial.stage.saved[fsms::RESTORE].digest});
    change(trial, &body, "restore", ("bank", false))
}

fn cancel_upgrade(trial: &Trial<'_>) -> Vec<Answer> {
    let answer = trial.send(&trial.request()).refused_with("conflict");
    answer
        .leaves(recorded(trial.row.fsm, "upgrade"))
        .never()
        .into()
}

fn cancel_restore(trial: &Trial<'_>) -> Vec<Answer> {
    let answer = trial.send(&trial.request()).refused_with("conflict");
    let is_removed = |leader: &Leader| leader.show(fsms::RESTORE).is_none();
    answer.makes_true(is_removed).never().into()
}

fn plan_upgrade(trial: &Trial<'_>) -> Vec<Answer> {
    let request = trial.request().json(&json!({"plugin": BANK_V2.digest}));
    let fields = [
        "from",
        "to",
        "methods",
        "added_fields",
        "removed_fields",
        "refusal",
    ];
    let answer = trial.compare(request, &fields);
    answer
        .leaves(recorded(trial.row.fsm, "upgrade"))
        .never()
        .into()
}

fn plan_rollback(trial: &Trial<'_>) -> Vec<Answer> {
    let request = trial.request().json(&json!({"way": trial.row.case}));
    let answer = trial.compare(
        request,
        &["from", "to", "upgrade", "dropped_fields", "losses"],
    );
    answer
        .leaves(recorded(trial.row.fsm, "rollback"))
        .never()
        .into()
}

fn create(trial: &Trial<'_>) -> Vec<Answer> {
    let answer = send(trial, &json!({"plugin": BANK.digest})).check(|response| {
        let shown = trial.leader.show(fsms::CREATION).unwrap_or_default();
        equal(&response.json()["group"], &shown["group"])
    });
    answer
        .makes_true(|leader| leader.show(fsms::CREATION).is_some())
        .into()
}

fn create_many(trial: &Trial<'_>) -> Vec<Answer> {
    let (fsm, request) = (trial.row.fsm, trial.request().fill("tenant", "default"));
    let request = request.json(&json!({"names": [fsm], "plugin": BANK.digest}));
    // Each name has its own verdict.
    let answer = trial.persist(|| {
        let mut answer = trial.send_once(&request);
        if answer.is_success()
            && let Some(problem) = answer.response.json()["failed"].get(fsm)
        {
            answer.cell.verdict = Verdict::of_document(problem);
        }
        answer
    });
    let answer = answer.check(|response| {
        let shown = trial.leader.show(fsm).unwrap_or_default();
        equal(&response.json()["created"], &json!({fsm: shown["group"]}))
    });
    answer
        .makes_true(move |leader| leader.show(fsm).is_some())
        .into()
}

fn create_again(trial: &Trial<'_>) -> Vec<Answer> {
    let answer = send(trial, &json!({"plugin": BANK_V2.digest})).refused_with("conflict");
    let is_replaced =
        |leader: &Leader| leader.show(fsms::CREATED).unwrap()["plugin"] != *BANK.digest;
    answer.makes_true(is_replaced).never().into()
}

fn remove(trial: &Trial<'_>) -> Vec<Answer> {
    let answer = trial.send(&trial.request());
    answer
        .makes_true(|leader| leader.show(fsms::REMOVAL).is_none())
        .into()
}

fn place(trial: &Trial<'_>) -> Vec<Answer> {
    let is_placed = |leader: &Leader| {
        let inventory = leader.change("POST /v1/backups/inventory", &json!({}));
        inventory["fsms"][fsms::PLACEMENT]["placement"] == json!([LEADER])
    };
    send(trial, &json!({"nodes": [LEADER]}))
        .makes_true(is_placed)
        .into()
}

/// Keeps at least three replicas, because otherwise the replica on n1 might be removed.
fn set_replicas(trial: &Trial<'_>) -> Vec<Answer> {
    let is_set = |leader: &Leader| {
        leader.get(&format!("/v1/fsms/{}/replicas", fsms::REPLICAS))["replicas"] == 3
    };
    send(trial, &json!({"replicas": 3}))
        .makes_true(is_set)
        .into()
}

fn set_paused(trial: &Trial<'_>) -> Vec<Answer> {
    let fsm = trial.row.fsm;
    let is_set = move |leader: &Leader| {
        leader.get(&format!("/v1/availability?fsm={fsm}"))["fsms"][0]["paused"]
            == (fsm == fsms::PAUSE)
    };
    trial.send(&trial.request()).makes_true(is_set).into()
}

fn limit(trial: &Trial<'_>) -> Vec<Answer> {
    let is_set =
        |leader: &Leader| leader.show(fsms::LIMITS).unwrap()["limits"]["log_bytes"] == 2000;
    send(trial, &json!({"limits": {"log_bytes": 2000}}))
        .makes_true(is_set)
        .into()
}

fn plan_recovery(trial: &Trial<'_>) -> Vec<Answer> {
    trial.send(&trial.request()).refused_with("conflict").into()
}

fn recover(trial: &Trial<'_>) -> Vec<Answer> {
    let answer = trial.send(&trial.request()).refused_with("conflict");
    answer.makes_true(is_undone).never().into()
}

fn skip(trial: &Trial<'_>) -> Vec<Answer> {
    let index = trial.leader.last_index(fsms::REPAIRS);
    let answer = send(trial, &json!({"index": index})).refused_with("conflict");
    answer.makes_true(is_undone).never().into()
}

/// An operator's choice counts only while a replica is quarantined. Either way the leader's state stays.
fn trust(trial: &Trial<'_>) -> Vec<Answer> {
    let own = trial
        .stage
        .cluster
        .fsm_status(trial.stage.asked, fsms::REPAIRS);
    let mut answer = send(trial, &json!({"node": LEADER}));
    match own.is_ok_and(|status| status.state == FsmState::Quarantined) {
        // The replica may heal at any moment.
        true => answer.cell.true_here.push("conflict"),
        false => answer = answer.refused_with("conflict"),
    }
    answer.makes_true(is_undone).never().into()
}

fn is_undone(leader: &Leader) -> bool {
    leader.booked(fsms::REPAIRS, LATEST).is_empty()
}

fn transfer(trial: &Trial<'_>) -> Vec<Answer> {
    let request = trial.request().fill("action", "transfer");
    let answer = trial.send(&request.json(&json!({"fsm": fsms::TRANSFER, "to": 2})));
    answer
        .makes_true(|leader| leader.leader_of(Some(fsms::TRANSFER)) == Some(2))
        .into()
}

fn verify(trial: &Trial<'_>) -> Vec<Answer> {
    let request = trial.request().fill("action", "verify");
    let answer = trial
        .send(&request.json(&json!({"fsm": fsms::READS})))
        .check(|response| {
            let (verified, last) = (response.json(), trial.leader.last_index(fsms::READS));
            holds(verified["index"].as_u64() >= Some(last), || {
                format!("{verified} is before {last}")
            })
        });
    answer.into()
}
