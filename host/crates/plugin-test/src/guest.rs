//! A plugin instance that can roll back its last call.
//!
//! As on a node, a rollback restores a memory snapshot (an image) and replays the calls made since that snapshot.

use std::sync::Arc;

use coracle_contract::rows::Rows;
use coracle_contract::{
    Draws, Environment, Fault, Image, Machine as _, MachineSpec, Origin, Reply, Returned, Sink,
    Source,
};
use coracle_runtime::{Instance, Plugin};

use crate::states::State;

/// The number of calls after which a new memory snapshot is taken.
const MAX_TAIL: usize = 256;

/// The snapshot interval for a plugin without memory snapshots, whose whole state must be saved and restored.
const MAX_LOGICAL_TAIL: usize = 4096;

/// The caller name for all commands except messages.
pub(crate) const CALLER: &str = "test";

/// One running instance.
#[derive(Debug)]
pub(crate) struct Guest {
    plugin: Plugin,
    spec: MachineSpec,
    instance: Instance,
    base: Base,
    /// The method calls made since `base`.
    tail: Vec<(Environment, Vec<u8>, Origin)>,
    /// The total fuel used by commands and queries, including calls that were rolled back.
    fuel: u64,
}

/// The starting point from which an instance is rebuilt.
#[derive(Debug)]
enum Base {
    /// Calls `restore` if there is a state, and `init` otherwise.
    Start(Environment, Option<Box<State>>),
    Image(Arc<dyn Image>),
}

impl Base {
    fn instance(&self, plugin: &Plugin, spec: &MachineSpec) -> Result<Instance, Fault> {
        match self {
            Self::Start(at, None) => plugin.start(spec, at, None, false),
            Self::Start(at, Some(state)) => {
                let mut source = Saved(&state.bytes, state.rows.as_ref());
                plugin.start(spec, at, Some(&mut source), false)
            }
            Self::Image(image) => plugin.fork(spec, &**image, false),
        }
    }
}

impl Guest {
    pub(crate) fn start(
        plugin: &Plugin,
        spec: &MachineSpec,
        at: &Environment,
        state: Option<&State>,
    ) -> Result<Self, Fault> {
        let base = Base::Start(*at, state.cloned().map(Box::new));
        Ok(Self {
            instance: base.instance(plugin, spec)?,
            plugin: plugin.clone(),
            spec: spec.clone(),
            base,
            tail: Vec::new(),
            fuel: 0,
        })
    }

    /// Applies commands to a machine whose refusals are never rolled back.
    pub(crate) fn apply(&mut self, at: &Environment, frame: &[u8]) -> Result<Vec<Reply>, Fault> {
        self.instance.set_caller(Some(CALLER.as_bytes()));
        self.metered(|instance| instance.apply(at, frame))
    }

    /// Makes a call that can be rolled back. After a fault, the only valid operation is [`undo`](Self::undo).
    pub(crate) fn call(
        &mut self,
        at: &Environment,
        frame: Vec<u8>,
        origin: Origin,
    ) -> Result<Vec<Returned>, Fault> {
        let shortened = self.shorten_tail(at);
        let called = |instance: &mut Instance| call(instance, at, &frame, &origin);
        let returned = shortened.and_then(|()| self.metered(called));
        self.tail.push((*at, frame, origin));
        returned
    }

    /// Rolls back the last [`call`](Self::call).
    pub(crate) fn undo(&mut self) -> Result<(), Fault> {
        self.tail.pop();
        self.instance = self.base.instance(&self.plugin, &self.spec)?;
        self.instance.set_caller(Some(CALLER.as_bytes()));
        for (at, frame, origin) in &self.tail {
            call(&mut self.instance, at, frame, origin)?;
        }
        // Refusals often come in runs, so take a snapshot to make the next rollback cheap.
        let is_at_image = self.tail.is_empty() && matches!(self.base, Base::Image(_));
        if self.instance.is_imaged() && !is_at_image {
            self.freeze()?;
        }
        Ok(())
    }

    fn freeze(&mut self) -> Result<(), Fault> {
        self.base = Base::Image(self.instance.freeze()?);
        self.tail.clear();
        Ok(())
    }

    fn shorten_tail(&mut self, at: &Environment) -> Result<(), Fault> {
        match (self.instance.is_imaged(), self.tail.len()) {
            (true, MAX_TAIL..) => self.freeze(),
            (true, _) if self.instance.rows().is_some_and(Rows::is_flush_due) => self.freeze(),
            (false, MAX_LOGICAL_TAIL..) => {
                self.base = Base::Start(*at, Some(Box::new(self.snapshot(at)?)));
                self.tail.clear();
                self.instance = self.base.instance(&self.plugin, &self.spec)?;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn query(&mut self, at: &Environment, query: &[u8]) -> Result<Reply, Fault> {
        self.metered(|instance| instance.query(at, query))
    }

    pub(crate) fn snapshot(&mut self, at: &Environment) -> Result<State, Fault> {
        let mut state = Memory(Vec::new());
        self.instance.snapshot(at, &mut state)?;
        Ok(State {
            bytes: state.0,
            rows: self.instance.rows().cloned(),
        })
    }

    fn metered<T>(&mut self, call: impl FnOnce(&mut Instance) -> T) -> T {
        let before = self.instance.fuel_used();
        let result = call(&mut self.instance);
        self.fuel += self.instance.fuel_used() - before;
        result
    }

    pub(crate) fn undoes_refusals(&self) -> bool {
        self.instance.undoes_refusals()
    }

    pub(crate) fn asks_caller(&self) -> bool {
        self.instance.asks_caller()
    }

    pub(crate) fn fuel_used(&self) -> u64 {
        self.fuel
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.instance.memory_bytes()
    }
}

fn call(
    instance: &mut Instance,
    at: &Environment,
    frame: &[u8],
    origin: &Origin,
) -> Result<Vec<Returned>, Fault> {
    instance.set_caller(origin.client(0).or(Some(CALLER.as_bytes())));
    if !instance.undoes_refusals() {
        return instance.call(at, frame, origin.clone());
    }
    instance.set_draws(Draws::whole(origin.stream), origin.stream);
    let replies = instance.apply(at, frame)?.into_iter();
    Ok(replies
        .map(|reply| Returned::of_reply(reply, true))
        .collect())
}

struct Memory(Vec<u8>);

impl Sink for Memory {
    fn write(&mut self, chunk: &[u8]) -> Result<(), String> {
        self.0.extend_from_slice(chunk);
        Ok(())
    }
}

/// A snapshot source: the unread bytes of a state, and its rows.
struct Saved<'a>(&'a [u8], Option<&'a Rows>);

impl Source for Saved<'_> {
    fn rows(&self) -> Option<&Rows> {
        self.1
    }

    fn read(&mut self, max: usize) -> Result<Vec<u8>, String> {
        let (read, rest) = self.0.split_at(max.min(self.0.len()));
        self.0 = rest;
        Ok(read.to_vec())
    }
}
