//! Tests that clients, timers and incoming messages share a queue that stays full.

use super::super::methods::LATER;
use super::super::reruns::rerun;
use super::rollbacks::replay;
use super::*;
use crate::events::Start;
use crate::links::{PolicyChange, Turns};

const SEND: &str = "send out (a);add commands 1";

/// A sender with a full queue that drains one message at a time.
fn congested(queue_bytes: u64, has_safeguards: bool) -> Pair {
    let mut pair = Pair::of(Receiver::Hook { is_ordered: true }, queue_bytes);
    pair.routes.has_safeguards = has_safeguards;
    refill(&mut pair);
    pair
}

fn refill(pair: &mut Pair) {
    while pair.from.call(&[SEND]) != [FULL] {}
}

/// Delivers `count` messages. Clients take all freed space before the next timer entry.
fn deliver_under_load(pair: &mut Pair, count: u64) {
    let target = pair.from.queue().settled() + count;
    for _ in 0..10 * count {
        refill(pair);
        pair.from.fire(LATER);
        if pair.from.queue().settled() >= target {
            return;
        }
        for action in pair.step() {
            if let Action::Request { ticket, .. } = action {
                pair.relay.tried(pair.now, &ticket, hooks::status(200));
            }
        }
    }
    panic!("the queue does not drain");
}

#[test]
fn clients_starve_a_timer_only_without_the_feature() {
    for queue_bytes in [MIN_QUEUE_BYTES, 4 * MIN_QUEUE_BYTES] {
        for has_safeguards in [false, true] {
            let mut pair = congested(queue_bytes, has_safeguards);
            pair.from
                .call(&["at 1 add timers 1,send out (a),send out (b),send out (c)"]);
            deliver_under_load(&mut pair, 6);
            assert_eq!(pair.from.counts(["timers"]), [u64::from(has_safeguards)]);

            pair.from.assert_repeatable();
            assert_eq!(rerun(&pair.from, "sound").0.sends.count, 0);
            replay(&mut pair.from);
            assert_eq!(pair.from.counts(["timers"]), [u64::from(has_safeguards)]);
        }
    }
}

#[test]
fn a_backlog_of_timers_takes_turns_with_clients() {
    let mut pair = congested(4 * MIN_QUEUE_BYTES, true);
    for number in 1..=12 {
        pair.from.call(&[&format!(
            "at {number} add timers 1,put last {number},send out (a)"
        )]);
    }
    let [before] = pair.from.counts(["commands"]);
    deliver_under_load(&mut pair, 10);
    assert_eq!(
        pair.from.counts(["commands", "timers", "last"]),
        [before + 5, 5, 5]
    );
}

#[test]
fn overtaken_commands_are_woken_at_a_limited_rate() {
    let mut pair = congested(4 * MIN_QUEUE_BYTES, true);
    for _ in 0..2 {
        let start = Start::Index(pair.from.view().index);
        deliver_under_load(&mut pair, 6);
        assert_eq!(pair.from.heard(start).unwrap(), ["coracle/links/out null"]);
        pair.wait(1);
    }
}

#[test]
fn commands_that_only_retry_when_woken_take_turns_with_a_backlog_of_timers() {
    for may_wake_commands in [false, true] {
        let mut pair = congested(4 * MIN_QUEUE_BYTES, true);
        pair.routes.may_wake_commands = may_wake_commands;
        for number in 1..=30 {
            pair.from.call(&[&format!(
                "at {number} add timers 1,put last {number},send out (a)"
            )]);
        }
        let [before] = pair.from.counts(["commands"]);
        for _ in 0..40 {
            let start = Start::Index(pair.from.view().index);
            pair.wait(1);
            for action in pair.step() {
                if let Action::Request { ticket, .. } = action {
                    pair.relay.tried(pair.now, &ticket, hooks::status(200));
                }
            }
            pair.from.fire(LATER);
            if !pair.from.heard(start).unwrap().is_empty() {
                refill(&mut pair);
            }
        }
        let [commands, timers] = pair.from.counts(["commands", "timers"]);
        assert_eq!(
            commands > before + 4,
            may_wake_commands,
            "{before} {commands} {timers}"
        );
        assert!(timers > 4, "{timers}");
        pair.from.assert_repeatable();
        replay(&mut pair.from);
        assert_eq!(pair.from.counts(["commands", "timers"]), [commands, timers]);
    }
}

/// A receiver whose full queue is wanted by a backlog of incoming messages and by a command.
fn contended() -> (Pair, Turns) {
    let mut pair = Pair::new();
    pair.to.open(first_route(HOOK, 16 * MIN_QUEUE_BYTES));
    pair.to.change(LinkEntry::SetPolicy {
        link: LINK.into(),
        generation: 1,
        change: PolicyChange::DeferIncoming(true),
    });
    while pair.to.call(&[SEND]) != [FULL] {}
    pair.from.call(&["send out (add got 1;send out (a))"; 100]);
    (pair, Turns::default())
}

/// Offers the incoming messages as a node does, until the relay backs off.
fn offer(pair: &mut Pair, turns: &mut Turns) {
    while let actions = pair.poll()
        && !actions.is_empty()
    {
        for action in actions {
            match action {
                Action::Propose { ticket, entry } => {
                    pair.from.change(entry);
                    pair.relay.proposed(pair.now, &ticket, Ok(()));
                }
                Action::Deliver { ticket, parcel, .. } => {
                    let response = deliver_in_turn(pair, turns, parcel);
                    pair.relay.delivered(pair.now, &ticket, Ok(response));
                }
                Action::Request { .. } => unreachable!(),
            }
        }
    }
}

fn deliver_in_turn(pair: &mut Pair, turns: &mut Turns, parcel: LinkRequest) -> LinkResponse {
    if turns.must_wait(pair.now, &pair.to.view(), &sender()) {
        return LinkResponse::Answers(Vec::new());
    }
    let body = parcel.into_body().unwrap().with_priority();
    let Body::Commands(batch) = &body else {
        panic!("{body:?}");
    };
    let count = batch.len();
    let response = LinkResponse::of(&pair.to.host(body)).unwrap();
    match &response {
        LinkResponse::Answers(answers) if answers.len() == count => {
            turns.record_complete(&sender())
        }
        _ => turns.record_deferred(pair.now, &pair.to.view(), sender()),
    }
    response
}

fn settle_oldest(rig: &mut Rig) {
    rig.settle(&[rig.queue().settled()], MessageOutcome::Ok);
}

#[test]
fn a_backlog_of_incoming_messages_takes_turns_with_commands() {
    let (mut pair, mut turns) = contended();
    let [before] = pair.to.counts(["commands"]);
    for _ in 0..20 {
        offer(&mut pair, &mut turns);
        pair.to.call(&[SEND; 2]);
        settle_oldest(&mut pair.to);
        pair.wait(2);
    }
    let [commands, got] = pair.to.counts(["commands", "got"]);
    assert!(
        commands >= before + 5 && got >= 5,
        "{before} {commands} {got}"
    );
}

#[test]
fn commands_lose_a_turn_that_they_do_not_use() {
    let (mut pair, mut turns) = contended();
    offer(&mut pair, &mut turns);
    settle_oldest(&mut pair.to);
    let other = Sender {
        fsm: "other".into(),
        ..sender()
    };
    assert!(!turns.must_wait(pair.now, &pair.to.view(), &other));
    for (seconds, got) in [(59, 1), (2, 2)] {
        pair.wait(seconds);
        offer(&mut pair, &mut turns);
        assert_eq!(pair.to.counts(["got"]), [got]);
    }
}
