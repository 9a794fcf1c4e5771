//! Tests that an answer is delivered once, and is retained until its callback succeeds.

use coracle_contract::Digest;
use coracle_contract::MessageOutcome::{Failed, Ok, Refused};
use coracle_doubles::kv::DEAF_PLUGIN;

use super::super::methods::LATER;
use super::super::rig::spec;
use super::*;
use crate::payload::encode_host;

#[test]
fn equal_answers_each_fire_in_the_entry_of_their_receipts_and_no_other_timer_does() {
    with_link(|rig| {
        rig.call(&[PAY, PAY, "at 1 add timer 1"]);
        rig.settle(&[0, 1], Refused);
        assert_eq!(rig.counts(["refused", "timer"]), [2, 0]);
        rig.assert_repeatable();
    });
}

#[test]
fn a_callback_for_bounces_hears_of_no_success() {
    with_link(|rig| {
        rig.call(&[
            "try out (a)(add $ 1)",
            "try out (a)(add $ 1)",
            "send out (a)",
        ]);
        rig.settle(&[0], Ok);
        rig.settle(&[1, 2], Failed);
        assert_eq!(
            (rig.counts(["ok", "failed"]), rig.queue().outcomes),
            ([0, 1], [1, 0, 2, 0])
        );
    });
}

#[test]
fn the_first_receipt_wins_and_none_counts_in_another_term_or_generation() {
    with_link(|rig| {
        rig.call(&[PAY, PAY]);
        rig.settle(&[1, 1, 7], Refused);
        rig.settle(&[1], Ok);
        let of_old_term = rig.receipts(&[0], Ok);
        rig.next_term();
        rig.change(of_old_term);
        let of_old_generation = rig.receipts(&[0], Ok);
        rig.open(Route {
            generation: 2,
            ..first_route(HOOK, MIN_QUEUE_BYTES)
        });
        rig.change(of_old_generation);
        assert_eq!(
            (rig.counts(["refused", "ok"]), rig.queue().backlog()),
            ([1, 0], 1)
        );
    });
}

#[test]
fn an_answer_whose_method_refuses_or_waits_stays_and_counts_against_its_link() {
    for step in ["get key", "take key", "note;add n 1;get key"] {
        with_link(|rig| {
            rig.call(&[&*format!("ask out (a)({step};add $ 1)"); 3]);
            rig.settle(&[0, 1, 2], Refused);
            rig.checkpoint();
            rig.restart();
            assert_eq!(rig.pending(), (3, 3));
            assert_eq!(rig.call(&[PAY, "put key 3"]), [FULL, ""]);

            rig.change(LinkEntry::Retry { link: LINK.into() });
            assert_eq!(rig.fire(LATER), ["coracle/links/out null"]);
            assert_eq!((rig.pending(), rig.counts(["refused"])), ((0, 0), [3]));
        });
    }
}

#[test]
fn a_dormant_answer_counts_against_a_plugin_and_a_full_queue_does_not_also_after_a_restart() {
    for (commands, is_broken) in [
        (&["ask out (a)(get key;add $ 1)"][..], true),
        (&["ask out (a)(take key;add $ 1)"][..], true),
        (&[PAY, PAY, PAY, "at 1 add n 1,send out (a)"][..], false),
    ] {
        with_link(|rig| {
            let counts = |rig: &Rig| {
                let totals = rig.worker.status().totals;
                (totals.made_dormant, totals.dormant_due > 0)
            };
            rig.done(Body::Activate(MachineSpec {
                plugin: Digest([2; 32]),
                ..sending()
            }));
            rig.call(commands);
            if is_broken {
                rig.settle(&[0], Refused);
            }
            rig.fire(LATER);
            assert_eq!(rig.timers().dormant, 1);
            assert_eq!(counts(rig), (u64::from(is_broken), false));
            rig.checkpoint();
            rig.restart();
            assert_eq!(counts(rig), (u64::from(is_broken), false));
        });
    }
}

#[test]
fn an_answer_that_traps_waits_for_the_upgrade_that_mends_it() {
    with_link(|rig| {
        rig.done(Body::Activate(with_methods(&[
            ("messages", ""),
            ("frail", "trap"),
        ])));
        rig.call(&["ask out (a)(frail;add $ 1)", PAY]);
        rig.settle(&[0, 1], Refused);
        rig.fire(LATER);
        assert_eq!((rig.pending(), rig.counts(["refused"])), ((1, 1), [1]));
        rig.done(Body::Activate(sending()));
        rig.fire(LATER);
        assert_eq!(rig.counts(["refused"]), [2]);
    });
}

#[test]
fn only_the_dormant_answers_of_the_named_link_are_dropped() {
    with_link(|rig| {
        rig.call(&["ask out (a)(trap)", PAY]);
        rig.settle(&[0, 1], Ok);
        rig.change(LinkEntry::DropAnswers {
            link: "other".into(),
        });
        assert_eq!(rig.pending(), (2, 1));
        rig.change(LinkEntry::DropAnswers { link: LINK.into() });
        assert_eq!(rig.pending(), (1, 0));
    });
}

