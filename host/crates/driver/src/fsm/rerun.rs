//! Replays part of a log alongside the fsm, with the original plugin and another plugin in lockstep.
//!
//! The original plugin determines which commands were acknowledged. The other plugin runs exactly those, without keys
//! and sessions. With them, a refusal could cut off the rest of a run, or both a failed attempt and its retry could be
//! applied.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A *portable snapshot* is the state as
//! serialized by the plugin itself. A *run* is a series of consecutive commands of one client session.

use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::{Digest, MachineSpec, Machines};
use coracle_proto::{Entry, EntryKind, GroupId};

use super::comparison::{Comparison, TimerState, compare_pending_timers};
use super::difference_summary::DifferenceSummary;
use super::effects::fired;
use super::entries::decode;
use super::freeze;
use super::header::SnapshotHeader;
use super::lockstep::{FiredTimers, Lockstep, RecordedBatch};
use super::round_trip::{MemoryApproval, RoundTrip};
use super::solo::{Solo, SoloError};
use super::state_file::copy_sections;
use super::status::Mode;
use super::stop::StopReason;
use super::verdict::Verdict;
use crate::links::LinkEntry;
use crate::migration::MigrationEntry;
use crate::operations::{OperationAction, OperationEntry, Preparation};
use crate::payload::{Batch, Body, Payload, encode_host, stamp};
use crate::rollback::StateAfter;
use crate::task::Outcome;
use crate::{Section, SnapshotReader, SnapshotRef, SnapshotStore};

/// The plugin to compare with the original.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CandidatePlugin {
    /// The plugin that an upgrade replaced. The rerun starts from that upgrade's snapshot.
    Predecessor(Digest),
    /// A plugin that takes over the initial state, as in an upgrade.
    Successor(Digest),
}

/// The differences between the two replicas at the end of a rerun.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FinalDifferences {
    /// The timers that are set, by their commands.
    pub timers: DifferenceSummary<Bytes, TimerState>,
    /// The values of the state by their paths, or why they cannot be compared.
    pub state: Result<DifferenceSummary<String, String>, String>,
}

/// Two replicas that run in lockstep. The calling thread's stack must be large enough for guest calls.
#[derive(Debug)]
pub struct Rerun {
    group: GroupId,
    actual: Solo,
    other: Solo,
    role: CandidatePlugin,
    found: Comparison,
    /// The other plugin's state after the last entry, if saved.
    saved: Option<SnapshotRef>,
}

impl Rerun {
    /// Starts from a snapshot that both stores have, or before the fsm's creation. `second` is the other plugin's
    /// store.
    ///
    /// # Errors
    /// Fails if either plugin cannot start from that point.
    pub fn begin(
        group: GroupId,
        machines: &Arc<dyn Machines>,
        [first, second]: [Arc<dyn SnapshotStore>; 2],
        snapshot: Option<SnapshotRef>,
        role: CandidatePlugin,
    ) -> Result<Self, SoloError> {
        let begin = |store: &Arc<_>, from| {
            Solo::begin(group, Arc::clone(machines), Arc::clone(store), from)
        };
        let (CandidatePlugin::Predecessor(plugin) | CandidatePlugin::Successor(plugin)) = role;
        let logical = match (role, snapshot.clone()) {
            // Convert only images. A portable snapshot is kept, so that `restore` gets the same random numbers.
            (CandidatePlugin::Successor(_), Some(file)) if is_image(&*second, group, &file)? => {
                Some(begin(&second, Some(file))?.save()?)
            }
            (_, from) => from,
        };
        let candidate =
            logical.map(|snapshot| copy_with_plugin(plugin, &*second, group, &snapshot));
        let mut other = begin(&second, candidate.transpose()?)?;
        if matches!(role, CandidatePlugin::Predecessor(_)) {
            other.applier().undo_upgrade();
        }
        Ok(Self {
            group,
            actual: begin(&first, snapshot)?,
            other,
            role,
            found: Comparison::default(),
            saved: None,
        })
    }

