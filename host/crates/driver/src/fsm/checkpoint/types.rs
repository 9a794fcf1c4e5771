//! The inputs and the result of a host entry that saves the state.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence. A *host entry* is a log entry that carries no client commands, such as a checkpoint or
//! an upgrade.

use coracle_contract::{Environment, Explanation};
use coracle_proto::{GroupId, LogId};

use crate::fsm::chain::ChainLink;
use crate::fsm::guest::Guest;
use crate::fsm::lookahead::Lookahead;
use crate::fsm::options::WorkerContext;
use crate::fsm::outbox::Outbox;
use crate::fsm::replicated::ReplicatedState;
use crate::fsm::snapshots::Snapshots;
use crate::fsm::stop::GuestFailure;
use crate::fsm::verdict::Verdict;

/// A host entry, and the parts of the worker that it has borrowed.
#[derive(Debug)]
pub(in crate::fsm) struct Checkpoint<'a> {
    pub(in crate::fsm) context: &'a WorkerContext,
    pub(in crate::fsm) group: GroupId,
    pub(in crate::fsm) position: LogId,
    pub(in crate::fsm) environment: &'a Environment,
    pub(in crate::fsm) lookahead: &'a Lookahead,
    pub(in crate::fsm) replicated: &'a mut ReplicatedState,
    pub(in crate::fsm) guest: &'a mut Guest,
    pub(in crate::fsm) snapshots: &'a mut Snapshots,
    pub(in crate::fsm) outbox: &'a mut Outbox,
}

/// The result of a host entry.
#[derive(Debug)]
pub(in crate::fsm) struct Conclusion {
    pub(in crate::fsm) verdict: Verdict,
    /// The snapshot's contribution to the outcome chain, or `None` if nothing was saved.
    pub(in crate::fsm) saved: Option<ChainLink>,
    /// The details of a failure, for waiters on this node.
    pub(in crate::fsm) explanation: Option<Explanation>,
}

impl From<Verdict> for Conclusion {
    fn from(verdict: Verdict) -> Self {
        Self {
            verdict,
            saved: None,
            explanation: None,
        }
    }
}

impl From<&GuestFailure> for Conclusion {
    fn from(failure: &GuestFailure) -> Self {
        Self {
            explanation: failure.explanation().cloned(),
            ..Verdict::Applied(failure.outcome()).into()
        }
    }
}

impl From<ChainLink> for Conclusion {
    fn from(link: ChainLink) -> Self {
        Self {
            saved: Some(link),
            ..Verdict::DONE.into()
        }
    }
}
