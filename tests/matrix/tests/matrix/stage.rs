//! A small cluster with the fsms that the rows need. n1 leads and stays healthy. n3 is the target of the requests.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use coracle_client::FsmState;
use coracle_it::{Cluster, TOKEN, eventually, eventually_for};
use serde_json::{Value, json};

use crate::fsms::{self, BANK, BANK_V2, PLAIN, PROBE, ROW_STORE};
use crate::http::{Pending, Request};
use crate::judge::CALLER;
use crate::leader::{Leader, Saved, transfer};
use crate::rows::links;

pub(crate) const LEADER: u64 = 1;
pub(crate) const ASKED: u64 = 3;

/// The id of the command that `Stage::move_on` sends to each bank. No four-byte substring occurs elsewhere, so the id
/// stays searchable in compressed memory.
pub(crate) const LATEST: &str = "Qx7Zk2Wv9Jq4Xz";

/// Leaders stay where a test has put them, and replicas stay awake.
const SETTINGS: &str = "\n[raft]\nspread_after_ms = 0\n[snapshot]\nsleep_after_ms = 0\n";

/// How long nothing must be applied before the test assumes that no request is in flight.
const QUIET: Duration = Duration::from_secs(1);

/// The timeout for catching up. A new node first compiles each plugin, at a lower priority than concurrent tests.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug)]
pub(crate) struct Stage {
    pub(crate) cluster: Cluster,
    pub(crate) asked: u64,
    /// A client of n1, with the same token as the requests to the target node.
    pub(crate) leader: Leader,
    /// Exports of the first state, by their fsm.
    pub(crate) saved: BTreeMap<&'static str, Saved>,
    /// Watches and waits that started while the target node was healthy, by id.
    pub(crate) listeners: Mutex<BTreeMap<&'static str, Pending>>,
}

/// Runs `work` on all items concurrently.
pub(crate) fn each<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = items
            .iter()
            .map(|item| scope.spawn(|| work(item)))
            .collect();
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap())
            .collect()
    })
}

impl Stage {
    pub(crate) fn new() -> Self {
        Self::with(3, |cluster| cluster.start_node(ASKED))
    }

    /// Starts a cluster of `founders` nodes. `start` starts the target node, if it is a founder.
    pub(crate) fn with(founders: u64, start: impl FnOnce(&mut Cluster)) -> Self {
        let mut cluster = Cluster::init(founders);
        for node in cluster.ids() {
            let text = std::fs::read_to_string(cluster.config(node)).unwrap();
            std::fs::write(cluster.config(node), text + SETTINGS).unwrap();
        }
        cluster.start_node(1);
        cluster.start_node(2);
        start(&mut cluster);
        cluster.coracle_ok(&["health", "--wait", "1m"]);
        let mut leader = Leader {
            address: cluster.addresses(LEADER).1,
            token: TOKEN.to_owned(),
        };
        let access = json!({"principal": CALLER, "role": "admin"});
        let access = leader.change("POST /v1/access", &access);
        leader.token = access["token"].as_str().unwrap().to_owned();
        let mut stage = Self {
            cluster,
            asked: ASKED,
            leader,
            saved: BTreeMap::new(),
            listeners: Mutex::default(),
        };
        stage.create_fsms();
        stage
    }

    fn create_fsms(&mut self) {
        let leader = &self.leader;
        for plugin in [&BANK, &BANK_V2, &PLAIN, &PROBE, &ROW_STORE] {
            let line = format!("PUT /v1/plugins/{}", plugin.digest);
            leader.must(Request::new(&line).bytes(plugin.bytes.clone()));
        }
        // The first use of a feature needs all nodes up.
        leader.change("PUT /v1/placement", &json!({}));
        each(fsms::BANKS, |fsm| {
            self.create(fsm, &BANK.digest);
            leader.call(fsm, "transfer", &transfer("first"));
        });
        self.create(fsms::UPGRADED, &PLAIN.digest);
        self.create(fsms::TABLES, &ROW_STORE.digest);
        for link in links::FIRST {
            self.link(fsms::SENDER, link);
        }
        self.let_lead(LEADER);
        each(fsms::ROLLBACKS, |fsm| {
            let line = format!("POST /v1/fsms/{fsm}/upgrade");
            leader.change(&line, &json!({"plugin": BANK_V2.digest}))
        });
        let saved = [fsms::RESTORE, fsms::UPLOAD, fsms::FILES];
        self.saved = each(&saved, |fsm| (*fsm, leader.export(fsm)))
            .into_iter()
            .collect();
        // Some conditions slow down all transfers, and a restore must not depend on one.
        for node in [1, 2] {
            self.node(node).upload(&self.saved[fsms::RESTORE]);
        }
        if self.cluster.ids().contains(&ASKED) {
            self.wait_until_caught_up();
        }
    }

    fn create(&self, fsm: &str, plugin: &str) {
        let line = format!("PUT /v1/fsms/{fsm}");
        self.leader.change(&line, &json!({"plugin": plugin}));
    }

    fn link(&self, fsm: &str, link: &str) {
        let line = format!("PUT /v1/fsms/{fsm}/links/{link}");
        self.leader.change(&line, &json!({"to": fsms::RECEIVER}));
    }

