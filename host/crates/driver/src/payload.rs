//! The payload format of entries of kind [`Normal`](coracle_proto::EntryKind::Normal).
//!
//! ```text
//! kind u8 | version u8 | time u64 | seed [32] | body           all little-endian, unpadded
//!                    in version 2, `monotonic u64` follows the seed: see `stamp`
//! Commands:          n u32 | n x (flags u8 | key [16] if 1 | caller if 2 | run if 4) | frame
//!                    the flag 8 marks a tentative command
//! caller:            len u8 | name
//! run:               commands u32 | session [16] | since u64 | first u64 | acknowledged u64 | strict u8
//! frame:             see `coracle_contract::write_commands`
//! Create, Activate:  a MachineSpec in postcard
//! ActivateDroppingTimers: like Activate
//! Checkpoint, Export, Retire, Rewind, RewindWithHooks, Start: nothing
//! CreateFrom:        digest of the image [32] and a MachineSpec, in postcard | u8 1 if it fills indexes
//! Delivery:          a DeliveryHeader in postcard | frame           the messages of a link, which are commands
//! PriorityDelivery:  like Delivery
//! Link:              a LinkEntry in postcard
//! FailedWork:        a FailedWorkEntry in postcard
//! Migration:         a MigrationEntry in postcard
//! Operation:         an OperationEntry in postcard | u8 1 if its restore pauses the fsm
//! SetPaused:         u8 1 to pause, or nothing to resume
//! Recovery:          a RecoveryEntry in postcard
//! Epoch:             epoch u32
//! Restore:           digest of the image [32] | fresh u8 | u8 1 if it fills indexes
//! Rollback:          a Rollback in postcard
//! Skip:              index u64
//! Timers:            n u8 | n x node u64
//! OrderedTimers:     least step u64 | n u8 | n x node u64
//! ```
//!
//! The frame is built once, here, and goes unchanged to the wire, the log and the guest.
//!
//! The *image* of a restore is an uploaded snapshot file. A *portable snapshot* is the state as serialized by the
//! plugin itself. To *retire* an fsm is to record its removal in its own log, before its replicas are deleted. An
//! engine *epoch* is a numbered, immutable set of rules for running plugins, under which old logs replay identically.

mod attachment;
mod error;
mod reader;

use coracle_contract::{
    Digest, FSM_CALLER_PREFIX, Gate, MachineSpec, is_link_name, read_commands, write_commands,
};
use std::ops::Range;

use bytes::{BufMut, Bytes};
use coracle_proto::{Entry, EntryKind, Index, NodeId};

pub use self::attachment::Attachment;
pub use self::error::PayloadError;
use self::reader::Reader;
use crate::failed_work::FailedWorkEntry;
use crate::links::{DeliveryHeader, LinkEntry};
use crate::migration::MigrationEntry;
use crate::operations::{OperationAction, OperationEntry, Preparation};
use crate::recovery::RecoveryEntry;
use crate::rollback::{Rollback, StateAfter};
use crate::task::Command;
use crate::version::ClusterVersion;
use crate::{Proposal, Run, Sequence};

/// The maximum number of commands in a batch.
pub const MAX_GROUP_COMMANDS: usize = 256;

/// The maximum total size of a batch's command bodies. A larger command (up to its fsm's limit) gets its own batch.
pub const MAX_GROUP_BYTES: usize = 256 << 10;

/// The version of the framing without a [stamp].
pub const PAYLOAD_VERSION: u8 = 1;

/// The version of the framing with a [stamp].
const STAMPED_VERSION: u8 = 2;

/// The length of the payload header: kind, version, time and seed.
const HEADER_BYTES: usize = 1 + 1 + 8 + 32;

/// The minimum encoded size of a command: its flags, and its length in the frame.
const MIN_COMMAND_BYTES: usize = 1 + 4;

