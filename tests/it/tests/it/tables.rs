//! Tests tables on real nodes by checking their rows.

mod copies;
mod inspection;
mod replicas;
mod upgrades;

use std::ops::Range;
use std::path::PathBuf;

use coracle_client::{ClientError, Code, Consistency, QueryOptions};
use coracle_it::{Cluster, eventually};
use serde_json::{Value, json};

use crate::backups::{self, files, has, ok};
use crate::rollback::{crash, expect, twin_of};

/// With these flushes a megabyte makes many files and merges. Each snapshot takes the whole log away.
const SETTINGS: &str = "\n[store]\nflush_bytes = 16384\n[snapshot]\nretained_entries = 0\n";

const FSM: &str = "rows";
const TABLE: &str = "orders";
const VALUE_BYTES: u64 = 1000;

/// The bytes that a row counts toward `store_bytes`.
const ROW_BYTES: u64 = 10 + VALUE_BYTES + 32;

/// Enough rows to cause a flush within the command that writes them.
const ROWS_PER_COMMAND: usize = 100;

/// A cluster whose fsm has the rows `0..1000`.
fn filled(nodes: u64, settings: &str) -> Cluster {
    let cluster = Cluster::start_with(nodes, &format!("{SETTINGS}{settings}"));
    cluster.create_fsm(FSM, "rows", &[]);
    fill(&cluster, 0..1000);
    cluster
}

fn command(cluster: &Cluster, method: &str, mut arguments: Value) -> Result<Value, ClientError> {
    arguments["table"] = TABLE.into();
    let fsm = cluster.client().fsm(FSM);
    Ok(cluster.run(fsm.command(method, arguments))?.value)
}

fn query(cluster: &Cluster, method: &str, mut arguments: Value) -> Result<Value, ClientError> {
    arguments["table"] = TABLE.into();
    let fsm = cluster.client().fsm(FSM);
    Ok(cluster
        .run(fsm.query(method, arguments, QueryOptions::default()))?
        .value)
}

fn key(number: u64) -> String {
    format!("{number:010}")
}

/// The arguments of `fill` and `check`.
fn span(rows: &Range<u64>) -> Value {
    json!({"table": TABLE, "from": rows.start, "count": rows.end - rows.start, "bytes": VALUE_BYTES})
}

fn fill(cluster: &Cluster, rows: Range<u64>) {
    for from in rows.clone().step_by(ROWS_PER_COMMAND) {
        let end = rows.end.min(from + ROWS_PER_COMMAND as u64);
        command(cluster, "fill", span(&(from..end))).unwrap();
    }
}

fn remove(cluster: &Cluster, rows: Range<u64>) {
    let arguments = json!({"from": rows.start, "count": rows.end - rows.start});
    command(cluster, "remove_range", arguments).unwrap();
}

/// Fails if the node does not answer, and panics if it shows anything but these rows.
fn read_on(
    cluster: &Cluster,
    node: u64,
    consistency: Consistency,
    rows: &Range<u64>,
) -> Result<(), String> {
    let fsm = cluster.client_of(&[node]).fsm(FSM);
    let options = QueryOptions {
        consistency,
        ..QueryOptions::default()
    };
    let edge =
        |reverse| json!({"table": TABLE, "start": "", "end": "", "reverse": reverse, "most": 3});
    let first = Vec::from_iter(rows.clone().take(3).map(key));
    let last = Vec::from_iter(rows.clone().rev().take(3).map(key));
    for (method, arguments, wanted) in [
        ("check", span(rows), json!(rows.end - rows.start)),
        (
            "count",
            json!({"table": TABLE}),
            json!(rows.end - rows.start),
        ),
        ("keys", edge(false), json!(first)),
        ("keys", edge(true), json!(last)),
    ] {
        let found = cluster.run(fsm.query::<Value>(method, arguments, options));
        let found = found.map_err(|error| error.to_string())?.value;
        assert_eq!(found, wanted, "{method} of {rows:?} on n{node}");
    }
    Ok(())
}

/// Every node that runs has exactly these rows.
fn assert_rows(cluster: &Cluster, rows: Range<u64>) {
    for node in cluster.running() {
        eventually("the rows to be read", || {
            read_on(cluster, node, Consistency::Linearizable, &rows)
        });
    }
    cluster.converged_chain(FSM);
}

/// Takes a snapshot, and waits until every node that runs has it. Returns its index.
fn checkpoint(cluster: &Cluster) -> u64 {
    let taken: u64 = ok(cluster, "snapshot rows").parse().unwrap();
    for node in cluster.running() {
        eventually("the snapshot", || {
            let index = cluster.fsm_status(node, FSM)?.snapshot_index;
            (index >= taken)
                .then_some(())
                .ok_or(format!("n{node} is at {index}"))
        });
    }
    taken
}

