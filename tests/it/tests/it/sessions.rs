//! Many commands at once: by the native protocol, by `apply --lines`, and as a batch over HTTP.

use std::io::{BufRead as _, BufReader, Write as _};
use std::ops::Range;
use std::process::{Child, Command, Stdio};

use coracle_client::{Client, Code, QueryOptions};
use coracle_it::{Cluster, TOKEN, eventually};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::backups::{self, by, has, ok};

/// Returns commands that each succeed only once, and only directly after their predecessor.
fn chain(steps: Range<u64>) -> String {
    let line = |step| match step {
        0 => "put n 1\n".to_owned(),
        _ => format!("cas n {step} {}\n", step + 1),
    };
    steps.map(line).collect()
}

fn with_kv(nodes: u64) -> Cluster {
    let cluster = Cluster::start(nodes);
    cluster.create_fsm("kv", "kv", &[]);
    wait_for_sessions(&cluster, "kv");
    cluster
}

fn wait_for_sessions(cluster: &Cluster, fsm: &str) {
    eventually("all nodes to be known to read sessions", || {
        let session = cluster.run(cluster.client().session(fsm, Default::default()));
        session
            .map_err(|error| error.to_string())?
            .id()
            .ok_or_else(String::new)
    });
}

/// Waits until the chain reaches at least `step`, and returns its position.
fn reaches(cluster: &Cluster, step: u64) -> u64 {
    eventually("the chain to get on", || {
        let said = cluster.coracle(&["query", "kv", "get", "n"]).stdout;
        let said = String::from_utf8_lossy(&said).trim().to_owned();
        said.parse().ok().filter(|now| *now >= step).ok_or(said)
    })
}

