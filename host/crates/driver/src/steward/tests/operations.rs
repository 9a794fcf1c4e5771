//! Tests when the reconciler advances operations.

use std::sync::Arc;

use coracle_proto::GroupId;

use super::rig::*;
use crate::directory::{Author, DirectoryCommand};
use crate::features::Feature;
use crate::fsm::WorkerState;
use crate::operations::{NewOperation, OperationKind, OperationStep};

const GROUP: GroupId = GroupId(9);

fn with_fsm() -> Rig {
    let mut rig = Rig::new(1);
    rig.create(GROUP.0);
    rig.group(GROUP.0, &[1, 2, 3]);
    rig
}

#[test]
fn an_operation_without_progress_expires_on_time_under_a_new_leader() {
    let mut rig = with_fsm();
    let kind = OperationKind::Unlink {
        sender: GROUP,
        link: "out".into(),
        generation: 0,
        give_up: false,
    };
    let new = NewOperation {
        key: 1,
        by: Author::Unknown,
        timeout_seconds: 30,
        kind,
    };
    rig.apply(20, DirectoryCommand::Operation(OperationStep::Begin(new)));
    let expire = command(DirectoryCommand::Operation(OperationStep::Expire {
        id: 20,
        progress: 1,
    }));
    rig.turn();
    rig.lead(0);
    assert!(!rig.after(29_000).contains(&expire));
    assert!(rig.after(1000).contains(&expire));
}

#[test]
fn a_retired_log_that_kept_its_name_is_removed_once_the_feature_is_in_use() {
    let mut rig = with_fsm();
    rig.lead(GROUP.0);
    rig.worker(GROUP.0, WorkerState::Retired);
    let retire = command(DirectoryCommand::Operation(OperationStep::Retire {
        group: GROUP,
    }));
    assert!(!rig.turn().contains(&retire));
    Arc::make_mut(&mut rig.view.directory.1)
        .features
        .insert(Feature::Operations.name().into());
    assert!(rig.turn().contains(&retire));
}