    /// Applies the next entry. A restore or an upgrade to a third plugin is allowed only if it originally failed.
    ///
    /// # Errors
    /// Fails if this node cannot apply the entry.
    pub fn step(&mut self, entry: &Entry, is_skipped: bool) -> Result<(), SoloError> {
        self.saved = None;
        if entry.kind == EntryKind::Normal {
            let payload = decode(entry)?;
            self.apply(&ReplayEntry {
                entry,
                payload: &payload,
                is_skipped,
            })?;
        } else {
            self.actual.pass(entry.clone(), false)?;
            self.other.pass(entry.clone(), false)?;
        }
        self.actual.applier().guest_mut().freeze_if_due()?;
        Ok(self.other.applier().guest_mut().freeze_if_due()?)
    }

    fn apply(&mut self, replayed: &ReplayEntry<'_>) -> Result<(), SoloError> {
        let (CandidatePlugin::Predecessor(plugin) | CandidatePlugin::Successor(plugin)) = self.role;
        let candidate = |spec: &MachineSpec| MachineSpec {
            plugin,
            ..spec.clone()
        };
        let (body, running_plugin) = (
            &replayed.payload.body,
            self.running_spec().map(|spec| spec.plugin),
        );
        let hold = Body::Link(LinkEntry::HoldAll);
        let is_frozen = self.actual.applier().replicated().is_frozen();
        // Choose the entry body for each replica. `None` replaces the entry with a no-op.
        let (actual, other) = match body {
            _ if is_frozen && !freeze::admits(body) => (None, None),
            Body::Operation(entry) if body.restored_upload().is_some() => {
                let action = OperationAction::Prepare(Preparation::Freeze);
                let freeze = Body::Operation(OperationEntry {
                    id: entry.id,
                    action,
                });
                replayed.apply_to(&mut self.actual, Some(&freeze))?;
                return replayed.apply_to(&mut self.other, Some(&freeze));
            }
            Body::Commands(batch) => return self.apply_batch(replayed, batch),
            Body::Timers { .. } | Body::OrderedTimers { .. } | Body::Link(_) => {
                return self.fire_timers(replayed);
            }
            Body::Create(spec) => (Some(body), Some(Body::Create(candidate(spec)))),
            Body::Activate(spec) | Body::ActivateDroppingTimers(spec)
                if Some(spec.plugin) == running_plugin =>
            {
                (Some(body), Some(Body::Activate(candidate(spec))))
            }
            Body::Rollback(rollback) if matches!(rollback.state, StateAfter::Present { .. }) => {
                replayed.apply_to(&mut self.actual, Some(body))?;
                // If the rollback succeeded, restart the other plugin too, so that both observe a start.
                let spec = self
                    .running_spec()
                    .filter(|spec| Some(spec.plugin) != running_plugin);
                let restart = spec.map(|spec| Body::Activate(candidate(spec)));
                return replayed.apply_to(&mut self.other, restart.as_ref());
            }
            Body::Activate(_)
            | Body::ActivateDroppingTimers(_)
            | Body::Rollback(_)
            | Body::Restore { .. }
            | Body::Recovery(_)
            | Body::CreateFrom { .. } => (None, None),
            // A step may need a third plugin. Without the steps, a rollback converts all rows itself.
            Body::Migration(MigrationEntry::Step { .. }) => (None, None),
            Body::Migration(_) => (Some(body), None),
            Body::Skip { .. } => (Some(&hold), Some(hold.clone())),
            Body::Checkpoint
            | Body::Export
            | Body::Epoch(_)
            | Body::Operation(_)
            | Body::FailedWork(_)
            | Body::Retire
            | Body::Rewind
            | Body::RewindWithHooks
            | Body::SetPaused(_)
            | Body::Start => (Some(body), Some(body.clone())),
        };
        replayed.apply_to(&mut self.actual, actual)?;
        replayed.apply_to(&mut self.other, other.as_ref())
    }

