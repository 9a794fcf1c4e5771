//! `read` and `write` see what queries, events and status show, and no more.

use coracle_it::Cluster;
use serde_json::json;

use super::stream::Stream;
use crate::backups::{by, json, ok};
use crate::console_sessions::token;

const FSM: &str = "/v1/fsms/shop%2Fkv";

const SECRET: &str = "open-sesame";

/// What a role may apply to.
const SCOPES: [&str; 3] = ["", " --tenant shop", " --fsm shop/kv"];

fn start() -> Cluster {
    let cluster = Cluster::start(1);
    ok(&cluster, "tenant create shop");
    cluster.create_fsm("shop/kv", "kv", &[&format!("password={SECRET}")]);
    cluster
}

/// A token of each role in each scope, with whether it may deploy.
fn tokens(cluster: &Cluster) -> Vec<(String, bool)> {
    let of_role = |role| {
        let made = SCOPES.map(|scope| token(cluster, &format!("{role} --role {role}{scope}")));
        made.map(|token| (token, role == "deploy"))
    };
    ["read", "write", "deploy"].map(of_role).concat()
}

#[test]
fn snapshot_files_need_deploy() {
    let cluster = start();
    ok(&cluster, &format!("apply shop/kv put password {SECRET}"));
    let index = &json(&cluster, "snapshot take shop/kv")["index"];
    let lines = [
        format!("GET {FSM}/snapshots/latest"),
        format!("GET {FSM}/snapshots/{index}"),
        format!("HEAD {FSM}/snapshots/latest"),
        format!("GET {FSM}/log"),
        format!("GET {FSM}/log/0"),
        format!("GET {FSM}/output"),
    ];

    for (token, may_deploy) in tokens(&cluster) {
        let status = |line: &str| Stream::open(&cluster, 1, &token, line).status;
        for line in &lines {
            assert_eq!(status(line), if may_deploy { 200 } else { 403 }, "{line}");
        }
        // A digest is enough to restore an upload of that file.
        let list = Stream::open(&cluster, 1, &token, &format!("GET {FSM}/snapshots")).json();
        let digest = list["snapshots"][0]["digest"].as_str().unwrap();
        assert_eq!(digest != "0".repeat(64), may_deploy, "{list}");
        if !may_deploy {
            assert_eq!(status(&format!("POST {FSM}/backup")), 403);
            by(&cluster, &token, "snapshot save shop/kv copy", 4);
        }
    }
}

#[test]
fn the_values_of_the_config_need_deploy_and_its_keys_do_not() {
    let cluster = start();
    for (token, may_deploy) in tokens(&cluster) {
        let get = |path: &str| Stream::open(&cluster, 1, &token, &format!("GET {path}"));
        let config = json!({"password": if may_deploy { SECRET } else { "" }});
        assert_eq!(get(FSM).json()["config"], config);
        assert_eq!(get("/v1/fsms").json()["fsms"][0]["config"], config);
        let shown = by(&cluster, &token, "fsm show shop/kv", 0);
        assert!(shown.contains("password"), "{shown}");
        assert_eq!(shown.contains(SECRET), may_deploy, "{shown}");
        if may_deploy {
            continue;
        }
        let of_fsm =
            ["history", "snapshots", "timers", "schema"].map(|route| format!("{FSM}/{route}"));
        let of_node =
            ["status", "health", "stats", "slow", "audit"].map(|route| format!("/v1/{route}"));
        for path in of_fsm.iter().chain(&of_node) {
            let text = get(path).rest();
            assert!(!text.contains(SECRET), "{path}: {text}");
        }
    }
}

#[test]
fn the_token_of_a_page_can_do_what_the_manual_says() {
    let page = include_str!("../../../../../docs/authors/end-users.md");
    let cluster = Cluster::start(1);
    cluster.create_fsm("jobs", "queue", &[]);
    cluster.create_fsm("other", "queue", &[]);
    let typed = page.lines().filter(|line| line.starts_with("$ "));
    let typed: Vec<_> = typed
        .map(|line| line.split_once("coracle ").unwrap().1)
        .collect();
    let [of_server, of_page, of_user] = typed[..] else {
        panic!("want the commands for three tokens: {typed:?}");
    };
    let server = ok(&cluster, of_server);
    let [reader, writer] = [of_page, of_user].map(|line| by(&cluster, &server, line, 0));
    let ask = |token: &str, line: &str| Stream::open(&cluster, 1, token, line);

    let rows = page.lines().filter_map(|line| line.strip_prefix("| `"));
    let rows: Vec<Vec<_>> = rows
        .map(|row| row.split('|').map(str::trim).collect())
        .collect();
    assert!(rows.len() > 10, "{rows:?}");
    for row in rows {
        for (token, cell) in [(&reader, row[2]), (&writer, row[3])] {
            let found = match ask(token, row[0].trim_end_matches('`')).status {
                // The queue is empty, so it refuses to give a job out.
                200 | 422 => "yes",
                403 => "no",
                status => panic!("{row:?}: {status}"),
            };
            assert_eq!(found, cell, "{row:?}");
        }
    }

    let own = ask(&reader, "GET /v1/whoami").json();
    assert_eq!(own["principal"], "web/page");
    by(&cluster, &reader, &of_page.replace("1h", "1m"), 4);
    let revoke = format!("token revoke {}", own["token"].as_str().unwrap());
    by(&cluster, &reader, &revoke, 0);
    assert_eq!(ask(&reader, "GET /v1/fsms/jobs").status, 401);
}
