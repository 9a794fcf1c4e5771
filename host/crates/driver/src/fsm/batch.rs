//! A batch of commands: one call; if it fails, one call per command (docs/design.md, "Groups and traps").

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::{Digest, Environment, Explanation, FailureClass, Limits};
use coracle_proto::LogId;

use super::checkpoint::SKIPPED;
use super::frozen::Frozen;
use super::history::{Stop, Trouble};
use super::keys::{Key, body_digest};
use super::options::MAX_FAILURES;
use super::runs::{Cutoff, take_back_the_rest};
use super::status::Mode;
use super::verdict::{Detour, Verdict};
use super::worker::Worker;
use crate::payload::{Batch, RunHeader};
use crate::task::{Outcome, Step};

/// What became of a batch.
#[derive(Debug)]
pub(super) struct BatchResult {
    /// One per command.
    pub(super) verdicts: Vec<Verdict>,
    /// How many failed.
    pub(super) failed: u32,
    /// What a rebuild does.
    pub(super) detour: Detour,
    /// The keys that were used for the first time.
    pub(super) keys: NewKeys,
}

/// Digest of the body and ordinal of the first command with a key.
pub(super) type NewKeys = BTreeMap<Key, (Digest, usize)>;

/// What is to be done with one command.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Plan {
    Call,
    Cut(Verdict),
    /// It repeats an earlier one of the same batch.
    Same(usize),
}

/// What the calls made of each command of the batch; `None`: it was in no call.
type Outcomes = Vec<Option<Verdict>>;

/// The commands that have succeeded while an entry is applied one by one. An fsm that is imaged repeats each of them once
/// at most, however many others fail.
#[derive(Debug, Default)]
struct Succeeded {
    /// The instance behind the first of them.
    frozen: Option<Frozen>,
    /// The ordinals of the others.
    since: Vec<usize>,
}

impl Worker {
    pub(super) fn apply_batch(
        &mut self,
        position: LogId,
        environment: &Environment,
        batch: &Batch,
    ) -> Result<BatchResult, Stop> {
        let (plans, keys) = self.plan(batch);
        let calls: Vec<usize> = (0..plans.len())
            .filter(|&ordinal| plans[ordinal] == Plan::Call)
            .collect();
        let (outcomes, one_by_one) = match self.ahead.skips(position.index) {
            true => (vec![Some(SKIPPED); batch.len()], false),
            false => self.call_batch(environment, batch, &calls)?,
        };
        let mut result = conclude(plans, outcomes, one_by_one, position);
        take_back_the_rest(batch, &mut result.verdicts);
        result.keys = keys;
        Ok(result)
    }

    /// Decides what is called, from the replicated state alone.
    fn plan(&self, batch: &Batch) -> (Vec<Plan>, NewKeys) {
        let mut seen = NewKeys::new();
        let mut sessions = BTreeSet::new();
        let mut plans = Vec::with_capacity(batch.len());
        while let Some(header) = batch.headers().get(plans.len()) {
            let ordinal = plans.len();
            match batch.run_of(ordinal) {
                Some(run) if sessions.insert(run.sequence.session) => {
                    self.plan_run(batch, run, &mut plans)
                }
                // Its turn would depend on calls that are still to come, so no leader proposes this.
                Some(run) => plans.resize(run.ordinals.end, Plan::Cut(Verdict::OutOfOrder)),
                None => {
                    let body = batch.body(ordinal);
                    let known = header
                        .key
                        .and_then(|key| self.known(key, body, ordinal, &mut seen));
                    plans.push(self.plan_command(known, body));
                }
            }
        }
        (plans, seen)
    }

    fn plan_run(&self, batch: &Batch, run: &RunHeader, plans: &mut Vec<Plan>) {
        let mut cutoff = Cutoff::default();
        for (ordinal, known) in run.ordinals.clone().zip(self.sessions.known(run.sequence)) {
            if cutoff.leaves_out(ordinal) {
                break;
            }
            let plan = self.plan_command(known.map(Plan::Cut), batch.body(ordinal));
            if let Plan::Cut(verdict) = &plan {
                cutoff.note(run, verdict);
            }
            plans.push(plan);
        }
        plans.resize(run.ordinals.end, Plan::Cut(Verdict::OutOfOrder));
    }