#[test]
fn answers_fill_a_queue_to_twice_its_size_and_then_wait() {
    with_link(|rig| {
        rig.call(&["ask out (a)(send out (b);send out (b);send out (b))"; 3]);
        rig.settle(&[0, 1, 2], Ok);
        assert_eq!((rig.queue().backlog(), rig.pending()), (6, (1, 1)));
        rig.settle(&[3, 4, 5, 6], Ok);
        rig.fire(LATER);
        assert_eq!((rig.queue().sent, rig.pending()), (12, (0, 0)));
        rig.assert_repeatable();
    });
}

#[test]
fn an_answer_that_waits_for_room_across_a_rewind_is_woken_by_the_entry_that_follows() {
    with_link(|rig| {
        rig.call(&["ask out (a)(send out (b);send out (b);send out (b))"; 3]);
        assert_eq!(rig.view().entry_after_rewind(), None);
        rig.settle(&[0, 1, 2], Ok);
        let retry = rig.view().entry_after_rewind().expect("an answer waits");
        let rewind = encode_host(1, [0; 32], &Body::RewindWithHooks);
        let position = rig.append(EntryKind::Normal, rewind);
        rig.apply(position, 0);
        rig.settle(&[3, 4, 5, 6], Ok);
        rig.fire(LATER);
        assert_eq!(rig.pending(), (1, 1), "as on replicas of other releases");

        rig.change(retry);
        rig.fire(LATER);

        assert_eq!((rig.queue().sent, rig.pending()), (12, (0, 0)));
        rig.assert_repeatable();
    });
}

#[test]
fn answers_take_no_room_from_timers_also_in_a_restore() {
    with_link(|rig| {
        let mut tight = sending();
        tight.limits.timer_bytes = 200;
        rig.done(Body::Activate(tight));
        rig.call(&["ask out (a)(refuse)"; 2]);
        rig.settle(&[0, 1], Ok);
        assert_eq!(rig.call(&["at 1 note a", "at 1 note b"]), ["", "Memory"]);
        let saved = rig.export();
        assert_eq!(
            (rig.restore(&saved), rig.pending()),
            (Outcome::Done, (2, 0))
        );
    });
}

#[test]
fn an_upgrade_is_refused_that_would_lose_an_answer_or_a_link() {
    let deaf = || {
        Body::Activate(MachineSpec {
            plugin: DEAF_PLUGIN,
            ..sending()
        })
    };
    with_link(|rig| {
        rig.call(&["ask out (a)(refuse)", PAY]);
        assert!(rig.refusal_of(deaf()).contains("still due (2)"));
        rig.settle(&[0, 1], Ok);
        assert!(rig.refusal_of(deaf()).contains("still due (1)"));
        rig.change(LinkEntry::DropAnswers { link: LINK.into() });
        rig.done(deaf());
        assert!(
            rig.refusal_of(Body::Activate(spec(&[])))
                .contains("has links")
        );
        rig.change(LinkEntry::Close {
            link: LINK.into(),
            generation: 1,
        });
        rig.done(Body::Activate(spec(&[])));
    });
}

#[test]
fn skipped_receipts_settle_their_messages_and_keep_the_answers_on_every_replica() {
    with_link(|rig| {
        rig.call(&["ask out (a)(host-fault)", PAY]);
        let position = rig.append_host(&Body::Link(rig.receipts(&[0, 1], Refused)));
        rig.apply(position, 0);
        assert_eq!(rig.status().stuck, Some(position.index));
        assert_eq!(rig.worker.published().links(), None, "it must not send");
        let skip = rig.append_host(&Body::Skip {
            index: position.index,
        });
        rig.apply(skip, 0);
        assert_eq!((rig.queue().backlog(), rig.pending()), (0, (2, 2)));
        let view = rig.view();
        rig.assert_repeatable();
        assert_eq!(rig.view(), view);
    });
}

#[test]
fn an_answer_does_not_give_its_room_to_the_timers_that_it_sets() {
    with_link(|rig| {
        let mut tight = sending();
        tight.limits.timer_bytes = 200;
        rig.done(Body::Activate(tight));
        rig.call(&["ask out (a)(after 9 note a)", "ask out (a)(after 9 note b)"]);
        rig.settle(&[0, 1], Ok);
        assert_eq!((rig.timers().pending, rig.pending()), (1, (1, 1)));
    });
}

#[test]
fn an_answer_keeps_waiting_for_room_across_a_prepared_rewind() {
    with_link(|rig| {
        rig.call(&["ask out (a)(send out (b);send out (b);send out (b))"; 3]);
        rig.settle(&[0, 1, 2], Ok);
        rig.change(LinkEntry::PrepareRewind);
        rig.checkpoint();
        rig.restart();
        let rewind = encode_host(1, [0; 32], &Body::RewindWithHooks);
        let position = rig.append(EntryKind::Normal, rewind);
        rig.apply(position, 0);
        rig.settle(&[3, 4, 5, 6], Ok);
        rig.fire(LATER);
        assert_eq!((rig.queue().sent, rig.pending()), (12, (0, 0)));
        rig.assert_repeatable();
    });
}
