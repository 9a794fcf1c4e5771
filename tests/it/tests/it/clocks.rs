//! Tests clock errors with libfaketime: on one node, on all nodes, and beyond the lifetime of certificates.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coracle_client::{Client, Endpoint, MemberRole, QueryOptions};
use coracle_it::{Cluster, TOKEN, eventually, skip};
use coracle_transport::identity::Validity;

const YEAR: i64 = 365;

/// Each node's clock is read from a file.
struct Clocks {
    cluster: Cluster,
    library: String,
}

impl Clocks {
    /// Starts nodes whose clocks are ahead by `days`, and creates the fsm `h`.
    fn start(days: &[i64]) -> Option<Self> {
        let folders = fs::read_dir("/usr/lib")
            .unwrap()
            .map(|entry| entry.unwrap().path());
        let mut paths = folders.map(|directory| directory.join("faketime/libfaketimeMT.so.1"));
        let Some(library) = paths.find(|path| path.exists()) else {
            skip("libfaketime is not installed");
            return None;
        };
        let mut clocks = Self {
            cluster: Cluster::init(days.len() as u64),
            library: library.to_str().unwrap().to_owned(),
        };
        for (node, days) in (1..).zip(days) {
            clocks.start_node(node, *days);
        }
        clocks.cluster.wait_for_leader();
        clocks.cluster.create_fsm("h", "hostile", &[]);
        Some(clocks)
    }

    fn file(&self, node: u64) -> PathBuf {
        self.cluster.folder().join(format!("clock-{node}"))
    }

    fn set(&self, node: u64, days: i64) {
        let new = self.file(node).with_extension("new");
        fs::write(&new, format!("{days:+}d\n")).unwrap();
        fs::rename(new, self.file(node)).unwrap();
    }

    fn start_node(&mut self, node: u64, days: i64) {
        self.set(node, days);
        let file = self.file(node);
        let environment = [
            ("LD_PRELOAD", self.library.as_str()),
            ("FAKETIME_TIMESTAMP_FILE", file.to_str().unwrap()),
            ("FAKETIME_NO_CACHE", "1"),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
            ("FAKETIME_FORCE_MONOTONIC_FIX", "0"),
        ];
        self.cluster.start_node_with(node, &environment);
    }

    fn restart_all(&mut self, days: i64) {
        let nodes = self.cluster.ids();
        nodes.iter().for_each(|node| self.cluster.kill(*node));
        nodes.iter().for_each(|node| self.start_node(*node, days));
    }

    /// How many days ahead a command sees the time.
    fn commanded(&self, node: u64) -> i64 {
        eventually("a command", || {
            let client = self.cluster.client_of(&[node]);
            let applied = self.cluster.run(client.apply("h", "time".into()));
            applied
                .map(|applied| days_ahead(&applied.reply))
                .map_err(|error| error.to_string())
        })
    }

    /// Returns how many days ahead a local query on this node sees the time.
    fn queried(&self, node: u64) -> i64 {
        let endpoint = self.cluster.http(node);
        let mut query = self.cluster.command(&["query", "h", "time", "--stale"]);
        eventually("a query", || {
            let output = query.env("CORACLE_ENDPOINTS", endpoint).output().unwrap();
            let days = output.status.success().then(|| days_ahead(&output.stdout));
            days.ok_or(format!("{output:?}"))
        })
    }

    /// Returns how many days ahead a linearizable query sees the time. A leader may reject commands while log time is
    /// ahead.
    fn read(&self) -> i64 {
        let client = self.cluster.client();
        eventually("a query", || {
            let query = client.query("h", "time".into(), QueryOptions::default());
            let answer = self.cluster.run(query).map_err(|error| error.to_string())?;
            Ok(days_ahead(&answer.reply))
        })
    }

