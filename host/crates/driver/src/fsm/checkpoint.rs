//! The host entries that save the state: checkpoints, upgrades, restores and rollbacks. Each has its effect at one index on every
//! replica, and if the guest fails the old history goes on.
//!
//! An fsm that is imaged freezes its instance and goes on with it. Otherwise, and for another plugin, the logical form
//! goes into a file and a fresh instance comes out of that.

use coracle_contract::migration::{MigrationError, Target, interrupt, reinstate, require_indexes};
use coracle_contract::rows::Rows;
use coracle_contract::{
    Digest, Environment, Explanation, FailureClass, HitLimit, MachineSpec, Schema,
};
use coracle_proto::{GroupId, LogId};

use super::ancestry::Ancestry;
use super::attempts;
use super::base::{Base, Made};
use super::chain::ChainLink;
use super::guest::Guest;
use super::header::SnapshotHeader;
use super::host_state::HostState;
use super::instance::Frozen;
use super::lookahead::Lookahead;
use super::migrating::StateBuffer;
use super::options::{MAX_SAVES, WorkerContext};
use super::outbox::Outbox;
use super::replicated::{Phase, Replicated};
use super::round_trip::Dropping;
use super::saver::Save;
use super::snapshots::Snapshots;
use super::status::Mode;
use super::stop::{GuestFailure, StepError, Stop};
use super::timers;
use super::upload::Upload;
use super::verdict::Verdict;
use crate::links::Links;
use crate::payload::Body;
use crate::rollback::{Rollback, StateAfter};
use crate::task::{Progress, Step};
use crate::{SnapshotRef, SnapshotWriter};

/// One such entry, and the parts of the worker that it has borrowed.
#[derive(Debug)]
pub(super) struct Checkpoint<'a> {
    pub(super) context: &'a WorkerContext,
    pub(super) group: GroupId,
    pub(super) position: LogId,
    pub(super) environment: &'a Environment,
    pub(super) lookahead: &'a Lookahead,
    pub(super) replicated: &'a mut Replicated,
    pub(super) guest: &'a mut Guest,
    pub(super) snapshots: &'a mut Snapshots,
    pub(super) outbox: &'a mut Outbox,
}

/// Why a plugin starts from a portable snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    Upgrade,
    CodeRollback { accepts_losses: bool },
    Restore,
}

/// What became of a host entry.
#[derive(Debug)]
pub(super) struct Conclusion {
    pub(super) verdict: Verdict,
    /// `None`: it has saved nothing.
    pub(super) saved: Option<ChainLink>,
    /// The details of a failure, for whoever waits for the entry on this node.
    pub(super) explanation: Option<Explanation>,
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

impl From<ChainLink> for Conclusion {
    fn from(link: ChainLink) -> Self {
        Self {
            saved: Some(link),
            ..Verdict::DONE.into()
        }
    }
}

impl Checkpoint<'_> {
    /// Applies the entry.
    pub(super) fn apply(mut self, body: &Body) -> Result<Conclusion, Stop> {
        let Some(spec) = self.replicated.spec().cloned() else {
            return match body {
                Body::CreateFrom {
                    image,
                    spec,
                    fills_indexes,
                } if *self.replicated.phase() == Phase::Empty => {
                    self.create_from(spec, *image, *fills_indexes)
                }
                _ => Ok(self.replicated.refusal().into()),
            };
        };
        match body {
            Body::CreateFrom { .. } => self.conclude(Err(in_use().into())),
            Body::Activate(_) | Body::Restore { .. } | Body::Rollback(_) if self.is_skipped() => {
                // Whoever comes later should not have to know.
                self.snapshots.make_urgent();
                Ok(Verdict::SKIPPED.into())
            }
            Body::Activate(new) => {
                let tried = self.activate(&spec, new);
                self.conclude(tried)
            }
            Body::Restore { fresh: true, .. } if !self.replicated.is_fresh() => {
                self.conclude(Err(in_use().into()))
            }
            Body::Restore {
                image,
                fills_indexes,
                ..
            } => {
                let tried = self.restore(&spec, *image, *fills_indexes);
                self.conclude_upload(tried)
            }
            Body::Rollback(rollback) => {
                let tried = self.roll_back(spec, rollback);
                self.conclude_upload(tried)
            }
            _ => self.take(spec, body),
        }
    }

