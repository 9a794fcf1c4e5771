//! Tests that a planned leader change leaves only the messages that may have arrived in doubt.

use super::hooks::{new_hook, status};
use super::*;
use crate::links::Drain;

/// Elects another leader, whose requests are all declined. Returns the counts of `unknown` and `refused`.
fn decline_after_election(pair: &mut Pair) -> [u64; 2] {
    pair.from.checkpoint();
    pair.from.restart();
    pair.elect();
    pair.elect();
    pair.respond_to_all(402);
    pair.from.counts(["unknown", "refused"])
}

#[test]
fn a_drain_waits_for_responses_and_doubts_no_unsent_message() {
    let mut pair = new_hook(100);
    let running = pair.requests();
    pair.relay.drain(Some(Drain::Graceful));
    for ((ticket, _), code) in running.iter().zip([401, 500, 402, 402].into_iter().cycle()) {
        assert!(pair.requests().is_empty() && !pair.relay.is_drained());
        pair.relay.tried(pair.now, ticket, status(code));
    }
    assert!(pair.requests().is_empty() && pair.relay.is_drained());
    pair.from.call(&[PAY]);
    assert_eq!(decline_after_election(&mut pair), [4, 97]);
}

#[test]
fn a_drain_that_cannot_wait_doubts_the_requests_in_flight() {
    let mut pair = new_hook(100);
    assert_eq!(pair.requests().len(), 16);
    pair.relay.drain(Some(Drain::Immediate));
    assert!(pair.requests().is_empty() && pair.relay.is_drained());
    assert_eq!(decline_after_election(&mut pair), [16, 84]);
}

#[test]
fn a_drain_doubts_more_messages_than_its_entry_can_list() {
    let mut pair = new_hook(600);
    assert_eq!(pair.respond_to_all(500), 512);
    pair.relay.drain(Some(Drain::Graceful));
    pair.carry();
    assert_eq!(decline_after_election(&mut pair), [512, 88]);
}

#[test]
fn the_late_entry_of_a_cancelled_drain_hides_no_request() {
    let mut pair = new_hook(3);
    pair.relay.drain(Some(Drain::Graceful));
    let Some(Action::Propose { ticket, entry }) = pair.poll().pop() else {
        panic!("the window is not closed");
    };
    pair.relay
        .proposed(pair.now, &ticket, Err("timed out".into()));
    pair.relay.drain(None);
    assert!(pair.poll().is_empty(), "the entry may still be applied");
    pair.wait(1);
    assert_eq!(pair.requests().len(), 3);
    pair.from.change(entry);
    assert_eq!(decline_after_election(&mut pair), [3, 0]);
}

#[test]
fn without_the_feature_a_drain_logs_only_receipts() {
    let mut pair = Pair::of(HOOK, DEFAULT_QUEUE_BYTES);
    pair.from.call(&[PAY; 20]);
    pair.respond(&status(402));
    pair.relay.drain(Some(Drain::Graceful));
    assert!(pair.carry().len() == 1 && pair.relay.is_drained());
    assert!(!pair.from.view().links.needs_progress());
    assert_eq!(decline_after_election(&mut pair), [4, 16]);
}
