//! The entries that a recovery forces into a log.

use std::collections::BTreeSet;

use coracle_proto::Index;

use super::rig::Rig;
use crate::fsm::WorkerState;
use crate::operations::{OperationAction, OperationEntry, Preparation};
use crate::payload::Body;
use crate::recovery::RecoveryEntry;
use crate::task::{Answer, Progress, Report, Task};

const RAISED: Index = 1 << 50;

fn operation(action: OperationAction) -> Body {
    Body::Operation(OperationEntry { id: 7, action })
}

#[test]
fn state_and_keys_continue_at_the_raised_index_and_the_old_log_ends() {
    for mut rig in [Rig::created(&[]), Rig::imaged(100, &[])] {
        rig.keyed(&[("put a 1", Some("key"))]);
        rig.append_host(&Body::Recovery(RecoveryEntry::RaiseIndex(RAISED)));
        let late = rig.append_commands(&[("put a 2", None)]);

        assert!(matches!(rig.apply(late, 1)[..], [Answer::Unknown { .. }]));

        let (status, snapshot) = (rig.status(), rig.last_snapshot().unwrap());
        assert_eq!((status.applied, status.sessions), (RAISED, 1));
        assert_eq!(
            (snapshot.last.index, snapshot.configuration.index),
            (RAISED, RAISED)
        );
        assert!(
            rig.reports
                .contains(&Report::Progress(Progress::IndexRaised(snapshot)))
        );
        assert_eq!(rig.ask("get a"), "1");
        rig.restart();
        assert_eq!(
            (rig.status().chain, rig.ask("get a")),
            (status.chain, "1".into())
        );
    }
}

/// Appends what a recovery forces after a committed restore. Returns the index of the check.
fn recover_after_restore(rig: &mut Rig) -> Index {
    rig.append_host(&operation(OperationAction::Commit));
    let check = rig.append_host(&Body::Recovery(RecoveryEntry::RequireRestore(7)));
    rig.append_host(&operation(OperationAction::Abort));
    let through = rig
        .append_host(&Body::Recovery(RecoveryEntry::RaiseIndex(RAISED)))
        .index;
    rig.tell(Task::Apply { through });
    check.index
}

#[test]
fn a_replica_that_had_prepared_a_committed_restore_installs_it() {
    let mut rig = Rig::created(&[]);
    rig.commands(&["put a saved"]);
    let image = rig.checkpoint();
    rig.snapshots.add_image(&image);
    rig.commands(&["put a later"]);
    rig.host(operation(OperationAction::Prepare(Preparation::Restore {
        image: image.digest,
        fresh: false,
        fills_indexes: false,
        spec: None,
        unreserved_queues: BTreeSet::new(),
        routes: [].into(),
        pauses: false,
    })));

    recover_after_restore(&mut rig);

    assert_eq!(
        (rig.status().applied, rig.ask("get a")),
        (RAISED, "saved".into())
    );
}

#[test]
fn a_replica_that_has_missed_a_restore_halts_until_the_operator_accepts_that() {
    let mut rig = Rig::created(&[]);
    rig.commands(&["put a older"]);

    let index = recover_after_restore(&mut rig);

    let advice = format!("--index {index} ");
    assert!(
        matches!(rig.status().state, WorkerState::Halted { reason } if reason.contains(&advice))
    );
    assert_eq!(rig.status().stuck, Some(index));
    rig.host(Body::Skip { index });
    assert_eq!(
        (rig.status().applied, rig.ask("get a")),
        (RAISED, "older".into())
    );
}