const COMMANDS: u8 = 1;
const CREATE: u8 = 2;
const ACTIVATE: u8 = 3;
const CHECKPOINT: u8 = 4;
const RETIRE: u8 = 5;
const RESTORE: u8 = 6;
const EPOCH: u8 = 7;
const SKIP: u8 = 8;
const EXPORT: u8 = 9;
const REWIND: u8 = 10;
const TIMERS: u8 = 11;
const ROLLBACK: u8 = 12;
const ORDERED_TIMERS: u8 = 13;
const REWIND_WITH_HOOKS: u8 = 14;
const CREATE_FROM: u8 = 15;
const START: u8 = 16;
const DELIVERY: u8 = 17;
const LINK: u8 = 18;
const MIGRATION: u8 = 19;
const OPERATION: u8 = 20;
const RECOVERY: u8 = 21;
const PRIORITY_DELIVERY: u8 = 22;
const SET_PAUSED: u8 = 23;
const FAILED_WORK: u8 = 24;
const ACTIVATE_DROPPING_TIMERS: u8 = 25;

const HAS_KEY: u8 = 1;
const HAS_CALLER: u8 = 2;
const BEGINS_RUN: u8 = 4;
const IS_TENTATIVE: u8 = 8;

/// A decoded payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Payload {
    /// Nanoseconds since the Unix epoch, as the leader stamped it.
    pub time: u64,
    /// The random seed chosen by the leader.
    pub seed: [u8; 32],
    /// The time for which the leader has been running, in nanoseconds, if the entry has a [stamp]. Only the readings of
    /// one term can be compared.
    pub monotonic: Option<u64>,
    /// The operation to apply.
    pub body: Body,
}

impl Payload {
    /// The cluster version that the leader knew of.
    pub fn version(&self) -> ClusterVersion {
        match self.monotonic {
            Some(_) => ClusterVersion::V0_5,
            None => ClusterVersion::V0_4,
        }
    }
}

/// The operation in a payload. All variants except `Commands` are *host entries*, which the host itself proposes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Body {
    /// Apply a batch of commands.
    Commands(Batch),
    /// Start the state machine. Only the first such entry in a group takes effect.
    Create(MachineSpec),
    /// Replace the state machine at this index.
    Activate(MachineSpec),
    /// Take a checkpoint at this index.
    Checkpoint,
    /// Take a checkpoint at this index and switch to the given engine epoch.
    Epoch(u32),
    /// Refuse everything from here on; the group is about to be removed.
    Retire,
    /// Replace state and idempotency keys by those of an image.
    Restore {
        /// Digest of the image's file.
        image: Digest,
        /// Whether to restore only if nothing has been applied yet.
        fresh: bool,
        /// A plugin of release 0.3.0 builds its indexes within this entry. Requires the feature `schema-changes`.
        fills_indexes: bool,
    },
    /// Skip an earlier entry, so that it has no effect.
    Skip {
        /// The index of the skipped entry.
        index: Index,
    },
    /// Take a checkpoint with a portable snapshot, even if the fsm is imaged. See [`Body::export`].
    Export,
    /// Set the group's time to this entry's time, even if that is earlier. Requires the feature `clocks`.
    Rewind,
    /// Fire the first of the timers that are due at the time of this entry. Each replica finds them in its own table,
    /// so a leader that is behind or deposed can fire none twice. Requires the feature `methods`.
    Timers {
        /// The group's initial members, unless its log has changed them. No other entry lists them, and a replica that
        /// joins later must report the same members to the machine.
        founders: Vec<NodeId>,
    },
    /// Roll back to an earlier plugin. Requires the feature `history`.
    Rollback(Rollback),
    /// Like [`Timers`](Self::Timers), but an overdue timer set by another timer fires in order of its due time. Only
    /// with the feature `timer-order`.
    OrderedTimers {
        founders: Vec<NodeId>,
        /// A timer due less than this many nanoseconds after the timer that set it is queued after all due timers.
        least_step: u64,
    },
    /// Like [`Rewind`](Self::Rewind), and the timers that were to fire at once still do. Requires the feature
    /// `timer-order`.
    RewindWithHooks,
    /// Start the state machine with the state of an image, or not at all. Requires the feature `restores`.
    CreateFrom {
        /// Digest of the image's file.
        image: Digest,
        spec: MachineSpec,
        /// As for [`Restore`](Self::Restore).
        fills_indexes: bool,
    },
    /// Set the timer of `on_start`, for a state that was restored without an entry. Requires the feature `restores`.
    Start,
    /// Change a link, or settle its messages. Requires the feature `messages`.
    Link(LinkEntry),
    /// Prepare the tables for another plugin. Requires the feature `schema-changes`.
    Migration(MigrationEntry),
    /// Prepare, commit or abort an operation. Requires the feature `operations`.
    Operation(OperationEntry),
    /// A step of a recovery. Requires the feature `operations`.
    Recovery(RecoveryEntry),
    /// Pause or resume the fsm. Requires the cluster version 0.5.
    SetPaused(bool),
    /// Retry or drop failed timers and messages. Requires the cluster version 0.5.
    FailedWork(FailedWorkEntry),
    /// Like [`Activate`](Self::Activate), and drop the timers whose method the new plugin lacks. Requires the cluster
    /// version 0.5.
    ActivateDroppingTimers(MachineSpec),
}

