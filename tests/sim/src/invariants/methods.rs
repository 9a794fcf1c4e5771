//! An independent reference model of a state machine with methods. From the committed log it computes each command's
//! outcome, the timers and rows after each entry, and every event. Replicas, clients, watchers and waiters are checked
//! against the model.
//!
//! For simplicity, the model runs one command at a time on a copy of the state, keeps timers in a list, and retains all
//! events.

mod checks;
mod rows;
mod state;

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::{Digest, MachineSpec};
use coracle_driver::payload::{Batch, Body, decode};
use coracle_driver::task::Outcome;
use coracle_driver::version::ClusterVersion;
use coracle_proto::{Configuration, Entry, EntryKind, GroupId, Index, ReplicaId};

use super::freeze::Freeze;
use super::{Invariants, shadow};
use rows::{Rows, Totals};
pub(super) use state::is_set;
use state::{State, Timer};

/// The prefix of the commands that this model checks. Other commands use separate keys and produce no effects.
pub(crate) const PREFIX: &str = "note ";

/// The number of undone timers after which an entry fires no more (`docs/reference/limits.md`).
const MAX_UNDONE: usize = 16;

/// The maximum number of timers that one entry fires.
const MAX_FIRED: usize = 2048;

/// The bytes charged per event in addition to its contents (`docs/reference/limits.md`).
const EVENT_OVERHEAD: usize = 96;

/// The reference models of all groups in a run.
#[derive(Debug, Default)]
pub(crate) struct MethodModels {
    groups: BTreeMap<GroupId, MethodModel>,
    /// The state in each exported snapshot.
    images: BTreeMap<Digest, State>,
}

/// The reference model of one group.
#[derive(Debug, Default)]
pub(crate) struct MethodModel {
    /// The number of entries applied to the model.
    read: usize,
    skipped: BTreeSet<Index>,
    is_created: bool,
    /// The machine's spec. `None` before the fsm is created and after it is retired.
    spec: Option<MachineSpec>,
    time: u64,
    version: ClusterVersion,
    members: Configuration,
    state: State,
    /// The cached totals and the rows that they were computed from. Most entries change no rows.
    summed: (Rows, Totals),
    /// Timers that have fired without success since the last upgrade.
    failed: u64,
    /// All events, indexed by sequence number.
    events: Vec<Event>,
    /// The number of the oldest event that replicas must retain, and the total bytes from that event on.
    kept: (usize, u64),
    /// The oldest retained event after each entry at which the machine exists.
    oldest: BTreeMap<Index, usize>,
    freeze: Freeze,
    /// The indexes of upgrades and restores.
    stirs: Vec<Index>,
    /// The expected tables after each entry at which the machine exists.
    tables: BTreeMap<Index, Tables>,
    /// The tables as computed before a skip, from the skipped entry to the skip entry. A replica that has not seen the
    /// skip may pass through these states, and starts over when it does.
    disputed: BTreeMap<Index, Vec<Tables>>,
    /// The outcome of each command at each index where it ran. `None` is a success with a random result.
    outcomes: BTreeMap<(String, Index), Option<Outcome>>,
    /// The index at which each idempotency key was consumed.
    used: BTreeSet<([u8; 16], Index)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Event {
    index: Index,
    time: u64,
    /// The topic and data, or `None` for a reset, which also takes a sequence number.
    said: Option<(String, String)>,
}

/// The summary that a replica reports of its tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Tables {
    pending: u64,
    next: Option<u64>,
    dormant: u64,
    refused: u64,
    failed: u64,
    events: u64,
    event_bytes: u64,
    rows: Totals,
}

impl Event {
    fn size(&self) -> u64 {
        let size = |(topic, data): &(String, String)| EVENT_OVERHEAD + topic.len() + data.len();
        self.said.as_ref().map_or(0, size) as u64
    }
}

impl MethodModels {
    /// Returns a group's model, updated with all entries known to be committed.
    pub(crate) fn of(&mut self, invariants: &Invariants, group: GroupId) -> &MethodModel {
        let meaning = self.groups.entry(group).or_default();
        meaning.read_on(invariants, group, Index::MAX, &self.images);
        meaning
    }

    /// Records an exported snapshot of this group at `last`.
    pub(crate) fn exported(
        &mut self,
        invariants: &Invariants,
        group: GroupId,
        (image, last): (Digest, Index),
    ) {
        let skipped = self.of(invariants, group).skipped.clone();
        let mut then = MethodModel::without(skipped);
        then.read_on(invariants, group, last, &self.images);
        self.images.insert(image, then.state);
    }

    /// Returns a timer that is due at `time`, according to the entries modelled so far.
    pub(crate) fn due_at(&self, group: GroupId, time: u64) -> Option<&str> {
        let meaning = self
            .groups
            .get(&group)
            .filter(|model| model.spec.is_some())?;
        let first = meaning.state.pending().next();
        first
            .filter(|timer| timer.ready <= time)
            .map(|timer| &*timer.command)
    }
}