    fn plan_command(&self, known: Option<Plan>, body: &[u8]) -> Plan {
        let bytes = body.len() as u64;
        match (known, self.limits().map(|limits| limits.command_bytes)) {
            (_, None) => Plan::Cut(self.refusal()),
            (Some(plan), _) => plan,
            (None, Some(_)) if self.failures >= MAX_FAILURES => Plan::Cut(Verdict::Suspended),
            (None, Some(limit)) if bytes > limit => Plan::Cut(Verdict::TooLarge { bytes, limit }),
            (None, Some(_)) => Plan::Call,
        }
    }

    /// Whether this key was used before, in the table or earlier in this batch.
    fn known(&self, key: Key, body: &[u8], ordinal: usize, seen: &mut NewKeys) -> Option<Plan> {
        let digest = body_digest(body);
        if let Some(session) = self.sessions.keys.get(&key) {
            return Some(Plan::Cut(if session.body == digest {
                Verdict::Replayed {
                    position: session.position,
                    outcome: session.outcome.clone(),
                }
            } else {
                Verdict::KeyReused
            }));
        }
        match seen.get(&key) {
            Some((first, earlier)) if *first == digest => Some(Plan::Same(*earlier)),
            Some(_) => Some(Plan::Cut(Verdict::KeyReused)),
            None => {
                seen.insert(key, (digest, ordinal));
                None
            }
        }
    }

    fn limits(&self) -> Option<&Limits> {
        self.origin.as_ref().map(|origin| &origin.spec.limits)
    }

    fn call_batch(
        &mut self,
        environment: &Environment,
        batch: &Batch,
        calls: &[usize],
    ) -> Result<(Outcomes, bool), Stop> {
        let mut outcomes = vec![None; batch.len()];
        if calls.is_empty() {
            return Ok((outcomes, false));
        }
        if let &[only] = calls {
            let outcome = self.call_one(environment, batch, only)?;
            let outcome = outcome.unwrap_or_else(Outcome::Failed);
            outcomes[only] = Some(Verdict::Applied(outcome));
            return Ok((outcomes, false));
        }
        let live = self.live.as_ref();
        if live.is_some_and(|live| live.machine.asks_caller()) {
            return Ok((self.call_one_by_one(environment, batch, calls)?, false));
        }
        // Within one call nothing keeps a guest from the command behind one that it has refused.
        if batch
            .runs()
            .iter()
            .any(|run| run.sequence.strict && run.ordinals.len() > 1)
        {
            return Ok((self.call_one_by_one(environment, batch, calls)?, true));
        }
        let frame = if calls.len() == batch.len() {
            batch.frame().clone()
        } else {
            batch.frame_of(calls).into()
        };
        match self.call(environment, &frame, calls.len())? {
            Ok(all) => {
                for (&ordinal, outcome) in calls.iter().zip(all) {
                    outcomes[ordinal] = Some(Verdict::Applied(outcome));
                }
                Ok((outcomes, false))
            }
            Err(_) => Ok((self.call_one_by_one(environment, batch, calls)?, true)),
        }
    }

    fn call_one(
        &mut self,
        environment: &Environment,
        batch: &Batch,
        ordinal: usize,
    ) -> Result<Result<Outcome, FailureClass>, Stop> {
        let frame = match batch.len() {
            1 => batch.frame().clone(),
            _ => batch.frame_of(&[ordinal]).into(),
        };
        if let Some(live) = &mut self.live {
            live.machine.set_caller(batch.caller(ordinal));
        }
        let outcomes = self.call(environment, &frame, 1)?;
        let outcome = outcomes.map(|mut one| one.pop().expect("invariant: the count was checked"));
        Ok(outcome.map_err(|(class, detail)| {
            self.became.explained.insert(ordinal, detail);
            class
        }))
    }

