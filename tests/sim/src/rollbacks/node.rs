//! Simulated nodes, which poll the driver's rollback logic and execute its decisions, as `server/deploy` does.

use std::collections::BTreeSet;
use std::time::Duration;

use coracle_driver::directory::{
    Author, DirectoryState, HistoryStep, Probation, Revision, RevisionKind,
};
use coracle_driver::payload::Attachment;
use coracle_driver::rollback::probations::{
    ProbationTask, ProbationTaskError, ProbationTaskKind, Probations,
};
use coracle_driver::rollback::retention::{LocalRevisions, Retention, RetentionTask};
use coracle_driver::rollback::revising::{PendingRevision, ProposalOutcome, settle};
use coracle_driver::rollback::trials::{Trial, TrialResult, Trials};
use coracle_driver::rollback::{Replica, RollbackOption, undoable};
use coracle_proto::Index;

use super::fsm::{ENTRY_BYTES, Plugin, STATE_BYTES, What};
use super::{GROUP, KEPT_BYTES, KEPT_SECONDS, Luck, NODES, Request, World};
use crate::invariants::{Check, Violation};

/// The thresholds of every probation.
const PERCENT: u8 = 20;
pub(super) const MIN_CALLS: u64 = 10;

#[derive(Debug)]
pub(super) struct Node {
    /// The node believes that it leads.
    pub(super) leads: bool,
    directory: DirectoryState,
    /// The index of the snapshot from which the replica started.
    pub(super) installed: Index,
    applied: Index,
    /// The node's log begins above this entry.
    pub(super) floor: Index,
    pub(super) kept: BTreeSet<Index>,
    pub(super) change: Option<Change>,
    probations: Probations,
    retention: Retention,
    trials: Trials,
}

/// The change that a node is currently executing.
#[derive(Debug)]
pub(super) struct Change {
    request: Request,
    /// The probation task that caused the change, or `None` if an operator requested it.
    errand: Option<ProbationTask>,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    Asked,
    Begun(PendingRevision, Box<Revision>),
    Proposed(PendingRevision, ProposalOutcome),
}

impl Node {
    pub(super) fn new(directory: &DirectoryState) -> Self {
        Self {
            leads: false,
            directory: directory.clone(),
            installed: 0,
            applied: 0,
            floor: 0,
            kept: BTreeSet::new(),
            change: None,
            probations: Probations::default(),
            retention: Retention::new(KEPT_SECONDS * 1000, KEPT_BYTES),
            trials: Trials::default(),
        }
    }
}

fn setback(is_final: bool) -> Result<(), ProbationTaskError> {
    let reason = String::new();
    Err(ProbationTaskError { is_final, reason })
}

impl World {
    pub(super) fn apply(&mut self, node: usize) {
        let (it, last) = (&mut self.nodes[node], self.log.last().index);
        let new = self.log.between(it.applied, last).iter();
        it.kept.extend(
            new.filter(|entry| entry.revision().is_some())
                .map(|entry| entry.index),
        );
        (it.applied, it.leads) = (last, self.leader == Some(node));
    }

    pub(super) fn learn(&mut self, node: usize) {
        self.nodes[node].directory = self.directory.clone();
    }

    pub(super) fn restart(&mut self, node: usize, has_snapshot: bool) {
        let old = &self.nodes[node];
        let mut applied = self.log.between(old.installed, old.applied).iter();
        let saved = applied.rfind(|entry| has_snapshot || entry.revision().is_some());
        let installed = saved.map_or(old.installed, |entry| entry.index);
        self.nodes[node] = Node {
            installed,
            applied: installed,
            floor: old.floor,
            kept: old.kept.clone(),
            ..Node::new(&old.directory)
        };
        self.leader = self.leader.filter(|leader| *leader != node);
    }

    pub(super) fn jump(&mut self, node: usize) {
        let (it, last) = (&mut self.nodes[node], self.log.last().index);
        if self.leader != Some(node) && it.applied < last {
            (it.installed, it.applied, it.floor) = (last, last, last);
        }
    }

    fn replica(&self, node: usize) -> Replica {
        let it = &self.nodes[node];
        Replica {
            upgraded: self.upgraded(node),
            ..self.log.replica(it.installed, it.applied, it.leads)
        }
    }

    /// Returns the time of the upgrade that can be rolled back, if its entry is in the node's log.
    pub(super) fn upgraded(&self, node: usize) -> Option<u64> {
        let it = &self.nodes[node];
        let index = it.directory.histories.get(GROUP)?.kept?.upgrade;
        (it.floor < index && index <= it.applied).then(|| self.log.at(index).time)
    }