impl Body {
    /// Lets the messages of a delivery send on a queue that is within its capacity, even if they then exceed it.
    /// Clients never exceed the capacity, so they cannot starve such messages. Other entries are returned unchanged.
    /// Requires the feature `corrections`.
    #[must_use]
    pub fn with_priority(mut self) -> Self {
        if let Self::Commands(batch) = &mut self {
            batch.has_priority = batch.delivery.is_some();
        }
        self
    }

    /// The upload that this entry loads in order to restore it.
    pub fn restored_upload(&self) -> Option<Digest> {
        match self {
            Self::Restore { image, .. }
            | Self::CreateFrom { image, .. }
            | Self::Operation(OperationEntry {
                action: OperationAction::Prepare(Preparation::Restore { image, .. }),
                ..
            }) => Some(*image),
            _ => None,
        }
    }

    /// Whether this entry loads the first state of an fsm from an upload.
    pub fn creates_from_upload(&self) -> bool {
        match self {
            Self::Operation(OperationEntry {
                action: OperationAction::Prepare(Preparation::Restore { spec, .. }),
                ..
            }) => spec.is_some(),
            other => matches!(other, Self::CreateFrom { .. }),
        }
    }

    /// Whether this is a restore during which the plugin builds its indexes.
    pub(crate) fn fills_indexes(&self) -> bool {
        matches!(
            self,
            Self::Restore {
                fills_indexes: true,
                ..
            } | Self::CreateFrom {
                fills_indexes: true,
                ..
            }
        )
    }

    /// Whether this entry pauses the fsm, or prepares a restore that does.
    fn pauses(&self) -> bool {
        matches!(
            self,
            Self::SetPaused(true)
                | Self::Operation(OperationEntry {
                    action: OperationAction::Prepare(Preparation::Restore { pauses: true, .. }),
                    ..
                })
        )
    }

    /// Returns the entry that makes an fsm with `spec` write a portable snapshot. In releases without images, every
    /// checkpoint writes one, and [`Body::Export`] is unknown.
    pub fn export(spec: Option<&MachineSpec>) -> Self {
        match spec.is_some_and(|spec| spec.has(Gate::Images)) {
            true => Self::Export,
            false => Self::Checkpoint,
        }
    }
}

/// A batch of commands: the host's section and the frame of the guest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    headers: Vec<CommandHeader>,
    runs: Vec<RunHeader>,
    /// The ordinals of the tentative commands, ascending.
    tentative: Vec<usize>,
    bodies: Vec<Range<usize>>,
    frame: Bytes,
    /// The header of a message delivery. Requires the feature `messages`.
    delivery: Option<Box<DeliveryHeader>>,
    has_priority: bool,
}