    /// Creates the state machine and restores it in one step. If either fails there is still none, so nobody sees it empty.
    fn create_from(
        &mut self,
        spec: &MachineSpec,
        image: Digest,
        fills_indexes: bool,
    ) -> Result<Conclusion, Stop> {
        let empty = self.replicated.clone();
        // Only an instance can say whether it has methods and is imaged.
        let begun = self.guest.begin(Base::new(spec, self.environment, None));
        let tried = begun.and_then(|_| {
            self.replicated
                .begin(self.environment, self.guest.schema().as_deref());
            self.replicated.run(spec);
            self.restore(spec, image, fills_indexes)
        });
        if tried.is_err() {
            *self.replicated = empty;
            self.guest.forget();
        }
        self.conclude(tried.map(Conclusion::from))
    }

    fn conclude_upload(&mut self, tried: Result<ChainLink, StepError>) -> Result<Conclusion, Stop> {
        let conclusion = self.conclude(tried.map(Conclusion::from))?;
        if conclusion.saved.is_none() {
            // Whoever comes by this entry again finds out by the upload, which is not kept for long; behind
            // a checkpoint nobody does.
            self.snapshots.make_urgent();
        }
        Ok(conclusion)
    }

    fn is_skipped(&self) -> bool {
        self.lookahead.skips(self.position.index)
    }

    /// Makes an outcome of a failure of the guest. After an attempt to save, the count toward the next one begins anew.
    fn conclude(&mut self, tried: Result<Conclusion, StepError>) -> Result<Conclusion, Stop> {
        let conclusion = match tried {
            // A skip or an upgrade by the tail, which has seen to that itself.
            Ok(conclusion) if conclusion.saved.is_none() => return Ok(conclusion),
            Ok(conclusion) => conclusion,
            Err(StepError::Stop(stop)) => return Err(stop),
            Err(StepError::Guest(failure)) => {
                // It is rebuilt, because a call may have changed it.
                self.guest.discard();
                Conclusion {
                    explanation: failure.explanation().cloned(),
                    ..Verdict::Applied(failure.outcome()).into()
                }
            }
        };
        self.snapshots.restart_count();
        Ok(conclusion)
    }

    /// A checkpoint, an export, or the move to another epoch.
    fn take(&mut self, spec: MachineSpec, body: &Body) -> Result<Conclusion, Stop> {
        let tried = match (body, self.guest.mode()) {
            _ if self.is_skipped() => {
                self.snapshots.restart_count();
                Ok(Verdict::SKIPPED.into())
            }
            (Body::Epoch(epoch), _) => self.save_logical(&spec.in_epoch(*epoch)).map(Into::into),
            (_, Mode::Logical) => self.save_logical(&spec).map(Into::into),
            _ => Ok(self.save_image(&spec, *body == Body::Export)?.into()),
        };
        let conclusion = self.conclude(tried)?;
        if let (Some(base), None) = (self.guest.base(), conclusion.saved) {
            let tail = self.position.index.saturating_sub(base.from);
            self.outbox.progress(Progress::CheckpointFailed { tail });
        }
        Ok(conclusion)
    }