    fn running_spec(&mut self) -> Option<&MachineSpec> {
        self.actual.applier().replicated().spec()
    }

    fn apply_batch(&mut self, replayed: &ReplayEntry<'_>, batch: &Batch) -> Result<(), SoloError> {
        *self.actual.applier().lockstep() = Lockstep::default();
        replayed.apply_to(&mut self.actual, Some(&replayed.payload.body))?;
        let first = self.actual.applier();
        let mut verdicts = std::mem::take(&mut first.lockstep().verdicts);
        for verdict in verdicts.iter_mut().filter(|_| batch.delivery().is_some()) {
            // Do not replay a refused message. Its sender was told that it had no effect, and may have acted on that.
            if matches!(verdict, Verdict::Applied(Outcome::Refused(_))) {
                *verdict = Verdict::SKIPPED;
            }
        }
        let guide = RecordedBatch {
            verdicts,
            steps: std::mem::take(&mut first.lockstep().steps),
            first: (
                first.context().clone(),
                self.group,
                first.guest().published().clone(),
            ),
            shares: None,
            has_priority: batch.has_priority(),
        };
        self.other.applier().lockstep().guide = Some(guide);
        let unkeyed = Body::Commands(batch.clone().unkeyed());
        replayed.apply_to(&mut self.other, Some(&unkeyed))?;
        let (index, candidate) = (replayed.entry.index, self.other.applier().lockstep());
        let guide = candidate
            .guide
            .take()
            .expect("invariant: applying an entry leaves the recorded batch in place");
        self.found
            .add_answers(index, batch, [&guide.verdicts, &candidate.verdicts]);
        let changes = [self.actual.take_changes(), self.other.take_changes()];
        self.found.add_changes(index, [&changes[0], &changes[1]]);
        let guest = self.actual.applier().guest_mut();
        if guide.shares.is_some() && guest.mode() == Mode::Imaged {
            // The next batch often needs the per-command draws too. An image avoids replaying earlier entries.
            guest.freeze()?;
        }
        Ok(())
    }

    fn fire_timers(&mut self, replayed: &ReplayEntry<'_>) -> Result<(), SoloError> {
        let body = Some(&replayed.payload.body);
        replayed.apply_to(&mut self.actual, body)?;
        let changes = self.actual.take_changes();
        let replicated = self.actual.applier().replicated();
        let (host_state, time) = (replicated.host_state().into_iter(), replicated.time());
        let due = host_state.flat_map(|state| state.timers().due_at(time));
        let before = FiredTimers::new(
            fired(&changes).map(|timer| timer.0),
            due.map(|timer| timer.0),
        );
        self.other.applier().lockstep().fired = Some(before);
        replayed.apply_to(&mut self.other, body)?;
        let candidate = self.other.take_changes();
        self.found
            .add_changes(replayed.entry.index, [&changes, &candidate]);
        Ok(())
    }

    /// Returns the differences found so far.
    pub fn comparison(&self) -> &Comparison {
        &self.found
    }

    /// Compares the current timers and states of the two replicas.
    pub fn ends(&mut self, approve_memory: MemoryApproval<'_>) -> FinalDifferences {
        let (actual, other) = (&*self.actual.applier(), &*self.other.applier());
        let schemas = [actual, other].map(|applier| applier.guest().schema());
        FinalDifferences {
            timers: compare_pending_timers([
                (actual.replicated().host_state(), schemas[0].as_deref()),
                (other.replicated().host_state(), schemas[1].as_deref()),
            ]),
            state: self.compare_final_states(approve_memory),
        }
    }