    pub(super) fn ask(&mut self, request: Request) {
        if let Some(leader) = self.leader {
            self.nodes[leader].change.get_or_insert(Change {
                request,
                errand: None,
                stage: Stage::Asked,
            });
        }
    }

    pub(super) fn work(&mut self, node: usize, luck: Luck) -> Check {
        let Some(Change {
            request,
            errand,
            stage,
        }) = self.nodes[node].change.take()
        else {
            return Ok(());
        };
        let next = match stage {
            Stage::Asked => self.begin(node, (request, errand.as_ref()), luck)?,
            Stage::Begun(revising, revision) => {
                let fate = match self.leader == Some(node) && revising.may_propose(Some(self.term))
                {
                    true => self.propose(request, revision, luck)?,
                    false => ProposalOutcome::Refused,
                };
                Ok(Stage::Proposed(revising, fate))
            }
            Stage::Proposed(revising, fate) => {
                if let Some(step) = revising.end(fate, self.now().time) {
                    self.note(node, step, luck);
                }
                Err(match fate {
                    ProposalOutcome::Succeeded(_) => Ok(()),
                    ProposalOutcome::Refused | ProposalOutcome::Unknown => setback(false),
                })
            }
        };
        let (now, it) = (self.now(), &mut self.nodes[node]);
        match (next, errand) {
            (Ok(stage), errand) => {
                it.change = Some(Change {
                    request,
                    errand,
                    stage,
                })
            }
            (Err(result), Some(errand)) => it.probations.done(now, &errand, result),
            (Err(_), None) => {}
        }
        Ok(())
    }

    /// The next stage, or how the change has ended.
    fn begin(
        &mut self,
        node: usize,
        (request, errand): (Request, Option<&ProbationTask>),
        luck: Luck,
    ) -> Result<Result<Stage, Result<(), ProbationTaskError>>, Violation> {
        if !self.settle(node, luck)? {
            return Ok(Err(setback(false)));
        }
        let (last, expected) = (self.log.last(), errand.map(|task| task.upgrade));
        let mut revision = Revision {
            index: last.index + 1,
            time: self.now().time,
            by: errand.map_or(Author::Unknown, |_| Author::Probation),
            kind: RevisionKind::Restore,
            from: last.plugin.digest(),
            to: last.plugin.digest(),
            probation: None,
            dropped: Vec::new(),
        };
        match request {
            Request::Restore(_) => {}
            Request::Upgrade(plugin, seconds, _) => {
                (revision.kind, revision.to) = (RevisionKind::Upgrade, plugin.digest());
                revision.probation =
                    seconds
                        .filter(|_| plugin != last.plugin)
                        .map(|period| Probation {
                            percent: PERCENT,
                            min_calls: MIN_CALLS,
                            duration_ms: period * 1000,
                            end: None,
                        });
            }
            Request::RollBack(way) => {
                let upgrade = undoable(&self.nodes[node].directory, GROUP, way, expected).ok();
                let works = way == RollbackOption::Replay || last.plugin != Plugin::OneWay;
                let Some(upgrade) = upgrade.filter(|_| works) else {
                    return Ok(Err(setback(true)));
                };
                (revision.kind, revision.to) = match way {
                    RollbackOption::Code => (RevisionKind::RollbackCode, upgrade.from),
                    RollbackOption::Replay => (RevisionKind::RollbackReplay, upgrade.from),
                };
            }
        }
        let (revising, step) = PendingRevision::begin(revision.clone(), Some(self.term));
        Ok(match self.note(node, step, luck) {
            true => Ok(Stage::Begun(revising, Box::new(revision))),
            false => Err(setback(false)),
        })
    }

    fn propose(
        &mut self,
        request: Request,
        revision: Box<Revision>,
        luck: Luck,
    ) -> Result<ProposalOutcome, Violation> {
        let index = self.log.last().index + 1;
        let fails = match request {
            Request::Upgrade(.., fails) | Request::Restore(fails) => fails,
            Request::RollBack(way) => way == RollbackOption::Replay && index != revision.index,
        };
        if luck != Luck::Lost && fails {
            self.append(What::Noop);
        } else if luck != Luck::Lost {
            self.check_revision(&revision)?;
            self.append(What::Revision(revision));
            self.was_settled_blindly = false;
            // A directory update times out within seconds, so it cannot outlast a whole change by another leader.
            for node in 0..NODES {
                let stage = self.nodes[node].change.as_ref().map(|change| &change.stage);
                if matches!(stage, Some(Stage::Proposed(..))) {
                    self.work(node, Luck::Lost)?;
                }
            }
        }
        Ok(match (luck, fails) {
            (Luck::Fine, false) => ProposalOutcome::Succeeded(index),
            (Luck::Fine, true) => ProposalOutcome::Refused,
            _ => ProposalOutcome::Unknown,
        })
    }

