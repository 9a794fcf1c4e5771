//! Checks that every command takes effect once, with one outcome at one index, however often it is sent.
//!
//! A simple reference state machine computes the expected outcomes from the committed log. A restore undoes both
//! effects and their deduplication records, so a command that is resent afterwards takes effect again.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use coracle_contract::{Digest, FailureClass};
use coracle_driver::payload::{Batch, Body, RunHeader, decode};
use coracle_driver::task::{Command, Outcome};
use coracle_history::{Action, Logged, Outcome as HistoryOutcome};
use coracle_proto::{Entry, EntryKind, GroupId, Index};

use super::freeze::Freeze;
use super::methods::{PREFIX, is_set};
use super::{Check, Violation, violated};
use crate::client::{session_key, session_of};

const NAME: &str = "exactly once";

/// The only command with neither an idempotency key nor a unique body. It has no effect.
const TRAP: &str = "trap";

/// The reference state machine for one group.
#[derive(Debug, Default)]
pub(super) struct ExactlyOnce {
    /// Whether the state machine was created and is not yet retired.
    runs: bool,
    retired: bool,
    freeze: Freeze,
    /// The machine keeps rows, whose sum enters the chain with every batch.
    has_rows: bool,
    state: State,
    /// The effects of each command: one, plus one after each restore that undid the previous effect.
    effects: BTreeMap<Name, Vec<Effect>>,
    /// The number of attempted upgrades.
    upgrades: u64,
    refused: BTreeSet<Name>,
    /// The entries that operators have skipped.
    skipped: BTreeSet<Index>,
    /// The index and state of each restore.
    restored: Vec<(Index, State)>,
    /// For each session's client: the indexes at which its commands ran, and how many it has acknowledged.
    turns: BTreeMap<u64, (Vec<Index>, u64)>,
    /// All commands since the state machine was created.
    log: Vec<(Index, u32, Command)>,
}

/// The state that a snapshot contains.
#[derive(Debug, Clone, Default)]
pub(super) struct State {
    map: BTreeMap<String, String>,
    /// The index at which each idempotency key took effect or was skipped.
    sessions: BTreeMap<[u8; 16], Index>,
}

/// An effect of a command.
#[derive(Debug)]
pub(super) struct Effect {
    pub(super) index: Index,
    pub(super) outcome: Outcome,
    /// The number of earlier upgrades.
    pub(super) upgrades: u64,
    /// Whether the command is a `get`.
    pub(super) reads: bool,
}

/// How a command is handled at its position in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Fate {
    /// The command takes effect at this index.
    First(Name, Index),
    /// The command repeats one that took effect at this index.
    Again(Name, Index),
    /// The command traps.
    Trap,
    /// An earlier command of its session is missing.
    OutOfOrder,
    /// The command repeats one whose response the client has already acknowledged.
    Forgotten,
}

/// The identity of a command.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Name {
    Key([u8; 16]),
    /// A command without an idempotency key is identified by its unique body.
    Body(Bytes),
}

impl Name {
    fn of(command: &Command) -> Self {
        match command.key {
            Some(key) => Self::Key(key),
            None => Self::Body(command.body.clone()),
        }
    }
}

impl ExactlyOnce {
    /// Returns the index that `entry` skips. An earlier skip of a later index shows that a replica already got past
    /// this one.
    pub(super) fn skips(&self, entry: &Entry) -> Option<Index> {
        let payload = decode(&entry.payload).ok()?;
        let Body::Skip { index } = payload.body else {
            return None;
        };
        let last = self.skipped.last().copied().unwrap_or(0);
        (last < index && index < entry.index).then_some(index)
    }

    /// Returns an empty model that will skip the entry at `index` when the log is replayed.
    pub(super) fn without(&self, index: Index) -> Self {
        let mut again = Self {
            refused: self.refused.clone(),
            skipped: self.skipped.clone(),
            ..Self::default()
        };
        again.skipped.insert(index);
        again
    }

