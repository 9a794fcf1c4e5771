//! A small key-value state machine that runs without a sandbox and can fail in every way on demand.
//!
//! Commands: `put KEY VALUE`, `get KEY`, `del KEY`, `cas KEY OLD NEW`, `add KEY NUMBER`, `append KEY VALUE`, `time`,
//! `random` and `who`.
//!
//! Failing commands: `trap`, `fuel`, `memory`, `stack`, `miscount`, `trap-in-group` (only in a batch with other
//! commands) and `host-fault` (unless disabled by [`NativeKvs::set_immune`]).
//!
//! Queries: `get KEY`, `len`, `time`, `history` (a digest of all calls to this instance), `spoil KEY` (which writes),
//! `random`, `trap` and `fuel`.
//!
//! Settings:
//!
//! - `init=refuse|trap`, `snapshot=refuse|trap|host-fault`, `restore=refuse|trap|host-fault` and `apply=trap` make the
//!   named call fail.
//! - `version=TEXT` adds a prefix to the results of `get`.
//! - `caller=ask` requests one command per call, together with its caller.
//! - `undo` makes the host undo refusals of a machine without methods. A refused command then spoils the key that it
//!   names.
//! - `memory_mib=NUMBER` sets the reported memory use.
//! - `methods` enables methods, timers and events (`kv/methods.rs`).
//! - `rows` adds tables (`kv/rows.rs`), `messages` adds messages (`kv/messages.rs`), and `declared` adds declared
//!   tables (`kv/declared.rs`).

pub mod declared;
mod messages;
mod methods;
mod rows;

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use coracle_contract::rows::{Rows, Store};
use coracle_contract::{
    Digest, Draws, Environment, FailureClass, Fault, Image, Limits, Machine, MachineSpec, Machines,
    Origin, Pages, Reply, Returned, Schema, Sink, Source, migration, read_commands,
};
use sha2::{Digest as _, Sha256};

pub use self::messages::DEAF_PLUGIN;
use crate::image::NativeImage;

/// Bytes of state read or written at once.
const CHUNK: usize = 16 << 10;

/// An undo in place fails when an instance's count of touched pages is a multiple of this.
const UNDONE_UNTIL: u64 = 16;

/// A factory for [`NativeKv`] instances, with a configurable set of available plugins.
#[derive(Debug, Default)]
pub struct NativeKvs {
    absent: std::sync::Mutex<Vec<Digest>>,
    /// The newest supported epoch. 0 means that all epochs are supported.
    newest_epoch: AtomicU32,
    immune: Arc<AtomicBool>,
    flaw: Arc<AtomicU32>,
    starved: AtomicBool,
    imaged: AtomicBool,
    store: OnceLock<Arc<dyn Store>>,
    calls: Arc<AtomicU32>,
    leak: Arc<OnceLock<&'static str>>,
}

impl NativeKvs {
    /// Creates a factory for which every plugin is available.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets whether a plugin is available.
    pub fn set_present(&self, plugin: Digest, present: bool) {
        let mut absent = self.absent();
        absent.retain(|other| *other != plugin);
        if !present {
            absent.push(plugin);
        }
    }

    /// Sets the newest supported epoch.
    pub fn set_newest_epoch(&self, epoch: u32) {
        self.newest_epoch.store(epoch, Ordering::Relaxed);
    }

    /// Sets whether the command `host-fault` is harmless here, so that it can fail on only some hosts.
    pub fn set_immune(&self, immune: bool) {
        self.immune.store(immune, Ordering::Relaxed);
    }

    /// Makes replicas diverge, unless `flaw` is 0. The command `astray` then returns `flaw`, and the command `aside`
    /// causes a difference that only memory images reveal.
    pub fn set_flaw(&self, flaw: u32) {
        self.flaw.store(flaw, Ordering::Relaxed);
    }

    /// Sets whether creating an instance fails for lack of memory.
    pub fn set_starved(&self, starved: bool) {
        self.starved.store(starved, Ordering::Relaxed);
    }

    /// Sets whether instances support memory images. All replicas of an fsm need the same value before it is created.
    pub fn set_imaged(&self, imaged: bool) {
        self.imaged.store(imaged, Ordering::Relaxed);
    }

    /// Sets the store for the instances' rows. Only the first call has an effect.
    pub fn set_store(&self, store: Arc<dyn Store>) {
        self.store.get_or_init(|| store);
    }

