//! Rows for queries at each consistency level, and for fsm metadata.

use std::time::Duration;

use serde_json::{Value, json};

use super::Serves::{Everything, ItsState, Queries, TheCluster};
use super::{Row, commands::CALL, row};
use crate::fsms::{CREATED, PROBE, READS, REMOVED, TABLES, TIMERS, UPGRADED};
use crate::http::{Request, Response};
use crate::judge::Freshness::{self, Latest, Stale};
use crate::judge::{self, CALLER};
use crate::trial::{Answer, Trial, equal, holds};

const QUERY: &str = "POST /v1/fsms/{fsm}/query";
const SHOW: &str = "GET /v1/fsms/{fsm}";
const STATEMENT: &str = r#"statement {"scribble":false}"#;

/// The fields of an fsm that all nodes must agree on. `state` is excluded because it is local.
const SHOWN: &[&str] = &["name", "group", "plugin", "config", "limits"];

const STALENESS: Duration = Duration::from_millis(500);

#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    row(QUERY, "linearizable", READS, Queries, |trial| statement(trial, &trial.request().bytes(STATEMENT), Latest)),
    row(QUERY, "leader", READS, Queries, |trial| statement(trial, &with(trial, "leader"), Latest)),
    row(QUERY, "lease", READS, Queries, |trial| statement(trial, &with(trial, "lease"), Latest)),
    row(QUERY, "stale", READS, ItsState, |trial| statement(trial, &with(trial, "stale"), Stale)),
    row(QUERY, "stale, from an index on", READS, ItsState, own_writes),
    row(QUERY, "stale, within a time", READS, Everything, bounded),
    row(QUERY, "of a removed fsm", REMOVED, Queries, |trial| {
        trial.send(&with(trial, "linearizable")).refused_with("not-found").into()
    }),
    row(CALL, "a query", READS, Queries, |trial| {
        statement(trial, &trial.request().fill("method", "statement").json(&json!({"scribble": false})), Latest)
    }),
    row(CALL, "a query that an upgrade has brought", UPGRADED, Queries, |trial| {
        trial.compare(trial.request().fill("method", "state").json(&json!({})), &["total"]).into()
    }),
    row("POST /v1/fsms/{fsm}/queries", "linearizable", READS, Queries, statements),
    row("POST /v1/fsms/{fsm}/barrier", "and a stale query", READS, ItsState, barrier),
    row("GET /v1/fsms/{fsm}/schema", "behind an upgrade", UPGRADED, TheCluster, |trial| same(trial, &[])),
    row("GET /v1/fsms/{fsm}/openapi.json", "behind an upgrade", UPGRADED, TheCluster, |trial| {
        same(trial, &["paths", "components"])
    }),
    row("GET /v1/fsms/{fsm}/upgrade", "behind an upgrade", UPGRADED, TheCluster, |trial| same(trial, &[])),
    row("GET /v1/fsms/{fsm}/history", "behind an upgrade", UPGRADED, TheCluster, history),
    row("GET /v1/fsms/{fsm}/timers", "one has failed", TIMERS, TheCluster, |trial| same(trial, &[])),
    row("GET /v1/fsms/{fsm}/timers/pending", "all have fired", TIMERS, TheCluster, |trial| same(trial, &[])),
    row("GET /v1/fsms/{fsm}/tables", "a new table", TABLES, TheCluster, |trial| same(trial, &[])),
    row("GET /v1/fsms/{fsm}/tables/{table}/row", "a new row", TABLES, TheCluster, stored_row),
    row("GET /v1/fsms/{fsm}/tables/{table}/rows", "a new row", TABLES, TheCluster, stored_rows),
    row("GET /v1/fsms/{fsm}/replicas", "a new fsm", CREATED, TheCluster, |trial| same(trial, &["replicas", "rule"])),
    row("GET /v1/fsms/{fsm}/replicas", "a removed fsm", REMOVED, TheCluster, |trial| {
        trial.send(&trial.request()).refused_with("not-found").into()
    }),
    row(SHOW, "behind an upgrade", UPGRADED, TheCluster, |trial| same(trial, SHOWN)),
    row(SHOW, "with new limits", READS, TheCluster, |trial| same(trial, SHOWN)),
    row(SHOW, "a new fsm", CREATED, TheCluster, |trial| same(trial, SHOWN)),
    row(SHOW, "a removed fsm", REMOVED, TheCluster, |trial| {
        trial.send(&trial.request()).refused_with("not-found").into()
    }),
    row("GET /v1/fsms", "all", "", TheCluster, list),
    row("POST /v1/backups/inventory", "all", "", TheCluster, inventory),
];

fn with(trial: &Trial<'_>, consistency: &str) -> Request {
    let request = trial.request().bytes(STATEMENT);
    request.header("Coracle-Consistency", consistency)
}

fn same(trial: &Trial<'_>, fields: &[&str]) -> Vec<Answer> {
    trial.compare(trial.request(), fields).into()
}

fn stored_row(trial: &Trial<'_>) -> Vec<Answer> {
    let request = trial.request().fill("table", "notes");
    trial.compare(request.query("key=latest"), &[]).into()
}

