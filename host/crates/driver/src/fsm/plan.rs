//! Decides which commands of a batch run, and the verdicts of the others, from the replicated state alone.
//!
//! A *verdict* is the replicated result of a command: its outcome, or the reason why it did not run. A command's
//! *ordinal* is its position in its log entry.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::Digest;
use coracle_contract::rows::StoreError;
use coracle_proto::LogId;

use super::keys::{IdempotencyKeys, Key, body_digest};
use super::runs::{Cutoff, reject_after_cutoff};
use super::sessions::Sessions;
use super::verdict::Verdict;
use crate::links::{Admission, Rejection};
use crate::payload::{Batch, RunHeader};
use crate::task::Outcome;

/// Which commands an fsm accepts, regardless of key or session.
#[derive(Debug)]
pub(super) enum AdmissionPolicy {
    /// No state machine runs, and every command gets this verdict.
    Closed(Verdict),
    Paused,
    Suspended,
    /// Accepts commands up to this size in bytes.
    Open(u64),
}

/// The action for each command of a batch.
#[derive(Debug)]
pub(super) struct Plan {
    actions: Vec<Action>,
    keys: NewKeys,
}

/// Maps each new idempotency key to the body digest and ordinal of the first command that uses it.
pub(super) type NewKeys = BTreeMap<Key, (Digest, usize)>;

/// How one command of a batch is handled.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Action {
    Call,
    Respond(Verdict),
    /// The command duplicates the one with this ordinal in the same batch.
    Duplicate(usize),
}

/// The results of a batch's commands.
#[derive(Debug)]
pub(super) struct Verdicts {
    /// One verdict per command.
    pub(super) all: Vec<Verdict>,
    /// How many calls failed.
    pub(super) failed: u32,
    /// The commands that a rebuild leaves out.
    pub(super) left_out: Vec<usize>,
    /// The keys that were used for the first time.
    pub(super) keys: NewKeys,
}

impl AdmissionPolicy {
    /// Chooses a command's action. `known` is the action that its key or session dictates, if any.
    fn action(&self, known: Option<Action>, body: &[u8]) -> Action {
        let bytes = body.len() as u64;
        match (self, known) {
            (Self::Closed(verdict), _) => Action::Respond(verdict.clone()),
            (_, Some(action)) => action,
            (Self::Paused, None) => Action::Respond(Verdict::Paused),
            (Self::Suspended, None) => Action::Respond(Verdict::Suspended),
            (&Self::Open(limit), None) if bytes > limit => {
                Action::Respond(Verdict::TooLarge { bytes, limit })
            }
            (Self::Open(_), None) => Action::Call,
        }
    }
}

impl Plan {
    /// The plan for the commands of clients. `key_bytes` is the fsm's limit of that name.
    pub(super) fn new(
        batch: &Batch,
        sessions: &Sessions,
        policy: &AdmissionPolicy,
        key_bytes: u64,
    ) -> Result<Self, StoreError> {
        let mut plan = Self {
            actions: Vec::with_capacity(batch.len()),
            keys: NewKeys::new(),
        };
        let mut seen = BTreeSet::new();
        while let Some(header) = batch.headers().get(plan.actions.len()) {
            let ordinal = plan.actions.len();
            match batch.run_of(ordinal) {
                Some(run) if seen.insert(run.sequence.session) => {
                    plan.add_run(batch, run, sessions, policy);
                }
                // Reject a second series of commands from the same session, since its validity depends on the results
                // of the first. Leaders never propose such a batch.
                Some(run) => plan.reject_rest_of_run(run),
                None => {
                    let body = batch.body(ordinal);
                    let known = match header.key {
                        Some(key) => plan.deduplicate(key, body, &sessions.keys, key_bytes)?,
                        None => None,
                    };
                    plan.actions.push(policy.action(known, body));
                }
            }
        }
        Ok(plan)
    }

    /// The plan for the messages of a link.
    pub(super) fn of_delivery(
        batch: &Batch,
        admission: Result<Admission, Rejection>,
        policy: &AdmissionPolicy,
    ) -> Self {
        let action = |ordinal: usize| {
            let known = match &admission {
                Err(Rejection) => Some(Verdict::SessionEnded),
                Ok(admitted) if ordinal >= admitted.repeated.len() + admitted.room => {
                    Some(Verdict::OutOfOrder)
                }
                Ok(admitted) => admitted
                    .repeated
                    .get(ordinal)
                    .map(|outcome| Verdict::Replayed {
                        position: LogId::default(),
                        outcome: outcome.clone(),
                    }),
            };
            match policy.action(known.map(Action::Respond), batch.body(ordinal)) {
                // The sender needs an outcome for every message, so report an oversized one as a bad call.
                Action::Respond(Verdict::TooLarge { bytes, limit }) => {
                    let reason = format!(
                        "it has {bytes} bytes, and the receiver's `command_bytes` is {limit}"
                    );
                    Action::Respond(Verdict::Applied(Outcome::BadCall(reason.into())))
                }
                action => action,
            }
        };
        Self {
            actions: (0..batch.len()).map(action).collect(),
            keys: NewKeys::new(),
        }
    }