    /// Returns the number of calls of `apply` and `call` on all instances.
    pub fn calls(&self) -> u32 {
        self.calls.load(Ordering::Relaxed)
    }

    /// Describes the first query or refused command whose changes were still there when its instance was used again.
    pub fn leak(&self) -> Option<&'static str> {
        self.leak.get().copied()
    }

    fn instantiate(&self, spec: &MachineSpec, slack: bool) -> Result<NativeKv, Fault> {
        let newest = self.newest_epoch.load(Ordering::Relaxed);
        if newest > 0 && spec.epoch > newest {
            return Err(Fault::Unsupported("asked for".into()));
        }
        if self.starved.load(Ordering::Relaxed) {
            return Err(Fault::NoRoom("asked for".into()));
        }
        let has_rows = spec.config.iter().any(|(key, _)| key == "rows");
        Ok(NativeKv {
            image: self
                .imaged
                .load(Ordering::Relaxed)
                .then(NativeImage::default),
            calls: Arc::clone(&self.calls),
            map: BTreeMap::new(),
            rows: has_rows.then(|| Rows::new(self.store())),
            schema: methods::schema(spec),
            variant: methods::variant(spec),
            settings: spec.config.iter().cloned().collect(),
            history: [0; 32],
            fuel: 0,
            touched: 0,
            caller: None,
            drawn: Draws::default(),
            next_draws: None,
            before_next: None,
            before_last: None,
            awaits_undo: None,
            leak: Arc::clone(&self.leak),
            poisoned: false,
            slack,
            limits: spec.limits,
            immune: Arc::clone(&self.immune),
            flaw: Arc::clone(&self.flaw),
        })
    }

    fn absent(&self) -> std::sync::MutexGuard<'_, Vec<Digest>> {
        self.absent
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

/// An instance of the key-value state machine.
#[derive(Debug)]
pub struct NativeKv {
    map: BTreeMap<String, String>,
    rows: Option<Rows>,
    schema: Option<Arc<Schema>>,
    variant: Option<declared::Variant>,
    settings: BTreeMap<String, String>,
    /// A running digest of all calls to this instance.
    history: [u8; 32],
    /// The last memory image, if images are enabled.
    image: Option<NativeImage>,
    calls: Arc<AtomicU32>,
    fuel: u64,
    /// Each command counts as one page.
    touched: u64,
    caller: Option<String>,
    /// Each number of `draw` counts as one byte.
    drawn: Draws,
    next_draws: Option<(Draws, u32)>,
    /// The state before the next call, if its undo is prepared.
    before_next: Option<Box<Savepoint>>,
    before_last: Option<Box<Savepoint>>,
    /// Describes the last call, if it must be undone before the instance is used again.
    awaits_undo: Option<&'static str>,
    leak: Arc<OnceLock<&'static str>>,
    poisoned: bool,
    slack: bool,
    limits: Limits,
    immune: Arc<AtomicBool>,
    flaw: Arc<AtomicU32>,
}

/// The state of an instance that an undo restores.
#[derive(Debug)]
struct Savepoint {
    map: BTreeMap<String, String>,
    rows: Option<Rows>,
    history: [u8; 32],
}

impl Machines for NativeKvs {
    fn has(&self, plugin: &Digest) -> bool {
        !self.absent().contains(plugin)
    }

    fn store(&self) -> Option<Arc<dyn Store>> {
        self.store.get().cloned()
    }

    fn schema(&self, spec: &MachineSpec) -> Result<Option<Arc<Schema>>, Fault> {
        Ok(methods::schema(spec))
    }

    fn fork(
        &self,
        spec: &MachineSpec,
        image: &dyn Image,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        let image = (image as &dyn Any).downcast_ref::<NativeImage>();
        let image = image.expect("invariant: it is given its own images");
        let mut machine = self.instantiate(spec, slack)?;
        let state = postcard::from_bytes(&image.state());
        (machine.map, machine.history) =
            state.map_err(|_| machine.fail(FailureClass::BadResult))?;
        machine.take_rows(image.rows())?;
        machine.image = Some(image.clone());
        Ok(Box::new(machine))
    }

    fn load(
        &self,
        spec: &MachineSpec,
        outline: &[u8],
        pages: &mut dyn Pages,
    ) -> Result<Arc<dyn Image>, Fault> {
        self.instantiate(spec, false)?;
        NativeImage::load(outline, pages)
    }

