//! Links that an operation seals before it closes them.

use super::*;
use crate::events::Start;
use crate::operations::OperationAction::{self, Abort, Commit, Prepare};
use crate::operations::{MarkState, Obstacle, Preparation};

fn seal(give_up: bool) -> OperationAction {
    Prepare(Preparation::Seal {
        links: [(LINK.into(), 1)].into(),
        give_up,
    })
}

#[test]
fn sends_wait_for_a_seal_across_a_restart_and_either_decision_wakes_them() {
    for (decision, backlog) in [(Abort, Some(1)), (Commit, None)] {
        with_link(|rig| {
            rig.operate(5, seal(false));
            rig.checkpoint();
            rig.restart();
            assert_eq!(rig.call(&[PAY, "add other 1"]), [FULL, "1"]);
            let before = rig.status().applied;
            rig.operate(5, decision.clone());
            assert_eq!(
                rig.heard(Start::Index(before)).unwrap(),
                ["coracle/links/out null"]
            );
            // A late entry must not reopen a closed queue.
            rig.open(first_route(HOOK, MIN_QUEUE_BYTES));
            rig.call(&[PAY]);
            assert_eq!(
                rig.view().links.outgoing(LINK).map(Outgoing::backlog),
                backlog
            );
        });
    }
}

#[test]
fn a_backlog_refuses_a_seal_unless_it_is_given_up() {
    with_link(|rig| {
        rig.call(&[PAY]);
        let backlog = Obstacle::Backlog {
            link: LINK.into(),
            messages: 1,
        };
        assert_eq!(rig.operate(5, seal(false)), MarkState::Refused(backlog));
        rig.operate(5, Commit);
        rig.call(&[PAY]);
        rig.operate(6, seal(true));
        assert_eq!(rig.queue().backlog(), 2);
        rig.operate(6, Commit);
        assert!(rig.view().links.is_empty());
        assert_eq!(rig.pending(), (2, 0));
    });
}