/// The host's metadata for a run of commands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunHeader {
    /// The positions of the run's commands in the batch. Never empty.
    pub ordinals: Range<usize>,
    /// The run's position in its session.
    pub sequence: Sequence,
}

/// The host's metadata for one command.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CommandHeader {
    /// Hash of the client's `Idempotency-Key` and its principal; `None`: not deduplicated.
    pub key: Option<[u8; 16]>,
    /// The name of the client's access token, if the state machine uses it.
    pub caller: Option<Vec<u8>>,
}

impl Batch {
    /// Creates a batch that holds a link's messages as one run.
    pub(crate) fn of_messages<'a>(
        header: DeliveryHeader,
        commands: impl ExactSizeIterator<Item = &'a [u8]>,
    ) -> Result<Self, PayloadError> {
        let mut frame = Vec::new();
        write_commands(&mut frame, commands);
        Self::of_delivery(header, frame.into())
    }

    fn of_delivery(header: DeliveryHeader, frame: Bytes) -> Result<Self, PayloadError> {
        let bodies = body_ranges(&frame, header.span.digests.len())?;
        if bodies.len() > MAX_GROUP_COMMANDS || !is_link_name(&header.sender.fsm) {
            return Err(PayloadError::Run { ordinal: 0 });
        }
        let caller = Some(format!("{FSM_CALLER_PREFIX}{}", header.sender.fsm).into_bytes());
        let sequence = Sequence {
            session: [0; 16],
            since: 0,
            first: header.span.first,
            acknowledged: header.acknowledged,
            strict: false,
        };
        Ok(Self {
            headers: vec![CommandHeader { key: None, caller }; bodies.len()],
            runs: vec![RunHeader {
                ordinals: 0..bodies.len(),
                sequence,
            }],
            tentative: Vec::new(),
            bodies,
            frame,
            delivery: Some(Box::new(header)),
            has_priority: false,
        })
    }

    /// Returns the delivery header if the commands are messages. Their run then belongs to no client session.
    pub fn delivery(&self) -> Option<&DeliveryHeader> {
        self.delivery.as_deref()
    }

    /// See [`Body::with_priority`].
    pub fn has_priority(&self) -> bool {
        self.has_priority
    }

    /// Returns the number of commands, which is never 0.
    pub fn len(&self) -> usize {
        self.headers.len()
    }

    /// Always returns false, because an empty batch does not decode.
    pub fn is_empty(&self) -> bool {
        self.headers.is_empty()
    }

    /// Returns the header of each command.
    pub fn headers(&self) -> &[CommandHeader] {
        &self.headers
    }

    /// Returns the batch's runs, in order.
    pub fn runs(&self) -> &[RunHeader] {
        &self.runs
    }

    /// The run to which the command at `ordinal` belongs.
    pub fn run_of(&self, ordinal: usize) -> Option<&RunHeader> {
        let at = self.runs.partition_point(|run| run.ordinals.end <= ordinal);
        self.runs
            .get(at)
            .filter(|run| run.ordinals.start <= ordinal)
    }

    /// Whether the command at `ordinal` is [tentative](Proposal::Tentative).
    pub fn is_tentative(&self, ordinal: usize) -> bool {
        self.tentative.binary_search(&ordinal).is_ok()
    }

    /// Returns the caller of the command at `ordinal`.
    pub fn caller(&self, ordinal: usize) -> Option<&[u8]> {
        self.headers.get(ordinal)?.caller.as_deref()
    }

    /// The frame exactly as it is in the entry.
    pub fn frame(&self) -> &Bytes {
        &self.frame
    }

    /// The body of the command at `ordinal`; empty if there is none.
    pub fn body(&self, ordinal: usize) -> &[u8] {
        self.bodies
            .get(ordinal)
            .and_then(|place| self.frame.get(place.clone()))
            .unwrap_or_default()
    }

    /// Removes keys and sessions, and keeps the commands and their callers.
    pub(crate) fn unkeyed(mut self) -> Self {
        self.headers.iter_mut().for_each(|header| header.key = None);
        (self.runs, self.tentative, self.delivery) = (Vec::new(), Vec::new(), None);
        self.has_priority = false;
        self
    }

    /// Builds a frame of the commands at `ordinals`, in that order.
    pub fn frame_of(&self, ordinals: &[usize]) -> Vec<u8> {
        let mut frame = Vec::new();
        write_commands(&mut frame, ordinals.iter().map(|&at| self.body(at)));
        frame
    }
}

