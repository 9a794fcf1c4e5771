//! Runs this node's plugins as state machines, and records how long their snapshots and restores take.
//!
//! A *machine* or *guest* is a running instance of a plugin. To *freeze* it is to capture an image of its memory.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use coracle_contract::rows::{Rows, Store};
use coracle_contract::{
    Digest, Draws, Environment, Fault, Image, Limits, Machine, MachineSpec, Machines, Origin,
    Pages, Reply, Returned, Schema, Sink, Source,
};
use coracle_driver::directory::{DirectoryHandle, NativeMachines, tenant_of};
use coracle_proto::GroupId;
use coracle_runtime::{Instance, Plugin, Speaker};

use crate::metrics::Metrics;
use crate::server::artifacts::plugins::Plugins;
use crate::server::cluster::output::Output;

/// Starts instances of this node's plugins.
#[derive(Debug, Clone)]
pub(crate) struct Sandboxes {
    plugins: Arc<Plugins>,
    metrics: Arc<Metrics>,
    speaker: Option<Arc<dyn Speaker>>,
}

/// Identifies an fsm in the node's diagnostic log, and captures its output.
#[derive(Debug)]
struct GuestLogger {
    group: GroupId,
    directory: DirectoryHandle,
    name: OnceLock<String>,
    output: Option<Arc<Output>>,
}

impl Speaker for GuestLogger {
    fn group(&self) -> u64 {
        self.group.0
    }

    fn fsm(&self) -> Option<&str> {
        if let Some(name) = self.name.get() {
            return Some(name);
        }
        let directory = self.directory.state();
        let (name, _) = directory.fsm_of(self.group)?;
        Some(self.name.get_or_init(|| name.to_owned()))
    }

    fn tenant(&self) -> Option<&str> {
        self.fsm().map(tenant_of)
    }

    fn hear(&self, level: u8, line: &str) {
        if let Some(output) = &self.output {
            output.add(self.group, level, line);
        }
    }
}

impl Sandboxes {
    pub(crate) fn new(plugins: Arc<Plugins>, metrics: Arc<Metrics>) -> Self {
        Self {
            plugins,
            metrics,
            speaker: None,
        }
    }

    /// Returns machines whose guest output is logged under the name of the group's fsm.
    pub(crate) fn of(&self, group: GroupId) -> Self {
        self.writing_to(group, None)
    }

    /// Returns machines like [`Self::of`], whose guests also write into `output`.
    pub(crate) fn writing_to(&self, group: GroupId, output: Option<Arc<Output>>) -> Self {
        let named = GuestLogger {
            output,
            group,
            directory: self.plugins.directory.clone(),
            name: OnceLock::new(),
        };
        Self {
            speaker: Some(Arc::new(named)),
            ..self.clone()
        }
    }

    /// Returns the machines for workers: the built-in directory for group 0, and sandboxes for fsms.
    pub(crate) fn for_workers(self) -> Arc<dyn Machines> {
        let directory = self.plugins.directory.clone();
        let machines: Arc<dyn Machines> = Arc::new(NativeMachines::new(directory, Arc::new(self)));
        #[cfg(feature = "failpoints")]
        let machines: Arc<dyn Machines> =
            Arc::new(crate::server::failpoints::FailingMachines(machines));
        machines
    }

    fn start_instance(
        &self,
        spec: &MachineSpec,
        is_restore: bool,
        start: impl FnOnce(&Plugin) -> Result<Instance, Fault>,
    ) -> Result<Box<dyn Machine>, Fault> {
        let (plugin, began) = (self.plugins.running(spec)?, Instant::now());
        let instance = start(&plugin.speaking_for(self.speaker.clone()))?;
        if is_restore {
            let took = began.elapsed().as_secs_f64();
            self.metrics.fsms.restore.observe(took);
        }
        Ok(self.with_metrics(instance, plugin))
    }

    fn with_metrics(&self, instance: Instance, plugin: Arc<Plugin>) -> Box<dyn Machine> {
        Box::new(TimedMachine {
            instance,
            metrics: Arc::clone(&self.metrics),
            _plugin: plugin,
        })
    }
}

impl Machines for Sandboxes {
    fn has(&self, plugin: &Digest) -> bool {
        self.plugins.has(plugin)
    }

    fn store(&self) -> Option<Arc<dyn Store>> {
        self.plugins.engine.store()
    }

    fn schema(&self, spec: &MachineSpec) -> Result<Option<Arc<Schema>>, Fault> {
        Ok(self.plugins.running(spec)?.schema().cloned())
    }

