//! Faults that outlast the grace periods of `coracle health`, under the [probe](crate::progress).
//!
//! The faults run before the usual load starts, because stuck work must also be noticed on a nearly idle cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use coracle_it::{HOOK_SECRET, HookResponse, HookServer};

use super::disk::{NEARLY_FULL, fill, mount_disk};
use super::messages::order;
use super::moves::ask;
use crate::failure::Failure;
use crate::play::create_fsm;
use crate::progress::alerts::PENDING;
use crate::progress::check::Tracker;
use crate::progress::probe::{HOOK, LINK, Probe, Role, Subject, hosts};
use crate::progress::record::{INTERVAL, Work};
use crate::run::Run;
use crate::scenario::{Scenario, USUAL};
use crate::tool::Tool;

pub(super) const SOLE_REPLICA: Scenario = Scenario {
    name: "health-sole-replica",
    about: "the only replica of an fsm is down; health and alerts must report it and the messages to it",
    prepare: |run| play(run, sole_replica),
    ..PROBED
};

pub(super) const MAJORITY: Scenario = Scenario {
    name: "health-majority",
    about: "two of three replicas are down; health and alerts must report it on every other node",
    prepare: |run| play(run, majority),
    ..PROBED
};

pub(super) const APPLICATION: Scenario = Scenario {
    name: "health-application",
    about: "timers and webhooks fail while all nodes are up; health and alerts must report them",
    prepare: |run| play(run, application),
    ..PROBED
};

pub(super) const MOVES: Scenario = Scenario {
    name: "health-moves",
    about: "new replicas do not fit on a small disk; health and alerts must report the moves",
    prepare: |run| play(run, moves),
    ..PROBED
};

const PROBED: Scenario = Scenario {
    needs: &[Tool::Tmpfs, Tool::Promtool],
    nodes: DISKS.len() as u64,
    nodes_at_most: DISKS.len() as u64,
    bank: false,
    bound: Duration::from_secs(420),
    faults: |run| run.writes(50),
    ..USUAL
};

/// The size of each node's disk, in ascending order.
const DISKS: [&str; 5] = ["96m", "128m", "256m", "512m", "1g"];

/// The fsms, with one replica and with three.
const SENDERS: [&str; 2] = ["sender-one", "sender-three"];
const CLOCKS: [&str; 2] = ["clock-one", "clock-three"];
const REPLICAS: [usize; 2] = [1, 3];

/// A timer method that works, and one that traps.
const TICK: &str = "tick";
const BOOM: &str = "boom";

/// Long enough for a node to notice its full disk, and for the placer to receive its report.
const REPORT_TIME: Duration = Duration::from_secs(15);

/// What a fault can change besides the cluster.
struct Workload {
    probe: Probe,
    hook_status: Arc<AtomicU16>,
}

fn play(
    run: &mut Run,
    fault: fn(&mut Run, &mut Workload) -> Result<(), Failure>,
) -> Result<(), Failure> {
    run.deadline = Instant::now() + run.bound;
    for (node, size) in (1..).zip(DISKS) {
        mount_disk(run, node, size)?;
        run.start(node)?;
    }
    let hook_status = Arc::new(AtomicU16::new(200));
    let status = Arc::clone(&hook_status);
    let server = HookServer::start(move |_| HookResponse::status(status.load(Ordering::Relaxed)));
    let subjects = create_subjects(run)?;
    link_senders(run, &server)?;
    let mut workload = Workload {
        probe: Probe::new(subjects),
        hook_status,
    };
    workload
        .probe
        .until(run, "all work to advance", Tracker::is_calm)?;
    workload.probe.has_fault = true;
    fault(run, &mut workload)?;
    workload.probe.has_fault = false;
    workload
        .probe
        .until(run, "all work to advance again", |tracker| {
            tracker.has_cleared(0)
        })?;
    SENDERS
        .into_iter()
        .try_for_each(|sender| order(run, &["fsm", "unlink", sender, HOOK]))
}

fn create_subjects(run: &mut Run) -> Result<Vec<Subject>, Failure> {
    let mut subjects = Vec::new();
    for (index, replicas) in REPLICAS.into_iter().enumerate() {
        let (sender, receiver, clock) = (SENDERS[index], SENDERS[1 - index], CLOCKS[index]);
        order(
            run,
            &["placement", "set", "--replicas", &replicas.to_string()],
        )?;
        create_fsm(run, sender, "teller")?;
        create_fsm(run, clock, "probe")?;
        subjects.push(Subject::new(sender, Role::Sender { receiver }, replicas));
        subjects.push(Subject::new(clock, Role::Clock { method: TICK }, replicas));
    }
    order(run, &["placement", "set", "--replicas", "none"])?;
    Ok(subjects)
}