impl MethodModel {
    fn without(skipped: BTreeSet<Index>) -> Self {
        Self {
            skipped,
            ..Self::default()
        }
    }

    fn read_on(
        &mut self,
        invariants: &Invariants,
        group: GroupId,
        through: Index,
        images: &BTreeMap<Digest, State>,
    ) {
        let Some(group) = invariants.groups.get(&group) else {
            return;
        };
        let history = &group.state_machine_safety;
        let entries = history.entries(through.min(history.last()));
        while let Some(entry) = entries.get(self.read) {
            if self.read == 0 {
                self.members = group.membership.at(0).cloned().unwrap_or_default();
            }
            self.read += 1;
            self.take(entry, images);
        }
    }

    fn take(&mut self, entry: &Entry, images: &BTreeMap<Digest, State>) {
        let index = entry.index;
        if let Some(members) = shadow::configuration(entry) {
            self.configure(members);
        } else if entry.kind == EntryKind::Normal
            && let Ok(payload) = decode(&entry.payload)
        {
            self.version = self.version.max(payload.version());
            let is_rewind = matches!(payload.body, Body::Rewind | Body::RewindWithHooks);
            self.time = payload.time.max(if is_rewind { 0 } else { self.time });
            if let Some(body) = self.freeze.translate(payload.body, &mut self.time) {
                self.take_body(index, body, images);
            }
        }
        if self.summed.0 != self.state.rows {
            self.summed = (self.state.rows.clone(), self.state.rows.totals());
        }
        if let Some(spec) = &self.spec {
            let pending = self.state.pending().count();
            let refused = self
                .state
                .timers
                .iter()
                .filter(|timer| timer.is_refused)
                .count();
            let tables = Tables {
                pending: pending as u64,
                next: self.state.pending().next().map(|timer| timer.ready),
                dormant: (self.state.timers.len() - pending - refused) as u64,
                refused: refused as u64,
                failed: self.failed,
                events: self.events.len() as u64,
                event_bytes: spec.limits.event_bytes,
                rows: self.summed.1,
            };
            self.tables.insert(index, tables);
            while self.kept.1 > tables.event_bytes {
                let (oldest, bytes) = self.kept;
                self.kept = (oldest + 1, bytes - self.events[oldest].size());
            }
            self.oldest.insert(index, self.kept.0);
        }
    }

    fn take_body(&mut self, index: Index, body: Body, images: &BTreeMap<Digest, State>) {
        let last_skipped = self.skipped.last().copied().unwrap_or(0);
        match (body, self.spec.clone()) {
            (Body::Skip { index: skipped }, _) if last_skipped < skipped && skipped < index => {
                self.skip(skipped);
            }
            (Body::Create(spec), _) if !self.is_created => self.begin(spec),
            (Body::Retire, _) => (self.is_created, self.spec) = (true, None),
            (Body::Commands(batch), Some(spec)) => self.apply(index, &batch, &spec),
            (Body::Timers { .. }, Some(spec)) => self.fire(index, &spec, None),
            (Body::OrderedTimers { least_step, .. }, Some(spec)) => {
                self.fire(index, &spec, Some(least_step));
            }
            (Body::RewindWithHooks, _) => self.state.rewind(self.time),
            _ if self.skipped.contains(&index) => {}
            (Body::Activate(spec), Some(_)) if !is_set(&spec, "restore") => self.go_on(index, spec),
            (Body::Restore { image, .. }, Some(spec)) => {
                self.state = images.get(&image).cloned().unwrap_or_default();
                self.state.forget_members();
                self.emit(index, None);
                self.go_on(index, spec);
            }
            _ => {}
        }
    }

    /// Resets the model so that the log is replayed without the entry at `index`.
    fn skip(&mut self, index: Index) {
        let mut before = std::mem::take(self);
        before.skipped.insert(index);
        (self.skipped, self.disputed) = (before.skipped, before.disputed);
        for (index, tables) in before.tables.split_off(&index) {
            self.disputed.entry(index).or_default().push(tables);
        }
    }

    /// Returns true if a replica may have reached `index` by applying an entry that was later skipped.
    pub(crate) fn is_disputed(&self, index: Index) -> bool {
        self.disputed.contains_key(&index)
    }

    fn begin(&mut self, spec: MachineSpec) {
        self.state.rows.stamp(&spec);
        if is_set(&spec, "hooks") {
            self.state.set("on_start", self.time, self.time);
            self.state.set("on_members", self.time, self.time);
        } else {
            self.state.cancel("on_start");
            self.state.forget_members();
        }
        (self.is_created, self.spec) = (true, Some(spec));
    }

    fn go_on(&mut self, index: Index, spec: MachineSpec) {
        self.begin(spec);
        self.state.forget_dormant_members();
        (self.state.timers.iter_mut()).for_each(|timer| timer.is_dormant = timer.is_refused);
        self.failed = 0;
        self.stirs.push(index);
    }

