//! The progress of one request, and the verdict that its client gets.

use coracle_driver::directory::{DirectoryCommand, DirectoryState};
use coracle_driver::operations::{MemberState, OperationId, OperationPhase, OperationStep};

use super::cluster::{Cluster, Engine, Proposal, ProposalId};
use super::invariants::served;
use super::request::{Planner, Request};
use super::setup::{PAYEE, PAYEE_GROUP, PAYER, PAYER_GROUP, Setup};
use crate::invariants::{Check, Violation, violated};

/// The result that a client receives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    Applied,
    NotApplied,
    /// The operation has finished without a member that an operator has declared lost.
    Partial,
    /// The client is told to check the result.
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Client {
    pub(super) request: Request,
    /// The key of the client's operation, and the version of the cut that the client restores.
    pub(super) key: u8,
    pub(super) verdict: Option<Verdict>,
    progress: Progress,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    New,
    Proposing {
        step: u8,
        proposal: ProposalId,
    },
    Watching,
    /// A backup has noted the last restores, and then the version of the payer's snapshot.
    Saving {
        restores: [Option<OperationId>; 2],
        payer: Option<i64>,
    },
    Finished,
}

impl Client {
    pub(super) fn new(request: Request, key: u8) -> Self {
        Self {
            request,
            key,
            verdict: None,
            progress: Progress::New,
        }
    }

    pub(super) fn is_ready(&self, all: &[Self]) -> bool {
        let holds_mutex = |other: &Self| {
            other.request.changes_spec() && matches!(other.progress, Progress::Proposing { .. })
        };
        match self.progress {
            Progress::New => !(self.request.changes_spec() && all.iter().any(holds_mutex)),
            Progress::Proposing { .. } | Progress::Saving { .. } => true,
            Progress::Watching | Progress::Finished => false,
        }
    }

    /// Takes the next step. Returns an accepted `Begin`, which a client repeats if the reply is lost.
    pub(super) fn step(
        &mut self,
        engine: &mut Engine,
        setup: &Setup,
        cluster: &mut Cluster,
    ) -> Result<Option<ProposalId>, Violation> {
        if self.request == Request::BackUp {
            return self.back_up(engine, cluster).map(|()| None);
        }
        let mut next = Some(0);
        if let Progress::Proposing { step, proposal } = self.progress {
            next = engine.commit(cluster, proposal)?.then_some(step + 1);
            if next.is_some() && is_begin(engine.proposal(proposal)) {
                self.progress = Progress::Watching;
                return Ok(Some(proposal));
            }
        }
        if next == Some(self.request.steps()) {
            self.conclude(engine.directory(cluster), Verdict::Applied);
            return Ok(None);
        }
        let planner = Planner {
            engine,
            setup,
            cluster,
            key: self.key,
        };
        if let Some(step) = next
            && let Some(proposal) = planner.plan(self.request, step)
        {
            self.progress = Progress::Proposing {
                step,
                proposal: engine.intern(proposal),
            };
            return Ok(None);
        }
        if self.request.changes_spec() {
            for proposal in planner.clean_up() {
                let proposal = engine.intern(proposal);
                engine.commit(cluster, proposal)?;
            }
        }
        self.conclude(engine.directory(cluster), Verdict::NotApplied);
        Ok(None)
    }

    /// Like a node, gives no definite answer about the limits of an fsm that another group replaces.
    fn conclude(&mut self, directory: &DirectoryState, verdict: Verdict) {
        let is_in_doubt =
            self.request == Request::SetLimits && directory.is_superseded(PAYEE, PAYEE_GROUP);
        self.finish(if is_in_doubt {
            Verdict::Unknown
        } else {
            verdict
        });
    }

    /// Takes the verdict from the directory once the client's operation has ended.
    pub(super) fn watch(&mut self, directory: &DirectoryState) {
        if self.progress != Progress::Watching {
            return;
        }
        let operation = directory
            .operations()
            .find(|operation| operation.key == u128::from(self.key));
        let operation = operation
            .expect("invariant: an operation is remembered until its client can see the outcome");
        let has_lost_member = operation
            .members
            .iter()
            .any(|member| member.state == MemberState::Abandoned);
        match operation.phase {
            OperationPhase::Preparing | OperationPhase::Committed => {}
            OperationPhase::Done if has_lost_member && operation.restores().next().is_some() => {
                self.finish(Verdict::Partial)
            }
            OperationPhase::Done => self.finish(Verdict::Applied),
            OperationPhase::Aborted(_) => self.finish(Verdict::NotApplied),
        }
    }

    fn finish(&mut self, verdict: Verdict) {
        (self.verdict, self.progress) = (Some(verdict), Progress::Finished);
    }

    /// Reads payer and payee one after the other, and accepts the cut if no restore has committed in between.
    fn back_up(&mut self, engine: &Engine, cluster: &Cluster) -> Check {
        let current = [PAYER_GROUP, PAYEE_GROUP]
            .map(|group| engine.directory(cluster).last_restore_of(group));
        let version = |name| Some(served(engine, cluster, name)?.version);
        match (self.progress, version(PAYER), version(PAYEE)) {
            (Progress::New, ..) => {
                self.progress = Progress::Saving {
                    restores: current,
                    payer: None,
                }
            }
            (
                Progress::Saving {
                    restores,
                    payer: None,
                },
                payer @ Some(_),
                _,
            ) => self.progress = Progress::Saving { restores, payer },
            (
                Progress::Saving {
                    restores,
                    payer: Some(payer),
                },
                _,
                Some(payee),
            ) if restores == current => {
                if payer != payee {
                    return violated(
                        "no backup has half a cut",
                        format!("versions {payer} and {payee}"),
                    );
                }
                self.finish(Verdict::Applied);
            }
            _ => self.finish(Verdict::NotApplied),
        }
        Ok(())
    }
}

fn is_begin(proposal: &Proposal) -> bool {
    matches!(
        proposal,
        Proposal::Directory(DirectoryCommand::Operation(OperationStep::Begin(_)))
    )
}
