//! The leader's part in upgrades and rollbacks: conditional entries and write pauses.

use std::time::Duration;

use coracle_proto::LogId;

use super::rig::*;
use crate::links::{Accept, LinkEntry, Sender, Span};
use crate::migration::MigrationEntry;
use crate::node::Event;
use crate::operations::{OperationAction, OperationEntry, Preparation};
use crate::payload::Body;
use crate::task::{Answer, NotApplied, Progress, WaiterId};

const WAITER: WaiterId = WaiterId(99);

fn switch(term: u64, index: u64) -> Event {
    Event::ProposeRevision {
        group: GROUP,
        entry: Body::Activate(spec()),
        seen: LogId { term, index },
        waiter: WAITER,
    }
}

fn pause(id: u64, is_paused: bool) -> Event {
    Event::PauseWrites {
        group: GROUP,
        id,
        is_paused,
        waiter: WAITER,
    }
}

#[test]
fn a_switch_never_follows_an_abort_or_an_election_that_it_has_not_seen() {
    let mut bench = Bench::leading();
    let entry = Body::Migration(MigrationEntry::Abort {
        id: 1,
        reason: "cancelled".into(),
    });
    bench.turn([Event::ProposeHost {
        group: GROUP,
        entry,
        waiter: None,
    }]);
    for stale in [switch(1, 1), switch(0, 2)] {
        let out = bench.turn([stale]);
        assert_eq!(bodies(&out), []);
        assert!(matches!(out.answers[..], [(WAITER, Answer::NotApplied(_))]));
    }
    assert_eq!(
        bodies(&bench.turn([switch(1, 2)])),
        [Body::Activate(spec())]
    );
}

#[test]
fn a_rewind_never_follows_a_preparation_that_it_has_not_seen() {
    assert_conflicts_with_operations(&Body::Rewind);
}

#[test]
fn a_link_handshake_never_follows_a_restore_that_it_has_not_seen() {
    assert_conflicts_with_operations(&Body::Link(LinkEntry::Accept(Accept {
        sender: Sender {
            fsm: "bank".into(),
            link: "out".into(),
        },
        generation: 1,
        span: Span {
            first: 0,
            before: 0,
            digests: Vec::new(),
        },
        is_forced: false,
    })));
}

#[test]
fn the_end_of_a_link_never_follows_a_restore_that_it_has_not_seen() {
    assert_conflicts_with_operations(&Body::Link(LinkEntry::End {
        sender: Sender {
            fsm: "bank".into(),
            link: "out".into(),
        },
        generation: 1,
    }));
}

fn assert_conflicts_with_operations(entry: &Body) {
    let operation = |action| Event::ProposeHost {
        group: GROUP,
        entry: Body::Operation(OperationEntry { id: 5, action }),
        waiter: None,
    };
    let propose = |index| Event::ProposeRevision {
        group: GROUP,
        entry: entry.clone(),
        seen: LogId { term: 1, index },
        waiter: WAITER,
    };
    let mut bench = Bench::leading();
    let out = bench.turn([
        operation(OperationAction::Prepare(Preparation::Freeze)),
        propose(1),
    ]);
    assert!(matches!(bodies(&out)[..], [Body::Operation(_)]));
    assert_eq!(out.answers, [(WAITER, refused(NotApplied::Busy))]);

    bench.turn([operation(OperationAction::Commit)]);
    assert_eq!(bodies(&bench.turn([propose(2)])), []);
    assert_eq!(
        bodies(&bench.turn([propose(3)])),
        std::slice::from_ref(entry)
    );
}

#[test]
fn commands_count_as_pending_while_paused_and_until_they_are_applied() {
    let mut bench = Bench::leading();
    bench.turn([applied(1), pause(7, true)]);
    assert_eq!(bench.node.groups_with_pending_commands(), []);
    for event in [propose(1, b"a"), pause(7, false)] {
        let out = bench.turn([event]);
        assert_eq!(bench.node.groups_with_pending_commands(), [(GROUP, 1)]);
        if !bodies(&out).is_empty() {
            bench.persist(&out);
        }
    }
    bench.turn([applied(2), worker(Progress::NextTimer(Some(u64::MAX)))]);
    assert_eq!(bench.node.groups_with_pending_commands(), []);
    assert_eq!(bench.node.groups_with_due_timers(0), []);
    assert_eq!(bench.node.groups_with_due_timers(u64::MAX), [GROUP]);
}

#[test]
fn a_pause_delays_writes_until_its_owner_ends_it_or_its_lease_expires() {
    for expires in [false, true] {
        let mut bench = Bench::leading();
        let out = bench.turn([
            applied(1),
            pause(7, true),
            propose(1, b"a"),
            due(false),
            worker(Progress::NextTimer(Some(0))),
        ]);
        assert_eq!(out.answers, [(WAITER, Answer::Changed { index: 1 })]);
        assert_eq!(bodies(&out), []);
        for event in [pause(7, true), pause(8, false)] {
            bench.now = bench.now + Duration::from_secs(4);
            assert_eq!(bodies(&bench.turn([event])), []);
        }
        assert_eq!(
            bench.turn([pause(8, true)]).answers,
            [(WAITER, refused(NotApplied::Busy))]
        );

        bench.now = bench.now + Duration::from_millis(if expires { 1000 } else { 900 });
        let out = bench.turn((!expires).then(|| pause(7, false)));

        let bodies = bodies(&out);
        assert!(
            matches!(
                bodies[..],
                [Body::Timers { .. }, Body::Checkpoint, Body::Commands(_)]
            ),
            "{bodies:?}"
        );
    }
}