    fn add_run(
        &mut self,
        batch: &Batch,
        run: &RunHeader,
        sessions: &Sessions,
        policy: &AdmissionPolicy,
    ) {
        let mut cutoff = Cutoff::default();
        for (ordinal, known) in run.ordinals.clone().zip(sessions.known(run.sequence)) {
            if cutoff.excludes(ordinal) {
                break;
            }
            let action = policy.action(known.map(Action::Respond), batch.body(ordinal));
            if let Action::Respond(verdict) = &action {
                cutoff.note(run, verdict);
            }
            self.actions.push(action);
        }
        self.reject_rest_of_run(run);
    }

    fn reject_rest_of_run(&mut self, run: &RunHeader) {
        let rejection = Action::Respond(Verdict::OutOfOrder);
        self.actions.resize(run.ordinals.end, rejection);
    }

    /// Returns the action for a key that is remembered, is earlier in this batch, or does not fit. Otherwise records the
    /// key as new.
    fn deduplicate(
        &mut self,
        key: Key,
        body: &[u8],
        keys: &IdempotencyKeys,
        limit: u64,
    ) -> Result<Option<Action>, StoreError> {
        let digest = body_digest(body);
        if let Some(verdict) = keys.verdict(&key, &digest)? {
            return Ok(Some(Action::Respond(verdict)));
        }
        Ok(match self.keys.get(&key) {
            Some((first, earlier)) if *first == digest => Some(Action::Duplicate(*earlier)),
            Some(_) => Some(Action::Respond(Verdict::KeyReused)),
            None if keys.archive.rows().bytes() > limit => {
                Some(Action::Respond(Verdict::KeysFull { limit }))
            }
            None => {
                self.keys.insert(key, (digest, self.actions.len()));
                None
            }
        })
    }

    /// Excludes the commands with these ordinals from the guest's calls.
    pub(super) fn withhold(&mut self, ordinals: &[usize]) {
        for ordinal in ordinals {
            self.actions[*ordinal] = Action::Respond(Verdict::SKIPPED);
        }
    }

    /// Returns the ordinals of the commands to run.
    pub(super) fn calls(&self) -> Vec<usize> {
        let ordinals = 0..self.actions.len();
        ordinals
            .filter(|&ordinal| self.actions[ordinal] == Action::Call)
            .collect()
    }

    /// Merges the verdicts of the calls with those of the plan, for the batch at `position`.
    pub(super) fn conclude(
        self,
        position: LogId,
        batch: &Batch,
        called: Vec<Option<Verdict>>,
    ) -> Verdicts {
        let mut verdicts = Verdicts {
            all: Vec::with_capacity(batch.len()),
            failed: 0,
            left_out: Vec::new(),
            keys: self.keys,
        };
        for (ordinal, (action, called)) in self.actions.into_iter().zip(called).enumerate() {
            let is_call = action == Action::Call;
            debug_assert!(
                !matches!(action, Action::Duplicate(earlier) if earlier >= ordinal),
                "a duplicate must refer to an earlier command"
            );
            let verdict = match action {
                Action::Call => called.unwrap_or(Verdict::Suspended),
                Action::Respond(verdict) => verdict,
                Action::Duplicate(earlier) => match &verdicts.all[earlier] {
                    // A tentative command that must wait does not consume its key. Do not mark the duplicate as
                    // replayed, or its `NotYet` would be treated as final.
                    not_yet @ Verdict::Applied(Outcome::NotYet(_))
                        if batch.is_tentative(earlier) && batch.is_tentative(ordinal) =>
                    {
                        not_yet.clone()
                    }
                    verdict => verdict.repeated(position),
                },
            };
            match verdict {
                Verdict::Applied(
                    Outcome::Ok(_) | Outcome::Refused(_) | Outcome::NotYet(_) | Outcome::BadCall(_),
                ) if is_call => {}
                Verdict::Applied(Outcome::Failed(_)) if is_call => {
                    verdicts.failed += 1;
                    verdicts.left_out.push(ordinal);
                }
                _ => verdicts.left_out.push(ordinal),
            }
            verdicts.all.push(verdict);
        }
        reject_after_cutoff(batch, &mut verdicts.all);
        verdicts
    }
}
