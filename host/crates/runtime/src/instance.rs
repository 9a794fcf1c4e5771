//! A running instance and the calls into it.
//!
//! A value that is *part of the semantics* affects replicated results, so it must be the same on all nodes and in all
//! releases. An *image* is a memory snapshot of a plugin instance between two calls. A *query instance* is a copy of
//! the live instance that answers queries and replays the log to stay current. A *guest* is a running instance of a
//! plugin.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::migration;
use coracle_contract::rows::{MAX_VALUE_BYTES, Rows};
use coracle_contract::{
    Draws, Environment, Explanation, FailureClass, Fault, FrameError, HitLimit, Image, Limits,
    Machine, MachineSpec, OUTCOME_HEADER, Origin, Reply, Returned, Schema, Sink, Source,
    read_commands, read_outcomes, read_returns, read_returns_before_version5,
};
use coracle_os::page_faults;
use wasmtime::Store;
use wasmtime::component::TypedFunc;

use crate::collection::CollectionFuel;
use crate::exchange::{with_sink, with_source};
use crate::exports::{
    ApplyResult, Functions, Guest, Purpose, QueryResult, StartResult, copied_bytes,
};
use crate::fault::{classify, failed};
use crate::image::{Body, InstanceImage, Kind};
use crate::imports::{SinkHandle, SourceHandle};
use crate::log_limiter::Speaker;
use crate::random::{Call, Random};
use crate::stage::Plugin;
use crate::store::{Data, StateFuel};
use crate::tables::Tables;
use crate::timer_log;

/// A snapshot may be this multiple of the instance's memory, plus one MiB, so that a stateless guest cannot fill the
/// disk. Part of the semantics.
const SNAPSHOT_PER_MEMORY: u64 = 4;

/// The upper bound on the bytes copied from the guest at once. No budget accounts for that memory.
const MAX_COPIED_BYTES: u64 = 64 << 20;

/// The bytes that may be copied from the guest at once, even under very small memory or snapshot limits.
const MIN_COPIED_BYTES: u64 = 1 << 20;

/// The factor by which a query instance's limits are relaxed.
const SLACK: u64 = 4;

