//! Tests links after either or both fsms are restored to an earlier state, or copied.

use coracle_contract::Environment;

use super::super::rig::initial;
use super::*;
use crate::fsm::{Label, Seed, WorkerOptions, read_links};
use crate::links::MAX_QUEUE_BYTES;
use crate::operations::{OperationAction, Preparation};
use crate::{SnapshotRef, SnapshotStore as _};

fn links_in(rig: &Rig, saved: &SnapshotRef) -> crate::links::Links {
    let mut file = rig
        .snapshots
        .open(GROUP, saved.last, &saved.digest)
        .unwrap();
    read_links(file.as_mut()).unwrap().unwrap().links
}

fn copy_of(rig: &mut Rig) -> Rig {
    let (saved, mut copy) = (rig.export(), Rig::empty(WorkerOptions::default()));
    rig.snapshots.copy_to(&copy.snapshots);
    copy.snapshots.add_image(&saved);
    copy.done(Body::CreateFrom {
        image: saved.digest,
        spec: sending(),
        fills_indexes: false,
    });
    copy
}

/// Restores a snapshot of `original` into an fsm without a state, whose only link has the given route.
fn replacement_of(original: &mut Rig, route: Route) -> Rig {
    // The store in memory identifies a file by its position, which must differ from that of the commit.
    original.call(&["put a 1"]);
    let (saved, mut rig) = (original.export(), Rig::empty(WorkerOptions::default()));
    original.snapshots.copy_to(&rig.snapshots);
    rig.snapshots.add_image(&saved);
    let restore = Preparation::Restore {
        image: saved.digest,
        fresh: true,
        fills_indexes: false,
        spec: Some(Box::new(sending())),
        unreserved_queues: [].into(),
        routes: [(LINK.into(), route)].into(),
        pauses: false,
    };
    rig.operate(5, OperationAction::Prepare(restore));
    rig.operate(5, OperationAction::Commit);
    rig
}

#[test]
fn the_replacement_of_an_fsm_holds_a_route_that_is_newer_than_the_upload() {
    let route = first_route(HOOK, MIN_QUEUE_BYTES);
    let mut rig = replacement_of(&mut Rig::running(&sending(), None), route);
    rig.open(route);
    assert_eq!(rig.hold_reason(), Some(HoldReason::Restored));
}

#[test]
fn the_replacement_of_an_fsm_keeps_the_saved_retry_period_of_a_hook() {
    let route = first_route(HOOK, MIN_QUEUE_BYTES);
    let mut original = Rig::running(&sending(), None);
    original.change(LinkEntry::OpenHook {
        link: LINK.into(),
        route,
        retry_not_found_ms: 120_000,
    });
    let rig = replacement_of(&mut original, route);
    assert_eq!(rig.queue().policy.retry_not_found_ms, 120_000);
}

#[test]
fn two_snapshots_go_on_by_themselves_just_if_they_are_a_cut() {
    // The sender is saved before the command, after the command, and after the receipt. The receiver is saved before
    // the delivery, after the delivery, and after the acknowledgement.
    const IS_CUT: [[bool; 3]; 3] = [
        [true, false, false],
        [true, true, false],
        [false, true, true],
    ];
    for (at_sender, at_receiver) in (0..9).map(|case| (case / 3, case % 3)) {
        let mut pair = Pair::new();
        let mut saved = vec![(pair.from.export(), pair.to.export())];
        pair.from.call(&[PAY]);
        pair.step();
        saved.push((pair.from.export(), pair.to.export()));
        pair.wait(2);
        pair.carry();
        saved.push((pair.from.export(), pair.to.export()));
        pair.pay(&[PAY; 5]);

        let (from, to, is_cut) = (
            &saved[at_sender].0,
            &saved[at_receiver].1,
            IS_CUT[at_sender][at_receiver],
        );
        let window = links_in(&pair.from, from).outgoing(LINK).unwrap().window();
        assert_eq!(
            links_in(&pair.to, to)
                .incoming(&sender())
                .unwrap()
                .continues(&window),
            is_cut
        );
        assert_eq!(
            [pair.from.restore(from), pair.to.restore(to)],
            [Outcome::Done, Outcome::Done]
        );
        pair.from.call(&[PAY]);
        assert!(
            pair.carry().is_empty(),
            "it is held until the whole cut is in"
        );
        pair.relink(Resumption::Exact);
        let all = 1 + u64::from(at_sender > 0);
        assert_eq!(
            (pair.from.hold_reason().is_none(), pair.paid() == (all, all)),
            (is_cut, is_cut)
        );
    }
}

#[test]
fn a_restored_sender_never_hears_refused_of_what_may_be_applied() {
    // An operator may link again before the sender learns that the first resumption was not exact.
    for is_interrupted in [false, true] {
        let mut pair = Pair::new();
        pair.from.call(&[PAY_ONCE]);
        let saved = pair.from.export();
        pair.carry();
        pair.pay(&[PAY]);
        pair.from.restore(&saved);
        pair.pay(&[PAY_ONCE]);
        assert_eq!(pair.from.hold_reason(), Some(HoldReason::Restored));
        pair.reroute(Resumption::Resend);
        if is_interrupted {
            pair.step();
            pair.lose_reply();
            pair.reroute(Resumption::Exact);
        }
        pair.carry();
        assert_eq!(pair.from.counts(["unknown", "refused"]), [1, 1]);
    }
}