fn piped(command: &mut Command) -> Child {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

fn load(cluster: &Cluster, more: &[&str]) -> Child {
    piped(
        cluster
            .command(&[
                "apply",
                "kv",
                "--lines",
                "-",
                "-o",
                "json",
                "--timeout",
                "60s",
            ])
            .args(more),
    )
}

fn curl(cluster: &Cluster, node: u64, more: &[&str]) -> Child {
    let mut curl = Command::new("curl");
    curl.args([
        "-si",
        "--data-binary",
        "@-",
        "-H",
        "Content-Type: application/x-ndjson",
        "-H",
        "Coracle-Timeout: 60s",
    ]);
    curl.args(["-H", &format!("Authorization: Bearer {TOKEN}")])
        .args(more);
    piped(curl.arg(format!("{}/v1/fsms/kv/apply", cluster.http(node))))
}

fn feed(child: &mut Child, lines: &str) {
    child
        .stdin
        .as_mut()
        .unwrap()
        .write_all(lines.as_bytes())
        .unwrap();
}

/// Sends the last lines, and returns the process's exit code, JSON output and full output.
fn finish(mut child: Child, lines: &str) -> (Option<i32>, Vec<Value>, String) {
    feed(&mut child, lines);
    let out = child.wait_with_output().unwrap();
    let text = String::from_utf8_lossy(&out.stdout);
    let values = serde_json::Deserializer::from_str(&text[text.find('{').unwrap_or(0)..]);
    let values = values.into_iter().map_while(Result::ok).collect();
    (
        out.status.code(),
        values,
        format!("{text}{}", String::from_utf8_lossy(&out.stderr)),
    )
}

#[test]
fn a_load_loses_doubles_and_reorders_nothing_when_leaders_die() {
    let mut cluster = with_kv(3);
    let mut load = load(&cluster, &[]);
    for round in 0..2 {
        let leader = cluster.wait_for_fsm_leader("kv");
        // This exceeds the pipe and the window, so thousands of commands are in flight on return.
        feed(&mut load, &chain(round * 50_000..(round + 1) * 50_000));
        cluster.kill(leader);
        cluster.start_node(leader);
    }
    let (code, summary, said) = finish(load, "");
    assert_eq!(
        (code, &summary[0]["count"]),
        (Some(0), &json!(100_000)),
        "{said}"
    );
    assert_eq!(reaches(&cluster, 0), 100_000);
    let (entries, _) = cluster.converged_chain("kv");
    assert!(entries < 20_000, "{entries} entries");
}

#[test]
fn a_load_is_resumed_after_a_kill_and_stops_at_a_line_that_fails() {
    let cluster = with_kv(1);
    let mut first = load(&cluster, &[]);
    let mut told = BufReader::new(first.stderr.take().unwrap()).lines();
    let line = told.next().unwrap().unwrap();
    let session = line.rsplit(' ').next().unwrap();
    feed(&mut first, &chain(0..5000));
    reaches(&cluster, 1000);
    first.kill().unwrap();
    first.wait().unwrap();

    let mistyped = format!(
        "{}{}",
        &session[..session.len() - 1],
        u8::from(session.ends_with('0'))
    );
    let (_, _, said) = finish(load(&cluster, &["--resume", &mistyped]), &chain(0..1));
    assert!(said.contains("check the session"), "{said}");
    let (code, _, said) = finish(load(&cluster, &["--resume", session]), &chain(1..6000));
    assert!(
        code == Some(2) && said.contains("does not begin with"),
        "{said}"
    );
    let shifted = load(&cluster, &["--resume", session, "--from-line", "3"]);
    assert_eq!(finish(shifted, "").0, Some(2));

    let lines = chain(0..6000) + "nonsense\n" + &chain(6000..6010);
    let (code, summary, said) = finish(load(&cluster, &["--resume", session]), &lines);
    assert!(
        code == Some(9) && said.contains("--from-line 6001"),
        "{said}"
    );
    let [count, earlier] = ["count", "earlier"].map(|name| summary[0][name].as_u64().unwrap());
    assert!(earlier >= 1000 && earlier + count == 6000, "{said}");
    assert_eq!(reaches(&cluster, 0), 6000);

    let (code, summary, said) = finish(
        load(&cluster, &["--from-line", "6001", "--keep-going"]),
        &lines,
    );
    assert_eq!(
        (code, &summary[0]["failed"]),
        (Some(9), &json!(1)),
        "{said}"
    );
    assert_eq!(reaches(&cluster, 0), 6010);
}

#[test]
fn a_batch_over_http_answers_each_line_and_goes_on_at_any_node() {
    let cluster = with_kv(3);
    let lines = format!("\nnonsense\r\n{}", chain(0..3000));
    let (_, answers, said) = finish(curl(&cluster, 1, &[]), &lines);
    assert_eq!(
        (&answers[0]["line"], &answers[0]["problem"]["code"]),
        (&json!(2), &json!("refused"))
    );
    assert!(
        answers[1..=3000]
            .iter()
            .zip(3..)
            .all(|(answer, line)| answer["line"] == line && answer["reply"] == "ok")
    );
    assert_eq!(answers[3001], json!({ "done": true, "answered": 3001 }));
    let session = said
        .lines()
        .find(|line| line.starts_with("coracle-session"))
        .unwrap();

    let (_, answers, _) = finish(
        curl(&cluster, 2, &["-H", session]),
        &(lines + &chain(3000..4000)),
    );
    assert!(
        answers[1..=3000]
            .iter()
            .all(|answer| answer["replayed"] == true)
    );
    let rest = |omitted| {
        finish(
            curl(&cluster, 3, &["-H", session, "-H", omitted]),
            &chain(4000..5000),
        )
        .1
    };
    assert_eq!(
        rest("Coracle-Omitted: 4002")[0]["problem"]["code"],
        "out-of-order"
    );
    assert_eq!(
        rest("Coracle-Omitted: 4001")[1000],
        json!({ "done": true, "answered": 5001 })
    );
    assert_eq!(reaches(&cluster, 0), 5000);
}

#[test]
fn tasks_share_entries_over_tls_and_each_gets_its_own_answer_until_the_token_is_revoked() {
    let cluster = Cluster::start(3);
    cluster.create_fsm("c", "counter", &[]);
    wait_for_sessions(&cluster, "c");
    let token = cluster.coracle_ok(&[
        "token", "create", "access", "ann", "--role", "write", "--fsm", "c",
    ]);
    let endpoints =
        [1, 2, 3].map(|id| cluster.http(id).replace("http:", "https:").parse().unwrap());
    let authority = std::fs::read_to_string(cluster.folder().join("cluster/ca.crt")).unwrap();
    let client = Client::builder(endpoints.into())
        .token(token.trim())
        .authority(authority)
        .build()
        .unwrap();
    let number = |reply: &[u8]| String::from_utf8_lossy(reply).parse::<u64>().unwrap();
    let add = |_| {
        let client = client.clone();
        async move {
            let total = number(&client.apply("c", "1".into()).await.unwrap().reply);
            let seen = client
                .query("c", "total".into(), QueryOptions::default())
                .await;
            assert!(number(&seen.unwrap().reply) >= total);
            total
        }
    };
    let mut totals =
        cluster.run(async { (0..3000).map(add).collect::<JoinSet<_>>().join_all().await });
    totals.sort_unstable();
    assert!(totals.into_iter().eq(1..=3000));
    let metrics = cluster.run(cluster.client_of(&[1]).metrics()).unwrap();
    assert!(
        metrics.contains("route=\"native\"") && !metrics.contains("/apply"),
        "{metrics}"
    );
    assert!(cluster.converged_chain("c").0 < 1000);

    let code = |fsm| {
        cluster
            .run(client.apply(fsm, "1".into()))
            .err()
            .and_then(|error| error.code())
    };
    assert_eq!(code("other"), Some(Code::Forbidden));
    let list = cluster.coracle_ok(&["token", "list"]);
    let id = list
        .lines()
        .find(|line| line.contains("ann"))
        .and_then(|line| line.split(' ').next());
    cluster.coracle_ok(&["token", "revoke", id.unwrap()]);
    eventually("the open connection to be of no use", || {
        code("c")
            .filter(|code| *code == Code::Unauthorized)
            .ok_or_else(String::new)
    });
}

#[test]
fn a_client_goes_on_with_another_fsm_of_the_same_name_and_gets_all_of_many_large_replies() {
    let cluster = with_kv(1);
    let client = cluster.client();
    cluster.run(client.apply("kv", "put n 1".into())).unwrap();
    cluster.run(client.remove_fsm("kv")).unwrap();
    cluster.create_fsm("kv", "kv", &[]);
    cluster
        .run(client.apply("kv", format!("put n {}", "x".repeat(60_000)).into()))
        .unwrap();
    let get = |_| {
        let client = client.clone();
        async move {
            let applied = client.apply("kv", "get n".into()).await.unwrap();
            let queried = client
                .query("kv", "get n".into(), QueryOptions::default())
                .await;
            applied.reply.len() + queried.unwrap().reply.len()
        }
    };
    let sizes = cluster.run(async { (0..200).map(get).collect::<JoinSet<_>>().join_all().await });
    assert_eq!(sizes, [120_000; 200]);
}

#[test]
fn a_batch_loses_nothing_when_its_traps_suspend_the_fsm() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "hostile", &[]);
    wait_for_sessions(&cluster, "kv");
    let lines = "panic\n".repeat(64) + &"ok\n".repeat(1000);
    let (_, answers, _) = finish(curl(&cluster, 1, &[]), &lines);
    assert_eq!(
        answers
            .iter()
            .filter(|answer| answer["reply"] == "ok")
            .count(),
        1000
    );
}

