//! What must hold in every state, at rest, and once all clients have their verdicts.

use coracle_driver::directory::DEFAULT_TENANT;
use coracle_driver::fsm::WorkerState;
use coracle_driver::operations::Mark;

use super::State;
use super::client::{Client, Verdict};
use super::cluster::{Cluster, Engine};
use super::logs::Values;
use super::model::Model;
use super::request::Request;
use super::setup::{EMPTY_TENANT, PAYEE, PAYER, PAYER_GROUP, PAYMENTS};
use crate::invariants::{Check, violated};

pub(super) fn check_always(engine: &Engine, state: &State) -> Check {
    for (group, prefix) in &state.cluster.logs {
        let log = engine.logs.get(*prefix);
        if !matches!(
            log.status.state,
            WorkerState::Starting | WorkerState::Running | WorkerState::Retired
        ) {
            return violated(
                "replicas keep running",
                format!("{group}: {:?}", log.status.state),
            );
        }
        let is_restoring =
            log.status.is_frozen() && log.observation.mark.as_ref().is_some_and(Mark::is_prepared);
        if is_restoring && log.observation.schema_change().is_some() {
            return violated(
                "restores and schema changes exclude each other",
                group.to_string(),
            );
        }
    }
    let payer = served(engine, &state.cluster, PAYER);
    if payer.is_some_and(|payer| payer.unknown > 0)
        && !has_asked(
            state,
            &[Request::GiveUp, Request::DropRoute, Request::Retire],
        )
    {
        return violated("no message is given up unasked", format!("{payer:?}"));
    }
    check_cut(engine, state)
}

fn check_cut(engine: &Engine, state: &State) -> Check {
    let [Some(payer), Some(payee)] =
        [PAYER, PAYEE].map(|name| served(engine, &state.cluster, name))
    else {
        return Ok(());
    };
    if payee.version == 0 && has_asked(state, &[Request::Recreate]) {
        return Ok(());
    }
    let sender = engine.observe(&state.cluster, PAYER_GROUP);
    let queue = sender.and_then(|sender| sender.links.links.outgoing(PAYMENTS));
    if payer.version != payee.version {
        return violated(
            "no client sees half a cut",
            format!("{payer:?} and {payee:?}"),
        );
    }
    // A payment may or may not have arrived while it is queued, or after it was given up.
    let answers = sender.map_or(0, |sender| sender.links.answers.len());
    let unsettled = (queue.map_or(0, |queue| queue.backlog()) + answers) as i64 + payer.unknown;
    match (0..=unsettled).contains(&-(payer.money + payee.money)) {
        true => Ok(()),
        false => violated("money keeps its sum", format!("{payer:?} and {payee:?}")),
    }
}

/// Checks a cluster in which reconcilers, relays and timers can change nothing more.
pub(super) fn check_rest(engine: &Engine, cluster: &Cluster) -> Check {
    const INVARIANT: &str = "nothing stays stuck";
    let directory = engine.directory(cluster);
    if let Some(operation) = directory.active_operations().next() {
        return violated(INVARIANT, format!("{operation:?}"));
    }
    for (name, fsm) in directory.fsms.iter() {
        let seen = engine
            .observe(cluster, fsm.group)
            .expect("invariant: each fsm has a log");
        let is_stuck = fsm.retiring
            || directory.lock_of(fsm.group).is_some()
            || seen.mark.as_ref().is_some_and(Mark::needs_decision)
            || !seen.links.answers.is_empty();
        if is_stuck {
            return violated(INVARIANT, format!("{name}: {seen:?}"));
        }
    }
    Ok(())
}

/// Checks that the requests which were applied explain the cluster, in one order or the other.
pub(super) fn check_result(engine: &Engine, initial: &Cluster, state: &State) -> Check {
    if state
        .clients
        .iter()
        .any(|client| client.verdict == Some(Verdict::Partial))
    {
        return match has_asked(
            state,
            &[
                Request::Recover,
                Request::RemoveLost,
                Request::RestoreHalted,
                Request::Retire,
            ],
        ) {
            true => Ok(()),
            false => violated(
                "only a lost member is abandoned",
                format!("{:?}", state.clients),
            ),
        };
    }
    if let Some(position) = state
        .clients
        .iter()
        .position(|client| client.verdict == Some(Verdict::Unknown))
    {
        let assuming = |verdict| {
            let mut state = state.clone();
            state.clients[position].verdict = Some(verdict);
            check_result(engine, initial, &state)
        };
        return assuming(Verdict::Applied).or_else(|_| assuming(Verdict::NotApplied));
    }
    let is_applied = |client: &&Client| client.verdict == Some(Verdict::Applied);
    let applied = Vec::from_iter(state.clients.iter().filter(is_applied));
    let (before, actual) = (
        Model::of(engine, initial),
        Model::of(engine, &state.cluster),
    );
    // These requests do not ask the sender, so a queue that a restore has just held stays held without its route.
    let asks_nobody = has_asked(state, &[Request::DropRoute, Request::Retire]);
    let forward = applied
        .iter()
        .copied()
        .try_fold(before.clone(), Model::after);
    let backward = applied.iter().copied().try_rfold(before, Model::after);
    if ![forward, backward].iter().flatten().any(|expected| {
        *expected == actual
            || (asks_nobody && expected.without_held_links() == actual.without_held_links())
    }) {
        return violated(
            "the result is that of a serial order",
            format!("{actual:?} after {applied:?}"),
        );
    }
    let reservations = |cluster| {
        let directory = engine.directory(cluster);
        (
            directory.routes(PAYER_GROUP).outgoing,
            [DEFAULT_TENANT, EMPTY_TENANT].map(|tenant| directory.usage(tenant)),
        )
    };
    if applied.is_empty() && reservations(initial) != reservations(&state.cluster) {
        return violated(
            "not applied means unchanged",
            format!("{:?}", reservations(&state.cluster)),
        );
    }
    Ok(())
}

/// What a linearizable query returns from the fsm with this name.
pub(super) fn served(engine: &Engine, cluster: &Cluster, name: &str) -> Option<Values> {
    let fsm = engine
        .directory(cluster)
        .fsm(name)
        .filter(|fsm| !fsm.retiring)?;
    engine.observe(cluster, fsm.group)?.values
}

fn has_asked(state: &State, requests: &[Request]) -> bool {
    state
        .clients
        .iter()
        .any(|client| requests.contains(&client.request))
}