/// Encodes a batch of commands that belong to no session.
pub fn encode_commands(time: u64, seed: [u8; 32], commands: &[Command]) -> Bytes {
    let proposals: Vec<_> = commands.iter().cloned().map(Proposal::Command).collect();
    encode_proposals(time, seed, &proposals)
}

/// Encodes a batch of commands. Bodies are below 4 GiB: the caller has checked its limits.
pub fn encode_proposals(time: u64, seed: [u8; 32], proposals: &[Proposal]) -> Bytes {
    encode_batch(time, seed, proposals, true)
}

/// Encodes a batch of commands, with or without the names of their callers.
pub(crate) fn encode_batch(
    time: u64,
    seed: [u8; 32],
    proposals: &[Proposal],
    has_callers: bool,
) -> Bytes {
    let bodies: Vec<&Bytes> = proposals.iter().flat_map(Proposal::bodies).collect();
    let bytes: usize = bodies
        .iter()
        .map(|body| MIN_COMMAND_BYTES + body.len())
        .sum();
    let mut out =
        Vec::with_capacity(HEADER_BYTES + 8 + bytes + proposals.len() * size_of::<Sequence>());
    put_head(&mut out, COMMANDS, time, seed);
    out.put_u32_le(bodies.len() as u32);
    for proposal in proposals {
        match proposal {
            Proposal::Command(single) | Proposal::Tentative(single) => {
                let (flags, caller) = (out.len(), single.caller.as_deref().map(str::as_bytes));
                put_header(&mut out, single.key, caller.filter(|_| has_callers), None);
                if matches!(proposal, Proposal::Tentative(_)) {
                    out[flags] |= IS_TENTATIVE;
                }
            }
            Proposal::Run(run) => put_run(&mut out, run, has_callers),
        }
    }
    write_commands(&mut out, bodies.iter().map(|body| body.as_ref()));
    out.into()
}

/// Writes a command header. If the command begins a run, `run` holds the run's length and sequence.
fn put_header(
    out: &mut Vec<u8>,
    key: Option<[u8; 16]>,
    caller: Option<&[u8]>,
    run: Option<(usize, &Sequence)>,
) {
    // The directory allows no names longer than this.
    let caller = caller.map(|name| &name[..name.len().min(usize::from(u8::MAX))]);
    let has = |flag, is_there: bool| if is_there { flag } else { 0 };
    let flags = has(HAS_KEY, key.is_some()) | has(HAS_CALLER, caller.is_some());
    out.put_u8(flags | has(BEGINS_RUN, run.is_some()));
    if let Some(key) = key {
        out.put_slice(&key);
    }
    if let Some(caller) = caller {
        out.put_u8(caller.len() as u8);
        out.put_slice(caller);
    }
    if let Some((commands, sequence)) = run {
        out.put_u32_le(commands as u32);
        out.put_slice(&sequence.session);
        out.put_u64_le(sequence.since);
        out.put_u64_le(sequence.first);
        out.put_u64_le(sequence.acknowledged);
        out.put_u8(u8::from(sequence.strict));
    }
}