#[test]
fn a_restored_receiver_holds_the_link_and_takes_no_new_message_for_a_repeat() {
    let mut pair = Pair::new();
    let saved = pair.to.export();
    pair.pay(&[PAY, PAY]);
    pair.to.restore(&saved);
    assert_eq!(
        pair.to.deliver(&pair.parcels[0]),
        LinkResponse::Rejected,
        "a late `Accept`"
    );
    pair.pay(&[PAY]);
    pair.relink(Resumption::Exact);
    assert_eq!(
        (pair.from.hold_reason(), pair.paid()),
        (Some(HoldReason::Rejected), (0, 2))
    );
    pair.relink(Resumption::Resend);
    assert_eq!(pair.paid(), (1, 3));
}

#[test]
fn a_choice_from_before_a_hold_does_not_end_it() {
    let mut pair = Pair::new();
    pair.from.call(&[PAY]);
    let route = *pair.reroute(Resumption::GiveUp);
    pair.from.change(LinkEntry::HoldAll);
    assert!(pair.carry().is_empty());
    pair.from.open(route);
    assert_eq!(
        (pair.from.hold_reason(), pair.from.queue().backlog()),
        (Some(HoldReason::Restored), 1)
    );
}

#[test]
fn a_link_that_the_file_lacks_stays_and_is_held() {
    let (mut pair, mut rig) = (Pair::new(), Rig::running(&sending(), None));
    let saved = rig.export();
    rig.open(pair.routes.outgoing[LINK]);
    rig.deliver(&pair.parcels[0]);
    rig.call(&[PAY]);
    rig.restore(&saved);
    assert!(rig.end().is_held && rig.queue().sent == 0);
    pair.from = rig;
    assert!(pair.carry().is_empty() && pair.from.hold_reason().is_some());
}

#[test]
fn a_file_binds_no_link_and_grants_no_memory() {
    let mut pair = Pair::of(Receiver::Fsm(GROUP), MAX_QUEUE_BYTES);
    pair.from.call(&[PAY]);
    let parcel = pair.intercept();
    (pair.from, pair.to) = (copy_of(&mut pair.from), copy_of(&mut pair.to));
    assert_eq!(pair.to.deliver(&parcel), LinkResponse::Rejected);
    assert_eq!(pair.from.queue().queue_bytes, DEFAULT_QUEUE_BYTES);
    let routes = std::mem::take(&mut pair.routes.outgoing);
    assert!(pair.carry().is_empty(), "it neither sends nor closes");

    pair.routes.outgoing = routes;
    // Another cluster's directory restarts the numbering.
    pair.routes.generation = 0;
    pair.relink(Resumption::Exact);
    assert_eq!(pair.paid(), (1, 1));
}

#[test]
fn the_seed_of_a_new_group_holds_its_links() {
    let mut pair = Pair::new();
    pair.from.call(&[PAY]);
    let (saved, store) = (pair.from.export(), &*pair.from.snapshots);
    let environment = Environment {
        index: 100,
        time: 0,
        seed: [0; 32],
    };
    let seed = Seed {
        group: GROUP,
        configuration: initial(),
        environment,
    };
    let label = Label {
        fsm: "bank".into(),
        cluster: "new".into(),
        plugin: None,
    };
    let first = seed.of_fsm(
        store.open_image(&saved.digest).unwrap().as_mut(),
        label,
        store,
    );
    let links = links_in(&pair.from, &first.unwrap());
    let queue = links.outgoing(LINK).unwrap();
    let held = LinkState::Held {
        since: 100,
        reason: HoldReason::Restored,
    };
    assert_eq!(
        (queue.state, queue.generation, queue.backlog()),
        (held, 0, 1)
    );
}

#[test]
fn a_held_end_outlasts_its_route() {
    for is_held in [false, true] {
        let mut pair = Pair::new();
        if is_held {
            pair.to.change(LinkEntry::HoldAll);
        }
        // The relay now runs for the receiver.
        std::mem::swap(&mut pair.from, &mut pair.to);
        pair.routes.outgoing.clear();
        pair.routes.incoming.clear();
        pair.carry();
        let saved = pair.from.export();
        let links = links_in(&pair.from, &saved);
        assert_eq!(links.incoming(&sender()).is_some(), is_held);
        assert_eq!(links.highest_generation(), pair.routes.generation);
    }
}

#[test]
fn a_plain_link_withdraws_a_resend_that_has_not_reached_the_receiver() {
    let mut pair = Pair::new();
    pair.from.call(&[PAY]);
    let saved = pair.from.export();
    pair.carry();
    pair.pay(&[PAY]);
    pair.from.restore(&saved);
    pair.reroute(Resumption::Resend);
    pair.step();
    pair.intercept();

    pair.relink(Resumption::Exact);

    assert_eq!(pair.paid(), (2, 0), "nothing is applied twice");
    assert_eq!(pair.from.hold_reason(), Some(HoldReason::Rejected));
    pair.relink(Resumption::Resend);
    assert_eq!(pair.paid(), (3, 1));
}