    fn compare_final_states(
        &mut self,
        approve_memory: MemoryApproval<'_>,
    ) -> Result<DifferenceSummary<String, String>, String> {
        let group = self.group;
        let save = |solo: &mut Solo| -> Result<_, SoloError> {
            let saved = solo.save()?;
            let store = &solo.applier().context().snapshots;
            let file = store.open(group, saved.last, &saved.digest);
            Ok((saved, file.map_err(StopReason::from)?))
        };
        let (saved, mut candidate) = save(&mut self.other).map_err(|error| error.to_string())?;
        self.saved = Some(saved);
        let (_, mut actual) = save(&mut self.actual).map_err(|error| error.to_string())?;
        // Free the memory, because the comparison may start a third instance.
        for solo in [&mut self.actual, &mut self.other] {
            solo.applier().guest_mut().unload();
        }
        let machines = Arc::clone(&self.actual.applier().context().machines);
        let files: [&mut dyn SnapshotReader; 2] = [actual.as_mut(), candidate.as_mut()];
        let is_successor = matches!(self.role, CandidatePlugin::Successor(_));
        let compared =
            RoundTrip::new(&*machines, None, approve_memory).contrast(files, is_successor);
        compared.map_err(|error| error.to_string())
    }

    /// Saves the other plugin's state and timers to its store.
    ///
    /// # Errors
    /// Fails if that plugin cannot save its state or restore it again.
    pub fn save(mut self) -> Result<SnapshotRef, SoloError> {
        drop(self.actual);
        match self.saved {
            Some(saved) => Ok(saved),
            None => {
                // Rebuild the instance, in case a failed attempt to save has dropped it.
                self.other.applier().rebuild_instance()?;
                self.other.save()
            }
        }
    }
}

/// A log entry to replay, with its decoded payload.
#[derive(Debug)]
struct ReplayEntry<'a> {
    entry: &'a Entry,
    payload: &'a Payload,
    is_skipped: bool,
}

impl ReplayEntry<'_> {
    /// Applies the entry to a replica with `body` substituted, or as a no-op if `body` is `None`.
    fn apply_to(&self, solo: &mut Solo, body: Option<&Body>) -> Result<(), SoloError> {
        // Skip the checkpoints of an imaged fsm, which are slow and change nothing.
        let is_imaged = solo.applier().guest().mode() == Mode::Imaged;
        let (time, seed) = (self.payload.time, self.payload.seed);
        let (kind, payload) = match body {
            Some(Body::Checkpoint | Body::Export) if is_imaged => (EntryKind::Noop, Bytes::new()),
            Some(body) => {
                let payload = encode_host(time, seed, body);
                let stamped = self
                    .payload
                    .monotonic
                    .map(|monotonic| stamp(&payload, monotonic));
                (self.entry.kind, stamped.unwrap_or(payload))
            }
            None => (EntryKind::Noop, Bytes::new()),
        };
        let entry = Entry {
            kind,
            payload,
            ..*self.entry
        };
        solo.pass(entry, self.is_skipped)
    }
}

fn is_image(
    store: &dyn SnapshotStore,
    group: GroupId,
    file: &SnapshotRef,
) -> Result<bool, StopReason> {
    let header = SnapshotHeader::decode(store.open(group, file.last, &file.digest)?.header());
    let header = header.map_err(|error| StopReason::Host(error.to_string()))?;
    Ok(header.image.is_some())
}

/// Copies a portable snapshot, and names `plugin` in the copy's header.
fn copy_with_plugin(
    plugin: Digest,
    store: &dyn SnapshotStore,
    group: GroupId,
    file: &SnapshotRef,
) -> Result<SnapshotRef, StopReason> {
    let mut reader = store.open(group, file.last, &file.digest)?;
    let header = SnapshotHeader::decode(reader.header());
    let mut header = header.map_err(|error| StopReason::Host(error.to_string()))?;
    header.spec.plugin = plugin;
    let mut writer =
        store.create_linked((group, file.last), &header.encode(), None, reader.files())?;
    let sections = [Section::Sessions, Section::Rows, Section::State];
    copy_sections(reader.as_mut(), writer.as_mut(), &sections)?;
    Ok(header.reference(writer.finish()?))
}