    /// Replaces the state machine.
    fn activate(&mut self, old: &MachineSpec, new: &MachineSpec) -> Result<Conclusion, StepError> {
        if !self.context.machines.has(&new.plugin) {
            return Err(Stop::PluginMissing(new.plugin).into());
        }
        // No snapshot of it could be restored under its own limits, and a quota would count too little.
        let needed = self.guest.rows().map_or(0, Rows::bytes);
        if needed > new.limits.store_bytes {
            return Err(too_many_rows(new, needed).into());
        }
        let mut next = self.replicated.clone();
        if self.changes_only_limits(old, new) {
            next.activate(self.environment, new);
            let frozen = Frozen::behind(self.environment, self.guest.freeze()?);
            let save = self.save_of(new, frozen, next, self.guest.ancestry());
            return self.begin_from_image(save).map(Into::into);
        }
        let schema = self.context.machines.schema(new);
        let schema = schema.map_err(|fault| StepError::of(Step::Restore, fault))?;
        check_links(&next, schema.as_deref())?;
        self.check_durations(&next, new, schema.as_deref())?;
        let timers = next.host_state().map_or(0, |it| it.own_timers().count());
        if schema.is_none() && timers > 0 {
            return Err(has_timers(timers).into());
        }
        // The commands of a machine with methods mean nothing without its timers and events.
        let may_replay = schema.is_none() && next.host_state().is_none();
        next.begin(self.environment, schema.as_deref());
        next.activate(self.environment, new);
        match self.save_logical_with(new, next) {
            // New limits are good for nothing if not for a checkpoint.
            Err(StepError::Guest(it))
                if it.step == Step::Snapshot && old.limits == new.limits && may_replay =>
            {
                self.activate_by_tail(new, it)
            }
            saved => saved.map(Into::into),
        }
    }

    /// Refuses a plugin that would read the duration in a pending timer or callback in another unit.
    fn check_durations(
        &self,
        next: &Replicated,
        spec: &MachineSpec,
        schema: Option<&Schema>,
    ) -> Result<(), GuestFailure> {
        let running = self.guest.schema();
        let reason = next
            .host_state()
            .and_then(|state| state.misread_duration(spec, running.as_deref(), schema));
        reason.map_or(Ok(()), |reason| Err(refusal(reason)))
    }

    /// Returns true if the image can go on as `new`, so that the guest need not be asked.
    fn changes_only_limits(&self, old: &MachineSpec, new: &MachineSpec) -> bool {
        let (live, limits) = (self.guest.live(), new.limits);
        live.is_some_and(|live| live.is_imaged() && live.memory_bytes() <= limits.memory_bytes)
            && old.limits != limits
            && *new
                == MachineSpec {
                    limits,
                    ..old.clone()
                }
    }

    /// The old one cannot be saved: the new one begins where the old one did, and repeats the tail. Commands that
    /// failed stay without effect; if one fails now, the old one goes on.
    fn activate_by_tail(
        &mut self,
        new: &MachineSpec,
        failure: GuestFailure,
    ) -> Result<Conclusion, StepError> {
        let old = self.guest.base();
        let Some(base) = old.and_then(|old| old.for_successor(new, self.environment)) else {
            return Err(failure.into());
        };
        self.guest
            .begin_and_replay(base, self.replicated.applied())?;
        self.replicated.run(new);
        self.snapshots.restart_count();
        self.snapshots.make_urgent();
        Ok(Conclusion {
            // The new one may have read old commands in another way, which whoever asked must know.
            explanation: Some(failure.detail),
            ..Verdict::DONE.into()
        })
    }

    /// Replaces state and idempotency keys by those of an upload; plugin, config and limits stay. The bytes become a
    /// checkpoint of this group, so that whoever comes later never needs the upload.
    fn restore(
        &mut self,
        spec: &MachineSpec,
        digest: Digest,
        fills_indexes: bool,
    ) -> Result<ChainLink, StepError> {
        let mut upload = Upload::open(&*self.context.snapshots, digest, spec)?;
        self.save_until(0)?;
        let mut next = self.replicated.clone();
        let (keys, host_state) = upload.remembered(next.host_state().is_some())?;
        let own = host_state.iter().flat_map(HostState::own_timers);
        let needed = own.map(|command| timers::size(command)).sum();
        if host_state
            .as_ref()
            .is_some_and(|it| needed > it.timer_limit(&spec.limits))
        {
            return Err(too_many_timers(spec, needed).into());
        }
        if let Some(live) = next.host_state_mut() {
            live.replace_links(
                self.position,
                host_state.as_ref().and_then(HostState::links).cloned(),
            );
            if !live.links().is_none_or(Links::is_sound) {
                let words =
                    "its links are malformed, or too many with those of the fsm: unlink some first";
                return Err(refusal(words.into()).into());
            }
        }
        next.replace_keys(keys);
        next.replace_host_state(self.position.index, host_state);
        next.begin(self.environment, self.guest.schema().as_deref());
        let is_imaged = self.guest.mode() != Mode::Logical;
        let machines = &*self.context.machines;
        let mut rows = upload.rows(machines, spec)?;
        if let Some(image) = upload.only_image(machines, spec, is_imaged, rows.as_ref())? {
            let frozen = Frozen::behind(self.environment, image);
            let save = self.save_of(spec, frozen, next, Ancestry::default());
            return self.begin_from_image(save);
        }
        if let Some(rows) = rows.as_mut().filter(|_| fills_indexes) {
            require_indexes(rows, spec.plugin, self.environment);
        }
        let (header, limit) = (self.header(&next, spec), spec.limits.snapshot_bytes);
        let snapshot = self.write_logical(&header, (&next, rows), Cause::Restore, |_, file| {
            upload.copy_state(limit, file)
        })?;
        self.begin_from_logical(&header, snapshot, next)
    }

