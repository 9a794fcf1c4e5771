//! Tests tenant isolation in request forwarding, compilation and a node's log output.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use coracle_client::FsmState;
use coracle_hostile::{component, with};
use coracle_it::{Cluster, TOKEN, eventually};

use crate::runner::{self, ATTACKER, NEIGHBOUR};

pub(crate) fn with_tenants(nodes: u64, settings: &str) -> Cluster {
    let cluster = Cluster::start_with(nodes, settings);
    for tenant in ["alice", ATTACKER] {
        // It is refused until the nodes have met.
        eventually("a tenant", || {
            let output = cluster.coracle(&["tenant", "create", tenant]);
            output
                .status
                .success()
                .then_some(())
                .ok_or_else(|| format!("{output:?}"))
        });
    }
    cluster
}

fn file(cluster: &Cluster, name: &str, text: &str) -> String {
    let path = cluster.folder().join(name);
    fs::write(&path, component(text)).expect("a folder");
    path.display().to_string()
}

/// Makes node 2 forward a query for an index that is never reached. The client times out, but the call keeps waiting at
/// the leader, like a command to a slow fsm.
fn wait_at_the_leader(cluster: &Cluster, fsm: &str, bytes: usize, seconds: u64) -> TcpStream {
    let address = cluster.http(2).trim_start_matches("http://");
    let mut stream = TcpStream::connect(address).expect("it listens");
    let fsm = fsm.replace('/', "%2F");
    let request = format!(
        "POST /v1/fsms/{fsm}/query HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\
         Authorization: Bearer {TOKEN}\r\nCoracle-Consistency: leader\r\nCoracle-Min-Index: 1000000000\r\n\
         Coracle-Timeout: {seconds}s\r\nContent-Length: {bytes}\r\n\r\n{}",
        "x".repeat(bytes)
    );
    stream.write_all(request.as_bytes()).expect("it is taken");
    stream
}

/// Two nodes, with four fsms that are to be slow and two healthy ones. Node 2 has none of them, and passes their calls
/// on.
fn passing_on() -> (Cluster, [String; 4], [String; 2]) {
    let cluster = with_tenants(2, "");
    let slow = [1, 2, 3, 4].map(|number| format!("{ATTACKER}/slow{number}"));
    let healthy = [NEIGHBOUR.to_owned(), format!("{ATTACKER}/healthy")];
    for fsm in slow.iter().chain(&healthy) {
        cluster.create_fsm(fsm, "kv", &[]);
        cluster.coracle_ok(&["fsm", "place", fsm, "--node", "n1"]);
    }
    for fsm in slow.iter().chain(&healthy) {
        eventually("the fsm to leave node 2", || {
            match cluster.fsm_status(2, fsm)?.state {
                FsmState::Elsewhere => Ok(()),
                state => Err(state.to_string()),
            }
        });
    }
    (cluster, slow, healthy)
}

#[test]
fn a_healthy_fsm_is_served_while_hundreds_wait_for_slow_ones() {
    let _turn = runner::turn();
    let (cluster, slow, healthy) = passing_on();
    let asked = slow.iter().cycle().take(800);
    let _waiting: Vec<_> = asked
        .map(|fsm| wait_at_the_leader(&cluster, fsm, 5, 300))
        .collect();
    let client = cluster.client_of(&[2]);
    eventually("hundreds of them to be in progress", || {
        let metrics = cluster
            .run(client.metrics())
            .map_err(|error| error.to_string())?;
        let mut lines = metrics.lines();
        let count =
            lines.find_map(|line| line.strip_prefix("coracle_http_inflight ")?.parse().ok());
        let count: u64 = count.unwrap_or(0);
        (count > 300).then_some(()).ok_or(format!("{count}"))
    });
    for fsm in &healthy {
        cluster.run(client.apply(fsm, "put a 1".into())).expect(fsm);
    }
}

/// Sends the slow fsms `calls` calls of `bytes` each per round, all of which time out.
fn way_stays_open(rounds: usize, calls: usize, bytes: usize) {
    let _turn = runner::turn();
    let (cluster, slow, healthy) = passing_on();
    for _ in 0..rounds {
        let asked = slow.iter().cycle().take(calls);
        let asked: Vec<_> = asked
            .map(|fsm| wait_at_the_leader(&cluster, fsm, bytes, 3))
            .collect();
        for mut stream in asked {
            let mut answer = String::new();
            stream.read_to_string(&mut answer).expect("an answer");
            let is_turned_away = ["503", "429", "504"].contains(&&answer[9..12]);
            assert!(is_turned_away, "{answer}");
        }
    }
    let client = cluster.client_of(&[2]);
    for fsm in &healthy {
        cluster.run(client.apply(fsm, "put a 1".into())).expect(fsm);
    }
    let large = format!("put a {}", "x".repeat(900 << 10));
    cluster
        .run(client.apply(NEIGHBOUR, large.into()))
        .expect("there is room");
}