fn put_run(out: &mut Vec<u8>, run: &Run, has_callers: bool) {
    let caller = run
        .caller
        .as_deref()
        .filter(|_| has_callers)
        .map(str::as_bytes);
    put_header(out, None, caller, Some((run.bodies.len(), &run.sequence)));
    for _ in 1..run.bodies.len() {
        put_header(out, None, caller, None);
    }
}

fn put_batch(out: &mut Vec<u8>, batch: &Batch) {
    if let Some(header) = &batch.delivery {
        put_record(out, header);
        return out.put_slice(&batch.frame);
    }
    out.put_u32_le(batch.len() as u32);
    for (ordinal, header) in batch.headers.iter().enumerate() {
        let run = batch
            .run_of(ordinal)
            .filter(|run| run.ordinals.start == ordinal);
        let run = run.map(|run| (run.ordinals.len(), &run.sequence));
        let flags = out.len();
        put_header(out, header.key, header.caller.as_deref(), run);
        if batch.is_tentative(ordinal) {
            out[flags] |= IS_TENTATIVE;
        }
    }
    out.put_slice(&batch.frame);
}

/// Encodes a host entry, or any other body that [`decode`] has read.
pub fn encode_host(time: u64, seed: [u8; 32], body: &Body) -> Bytes {
    let kind = match body {
        Body::Commands(batch) if batch.has_priority => PRIORITY_DELIVERY,
        Body::Commands(batch) if batch.delivery.is_some() => DELIVERY,
        Body::Commands(_) => COMMANDS,
        Body::Link(_) => LINK,
        Body::Migration(_) => MIGRATION,
        Body::Operation(_) => OPERATION,
        Body::Recovery(_) => RECOVERY,
        Body::Create(_) => CREATE,
        Body::Activate(_) => ACTIVATE,
        Body::ActivateDroppingTimers(_) => ACTIVATE_DROPPING_TIMERS,
        Body::FailedWork(_) => FAILED_WORK,
        Body::Checkpoint => CHECKPOINT,
        Body::Epoch(_) => EPOCH,
        Body::Retire => RETIRE,
        Body::Restore { .. } => RESTORE,
        Body::Skip { .. } => SKIP,
        Body::Export => EXPORT,
        Body::Rewind => REWIND,
        Body::Timers { .. } => TIMERS,
        Body::Rollback(_) => ROLLBACK,
        Body::OrderedTimers { .. } => ORDERED_TIMERS,
        Body::RewindWithHooks => REWIND_WITH_HOOKS,
        Body::CreateFrom { .. } => CREATE_FROM,
        Body::Start => START,
        Body::SetPaused(_) => SET_PAUSED,
    };
    let mut out = Vec::with_capacity(HEADER_BYTES);
    put_head(&mut out, kind, time, seed);
    match body {
        Body::Commands(batch) => put_batch(&mut out, batch),
        Body::Create(spec) | Body::Activate(spec) | Body::ActivateDroppingTimers(spec) => {
            put_record(&mut out, spec)
        }
        Body::FailedWork(entry) => put_record(&mut out, entry),
        Body::Rollback(rollback) => put_record(&mut out, rollback),
        Body::CreateFrom { image, spec, .. } => put_record(&mut out, &(image, spec)),
        Body::Link(entry) => put_record(&mut out, entry),
        Body::Migration(entry) => put_record(&mut out, entry),
        Body::Recovery(entry) => put_record(&mut out, entry),
        Body::Operation(entry) => put_record(&mut out, entry),
        Body::Epoch(epoch) => out.put_u32_le(*epoch),
        Body::Restore { image, fresh, .. } => {
            out.put_slice(&image.0);
            out.put_u8(u8::from(*fresh));
        }
        Body::Skip { index } => out.put_u64_le(*index),
        Body::Timers { founders } => put_founders(&mut out, founders),
        Body::OrderedTimers {
            founders,
            least_step,
        } => {
            out.put_u64_le(*least_step);
            put_founders(&mut out, founders);
        }
        Body::Checkpoint
        | Body::Retire
        | Body::Export
        | Body::Rewind
        | Body::RewindWithHooks
        | Body::SetPaused(_)
        | Body::Start => {}
    }
    if body.fills_indexes() || body.pauses() {
        out.put_u8(1);
    }
    out.into()
}

