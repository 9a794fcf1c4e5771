//! What the host keeps for a machine with methods: its timers and its events. They are replicated, outlast upgrades, and
//! change only by the effects of commands that have succeeded.

use std::collections::BTreeSet;

use bytes::Bytes;
use coracle_contract::{
    Effect, Environment, FILL_INDEXES, Limits, MethodKind, ON_MEMBERS, ON_START, Schema, method_of,
};
use coracle_proto::{Configuration, Index, NodeId, ReplicaId};
use serde::{Deserialize, Serialize};

use super::effects::Change;
use super::timers::{Place, TimerLog, TimerStatus, Timers};
use crate::events::{Event, Events, Marks, mixed};

/// The methods for which the host sets timers.
const HOOKS: [&str; 3] = [ON_START, ON_MEMBERS, FILL_INDEXES];

/// The tables of one fsm.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Tables {
    timers: Timers,
    events: Events,
    /// The machine has the method [`ON_MEMBERS`].
    hears_members: bool,
}

/// A part of the tables in a snapshot. New variants go to the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum TableRecord {
    /// The first one.
    Head {
        log: TimerLog,
        marks: Marks,
        hears_members: bool,
    },
    Timer {
        command: Vec<u8>,
        place: Place,
        is_dormant: bool,
    },
    /// The next of the events that are kept.
    Event(Event),
}

/// A picture of the tables of a machine with methods.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TableStatus {
    pub timers: TimerStatus,
    /// The number of the next event.
    pub events: u64,
}

impl Tables {
    /// Those of an fsm that gets methods at the entry `index`. It may have had some before, and events that are lost.
    pub(super) fn behind_upgrade(index: Index) -> Self {
        let mut tables = Self::default();
        tables.events.reset(index);
        tables
    }

    /// The commands of the timers that the machine has set, and not the host.
    pub(super) fn own_timers(&self) -> impl Iterator<Item = &Bytes> {
        let all = self.timers.all().map(|(command, ..)| command);
        all.filter(|it| !is_hook(it))
    }

    /// The commands of those for which a plugin with this schema, or without one, has no method.
    pub(super) fn stranded(&self, schema: Option<&Schema>) -> impl Iterator<Item = &Bytes> {
        self.own_timers().filter(move |command| {
            let method = schema.and_then(|it| it.method(method_of(command)));
            method.is_none_or(|it| it.kind == MethodKind::Query)
        })
    }

    /// Cancels them, and answers how many they were.
    pub(super) fn drop_stranded(&mut self, schema: Option<&Schema>) -> usize {
        let stranded: Vec<_> = self.stranded(schema).cloned().collect();
        stranded.iter().for_each(|it| self.timers.cancel(it));
        stranded.len()
    }

    /// Takes back the hooks that an upgrade has just set and that the old plugin, with the schema `before`, does not have.
    pub(super) fn undo_begin(&mut self, before: &Schema) {
        self.hears_members = before.method(ON_MEMBERS.as_bytes()).is_some();
        for name in HOOKS.map(str::as_bytes) {
            if before.method(name).is_none() {
                self.timers.cancel(name);
            }
        }
    }

    pub(super) fn timers(&self) -> &Timers {
        &self.timers
    }

    pub(super) fn events(&self) -> &Events {
        &self.events
    }

    pub(super) fn events_mut(&mut self) -> &mut Events {
        &mut self.events
    }

    /// Memory that they take.
    pub(super) fn bytes(&self) -> u64 {
        self.timers.bytes() + self.events.bytes()
    }

    pub(super) fn status(&self) -> TableStatus {
        TableStatus {
            timers: self.timers.status(),
            events: self.events.next(),
        }
    }

    /// Takes in what the calls of the entry with this environment have done. Answers a digest of that, for the chain.
    pub(super) fn record(
        &mut self,
        entry: &Environment,
        changes: &[Change],
        limits: &Limits,
    ) -> u64 {
        let mut digest = 0;
        for change in changes {
            match change {
                Change::Fired {
                    command,
                    due,
                    outcome,
                } => self.timers.fired(command, *due, outcome),
                Change::Effect(_, Effect::Emit { topic, data }) => {
                    self.events.push((entry.index, entry.time), topic, data);
                    self.events.trim(limits.event_bytes);
                }
                Change::Effect(_, Effect::Set { due, command }) => {
                    digest = mixed(digest, &[command, &due.to_le_bytes()]);
                    self.timers.set(command, *due, entry.time);
                }
                Change::Effect(_, Effect::Cancel { command }) => {
                    digest = mixed(digest, &[command]);
                    self.timers.cancel(command);
                }
                Change::Overdue { command, ready } => self.timers.bring_forward(command, *ready),
            }
        }
        mixed(digest, &[&self.events.digest().to_le_bytes()])
    }