    fn fork(
        &self,
        spec: &MachineSpec,
        image: &dyn Image,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        let plugin = self.plugins.running(spec)?;
        let named = plugin.speaking_for(self.speaker.clone());
        Ok(self.with_metrics(named.fork(spec, image, slack)?, plugin))
    }

    fn load(
        &self,
        spec: &MachineSpec,
        outline: &[u8],
        pages: &mut dyn Pages,
    ) -> Result<Arc<dyn Image>, Fault> {
        let (plugin, began) = (self.plugins.running(spec)?, Instant::now());
        let image = plugin.load(spec, outline, pages)?;
        let took = began.elapsed().as_secs_f64();
        self.metrics.fsms.restore.observe(took);
        Ok(image)
    }

    fn start_again(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        let is_restore = source.is_some();
        self.start_instance(spec, is_restore, |machines| {
            machines.start_again(spec, environment, source, slack)
        })
    }

    fn start(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        let is_restore = source.is_some();
        self.start_instance(spec, is_restore, |machines| {
            machines.start(spec, environment, source, slack)
        })
    }
}

/// An instance whose snapshots and freezes are timed.
#[derive(Debug)]
struct TimedMachine {
    instance: Instance,
    metrics: Arc<Metrics>,
    /// Keeps the plugin's code loaded and accounted for while the instance exists.
    _plugin: Arc<Plugin>,
}

impl Machine for TimedMachine {
    fn apply(&mut self, environment: &Environment, frame: &[u8]) -> Result<Vec<Reply>, Fault> {
        #[cfg(feature = "failpoints")]
        let frame = &*crate::server::failpoints::misread(frame);
        self.instance.apply(environment, frame)
    }

    fn schema(&self) -> Option<Arc<Schema>> {
        self.instance.schema()
    }

    fn call(
        &mut self,
        environment: &Environment,
        frame: &[u8],
        origin: Origin,
    ) -> Result<Vec<Returned>, Fault> {
        #[cfg(feature = "failpoints")]
        let frame = &*crate::server::failpoints::misread(frame);
        self.instance.call(environment, frame, origin)
    }

    fn replace_rows(&mut self, rows: Rows) -> Result<(), Fault> {
        self.instance.replace_rows(rows)
    }

    fn rows(&self) -> Option<&Rows> {
        self.instance.rows()
    }

    fn abandon(&mut self) {
        self.instance.abandon();
    }

    fn query(&mut self, environment: &Environment, request: &[u8]) -> Result<Reply, Fault> {
        self.instance.query(environment, request)
    }

    fn prepare_undo(&mut self) -> Result<(), Fault> {
        self.instance.prepare_undo()
    }

    fn undo(&mut self) -> bool {
        self.instance.undo()
    }

    fn drawn(&self) -> Draws {
        self.instance.drawn()
    }

    fn set_draws(&mut self, draws: Draws, spare: u32) {
        self.instance.set_draws(draws, spare);
    }

    fn set_silent(&mut self, is_silent: bool) {
        self.instance.set_silent(is_silent);
    }

    fn snapshot(&mut self, environment: &Environment, sink: &mut dyn Sink) -> Result<(), Fault> {
        let began = Instant::now();
        let result = self.instance.snapshot(environment, sink);
        let took = began.elapsed().as_secs_f64();
        self.metrics.fsms.snapshot.observe(took);
        result
    }

    fn is_imaged(&self) -> bool {
        self.instance.is_imaged()
    }

    fn touched_pages(&self) -> u64 {
        self.instance.touched_pages()
    }

    fn freeze(&mut self) -> Result<Arc<dyn Image>, Fault> {
        let began = Instant::now();
        let result = self.instance.freeze();
        let took = began.elapsed().as_secs_f64();
        self.metrics.fsms.freeze.observe(took);
        result
    }

    fn set_limits(&mut self, limits: &Limits) {
        self.instance.set_limits(limits);
    }

    fn undoes_refusals(&self) -> bool {
        self.instance.undoes_refusals()
    }

    fn asks_caller(&self) -> bool {
        self.instance.asks_caller()
    }

    fn set_caller(&mut self, caller: Option<&[u8]>) {
        self.instance.set_caller(caller);
    }

    fn fuel_used(&self) -> u64 {
        self.instance.fuel_used()
    }

    fn state_fuel_needed(&self) -> u64 {
        self.instance.state_fuel_needed()
    }

    fn memory_bytes(&self) -> u64 {
        self.instance.memory_bytes()
    }
}