#[test]
fn packed_commands_may_hold_any_bytes_and_are_answered_in_their_order() {
    let cluster = with_kv(1);
    let pack = |commands: &[&str]| {
        let mut frame = (commands.len() as u32).to_le_bytes().to_vec();
        for command in commands {
            frame.extend((command.len() as u32).to_le_bytes());
            frame.extend(command.bytes());
        }
        frame
    };
    let long = "one\ntwo".repeat(3000);
    let body = [
        pack(&[&format!("put n {long}"), "get n"]),
        pack(&[]),
        pack(&["put n the-last", "get n"]),
    ];
    let mut curl = Command::new("curl");
    curl.args([
        "-sf",
        "--data-binary",
        "@-",
        "-H",
        "Content-Type: application/x-coracle-packed",
    ]);
    let mut curl = piped(curl.args([
        "--oauth2-bearer",
        TOKEN,
        &format!("{}/v1/fsms/kv/apply", cluster.http(1)),
    ]));
    curl.stdin
        .take()
        .unwrap()
        .write_all(&body.concat())
        .unwrap();
    let said = curl.wait_with_output().unwrap().stdout;
    let said = String::from_utf8_lossy(&said);
    assert!(said.find(&long).unwrap() < said.find("the-last").unwrap());
}

#[test]
fn commands_that_nobody_waits_for_any_more_hold_up_no_others_and_count_once_at_most() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("c", "counter", &[]);
    wait_for_sessions(&cluster, "c");
    let client = cluster.client();
    let total = cluster.run(async {
        for _ in 0..100 {
            tokio::select! {
                            biased;
                            _ = client.apply("c", "1".into()) => {}
                            () = tokio::task::yield_now() => {}
            }
            client.apply("c", "1000".into()).await.unwrap();
        }
        client.apply("c", "0".into()).await.unwrap().reply
    });
    let total: u64 = String::from_utf8_lossy(&total).parse().unwrap();
    assert!((100_000..=100_100).contains(&total), "{total}");
}

