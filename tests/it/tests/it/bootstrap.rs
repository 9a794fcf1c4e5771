//! Tests bootstrapping from a peer list and a shared secret.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command};

use coracle_client::{MemberList, MemberRole};
use coracle_it::{Ports, binary, eventually, plugin};
use tempfile::TempDir;

pub(crate) const SECRET: &str = "00112233445566778899aabbccddeeff";

/// Three machines, numbered from 0.
pub(crate) struct Peers {
    /// The number of leading machines that are in the peer list.
    listed: u16,
    running: BTreeMap<u16, Child>,
    home: TempDir,
    ports: Ports,
}

impl Peers {
    fn new() -> Self {
        Self::with_listed(3)
    }

    pub(crate) fn with_listed(listed: u16) -> Self {
        Self {
            listed,
            running: BTreeMap::new(),
            home: tempfile::tempdir().unwrap(),
            ports: Ports::take(3),
        }
    }

    /// Starts a cluster with the key `boat` in the fsm `kv`.
    fn founded() -> Self {
        let mut peers = Self::new();
        (0..3).for_each(|at| peers.start(at, SECRET));
        peers.wait_for_voters([1, 2, 3]);
        peers.put_boat();
        peers
    }

    pub(crate) fn put_boat(&self) {
        self.until(0, &format!("fsm create kv {}", plugin("kv").display()));
        self.until(0, "apply kv put boat coracle");
    }

    fn address(&self, at: u16, above: u16) -> String {
        format!("127.0.0.{}:{}", at + 1, self.ports.base + above)
    }

    pub(crate) fn folder(&self, at: u16) -> PathBuf {
        self.home.path().join(at.to_string())
    }

    pub(crate) fn log(&self, at: u16) -> String {
        fs::read_to_string(self.folder(at).with_extension("log")).unwrap()
    }

    fn coracle(&self, secret: &str) -> Command {
        let mut command = Command::new(binary());
        command
            .env_clear()
            .env("HOME", self.home.path())
            .env("CORACLE_SECRET", secret);
        command
    }

    fn node(&self, at: u16, secret: &str) -> Command {
        let mut node = self.coracle(secret);
        node.arg("start").arg(self.folder(at));
        let peers = Vec::from_iter((0..self.listed).map(|peer| self.address(peer, 0)));
        node.env("CORACLE_PEERS", peers.join(", "));
        node.env("CORACLE_ANNOUNCE", self.address(at, 0));
        node
    }

    pub(crate) fn start(&mut self, at: u16, secret: &str) {
        self.spawn(at, &mut self.node(at, secret));
    }

    fn spawn(&mut self, at: u16, node: &mut Command) {
        let log = File::create(self.folder(at).with_extension("log")).unwrap();
        self.running.insert(at, node.stderr(log).spawn().unwrap());
    }

    pub(crate) fn kill(&mut self, at: u16) {
        let mut node = self.running.remove(&at).unwrap();
        node.kill().and_then(|()| node.wait()).unwrap();
    }

    pub(crate) fn start_without_folder(&mut self, at: u16) {
        self.kill(at);
        fs::remove_dir_all(self.folder(at)).unwrap();
        self.start(at, SECRET);
    }

    pub(crate) fn until(&self, at: u16, line: &str) -> String {
        eventually(line, || {
            let mut command = self.coracle(SECRET);
            command.env(
                "CORACLE_ENDPOINTS",
                format!("http://{}", self.address(at, 1)),
            );
            let output = command.args(line.split(' ')).output().unwrap();
            let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
            output
                .status
                .success()
                .then(|| text(&output.stdout))
                .ok_or(text(&output.stderr))
        })
    }

    fn wait_for_voters(&self, ids: [u64; 3]) {
        eventually("the voters", || {
            let list: MemberList =
                serde_json::from_str(&self.until(1, "members list -o json")).unwrap();
            let voters = list
                .members
                .iter()
                .filter(|member| member.role == MemberRole::Voter);
            let settled = voters.map(|member| member.node).eq(ids) && list.pending.is_empty();
            settled.then_some(()).ok_or(format!("{list:?}"))
        });
    }

    /// Asserts that the node logs why it is waiting, and has created nothing.
    fn waits(&self, at: u16, reason: &str) {
        eventually(reason, || {
            let log = self.log(at);
            assert!(!log.contains(SECRET));
            log.contains(reason).then_some(()).ok_or(log)
        });
        assert!(!self.folder(at).exists());
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        while let Some(&at) = self.running.keys().next() {
            self.kill(at);
        }
    }
}