    /// Goes on with an earlier plugin. Keys and sessions stay, so that a retry gets the answer that was acknowledged.
    fn roll_back(
        &mut self,
        present: MachineSpec,
        rollback: &Rollback,
    ) -> Result<ChainLink, StepError> {
        let (plugin, index) = (rollback.plugin, self.position.index);
        if matches!(rollback.state, StateAfter::Replayed { after, .. } if after != index - 1) {
            return Err(in_use().into());
        }
        if !self.context.machines.has(&plugin) {
            return Err(Stop::PluginMissing(plugin).into());
        }
        let (spec, entry) = (MachineSpec { plugin, ..present }, self.environment);
        let schema = self.context.machines.schema(&spec);
        let schema = schema.map_err(|fault| StepError::of(Step::Restore, fault))?;
        let schema = schema.as_deref();
        self.save_until(0)?;
        let mut back = self.replicated.clone();
        check_links(&back, schema)?;
        let header = self.header(&back, &spec);
        let stranded = back
            .host_state_mut()
            .map_or(0, |it| it.drop_stranded(schema));
        back.begin(entry, schema);
        let file = match &rollback.state {
            StateAfter::Present {
                drops_timers: false,
                ..
            } if stranded > 0 => {
                return Err(refusal(format!("it has no method for {stranded} timers")).into());
            }
            StateAfter::Present {
                dropped,
                drops_timers,
            } => {
                self.check_durations(&back, &spec, schema)?;
                back.activate(entry, &spec);
                let rows = self.guest.rows().cloned();
                self.write_logical(
                    &header,
                    (&back, rows),
                    Cause::CodeRollback {
                        accepts_losses: *drops_timers,
                    },
                    |guest, file| {
                        let mut state = Dropping::new(dropped, file);
                        guest.write_state(entry, &spec, &mut state)?;
                        Ok(state.end()?)
                    },
                )?
            }
            StateAfter::Replayed { image, .. } => {
                let mut upload = Upload::open(&*self.context.snapshots, *image, &spec)?;
                back.replace_host_state(index, upload.remembered(schema.is_some())?.1);
                check_links(&back, schema)?;
                // The timers that the host sets have gone with the others.
                back.begin(entry, schema);
                let rows = upload.rows(&*self.context.machines, &spec)?;
                let most = spec.limits.snapshot_bytes;
                self.write_logical(&header, (&back, rows), Cause::Restore, |_, file| {
                    upload.copy_state(most, file)
                })?
            }
        };
        self.begin_from_logical(&header, file, back)
    }

    /// Saves the logical form and goes on from it, as `spec`.
    pub(super) fn save_logical(&mut self, spec: &MachineSpec) -> Result<ChainLink, StepError> {
        self.save_logical_with(spec, self.replicated.clone())
    }

