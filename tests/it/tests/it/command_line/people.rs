//! The command line as people use it: what they guess, and what they read on a terminal.

use std::process::{Command, Stdio};

use coracle_it::{Cluster, binary, eventually};
use serde_json::Value;

use crate::backups::ok;

/// Runs a CLI command, and returns its exit code and stderr.
fn said(cluster: &Cluster, line: &str) -> (Option<i32>, String) {
    let output = cluster.coracle(&line.split(' ').collect::<Vec<_>>());
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    (output.status.code(), text)
}

/// The last line that a command leaves on a terminal, which `script` gives it.
fn on_a_terminal(cluster: &Cluster, line: &str) -> String {
    let (ours, line) = (
        cluster.command(&[]),
        format!("{} {line}", binary().display()),
    );
    let output = Command::new("script")
        .args(["--quiet", "--return", "--command", &line, "/dev/null"])
        .envs(
            ours.get_envs()
                .filter_map(|(name, value)| Some((name, value?))),
        )
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let shown = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{line}: {shown}");
    shown.lines().last().unwrap().to_owned()
}

#[test]
fn a_terminal_gets_a_sentence_where_a_pipe_gets_a_number() {
    let cluster = Cluster::start(1);
    let folder = cluster.folder().display();
    ok(&cluster, &format!("plugin examples {folder}"));
    ok(&cluster, &format!("fsm create kv {folder}/kv.wasm"));
    ok(&cluster, "apply kv put boat coracle");
    let saved = on_a_terminal(&cluster, &format!("snapshot save kv {folder}/saved"));
    assert!(saved.contains("its digest is "), "{saved}");
    let added = on_a_terminal(&cluster, &format!("plugin add {folder}/kv.wasm"));
    assert!(added.contains("its digest is "), "{added}");

    for line in [
        "barrier kv",
        "snapshot take kv",
        &format!("snapshot restore kv {folder}/saved"),
        "fsm limits kv memory_bytes=134217728",
        "members set-priority n1 5",
        &format!("upgrade kv {folder}/kv.wasm"),
    ] {
        let piped = ok(&cluster, line);
        assert!(piped.parse::<u64>().is_ok(), "{line}: {piped}");
        let shown = on_a_terminal(&cluster, line);
        assert!(shown.contains(" index "), "{line}: {shown}");
    }
    ok(&cluster, &format!("upgrade kv {folder}/kv-v2.wasm"));
    let shown = on_a_terminal(&cluster, "rollback kv --replay --yes");
    assert!(shown.contains("is rolled back"), "{shown}");
}

#[test]
fn guesses_work_or_get_a_hint() {
    let cluster = Cluster::start(1);
    for line in ["node list", "get nodes", "member ls"] {
        assert!(ok(&cluster, line).contains("\nn1 "), "{line}");
    }
    assert!(ok(&cluster, "leaders").contains("(directory)"));
    assert!(ok(&cluster, "console").contains("/ui"));
    assert_eq!(ok(&cluster, "version"), ok(&cluster, "--version"));

    let (code, text) = said(&cluster, "plugin rm kv");
    assert!(code == Some(2) && text.contains("\nhint: "), "{text}");
    let (code, text) = said(&cluster, "-o json rm kv");
    let error = &serde_json::from_str::<Value>(&text).unwrap()["error"];
    assert!(code == Some(2) && error["hint"].is_string(), "{text}");
}

#[test]
fn tokens_and_settings_are_told_apart() {
    let cluster = Cluster::start(1);
    let (code, text) = said(
        &cluster,
        "token create web --role read --fsm ordres --ttl 1s",
    );
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains("warning: there is no fsm ordres"), "{text}");
    ok(&cluster, "config set log.level debug");

    let trail = ok(&cluster, "audit");
    for subject in ["web: read on fsm ordres", "/v1/config (log.level)"] {
        assert!(trail.contains(subject), "{trail}");
    }
    assert!(!trail.contains("debug"), "{trail}");
    // Programs compare the path.
    let wanted = ["\"target\":\"/v1/config\"", "\"subject\":\"log.level\""];
    let has_both = |text: &str| wanted.iter().all(|phrase| text.contains(phrase));
    assert!(has_both(&ok(&cluster, "audit -o json")));
    eventually("the record to be in the file", || {
        let text = std::fs::read_to_string(cluster.data(1).join("audit.jsonl"));
        let text = text.unwrap_or_default();
        has_both(&text).then_some(()).ok_or(text)
    });
    eventually("the token to be marked", || {
        let list = ok(&cluster, "tokens");
        list.contains("expired").then_some(()).ok_or(list)
    });
}

#[test]
fn a_new_tenant_has_nothing_of_each_quota() {
    let cluster = Cluster::start(1);
    let table = ok(&cluster, "tenant create shop fsms=1 memory_bytes=268435456");
    let rows = table.lines().map(|line| line.split_whitespace().skip(1));
    let rows: Vec<_> = rows
        .map(|cells| cells.collect::<Vec<_>>().join(" "))
        .collect();
    for wanted in ["fsms 0 1", "memory_bytes 0 268435456", "plugins 0 any"] {
        assert!(rows.iter().any(|row| row == wanted), "{table}");
    }
}
