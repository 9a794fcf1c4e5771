//! Runs cases in sequence next to a healthy fsm, and checks the cluster after each.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use coracle_client::FsmState;
use coracle_hostile::Case;
use coracle_it::{Cluster, Load, eventually, eventually_for};

use crate::memory::{MIB, Memory};
use crate::shell;

/// The healthy fsm, of another tenant than the attacker.
pub(crate) const NEIGHBOUR: &str = "alice/kv";

/// The tenant that attacks.
pub(crate) const ATTACKER: &str = "mallory";

/// The delay between writes of the healthy fsm's clients.
const REST: Duration = Duration::from_millis(10);

/// The number of writes in the healthy fsm's baseline measurement.
const CALM_WRITES: u64 = 300;

/// The memory that a node may retain after a case, for allocator caches and cached plugin code.
const KEPT_BYTES: u64 = 160 * MIB;

/// The time allowed for releasing all other memory. Idle threads keep their stacks for a while.
const GIVEN_BACK: Duration = Duration::from_secs(40);

/// The maximum log output of a node during a case.
const LOGGED_BYTES: usize = 4 << 20;

/// Serializes the tests, because they measure the healthy fsm.
pub(crate) fn turn() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs cases on nodes with a low fuel limit, because hundreds of their calls run until the fuel is exhausted.
pub(crate) fn play(cases: Vec<Case>) {
    play_on(Cluster::start_frugal, cases);
}

/// Runs cases on the cluster that `start` creates. After a failed case, the next case gets a new cluster.
///
/// # Panics
/// At the end, if any case failed.
pub(crate) fn play_on(start: fn(u64) -> Cluster, cases: Vec<Case>) {
    let _turn = turn();
    let mut scene = None;
    let mut harmful = Vec::new();
    println!("{:>8} {:>8} {:>6} {:>6}", "median", "p99", "peak", "time");
    for case in chosen(cases) {
        let played = catch_unwind(AssertUnwindSafe(|| {
            scene
                .get_or_insert_with(|| Scene::open(start(3)))
                .play(&case);
        }));
        if played.is_err() {
            harmful.push(case.tries);
            // A cluster prints its logs when it is dropped during a panic.
            let _ended = catch_unwind(AssertUnwindSafe(|| {
                let _scene = scene.take();
                panic!("{}", case.tries);
            }));
        }
    }
    assert!(harmful.is_empty(), "these did harm: {harmful:#?}");
}

/// Filters the cases by the text in `CORACLE_HOSTILE`, if set.
fn chosen(mut cases: Vec<Case>) -> Vec<Case> {
    let wanted = std::env::var("CORACLE_HOSTILE").unwrap_or_default();
    if wanted != "all" {
        cases.retain(|case| wanted.split(',').any(|words| case.tries.contains(words)));
    }
    cases
}

/// Three nodes, the healthy fsm and its clients.
struct Scene {
    load: Load,
    cluster: Cluster,
    /// The token of the attacker, who is an admin of his tenant.
    token: String,
    /// Bytes of the logs that were read already.
    read: Vec<usize>,
}

impl Scene {
    fn open(cluster: Cluster) -> Self {
        for tenant in ["alice", ATTACKER] {
            cluster.coracle_ok(&["tenant", "create", tenant]);
        }
        let token = ["token", "create", "access", ATTACKER, "--role", "admin"];
        let token = [&token[..], &["--tenant", ATTACKER]].concat();
        let token = cluster.coracle_ok(&token).trim().to_owned();
        cluster.create_fsm(NEIGHBOUR, "kv", &[]);
        let load = Load::start_calm(&cluster, NEIGHBOUR, REST);
        load.wait_for(10);
        let _warm = load.latencies();
        load.wait_for(CALM_WRITES);
        print(&load, "", 0, Duration::ZERO, "nobody attacks");
        let read = vec![0; cluster.ids().len()];
        Self {
            cluster,
            load,
            token,
            read,
        }
    }

    fn play(&mut self, case: &Case) {
        let before = Memory::of(&self.cluster);
        let began = Instant::now();
        // Without a majority nobody is served, for as long as this machine takes to start the nodes.
        let kills = case.steps.iter().filter(|step| step.0.starts_with("kill "));
        if kills.count() > 1 {
            self.load.pause();
        }
        let told = shell::play(&mut self.cluster, &self.token, case);
        self.load.resume();
        self.load.wait_for(10);
        let took = began.elapsed();
        let peak = Memory::peak(&self.cluster);
        let sign = if told.is_empty() { "" } else { "!" };
        print(&self.load, sign, peak, took, case.tries);
        for wrong in &told {
            println!("{wrong}");
        }

        self.all_is_well();
        self.nothing_gives_orders();
        self.remove_fsms();
        eventually_for(GIVEN_BACK, "the nodes to give memory back", || {
            before.is_back(&self.cluster, KEPT_BYTES)
        });
        assert!(told.is_empty(), "it did not end as expected");
    }

    /// All nodes run all fsms, and replicas agree.
    fn all_is_well(&self) {
        let names = eventually("all fsms to run on all nodes", || {
            let mut names = Vec::new();
            for node in self.cluster.ids() {
                let status = self.cluster.status(node)?;
                for fsm in &status.fsms {
                    assert_ne!(fsm.state, FsmState::Halted, "{} on n{node}", fsm.name);
                    // A suspended fsm is an acceptable outcome.
                    if !matches!(fsm.state, FsmState::Running | FsmState::Suspended) {
                        return Err(format!("{} is {} on n{node}", fsm.name, fsm.state));
                    }
                }
                names = status.fsms.into_iter().map(|fsm| fsm.name).collect();
            }
            Ok(names)
        });
        let failures = self.load.failures();
        assert!(failures.is_empty(), "the neighbour failed: {failures:?}");
        self.load.pause();
        for name in names {
            self.cluster.converged_chain(&name);
        }
        self.load.resume();
    }

    /// Asserts that user-visible output contains no terminal control sequences.
    fn nothing_gives_orders(&mut self) {
        for list in [["fsm", "list"], ["plugin", "list"]] {
            shell::check_text(&self.cluster.coracle_ok(&list));
        }
        shell::check_text(&self.cluster.coracle_ok(&["status"]));
        for node in self.cluster.ids() {
            let log = self.cluster.log(node);
            let read = &mut self.read[node as usize - 1];
            shell::check_text(&log[*read..]);
            let logged = log.len() - *read;
            assert!(
                logged <= LOGGED_BYTES,
                "node {node} has logged {logged} bytes"
            );
            *read = log.len();
        }
    }

    fn remove_fsms(&self) {
        let fsms = self.cluster.run(self.cluster.client().list_fsms());
        for fsm in fsms.expect("a list").fsms {
            if fsm.name != NEIGHBOUR {
                self.cluster.coracle_ok(&["fsm", "remove", &fsm.name]);
            }
        }
    }
}

/// Prints the statistics of the healthy fsm's clients since the previous call.
fn print(load: &Load, sign: &str, peak: u64, took: Duration, tries: &str) {
    let mut latencies = load.latencies();
    latencies.sort_unstable();
    let at = |share: usize| {
        let place = (latencies.len() * share / 100).min(latencies.len().saturating_sub(1));
        latencies
            .get(place)
            .map_or(0.0, |latency| latency.as_secs_f64() * 1e3)
    };
    println!(
        "{:>5.1} ms {:>5.1} ms {:>6} {:>5.1}s  {sign}{tries}",
        at(50),
        at(99),
        peak / MIB,
        took.as_secs_f64()
    );
}
