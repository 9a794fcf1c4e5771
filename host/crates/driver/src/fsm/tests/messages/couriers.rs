//! Tests when the outbox relay acts, and how it follows the cluster directory.

use super::super::methods::LATER;
use super::*;
use crate::links::ANSWER_OVERFLOW_BYTES;

#[test]
fn an_idle_link_is_acknowledged_once_also_by_the_next_leader() {
    for is_replaced in [false, true] {
        let mut pair = Pair::new();
        pair.pay(&[PAY]);
        if is_replaced {
            pair.elect();
        }
        assert!(pair.carry().is_empty() && pair.to.end().bytes() > 0);
        pair.now = pair.relay.deadline().expect("it has more to do");
        assert_eq!(pair.carry().len(), 1);
        assert_eq!((pair.to.end().bytes(), pair.relay.deadline()), (0, None));
    }
}

#[test]
fn it_acts_only_on_the_queues_of_its_own_term() {
    let mut pair = Pair::new();
    pair.from.call(&[PAY]);
    pair.from.next_term();
    for (term, actions) in [(1, 0), (3, 0), (2, 1)] {
        pair.relay = OutboxRelay::new(term);
        assert_eq!(pair.poll().len(), actions);
    }
}

#[test]
fn a_pause_ends_by_itself_and_a_parcel_under_way_is_not_quiet() {
    let mut pair = Pair::new();
    pair.relay.pause(pair.now + Duration::from_secs(5));
    pair.pay(&[PAY]);
    assert!(pair.relay.is_quiet() && pair.paid() == (0, 0));
    pair.now = pair.relay.deadline().unwrap();
    assert!(pair.poll().len() == 1 && !pair.relay.is_quiet());
}

#[test]
fn a_link_that_hangs_holds_up_no_other() {
    let mut pair = Pair::new();
    pair.routes
        .outgoing
        .insert("hangs".into(), pair.routes.outgoing[LINK]);
    pair.carry();
    pair.from.call(&["send hangs (note)"]);
    pair.intercept();
    assert_eq!(pair.relay.last_error("hangs"), Some("lost"));
    pair.poll();
    pair.pay(&[PAY]);
    assert_eq!(pair.paid(), (1, 1));
}

#[test]
fn the_error_of_a_step_ends_once_the_step_is_not_needed() {
    let mut pair = Pair::new();
    pair.reroute(Resumption::Exact);
    let Some(Action::Propose { ticket, entry }) = pair.poll().pop() else {
        panic!("no step is proposed");
    };
    pair.relay.proposed(pair.now, &ticket, Err("lost".into()));
    pair.poll();
    assert_eq!(pair.relay.last_error(LINK), Some("lost"));
    pair.from.change(entry);
    pair.carry();
    assert_eq!(pair.relay.last_error(LINK), None);
}

#[test]
fn answers_that_wait_for_queue_space_do_not_stall_their_link() {
    let mut pair = Pair::of(Receiver::Fsm(GROUP), MIN_QUEUE_BYTES);
    pair.pay(&["ask out (pad 1000)(send out (note);send out (note);send out (note))"; 3]);
    pair.from.fire(LATER);
    pair.carry();
    assert_eq!(
        (pair.from.queue().outcomes[0], pair.relay.last_error(LINK)),
        (12, None)
    );
}

#[test]
fn too_many_answers_stop_a_link_which_says_so_until_it_has_more_room() {
    let mut pair = Pair::of(Receiver::Fsm(GROUP), MIN_QUEUE_BYTES);
    let poll_with_many_answers = |pair: &mut Pair| {
        let mut view = LinkView::clone(&pair.from.view());
        view.answers.entry(LINK.into()).or_default().bytes =
            MIN_QUEUE_BYTES + ANSWER_OVERFLOW_BYTES + 1;
        pair.relay.poll(pair.now, 0, &view, &pair.routes).len()
    };
    pair.from.call(&[PAY]);
    assert_eq!(poll_with_many_answers(&mut pair), 0);
    assert!(
        pair.relay
            .last_error(LINK)
            .unwrap()
            .contains("--queue-bytes")
    );
    pair.reroute(Resumption::Exact).queue_bytes *= 2;
    pair.carry();
    pair.from.call(&[PAY]);
    assert_eq!(
        (
            poll_with_many_answers(&mut pair),
            pair.relay.last_error(LINK)
        ),
        (1, None)
    );
}

#[test]
fn a_removed_route_frees_both_ends_but_a_directory_that_is_behind_does_not() {
    let mut pair = Pair::new();
    pair.from.call(&[PAY]);
    pair.step();
    pair.from.call(&[PAY]);
    for _ in 0..2 {
        for generation in [0, 1] {
            pair.routes = Routes {
                generation,
                ..Routes::default()
            };
            pair.carry();
            assert_eq!(pair.from.view().links.is_empty(), generation == 1);
        }
        std::mem::swap(&mut pair.from, &mut pair.to);
    }
    pair.from.fire(LATER);
    assert_eq!(pair.from.counts(["ok", "unknown"]), [1, 1]);
}

#[test]
fn a_backlog_does_not_go_to_another_kind_of_receiver() {
    let mut pair = Pair::new();
    pair.from.call(&[PAY]);
    pair.reroute(Resumption::Resend).receiver = HOOK;
    assert_eq!(
        (pair.carry().len(), pair.from.hold_reason()),
        (1, Some(HoldReason::Rejected))
    );
    pair.relink(Resumption::GiveUp);
    assert!(pair.from.queue().is_hook && pair.from.hold_reason().is_none());
}