impl Plugin {
    /// Starts an instance with `init`, or with `restore` if a source is given. `slack` relaxes the limits for a query
    /// instance, so that it never fails where the live instance did not.
    ///
    /// # Errors
    /// Any [`Fault`]. A refusal comes from the guest itself.
    pub fn start(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Instance, Fault> {
        self.begin(spec, environment, source, (slack, false))
    }

    /// Like [`start`](Self::start), but suppresses the guest's log output during the start.
    ///
    /// # Errors
    /// As for [`start`](Self::start).
    pub fn start_again(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Instance, Fault> {
        let mut instance = self.begin(spec, environment, source, (slack, true))?;
        instance.set_silent(false);
        Ok(instance)
    }

    fn begin(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        mode: (bool, bool),
    ) -> Result<Instance, Fault> {
        let (schema, store) = (
            self.guest.schema.as_deref(),
            self.guest.budgets.store.clone(),
        );
        migration::start(
            (spec, schema),
            environment,
            store,
            source,
            |spec, rows, source| self.begin_with_rows(spec, environment, rows, source, mode),
        )
    }

    fn begin_with_rows(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        rows: &Rows,
        source: Option<&mut dyn Source>,
        (slack, is_silent): (bool, bool),
    ) -> Result<Instance, Fault> {
        let tables = Tables::of(&self.guest, Some(rows), false)?;
        let purpose = Purpose::Start(*environment);
        match source {
            None => {
                let mut instance = self.instantiate(spec, (slack, is_silent), purpose)?;
                instance.store.data_mut().tables = tables;
                instance.init(environment)?;
                Ok(instance)
            }
            Some(source) => with_source(source, |port| {
                let mut instance = self.instantiate(spec, (slack, is_silent), purpose)?;
                instance.store.data_mut().tables = tables;
                instance.store.data_mut().source = Some(port);
                let restored = instance.restore(environment);
                instance.store.data_mut().source = None;
                restored.map(|()| instance)
            }),
        }
    }

    /// Creates an instance from an image of this plugin, sharing its pages copy-on-write.
    ///
    /// # Errors
    /// [`Fault::Failed`] if the image does not fit the plugin or its limits. Other errors are host faults.
    pub fn fork(
        &self,
        spec: &MachineSpec,
        image: &dyn Image,
        slack: bool,
    ) -> Result<Instance, Fault> {
        let image = InstanceImage::of(image)?;
        let tables = Tables::of(&self.guest, image.rows(), slack)?;
        let (left, inheritance) = match slack {
            true => Default::default(),
            false => image.inherit(),
        };
        let mut instance = self.instantiate(spec, (slack, true), Purpose::Fork(left))?;
        let body = instance.body.as_mut().ok_or_else(not_imaged)?;
        body.load_image(&mut instance.store, image, inheritance)?;
        instance.store.data_mut().tables = tables;
        instance.last = image.last;
        instance.set_silent(false);
        Ok(instance)
    }

    fn instantiate(
        &self,
        spec: &MachineSpec,
        (slack, is_silent): (bool, bool),
        purpose: Purpose,
    ) -> Result<Instance, Fault> {
        let compiled = self.guest.epoch.number;
        if compiled != spec.epoch {
            return Err(Fault::Host(format!(
                "the plugin is compiled for epoch {compiled}, not {}",
                spec.epoch
            )));
        }
        let limits = match slack {
            true => relax_limits(&spec.limits),
            false => spec.limits,
        };
        let settings = spec.config.iter().cloned();
        let settings = settings.map(|(key, value)| (key.into_bytes(), value.into_bytes()));
        let settings = Arc::new(settings.collect());
        let made = self.guest.instantiate(
            &limits,
            settings,
            !slack,
            purpose,
            (self.speaker.clone(), is_silent),
        );
        let (store, functions, body) = made?;
        Ok(Instance {
            store,
            functions,
            query: None,
            body,
            guest: Arc::clone(&self.guest),
            fuel_used: 0,
            last: (0, 0),
            next_draws: None,
            undo_of_next: None,
            undo_of_last: None,
            poisoned: false,
            slack,
            speaker: self.speaker.clone(),
        })
    }
}

/// A running state machine. Any [`Fault`] other than a refusal poisons it: all later calls are host faults, and it must
/// be dropped.
///
/// Calls into the guest need a thread with a stack of [`crate::STACK_BYTES`].
pub struct Instance {
    store: Store<Data>,
    functions: Functions,
    /// The cached `query` function. Checking its type takes a twentieth of a short query's time.
    query: Option<TypedFunc<(Vec<u8>,), QueryResult>>,
    /// The parts needed for images, or `None` if the plugin is not imaged.
    body: Option<Body>,
    guest: Arc<Guest>,
    fuel_used: u64,
    /// Index of the last entry applied, and how many calls it has had.
    last: (u64, u32),
    /// In a replay, the next call's random bytes and the spare stream that follows them.
    next_draws: Option<(Draws, u32)>,
    /// What undoing the next call needs, if `prepare_undo` has set a savepoint for it.
    undo_of_next: Option<Undo>,
    undo_of_last: Option<Undo>,
    poisoned: bool,
    /// Whether it is a query instance, which has wider limits.
    slack: bool,
    /// The fsm for which it runs, if it runs on a node.
    speaker: Option<Arc<dyn Speaker>>,
}

/// The host's part of the state before a call. The guest's part is in the savepoint of its [`Body`].
struct Undo {
    last: (u64, u32),
    /// The rows, if the call may change them.
    rows: Option<Rows>,
}

impl Instance {
    fn init(&mut self, environment: &Environment) -> Result<(), Fault> {
        // `init` gets the start fuel that remains after instantiation.
        let fuel = self.store.get_fuel().map_err(host_fault)?;
        self.begin(
            environment,
            Random::new(environment, Call::Init, 0),
            ("start_fuel", fuel),
            self.limits().reply_bytes,
        )?;
        self.allow_writes();
        let init = self.functions.init;
        let (result,) =
            self.finish(|store| init.typed::<(), StartResult>(&*store)?.call(store, ()))?;
        result.map_err(Fault::Refused)
    }

    fn restore(&mut self, environment: &Environment) -> Result<(), Fault> {
        let random = Random::new(environment, Call::Restore, 0);
        self.begin(
            environment,
            random,
            ("state_fuel_per_mib", self.state_fuel()),
            self.limits().reply_bytes,
        )?;
        self.allow_writes();
        let restore = self
            .functions
            .restore
            .ok_or_else(|| missing_export("restore"))?;
        let (result,) = self.finish_with_state(|store| {
            let source = store
                .data_mut()
                .handles
                .allocate::<SourceHandle>(Kind::Source);
            restore
                .typed::<_, StartResult>(&*store)?
                .call(store, (source,))
        })?;
        result.map_err(Fault::Refused)
    }

    /// Calls `apply`, and decodes the result with `read`. `origin` is set only for a machine with methods.
    fn call_apply<T>(
        &mut self,
        environment: &Environment,
        frame: &[u8],
        origin: Option<Origin>,
        read: fn(&Bytes, usize, &Limits) -> Result<T, FrameError>,
    ) -> Result<T, Fault> {
        let commands = read_commands(frame).map_err(|error| Fault::Host(error.to_string()))?;
        let count = commands.len() as u64;
        let ordinal = match &origin {
            Some(origin) => origin.stream,
            None if self.last.0 == environment.index => self.last.1,
            None => 0,
        };
        let fuelled_commands = count.clamp(1, self.store.data().epoch.group_commands);
        let fuel = self.limits().command_fuel.saturating_mul(fuelled_commands);
        let framing = 4 + count * OUTCOME_HEADER as u64;
        let copied = self.limits().group_reply_bytes.saturating_add(framing);
        let random = match self.next_draws.take() {
            Some((draws, spare)) => Random::repeating(environment, draws, spare),
            None => Random::new(environment, Call::Apply, ordinal),
        };
        self.begin(environment, random, ("command_fuel", fuel), copied)?;
        let collection_fuel = CollectionFuel::new(self.limits());
        self.store.data_mut().collection_fuel = collection_fuel;
        if let Some(origin) = origin {
            self.store.data_mut().origin = origin;
        }
        self.allow_writes();
        let apply = self.functions.apply;
        let called = self.finish(|store| {
            apply
                .typed::<(&[u8],), ApplyResult>(&*store)?
                .call(store, (frame,))
        });
        let fuel = fuel.saturating_add(self.store.data().collection_fuel.lent());
        self.fuel_used += fuel - self.store.get_fuel().map_err(host_fault)?.min(fuel);
        let (outcomes,) = called?;
        let replies = read(&outcomes.into(), commands.len(), self.limits()).map_err(|error| {
            self.poisoned = true;
            bad_outcomes(&error, self.limits())
        })?;
        self.last = (environment.index, ordinal.saturating_add(1));
        Ok(replies)
    }

    /// Makes a call that applies commands. If it fails, the next fork may reuse the memories.
    fn with_commands<T>(
        &mut self,
        call: impl FnOnce(&mut Self) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        self.check_usable()?;
        let replies = call(self);
        if let Some(body) = self.body.as_mut().filter(|_| self.poisoned && !self.slack) {
            body.leave();
        }
        replies
    }

    fn try_to_undo(&mut self, undo: Undo) -> Result<bool, Fault> {
        let body = self.body.as_mut().ok_or_else(not_imaged)?;
        if !body.restore_savepoint(&mut self.store)? {
            return Ok(false);
        }
        self.last = undo.last;
        if let Some(rows) = undo.rows {
            self.replace_rows(rows)?;
        }
        Ok(true)
    }

    fn call_snapshot(&mut self, environment: &Environment) -> Result<(), Fault> {
        let random = Random::new(environment, Call::Snapshot, 0);
        self.begin(
            environment,
            random,
            ("state_fuel_per_mib", self.state_fuel()),
            // The sink enforces the exact limit.
            self.limits().snapshot_bytes.max(MIN_COPIED_BYTES),
        )?;
        let snapshot = self
            .functions
            .snapshot
            .ok_or_else(|| missing_export("snapshot"))?;
        let (result,) = self.finish_with_state(|store| {
            let sink = store.data_mut().handles.allocate::<SinkHandle>(Kind::Sink);
            snapshot
                .typed::<_, StartResult>(&*store)?
                .call(store, (sink,))
        })?;
        result.map_err(Fault::Refused)
    }

    fn limits(&self) -> &Limits {
        &self.store.data().limits
    }

    fn state_fuel(&self) -> u64 {
        let mib = self.memory_bytes() >> 20;
        self.limits().state_fuel_per_mib.saturating_mul(mib + 1)
    }

    fn check_usable(&self) -> Result<(), Fault> {
        if self.poisoned {
            return Err(Fault::Host(
                "the instance is poisoned by an earlier failure".into(),
            ));
        }
        Ok(())
    }

    /// Prepares a call. `fuel_from` names the limit that `fuel` comes from, and `copied` limits the bytes that the
    /// engine may copy out of the guest.
    fn begin(
        &mut self,
        environment: &Environment,
        random: Random,
        (fuel_from, fuel): (&'static str, u64),
        copied: u64,
    ) -> Result<(), Fault> {
        self.check_usable()?;
        self.undo_of_last = self.undo_of_next.take();
        self.store
            .data_mut()
            .begin_call(environment, random, fuel_from);
        // No argument is larger than the guest's memory, but the engine expands each byte to forty when it calls the
        // stub of an unsupported function.
        let max_bytes = self
            .limits()
            .memory_bytes
            .clamp(MIN_COPIED_BYTES, MAX_COPIED_BYTES);
        let copied = copied.min(max_bytes);
        self.store.set_hostcall_fuel(copied_bytes(copied));
        self.store.set_fuel(fuel).map_err(host_fault)
    }

    /// Allows the current call to change rows.
    fn allow_writes(&mut self) {
        if let Some(tables) = &mut self.store.data_mut().tables {
            tables.is_writable = true;
            if let Some(undo) = &mut self.undo_of_last {
                undo.rows = Some(tables.rows.clone());
            }
        }
        self.raise_copy_budget();
    }

    /// Raises the current call's copy budget to fit the largest keys and rows, regardless of the reply limit.
    fn raise_copy_budget(&mut self) {
        if self.store.data().tables.is_some() {
            let copied = self.store.hostcall_fuel().max(2 * MAX_VALUE_BYTES);
            self.store.set_hostcall_fuel(copied);
        }
    }

    /// Like [`finish`](Self::finish), but also records the fuel that `snapshot` or `restore` needed.
    fn finish_with_state<T>(
        &mut self,
        call: impl FnOnce(&mut Store<Data>) -> wasmtime::Result<T>,
    ) -> Result<T, Fault> {
        let fuel = StateFuel::new(self.limits().state_fuel_per_mib, self.state_fuel());
        self.store.data_mut().state_fuel = fuel;
        let result = self.finish(call)?;
        let left = self.store.get_fuel().map_err(host_fault)?;
        self.store.data_mut().state_fuel.note(left, 0);
        Ok(result)
    }

    /// Makes the call that `begin` prepared. A failure poisons the instance.
    fn finish<T>(
        &mut self,
        call: impl FnOnce(&mut Store<Data>) -> wasmtime::Result<T>,
    ) -> Result<T, Fault> {
        let faults = self.body.as_ref().map(|_| page_faults());
        let result = call(&mut self.store);
        if let (Some(body), Some(before)) = (&mut self.body, faults) {
            body.note_call(page_faults().saturating_sub(before));
        }
        self.store.data_mut().end_call();
        result.map_err(|error| {
            self.poisoned = true;
            classify(&error, self.store.data_mut())
        })
    }
}

impl Machine for Instance {
    fn apply(&mut self, environment: &Environment, frame: &[u8]) -> Result<Vec<Reply>, Fault> {
        self.with_commands(|instance| instance.call_apply(environment, frame, None, read_outcomes))
    }

    fn schema(&self) -> Option<Arc<Schema>> {
        self.guest.schema.clone()
    }

    fn call(
        &mut self,
        environment: &Environment,
        frame: &[u8],
        origin: Origin,
    ) -> Result<Vec<Returned>, Fault> {
        let group = self.speaker.as_ref().map(|speaker| speaker.group());
        let is_silent = self
            .store
            .data()
            .output
            .as_ref()
            .is_none_or(|output| output.is_silent());
        let logged = group.filter(|_| !self.slack && !is_silent && timer_log::is_wanted());
        let logged = logged.map(|group| (group, origin.clone()));
        let read = match self.guest.imports_version5 {
            true => read_returns,
            false => read_returns_before_version5,
        };
        let returned = self
            .with_commands(|instance| instance.call_apply(environment, frame, Some(origin), read));
        if let Some((group, origin)) = logged {
            let call = (environment, &origin, frame);
            self.guest.timer_log.log_call(group, call, &returned);
        }
        returned
    }

    fn rows(&self) -> Option<&Rows> {
        self.store.data().tables.as_ref().map(|tables| &tables.rows)
    }

    fn replace_rows(&mut self, rows: Rows) -> Result<(), Fault> {
        self.undo_of_last = None;
        let tables = self.store.data_mut().tables.as_mut();
        let tables = tables.ok_or_else(|| Fault::Host("the plugin has no tables".into()))?;
        tables.rows = rows;
        tables
            .count()
            .map_err(|error| Fault::NoRoom(error.to_string()))
    }

    fn abandon(&mut self) {
        let was_usable = !std::mem::replace(&mut self.poisoned, true);
        if let Some(body) = self.body.as_mut().filter(|_| was_usable && !self.slack) {
            body.leave();
        }
    }

    fn query(&mut self, environment: &Environment, request: &[u8]) -> Result<Reply, Fault> {
        let random = Random::new(environment, Call::Query, 0);
        let query_fuel = self.limits().query_fuel;
        self.begin(
            environment,
            random,
            ("query_fuel", query_fuel),
            self.limits().reply_bytes,
        )?;
        self.raise_copy_budget();
        if self.guest.schema.is_some() {
            let data = self.store.data_mut();
            data.origin = Origin::of_clients(0, [data.caller.as_deref()]);
        }
        let query = match self.query {
            Some(query) => query,
            None => *self.query.insert(
                self.functions
                    .query
                    .typed(&self.store)
                    .map_err(host_fault)?,
            ),
        };
        let (answer,) = self.finish(|store| query.call(store, (request.to_vec(),)))?;
        // With tables, the engine's copy budget exceeds the reply limit, so check the limit here.
        let (Ok(reply) | Err(reply)) = &answer;
        let (bytes, limit) = (reply.len() as u64, self.limits().reply_bytes);
        if bytes > limit {
            self.poisoned = true;
            let error = FrameError::TooLarge { bytes, limit };
            return Err(bad_outcomes(&error, self.limits()));
        }
        let left = self.store.get_fuel().map_err(host_fault)?;
        self.fuel_used += query_fuel.saturating_sub(left);
        Ok(match answer {
            Ok(bytes) => Reply::Ok(bytes.into()),
            Err(bytes) => Reply::Refused(bytes.into()),
        })
    }

    fn prepare_undo(&mut self) -> Result<(), Fault> {
        self.check_usable()?;
        (self.undo_of_next, self.undo_of_last) = (None, None);
        let Some(body) = &mut self.body else {
            return Ok(());
        };
        // A query instance undoes every query, whereas most commands are kept.
        let is_set = body.set_savepoint(&mut self.store, &self.guest.budgets, !self.slack);
        self.poisoned = is_set.is_err();
        let (last, rows) = (self.last, None);
        self.undo_of_next = is_set?.then_some(Undo { last, rows });
        Ok(())
    }

    fn undo(&mut self) -> bool {
        let Some(undo) = self.undo_of_last.take().filter(|_| !self.poisoned) else {
            return false;
        };
        let is_undone = self.try_to_undo(undo);
        self.poisoned = is_undone.is_err();
        is_undone.unwrap_or(false)
    }

    fn drawn(&self) -> Draws {
        self.store.data().random.drawn()
    }

    fn set_draws(&mut self, draws: Draws, spare: u32) {
        self.next_draws = Some((draws, spare));
    }

    fn set_silent(&mut self, is_silent: bool) {
        if let Some(output) = &mut self.store.data_mut().output {
            output.set_silent(is_silent);
        }
    }

    /// Writes a portable snapshot. Exceeding the size limit is a [`FailureClass::BadResult`].
    fn snapshot(&mut self, environment: &Environment, sink: &mut dyn Sink) -> Result<(), Fault> {
        let proportional_limit = self.memory_bytes().saturating_mul(SNAPSHOT_PER_MEMORY);
        let limit = self
            .limits()
            .snapshot_bytes
            .min(proportional_limit.saturating_add(1 << 20));
        with_sink(sink, limit, |port| {
            self.store.data_mut().sink = Some(port);
            let written = self.call_snapshot(environment);
            self.store.data_mut().sink = None;
            written
        })
    }

    fn is_imaged(&self) -> bool {
        self.body.is_some()
    }

    fn touched_pages(&self) -> u64 {
        self.body.as_ref().map_or(0, Body::touched_pages)
    }

    fn freeze(&mut self) -> Result<Arc<dyn Image>, Fault> {
        self.check_usable()?;
        (self.undo_of_next, self.undo_of_last) = (None, None);
        let body = self.body.as_mut().ok_or_else(not_imaged)?;
        let frozen = body.freeze(&mut self.store, &self.guest.budgets, self.last);
        self.poisoned = frozen.is_err();
        Ok(Arc::new(frozen?))
    }

    fn set_limits(&mut self, limits: &Limits) {
        self.store.data_mut().set_limits(limits);
    }

    fn undoes_refusals(&self) -> bool {
        self.guest.imports_version5 && self.guest.schema.is_none()
    }

    fn asks_caller(&self) -> bool {
        self.guest.asks_caller
    }

    fn set_caller(&mut self, caller: Option<&[u8]>) {
        self.store.data_mut().next_caller = caller.map(<[u8]>::to_vec);
    }

    fn fuel_used(&self) -> u64 {
        self.fuel_used
    }

    fn state_fuel_needed(&self) -> u64 {
        self.store.data().state_fuel.needed
    }

    fn memory_bytes(&self) -> u64 {
        self.store.data().limiter.memory()
    }
}

impl fmt::Debug for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Instance")
            .field("fuel_used", &self.fuel_used)
            .field("memory_bytes", &self.memory_bytes())
            .field("poisoned", &self.poisoned)
            .finish_non_exhaustive()
    }
}

fn bad_outcomes(error: &FrameError, limits: &Limits) -> Fault {
    let limit = match *error {
        FrameError::TooLarge { bytes, limit } => {
            let name = match limit == limits.reply_bytes {
                true => "reply_bytes",
                false => "group_reply_bytes",
            };
            Some(HitLimit::new(limits, name, Some(bytes)))
        }
        _ => None,
    };
    let lines = vec![error.to_string()];
    failed(FailureClass::BadResult, Explanation { lines, limit })
}

/// Returns the refusal for an optional function that the plugin does not export.
fn missing_export(function: &str) -> Fault {
    Fault::Refused(format!("the plugin has no `{function}`").into_bytes())
}

fn not_imaged() -> Fault {
    Fault::Host("the plugin does not support memory images".into())
}

fn host_fault(error: wasmtime::Error) -> Fault {
    Fault::Host(format!("{error:#}"))
}

/// Relaxes the limits for a query instance, so that it never fails where the live instance did not. The limits of
/// queries themselves do not change.
fn relax_limits(limits: &Limits) -> Limits {
    Limits {
        memory_bytes: limits.memory_bytes.saturating_mul(SLACK),
        table_elements: limits.table_elements.saturating_mul(SLACK),
        command_fuel: limits.command_fuel.saturating_mul(SLACK),
        start_fuel: limits.start_fuel.saturating_mul(SLACK),
        state_fuel_per_mib: limits.state_fuel_per_mib.saturating_mul(SLACK),
        ..*limits
    }
}