#[test]
fn many_calls_that_wait_leave_the_way_between_nodes_open() {
    way_stays_open(4, 400, 5);
}

#[test]
fn large_calls_that_wait_leave_the_way_between_nodes_open() {
    way_stays_open(2, 40, 1 << 20);
}

/// The processes that a node has started.
fn compilers(cluster: &Cluster) -> Vec<String> {
    let node = cluster.process_id(1).expect("it runs");
    let processes = fs::read_dir("/proc").expect("Linux").flatten();
    let children = processes.filter(|process| {
        let status = fs::read_to_string(process.path().join("status"));
        status.is_ok_and(|text| text.contains(&format!("\nPPid:\t{node}\n")))
    });
    children
        .map(|child| child.file_name().to_string_lossy().into_owned())
        .collect()
}

#[test]
fn a_compilation_without_end_holds_up_no_other_tenant() {
    let _turn = runner::turn();
    let cluster = with_tenants(1, "");
    let upload = |tenant: &str, principal: &str, text: &str| {
        let token = [
            "token", "create", "access", principal, "--role", "deploy", "--tenant", tenant,
        ];
        let token = cluster.coracle_ok(&token);
        let mut command = cluster.command(&["plugin", "add", &file(&cluster, principal, text)]);
        command
            .env("CORACLE_TOKEN", token.trim())
            .stdout(Stdio::null());
        command.spawn().expect("coracle runs")
    };
    let slow = |extra: usize| with(&"(func)\n".repeat(30_000 + extra), "");
    let mut uploads = vec![upload(ATTACKER, "first", &slow(0))];
    let compiler = eventually("a compiler", || {
        compilers(&cluster).pop().ok_or_else(|| "none".to_owned())
    });
    // Suspend the compiler, so that it is the slowest on any machine. It exits with its node.
    let stopped = Command::new("kill").args(["-STOP", &compiler]).status();
    assert!(stopped.expect("kill runs").success());
    uploads.extend((1..4).map(|number| upload(ATTACKER, &format!("next{number}"), &slow(number))));

    let mut small = upload("alice", "alice", &with("", ""));
    eventually("the other tenant's upload", || match small.try_wait() {
        Ok(Some(status)) if status.success() => Ok(()),
        other => Err(format!("{other:?}")),
    });
    cluster.create_fsm(NEIGHBOUR, "kv", &[]);

    assert_eq!(
        compilers(&cluster),
        [compiler],
        "a tenant has one at a time"
    );
    for mut upload in uploads {
        upload.kill().expect("a child can be killed");
        upload.wait().expect("it ends");
    }
}

#[test]
fn lines_of_a_guest_name_its_fsm_and_silence_no_other_tenant() {
    const TEXT: &str = "fsm=nobody";
    let _turn = runner::turn();
    let cluster = with_tenants(1, "");
    let text = with(
        &format!("(data (i32.const 300) \"{TEXT}\") (global $n (mut i32) (i32.const 0))"),
        "(global.set $n (i32.const 1000))
         (loop $more (call $write_log (i32.const 4) (i32.const 300) (i32.const 10))
           (global.set $n (i32.sub (global.get $n) (i32.const 1))) (br_if $more (global.get $n)))",
    );
    let (plugin, loud) = (file(&cluster, "plugin", &text), format!("{ATTACKER}/loud"));
    for fsm in [&loud, NEIGHBOUR] {
        cluster.coracle_ok(&["fsm", "create", fsm, &plugin]);
    }
    let has_line = |fsm: &str, words: &str| {
        let (log, name) = (cluster.log(1), format!("coracle::guest: fsm=\"{fsm}\" "));
        let found = log
            .lines()
            .any(|line| line.contains(&name) && line.ends_with(words));
        found.then_some(()).ok_or_else(|| format!("none of {fsm}"))
    };
    eventually("the loud fsm to be cut off", || {
        cluster.coracle_ok(&["apply", &loud, "r"]);
        has_line(&loud, "the rest is not shown")
    });
    cluster.coracle_ok(&["apply", NEIGHBOUR, "r"]);

    for fsm in [&loud, NEIGHBOUR] {
        eventually("a line with the name", || has_line(fsm, TEXT));
    }
}