/// The files of a node's tables, also those that only a snapshot links.
fn row_files(cluster: &Cluster, node: u64) -> Vec<PathBuf> {
    let data = cluster.data(node);
    let mut all = files(&data);
    all.retain(|path| {
        path.is_file()
            && path
                .strip_prefix(&data)
                .unwrap()
                .iter()
                .any(|part| part == "rows")
    });
    all
}

fn until_no_row_files(cluster: &Cluster, node: u64) {
    eventually("the files of the tables to go", || {
        let left = row_files(cluster, node);
        left.is_empty().then_some(()).ok_or(format!("{left:?}"))
    });
}

#[test]
fn neither_a_failed_command_nor_a_query_changes_a_row() {
    let cluster = filled(3, "");
    let mut end = 1000;
    for method in ["put_and_refuse", "put_and_trap"] {
        // One on disk, one among the recent writes, and a new one.
        for number in [7, 1000, 5000] {
            fill(&cluster, end..end + 1);
            end += 1;
            let failed = command(
                &cluster,
                method,
                json!({"key": key(number), "value": "wrong"}),
            );
            let code = failed.unwrap_err().code().unwrap();
            assert_eq!(code == Code::Refused, method == "put_and_refuse");
            assert_rows(&cluster, 0..end);
        }
    }
    let failed = query(&cluster, "put_in_query", json!({"key": key(7)}));
    has(&failed.unwrap_err().to_string(), "cannot change a table");
    assert_rows(&cluster, 0..end);
}

#[test]
fn a_full_fsm_undoes_the_whole_command_and_still_deletes() {
    let cluster = filled(1, "");
    let limit = |rows: u64| {
        ok(
            &cluster,
            &format!("fsm limits rows store_bytes={}", rows * ROW_BYTES),
        )
    };
    let overflow = |rows| {
        let failed = command(&cluster, "fill", span(&rows)).unwrap_err();
        has(&failed.to_string(), "store_bytes");
    };
    limit(1200);
    // By then the call has flushed rows of its own.
    overflow(1000..1201);
    assert_rows(&cluster, 0..1000);
    fill(&cluster, 1000..1200);
    overflow(1200..1201);
    remove(&cluster, 0..10);
    fill(&cluster, 1200..1210);
    overflow(1210..1211);
    limit(1300);
    fill(&cluster, 1210..1310);
    assert_rows(&cluster, 10..1310);
}

#[test]
fn the_limits_of_a_tenants_fsms_stay_within_its_quota() {
    let cluster = Cluster::start(1);
    ok(&cluster, "tenant create shop store_bytes=3000");
    expect(
        &cluster,
        "fsm create shop/a @rows --limit store_bytes=2000",
        0,
        &[],
    );
    for line in [
        "fsm create shop/b rows --limit store_bytes=1001",
        "fsm limits shop/a store_bytes=3001",
    ] {
        let output = cluster.coracle(&Vec::from_iter(line.split(' ')));
        assert!(!output.status.success(), "{line}");
        has(
            &String::from_utf8_lossy(&output.stderr),
            "may have 3000 store_bytes",
        );
    }
    ok(&cluster, "fsm create shop/b rows --limit store_bytes=1000");
}

#[test]
fn few_rows_are_shown_and_kept_without_a_file() {
    let mut cluster = Cluster::start(1);
    cluster.create_fsm(FSM, "rows", &[]);
    fill(&cluster, 0..50);
    checkpoint(&cluster);
    crash(&mut cluster, &[1], FSM);
    assert_rows(&cluster, 0..50);
    assert_eq!(row_files(&cluster, 1), [] as [PathBuf; 0]);

    let wanted = json!([{"name": TABLE, "rows": 50, "bytes": 50 * ROW_BYTES}]);
    eventually("the table to be shown", || {
        let shown = backups::json(&cluster, "fsm show rows");
        (shown["tables"] == wanted)
            .then_some(())
            .ok_or(shown.to_string())
    });
    has(&ok(&cluster, "fsm show rows"), "orders: 50 rows");
}

#[test]
fn a_removed_fsm_leaves_no_file_and_no_row() {
    let cluster = filled(1, "");
    // The rollback data of an upgrade has its own hard links.
    cluster.coracle_ok(&["upgrade", FSM, &twin_of(&cluster, "rows")]);
    fill(&cluster, 1000..1200);
    checkpoint(&cluster);
    assert_rows(&cluster, 0..1200);
    assert!(!row_files(&cluster, 1).is_empty());

    ok(&cluster, "fsm remove rows");

    until_no_row_files(&cluster, 1);
    cluster.create_fsm(FSM, "rows", &[]);
    assert_rows(&cluster, 0..0);
}