    /// Saves the logical form with `next` in the place of what is replicated, and goes on from it as `spec`.
    fn save_logical_with(
        &mut self,
        spec: &MachineSpec,
        next: Replicated,
    ) -> Result<ChainLink, StepError> {
        // Whether images are written yet is this replica's own affair, and must decide nothing.
        self.save_until(0)?;
        let header = self.header(&next, spec);
        let rows = self.guest.rows().cloned();
        let snapshot =
            self.write_logical(&header, (&next, rows), Cause::Upgrade, |guest, file| {
                guest.write_state(&header.environment, spec, file)
            })?;
        self.begin_from_logical(&header, snapshot, next)
    }

    /// Writes the snapshot from which the plugin in the header starts. The rows are converted first, so that a restart
    /// or a backup finds the generated values instead of generating them again.
    fn write_logical(
        &mut self,
        header: &SnapshotHeader,
        (next, rows): (&Replicated, Option<Rows>),
        cause: Cause,
        state: impl FnOnce(&mut Guest, &mut dyn SnapshotWriter) -> Result<(), StepError>,
    ) -> Result<SnapshotRef, StepError> {
        let Some(mut rows) = rows else {
            return self
                .snapshots
                .write(header, (next, None), |file| state(self.guest, file));
        };
        let machines = &*self.context.machines;
        let schema = machines
            .schema(&header.spec)
            .map_err(MigrationError::from)?;
        let target = Target {
            spec: &header.spec,
            schema: schema.as_deref(),
            environment: self.environment,
            is_rollback: matches!(cause, Cause::CodeRollback { .. }),
        };
        let (spec, bytes_before) = (&header.spec, rows.bytes());
        let is_same = |old: &MachineSpec| old.plugin == spec.plugin && old.config == spec.config;
        if !self.replicated.spec().is_some_and(is_same) {
            interrupt(&mut rows, spec.plugin);
        }
        reinstate(&mut rows, spec.plugin)?;
        let plan = target.plan(&rows)?;
        // The first write to a table can come after the operator has seen a plan without losses.
        if cause
            == (Cause::CodeRollback {
                accepts_losses: false,
            })
            && let Some(job) = plan.jobs.iter().find(|job| !job.dropped_fields.is_empty())
        {
            let table = &job.table.name;
            return Err(refusal(format!("the rows of `{table}` would lose fields: run the rollback again, and accept its losses")).into());
        }
        if plan.jobs.is_empty() {
            // Retained tables can be larger than their successors, and no backup above the limit can be restored.
            if rows.bytes() > spec.limits.store_bytes.max(bytes_before) {
                return Err(MigrationError::out_of_space(&spec.limits).into());
            }
            return self
                .snapshots
                .write(header, (next, Some(rows)), |file| state(self.guest, file));
        }
        let mut buffer = StateBuffer::default();
        state(self.guest, &mut buffer)?;
        // Two instances at once would need twice the memory.
        self.guest.discard();
        let running = self.replicated.spec().map(|spec| spec.plugin);
        buffer.finish_migration(
            machines,
            &target,
            &mut rows,
            running.filter(|_| cause == Cause::Upgrade),
        )?;
        self.snapshots
            .write(header, (next, Some(rows)), |file| buffer.copy_to(file))
    }

    fn begin_from_logical(
        &mut self,
        header: &SnapshotHeader,
        snapshot: SnapshotRef,
        next: Replicated,
    ) -> Result<ChainLink, StepError> {
        let begun = self.guest.begin(Base::of(header, &snapshot));
        let Made::Restored(digest) = begun.inspect_err(|_| self.snapshots.discard(&snapshot))?
        else {
            unreachable!("invariant: it was restored from the logical form");
        };
        *self.replicated = next;
        self.replicated.run(&header.spec);
        self.snapshots.accept(header, snapshot, self.outbox);
        Ok(ChainLink::State(digest))
    }

    /// Freezes the instance, and leaves the file to the saver.
    fn save_image(&mut self, spec: &MachineSpec, is_export: bool) -> Result<ChainLink, Stop> {
        self.save_until(MAX_SAVES - 1)?;
        let frozen = self.guest.freeze_behind(self.environment)?;
        let save = self.save_of(spec, frozen, self.replicated.clone(), self.guest.ancestry());
        self.snapshots
            .save_later(Save { is_export, ..save }, self.outbox);
        Ok(ChainLink::Image)
    }