    /// Transfers leadership of the cluster directory and the fsms to `node`. The fsm used by the leadership transfer
    /// row stays on n1.
    pub(crate) fn let_lead(&self, node: u64) {
        let mut groups = vec![None];
        let listed = self.leader.get("/v1/fsms");
        let listed = listed["fsms"].as_array().unwrap().iter();
        groups.extend(listed.map(|fsm| fsm["name"].as_str()));
        each(&groups, |fsm| {
            let to = if *fsm == Some(fsms::TRANSFER) {
                LEADER
            } else {
                node
            };
            let order =
                Request::new("POST /v1/leader/transfer").json(&json!({"fsm": fsm, "to": to}));
            eventually("leadership to move", || match self.leader.leader_of(*fsm) {
                Some(leader) if leader == to => Ok(()),
                _ => Err(self.leader.ask(order.clone()).text()),
            });
        });
    }

    /// Changes each fsm through the leader, so that stale responses from the target node are detectably wrong.
    pub(crate) fn move_on(&self) {
        let leader = &self.leader;
        each(fsms::BANKS, |fsm| {
            leader.call(fsm, "transfer", &transfer(LATEST))
        });
        leader.call(
            fsms::TIMERS,
            "subscribe",
            &json!({"id": "paper", "from": 1}),
        );
        let row = json!({"table": "notes", "key": "latest", "value": "text"});
        let stored = leader.apply(fsms::TABLES, LATEST, &format!("put {row}"));
        assert_eq!(stored.status, 200, "{}", stored.text());
        leader.change(&format!("POST /v1/fsms/{}/pause", fsms::RESUME), &json!({}));
        let limits = json!({"limits": {"log_bytes": 1000}});
        leader.change(&format!("PATCH /v1/fsms/{}/limits", fsms::READS), &limits);
        // An upgrade may spend most of its timeout waiting for an unhealthy node. Repeating it is harmless here.
        let upgrade = Request::new(&format!("POST /v1/fsms/{}/upgrade", fsms::UPGRADED));
        let upgrade = upgrade.json(&json!({"plugin": PROBE.digest}));
        leader.must(upgrade.header("Coracle-Timeout", "8s"));
        leader.must(Request::new(&format!("DELETE /v1/fsms/{}", fsms::REMOVED)));
        self.create(fsms::CREATED, &BANK.digest);
        self.link(fsms::LINKED, links::LATEST);
        // The first rollback dry runs take longer than the timeout of requests to an unhealthy node.
        eventually("the ways back to be tried", || {
            let history = leader.get(&format!("/v1/fsms/{}/history", fsms::UPGRADED));
            let mut ways = history["ways"].as_array().into_iter().flatten();
            (ways.all(|way| way["untried"].is_null()))
                .then_some(())
                .ok_or(history.to_string())
        });
        eventually("the timers to have fired", || {
            let timers = leader.get(&format!("/v1/fsms/{}/timers", fsms::TIMERS));
            (timers["pending"] == 0)
                .then_some(())
                .ok_or(timers.to_string())
        });
    }

    /// Returns a client for requests about a specific node.
    pub(crate) fn node(&self, node: u64) -> Leader {
        Leader {
            address: self.cluster.addresses(node).1,
            token: self.leader.token.clone(),
        }
    }

    /// Changes a hot setting of the two healthy nodes; `null` undoes that.
    pub(crate) fn set(&self, key: &str, value: &Value) {
        for node in [1, 2] {
            let node = self.node(node);
            node.change("PATCH /v1/config", &json!({"set": {key: value}}));
        }
    }

    /// Waits until these fsms are in `state` on the target node.
    pub(crate) fn wait_for(&self, names: &[&str], state: FsmState) {
        eventually(&format!("fsms to be {state}"), || {
            let fsms = self.cluster.status(self.asked)?.fsms;
            let has_it = |name: &str| {
                fsms.iter()
                    .any(|fsm| fsm.name == name && fsm.state == state)
            };
            let others: Vec<_> = names.iter().filter(|name| !has_it(name)).collect();
            let states: Vec<_> = fsms.iter().map(|fsm| (&fsm.name, fsm.state)).collect();
            let all = others.is_empty().then_some(());
            all.ok_or_else(|| format!("{others:?} are not: {states:?}"))
        });
    }

    /// Returns true if the target node lacks entries of the fsm that no row modifies.
    pub(crate) fn is_behind(&self) -> bool {
        let status = self.cluster.fsm_status(self.asked, fsms::READS).unwrap();
        status.applied_index < self.leader.last_index(fsms::READS)
    }

    /// Waits until all replicas on the target node are running and have caught up with n1.
    pub(crate) fn wait_until_caught_up(&self) {
        eventually_for(CATCH_UP_TIMEOUT, "the asked node to catch up", || {
            let goals = self.cluster.status(LEADER)?.fsms;
            let own = self.cluster.status(self.asked)?.fsms;
            goals.iter().try_for_each(|goal| {
                let own = own.iter().find(|fsm| fsm.name == goal.name);
                let has_it = own.is_some_and(|fsm| {
                    fsm.state == FsmState::Elsewhere
                        || fsm.state == FsmState::Running && fsm.applied_index >= goal.applied_index
                });
                has_it
                    .then_some(())
                    .ok_or_else(|| format!("{own:?} for {goal:?}"))
            })
        });
    }

    /// Waits until any requests delayed by the target node have been applied.
    pub(crate) fn settle(&self) {
        self.wait_until_caught_up();
        let applied = || {
            let fsms = self.cluster.status(LEADER).unwrap().fsms.into_iter();
            fsms.map(|fsm| (fsm.name, fsm.applied_index))
                .collect::<Vec<_>>()
        };
        eventually("the cluster to be quiet", || {
            let before = applied();
            std::thread::sleep(QUIET);
            let is_quiet = applied() == before;
            is_quiet
                .then_some(())
                .ok_or(format!("{before:?} has changed"))
        });
    }
}