    /// Applies the next committed entry, and returns how each command is handled. Returns `None` for a host entry, for
    /// commands or rows that `methods` checks, or if no state machine exists.
    pub(super) fn committed(
        &mut self,
        entry: &Entry,
        images: &BTreeMap<Digest, State>,
    ) -> Result<Option<Vec<Fate>>, Violation> {
        if entry.kind != EntryKind::Normal {
            return Ok(Some(Vec::new()));
        }
        let mut payload = decode(&entry.payload).map_err(|error| Violation {
            invariant: NAME,
            detail: format!("entry {}: {error}", entry.id()),
        })?;
        let Some(body) = self.freeze.translate(payload.body, &mut payload.time) else {
            return Ok(None);
        };
        match body {
            Body::Create(spec) => (self.runs, self.has_rows) = (true, is_set(&spec, "rows")),
            Body::Commands(group) => {
                let mut fates = Vec::with_capacity(group.len());
                let mut is_plain = !self.has_rows;
                for (ordinal, header) in group.headers().iter().enumerate() {
                    if group.body(ordinal).starts_with(PREFIX.as_bytes()) {
                        is_plain = false;
                        continue;
                    }
                    if let Some(run) = group.run_of(ordinal) {
                        if run.ordinals.start == ordinal && self.runs {
                            fates.extend(self.run(entry.index, &group, run)?);
                        }
                        continue;
                    }
                    let body = Bytes::copy_from_slice(group.body(ordinal));
                    let key = header.key;
                    let command = Command {
                        body,
                        key,
                        caller: None,
                    };
                    fates.extend(self.command(entry.index, ordinal as u32, command)?);
                }
                return Ok((self.runs && is_plain).then_some(fates));
            }
            Body::Activate(_) | Body::ActivateDroppingTimers(_) => self.upgrades += 1,
            Body::Restore { image, .. } if self.runs && !self.skipped.contains(&entry.index) => {
                let state = images.get(&image).cloned();
                let state = state.ok_or_else(|| Violation {
                    invariant: NAME,
                    detail: format!("{} restores {image}, which nobody has", entry.id()),
                })?;
                self.restored.push((entry.index, state.clone()));
                self.state = state;
            }
            Body::Retire => (self.runs, self.retired) = (false, true),
            Body::Checkpoint
            | Body::Export
            | Body::Rewind
            | Body::Rollback(_)
            | Body::Timers { .. }
            | Body::OrderedTimers { .. }
            | Body::RewindWithHooks
            | Body::CreateFrom { .. }
            | Body::Migration(_)
            | Body::Recovery(_)
            | Body::Operation(_)
            | Body::Start
            | Body::SetPaused(_)
            | Body::Link(_)
            | Body::FailedWork(_)
            | Body::Epoch(_)
            | Body::Restore { .. }
            | Body::Skip { .. } => {}
        }
        Ok(None)
    }

    /// Returns the effect of a command, if it has one.
    pub(super) fn effect(&self, fate: &Fate) -> Option<&Effect> {
        match fate {
            Fate::First(name, index) | Fate::Again(name, index) => {
                let effects = self.effects.get(name)?;
                effects.iter().find(|effect| effect.index == *index)
            }
            Fate::Trap | Fate::OutOfOrder | Fate::Forgotten => None,
        }
    }

    /// Returns the state of a snapshot at `index`.
    pub(super) fn at(&self, index: Index) -> State {
        let mut state = State::default();
        let restored = self.restored.iter().filter(|(at, _)| *at <= index);
        let mut restored = restored.peekable();
        for (at, _, command) in self.log.iter().filter(|(at, _, _)| *at <= index) {
            while let Some((_, image)) = restored.next_if(|(before, _)| before < at) {
                state = image.clone();
            }
            match self.skipped.contains(at) {
                true => state.skip(*at, command),
                false => drop(state.apply(*at, command)),
            }
        }
        restored.last().map_or(state, |(_, image)| image.clone())
    }

    /// Returns whether the log has retired the fsm.
    pub(super) fn is_retired(&self) -> bool {
        self.retired
    }

    /// Returns whether a state was ever restored.
    pub(super) fn is_restored(&self) -> bool {
        !self.restored.is_empty()
    }

    fn run(
        &mut self,
        index: Index,
        batch: &Batch,
        run: &RunHeader,
    ) -> Result<Vec<Fate>, Violation> {
        let client = session_of(run.sequence.session).client;
        let (mut turns, acknowledged) = self.turns.get(&client).cloned().unwrap_or_default();
        if run.sequence.first > turns.len() as u64 {
            return Ok(vec![Fate::OutOfOrder; run.ordinals.len()]);
        }
        let mut fates = Vec::new();
        for (number, ordinal) in (run.sequence.first..).zip(run.ordinals.clone()) {
            let key = session_key(client, number);
            match turns.get(number as usize) {
                Some(_) if number < acknowledged => fates.push(Fate::Forgotten),
                Some(first) => fates.push(Fate::Again(Name::Key(key), *first)),
                None => {
                    let command = Command {
                        body: Bytes::copy_from_slice(batch.body(ordinal)),
                        key: Some(key),
                        caller: None,
                    };
                    fates.extend(self.command(index, ordinal as u32, command)?);
                    turns.push(index);
                }
            }
        }
        self.turns
            .insert(client, (turns, acknowledged.max(run.sequence.acknowledged)));
        Ok(fates)
    }

