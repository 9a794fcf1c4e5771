//! Applies the entries of an [operation](crate::operations) at one of its members.
//!
//! An *operation* is a two-phase commit, such as a restore, that the cluster directory coordinates across fsms, its
//! *members*. An fsm's *mark* records its progress in its last two-phase operation.

use std::collections::BTreeMap;

use coracle_contract::MachineSpec;
use coracle_contract::migration::MigrationStatus;

use super::checkpoint::{Checkpoint, Conclusion, Staged};
use super::replicated::Phase;
use super::stop::{StepError, StopReason};
use super::verdict::Verdict;
use crate::operations::{
    Mark, MarkState, Obstacle, OperationAction, OperationEntry, OperationId, Preparation,
};

/// The parts of the worker that an operation's entry has borrowed.
#[derive(Debug)]
pub(super) struct Participant<'a> {
    pub(super) parts: Checkpoint<'a>,
    pub(super) staged: &'a mut Option<Box<Staged>>,
}

impl Participant<'_> {
    /// Applies the entry. Its result is in the mark; the verdict only explains why an upload did not load.
    pub(super) fn apply(mut self, entry: &OperationEntry) -> Result<Conclusion, StopReason> {
        if *self.parts.replicated.phase() == Phase::Retired {
            return Ok(Verdict::Retired.into());
        }
        match (self.parts.replicated.mark().cloned(), &entry.action) {
            (Some(mark), _) if mark.id > entry.id => {}
            (Some(mark), action) if mark.id == entry.id => match action {
                OperationAction::Prepare(_) => {}
                OperationAction::Commit => return self.commit(mark),
                OperationAction::Abort => self.abort(),
            },
            (_, action) => {
                // The entry belongs to a newer operation. An fsm takes part in only one at a time, so the directory
                // must have abandoned any earlier operation.
                self.abort();
                match action {
                    OperationAction::Prepare(preparation) => {
                        return self.prepare(entry.id, preparation);
                    }
                    OperationAction::Commit | OperationAction::Abort => {
                        self.set_mark(entry.id, MarkState::Aborted)
                    }
                }
            }
        }
        Ok(Verdict::DONE.into())
    }

    fn set_mark(&mut self, id: OperationId, state: MarkState) {
        self.parts.replicated.set_mark(Mark { id, state });
    }

    fn prepare(
        &mut self,
        id: OperationId,
        preparation: &Preparation,
    ) -> Result<Conclusion, StopReason> {
        let mut conclusion = Conclusion::from(Verdict::DONE);
        let state = match preparation {
            Preparation::Restore {
                image,
                fresh,
                fills_indexes,
                spec,
                unreserved_queues,
                routes,
                pauses,
            } => {
                // This entry may have aborted an earlier restore, which had dropped the instance.
                let last = self.parts.replicated.applied();
                self.parts
                    .guest
                    .rebuild(last, drop)
                    .map_err(|error| error.unexpected(last))?;
                let spec = self.spec_for_restore(*fresh, spec.as_deref());
                match spec.map(|spec| self.parts.stage(&spec, *image, *fills_indexes)) {
                    Ok(Ok(mut staged)) => {
                        staged.set_links(routes, unreserved_queues);
                        staged.pauses |= *pauses;
                        *self.staged = Some(Box::new(staged));
                        MarkState::Frozen
                    }
                    Ok(Err(StepError::Stop(stop))) => return Err(stop),
                    Ok(Err(StepError::Guest(failure))) => {
                        conclusion = Conclusion::from(&failure);
                        MarkState::FrozenAfterRefusal(Obstacle::BadState)
                    }
                    Err(obstacle) => MarkState::FrozenAfterRefusal(obstacle),
                }
            }
            Preparation::Seal { links, give_up } => match self.obstacle_to_seal(links, *give_up) {
                Some(obstacle) => MarkState::Refused(obstacle),
                None => MarkState::Sealed {
                    links: links.clone(),
                    give_up: *give_up,
                },
            },
            Preparation::StayEmpty if *self.parts.replicated.phase() != Phase::Empty => {
                MarkState::Refused(Obstacle::HasState)
            }
            Preparation::StayEmpty | Preparation::Freeze => MarkState::Frozen,
        };
        self.set_mark(id, state);
        Ok(conclusion)
    }

    /// The spec under which an upload is loaded. `initial_spec` applies to an fsm that has no state yet.
    fn spec_for_restore(
        &self,
        fresh: bool,
        initial_spec: Option<&MachineSpec>,
    ) -> Result<MachineSpec, Obstacle> {
        let migration = self.parts.guest.rows().and_then(MigrationStatus::of);
        let is_migrating = migration.is_some_and(|status| status.pending.is_some());
        match (self.parts.replicated.phase(), initial_spec) {
            _ if self.parts.is_skipped() => Err(Obstacle::Skipped),
            (Phase::Running(_), _) if fresh && !self.parts.replicated.is_fresh() => {
                Err(Obstacle::NotFresh)
            }
            (Phase::Running(_), _) if is_migrating => Err(Obstacle::SchemaChange),
            (Phase::Running(spec), _) | (Phase::Empty, Some(spec)) => Ok(spec.clone()),
            _ => Err(Obstacle::NotRunning),
        }
    }

    fn obstacle_to_seal(&self, links: &BTreeMap<String, u64>, give_up: bool) -> Option<Obstacle> {
        let host_state = self.parts.replicated.host_state()?;
        links.iter().find_map(|(link, generation)| {
            let queue = host_state.queue(link)?;
            let (link, messages) = (link.clone(), queue.backlog() as u64);
            if messages > 0 && !give_up {
                return Some(Obstacle::Backlog { link, messages });
            }
            // Generation 0 means that the link has no route. Any queue is then left over from an earlier link, and may
            // be closed.
            (*generation > 0 && queue.generation > *generation)
                .then_some(Obstacle::LinkChanged { link })
        })
    }

    fn commit(&mut self, Mark { id, state }: Mark) -> Result<Conclusion, StopReason> {
        let parts = &mut self.parts;
        let index = parts.position.index;
        let committed = Mark {
            id,
            state: MarkState::Committed(index),
        };
        match (state, self.staged.as_deref_mut()) {
            (MarkState::Frozen, Some(staged)) => {
                let link = parts
                    .install(staged, Some(committed))
                    .map_err(|error| error.unexpected(index))?;
                parts.snapshots.reset_backlog();
                if staged.fills_indexes {
                    // Request a checkpoint soon. Otherwise each start from this snapshot would build the indexes again.
                    parts.snapshots.make_urgent();
                }
                *self.staged = None;
                return Ok(link.into());
            }
            (MarkState::Sealed { links, give_up }, _) => {
                parts.replicated.set_mark(committed);
                let version = parts.replicated.version();
                if let Some((host_state, limits)) = parts.replicated.host_state_with_limits() {
                    for (link, generation) in links {
                        host_state.close_sealed(
                            (parts.position, parts.environment),
                            (&link, generation),
                            give_up,
                            limits,
                            version,
                        );
                    }
                }
            }
            _ => {}
        }
        Ok(Verdict::DONE.into())
    }

    /// Aborts the prepared operation, if any, so that the fsm accepts commands and sends messages again.
    fn abort(&mut self) {
        let Some(mark) = self
            .parts
            .replicated
            .mark()
            .filter(|mark| mark.needs_decision())
            .cloned()
        else {
            return;
        };
        self.set_mark(mark.id, MarkState::Aborted);
        *self.staged = None;
        if mark.is_frozen() {
            // Request a checkpoint soon, because replicas need the upload until a checkpoint covers the preparation.
            self.parts.snapshots.make_urgent();
        }
        if let Some((host_state, limits)) = self.parts.replicated.host_state_with_limits() {
            for link in mark.sealed_links() {
                host_state.release(self.parts.environment, &link, limits);
            }
        }
    }
}
