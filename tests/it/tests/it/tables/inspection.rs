//! Rows and timers can be read without the plugin's help.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use coracle_client::{Code, RowPage, ScanOptions};
use coracle_it::{Cluster, TOKEN, eventually};
use serde_json::{Value, json};

use super::replicas::metric;
use super::{FSM, TABLE, checkpoint, command, fill, filled, key, query, until_no_row_files};
use crate::backups::{self, by, has, ok};
use crate::elsewhere::{let_lead, place};
use crate::probe::{self, http};

/// A plugin that release 0.3.0 has built.
const DEPOT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../releases/642a4fd/plugins/depot-3.wasm"
);

/// Runs `meanwhile` after the first line of an export, which then waits for its full pipe.
fn export(
    cluster: &mut Cluster,
    node: u64,
    meanwhile: impl FnOnce(&mut Cluster),
) -> (Vec<Value>, Result<(), String>) {
    let mut command = cluster.command(&["table", "export", FSM, TABLE]);
    command.env("CORACLE_ENDPOINTS", cluster.http(node));
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut lines = lines.map(|line| serde_json::from_str(&line.unwrap()).unwrap());
    let mut all = Vec::from_iter(lines.next());
    meanwhile(cluster);
    all.extend(lines);
    let output = child.wait_with_output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    (all, output.status.success().then_some(()).ok_or(error))
}

fn open_view(cluster: &Cluster, fsm: &str) -> RowPage {
    let mut options = ScanOptions::default();
    (options.consistent, options.limit) = (true, Some(1));
    cluster
        .run(cluster.client().scan_table(fsm, TABLE, &options))
        .unwrap()
}

#[test]
fn an_export_is_consistent_while_rows_change_and_replicas_move() {
    let mut cluster = filled(3, "[raft]\nspread_after_ms = 0\n");
    place(&cluster, FSM, &[1, 2]);
    let_lead(&cluster, FSM, 1);
    let last_value = query(&cluster, "get", json!({"key": key(999)})).unwrap();

    let (mut lines, result) = export(&mut cluster, 3, |cluster| {
        command(cluster, "clear", json!({})).unwrap();
        fill(cluster, 2000..2200);
        place(cluster, FSM, &[2]);
    });

    assert_eq!(result, Ok(()));
    let end = lines.pop().unwrap();
    assert_eq!(
        (&end["complete"], &end["rows"]),
        (&json!(true), &json!(1000))
    );
    assert!(
        lines
            .iter()
            .map(|line| line["key"].clone())
            .eq((0..1000).map(|number| json!([key(number)])))
    );
    assert_eq!(lines[999]["text"], last_value);
    for node in cluster.ids() {
        let list = cluster
            .run(cluster.client_of(&[node]).list_tables(FSM))
            .unwrap();
        assert_eq!(list.tables[0].rows, 200);
    }
}

#[test]
fn an_export_that_loses_its_view_fails_and_has_no_last_line() {
    let mut cluster = filled(1, "");
    checkpoint(&cluster);
    let (lines, result) = export(&mut cluster, 1, |cluster| {
        cluster.kill(1);
        cluster.start_node(1);
        cluster.wait_for_fsm_leader(FSM);
        open_view(cluster, FSM);
    });
    has(&result.unwrap_err(), "the export is incomplete");
    assert!(
        (1..1000).contains(&lines.len()),
        "a page is limited in bytes"
    );
    assert!(lines.iter().all(|line| line.get("complete").is_none()));

    // The view that is still open must not keep the files of a removed fsm.
    ok(&cluster, "fsm remove rows");
    until_no_row_files(&cluster, 1);
}