fn link_senders(run: &mut Run, server: &HookServer) -> Result<(), Failure> {
    let (address, secret) = (server.address().to_string(), run.folder.join("secret"));
    std::fs::write(&secret, HOOK_SECRET)
        .map_err(|error| Failure::harness("write a secret", error))?;
    let (url, secret) = (format!("http://{address}/"), secret.to_string_lossy());
    order(run, &["tenant", "hooks", "default", "--allow", &address])?;
    for (sender, receiver) in SENDERS.into_iter().zip(SENDERS.into_iter().rev()) {
        order(run, &["call", sender, "open", "id=ann", "amount=1000000"])?;
        order(run, &["fsm", "link", sender, LINK, "--to", receiver])?;
        order(
            run,
            &[
                "fsm",
                "link",
                sender,
                HOOK,
                "--url",
                &url,
                "--secret-file",
                &secret,
            ],
        )?;
    }
    Ok(())
}

/// Keeps a fault until this work is overdue, which also proves its effect. The long form waits for the alerts to fire.
fn hold(run: &mut Run, workload: &mut Workload, expected: &[(&str, Work)]) -> Result<(), Failure> {
    let extra = run.times(0, PENDING + INTERVAL);
    workload
        .probe
        .until(run, &format!("{expected:?} to be stuck"), |tracker| {
            expected
                .iter()
                .all(|work| tracker.overdue(extra).any(|overdue| overdue == *work))
        })
}

fn outage(
    run: &mut Run,
    workload: &mut Workload,
    nodes: &[u64],
    expected: &[(&str, Work)],
) -> Result<(), Failure> {
    nodes.iter().try_for_each(|node| run.kill(*node))?;
    hold(run, workload, expected)?;
    for &node in nodes {
        run.start(node)?;
        run.eventually("the node to answer", |run| run.node_status(node))?;
    }
    Ok(())
}

/// Waits until an fsm runs on exactly so many nodes, and returns them.
fn settled_hosts(run: &mut Run, fsm: &str, count: usize) -> Result<Vec<u64>, Failure> {
    run.eventually("the replicas to settle", |run| match hosts(run, fsm) {
        nodes if nodes.len() == count => Ok(nodes),
        nodes => Err(format!("{fsm} runs on {nodes:?}")),
    })
}

fn sole_replica(run: &mut Run, workload: &mut Workload) -> Result<(), Failure> {
    let nodes = settled_hosts(run, SENDERS[0], REPLICAS[0])?;
    outage(
        run,
        workload,
        &nodes,
        &[(SENDERS[0], Work::Commands), (SENDERS[1], Work::Messages)],
    )
}

fn majority(run: &mut Run, workload: &mut Workload) -> Result<(), Failure> {
    let mut nodes = settled_hosts(run, CLOCKS[1], REPLICAS[1])?;
    nodes.remove(run.rng.below(REPLICAS[1] as u64) as usize);
    outage(run, workload, &nodes, &[(CLOCKS[1], Work::Commands)])
}

fn application(run: &mut Run, workload: &mut Workload) -> Result<(), Failure> {
    let set = |workload: &mut Workload, status, method| {
        workload.hook_status.store(status, Ordering::Relaxed);
        let clocks = workload
            .probe
            .subjects
            .iter_mut()
            .filter(|subject| CLOCKS.contains(&subject.name));
        clocks.for_each(|clock| clock.set_timer_method(method));
    };
    let status = run.rng.pick(&[404, 429, 503]).copied().unwrap_or(503);
    run.timeline.note(
        "failing work",
        &format!("timers trap, and the webhook answers {status}"),
    );
    set(workload, status, BOOM);
    let expected = [
        SENDERS.map(|fsm| (fsm, Work::Webhooks)),
        CLOCKS.map(|fsm| (fsm, Work::Timers)),
    ];
    hold(run, workload, expected.as_flattened())?;
    set(workload, 200, TICK);
    for (clock, sender) in CLOCKS.into_iter().zip(SENDERS) {
        order(
            run,
            &[
                "call",
                clock,
                "unschedule",
                &format!("method={BOOM}"),
                "id=0",
            ],
        )?;
        // Otherwise the run would wait for the end of the backoff.
        order(run, &["fsm", "link", sender, HOOK, "--retry"])?;
    }
    Ok(())
}

fn moves(run: &mut Run, workload: &mut Workload) -> Result<(), Failure> {
    let used = [
        settled_hosts(run, CLOCKS[0], REPLICAS[0])?,
        settled_hosts(run, CLOCKS[1], REPLICAS[1])?,
    ]
    .concat();
    let smallest = run
        .cluster
        .ids()
        .into_iter()
        .find(|node| !used.contains(node));
    let smallest = smallest.expect("invariant: four replicas leave one of five nodes unused");
    let filler = fill(run, smallest, NEARLY_FULL)?;
    run.stay(REPORT_TIME)?;
    for clock in workload
        .probe
        .subjects
        .iter_mut()
        .filter(|subject| CLOCKS.contains(&subject.name))
    {
        clock.replicas = DISKS.len();
        run.eventually("the number of replicas to be set", |run| {
            ask(run, &run.awake(), async |client| {
                client.set_replicas(clock.name, DISKS.len() as u8).await
            })
        })?;
    }
    hold(run, workload, &CLOCKS.map(|fsm| (fsm, Work::Moves)))?;
    std::fs::remove_file(filler).map_err(|error| Failure::harness("empty a disk", error))
}