fn stored_rows(trial: &Trial<'_>) -> Vec<Answer> {
    let request = trial.request().fill("table", "notes");
    trial.compare(request, &["total", "rows"]).into()
}

/// A busy node may report a rollback option as untried. Options that both nodes tried must agree.
fn history(trial: &Trial<'_>) -> Vec<Answer> {
    let answer = trial.send(&trial.request()).check(|response| {
        let (own, leaders) = (response.json(), trial.leader.must(trial.request()).json());
        equal(&own["changes"], &leaders["changes"])?;
        let ways = [0, 1].map(|at| [&own["ways"][at], &leaders["ways"][at]]);
        ways.into_iter().try_for_each(|[own, leaders]| {
            match own["untried"] == true || leaders["untried"] == true {
                true => equal(&own["way"], &leaders["way"]),
                false => equal(own, leaders),
            }
        })
    });
    answer.into()
}

fn statement(trial: &Trial<'_>, request: &Request, asked: Freshness) -> Vec<Answer> {
    let answer = trial.send(request);
    answer
        .check(|response| is_statement(trial, response, asked))
        .into()
}

fn statements(trial: &Trial<'_>) -> Vec<Answer> {
    let request = trial.request().lines(&[STATEMENT; 2].map(str::to_owned));
    let answer = trial.send(&request).check(|response| {
        let text = response.text();
        let lines = text.lines().flat_map(serde_json::from_str::<Value>);
        let mut lines = Vec::from_iter(lines);
        let end = lines.pop().ok_or("no lines")?;
        equal(&end["answered"], &json!(lines.len().max(1)))?;
        lines.into_iter().try_for_each(|line| {
            let alone = Response {
                headers: [("coracle-index".into(), line["index"].to_string())].into(),
                body: line["reply"].as_str().ok_or("no reply")?.into(),
                ..Response::default()
            };
            is_statement(trial, &alone, Latest)
        })
    });
    answer.into()
}

fn is_statement(trial: &Trial<'_>, response: &Response, asked: Freshness) -> Result<(), String> {
    let statement = response.json();
    equal(&statement["caller"], &json!(CALLER))?;
    let journal = trial.leader.journal(trial.row.fsm);
    let indexes: Vec<u64> = journal
        .iter()
        .filter_map(|entry| entry["index"].as_u64())
        .collect();
    let entries = statement["entries"].as_u64().ok_or("no statement")?;
    let at = response.number("coracle-index").ok_or("no index")?;
    judge::query(entries, at, &indexes, asked)
}

fn own_writes(trial: &Trial<'_>) -> Vec<Answer> {
    let index = trial.leader.last_index(trial.row.fsm);
    statement(
        trial,
        &with(trial, "stale").header("Coracle-Min-Index", index),
        Latest,
    )
}

fn bounded(trial: &Trial<'_>) -> Vec<Answer> {
    // After this, a state without the last command is too old for certain.
    std::thread::sleep(2 * STALENESS);
    let bound = format!("{}ms", STALENESS.as_millis());
    statement(
        trial,
        &with(trial, "stale").header("Coracle-Max-Staleness", bound),
        Latest,
    )
}

fn barrier(trial: &Trial<'_>) -> Vec<Answer> {
    let answer = trial.send(&trial.request()).check(|response| {
        let (barrier, last) = (response.json(), trial.leader.last_index(READS));
        holds(barrier["index"].as_u64() >= Some(last), || {
            format!("{barrier} is before {last}")
        })?;
        let query = Request::new(QUERY).fill("fsm", READS).bytes(STATEMENT);
        let stale = trial.send_once(&query.header("Coracle-Consistency", "stale"));
        let stale = stale.check(|response| is_statement(trial, response, Latest));
        stale.cell.difference.map_or(Ok(()), Err)
    });
    answer.into()
}

/// Other rows change the list meanwhile, so only what had happened before is checked.
fn list(trial: &Trial<'_>) -> Vec<Answer> {
    let answer = trial.send(&trial.request()).check(|response| {
        let list = response.json();
        let fsms = list["fsms"].as_array().ok_or("no list")?;
        let find = |name: &str| fsms.iter().find(|fsm| fsm["name"] == name);
        has_moved_on(find)?;
        equal(
            &find(UPGRADED).ok_or("an fsm is missing")?["plugin"],
            &json!(PROBE.digest),
        )
    });
    answer.into()
}

fn inventory(trial: &Trial<'_>) -> Vec<Answer> {
    let answer = trial
        .send(&trial.request().json(&json!({})))
        .check(|response| {
            let inventory = response.json();
            has_moved_on(|name| inventory["fsms"].get(name))
        });
    answer.into()
}

fn has_moved_on<'a>(find: impl Fn(&str) -> Option<&'a Value>) -> Result<(), String> {
    holds(find(CREATED).is_some(), || "the new fsm is missing".into())?;
    holds(find(REMOVED).is_none(), || {
        "the removed fsm is there".into()
    })
}