    /// Goes on from an image that the log so far does not lead to: under other limits, or one that a user has brought. So
    /// it is saved first.
    fn begin_from_image(&mut self, save: Save) -> Result<ChainLink, StepError> {
        self.save_until(0)?;
        // Two instances at once would need twice the memory.
        self.guest.discard();
        let spec = &save.header.spec;
        let instance = save.frozen.fork(&*self.context.machines, spec, false)?;
        let saved = save.write(&mut || {})?;
        let base = Base::of(&saved.header, &saved.snapshot);
        self.guest.begin_with(instance, base, save.ancestry);
        *self.replicated = save.replicated;
        self.replicated.run(spec);
        self.snapshots
            .accept(&saved.header, saved.snapshot, self.outbox);
        Ok(ChainLink::Image)
    }

    fn save_until(&mut self, left: usize) -> Result<(), Stop> {
        self.snapshots.save_until(left, self.guest, self.outbox)
    }

    fn header(&self, replicated: &Replicated, spec: &MachineSpec) -> SnapshotHeader {
        let skipped = self.lookahead.last_skipped(self.position.index);
        replicated.header((self.group, self.position), self.environment, spec, skipped)
    }

    fn save_of(
        &self,
        spec: &MachineSpec,
        frozen: Frozen,
        replicated: Replicated,
        ancestry: Ancestry,
    ) -> Save {
        Save {
            context: self.context.clone(),
            header: self.header(&replicated, spec),
            replicated,
            frozen,
            is_export: false,
            ancestry,
        }
    }
}

/// Returns true if an entry puts an upload in the place of the state when it succeeds.
pub(super) fn replaces_state(body: &Body) -> bool {
    match body {
        Body::Rollback(it) => matches!(it.state, StateAfter::Replayed { .. }),
        other => matches!(other, Body::Restore { .. } | Body::CreateFrom { .. }),
    }
}

/// The refusal of a plugin without methods, which no timer could call.
pub(super) fn has_timers(count: usize) -> GuestFailure {
    refusal(format!(
        "it has no methods, and the fsm has {count} timers: have the machine cancel them first"
    ))
}

/// Refuses a plugin with which a link or an answer would be lost.
fn check_links(replicated: &Replicated, schema: Option<&Schema>) -> Result<(), GuestFailure> {
    let Some(host_state) = replicated.host_state() else {
        return Ok(());
    };
    if schema.is_none() && host_state.links().is_some_and(|it| !it.is_empty()) {
        return Err(refusal(
            "it has no methods, and the fsm has links: unlink them first".into(),
        ));
    }
    match host_state.stranded_answers(schema).pop_first() {
        Some((method, count)) => Err(refusal(format!(
            "it has no timer method `{method}`, for which answers are still due ({count}): keep it until they have come"
        ))),
        None => Ok(()),
    }
}

fn refusal(words: String) -> GuestFailure {
    GuestFailure {
        step: Step::Restore,
        class: None,
        detail: (&*words).into(),
        message: words.into_bytes(),
    }
}

fn too_many_timers(spec: &MachineSpec, needed: u64) -> GuestFailure {
    let failure = attempts::too_many_timers(&spec.limits, needed);
    GuestFailure {
        step: Step::Restore,
        class: Some(failure.class),
        message: Vec::new(),
        detail: failure.detail,
    }
}

fn too_many_rows(spec: &MachineSpec, needed: u64) -> GuestFailure {
    let words =
        format!("its tables have {needed} bytes: delete rows before you lower `store_bytes`");
    GuestFailure {
        step: Step::Restore,
        class: Some(FailureClass::Memory),
        message: Vec::new(),
        detail: Explanation {
            limit: Some(HitLimit::new(&spec.limits, "store_bytes", Some(needed))),
            ..(&*words).into()
        },
    }
}

fn in_use() -> GuestFailure {
    GuestFailure {
        step: Step::Begin,
        class: None,
        message: Vec::new(),
        detail: "commands were applied before".into(),
    }
}