    /// Settles a pending change, and returns true if the node leads and knows that none is left.
    fn settle(&mut self, node: usize, luck: Luck) -> Result<bool, Violation> {
        if self.leader != Some(node) {
            return Ok(false);
        }
        self.apply(node);
        self.learn(node);
        let it = &self.nodes[node];
        let marks = it.kept.range(it.floor + 1..).map(|index| {
            let entry = self.log.at(*index);
            match entry.has_upload() {
                true => (*index, Attachment::Image(entry.plugin.digest())),
                false => (*index, Attachment::Plugin(entry.plugin.digest())),
            }
        });
        let steps = settle(&self.history(), &self.replica(node), &Vec::from_iter(marks));
        self.check_settling(node, &steps)?;
        Ok(steps.into_iter().all(|step| self.note(node, step, luck)))
    }

    pub(super) fn judge(&mut self, node: usize, luck: Luck) -> Check {
        let (now, replica, it) = (self.now(), self.replica(node), &mut self.nodes[node]);
        for errand in it.probations.poll(now, &it.directory, |_| Some(replica)) {
            self.check_errand(node, &errand)?;
            let is_done = match &errand.duty {
                ProbationTaskKind::Confirm if luck == Luck::Fine && self.leader == Some(node) => {
                    self.apply(node);
                    true
                }
                ProbationTaskKind::RollBack(_)
                    if luck == Luck::Fine && self.nodes[node].change.is_none() =>
                {
                    self.nodes[node].change = Some(Change {
                        request: Request::RollBack(RollbackOption::Code),
                        errand: Some(errand),
                        stage: Stage::Asked,
                    });
                    continue;
                }
                ProbationTaskKind::End(end) => self.note(
                    node,
                    HistoryStep::EndProbation(errand.upgrade, end.clone()),
                    luck,
                ),
                ProbationTaskKind::Confirm | ProbationTaskKind::RollBack(_) => false,
            };
            let result = if is_done { Ok(()) } else { setback(false) };
            self.nodes[node].probations.done(now, &errand, result);
        }
        Ok(())
    }

    pub(super) fn retain(&mut self, node: usize, luck: Luck) -> Check {
        let (time, replica, it) = (self.now().time, self.replica(node), &mut self.nodes[node]);
        let here = it
            .kept
            .iter()
            .map(|index| ((GROUP, *index), it.floor < *index));
        let here = LocalRevisions::from_iter(here);
        for chore in it
            .retention
            .poll(time, &it.directory, |_| Some(replica), &here)
        {
            self.check_chore(node, &chore)?;
            let it = &mut self.nodes[node];
            match chore {
                RetentionTask::Settle(_) if it.change.is_none() => _ = self.settle(node, luck)?,
                RetentionTask::Note(_, step) => _ = self.note(node, step, luck),
                RetentionTask::Measure(stretch) if luck == Luck::Fine => {
                    let entries = stretch.through - stretch.after.unwrap_or(stretch.upgrade);
                    let state = stretch.after.map_or(STATE_BYTES, |_| 0);
                    it.retention
                        .measured(stretch, state + entries * ENTRY_BYTES);
                }
                RetentionTask::CatchUp if luck == Luck::Fine => {
                    it.retention.caught_up();
                    self.learn(node);
                }
                RetentionTask::Remove(_, index) => _ = it.kept.remove(&index),
                RetentionTask::Settle(_) | RetentionTask::Measure(_) | RetentionTask::CatchUp => {}
            }
        }
        Ok(())
    }

    pub(super) fn read_history(&mut self, node: usize) -> Check {
        self.apply(node);
        self.learn(node);
        let (uptime, kept, it) = (
            self.now().uptime,
            self.history().kept,
            &mut self.nodes[node],
        );
        let Some(kept) = kept else {
            return Ok(());
        };
        let trial = Trial {
            group: GROUP,
            way: RollbackOption::Code,
            upgrade: kept.upgrade,
            applied: it.applied,
        };
        // Whether the old plugin accepts the state alternates with every entry.
        let truth = match it.applied % 2 {
            0 => TrialResult::Open,
            _ => TrialResult::Closed(String::new()),
        };
        match it.trials.poll(uptime, &it.directory, trial) {
            Some(said) => Self::check_way(&said, &truth),
            None => {
                it.trials
                    .ended(uptime, Duration::from_secs(it.applied % 3), trial, truth);
                Ok(())
            }
        }
    }
}
