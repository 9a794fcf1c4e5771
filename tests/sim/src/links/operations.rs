//! Unlinks and restores as replicated operations. Each entry and each report can be lost, delayed or duplicated.

use coracle_driver::directory::{Author, DirectoryCommand};
use coracle_driver::operations::{
    NewOperation, OperationId, OperationKind, OperationStep, member_step,
};
use coracle_driver::payload::Body;
use coracle_driver::steward::ReconcileTask;

use super::fsm::{Proposed, fsm_of, group_of};
use super::{CALM_ROUNDS, Luck, World};
use crate::invariants::{Check, violated};

impl World {
    /// Returns none if the directory refuses the operation.
    pub(super) fn begin(&mut self, kind: OperationKind) -> Option<OperationId> {
        let new = NewOperation {
            key: self.random.next().into(),
            by: Author::Unknown,
            timeout_seconds: 30,
            kind,
        };
        if self.change_directory(DirectoryCommand::Operation(OperationStep::Begin(new))) {
            return Some(self.operator.directory.last_operation_id());
        }
        self.count("operations refused");
        None
    }

    /// Expires the oldest operation in progress, unless it is committed.
    pub(super) fn expire(&mut self) {
        let oldest = self.operator.directory.active_operations().next();
        if let Some(step) = oldest.map(|operation| OperationStep::Expire {
            id: operation.id,
            progress: operation.progress(),
        }) {
            self.change_directory(DirectoryCommand::Operation(step));
        }
    }

    /// A node that believes that it leads acts on its own replica and its own copy of the directory.
    pub(super) fn run_steward(&mut self, fsm: usize, node: usize, luck: Luck) {
        let node = &self.fsms[fsm].nodes[node];
        if node.courier.is_none() {
            return;
        }
        let (directory, _) = &self.operator.versions[node.learned];
        let mark = node.replica.worker.status().operation;
        let Some(errand) = member_step(directory, group_of(fsm), mark.as_ref()) else {
            return;
        };
        if matches!(luck, Luck::Late | Luck::Doubled) {
            self.late_errands.push(errand.clone());
        }
        if matches!(luck, Luck::Fine | Luck::Doubled) {
            self.carry_out(errand);
        }
    }

    pub(super) fn land_late_errand(&mut self, which: usize) {
        if let Some(errand) = super::traffic::take(&mut self.late_errands, which) {
            self.count("steps of operations late or doubled");
            self.carry_out(errand);
        }
    }

    fn carry_out(&mut self, errand: ReconcileTask) {
        match errand {
            ReconcileTask::Operation { group, entry } => {
                self.fsms[fsm_of(group)]
                    .proposed
                    .push(Proposed::Host(Body::Operation(entry), None));
            }
            ReconcileTask::Command(command) => {
                self.change_directory(command);
            }
            other => unreachable!("no operation needs {other:?}"),
        }
    }

    /// Runs rounds without faults and without an operator until nothing is locked, frozen or sealed.
    pub(super) fn finish_operations(&mut self) -> Check {
        while !self.late_errands.is_empty() {
            self.land_late_errand(0);
        }
        for _ in 0..CALM_ROUNDS {
            if self.are_operations_finished() {
                return Ok(());
            }
            self.round(Luck::Fine)?;
        }
        let active = Vec::from_iter(self.operator.directory.active_operations());
        violated("operations finish by themselves", format!("{active:?}"))
    }

    fn are_operations_finished(&self) -> bool {
        self.operator.directory.active_operations().next().is_none()
            && self.fsms.iter().all(|fsm| {
                let mark = fsm.reference.worker.status().operation;
                mark.is_none_or(|mark| !mark.needs_decision())
                    && fsm.proposed.is_empty()
                    && fsm.nodes[fsm.leader].learned + 1 == self.operator.versions.len()
            })
    }
}
