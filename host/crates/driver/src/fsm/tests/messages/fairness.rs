//! Tests that clients and timers share a queue that stays full.

use super::super::methods::LATER;
use super::super::reruns::rerun;
use super::rollbacks::replay;
use super::*;
use crate::events::Start;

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