    fn wait_for(&self, node: u64, standing: &str) {
        eventually(standing, || {
            let report = self
                .cluster
                .run(self.cluster.client_of(&[node]).status_report());
            let report = report.map_err(|error| error.to_string())?;
            let is = report
                .clock
                .as_ref()
                .map_or("trusted", |clock| &clock.standing);
            let is_said = report.unfit.is_empty() != (is == "wrong");
            (is == standing && is_said)
                .then_some(())
                .ok_or(format!("{report:?}"))
        });
    }

    /// A client with a token that is good for an hour.
    fn for_an_hour(&self, node: u64) -> Client {
        let make = [
            "token", "create", "access", "x", "--role", "read", "--ttl", "1h", "-o", "json",
        ];
        let made: serde_json::Value =
            serde_json::from_str(&self.cluster.coracle_ok(&make)).unwrap();
        let endpoint: Endpoint = self.cluster.http(node).parse().unwrap();
        let client = Client::builder(vec![endpoint]).token(made["token"].as_str().unwrap());
        client.build().unwrap()
    }

    fn lets_in(&self, client: &Client) -> bool {
        let query = client.query("h", "time".into(), QueryOptions::default());
        self.cluster.run(query).is_ok()
    }

    fn certificate(&self, node: u64) -> PathBuf {
        self.cluster.config(node).with_file_name("node.crt")
    }
}

fn days_ahead(reply: &[u8]) -> i64 {
    let nanos: f64 = std::str::from_utf8(reply).unwrap().trim().parse().unwrap();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    ((nanos / 1e9 - now.as_secs_f64()) / 86_400.0).round() as i64
}