/// Marks a newly encoded payload as one of [cluster version](crate::version) 0.5, and adds the leader's monotonic
/// clock.
pub fn stamp(payload: &[u8], monotonic: u64) -> Bytes {
    let (head, body) = payload.split_at(HEADER_BYTES);
    let mut out = [head, &monotonic.to_le_bytes(), body].concat();
    debug_assert_eq!(out[1], PAYLOAD_VERSION, "a payload is stamped only once");
    out[1] = STAMPED_VERSION;
    out.into()
}

fn put_record(out: &mut Vec<u8>, record: &impl serde::Serialize) {
    out.extend(postcard::to_stdvec(record).expect("invariant: serializing to memory cannot fail"));
}

fn put_founders(out: &mut Vec<u8>, founders: &[NodeId]) {
    let count = u8::try_from(founders.len()).unwrap_or(u8::MAX);
    out.put_u8(count);
    let nodes = founders.iter().take(count.into());
    nodes.for_each(|node| out.put_u64_le(node.0));
}

/// The time stamped into a payload, without decoding the rest.
pub fn time_of(payload: &[u8]) -> Result<u64, PayloadError> {
    Reader::new(payload).head().map(|(_, time, _)| time)
}

/// Returns the earlier index that `entry` skips, if it is a `Skip` entry.
pub(crate) fn skipped_by(entry: &Entry) -> Option<Index> {
    skips(&entry.payload).filter(|index| entry.kind == EntryKind::Normal && *index < entry.index)
}

/// Returns the index that a `Skip` payload skips. Other kinds are not decoded.
pub fn skips(payload: &[u8]) -> Option<Index> {
    let mut reader = Reader::new(payload);
    match reader.head() {
        Ok((SKIP, ..)) => reader.u64().ok(),
        _ => None,
    }
}

/// Returns true if the payload retires its fsm. Reads only the header.
pub fn retires(payload: &[u8]) -> bool {
    matches!(Reader::new(payload).head(), Ok((RETIRE, ..)))
}

/// Returns true if the payload rewinds its group's time. Reads only the kind.
pub fn rewinds(payload: &[u8]) -> bool {
    matches!(payload.first(), Some(&(REWIND | REWIND_WITH_HOOKS)))
}

/// Returns true if the payload may change the plugin. Reads only the kind.
pub(crate) fn brings_plugin(payload: &[u8]) -> bool {
    matches!(
        payload.first(),
        Some(&(CREATE | CREATE_FROM | ACTIVATE | ACTIVATE_DROPPING_TIMERS | ROLLBACK | OPERATION))
    )
}

/// Returns the file that a payload references, without decoding commands. Returns `None` for a malformed payload.
pub fn attachment_of(payload: &[u8]) -> Option<Attachment> {
    let mut reader = Reader::new(payload);
    match reader.head().ok()?.0 {
        CREATE | ACTIVATE | ACTIVATE_DROPPING_TIMERS => {
            let plugin = reader.record::<MachineSpec>().ok()?.plugin;
            (plugin != MachineSpec::NATIVE).then_some(Attachment::Plugin(plugin))
        }
        ROLLBACK => {
            let Rollback { plugin, state } = reader.record().ok()?;
            Some(match state {
                StateAfter::Present { .. } => Attachment::Plugin(plugin),
                StateAfter::Replayed { image, .. } => Attachment::Image(image),
            })
        }
        CREATE_FROM => {
            let (image, _) = reader.record::<(Digest, MachineSpec)>().ok()?;
            Some(Attachment::Image(image))
        }
        OPERATION => Body::Operation(reader.record().ok()?)
            .restored_upload()
            .map(Attachment::Image),
        MIGRATION => match reader.record().ok()? {
            MigrationEntry::Step { plugin, .. } => Some(Attachment::Plugin(plugin)),
            _ => None,
        },
        RESTORE => match reader.restore().ok()? {
            Body::Restore { image, .. } => Some(Attachment::Image(image)),
            _ => None,
        },
        _ => None,
    }
}

