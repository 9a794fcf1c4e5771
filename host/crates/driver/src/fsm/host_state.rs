//! The timers, events and links that the host keeps for a machine with methods.
//!
//! This state is replicated and survives upgrades. A command's effects are applied to it only on success.
//!
//! A timer is *dormant* if its method has failed: it is kept, but does not fire until it is retried. An fsm's *mark*
//! records its progress in its last two-phase operation. The *outcome chain* is a running hash of the results of
//! applied entries; replicas compare its latest value, the *head*, to detect divergence. A *link* is a queue of
//! messages from an fsm to another fsm or to a webhook (a *hook*).

mod failed_work;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use coracle_contract::{
    Callback, Effect, Environment, FILL_INDEXES, LINK_TOPIC_PREFIX, Limits, MachineSpec,
    MethodKind, ON_MEMBERS, ON_START, Schema, answered_link, method_of, takes_answers,
    timer_values,
};
use coracle_proto::{Configuration, Index, LogId, NodeId, ReplicaId};
use serde::{Deserialize, Serialize};

use super::effects::Change;
use super::timers::{FiringOrder, TimerDraft, TimerLog, TimerStatus, Timers, refusal_reason};
use crate::events::{Event, Events, StreamMetadata, mix_digest};
use crate::links::{LinkEntry, LinkRecord, LinkView, Links, Outgoing, Settled, Settlement};
use crate::task::Outcome;
use crate::version::ClusterVersion;

/// The methods for which the host itself sets timers.
const HOST_TIMERS: [&str; 3] = [ON_START, ON_MEMBERS, FILL_INDEXES];

/// The timers, events and links of one fsm.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct HostState {
    timers: Timers,
    events: Events,
    /// The machine has the method [`ON_MEMBERS`].
    observes_members: bool,
    /// The links, or `None` if the fsm never had one and so behaves as in releases without messages.
    links: Option<Links>,
    /// The links that a two-phase operation has *sealed*: sends on them must wait. Snapshots store this set in the
    /// mark.
    sealed: BTreeSet<String>,
    /// Whether the current entry has discarded failed work, as the rules of 0.4 demand. False between entries.
    has_discarded: bool,
}

/// A part of the host state in a snapshot. New variants go to the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum HostRecord {
    /// The first record.
    Head {
        log: TimerLog,
        marks: StreamMetadata,
        observes_members: bool,
    },
    Timer {
        command: Vec<u8>,
        place: FiringOrder,
        is_dormant: bool,
    },
    /// A retained event. Events are stored in order.
    Event(Event),
    /// A part of the links, which needs the feature `messages`.
    Link(LinkRecord),
    /// A timer waits for queue space on a link.
    Blocked { command: Vec<u8>, link: String },
    /// A timer's method has refused or waited. Requires the cluster version 0.5.
    Refused { command: Vec<u8>, reason: String },
}

/// The status of a machine's timers and events. It does not cover tables of rows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TableStatus {
    pub timers: TimerStatus,
    /// The number of the next event.
    pub events: u64,
    /// The number of failed messages. The status that travels between nodes omits it.
    #[serde(skip)]
    pub failed_messages: u64,
}

impl HostState {
    /// Creates the host state of an fsm that gains methods at `index`. Events from earlier plugins count as lost.
    pub(super) fn after_upgrade(index: Index) -> Self {
        let mut host_state = Self::default();
        host_state.events.reset(index);
        host_state
    }

    /// The commands of the timers that the machine has set, and not the host.
    pub(super) fn own_timers(&self) -> impl Iterator<Item = &Bytes> {
        let all = self.timers.all().map(|(command, ..)| command);
        all.filter(|command| !is_host_timer(command))
    }

    /// Returns the commands of the timers that could not fire under `schema`, because their method is missing or is a
    /// query.
    pub(super) fn stranded(&self, schema: Option<&Schema>) -> impl Iterator<Item = &Bytes> {
        self.own_timers()
            .filter(move |command| !can_fire(schema, command))
    }

    /// Counts, by method name, the timers that can fire under the schema `old`, but not under `new`.
    pub(super) fn newly_stranded(
        &self,
        old: Option<&Schema>,
        new: Option<&Schema>,
    ) -> BTreeMap<String, u64> {
        let mut counts = BTreeMap::new();
        for command in self.stranded(new).filter(|command| can_fire(old, command)) {
            let method = String::from_utf8_lossy(method_of(command));
            *counts.entry(method.into_owned()).or_default() += 1;
        }
        counts
    }