    /// A plugin with this schema begins at the entry with this environment: by a creation, an upgrade or a restore.
    pub(super) fn begin(&mut self, entry: &Environment, schema: &Schema) {
        self.hears_members = schema.method(ON_MEMBERS.as_bytes()).is_some();
        for hook in HOOKS {
            if schema.method(hook.as_bytes()).is_some() {
                self.call_soon(hook, entry);
            } else {
                self.timers.cancel_method(hook, false);
            }
        }
    }

    /// Has [`ON_START`] and [`FILL_INDEXES`] called, if a plugin with this schema has them.
    pub(super) fn start(&mut self, entry: &Environment, schema: &Schema) {
        for hook in [ON_START, FILL_INDEXES] {
            if schema.method(hook.as_bytes()).is_some() {
                self.call_soon(hook, entry);
            }
        }
    }

    fn call_soon(&mut self, hook: &str, entry: &Environment) {
        self.timers
            .set(hook.as_bytes(), entry.time.max(1), entry.time);
    }

    /// The fsm goes on with another plugin or other limits from the entry with this environment.
    pub(super) fn go_on(&mut self, entry: &Environment, limits: &Limits) {
        // The machine may have heard of later members since.
        if self.timers.cancel_method(ON_MEMBERS, true) {
            self.call_soon(ON_MEMBERS, entry);
        }
        self.timers.revive();
        self.events.stir(entry.index);
        self.events.trim(limits.event_bytes);
    }

    /// The entry at `index` has replaced the state by one that had these timers. Events follow the log and not the state.
    pub(super) fn replace(&mut self, index: Index, saved: Option<Self>) {
        self.timers = saved.map(|it| it.timers).unwrap_or_default();
        // Those were the members of another time, or of another group.
        self.timers.cancel_method(ON_MEMBERS, false);
        self.timers.revive();
        self.events.reset(index);
    }

    /// The time of the group has come back to `now`.
    pub(super) fn rewind(&mut self, now: u64) {
        self.timers.rewind(now, is_hook);
    }

    /// The group has these members from an entry on, at which its time is `now`.
    pub(super) fn configure(&mut self, configuration: &Configuration, now: u64) {
        if self.hears_members && configuration.outgoing.is_empty() {
            self.timers.cancel(ON_MEMBERS.as_bytes());
            self.timers
                .set(&members_call(configuration), now.max(1), now);
        }
    }

    /// For a snapshot.
    pub(super) fn records(&self) -> impl Iterator<Item = TableRecord> {
        let head = TableRecord::Head {
            log: self.timers.log().clone(),
            marks: self.events.marks(),
            hears_members: self.hears_members,
        };
        let timers = self.timers.all();
        let timers = timers.map(|(command, place, is_dormant)| TableRecord::Timer {
            command: command.to_vec(),
            place,
            is_dormant,
        });
        let events = self.events.kept().cloned().map(TableRecord::Event);
        std::iter::once(head).chain(timers).chain(events)
    }

    /// Takes the next record of a snapshot in.
    pub(super) fn restore(&mut self, record: TableRecord) {
        match record {
            TableRecord::Head {
                log,
                marks,
                hears_members,
            } => {
                *self = Self {
                    timers: Timers::with_log(log),
                    events: Events::with_marks(marks),
                    hears_members,
                };
            }
            TableRecord::Timer {
                command,
                place,
                is_dormant,
            } => self.timers.restore(&command, place, is_dormant),
            TableRecord::Event(event) => self.events.restore(event),
        }
    }
}

pub(super) fn is_hook(command: &[u8]) -> bool {
    HOOKS.map(str::as_bytes).contains(&method_of(command))
}

/// The call that tells a machine of these members. The bare name [`ON_MEMBERS`] in the table stands for that of the
/// members at the time when it fires.
pub(super) fn members_call(configuration: &Configuration) -> Bytes {
    let list = |replicas: &BTreeSet<ReplicaId>| {
        let nodes: BTreeSet<NodeId> = replicas.iter().map(|it| it.node).collect();
        let nodes: Vec<_> = nodes.iter().map(|node| node.0.to_string()).collect();
        nodes.join(",")
    };
    let voters = list(&(&configuration.voters - &configuration.witnesses));
    let (learners, witnesses) = (
        list(&configuration.learners),
        list(&configuration.witnesses),
    );
    let index = configuration.index;
    format!(
        r#"{ON_MEMBERS} {{"index":{index},"learners":[{learners}],"voters":[{voters}],"witnesses":[{witnesses}]}}"#
    )
    .into()
}
