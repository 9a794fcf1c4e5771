//! Tests tables in every language, and in `coracle test` and `coracle dev`.

mod conversions;

use std::fs;

use coracle_it::{Cluster, eventually};
use coracle_languages::{Dev, Project, succeed};
use serde_json::{Value, json};

use crate::methods::scripted;

const WITH_SHOP: [&str; 5] = ["rust", "go", "javascript", "typescript", "python"];

/// The machine of a project in Rust.
const MAIN: &str = "src/lib.rs";

const UPGRADE: [&str; 3] = ["test", "--from", "old.wasm"];

#[track_caller]
fn passes(project: &Project, arguments: &[&str]) -> String {
    let report = succeed(project.coracle(arguments));
    assert!(report.contains("ok       tables: "), "{report}");
    assert!(project.imports("store"));
    report
}

#[track_caller]
fn fails(project: &Project, arguments: &[&str], words: &[&str]) {
    let tested = project.coracle(arguments);
    let report = String::from_utf8_lossy(&tested.stdout);
    let is_named = words.iter().all(|word| report.contains(word));
    assert!(!tested.status.success() && is_named, "{tested:?}");
}

#[test]
fn each_shop_passes_its_script_and_takes_over_the_rows_of_the_others() {
    let shops = WITH_SHOP.into_iter().filter_map(|language| {
        let project = Project::new("shop", language, "shop")?;
        let report = passes(&project, &["test"]);
        assert!(report.contains("KiB of rows"), "{language}: {report}");
        Some((project.component().display().to_string(), language, project))
    });
    let shops = Vec::from_iter(shops);
    let first = shops.first().expect("there is at least Rust");
    let cluster = Cluster::start(1);
    cluster.coracle_ok(&["fsm", "create", "shop", &first.0]);
    let call = |line: &str| -> Value {
        let words = Vec::from_iter(["call", "shop"].into_iter().chain(line.split(' ')));
        serde_json::from_str(&cluster.coracle_ok(&words)).expect("JSON")
    };
    call("restock item=tea count=100");

    // Each upgrade converts the rows, so in the second round they have passed through every SDK.
    let mut orders = Vec::new();
    for (component, language, _) in shops.iter().chain(&shops).skip(1) {
        let reserve = |rest: &str| call(&format!("reserve item=tea count=1 {rest}"));
        let id = reserve("customer=zo\u{eb} seconds=86400");
        reserve("customer=zo seconds=86400");
        cluster.coracle_ok(&["upgrade", "shop", component]);

        call(&format!("pay id={id}"));
        orders.push(
            json!({"id": id, "customer": "zo\u{eb}", "item": "tea", "count": 1, "paid": true}),
        );
        assert_eq!(
            call("orders_of customer=zo\u{eb}"),
            json!(orders),
            "{language}"
        );
        reserve("customer=bob seconds=0");
        eventually("the order to expire", || {
            let left = call("orders_of customer=bob");
            (left == json!([])).then_some(()).ok_or(left.to_string())
        });
        let held = 2 * orders.len();
        assert_eq!(call("available item=tea"), 100 - held, "{language}");
        assert_eq!(
            call("stats"),
            json!({"items": 1, "orders": held}),
            "{language}"
        );
    }
}

/// The machine that keeps notes with the plain functions.
fn notes(language: &str) -> Option<Project> {
    scripted("notes", language, "methods/store")
}

#[test]
fn c_cpp_and_zig_keep_notes() {
    for project in ["c", "cpp", "zig"].into_iter().filter_map(notes) {
        passes(&project, &["test"]);
    }
}

#[test]
fn a_row_that_a_refusal_leaves_behind_is_named() {
    let Some(project) = notes("c") else {
        return;
    };
    // Behave like a method of an earlier SDK that declares `checks_first`, and hides its write.
    project.edit("coracle.h", "REFUSED) | CORACLE_UNDO", "REFUSED)");
    fails(
        &project,
        &["test"],
        &["declares `checks_first`", "`/notes/d` is rope"],
    );
}

#[test]
fn a_row_that_depends_on_what_is_not_saved_is_named() {
    let Some(project) = notes("c") else {
        return;
    };
    let counts = "return coracle_store_count";
    let marks = r#"static char n[] = "0"; ++*n; coracle_store_put("marks", coracle_bytes_of("n"), 2, coracle_bytes_of(n));"#;
    project.edit("main.c", counts, &format!("{marks} {counts}"));
    fails(
        &project,
        &["test"],
        &["reaches a different state", "`/marks/n` is"],
    );
}

#[test]
fn the_test_of_an_upgrade_fills_a_new_index_and_names_a_forgotten_table() {
    let Some(project) = Project::new("indexed", "rust", "shop") else {
        return;
    };
    let script = r#"call restock item=tea count=100000
fill 1100 call reserve customer=c%n item=tea count=1
call orders_of customer=c1100
  = [{"count":1,"customer":"c1100","id":1100,"item":"tea","paid":false}]
"#;
    fs::write(project.folder().join("script.txt"), script).expect("a file");
    project.edit(MAIN, "#[index(customer)]", "#[index(item)]");
    project.keep_as_old();
    project.edit(MAIN, "#[index(item)]", "#[index(customer)]");
    let report = passes(&project, &UPGRADE);
    assert!(
        report.contains("succeeds at each of 4 points\n"),
        "{report}"
    );

    project.edit(MAIN, "stock: Table", "goods: Table");
    project.edit(MAIN, "self.stock", "self.goods");
    fails(&project, &UPGRADE, &["FAILED   upgrade", "`stock`"]);
}

#[test]
fn a_new_field_of_a_row_is_no_flaw_of_an_upgrade() {
    let Some(project) = Project::new("marked", "rust", "shop") else {
        return;
    };
    project.keep_as_old();
    project.edit(
        MAIN,
        "paid: bool,",
        "paid: bool, #[serde(default)] taxed: bool,",
    );
    project.edit(MAIN, "paid: false", "paid: false, taxed: true");
    project.edit("script.txt", "}]", r#","taxed":true}]"#);
    let report = passes(&project, &UPGRADE);
    assert!(report.contains("`/orders/1/taxed` is new"), "{report}");
}

#[test]
fn ten_times_the_rows_reach_their_limit() {
    if let Some(project) = Project::new("cramped", "rust", "shop") {
        let words = [
            "ok       answers",
            "FAILED   ten times the state",
            "writing this row would exceed",
        ];
        fails(&project, &["test", "--limit", "store_bytes=200000"], &words);
    }
}

#[test]
fn dev_keeps_the_rows_until_a_reset() {
    let Some(project) = Project::new("stall", "rust", "shop") else {
        return;
    };
    let mut dev = Dev::start(&project);
    dev.enter("call restock item=tea count=70001", "70001");
    project.edit(
        MAIN,
        "#[index(customer)]",
        "#[index(customer)] #[index(item)]",
    );
    dev.wait_for("with its state");
    dev.enter("call restock item=tea count=1", "70002");
    dev.enter(".reset", "empty state");
    dev.enter("call restock item=tea count=80808", "80808");
}
