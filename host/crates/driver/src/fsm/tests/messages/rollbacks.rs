//! Tests that both rollback options preserve links, and that a replay detects changes that other fsms have acted on.

use coracle_doubles::kv::DEAF_PLUGIN;

use super::super::methods::LATER;
use super::super::reruns::{OTHER, rerun, rerun_in};
use super::*;
use crate::links::PolicyChange;
use crate::rollback::{Rollback, StateAfter};

pub(super) fn replay(rig: &mut Rig) {
    let store = Arc::default();
    let saved = rerun_in(rig, "sound", &store).save().unwrap();
    store.copy_to(&rig.snapshots);
    rig.snapshots.add_image(&saved);
    let state = StateAfter::Replayed {
        image: saved.digest,
        after: rig.log.last(),
    };
    rig.done(Body::Rollback(Rollback {
        plugin: OTHER,
        state,
    }));
}

fn code(plugin: coracle_contract::Digest) -> Body {
    let state = StateAfter::Present {
        dropped: Vec::new(),
        drops_timers: true,
    };
    Body::Rollback(Rollback { plugin, state })
}

#[test]
fn a_rollback_in_mid_flight_loses_and_doubles_nothing() {
    let ways: [fn(&mut Rig); 2] = [replay, |rig| rig.done(code(OTHER))];
    for roll_back in ways {
        let mut pair = Pair::new();
        pair.pay(&[PAY, "ask out (add got 1)(get key;add $ 1)"]);
        pair.from.call(&[PAY]);
        pair.lose_reply();
        pair.from.call(&[PAY, "put key 1"]);
        pair.lose_reply();
        for rig in [&mut pair.from, &mut pair.to] {
            let links = rig.view().links.clone();
            roll_back(rig);
            assert_eq!(rig.view().links, links);
        }
        pair.carry();
        assert_eq!(pair.paid(), (4, 4));
    }
}

#[test]
fn a_rollback_drops_no_answer_even_if_it_may_drop_timers() {
    with_link(|rig| {
        rig.call(&["ask out (a)(refuse)"]);
        assert!(
            rig.refusal_of(code(DEAF_PLUGIN))
                .contains("no timer method `answer`")
        );
        rig.settle(&[0], MessageOutcome::Refused);
        assert!(
            rig.refusal_of(code(DEAF_PLUGIN))
                .contains("no timer method `answer`")
        );
        assert_eq!(rig.pending(), (1, 1));
    });
}

#[test]
fn a_rerun_finds_sends_and_deliveries_that_would_differ() {
    let mut pair = Pair::new();
    pair.pay(&[
        "ask out (draw a)(draw b;frail;send out (frail))",
        "frail;send out (note)",
    ]);
    for (frail, sends, deliveries) in [("sound", 0, 0), ("refuse", 2, 1)] {
        assert_eq!(rerun(&pair.from, frail).0.sends.count, sends);
        assert_eq!(rerun(&pair.to, frail).0.deliveries, deliveries);
    }
    assert_eq!(rerun(&pair.from, "sound").1.state.unwrap().count, 0);
}

#[test]
fn a_refused_delivery_stays_without_effect_in_a_rerun() {
    let mut pair = Pair::new();
    pair.to.done(Body::Activate(with_methods(&[
        ("messages", ""),
        ("frail", "refuse"),
    ])));
    pair.pay(&[
        "send out (draw a)",
        "send out (frail;add got 1)",
        "send out (draw b)",
    ]);
    let (found, ends) = rerun(&pair.to, "sound");
    assert_eq!(
        (found.differences, found.left_out, ends.state.unwrap().count),
        (0, 1, 0)
    );
}

#[test]
fn the_same_code_wakes_the_same_timers_behind_a_full_queue() {
    with_link(|rig| {
        assert_eq!(
            rig.call(&[PAY, PAY, PAY, PAY, "at 1 send out (b)"])[3],
            FULL
        );
        rig.fire(LATER);
        rig.settle(&[1], MessageOutcome::Ok);
        rig.fire(LATER);
        assert_eq!(rig.queue().sent, 4);
        let found = rerun(rig, "sound").0;
        assert_eq!((found.sends.count, found.timers.count), (0, 0));
    });
}

#[test]
fn a_message_waits_for_the_full_queue_of_its_receiver_and_a_replay_applies_it_once() {
    let mut pair = Pair::new();
    pair.to.open(first_route(HOOK, MIN_QUEUE_BYTES));
    pair.to.change(LinkEntry::SetPolicy {
        link: LINK.into(),
        generation: 1,
        change: PolicyChange::DeferIncoming(true),
    });
    let relay = "ask out (add got 1;send out (note))(add $ 1)";
    pair.pay(&[relay, relay, relay, relay, relay, PAY]);
    assert_eq!((pair.paid(), pair.from.queue().backlog()), ((3, 3), 3));
    assert!(pair.relay.last_error(LINK).unwrap().contains("full queue"));

    pair.to.settle(&[0, 1, 2], MessageOutcome::Ok);
    pair.wait(2);
    pair.carry();
    assert_eq!(pair.paid(), (6, 6));
    pair.to.assert_repeatable();
    replay(&mut pair.to);
    assert_eq!(pair.paid(), (6, 6));
}

#[test]
fn incoming_messages_keep_waiting_for_a_queue_that_a_restore_holds() {
    with_link(|rig| {
        rig.change(LinkEntry::SetPolicy {
            link: LINK.into(),
            generation: 1,
            change: PolicyChange::DeferIncoming(true),
        });
        let saved = rig.export();
        rig.restore(&saved);
        assert!(rig.queue().policy.defers_incoming);
    });
}

#[test]
fn one_message_with_priority_passes_a_queue_that_clients_have_filled_also_in_a_replay() {
    let mut pair = Pair::new();
    pair.to.open(first_route(HOOK, MIN_QUEUE_BYTES));
    pair.to.change(LinkEntry::SetPolicy {
        link: LINK.into(),
        generation: 1,
        change: PolicyChange::DeferIncoming(true),
    });
    pair.to.call(&["send out (note)"; 4]);
    pair.from
        .call(&["ask out (add got 1;send out (note))(add $ 1)"; 2]);
    let delivery = pair.intercept().into_body().unwrap();
    pair.to.host(delivery.clone());
    assert_eq!((pair.paid().0, pair.to.queue().backlog()), (0, 3));
    pair.to.host(delivery.with_priority());
    assert_eq!((pair.paid().0, pair.to.queue().backlog()), (1, 4));

    pair.to.assert_repeatable();
    assert_eq!(rerun(&pair.to, "sound").0.sends.count, 0);
    replay(&mut pair.to);
    assert_eq!(pair.paid().0, 1);
}