    fn command(
        &mut self,
        index: Index,
        ordinal: u32,
        command: Command,
    ) -> Result<Option<Fate>, Violation> {
        let name = Name::of(&command);
        let text = String::from_utf8_lossy(&command.body).into_owned();
        if self.refused.contains(&name) {
            return Err(Violation {
                invariant: NAME,
                detail: format!("`{text}` is at {index}, but was called not applied"),
            });
        }
        if !self.runs {
            return Ok(None);
        }
        let first = command.key.and_then(|key| self.state.sessions.get(&key));
        let first = first.copied();
        if first.is_none() && text != TRAP && self.skipped.contains(&index) {
            self.state.skip(index, &command);
            let effect = Effect {
                index,
                outcome: Outcome::Skipped,
                upgrades: self.upgrades,
                reads: false,
            };
            self.effects.entry(name.clone()).or_default().push(effect);
            self.log.push((index, ordinal, command));
            return Ok(Some(Fate::First(name, index)));
        }
        let outcome = self.state.apply(index, &command);
        self.log.push((index, ordinal, command));
        let outcome = match (outcome, first) {
            (Some(outcome), _) => outcome,
            (None, Some(first)) => return Ok(Some(Fate::Again(name, first))),
            (None, None) => return Ok(Some(Fate::Trap)),
        };
        let effects = self.effects.entry(name.clone()).or_default();
        if let (Name::Body(_), Some(Effect { index: first, .. })) = (&name, effects.first()) {
            return Err(Violation {
                invariant: NAME,
                detail: format!("`{text}` takes effect at {first} and at {index}"),
            });
        }
        let effect = Effect {
            index,
            outcome,
            upgrades: self.upgrades,
            reads: text.starts_with("get "),
        };
        effects.push(effect);
        Ok(Some(Fate::First(name, index)))
    }

    /// Checks the outcome that a client received.
    pub(super) fn acknowledged(&self, command: &Command, index: Index, outcome: &Outcome) -> Check {
        let text = String::from_utf8_lossy(&command.body);
        let trapped = Outcome::Failed(FailureClass::Trap);
        if text == TRAP && (*outcome == trapped || *outcome == Outcome::Skipped) {
            return Ok(());
        }
        let said = unversioned(&text, outcome);
        let is_said = |effect: &Effect| effect.index == index && effect.outcome == said;
        match self.effects.get(&Name::of(command)) {
            Some(effects) if effects.iter().any(is_said) => Ok(()),
            Some(effects) => violated(
                NAME,
                format!("`{text}` was called {outcome:?} at {index}, but is {effects:?}"),
            ),
            None => violated(
                NAME,
                format!("`{text}` was called applied at {index}, but is lost"),
            ),
        }
    }

    /// Checks a command that was reported to its client as not applied.
    pub(super) fn refused(&mut self, command: &Command) -> Check {
        if command.body == TRAP {
            return Ok(());
        }
        let name = Name::of(command);
        let effect = self.effects.get(&name).and_then(|all| all.first());
        if let Some(Effect { index: at, .. }) = effect {
            let text = String::from_utf8_lossy(&command.body);
            return violated(
                NAME,
                format!("`{text}` was called not applied, but is at {at}"),
            );
        }
        self.refused.insert(name);
        Ok(())
    }

    /// Returns the committed commands for the history checker. A skipped command never takes effect, even if it is
    /// resent.
    pub(super) fn log(&self, group: GroupId) -> Vec<Logged> {
        let logged = |(index, ordinal, command): &(Index, u32, Command)| Logged {
            group: group.0.to_string(),
            index: *index,
            ordinal: *ordinal,
            session: command.key.map(session_of),
            body: String::from_utf8_lossy(&command.body).into_owned(),
        };
        let was_skipped = |command: &Command| {
            let effects = self.effects.get(&Name::of(command));
            let mut effects = effects.into_iter().flatten();
            effects.any(|effect| effect.outcome == Outcome::Skipped)
        };
        let is_done = |(index, _, command): &&(Index, u32, Command)| {
            !self.skipped.contains(index) && !was_skipped(command)
        };
        self.log.iter().filter(is_done).map(logged).collect()
    }
}

impl State {
    /// Marks a command as skipped.
    fn skip(&mut self, index: Index, command: &Command) {
        if let Some(key) = command.key {
            self.sessions.entry(key).or_insert(index);
        }
    }

    /// Applies a client command with the semantics of `NativeKv`. Returns `None` if it has no effect.
    fn apply(&mut self, index: Index, command: &Command) -> Option<Outcome> {
        let text = String::from_utf8_lossy(&command.body);
        if text == TRAP {
            return None;
        }
        if let Some(key) = command.key {
            if self.sessions.contains_key(&key) {
                return None;
            }
            self.sessions.insert(key, index);
        }
        let Some((key, action)) = Action::parse(&text) else {
            return Some(Outcome::Refused(b"unknown command".to_vec()));
        };
        let results = action.apply(self.map.get(key).map(String::as_str));
        match results.value {
            Some(value) => self.map.insert(key.into(), value),
            None => self.map.remove(key),
        };
        Some(match results.outcome {
            HistoryOutcome::Done => Outcome::Ok(Vec::new()),
            HistoryOutcome::Value(value) => Outcome::Ok(value.into_bytes()),
            HistoryOutcome::Missing => Outcome::Refused(b"no such key".to_vec()),
            HistoryOutcome::Mismatch => Outcome::Refused(b"cas failed".to_vec()),
            HistoryOutcome::NotANumber => Outcome::Refused(b"not a number".to_vec()),
        })
    }
}

/// Strips the state machine's version prefix from the outcome of a `get`.
fn unversioned(text: &str, outcome: &Outcome) -> Outcome {
    match outcome {
        Outcome::Ok(value) if text.starts_with("get ") => {
            Outcome::Ok(crate::client::unversioned(value).to_vec())
        }
        outcome => outcome.clone(),
    }
}
