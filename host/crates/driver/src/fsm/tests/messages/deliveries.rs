//! Tests how a receiver handles link requests: in order, duplicated, late, from another history, and when full.

use coracle_contract::MAX_ANSWER_BYTES;
use coracle_contract::MessageOutcome::{Failed, Ok, Refused};

use super::super::methods::LATER;
use super::*;
use crate::links::DELIVERY_WINDOW;

fn answers(reply: LinkResponse) -> Vec<MessageAnswer> {
    match reply {
        LinkResponse::Answers(answers) => answers,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_transfer_takes_three_entries_and_its_caller_is_the_sender() {
    let mut pair = Pair::new();
    let entries = |pair: &Pair| pair.from.log.last() + pair.to.log.last();
    let before = entries(&pair);
    pair.pay(&[PAY; 5]);
    assert_eq!((entries(&pair) - before, pair.paid()), (3, (5, 5)));

    pair.from.call(&["send out (who)"]);
    let body = pair.intercept().into_body().unwrap();
    assert_eq!(
        super::super::methods::shown(&pair.to.host(body)),
        "fsm:bank"
    );
}

#[test]
fn each_outcome_has_its_answer_and_a_repeated_parcel_gets_the_same_behind_a_snapshot() {
    let (mut pair, mut spec) = (Pair::new(), sending());
    spec.limits.command_bytes = 30;
    pair.to.done(Body::Activate(spec));
    let (too_long, too_large) = (
        format!("pad {MAX_ANSWER_BYTES}"),
        format!("note {}", "x".repeat(30)),
    );
    for command in [
        "add got 1",
        "add got 9;refuse",
        "take none",
        "on_start",
        "trap",
        &too_large,
        &too_long,
        "add got 1",
    ] {
        pair.from.call(&[&format!("send out ({command})")]);
    }
    let parcel = pair.intercept();
    let first = answers(pair.to.deliver(&parcel));
    let outcomes = Vec::from_iter(first.iter().map(|answer| answer.outcome));
    assert_eq!(
        outcomes,
        [Ok, Refused, Refused, Refused, Failed, Refused, Ok, Ok]
    );
    assert_eq!((first[6].truncated, first[7].result()), (true, Some("2")));

    pair.to.assert_repeatable();
    pair.to.checkpoint();
    pair.to.restart();
    assert_eq!(answers(pair.to.deliver(&parcel)), first);
    assert_eq!(pair.to.counts(["got"]), [2]);
}

#[test]
fn both_ends_go_on_from_snapshots_in_mid_flight() {
    let mut pair = Pair::new();
    pair.pay(&[PAY]);
    pair.from.call(&[PAY, PAY]);
    pair.lose_reply();
    pair.from.call(&[PAY]);
    for rig in [&mut pair.from, &mut pair.to] {
        let links = rig.view().links.clone();
        rig.checkpoint();
        rig.restart();
        assert_eq!(rig.view().links, links);
    }
    pair.elect();
    pair.carry();
    assert_eq!(pair.paid(), (4, 4));
    pair.to.assert_repeatable();
}

#[test]
fn a_parcel_of_a_link_that_was_never_accepted_is_rejected() {
    let mut pair = Pair::new();
    pair.from.call(&[PAY]);
    let mut parcel = pair.intercept();
    assert_eq!(
        Rig::running(&sending(), None).deliver(&parcel),
        LinkResponse::Rejected
    );
    assert_eq!(Rig::created(&[]).deliver(&parcel), LinkResponse::Rejected);
    if let LinkRequest::Delivery { header, .. } = &mut parcel {
        header.sender.fsm = "stranger".into();
    }
    assert_eq!(
        (pair.to.deliver(&parcel), pair.paid()),
        (LinkResponse::Rejected, (0, 0))
    );
}

#[test]
fn all_parcels_may_come_again_whatever_has_become_of_the_link() {
    let fates: [fn(&mut Pair); 5] = [
        |_| {},
        |pair| pair.relink(Resumption::GiveUp),
        |pair| pair.to.change(LinkEntry::HoldAll),
        |pair| {
            pair.to.change(LinkEntry::End {
                sender: sender(),
                generation: 1,
            })
        },
        |pair| {
            let saved = pair.to.export();
            pair.to.change(LinkEntry::End {
                sender: sender(),
                generation: 1,
            });
            pair.to.restore(&saved);
        },
    ];
    for (number, fate) in fates.into_iter().enumerate() {
        let mut pair = Pair::new();
        pair.pay(&[PAY]);
        pair.pay(&[PAY]);
        fate(&mut pair);
        pair.to.checkpoint();
        pair.to.restart();
        let links = pair.to.view().links.clone();
        pair.parcels
            .iter()
            .for_each(|request| drop(pair.to.deliver(request)));
        assert_eq!(
            (pair.paid(), &pair.to.view().links),
            ((2, 2), &links),
            "fate {number}"
        );
    }
}

#[test]
fn stale_entries_change_nothing_at_either_end() {
    let (mut pair, link) = (Pair::new(), || LINK.to_owned());
    let old = pair.routes.outgoing[LINK];
    pair.relink(Resumption::Exact);
    pair.pay(&[PAY]);
    pair.from.call(&[PAY, PAY]);
    let (before, generation) = ((pair.from.queue(), pair.to.end()), 1);
    for entry in [
        LinkEntry::Open {
            link: link(),
            route: Route {
                resumption: Resumption::GiveUp,
                ..old
            },
        },
        LinkEntry::Accepted {
            link: link(),
            generation: 2,
            is_exact: false,
        },
        LinkEntry::Hold {
            link: link(),
            generation,
            first: 1,
        },
        LinkEntry::Hold {
            link: link(),
            generation: 2,
            first: 0,
        },
        LinkEntry::Close {
            link: link(),
            generation,
        },
        // Applying this request would leave a gap.
        pair.from.receipts(&[2], Ok),
    ] {
        pair.from.change(entry);
    }
    pair.to.change(LinkEntry::Acknowledge {
        sender: sender(),
        generation,
        below: 1,
    });
    pair.to.change(LinkEntry::End {
        sender: sender(),
        generation,
    });
    assert_eq!((pair.from.queue(), pair.to.end()), before);
}

#[test]
fn a_late_entry_does_not_open_a_link_that_was_closed() {
    for is_held in [false, true] {
        let mut pair = Pair::new();
        if is_held {
            pair.from.change(LinkEntry::HoldAll);
        }
        let generation = pair.from.queue().generation;
        pair.from.change(LinkEntry::Close {
            link: LINK.into(),
            generation,
        });
        assert!(pair.carry().is_empty());
        pair.from.open(pair.routes.outgoing[LINK]);
        assert!(!pair.from.worker.published().has_links());
        pair.relink(Resumption::Exact);
        pair.pay(&[PAY]);
        assert_eq!(pair.paid(), (1, 1));
    }
}

#[test]
fn a_removal_spares_a_backlog_and_linking_mends_one_that_was_cut_short() {
    let close = |generation| LinkEntry::CloseIfEmpty {
        link: LINK.into(),
        generation,
    };
    let (mut pair, refused) = (Pair::new(), Outcome::Refused(Vec::new()));
    pair.from.call(&[PAY]);
    assert_eq!(outcome(pair.from.host(Body::Link(close(1)))), refused);
    pair.carry();
    // The sender has yet to follow this route.
    pair.reroute(Resumption::Exact);
    for _ in 0..2 {
        pair.from.change(close(2));
        assert!(pair.carry().is_empty());
        assert!(pair.relay.last_error(LINK).unwrap().contains("unlink"));
    }
    pair.relink(Resumption::Exact);
    assert_eq!(outcome(pair.from.host(Body::Link(close(2)))), refused);
    pair.pay(&[PAY]);
    assert_eq!(pair.paid(), (2, 2));
}

#[test]
fn the_message_of_a_diverged_leader_does_not_pass_for_the_true_one() {
    let (mut pair, mut diverged) = (Pair::new(), Pair::new());
    diverged.from.call(&[PAY, "send out (add wrong 1)"]);
    pair.to.deliver(&diverged.intercept());
    pair.pay(&[PAY, PAY]);
    assert_eq!(
        (pair.from.hold_reason(), pair.paid()),
        (Some(HoldReason::Rejected), (1, 0))
    );
    pair.relink(Resumption::Exact);
    assert_eq!(pair.from.hold_reason(), Some(HoldReason::Rejected));
    pair.relink(Resumption::Resend);
    assert_eq!(
        pair.paid(),
        (2, 2),
        "what both had in common is not doubled"
    );
}

#[test]
fn a_skipped_delivery_fails_only_its_new_messages() {
    let mut pair = Pair::new();
    pair.from.call(&[PAY]);
    pair.lose_reply();
    pair.from.call(&["ask out (host-fault)(add $ 1)", PAY]);
    let body = pair.intercept().into_body().unwrap();
    let index = pair.to.append_host(&body).index;
    pair.to.host(Body::Skip { index });
    pair.pay(&[PAY]);
    assert_eq!(pair.from.hold_reason(), Some(HoldReason::Rejected));
    pair.relink(Resumption::Exact);
    assert_eq!((pair.paid(), pair.from.counts(["failed"])), ((2, 2), [2]));
}

#[test]
fn messages_behind_too_many_failures_come_in_the_next_parcel() {
    let mut pair = Pair::new();
    pair.from.call(&["send out (trap)"; 70]);
    pair.pay(&[PAY]);
    assert_eq!(pair.from.queue().outcomes, [1, 0, 70, 0]);
}

#[test]
fn no_more_than_a_window_is_unsettled() {
    let mut pair = Pair::new();
    (0..5).for_each(|_| drop(pair.from.call(&["send out (add got 1)"; 250])));
    pair.step();
    // The receipts are never committed.
    while let Some(Action::Deliver { ticket, parcel, .. }) = pair.poll().first() {
        pair.relay
            .delivered(pair.now, ticket, Result::Ok(pair.to.deliver(parcel)));
    }
    assert_eq!(pair.to.end().applied(), DELIVERY_WINDOW as u64);
    pair.elect();
    pair.relink(Resumption::Exact);
    assert_eq!(
        (pair.to.counts(["got"]), pair.from.queue().backlog()),
        ([1250], 0)
    );
}

#[test]
fn a_receiver_that_keeps_too_much_takes_acknowledgements_and_one_message_at_a_time() {
    let (mut pair, mut other) = (Pair::new(), Pair::new());
    other.routes.fsm = "other".into();
    std::mem::swap(&mut pair.to, &mut other.to);
    other.relink(Resumption::Resend);
    other.from.call(&["send out (pad 65536)"; 256]);
    other.lose_reply();
    std::mem::swap(&mut pair.to, &mut other.to);

    pair.from.call(&[PAY; 3]);
    for count in 1..=3 {
        pair.carry();
        assert_eq!(pair.paid(), (count, count));
        pair.wait(2);
    }
}

#[test]
fn two_fsms_that_flood_each_other_refuse_and_do_not_block() {
    let mut pair = Pair::of(Receiver::Fsm(GROUP), MIN_QUEUE_BYTES);
    let mut back = OutboxRelay::new(1);
    let mut turn = |pair: &mut Pair| {
        std::mem::swap(&mut pair.from, &mut pair.to);
        std::mem::swap(&mut pair.relay, &mut back);
    };
    turn(&mut pair);
    pair.carry();
    for _ in 0..2 {
        assert_eq!(
            pair.from
                .call(&["ask out (add got 1;send out (note))(add $ 1)"; 4])[3],
            FULL
        );
        turn(&mut pair);
    }
    pair.carry();
    assert_eq!((pair.from.counts(["refused"]), pair.paid()), ([3], (0, 0)));
    assert_eq!(pair.from.queue().last_reason, "not yet: coracle/links/out");
    turn(&mut pair);
    pair.carry();
    assert_eq!(pair.paid(), (3, 3));
    turn(&mut pair);
    pair.carry();
    assert_eq!(
        (pair.from.queue().backlog(), pair.to.queue().backlog()),
        (0, 0)
    );
}

#[test]
fn giving_up_answers_unknown_and_fences_off_what_is_under_way() {
    let mut pair = Pair::new();
    pair.from.call(&[PAY, PAY]);
    let late = pair.intercept();
    pair.relink(Resumption::GiveUp);
    pair.from.fire(LATER);
    assert_eq!(pair.to.deliver(&late), LinkResponse::Rejected);
    pair.pay(&[PAY, "ask out (refuse)(add $ 1)"]);
    assert_eq!(
        (pair.paid(), pair.from.counts(["unknown", "refused"])),
        ((1, 1), [2, 1])
    );
}

#[test]
fn the_receipt_of_a_diverged_leader_does_not_settle_the_true_message() {
    let (mut pair, mut diverged) = (Pair::new(), Pair::new());
    pair.from.call(&[PAY]);
    diverged.from.call(&["send out (add wrong 1)"]);
    pair.from.change(diverged.from.receipts(&[0], Ok));
    assert_eq!((pair.from.queue().backlog(), pair.paid()), (1, (0, 0)));
}

#[test]
fn the_receipt_of_a_skipped_message_does_not_settle_the_next_one() {
    let mut pair = Pair::new();
    pair.from.call(&["ask out (refuse)(add $ 1)"]);
    let index = pair.from.log.last();
    pair.pay(&[PAY]);
    pair.from.host(Body::Skip { index });
    assert_eq!(
        (pair.from.counts(["refused"]), pair.from.queue().backlog()),
        ([0], 1)
    );
}

#[test]
fn a_link_whose_settled_delivery_is_skipped_does_not_go_on_as_exact() {
    let mut pair = Pair::new();
    pair.pay(&[PAY]);
    let index = pair.to.log.last();
    pair.to.host(Body::Skip { index });
    pair.to.checkpoint();
    pair.to.restart();
    pair.relink(Resumption::Exact);
    assert_eq!(
        (pair.from.hold_reason(), pair.paid()),
        (Some(HoldReason::Rejected), (0, 1))
    );
    pair.relink(Resumption::Resend);
    pair.pay(&[PAY]);
    assert_eq!(pair.paid(), (1, 2));
}