    /// Cancels the [stranded](Self::stranded) timers and returns their number.
    pub(super) fn drop_stranded(&mut self, schema: Option<&Schema>) -> usize {
        let stranded: Vec<_> = self.stranded(schema).cloned().collect();
        stranded
            .iter()
            .for_each(|command| self.timers.cancel(command));
        stranded.len()
    }

    /// Returns whether the entry that has just been applied discarded failed work.
    pub(super) fn take_discarded(&mut self) -> bool {
        std::mem::take(&mut self.has_discarded)
    }

    /// Cancels the host timers that an upgrade has just set, if the old plugin with the schema `before` lacks their
    /// methods.
    pub(super) fn undo_begin(&mut self, before: &Schema) {
        self.observes_members = before.method(ON_MEMBERS.as_bytes()).is_some();
        for name in HOST_TIMERS.map(str::as_bytes) {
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

    pub(super) fn links(&self) -> Option<&Links> {
        self.links.as_ref()
    }

    pub(super) fn queue(&self, link: &str) -> Option<&Outgoing> {
        self.links()?.outgoing(link)
    }

    pub(super) fn links_mut(&mut self) -> Option<&mut Links> {
        self.links.as_mut()
    }

    /// Returns a view of the links after the entry `index`, or `None` if the fsm never had a link.
    pub(super) fn link_view(&self, index: Index) -> Option<LinkView> {
        Some(LinkView {
            index,
            links: self.links.clone()?,
            answers: self.timers.answers().clone(),
            ..LinkView::default()
        })
    }

    /// Returns the size limit of the timers in bytes. Answers count against their links instead.
    pub(super) fn timer_limit(&self, limits: &Limits) -> u64 {
        let answers = self
            .links
            .iter()
            .flat_map(|_| self.timers.answers().values());
        limits
            .timer_bytes
            .saturating_add(answers.map(|pending| pending.bytes).sum())
    }

    pub(super) fn draft(&self, limits: &Limits) -> TimerDraft<'_> {
        TimerDraft::new(&self.timers, self.timer_limit(limits))
    }

    /// The callbacks of the messages that have no answer yet.
    pub(super) fn callbacks(&self) -> impl Iterator<Item = &Callback> {
        let queues = self.links.iter().flat_map(Links::all_outgoing);
        let queued = queues.flat_map(|(_, queue)| queue.messages(0));
        queued.filter_map(|(_, message)| message.callback.as_ref())
    }

    /// The reason to refuse an upgrade to `spec`, if its plugin would read a pending duration in another unit.
    pub(super) fn misread_duration(
        &self,
        spec: &MachineSpec,
        old: Option<&Schema>,
        new: Option<&Schema>,
    ) -> Option<String> {
        let (old, new) = (old?, new.filter(|new| timer_values::is_enabled(spec, new))?);
        let commands = self
            .own_timers()
            .map(|command| &command[..])
            .chain(self.callbacks().map(|callback| &callback.command[..]));
        let (method, path) = timer_values::misread_duration(old, new, commands)?;
        Some(format!(
            "it would read the duration `{path:.80}` of a pending call to `{method}` in another unit: \
             declare a number instead, or upgrade after such timers and callbacks have run"
        ))
    }

    /// Counts, by method name, the received and expected answers that have no timer method in `schema`.
    pub(super) fn stranded_answers(&self, schema: Option<&Schema>) -> BTreeMap<String, u64> {
        let mut counts = BTreeMap::new();
        if self.links.is_none() {
            return counts;
        }
        let awaited = self.callbacks().map(|callback| &callback.command[..]);
        let timers = self.own_timers().map(|command| &command[..]);
        let calls = awaited.chain(timers.filter(|command| answered_link(command).is_some()));
        for call in calls.filter(|call| !takes_answers(schema, call)) {
            *counts
                .entry(String::from_utf8_lossy(method_of(call)).into_owned())
                .or_default() += 1;
        }
        counts
    }

    /// Applies an entry about links, whose time is `now`. Receipts that are applied again change nothing.
    pub(super) fn apply_link(
        &mut self,
        position: LogId,
        now: u64,
        entry: &LinkEntry,
        version: ClusterVersion,
    ) -> Outcome {
        if self.links.is_none() && *entry == LinkEntry::HoldAll {
            return Outcome::Done;
        }
        let links = self.links.get_or_insert_default();
        let Settled { outcome, answers } = links.apply(position, entry);
        for answer in answers {
            match answer {
                Settlement::Answer(timer) => self.timers.set(&timer, now.max(1), now),
                Settlement::Failed(message) if version >= ClusterVersion::V0_5 => {
                    links.failed_mut().push(message);
                }
                Settlement::Failed(_) => self.has_discarded = true,
            }
        }
        match entry {
            // A timer may have failed because the link was missing.
            LinkEntry::Open { .. } | LinkEntry::OpenHook { .. } | LinkEntry::Retry { .. } => {
                self.timers.revive()
            }
            LinkEntry::DropAnswers { link } => {
                let dormant = self.timers.dormant().map(|timer| timer.0.clone());
                let dormant_answers: Vec<_> = dormant
                    .filter(|command| answered_link(command) == Some(link))
                    .collect();
                dormant_answers
                    .iter()
                    .for_each(|command| self.timers.cancel(command));
            }
            _ => {}
        }
        outcome
    }

    /// Pauses all links, because the fsm may have gone back in time.
    pub(super) fn hold_links(&mut self, position: LogId) {
        if let Some(links) = &mut self.links {
            links.apply(position, &LinkEntry::HoldAll);
        }
    }

    /// Returns true if an incoming message that waits on this topic stays queued at its sender.
    pub(super) fn defers_message(&self, topic: &[u8]) -> bool {
        let link = str::from_utf8(topic)
            .ok()
            .and_then(|topic| topic.strip_prefix(LINK_TOPIC_PREFIX));
        link.and_then(|link| self.queue(link))
            .is_some_and(|queue| queue.policy.defers_incoming)
    }

    pub(super) fn is_sealed(&self, link: &str) -> bool {
        self.sealed.contains(link)
    }

    pub(super) fn set_sealed(&mut self, links: BTreeSet<String>) {
        self.sealed = links;
    }

    /// Closes a sealed link's queue, prevents its generation from being reopened, and wakes the calls that waited to
    /// send. If `give_up` is true, closes the queue even if it still has messages.
    pub(super) fn close_sealed(
        &mut self,
        (position, entry): (LogId, &Environment),
        (link, generation): (&str, u64),
        give_up: bool,
        limits: &Limits,
        version: ClusterVersion,
    ) {
        let (current, has_waiters) = self
            .queue(link)
            .map_or((0, false), |queue| (queue.generation, queue.is_full));
        if give_up {
            let close = LinkEntry::Close {
                link: link.to_owned(),
                generation: current,
            };
            self.apply_link(position, entry.time, &close, version);
        }
        let close = LinkEntry::CloseIfEmpty {
            link: link.to_owned(),
            generation: generation.max(current),
        };
        self.apply_link(position, entry.time, &close, version);
        if has_waiters {
            self.wake(entry, link, limits);
        }
    }

    /// If `outcome` waits for space on a link, marks that link as full and returns its name.
    pub(super) fn record_wait<'a>(&mut self, outcome: &'a Outcome) -> Option<&'a str> {
        let (Some(links), Outcome::NotYet(topic)) = (&mut self.links, outcome) else {
            return None;
        };
        let link = str::from_utf8(topic)
            .ok()?
            .strip_prefix(LINK_TOPIC_PREFIX)?;
        links.mark_full(link);
        links.outgoing(link).map(|_| link)
    }

    /// Wakes the commands and timers that wait for a link, if the entry has freed space on it.
    pub(super) fn release(&mut self, entry: &Environment, link: &str, limits: &Limits) {
        if self.links.as_mut().is_some_and(|links| links.release(link)) {
            self.wake(entry, link, limits);
        }
    }

    /// Wakes the commands and timers that wait for a link, because its queue has space or was removed.
    pub(super) fn wake(&mut self, entry: &Environment, link: &str, limits: &Limits) {
        self.wake_commands(entry, link, limits);
        self.timers.unblock(link);
    }

    /// Emits the event on which the commands that wait for a link are retried.
    pub(super) fn wake_commands(&mut self, entry: &Environment, link: &str, limits: &Limits) {
        let topic = format!("{LINK_TOPIC_PREFIX}{link}");
        self.events
            .push((entry.index, entry.time), topic.as_bytes(), b"null");
        self.events.trim(limits.event_bytes);
    }

    /// Replaces the links with those of a snapshot, and pauses them.
    pub(super) fn replace_links(&mut self, position: LogId, saved: Option<Links>) {
        if saved.is_some() || self.links.is_some() {
            let live = self.links.take().unwrap_or_default();
            self.links
                .insert(saved.unwrap_or_default())
                .replace(position, &live);
        }
    }

    /// The memory that the timers, events and links take.
    pub(super) fn bytes(&self) -> u64 {
        self.timers.bytes() + self.events.bytes() + self.links().map_or(0, Links::bytes)
    }

    pub(super) fn status(&self) -> TableStatus {
        TableStatus {
            timers: self.timers.status(),
            events: self.events.next(),
            failed_messages: self.links().map_or(0, |links| links.failed().count()),
        }
    }

    /// Applies an entry's changes, and returns their digest for the outcome chain.
    pub(super) fn record(
        &mut self,
        entry: &Environment,
        changes: &[Change],
        limits: &Limits,
        version: ClusterVersion,
    ) -> u64 {
        let (mut digest, mut links_with_freed_space) = (0, BTreeSet::new());
        for change in changes {
            match change {
                Change::Fired {
                    command,
                    due,
                    outcome,
                } => {
                    let link = self.links.as_ref().and_then(|_| answered_link(command));
                    let is_ok = matches!(outcome, Outcome::Ok(_));
                    let awaited = self.record_wait(outcome);
                    // Keep the timer as dormant if it waits for queue space, or carries an answer that was not handled.
                    let stays_dormant = awaited.is_some() || (link.is_some() && !is_ok);
                    let mut refusal = refusal_reason(outcome).filter(|_| !stays_dormant);
                    if version < ClusterVersion::V0_5 {
                        self.has_discarded |= refusal.take().is_some();
                    }
                    let is_kept = stays_dormant || refusal.is_some();
                    self.timers.fired(command, *due, outcome, is_kept);
                    if let Some(reason) = refusal {
                        self.timers.refuse(command, reason);
                    }
                    if let Some(link) = awaited {
                        self.timers.block(command, link);
                    }
                    links_with_freed_space.extend(link.filter(|_| is_ok));
                }
                Change::Effect(_, Effect::Send(message)) => {
                    let sent = self
                        .links
                        .as_mut()
                        .map_or(0, |links| links.send(entry, message));
                    digest = mix_digest(digest, &[&sent.to_le_bytes()]);
                }
                Change::Effect(_, Effect::Emit { topic, data }) => {
                    self.events.push((entry.index, entry.time), topic, data);
                    self.events.trim(limits.event_bytes);
                }
                Change::Effect(_, Effect::Set { due, command } | Effect::Add { due, command }) => {
                    digest = mix_digest(digest, &[command, &due.to_le_bytes()]);
                    self.timers.set(command, *due, entry.time);
                }
                Change::Effect(_, Effect::Cancel { command }) => {
                    digest = mix_digest(digest, &[command]);
                    self.timers.cancel(command);
                }
                Change::Overdue { command, ready } => self.timers.bring_forward(command, *ready),
            }
        }
        for link in links_with_freed_space {
            self.release(entry, link, limits);
        }
        mix_digest(digest, &[&self.events.digest().to_le_bytes()])
    }

    /// Sets the host timers for a plugin that starts by a creation, an upgrade or a restore.
    pub(super) fn begin(&mut self, entry: &Environment, schema: &Schema) {
        self.observes_members = schema.method(ON_MEMBERS.as_bytes()).is_some();
        for name in HOST_TIMERS {
            if schema.method(name.as_bytes()).is_some() {
                self.schedule_host_call(name, entry);
            } else {
                self.timers.cancel_method(name, false);
            }
        }
    }

    /// Schedules [`ON_START`] and [`FILL_INDEXES`], if `schema` has those methods.
    pub(super) fn start(&mut self, entry: &Environment, schema: &Schema) {
        for name in [ON_START, FILL_INDEXES] {
            if schema.method(name.as_bytes()).is_some() {
                self.schedule_host_call(name, entry);
            }
        }
    }

    fn schedule_host_call(&mut self, name: &str, entry: &Environment) {
        self.timers
            .set(name.as_bytes(), entry.time.max(1), entry.time);
    }

    /// Revives dormant timers and updates the events after a change of plugin or limits.
    pub(super) fn on_spec_changed(&mut self, entry: &Environment, limits: &Limits) {
        // A dormant membership call may be outdated, so report the current members instead.
        if self.timers.cancel_method(ON_MEMBERS, true) {
            self.schedule_host_call(ON_MEMBERS, entry);
        }
        self.timers.revive();
        self.events.wake_waiters(entry.index);
        self.events.trim(limits.event_bytes);
    }

    /// Replaces the timers with those of a restored state. Events belong to the log, so they are reset instead.
    pub(super) fn replace(&mut self, index: Index, saved: Option<Self>) {
        self.timers = saved.map(|state| state.timers).unwrap_or_default();
        // Cancel any saved membership call, which describes another time or another group.
        self.timers.cancel_method(ON_MEMBERS, false);
        self.timers.revive();
        self.events.reset(index);
    }

    /// Adjusts the timers after the group's time has been rewound to `now`.
    pub(super) fn rewind(&mut self, now: u64) {
        let has_links = self.links.is_some();
        let is_prepared = self
            .links
            .as_mut()
            .is_some_and(Links::take_rewind_preparation);
        let waiting = self.timers.blocked().filter(|_| is_prepared);
        let waiting =
            Vec::from_iter(waiting.map(|(command, link)| (command.clone(), link.clone())));
        self.timers.rewind(now, |command| {
            is_host_timer(command) || (has_links && answered_link(command).is_some())
        });
        for (command, link) in waiting {
            self.timers.block(&command, &link);
        }
    }

    /// Schedules the call that reports a membership change, unless the configuration is joint.
    pub(super) fn configure(&mut self, configuration: &Configuration, now: u64) {
        if self.observes_members && configuration.outgoing.is_empty() {
            self.timers.cancel(ON_MEMBERS.as_bytes());
            self.timers
                .set(&members_call(configuration), now.max(1), now);
        }
    }

    /// Returns the host state as snapshot records.
    pub(super) fn records(&self) -> impl Iterator<Item = HostRecord> {
        let head = HostRecord::Head {
            log: self.timers.log().clone(),
            marks: self.events.marks(),
            observes_members: self.observes_members,
        };
        let timers = self.timers.all();
        let timers = timers.map(|(command, place, is_dormant)| HostRecord::Timer {
            command: command.to_vec(),
            place,
            is_dormant,
        });
        let events = self.events.kept().cloned().map(HostRecord::Event);
        let links = self
            .links
            .iter()
            .flat_map(Links::records)
            .map(HostRecord::Link);
        let blocked = self
            .timers
            .blocked()
            .map(|(command, link)| HostRecord::Blocked {
                command: command.to_vec(),
                link: link.clone(),
            });
        let refused = self.timers.refused();
        let refused = refused.map(|(_, command, reason)| HostRecord::Refused {
            command: command.to_vec(),
            reason: reason.to_owned(),
        });
        std::iter::once(head)
            .chain(timers)
            .chain(events)
            .chain(links)
            .chain(blocked)
            .chain(refused)
    }

    /// Restores the next record of a snapshot.
    pub(super) fn restore(&mut self, record: HostRecord) {
        match record {
            HostRecord::Head {
                log,
                marks,
                observes_members,
            } => {
                *self = Self {
                    timers: Timers::with_log(log),
                    events: Events::with_metadata(marks),
                    observes_members,
                    ..Self::default()
                };
            }
            HostRecord::Timer {
                command,
                place,
                is_dormant,
            } => self.timers.restore(&command, place, is_dormant),
            HostRecord::Event(event) => self.events.restore(event),
            HostRecord::Blocked { command, link } => self.timers.block(&command, &link),
            HostRecord::Refused { command, reason } => self.timers.refuse(&command, reason),
            HostRecord::Link(record) => self.links.get_or_insert_default().restore(record),
        }
    }
}

/// Returns true if `schema` has a method that a timer with this command can call.
fn can_fire(schema: Option<&Schema>, command: &[u8]) -> bool {
    let method = schema.and_then(|schema| schema.method(method_of(command)));
    method.is_some_and(|method| method.kind != MethodKind::Query)
}

/// Returns true if the host has set this timer, and not the machine.
pub(super) fn is_host_timer(command: &[u8]) -> bool {
    HOST_TIMERS.map(str::as_bytes).contains(&method_of(command))
}

/// Encodes the call that reports the members to a machine. A timer with the bare name [`ON_MEMBERS`] expands to this
/// call, with the members at the time it fires.
pub(super) fn members_call(configuration: &Configuration) -> Bytes {
    let list = |replicas: &BTreeSet<ReplicaId>| {
        let nodes: BTreeSet<NodeId> = replicas.iter().map(|replica| replica.node).collect();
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
