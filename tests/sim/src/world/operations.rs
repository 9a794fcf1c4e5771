//! Replicated restores on real consensus. An operator only begins them, and the reconcilers do the rest.

use std::collections::BTreeSet;

use coracle_driver::directory::{Author, DirectoryCommand};
use coracle_driver::features::Feature;
use coracle_driver::operations::{
    MemberState, NewOperation, OperationKind, OperationStep, RestoreState, RestoreTarget,
};

use super::World;
use super::operator::Requester;

/// Short enough that some operations expire while there are faults.
const MAX_TIMEOUT_SECONDS: u64 = 5;

impl World {
    /// Restores an fsm and the next one in one operation.
    pub(super) fn begin_restore(&mut self, fsm: u64, image: u64) {
        let Some(image) = self.upload(image) else {
            return;
        };
        let groups = BTreeSet::from_iter(
            [fsm, fsm.wrapping_add(1)]
                .into_iter()
                .filter_map(|fsm| self.fsm(fsm)),
        );
        let states = groups.into_iter().map(|group| RestoreState {
            image,
            target: RestoreTarget::Existing {
                group,
                fresh: false,
            },
            ordered_hooks: Default::default(),
        });
        let new = NewOperation {
            key: self.random.next().into(),
            by: Author::Unknown,
            timeout_seconds: self.random.between(1, MAX_TIMEOUT_SECONDS) as u32,
            kind: OperationKind::Restore {
                states: states.collect(),
                links: Vec::new(),
            },
        };
        let feature = DirectoryCommand::UseFeature {
            name: Feature::Operations.name().into(),
            members: self.invariants.directory().members.index,
        };
        self.order(
            [
                feature,
                DirectoryCommand::Operation(OperationStep::Begin(new)),
            ]
            .into(),
            Requester::Operator,
        );
    }

    /// Describes an operation that has not ended, or that has ended without one of its members.
    pub(super) fn unfinished_operation(&self) -> Option<String> {
        let mut operations = self.invariants.directory().operations();
        let unfinished = operations.find(|operation| {
            operation.is_active()
                || operation
                    .members
                    .iter()
                    .any(|member| member.state == MemberState::Abandoned)
        });
        unfinished.map(|operation| format!("{operation:?} is unfinished"))
    }
}
