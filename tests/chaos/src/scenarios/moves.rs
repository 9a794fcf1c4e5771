//! Replica moves while nodes crash.

use std::collections::BTreeSet;
use std::time::Duration;

use coracle_client::{Client, ClientError};

use crate::bank::BANK;
use crate::cluster::client_of;
use crate::ends::End;
use crate::failure::Failure;
use crate::load::FSM;
use crate::network::apart;
use crate::run::Run;
use crate::scenario::{Scenario, USUAL};
use crate::tool::Tool;

pub(super) const MOVES: Scenario = Scenario {
    name: "moves",
    about: "replicas move after joins, a drain and a removal, while nodes are killed or cut off",
    needs: &[Tool::Nft],
    nodes_at_most: 5,
    bound: Duration::from_secs(240),
    faults,
    ..USUAL
};

/// Time for a request that goes through the log.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Long enough for the directory's leader to miss a node.
const PARTITION_TIME: Duration = Duration::from_secs(3);

const REPLICAS: u8 = 3;

/// The nodes that are left in the end.
const REMAINING: u8 = 4;

/// Drains in the short form and in the long one.
const DRAINS: (u64, u64) = (1, 10);

fn faults(run: &mut Run) -> Result<(), Failure> {
    set_replicas(run, REPLICAS)?;
    let joined = [run.admit("learner")?, run.admit("learner")?];
    restart_leader(run, None)?;
    settled(run, REPLICAS, |used| {
        joined.iter().all(|node| used.contains(node))
    })?;
    for _ in 0..run.times(DRAINS.0, DRAINS.1) {
        drain(run)?;
    }
    remove(run)?;
    // The last checks compare the state of every node.
    set_replicas(run, REMAINING)?;
    settled(run, REMAINING, |_| true)
}

/// The leader's node is drained, and another is cut off.
fn drain(run: &mut Run) -> Result<(), Failure> {
    let drained = run.leader()?;
    let alone = run.other_than(drained)?;
    let mut others = run.cluster.running();
    others.retain(|node| *node != alone);
    run.timeline.note("drain", &format!("n{drained}"));
    run.eventually("a drain", |run| {
        ask(run, &[drained], async |client| client.drain(true).await)
    })?;
    // Two learners may have nothing to say to each other, so not every direction drops a packet.
    run.cut("partition", &apart(&[alone], &others))?;
    run.stay(PARTITION_TIME)?;
    run.heal()?;
    settled(run, REPLICAS, |used| !used.contains(&drained))?;
    run.eventually("the drain to end", |run| {
        ask(run, &[drained], async |client| client.drain(false).await)
    })?;
    run.writes(10)
}

/// The leader's node is removed, and another is killed.
fn remove(run: &mut Run) -> Result<(), Failure> {
    let old = run.leader()?;
    let name = format!("n{old}");
    let command = ["members", "remove", &name];
    run.may_end.insert(old, End::Failure);
    run.timeline.note("change of members", &command.join(" "));
    let asked = run.beside(&command)?;
    run.errands.push(asked);
    run.writes(10)?;
    restart_leader(run, Some(old))?;
    run.eventually("the removed node to end", |run| {
        match run.cluster.is_running(old) {
            // The first request may have been lost.
            true => Err(format!("{:?}", run.cluster.coracle(&command))),
            false => Ok(()),
        }
    })?;
    settled(run, REPLICAS, |used| !used.contains(&old))
}

/// Kills whoever leads and starts it again, or another node if that one is `spared`.
fn restart_leader(run: &mut Run, spared: Option<u64>) -> Result<(), Failure> {
    let victim = match run.leader()? {
        leader if Some(leader) == spared => run.other_than(leader)?,
        leader => leader,
    };
    run.kill(victim)?;
    run.start(victim)?;
    run.writes(10)
}

fn set_replicas(run: &mut Run, count: u8) -> Result<(), Failure> {
    for fsm in [FSM, BANK] {
        run.eventually("a number of replicas to be set", |run| {
            ask(run, &run.awake(), async |client| {
                client.set_replicas(fsm, count).await
            })
        })?;
    }
    Ok(())
}

/// Waits until both fsms have settled on the given number of nodes, and the set of all nodes used is as expected.
fn settled(
    run: &mut Run,
    count: u8,
    is_expected: impl Fn(&BTreeSet<u64>) -> bool,
) -> Result<(), Failure> {
    let used = run.eventually("the replicas to have moved", |run| {
        let mut used = BTreeSet::new();
        for fsm in [FSM, BANK] {
            let replicas = ask(run, &run.awake(), async |client| client.replicas(fsm).await)?;
            if replicas.moving.is_some() || replicas.nodes.len() != usize::from(count) {
                return Err(format!("{fsm} has {replicas:?}"));
            }
            used.extend(replicas.nodes);
        }
        match is_expected(&used) {
            true => Ok(used),
            false => Err(format!("they are on {used:?}")),
        }
    })?;
    run.timeline.note("replicas moved", &format!("{used:?}"));
    Ok(())
}

pub(super) fn ask<T>(
    run: &Run,
    nodes: &[u64],
    request: impl AsyncFnOnce(Client) -> Result<T, ClientError>,
) -> Result<T, String> {
    let client = client_of(nodes, REQUEST_TIMEOUT, true).map_err(|error| error.to_string())?;
    run.runtime
        .block_on(request(client))
        .map_err(|error| error.to_string())
}
