//! Runs an fsm without a node, for tests that apply millions of commands.

use std::collections::HashMap;
use std::fs;
use std::sync::Arc;

use coracle_contract::{
    Digest, Effect, Ending, Environment, Machine as _, MachineSpec, Origin, Reply, Schema, Sink,
    Source, write_commands,
};
use coracle_languages::{Project, succeed};
use coracle_node::config::new_fsm_limits;
use coracle_runtime::{Engine, Instance, Plugin};

/// The bytes that a node charges per timer in addition to its command.
const TIMER_OVERHEAD: u64 = 128;

/// Builds and compiles a project.
pub(crate) fn compiled(engine: &Engine, project: &Project) -> Plugin {
    succeed(project.coracle(&["build"]));
    let component = fs::read(project.component()).expect("it was built");
    engine.stage(&component).expect("a plugin")
}

/// A running plugin. Each call must succeed, so none has to be undone.
pub(crate) struct Bare<'p> {
    plugin: &'p Plugin,
    spec: MachineSpec,
    instance: Instance,
    index: u64,
    timers: HashMap<Vec<u8>, u64>,
    timer_bytes: u64,
}

impl<'p> Bare<'p> {
    /// A new fsm with default limits, or the successor of one that has exported this state.
    pub(crate) fn start(engine: &Engine, plugin: &'p Plugin, state: Option<&[u8]>) -> Self {
        let spec = MachineSpec {
            plugin: Digest([0; 32]),
            config: Vec::new(),
            limits: new_fsm_limits(),
            contract: "0.1.0".to_owned(),
            epoch: engine.newest(),
        };
        let mut unread = state.map(Unread);
        let source = unread.as_mut().map(|source| source as &mut dyn Source);
        let started = plugin.start(&spec, &entry(0), source, false);
        Self {
            plugin,
            spec,
            instance: started.unwrap_or_else(|fault| panic!("it does not start: {fault}")),
            index: 0,
            timers: HashMap::new(),
            timer_bytes: 0,
        }
    }

    pub(crate) fn schema(&self) -> Arc<Schema> {
        self.instance.schema().expect("it has methods")
    }

    /// The percentage of `memory_bytes` that is in use.
    pub(crate) fn percent(&self) -> u64 {
        self.instance.memory_bytes() * 100 / self.spec.limits.memory_bytes
    }

    /// Applies commands as one entry and returns their results. The batch gets the fuel of a single command, because a
    /// pause that needs a whole batch's fuel would stop an fsm that receives commands one at a time.
    pub(crate) fn apply(&mut self, commands: &[String]) -> Vec<String> {
        self.index += 1;
        let mut frame = Vec::new();
        write_commands(&mut frame, commands.iter().map(String::as_bytes));
        let (before, percent) = (self.instance.fuel_used(), self.percent());
        let place = format!("`{}` at {percent} %", commands[0]);
        let results = match self.instance.schema() {
            Some(_) => self.call(&frame, commands.len(), &place),
            None => {
                let replies = self.instance.apply(&entry(self.index), &frame);
                let replies = replies.unwrap_or_else(|fault| panic!("{place}: {fault}"));
                replies
                    .into_iter()
                    .map(|reply| result(reply, &place))
                    .collect()
            }
        };
        let (fuel, limits) = (self.instance.fuel_used() - before, &self.spec.limits);
        assert!(fuel <= limits.command_fuel, "{place}: {fuel} fuel");
        assert!(self.timer_bytes <= limits.timer_bytes, "{place}: timers");
        results
    }

    fn call(&mut self, frame: &[u8], count: usize, place: &str) -> Vec<String> {
        let origin = Origin::of_clients(0, vec![None; count]);
        let returned = self.instance.call(&entry(self.index), frame, origin);
        let mut results = Vec::with_capacity(count);
        for it in returned.unwrap_or_else(|fault| panic!("{place}: {fault}")) {
            let Ending::Ok(bytes) = it.ending else {
                panic!("{place}: {:?}", it.ending);
            };
            results.push(String::from_utf8_lossy(&bytes).into_owned());
            for effect in &it.effects {
                let bytes = effect.size() as u64 + TIMER_OVERHEAD;
                match effect {
                    Effect::Add { command, .. } => {
                        *self.timers.entry(command.to_vec()).or_default() += 1;
                        self.timer_bytes += bytes;
                    }
                    Effect::Cancel { command } => {
                        self.timer_bytes -= bytes * self.timers.remove(&command[..]).unwrap_or(0);
                    }
                    _ => {}
                }
            }
        }
        results
    }

    pub(crate) fn query(&mut self, query: &str) -> String {
        let place = format!("`{query}` at {} %", self.percent());
        let reply = self.copy().query(&entry(self.index), query.as_bytes());
        result(
            reply.unwrap_or_else(|fault| panic!("{place}: {fault}")),
            &place,
        )
    }

    /// Takes a portable snapshot.
    pub(crate) fn export(&mut self) -> Vec<u8> {
        let (mut copy, mut written) = (self.copy(), Written(Vec::new()));
        copy.set_limits(&self.spec.limits);
        let saved = copy.snapshot(&entry(self.index), &mut written);
        saved.unwrap_or_else(|fault| panic!("an export at {} %: {fault}", self.percent()));
        written.0
    }

    fn copy(&mut self) -> Instance {
        let image = self.instance.freeze().expect("an image");
        let copy = self.plugin.fork(&self.spec, &*image, true);
        copy.expect("a fork")
    }
}

/// Entries come a millisecond apart.
fn entry(index: u64) -> Environment {
    Environment {
        index,
        time: (1_700_000_000_000 + index) * 1_000_000,
        seed: [index as u8; 32],
    }
}

fn result(reply: Reply, place: &str) -> String {
    match reply {
        Reply::Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Reply::Refused(why) => panic!("{place}: refused: {why:?}"),
    }
}

struct Written(Vec<u8>);

impl Sink for Written {
    fn write(&mut self, chunk: &[u8]) -> Result<(), String> {
        self.0.extend_from_slice(chunk);
        Ok(())
    }
}

struct Unread<'a>(&'a [u8]);

impl Source for Unread<'_> {
    fn read(&mut self, max: usize) -> Result<Vec<u8>, String> {
        let (next, rest) = self.0.split_at(max.min(self.0.len()));
        self.0 = rest;
        Ok(next.to_vec())
    }
}