/// Decodes a payload without copying command bodies.
pub fn decode(payload: &Bytes) -> Result<Payload, PayloadError> {
    let mut reader = Reader::new(payload);
    let (kind, time, seed) = reader.head()?;
    let body = match kind {
        COMMANDS => Body::Commands(batch(payload, &mut reader)?),
        CREATE => Body::Create(reader.record()?),
        ACTIVATE => Body::Activate(reader.record()?),
        ACTIVATE_DROPPING_TIMERS => Body::ActivateDroppingTimers(reader.record()?),
        FAILED_WORK => Body::FailedWork(reader.record()?),
        CHECKPOINT => Body::Checkpoint,
        EXPORT => Body::Export,
        REWIND => Body::Rewind,
        EPOCH => Body::Epoch(reader.u32()?),
        RETIRE => Body::Retire,
        ROLLBACK => Body::Rollback(reader.record()?),
        REWIND_WITH_HOOKS => Body::RewindWithHooks,
        CREATE_FROM => {
            let (image, spec) = reader.record()?;
            Body::CreateFrom {
                image,
                spec,
                fills_indexes: reader.trailing_flag(),
            }
        }
        RECOVERY => Body::Recovery(reader.record()?),
        START => Body::Start,
        MIGRATION => Body::Migration(reader.record()?),
        OPERATION => Body::Operation(reader.operation()?),
        SET_PAUSED => Body::SetPaused(reader.trailing_flag()),
        LINK => Body::Link(reader.record()?),
        DELIVERY | PRIORITY_DELIVERY => Body::Commands(Batch {
            has_priority: kind == PRIORITY_DELIVERY,
            ..Batch::of_delivery(reader.record()?, rest(payload, &mut reader))?
        }),
        TIMERS => Body::Timers {
            founders: reader.founders()?,
        },
        ORDERED_TIMERS => Body::OrderedTimers {
            least_step: reader.u64()?,
            founders: reader.founders()?,
        },
        RESTORE => reader.restore()?,
        SKIP => Body::Skip {
            index: reader.u64()?,
        },
        kind => return Err(PayloadError::Kind { kind }),
    };
    reader.end()?;
    Ok(Payload {
        time,
        seed,
        monotonic: reader.monotonic(),
        body,
    })
}

fn put_head(out: &mut Vec<u8>, kind: u8, time: u64, seed: [u8; 32]) {
    out.put_u8(kind);
    out.put_u8(PAYLOAD_VERSION);
    out.put_u64_le(time);
    out.put_slice(&seed);
}

fn batch(payload: &Bytes, reader: &mut Reader<'_>) -> Result<Batch, PayloadError> {
    let mut tentative = Vec::new();
    let (headers, runs) = reader.headers(&mut tentative)?;
    let frame = rest(payload, reader);
    let bodies = body_ranges(&frame, headers.len())?;
    Ok(Batch {
        headers,
        runs,
        tentative,
        bodies,
        frame,
        delivery: None,
        has_priority: false,
    })
}

fn rest(payload: &Bytes, reader: &mut Reader<'_>) -> Bytes {
    payload.slice(reader.skip_rest()..)
}

/// Returns the byte range of each command in `frame`, which must hold `headers` commands.
fn body_ranges(frame: &[u8], headers: usize) -> Result<Vec<Range<usize>>, PayloadError> {
    let places = read_commands(frame)?;
    match places.len() {
        bodies if bodies != headers || bodies == 0 => Err(PayloadError::Count { headers, bodies }),
        _ => Ok(places),
    }
}

#[cfg(test)]
mod tests;