#[test]
fn rows_of_an_earlier_sdk_are_read_by_typed_keys_while_the_fsm_sleeps() {
    let cluster = Cluster::start_with(1, "\n[snapshot]\nsleep_after_ms = 1\n");
    cluster.coracle_ok(&["fsm", "create", "depot", DEPOT]);
    has(&ok(&cluster, "table list depot"), "shelves");
    has(
        &ok(&cluster, "table export depot shelves"),
        r#"{"complete":true,"rows":0,"#,
    );
    ok(&cluster, "call depot add count=4");
    ok(&cluster, "call depot label hall=a&b+c level=-7 label=top");
    let until_asleep = || {
        eventually("the fsm to sleep", || {
            let bytes = metric(&cluster, 1, "coracle_fsm_memory_bytes")?;
            (bytes < 1.0).then_some(()).ok_or(format!("{bytes} bytes"))
        })
    };

    for row in [
        &["shelves", r#""a&b+c", -7"#][..],
        &[r#"shelves["a&b+c", -7]"#],
    ] {
        until_asleep();
        let value = cluster.coracle_ok(&[&["table", "get", "depot"], row].concat());
        assert_eq!(value.trim(), r#"{"label":"top"}"#);
    }
    let first = backups::json(&cluster, "table scan depot parcels --limit 2");
    assert_eq!(
        (&first["total"], &first["next"]),
        (&json!(4), &json!("[1]"))
    );
    let second = backups::json(&cluster, "table scan depot parcels --limit 2 --after [1]");
    assert_eq!(
        (&second["rows"][0]["value"]["grams"], second.get("next")),
        (&json!(2), None)
    );
    has(
        &ok(&cluster, "table scan depot parcels.town"),
        r#"["town-3", 3]"#,
    );
    for (line, code, message) in [
        ("table get depot parcels -9", 5, "no row parcels[-9]"),
        ("table get depot shelves ann", 1, "(string, integer)"),
        ("table get depot shelves", 2, "the key is missing"),
        ("table scan depot .catalog", 5, "no table"),
        ("table export depot parcel", 5, "no table"),
        ("timers depot --after 1-2", 1, "previous page"),
    ] {
        has(&by(&cluster, TOKEN, line, code), message);
    }
}

#[test]
fn timers_are_paged_in_firing_order_with_the_dormant_ones() {
    let cluster = probe::start(1, "");
    ok(
        &cluster,
        "call probe schedule method=ring id=1 ms=7200000 count=3",
    );
    ok(&cluster, "call probe schedule method=tick id=9 ms=3600000");
    ok(&cluster, "call probe schedule method=boom id=7 ms=0");
    let client = cluster.client();
    let page = |after: Option<&str>| {
        cluster
            .run(client.pending_timers("probe", after, 2))
            .unwrap()
    };
    let mut pages = vec![eventually("a dormant timer", || {
        let first = page(None);
        first.timers[0]
            .dormant
            .then_some(first)
            .ok_or("still pending".to_owned())
    })];
    while let Some(next) = pages.last().unwrap().next.clone() {
        pages.push(page(Some(&next)));
    }
    let timers = pages.iter().flat_map(|page| &page.timers);
    assert_eq!(
        Vec::from_iter(timers.map(|timer| format!("{} {}", timer.method, timer.arguments))),
        [
            ("boom", 7),
            ("tick", 9),
            ("ring", 1),
            ("ring", 2),
            ("ring", 3)
        ]
        .map(|(method, id)| format!("{method} {}", json!({"id": id})))
    );
    has(&ok(&cluster, "timers probe"), "dormant  boom");
    // New limits make the dormant timer pending again, and it fails a second time.
    ok(&cluster, "fsm limits probe log_bytes=1000");
    assert_eq!(ok(&cluster, "timers probe").matches("boom").count(), 1);
    ok(&cluster, "call probe unschedule method=boom id=7");
    assert!(!ok(&cluster, "timers probe").contains("boom"));
}

#[test]
fn inspection_needs_deploy_on_the_fsm_and_counts_against_its_tenant() {
    let cluster = Cluster::start(1);
    for tenant in ["shop", "bank"] {
        ok(&cluster, &format!("tenant create {tenant}"));
        cluster.create_fsm(&format!("{tenant}/a"), "rows", &[]);
        ok(
            &cluster,
            &format!("call {tenant}/a fill table=orders from=0 count=3 bytes=4"),
        );
    }
    let tokens = [
        ("deploy", "shop", 0),
        ("write", "shop", 4),
        ("admin", "bank", 4),
    ];
    for (role, tenant, code) in tokens {
        let token = ok(
            &cluster,
            &format!("token create access ci --role {role} --tenant {tenant}"),
        );
        for line in [
            "table list shop/a",
            "table get shop/a orders 0000000001",
            "table export shop/a orders",
            "timers shop/a",
        ] {
            by(&cluster, &token, line, code);
        }
    }
    let mut options = ScanOptions::default();
    options.view = open_view(&cluster, "shop/a").view;
    let foreign = cluster.run(cluster.client().scan_table("bank/a", TABLE, &options));
    assert_eq!(foreign.unwrap_err().code(), Some(Code::Conflict));

    ok(&cluster, "tenant quota shop fuel_per_second=1");
    let status = |path: &str| http(&cluster, 1, &format!("GET /v1/fsms/{path}"), "").status;
    let from_view = format!("shop%2Fa/tables/orders/rows?view={}", options.view.unwrap());
    for path in [&from_view, "shop%2Fa/tables", "shop%2Fa/timers/pending"] {
        assert!((0..3).any(|_| status(path) == 429), "{path}");
    }
    assert_eq!(status("bank%2Fa/tables"), 200);
}
