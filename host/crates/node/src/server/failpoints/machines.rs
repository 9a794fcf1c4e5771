//! State machines with failpoints.

use std::cell::Cell;
use std::sync::Arc;

use coracle_contract::rows::{Rows, Store};
use coracle_contract::{
    Digest, Draws, Environment, Fault, Image, Limits, Machine, MachineSpec, Machines, Origin,
    Pages, Reply, Returned, Schema, Sink, Source,
};
use coracle_proto::Index;

use super::{Place, fallible};

/// A wrapper with failpoints around the calls to state machines.
#[derive(Debug)]
pub(in crate::server) struct FailingMachines(pub(in crate::server) Arc<dyn Machines>);

thread_local! {
    /// The plugin and index of this thread's last snapshot. If another plugin restores at that index, it is being
    /// activated, because a worker does both in one turn.
    static SAVED: Cell<Option<(Digest, Index)>> = const { Cell::new(None) };
}

fn activates(spec: &MachineSpec, environment: &Environment) -> bool {
    SAVED.get().is_some_and(|(plugin, index)| {
        index == environment.index && plugin != spec.plugin && plugin != MachineSpec::NATIVE
    })
}

fn check(place: Place) -> Result<(), Fault> {
    fallible(place).map_err(|error| Fault::Host(error.to_string()))
}

impl Machines for FailingMachines {
    fn has(&self, plugin: &Digest) -> bool {
        self.0.has(plugin)
    }

    fn store(&self) -> Option<Arc<dyn Store>> {
        self.0.store()
    }

    fn schema(&self, spec: &MachineSpec) -> Result<Option<Arc<Schema>>, Fault> {
        self.0.schema(spec)
    }

    fn fork(
        &self,
        spec: &MachineSpec,
        image: &dyn Image,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        let (machine, plugin) = (self.0.fork(spec, image, slack)?, spec.plugin);
        Ok(Box::new(FailingMachine { machine, plugin }))
    }

    fn load(
        &self,
        spec: &MachineSpec,
        outline: &[u8],
        pages: &mut dyn Pages,
    ) -> Result<Arc<dyn Image>, Fault> {
        check(Place::BeforeRestore)?;
        let image = self.0.load(spec, outline, pages)?;
        check(Place::AfterRestore).map(|()| image)
    }

    fn start(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        let restores = source.is_some();
        started(spec, environment, restores, || {
            self.0.start(spec, environment, source, slack)
        })
    }

    fn start_again(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        let restores = source.is_some();
        started(spec, environment, restores, || {
            self.0.start_again(spec, environment, source, slack)
        })
    }
}

fn started(
    spec: &MachineSpec,
    environment: &Environment,
    restores: bool,
    start: impl FnOnce() -> Result<Box<dyn Machine>, Fault>,
) -> Result<Box<dyn Machine>, Fault> {
    let activates = activates(spec, environment);
    match restores {
        true => check(Place::BeforeRestore)?,
        false => check(Place::BeforeInit)?,
    }
    if activates {
        check(Place::BeforeActivate)?;
    }
    let machine = start()?;
    if restores {
        check(Place::AfterRestore)?;
    }
    if activates {
        check(Place::AfterActivate)?;
    }
    let plugin = spec.plugin;
    Ok(Box::new(FailingMachine { machine, plugin }))
}

#[derive(Debug)]
struct FailingMachine {
    machine: Box<dyn Machine>,
    plugin: Digest,
}

impl Machine for FailingMachine {
    fn apply(&mut self, environment: &Environment, frame: &[u8]) -> Result<Vec<Reply>, Fault> {
        check(Place::BeforeApply)?;
        let replies = self.machine.apply(environment, frame)?;
        check(Place::AfterApply)?;
        Ok(replies)
    }

    fn schema(&self) -> Option<Arc<Schema>> {
        self.machine.schema()
    }

    fn call(
        &mut self,
        environment: &Environment,
        frame: &[u8],
        origin: Origin,
    ) -> Result<Vec<Returned>, Fault> {
        check(Place::BeforeApply)?;
        let returned = self.machine.call(environment, frame, origin)?;
        check(Place::AfterApply).map(|()| returned)
    }

    fn replace_rows(&mut self, rows: Rows) -> Result<(), Fault> {
        self.machine.replace_rows(rows)
    }

    fn rows(&self) -> Option<&Rows> {
        self.machine.rows()
    }

    fn abandon(&mut self) {
        self.machine.abandon();
    }

    fn query(&mut self, environment: &Environment, request: &[u8]) -> Result<Reply, Fault> {
        self.machine.query(environment, request)
    }

    fn prepare_undo(&mut self) -> Result<(), Fault> {
        self.machine.prepare_undo()
    }

    fn undo(&mut self) -> bool {
        self.machine.undo()
    }

    fn drawn(&self) -> Draws {
        self.machine.drawn()
    }

    fn set_draws(&mut self, draws: Draws, spare: u32) {
        self.machine.set_draws(draws, spare);
    }

    fn set_silent(&mut self, is_silent: bool) {
        self.machine.set_silent(is_silent);
    }

    fn snapshot(&mut self, environment: &Environment, sink: &mut dyn Sink) -> Result<(), Fault> {
        check(Place::BeforeCheckpoint)?;
        self.machine.snapshot(environment, sink)?;
        SAVED.set(Some((self.plugin, environment.index)));
        check(Place::AfterCheckpoint)
    }

    fn is_imaged(&self) -> bool {
        self.machine.is_imaged()
    }

    fn touched_pages(&self) -> u64 {
        self.machine.touched_pages()
    }

    fn freeze(&mut self) -> Result<Arc<dyn Image>, Fault> {
        self.machine.freeze()
    }

    fn set_limits(&mut self, limits: &Limits) {
        self.machine.set_limits(limits);
    }

    fn undoes_refusals(&self) -> bool {
        self.machine.undoes_refusals()
    }

    fn asks_caller(&self) -> bool {
        self.machine.asks_caller()
    }

    fn set_caller(&mut self, caller: Option<&[u8]>) {
        self.machine.set_caller(caller);
    }

    fn state_fuel_needed(&self) -> u64 {
        self.machine.state_fuel_needed()
    }

    fn fuel_used(&self) -> u64 {
        self.machine.fuel_used()
    }

    fn memory_bytes(&self) -> u64 {
        self.machine.memory_bytes()
    }
}
