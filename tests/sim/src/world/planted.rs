//! Falsifies the output of nodes in tests, to show that the simulator calls each invariant wherever it applies.

use std::cell::Cell;

use coracle_contract::{Digest, Reply};
use coracle_driver::steward::{ReconcileAction, Stop, View};
use coracle_driver::task::{Answer, Outcome, Task, WaiterId};
use coracle_driver::{Event, Outbox, WriteKind};
use coracle_proto::{AppendOutcome, EntryKind, GroupId, Message, NodeId, ReplicaId};

use super::waiters::is_administrator;
use crate::client::Found;
use crate::{Plan, run};

/// The node whose output is falsified.
const LIAR: NodeId = NodeId(1);

/// The number of seeds within which a falsification must be detected.
const SEEDS: u64 = 60;

/// A way to falsify output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Falsification {
    Write,
    Leader,
    NoStepDown,
    Acknowledgement,
    Configuration,
    Commit,
    Snapshot,
    Chain,
    Stop,
    Result,
    ReadPoint,
    Changed,
    Query,
    Reply,
    Delete,
    Leave,
    NoWish,
}

/// Each falsification, with the invariant that it violates.
const LIES: [(Falsification, &str); 17] = [
    (Falsification::Write, "log matching"),
    (Falsification::Leader, "election safety"),
    (Falsification::NoStepDown, "check-quorum"),
    (Falsification::Acknowledgement, "persist before send"),
    (Falsification::Configuration, "membership"),
    (Falsification::Commit, "state machine safety"),
    (Falsification::Snapshot, "state machine safety"),
    (Falsification::Chain, "state machine safety"),
    (Falsification::Stop, "typed refusal"),
    (Falsification::Result, "exactly once"),
    (Falsification::ReadPoint, "linearizability"),
    (Falsification::Changed, "membership"),
    (Falsification::Query, "history"),
    (Falsification::Reply, "directory"),
    (Falsification::Delete, "removal"),
    (Falsification::Leave, "removal"),
    (Falsification::NoWish, "liveness"),
];

thread_local! {
    static LIE: Cell<Option<Falsification>> = const { Cell::new(None) };
}

fn is(lie: Falsification) -> bool {
    LIE.get() == Some(lie)
}

/// Applies the active falsification to the output of a node's turn.
pub(super) fn turned(node: NodeId, out: &mut Outbox) {
    let Some(lie) = LIE.get().filter(|_| node == LIAR) else {
        return;
    };
    for write in &mut out.writes {
        if let (Falsification::Write, WriteKind::Append { entries, .. }) = (lie, &mut write.kind) {
            let normal = entries
                .iter_mut()
                .filter(|entry| entry.kind == EntryKind::Normal);
            normal.for_each(|entry| entry.payload = b"another".as_slice().into());
        }
    }
    for envelope in &mut out.sends {
        let outcome = AppendOutcome::Matched { index: u64::MAX };
        if let (Falsification::Acknowledgement, Message::AppendReply(said)) =
            (lie, &mut envelope.message)
        {
            *said = outcome;
        }
    }
    for change in &mut out.leadership {
        if lie == Falsification::Leader && change.leader.is_some() {
            change.leader = Some(ReplicaId {
                node: LIAR,
                born: 0,
            });
        }
    }
    if lie == Falsification::NoStepDown {
        out.leadership.retain(|change| change.leads);
    }
    for (_, configuration) in &mut out.configurations {
        if lie == Falsification::Configuration {
            let born = 999;
            let stranger = ReplicaId { node: LIAR, born };
            configuration.learners.insert(stranger);
        }
    }
    for (_, task) in &mut out.tasks {
        match (lie, task) {
            (Falsification::Commit, Task::Apply { through }) => *through += 1,
            (Falsification::Snapshot, Task::Install { snapshot }) => snapshot.last.index += 1000,
            _ => {}
        }
    }
    if lie == Falsification::Stop
        && let Some(change) = out.leadership.first()
    {
        out.fatal.push((change.group, "no reason at all".into()));
    }
    let answers = out.answers.iter_mut();
    answers.for_each(|(waiter, answer)| answered(*waiter, answer));
}

/// Applies the active falsification to a reconciler's actions.
pub(super) fn wished(
    node: NodeId,
    view: &View,
    mut wishes: Vec<ReconcileAction>,
) -> Vec<ReconcileAction> {
    if is(Falsification::NoWish) {
        wishes.clear();
    }
    if node != LIAR {
        return wishes;
    }
    let mut fsms = view
        .groups
        .values()
        .filter(|status| status.group != GroupId::SYSTEM);
    if let (true, Some(status)) = (is(Falsification::Delete), fsms.next()) {
        wishes.push(ReconcileAction::Tell(Event::Remove {
            group: status.group,
            born: status.raft.id.born,
            configuration: status.raft.configuration.index,
        }));
    }
    if is(Falsification::Leave) {
        wishes.push(ReconcileAction::Stop(Stop::Removed));
    }
    wishes
}

/// Applies the active falsification to a response.
pub(super) fn answered(waiter: WaiterId, answer: &mut Answer) {
    let lie = match is_administrator(waiter) {
        true => Falsification::Reply,
        false => Falsification::Result,
    };
    match (LIE.get(), answer) {
        (Some(it), Answer::Applied { outcome, .. }) if it == lie => {
            *outcome = Outcome::Ok(b"a lie".to_vec());
        }
        (Some(Falsification::ReadPoint), Answer::ReadAt { index }) => *index = 0,
        (Some(Falsification::Changed), Answer::Changed { index }) => *index += 1,
        _ => {}
    }
}

/// Applies the active falsification to a query result.
pub(super) fn found(found: &mut Found) {
    if let (true, Found::Reply(_, reply)) = (is(Falsification::Query), found) {
        *reply = Reply::Ok(b"a lie"[..].to_vec().into());
    }
}

/// Applies the active falsification to a worker's outcome chain.
pub(super) fn chain(node: NodeId, chain: Digest) -> Digest {
    match is(Falsification::Chain) && node == LIAR {
        true => Digest([9; 32]),
        false => chain,
    }
}

#[test]
fn every_lie_that_the_world_is_told_breaks_its_invariant() {
    for (lie, invariant) in LIES {
        LIE.set(Some(lie));
        let broken = (0..SEEDS).find_map(|seed| run(Plan::of(seed), false).err());
        LIE.set(None);
        let broken = broken.unwrap_or_else(|| panic!("{lie:?} is not noticed"));
        assert_eq!(broken.invariant, invariant, "{lie:?}: {broken}");
    }
}