/// The whole answer of `/readyz`.
fn readiness(cluster: &Cluster, node: u64) -> String {
    use std::io::{Read as _, Write as _};
    let mut stream = std::net::TcpStream::connect(cluster.addresses(node).1).unwrap();
    let request = "GET /readyz HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n";
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

#[test]
fn a_node_whose_clocks_stood_still_proposes_no_keyed_command_that_it_held() {
    use std::io::{Read as _, Write as _};
    let Some(mut clocks) = Clocks::start(&[0, 0, 0]) else {
        return;
    };
    clocks.cluster.create_fsm("c", "counter", &[]);
    for (days, is_applied) in [(0, true), (1, false)] {
        clocks.cluster.pause(3);
        let mut held = std::net::TcpStream::connect(clocks.cluster.addresses(3).1).unwrap();
        let request = format!(
            "POST /v1/fsms/c/apply HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\nContent-Length: 1\r\n\
             Authorization: Bearer {TOKEN}\r\nIdempotency-Key: day-{days}\r\nCoracle-Timeout: 2m\r\n\r\n1"
        );
        held.write_all(request.as_bytes()).unwrap();
        // For n3, these days pass within a few seconds.
        clocks.cluster.kill(1);
        clocks.cluster.kill(2);
        clocks.start_node(1, days);
        clocks.start_node(2, days);
        assert_eq!((clocks.commanded(1), clocks.commanded(2)), (days, days));

        clocks.cluster.resume(3);

        let mut answer = String::new();
        held.read_to_string(&mut answer).unwrap();
        assert_eq!(answer.contains("was frozen"), !is_applied, "{answer}");
        assert_eq!(
            clocks.cluster.coracle_ok(&["query", "c", "sum"]).trim(),
            "1"
        );
    }
}

#[test]
fn a_leader_whose_clock_jumps_hands_over_says_so_and_does_no_harm() {
    let Some(mut clocks) = Clocks::start(&[0, 0, 0]) else {
        return;
    };
    let reader = clocks.for_an_hour(1);
    let certificate = fs::read(clocks.certificate(1)).unwrap();
    for days in [10 * YEAR, -YEAR] {
        let cluster = &clocks.cluster;
        cluster.coracle_ok(&["leader", "transfer", "n1"]);
        cluster.coracle_ok(&["leader", "transfer", "n1", "--fsm", "h"]);
        clocks.set(1, days);
        assert_eq!((clocks.commanded(1), clocks.queried(1)), (0, 0));
        assert!(clocks.lets_in(&reader));

        clocks.wait_for(1, "wrong");
        eventually("others to lead", || {
            let leaders = [cluster.wait_for_leader(), cluster.wait_for_fsm_leader("h")];
            (!leaders.contains(&1)).then_some(()).ok_or(String::new())
        });
        let ready = readiness(cluster, 1);
        assert!(
            ready.contains(" 503 ") && ready.contains("clock"),
            "{ready}"
        );
        assert!(
            cluster
                .coracle_ok(&["status"])
                .contains("n1 must not lead: the node's clock")
        );
        assert!(cluster.log(1).contains("those of a majority"));
        let metrics = cluster.run(cluster.client_of(&[1]).metrics()).unwrap();
        assert!(metrics.contains("\ncoracle_clock_wrong 1\n"));

        // The node validates a reconnecting peer's certificate against the majority's time.
        clocks.cluster.kill(3);
        clocks.start_node(3, 0);
        clocks.wait_for(3, "trusted");
        clocks.wait_for(1, "wrong");
        clocks.set(1, 0);
        clocks.wait_for(1, "trusted");
    }
    assert_eq!(fs::read(clocks.certificate(1)).unwrap(), certificate);
    clocks.cluster.join(MemberRole::Learner);
}

#[test]
fn a_clock_that_is_wrong_from_the_start_does_no_harm_with_or_without_a_verdict() {
    let Some(mut clocks) = Clocks::start(&[YEAR, 0, 0]) else {
        return;
    };
    clocks.wait_for(1, "wrong");
    clocks.cluster.kill(3);
    clocks.cluster.kill(1);
    clocks.start_node(1, YEAR);
    clocks.wait_for(1, "held");
    clocks.commanded(1);
    clocks
        .cluster
        .coracle_ok(&["leader", "transfer", "n1", "--fsm", "h"]);
    assert_eq!(clocks.commanded(1), 0);
    clocks.wait_for(2, "trusted");
    assert!(!clocks.cluster.coracle_ok(&["status"]).contains("rewind"));
}

#[test]
fn a_jump_of_the_only_clock_is_held_back_until_it_ends_or_is_accepted() {
    let Some(clocks) = Clocks::start(&[0]) else {
        return;
    };
    let cluster = &clocks.cluster;
    clocks.set(1, YEAR);
    assert_eq!((clocks.commanded(1), clocks.queried(1)), (0, 0));
    assert!(
        cluster
            .coracle_ok(&["status"])
            .contains("coracle time accept")
    );
    assert!(readiness(cluster, 1).contains(" 200 "));
    clocks.set(1, 0);
    clocks.wait_for(1, "trusted");

    clocks.set(1, YEAR);
    cluster.coracle_ok(&["time", "accept"]);
    assert_eq!(clocks.commanded(1), YEAR);
    // One command undoes the jump, even while the node has not accepted it.
    clocks.set(1, 0);
    assert_eq!(clocks.commanded(1), YEAR);
    cluster.coracle_ok(&["time", "rewind", "--yes"]);
    assert_eq!((clocks.commanded(1), clocks.queried(1)), (0, 0));
    assert!(cluster.coracle_ok(&["audit"]).contains("acceptClocks"));
}

#[test]
fn time_that_has_run_ahead_is_brought_back_and_no_token_or_ticket_with_it() {
    let Some(mut clocks) = Clocks::start(&[0, 0, 0]) else {
        return;
    };
    let (ended, ticket) = (
        clocks.for_an_hour(1),
        clocks.cluster.ticket(MemberRole::Learner),
    );
    (1..=3).for_each(|node| clocks.set(node, YEAR));
    (1..=3).for_each(|node| clocks.wait_for(node, "held"));
    assert_eq!(clocks.commanded(1), 0);
    clocks.restart_all(YEAR);
    assert_eq!(clocks.commanded(1), YEAR);
    assert!(!clocks.lets_in(&ended));

    clocks.restart_all(0);
    assert_eq!(clocks.read(), YEAR);
    clocks.cluster.converged_chain("h");
    let shown = clocks.cluster.coracle(&["time", "rewind"]);
    assert!(String::from_utf8_lossy(&shown.stdout).contains("the time of h up to"));
    assert!(String::from_utf8_lossy(&shown.stderr).contains("run backwards"));
    assert_eq!(clocks.read(), YEAR);
    let done = clocks.cluster.coracle_ok(&["time", "rewind", "--yes"]);
    assert!(done.contains("the time of h was rewound"), "{done}");

    assert_eq!(clocks.commanded(1), 0);
    assert!(!clocks.lets_in(&ended));
    assert!(clocks.lets_in(&clocks.for_an_hour(1)));
    assert!(clocks.cluster.coracle_ok(&["audit"]).contains("rewindTime"));
    clocks.restart_all(0);
    assert_eq!(clocks.commanded(2), 0);
    clocks.cluster.join_fails(&ticket, 5);
    clocks.cluster.join(MemberRole::Learner);
    clocks.cluster.converged_chain("h");
}

#[test]
fn nodes_that_were_off_for_years_renew_their_certificates_or_are_given_one() {
    let Some(mut clocks) = Clocks::start(&[0, 0, 0]) else {
        return;
    };
    let learner = clocks.cluster.join(MemberRole::Learner);
    clocks.restart_all(6 * YEAR);
    assert_eq!(clocks.commanded(1), 6 * YEAR);
    eventually("the learner to say what it needs", || {
        let log = clocks.cluster.log(learner);
        log.contains("coracle authority renew")
            .then_some(())
            .ok_or(log)
    });
    assert!(readiness(&clocks.cluster, learner).contains(" 503 "));

    let (certificate, key) = (
        clocks.certificate(learner),
        clocks.cluster.folder().join("cluster/ca.key"),
    );
    let (certificate, key) = (certificate.to_str().unwrap(), key.to_str().unwrap());
    let folder = clocks.cluster.config(learner).to_str().unwrap();
    assert!(
        !clocks
            .cluster
            .coracle(&["authority", "renew", folder])
            .status
            .success()
    );
    for node in [folder, certificate] {
        let mut renew = clocks
            .cluster
            .command(&["authority", "renew", node, "--key", key]);
        renew
            .env("LD_PRELOAD", &clocks.library)
            .env("FAKETIME", "+6y");
        let output = renew.output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    assert_eq!(clocks.commanded(learner), 6 * YEAR);

    // The clocks were wrong after all: now the certificates are not valid yet.
    eventually("a certificate of the usual length", || {
        let validity = Validity::of(&fs::read_to_string(clocks.certificate(1)).unwrap()).unwrap();
        let tomorrow = SystemTime::now() + Duration::from_secs(86_400);
        (validity.begins > tomorrow)
            .then_some(())
            .ok_or(format!("{validity:?}"))
    });
    clocks.restart_all(0);
    assert_eq!(clocks.read(), 6 * YEAR);
}

#[test]
fn a_node_that_starts_years_wrong_stays_outside_until_its_clock_is_set() {
    let Some(mut clocks) = Clocks::start(&[0, 0, 0]) else {
        return;
    };
    for (times, days) in [(1, 10 * YEAR), (2, -10 * YEAR)] {
        clocks.cluster.kill(3);
        clocks.start_node(3, days);
        eventually("it to sign a certificate", || {
            let log = clocks.cluster.log(3);
            (log.matches("it has signed a new one").count() == times)
                .then_some(())
                .ok_or(log)
        });
        assert_eq!(clocks.commanded(1), 0);
        let ready = readiness(&clocks.cluster, 3);
        assert!(
            ready.contains(" 503 ") && ready.contains("check the clock"),
            "{ready}"
        );
        clocks.set(3, 0);
        assert_eq!(clocks.commanded(3), 0);
    }
}