    fn start(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        let Some(schema) = methods::variant(spec).and_then(|_| methods::schema(spec)) else {
            let rows = source.as_ref().and_then(|source| source.rows()).cloned();
            return Ok(Box::new(self.begin(
                spec,
                environment,
                rows.as_ref(),
                source,
                slack,
            )?));
        };
        let machine = migration::start(
            (spec, Some(&schema)),
            environment,
            self.store(),
            source,
            |spec, rows, source| self.begin(spec, environment, Some(rows), source, slack),
        );
        Ok(Box::new(machine?))
    }
}

impl NativeKvs {
    fn begin(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        rows: Option<&Rows>,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<NativeKv, Fault> {
        let mut machine = self.instantiate(spec, slack)?;
        machine.take_rows(rows)?;
        machine.open_legacy_tables()?;
        match source {
            Some(source) => {
                machine.write_first_rows(true)?;
                machine.fail_if_set("restore")?;
                let state = read_all(source)?;
                machine.went_through(environment, &state);
                machine.map = postcard::from_bytes(&state)
                    .map_err(|error| Fault::Refused(error.to_string().into_bytes()))?;
                machine.pay_for_state()?;
            }
            None => {
                machine.write_first_rows(false)?;
                machine.fail_if_set("init")?;
                machine.went_through(environment, b"init");
            }
        }
        Ok(machine)
    }
}

impl Machine for NativeKv {
    fn apply(&mut self, environment: &Environment, frame: &[u8]) -> Result<Vec<Reply>, Fault> {
        assert!(self.schema.is_none(), "it has methods");
        self.usable()?;
        self.poisoned = true;
        self.calls.fetch_add(1, Ordering::Relaxed);
        if !self.slack {
            self.fail_if_set("apply")?;
        }
        let caller = self.caller.clone().unwrap_or_default();
        self.went_through(environment, &[caller.as_bytes(), frame].concat());
        let commands = read_commands(frame).map_err(|error| Fault::Host(error.to_string()))?;
        let alone = commands.len() == 1;
        assert!(alone || !self.asks_caller(), "it asks for one at a time");
        let mut replies = Vec::with_capacity(commands.len());
        for place in commands {
            let text = std::str::from_utf8(&frame[place]).unwrap_or("not utf-8");
            if text == "miscount" {
                replies.push(Reply::Ok(Bytes::new()));
            }
            let reply = self.command(environment, text, alone)?;
            if self.undoes_refusals() && matches!(reply, Reply::Refused(_)) {
                let key = text.split(' ').nth(1).unwrap_or_default();
                self.map.insert(key.into(), "spoiled".into());
                self.awaits_undo = Some("a command that refused or waited");
            }
            if matches!(&reply, Reply::Ok(bytes) if bytes.len() as u64 > self.limits.reply_bytes) {
                return Err(self.fail(FailureClass::BadResult));
            }
            replies.push(reply);
        }
        self.fuel += replies.len() as u64;
        self.touched += replies.len() as u64;
        self.poisoned = false;
        Ok(replies)
    }

    fn schema(&self) -> Option<Arc<Schema>> {
        self.schema.clone()
    }

    fn call(
        &mut self,
        environment: &Environment,
        frame: &[u8],
        origin: Origin,
    ) -> Result<Vec<Returned>, Fault> {
        assert!(self.schema.is_some(), "it has no methods");
        self.call_methods(environment, frame, &origin)
    }

    fn rows(&self) -> Option<&Rows> {
        self.rows.as_ref()
    }

    fn replace_rows(&mut self, rows: Rows) -> Result<(), Fault> {
        self.take_rows(Some(&rows))
    }

    fn drawn(&self) -> Draws {
        self.drawn
    }

    fn set_draws(&mut self, draws: Draws, spare: u32) {
        self.next_draws = Some((draws, spare));
    }

    fn abandon(&mut self) {
        self.poisoned = true;
    }

    fn query(&mut self, environment: &Environment, request: &[u8]) -> Result<Reply, Fault> {
        self.usable()?;
        if self.is_imaged() || self.undoes_refusals() {
            self.awaits_undo = Some("a query");
        }
        let text = std::str::from_utf8(request).unwrap_or("not utf-8");
        let answer = match text.split(' ').collect::<Vec<_>>()[..] {
            ["get", key] => return Ok(self.get(key)),
            ["spoil", key] => {
                self.map.insert(key.into(), "spoiled".into());
                String::new()
            }
            ["list", table] => self.step_on_rows("list", table)?,
            ["len"] => self.map.len().to_string(),
            ["time"] => environment.time.to_string(),
            ["random"] => Digest(environment.seed).to_string(),
            ["history"] => Digest(self.history).to_string(),
            ["trap"] => return Err(self.fail(FailureClass::Trap)),
            ["fuel"] => return Err(self.fail(FailureClass::Fuel)),
            _ => return Ok(Reply::Refused(Bytes::from_static(b"unknown query"))),
        };
        Ok(Reply::Ok(answer.into_bytes().into()))
    }