    fn configure(&mut self, members: Configuration) {
        self.members = members;
        let hears = self.spec.as_ref().is_some_and(|spec| is_set(spec, "hooks"));
        if hears && self.members.outgoing.is_empty() {
            self.state.cancel("on_members");
            self.state.set(&self.members_call(), self.time, self.time);
        }
    }

    fn members_call(&self) -> String {
        let members = &self.members;
        let nodes =
            |of: &BTreeSet<ReplicaId>| Vec::from_iter(of.iter().map(|replica| replica.node.0));
        let arguments = serde_json::json!({
            "index": members.index,
            "learners": nodes(&members.learners),
            "voters": nodes(&(&members.voters - &members.witnesses)),
            "witnesses": nodes(&members.witnesses),
        });
        format!("on_members {arguments}")
    }

    fn apply(&mut self, index: Index, batch: &Batch, spec: &MachineSpec) {
        for (ordinal, header) in batch.headers().iter().enumerate() {
            let command = String::from_utf8_lossy(batch.body(ordinal)).into_owned();
            let is_repeated = header.key.is_some_and(|key| self.state.keys.contains(&key));
            if !command.starts_with(PREFIX) || is_repeated {
                continue;
            }
            let place = (command, index);
            // Two attempts in the same batch run only once.
            let outcome = match self.outcomes.get(&place) {
                Some(outcome) => outcome.clone(),
                None if self.skipped.contains(&index) => Some(Outcome::Skipped),
                None => self.call(index, (&place.0, self.time), spec).0,
            };
            let stays_open =
                batch.is_tentative(ordinal) && matches!(outcome, Some(Outcome::NotYet(_)));
            if let Some(key) = header.key.filter(|_| !stays_open) {
                self.state.keys.insert(key);
                self.used.insert((key, index));
            }
            self.outcomes.insert(place, outcome);
        }
    }

    /// Fires the due timers. With `least_step`, a timer that they set counts as set at their due time, as if they had
    /// not been delayed.
    fn fire(&mut self, index: Index, spec: &MachineSpec, least_step: Option<u64>) {
        let (before, mut overdue) = (self.state.timers_set, BTreeSet::new());
        let mut undone = 0;
        for _ in 0..MAX_FIRED {
            let may_fire =
                |timer: &&Timer| timer.number <= before || overdue.contains(&timer.number);
            let first = self.state.pending().find(may_fire).cloned();
            let Some(mut timer) = first.filter(|timer| timer.ready <= self.time) else {
                return;
            };
            self.state.timers.retain(|other| *other != timer);
            let set = self.state.timers_set;
            let (outcome, is_undone) = match &*timer.command {
                _ if self.skipped.contains(&index) => (Some(Outcome::Skipped), false),
                "on_members" => self.call(index, (&self.members_call(), timer.due), spec),
                command => self.call(index, (command, timer.due), spec),
            };
            if let Some(least_step) = least_step {
                overdue.extend(self.state.backdate(set, &timer, least_step, self.time));
            }
            undone += usize::from(is_undone);
            self.failed += u64::from(!matches!(outcome, None | Some(Outcome::Ok(_))));
            // From the cluster version 0.5 on, no timer disappears unless it has succeeded.
            timer.is_refused = self.version >= ClusterVersion::V0_5
                && matches!(outcome, Some(Outcome::Refused(_) | Outcome::NotYet(_)));
            let has_no_result = matches!(
                outcome,
                Some(Outcome::Failed(_) | Outcome::BadCall(_) | Outcome::Skipped)
            );
            if has_no_result || timer.is_refused {
                timer.is_dormant = true;
                self.state.insert(timer);
            }
            if undone == MAX_UNDONE || matches!(outcome, Some(Outcome::Failed(_))) {
                return;
            }
        }
    }

    /// Runs a command. Returns its outcome, and whether the product must undo it.
    fn call(
        &mut self,
        index: Index,
        (command, due): (&str, u64),
        spec: &MachineSpec,
    ) -> (Option<Outcome>, bool) {
        match self.state.after(command, (self.time, due), spec) {
            Ok(done) => {
                (self.state.numbers, self.state.timers) = (done.state.numbers, done.state.timers);
                (done.events.into_iter()).for_each(|said| self.emit(index, Some(said)));
                self.state.timers_set = done.state.timers_set;
                self.state.rows = done.state.rows;
                (done.result.map(|result| Outcome::Ok(result.into())), false)
            }
            Err((outcome, is_undone)) => (Some(outcome), is_undone),
        }
    }

    fn emit(&mut self, index: Index, said: Option<(String, String)>) {
        let time = self.time;
        let event = Event { index, time, said };
        self.kept = match event.said {
            Some(_) => (self.kept.0, self.kept.1 + event.size()),
            None => (self.events.len() + 1, 0),
        };
        self.events.push(event);
    }
}