#[test]
fn a_load_outlasts_its_timeout_while_the_fsm_applies_commands() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("probe", "probe", &[]);
    wait_for_sessions(&cluster, "probe");
    // After the quick commands, the client sends all the slow ones at once.
    let slow = "emit {\"topic\":\"noise\",\"data\":1,\"times\":8000}\n";
    let lines = "add {\"n\":1}\n".repeat(2000) + &slow.repeat(600) + "add {\"n\":1}\n";
    let words = [
        "apply",
        "probe",
        "--lines",
        "-",
        "-ojson",
        "--timeout",
        "2s",
    ];
    let (code, summary, said) = finish(piped(&mut cluster.command(&words)), &lines);
    assert_eq!(code, Some(0), "{said}");
    assert_eq!(summary[0]["count"], 2601);
    assert_eq!(crate::probe::state(&cluster).value["total"], 2001);
}

#[test]
fn a_load_is_resumed_neither_with_another_file_nor_after_a_restore() {
    let cluster = with_kv(1);
    let write = |text: String| std::fs::write(cluster.folder().join("lines"), text).unwrap();
    ok(&cluster, "snapshot save kv empty");
    write(chain(0..5));
    let summary = backups::json(&cluster, "apply kv --lines lines");
    let resume = format!(
        "apply kv --lines lines --resume {}",
        summary["session"].as_str().unwrap()
    );
    assert_eq!(backups::json(&cluster, &resume)["earlier"], 5);

    let mistyped = format!(
        "{}{}",
        &resume[..resume.len() - 1],
        u8::from(resume.ends_with('0'))
    );
    has(&by(&cluster, TOKEN, &mistyped, 1), "no such session");

    write("put other 1\n".to_owned() + &chain(0..5));
    has(&by(&cluster, TOKEN, &resume, 2), "is not the file");

    write(chain(0..5));
    ok(&cluster, "snapshot restore kv empty");
    has(&by(&cluster, TOKEN, &resume, 2), "was restored");
}

#[test]
fn a_load_fails_if_a_restore_discards_some_of_its_lines() {
    let cluster = with_kv(1);
    ok(&cluster, "snapshot save kv empty");
    let mut running = load(&cluster, &[]);
    feed(&mut running, "put n 5\n");
    reaches(&cluster, 5);
    ok(&cluster, "snapshot restore kv empty");
    let (code, _, said) = finish(running, "put other 1\n");
    assert!(code == Some(1) && said.contains("was restored"), "{said}");
}