    fn prepare_undo(&mut self) -> Result<(), Fault> {
        self.usable()?;
        self.before_next = self.is_imaged().then(|| {
            Box::new(Savepoint {
                map: self.map.clone(),
                rows: self.rows.clone(),
                history: self.history,
            })
        });
        Ok(())
    }

    fn undo(&mut self) -> bool {
        // The undo fails now and then, as in a sandbox whose image is gone.
        let fails =
            self.poisoned || (self.touched > 0 && self.touched.is_multiple_of(UNDONE_UNTIL));
        let Some(before) = self.before_last.take().filter(|_| !fails) else {
            return false;
        };
        Savepoint {
            map: self.map,
            rows: self.rows,
            history: self.history,
        } = *before;
        self.awaits_undo = None;
        true
    }

    fn snapshot(&mut self, environment: &Environment, sink: &mut dyn Sink) -> Result<(), Fault> {
        self.usable()?;
        self.pay_for_state()?;
        // Taking a snapshot changes the instance, as it changes the allocator of a real guest.
        self.went_through(environment, b"snapshot");
        let state = postcard::to_stdvec(&self.map).expect("invariant: plain data encodes");
        let (first, second) = state.split_at(state.len() / 2);
        // Behave like a guest whose call did not return.
        self.poisoned = true;
        write_all(sink, first)?;
        self.fail_if_set("snapshot")?;
        write_all(sink, second)?;
        self.poisoned = false;
        Ok(())
    }

    fn is_imaged(&self) -> bool {
        self.image.is_some()
    }

    fn memory_bytes(&self) -> u64 {
        let mib = self.settings.get("memory_mib");
        mib.and_then(|mib| mib.parse().ok()).unwrap_or(0u64) << 20
    }

    fn touched_pages(&self) -> u64 {
        self.touched
    }

    fn freeze(&mut self) -> Result<Arc<dyn Image>, Fault> {
        self.usable()?;
        let rows = self.frozen_rows()?;
        self.touched = 0;
        let state = postcard::to_stdvec(&(&self.map, self.history));
        let older = self.image.take().expect("invariant: it is imaged");
        let image = older.then(&state.expect("invariant: plain data encodes"), rows);
        Ok(Arc::new(self.image.insert(image).clone()))
    }

    fn set_limits(&mut self, limits: &Limits) {
        self.limits = *limits;
    }

    fn undoes_refusals(&self) -> bool {
        self.schema.is_none() && self.settings.contains_key("undo")
    }

    fn asks_caller(&self) -> bool {
        self.settings.contains_key("caller")
    }

    fn set_caller(&mut self, caller: Option<&[u8]>) {
        let caller = caller.filter(|_| self.asks_caller());
        self.caller = caller.map(|name| String::from_utf8_lossy(name).into_owned());
    }

    fn fuel_used(&self) -> u64 {
        self.fuel
    }
}

impl NativeKv {
    fn command(
        &mut self,
        environment: &Environment,
        text: &str,
        alone: bool,
    ) -> Result<Reply, Fault> {
        let ok = |text: String| Ok(Reply::Ok(text.into_bytes().into()));
        match text.split(' ').collect::<Vec<_>>()[..] {
            ["put", key, value] => {
                self.map.insert(key.into(), value.into());
                ok(String::new())
            }
            ["append", key, value] => {
                let old = self.map.entry(key.into()).or_default();
                old.push_str(value);
                ok(old.clone())
            }
            ["add", key, number] => self.add(key, number),
            ["cas", key, old, new] => Ok(self.cas(key, old, new)),
            ["get", key] => Ok(self.get(key)),
            ["del", key] => Ok(match self.map.remove(key) {
                Some(_) => Reply::Ok(Bytes::new()),
                None => Reply::Refused(Bytes::from_static(b"no such key")),
            }),
            ["time"] => ok(environment.time.to_string()),
            ["who"] => ok(self.caller.clone().unwrap_or_default()),
            ["random"] => ok(Digest(environment.seed).to_string()),
            ["miscount"] => ok(String::new()),
            ["trap"] => Err(self.fail(FailureClass::Trap)),
            ["trap-in-group"] if !alone => Err(self.fail(FailureClass::Trap)),
            ["trap-in-group"] => ok("alone".into()),
            ["fuel"] => Err(self.fail(FailureClass::Fuel)),
            ["memory"] => Err(self.fail(FailureClass::Memory)),
            ["stack"] => Err(self.fail(FailureClass::Stack)),
            ["astray", ..] if let flaw @ 1.. = self.flaw.load(Ordering::Relaxed) => {
                ok(flaw.to_string())
            }
            ["aside", ..] => {
                self.history[0] ^= self.flaw.load(Ordering::Relaxed) as u8;
                Ok(Reply::Refused(Bytes::from_static(b"unknown command")))
            }
            ["host-fault", ..] if !self.immune.load(Ordering::Relaxed) => {
                Err(Fault::Host("asked for".into()))
            }
            _ => Ok(Reply::Refused(Bytes::from_static(b"unknown command"))),
        }
    }