    fn call_one_by_one(
        &mut self,
        environment: &Environment,
        batch: &Batch,
        calls: &[usize],
    ) -> Result<Outcomes, Stop> {
        let mut outcomes = vec![None; batch.len()];
        let mut applied = Succeeded::default();
        let mut failures = self.failures;
        let mut cutoff = Cutoff::default();
        for &ordinal in calls {
            if cutoff.leaves_out(ordinal) {
                outcomes[ordinal] = Some(Verdict::OutOfOrder);
                continue;
            }
            if failures >= MAX_FAILURES {
                outcomes[ordinal] = Some(Verdict::Suspended);
                continue;
            }
            self.repeat_applied(environment, batch, &mut applied)?;
            let outcome = match self.call_one(environment, batch, ordinal)? {
                Ok(outcome) => {
                    applied.since.push(ordinal);
                    outcome
                }
                Err(class) => {
                    failures += 1;
                    Outcome::Failed(class)
                }
            };
            let verdict = outcomes[ordinal].insert(Verdict::Applied(outcome));
            if let Some(run) = batch.run_of(ordinal) {
                cutoff.note(run, verdict);
            }
        }
        self.repeat_applied(environment, batch, &mut applied)?;
        Ok(outcomes)
    }

    /// If the instance is gone: the state before the entry, and what of the entry succeeded.
    fn repeat_applied(
        &mut self,
        environment: &Environment,
        batch: &Batch,
        applied: &mut Succeeded,
    ) -> Result<(), Stop> {
        if self.live.is_some() {
            return Ok(());
        }
        match (&applied.frozen, &self.origin) {
            (Some(frozen), Some(origin)) => {
                let fork = frozen.fork(&self.context, &origin.spec, false);
                self.go_live(fork.map_err(|trouble| trouble.unexpected(self.applied))?);
            }
            _ => self.ensure_live()?,
        }
        for &ordinal in &applied.since {
            if let Err(class) = self.call_one(environment, batch, ordinal)? {
                return Err(Stop::Host(format!(
                    "rebuild at index {} differs: command {ordinal} failed: {class:?}",
                    environment.index
                )));
            }
        }
        let has_repeated = self.mode == Mode::Imaged && !applied.since.is_empty();
        if let Some(live) = self.live.as_mut().filter(|_| has_repeated) {
            *applied = Succeeded::default();
            applied.frozen = Some(Frozen::of(live)?);
        }
        Ok(())
    }

    /// One call to the live instance, which is gone if it fails.
    fn call(
        &mut self,
        environment: &Environment,
        frame: &[u8],
        commands: usize,
    ) -> Result<Result<Vec<Outcome>, (FailureClass, Explanation)>, Stop> {
        let Some(instance) = &mut self.live else {
            return Err(Stop::Host("no instance to call".into()));
        };
        let before = instance.machine.fuel_used();
        let failed = match instance.machine.apply(environment, frame) {
            Ok(replies) if replies.len() == commands => {
                return Ok(Ok(replies.into_iter().map(Outcome::from).collect()));
            }
            Ok(replies) => {
                let detail = format!("{} replies to {commands} commands", replies.len());
                (FailureClass::BadResult, (&*detail).into())
            }
            Err(fault) => match Trouble::of(Step::Apply, fault) {
                Trouble::Stop(stop) => return Err(stop),
                Trouble::Guest(failure) => match failure.class {
                    Some(class) => (class, failure.detail),
                    None => {
                        let detail = failure.detail;
                        return Err(Stop::Host(format!("apply: unclassified error: {detail}")));
                    }
                },
            },
        };
        // Several commands are called again, one by one.
        if commands == 1 {
            self.totals.fuel_of_failed += instance.machine.fuel_used().saturating_sub(before);
        }
        self.live = None;
        Ok(Err(failed))
    }
}

fn conclude(
    plans: Vec<Plan>,
    outcomes: Outcomes,
    one_by_one: bool,
    position: LogId,
) -> BatchResult {
    let mut result = BatchResult {
        verdicts: Vec::with_capacity(plans.len()),
        failed: 0,
        detour: Detour {
            left_out: Vec::new(),
            one_by_one,
        },
        keys: NewKeys::new(),
    };
    for (ordinal, (plan, outcome)) in plans.into_iter().zip(outcomes).enumerate() {
        let called = plan == Plan::Call;
        let verdict = match plan {
            Plan::Call => outcome.unwrap_or(Verdict::Suspended),
            Plan::Cut(verdict) => verdict,
            Plan::Same(earlier) => result.verdicts[earlier].repeated(position),
        };
        let failed = called && matches!(verdict, Verdict::Applied(Outcome::Failed(_)));
        result.failed += u32::from(failed);
        if !called
            || failed
            || matches!(verdict, Verdict::Suspended | Verdict::OutOfOrder | SKIPPED)
        {
            result.detour.left_out.push(ordinal);
        }
        result.verdicts.push(verdict);
    }
    result
}