#[test]
fn a_founder_without_its_folder_waits_for_silent_peers_and_returns_as_a_new_node() {
    let mut peers = Peers::founded();
    peers.kill(1);
    peers.kill(2);
    peers.start_without_folder(0);
    peers.waits(0, "Connection refused");

    peers.start(1, SECRET);
    peers.waits(0, "coracle recover");

    peers.start(2, SECRET);
    peers.wait_for_voters([2, 3, 4]);
    assert_eq!(peers.until(0, "node ready"), "ready");
    assert_eq!(peers.until(0, "query kv get boat"), "coracle");
}

#[test]
fn an_empty_majority_founds_nothing_and_joins_the_survivor_once_that_is_recovered() {
    let mut peers = Peers::founded();
    peers.until(2, "barrier kv");
    peers.kill(2);
    peers.start_without_folder(1);
    peers.start_without_folder(0);
    peers.waits(0, &format!("peers: {}", peers.address(2, 2)));

    let config = fs::read_to_string(peers.folder(2).join("coracle.toml")).unwrap();
    let survivor = if config.contains("\nnode = 2\n") {
        2
    } else {
        3
    };
    peers.until(2, &format!("recover {} --yes", peers.folder(2).display()));
    peers.start(2, SECRET);
    peers.wait_for_voters([survivor, 4, 5]);
    assert_eq!(peers.until(0, "query kv get boat"), "coracle");
}

#[test]
fn a_node_with_another_secret_is_named_and_a_line_end_makes_none() {
    let mut peers = Peers::new();
    peers.start(0, SECRET);
    peers.start(1, SECRET);
    peers.start(2, &SECRET.replace('0', "x"));
    peers.waits(
        0,
        &format!(
            "{}: the peer has a different cluster secret",
            peers.address(2, 2)
        ),
    );

    peers.kill(2);
    peers.start(2, &format!("{SECRET}\r\n"));
    peers.wait_for_voters([1, 2, 3]);
}

#[test]
fn lists_that_begin_differently_found_nothing() {
    let mut peers = Peers::new();
    let other = [1, 0, 2].map(|peer| peers.address(peer, 0)).join(",");
    peers.start(0, SECRET);
    peers.spawn(1, peers.node(1, SECRET).env("CORACLE_PEERS", other));
    peers.start(2, SECRET);
    (0..3).for_each(|at| peers.waits(at, "list of peers begins with"));
}

#[test]
fn a_new_secret_is_made_an_admin_and_a_new_name_is_refused() {
    let mut peers = Peers::founded();
    let (new, endpoint) = (
        SECRET.replace('0', "x"),
        format!("http://{}", peers.address(0, 1)),
    );
    let run = |words: &[&str]| {
        peers
            .coracle(&new)
            .args(words)
            .output()
            .unwrap()
            .status
            .code()
    };
    let list = ["token", "list", "--endpoint", &endpoint];
    assert_eq!(run(&list), Some(4));
    assert_eq!(
        run(&[
            "token",
            "recover",
            "--secret",
            peers.folder(0).to_str().unwrap()
        ]),
        Some(0)
    );
    assert_eq!(run(&list), Some(0));

    peers.kill(0);
    let moved = peers
        .node(0, SECRET)
        .env("CORACLE_ANNOUNCE", peers.address(3, 0))
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&moved.stderr).contains("correct CORACLE_ANNOUNCE"));
}

#[test]
fn what_cannot_work_is_refused_at_once() {
    let peers = Peers::new();
    fs::create_dir_all(peers.folder(0).join("data")).unwrap();
    for file in ["node.key", "data/log"] {
        fs::write(peers.folder(0).join(file), "precious").unwrap();
    }
    for (variable, value, words) in [
        ("CORACLE_SECRET", "hunter2", "32 random characters"),
        ("CORACLE_PEERS", "localhost,localhost:7400", "twice"),
        ("CORACLE_ANNOUNCE", "localhost:65534", "65533"),
        ("CORACLE_SETTINGS", "log.levle = 'info'", "levle"),
        ("CORACLE_SETTINGS", "", "contains data but no coracle.toml"),
    ] {
        let output = peers.node(0, SECRET).env(variable, value).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{said}");
        assert!(said.contains(words) && !said.contains("hunter2"), "{said}");
    }
}