    fn cas(&mut self, key: &str, old: &str, new: &str) -> Reply {
        match self.map.get_mut(key) {
            Some(value) if value == old => {
                new.clone_into(value);
                Reply::Ok(Bytes::new())
            }
            Some(_) => Reply::Refused(Bytes::from_static(b"cas failed")),
            None => Reply::Refused(Bytes::from_static(b"no such key")),
        }
    }

    fn get(&self, key: &str) -> Reply {
        let version = self.settings.get("version").map_or("", String::as_str);
        match self.map.get(key) {
            Some(value) => Reply::Ok(format!("{version}{value}").into_bytes().into()),
            None => Reply::Refused(Bytes::from_static(b"no such key")),
        }
    }

    fn add(&mut self, key: &str, number: &str) -> Result<Reply, Fault> {
        let old = self.map.get(key).map_or(Ok(0), |old| old.parse::<i64>());
        let (Ok(old), Ok(number)) = (old, number.parse::<i64>()) else {
            return Ok(Reply::Refused(Bytes::from_static(b"not a number")));
        };
        let sum = old.wrapping_add(number).to_string();
        self.map.insert(key.into(), sum.clone());
        Ok(Reply::Ok(sum.into_bytes().into()))
    }

    fn went_through(&mut self, environment: &Environment, what: &[u8]) {
        let mut hasher = Sha256::new();
        hasher.update(self.history);
        hasher.update(environment.index.to_le_bytes());
        hasher.update(environment.time.to_le_bytes());
        hasher.update(environment.seed);
        hasher.update(what);
        self.history = hasher.finalize().into();
    }

    /// Charges one unit of fuel for each key that is saved or restored.
    fn pay_for_state(&mut self) -> Result<(), Fault> {
        match self.map.len() as u64 > self.limits.state_fuel_per_mib {
            true => Err(self.fail(FailureClass::Fuel)),
            false => Ok(()),
        }
    }

    /// Begins any use of the instance.
    fn usable(&mut self) -> Result<(), Fault> {
        self.before_last = self.before_next.take();
        if let Some(call) = self.awaits_undo.filter(|_| !self.poisoned) {
            self.leak.get_or_init(|| call);
        }
        if self.poisoned {
            return Err(Fault::Host("a poisoned instance was called".into()));
        }
        Ok(())
    }

    fn fail(&mut self, class: FailureClass) -> Fault {
        self.poisoned = true;
        Fault::Failed {
            class,
            detail: "asked for".into(),
        }
    }

    fn fail_if_set(&mut self, call: &str) -> Result<(), Fault> {
        match self.settings.get(call).map(String::as_str) {
            Some("refuse") => Err(Fault::Refused(b"asked for".to_vec())),
            Some("host-fault") => Err(Fault::Host("asked for".into())),
            Some(_) => Err(self.fail(FailureClass::Trap)),
            None => Ok(()),
        }
    }
}

/// Reads a source to its end.
fn read_all(source: &mut dyn Source) -> Result<Vec<u8>, Fault> {
    let mut state = Vec::new();
    loop {
        let chunk = source.read(CHUNK).map_err(Fault::Host)?;
        if chunk.is_empty() {
            return Ok(state);
        }
        state.extend(chunk);
    }
}

/// Writes all of `state` to a sink.
fn write_all(sink: &mut dyn Sink, state: &[u8]) -> Result<(), Fault> {
    state
        .chunks(CHUNK)
        .try_for_each(|chunk| sink.write(chunk).map_err(Fault::Host))
}
