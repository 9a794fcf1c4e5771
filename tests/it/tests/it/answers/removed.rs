//! Tests that no data of a removed tenant or fsm is visible to a new one with the same name.

use coracle_client::WatchFrom;
use coracle_it::{Cluster, TOKEN, eventually, plugin};
use serde_json::{Value, json};

use super::stream::Stream;
use crate::backups::{by, has, json, ok};
use crate::console_sessions::token;
use crate::probe::{self, call, http, next, state};

const FSM: &str = "/v1/fsms/shop%2Floud";

/// Creates the tenant `shop`, and returns the token of its admin, who has this name.
fn open_shop(cluster: &Cluster, name: &str) -> String {
    ok(cluster, "tenant create shop");
    token(cluster, &format!("{name} --role admin --tenant shop"))
}

/// Creates `shop/loud`, has it leave traces of all kinds, and removes it.
fn use_and_remove_fsm(cluster: &Cluster, token: &str) {
    // With the default, `spin` may outlast the client's timeout.
    let create = format!(
        "fsm create shop/loud {} --limit command_fuel=50000000",
        plugin("hostile").display()
    );
    by(cluster, token, &create, 0);
    by(cluster, token, "apply shop/loud log --key once", 0);
    by(cluster, token, "apply shop/loud spin", 9);
    by(cluster, token, "snapshot take shop/loud", 0);
    by(cluster, token, "fsm remove shop/loud", 0);
}

fn start() -> Cluster {
    Cluster::start_with(1, "\n[metrics]\nslow_command_ms = 1\n")
}

fn get(cluster: &Cluster, token: &str, path: &str) -> Value {
    let answer = Stream::open(cluster, 1, token, &format!("GET {path}"));
    assert_eq!(answer.status, 200, "{path}");
    answer.json()
}

#[test]
fn a_new_tenant_has_an_audit_trail_of_its_own() {
    let mut cluster = start();
    use_and_remove_fsm(&cluster, &open_shop(&cluster, "earlier"));
    ok(&cluster, "tenant remove shop");
    let later = open_shop(&cluster, "later");
    by(
        &cluster,
        &later,
        "token create access till --role read --tenant shop",
        0,
    );

    for _ in 0..2 {
        let trail = by(&cluster, &later, "audit", 0);
        assert!(
            trail.contains("later") && !trail.contains("earlier"),
            "{trail}"
        );
        has(&ok(&cluster, "audit"), "earlier");
        cluster.kill(1);
        cluster.start_node(1);
        cluster.wait_for_leader();
    }
}

#[test]
fn a_new_tenant_has_used_nothing_and_has_no_plugins() {
    let cluster = start();
    let earlier = open_shop(&cluster, "earlier");
    ok(&cluster, "tenant quota shop fuel_per_second=1000000000");
    use_and_remove_fsm(&cluster, &earlier);
    ok(&cluster, "tenant remove shop");
    let later = open_shop(&cluster, "later");
    ok(&cluster, "tenant create fresh");

    let [shop, fresh] =
        ["shop", "fresh"].map(|tenant| get(&cluster, TOKEN, &format!("/v1/tenants/{tenant}")));
    assert_eq!(
        [&shop["used"], &shop["quotas"]],
        [&fresh["used"], &fresh["quotas"]]
    );
    assert_eq!(get(&cluster, &later, "/v1/plugins")["plugins"], json!([]));
    assert_eq!(get(&cluster, &later, "/v1/slow")["commands"], json!([]));
    let metrics = cluster.run(cluster.client().metrics()).unwrap();
    for line in metrics
        .lines()
        .filter(|line| line.contains("tenant=\"shop\""))
    {
        assert!(line.ends_with(" 0"), "{line}");
    }
    by(&cluster, &earlier, "fsm list", 4);
}

#[test]
fn a_new_fsm_has_output_log_counters_and_audit_trail_of_its_own() {
    let cluster = start();
    let shop = open_shop(&cluster, "earlier");
    use_and_remove_fsm(&cluster, &shop);
    cluster.create_fsm("shop/loud", "hostile", &[]);
    let later = token(&cluster, "later --role admin --fsm shop/loud");
    let get = |path: &str| get(&cluster, &later, path);

    assert_eq!(get(&format!("{FSM}/output"))["lines"], json!([]));
    assert_eq!(get(&format!("{FSM}/snapshots"))["snapshots"], json!([]));
    assert_eq!(get("/v1/slow?fsm=shop/loud")["commands"], json!([]));
    assert_eq!(
        get("/v1/stats?fsm=shop/loud")["total"]["commands"]["count"],
        0
    );
    for path in [
        &format!("{FSM}/log"),
        &format!("{FSM}/history"),
        "/v1/audit",
    ] {
        let text = get(path).to_string();
        assert!(
            !text.contains("spin") && !text.contains("earlier"),
            "{path}: {text}"
        );
    }
    assert_eq!(
        by(&cluster, &shop, "apply shop/loud ok --key once", 0),
        "ok"
    );
}

#[test]
fn who_follows_a_new_fsm_gets_no_event_of_the_earlier_one() {
    let cluster = start();
    use_and_remove_fsm(&cluster, &open_shop(&cluster, "earlier"));
    cluster.create_fsm("shop/loud", "hostile", &[]);
    let group = &json(&cluster, "fsm show shop/loud")["group"];

    let mut events = Stream::open(&cluster, 1, TOKEN, "GET /v1/events?fsm=shop/loud&from=0");
    let mut events = std::iter::repeat_with(|| events.data());
    let first = events.find(|event| event["type"] != "lagged").unwrap();
    assert_eq!(&first["group"], group, "{first}");
}

/// Recreates the fsm `probe` with a longer log, and asserts that a watch from the old fsm's position is reset.
fn is_reset_after(cluster: &mut Cluster, between: impl FnOnce(&mut Cluster)) {
    let add = |cluster: &Cluster| call(cluster, "add", json!({"n": 1}));
    let mut totals = probe::watch(cluster, &[1], "total", WatchFrom::Now);
    call(cluster, "add", json!({"n": 7}));
    let cursor = next(cluster, &mut totals).cursor;
    let index = state(cluster).index;
    drop(totals);
    ok(cluster, "fsm remove probe");
    between(cluster);
    cluster.create_fsm("probe", "probe", &[]);
    let fresh = state(cluster).index;
    eventually("the new fsm to pass the old index", || {
        add(cluster);
        let now = state(cluster).index;
        (now > index).then_some(()).ok_or(now.to_string())
    });

    for node in cluster.ids() {
        for from in [format!("index={index}"), format!("after={cursor}")] {
            let line = format!("GET /v1/fsms/probe/watch?{from}");
            assert_eq!(
                Stream::open(cluster, node, TOKEN, &line).status,
                409,
                "{from}"
            );
            assert_eq!(http(cluster, node, &line, "").code(), (409, "reset"));
        }
        for from in [0, fresh] {
            let mut totals = probe::watch(cluster, &[node], "total", WatchFrom::Index(from));
            assert_eq!(next(cluster, &mut totals).data, 1, "from {from}");
        }
    }
}

#[test]
fn a_watch_by_index_on_an_fsm_that_was_made_anew_is_reset() {
    let mut cluster = probe::start(3, "");
    is_reset_after(&mut cluster, |_| {});
    is_reset_after(&mut cluster, |cluster| {
        cluster
            .ids()
            .into_iter()
            .for_each(|node| cluster.kill(node));
        cluster
            .ids()
            .into_iter()
            .for_each(|node| cluster.start_node(node));
        cluster.wait_for_leader();
    });
}
