//! State machines as the host calls them, sandboxed or native.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::migration::Conversion;
use crate::rows::{Rows, Store};
use crate::{
    Digest, Draws, Environment, Fault, Gate, Image, Limits, Origin, Pages, Returned, Schema,
};

/// Everything that a state machine can observe or a verdict depends on, beside its commands.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MachineSpec {
    /// SHA-256 of the plugin's bytes; [`MachineSpec::NATIVE`] for the directory.
    pub plugin: Digest,
    /// The plugin's settings, sorted by key.
    pub config: Vec<(String, String)>,
    /// Its bounds.
    pub limits: Limits,
    /// Version of the contract the plugin was built against, e.g. `0.1.0`.
    pub contract: String,
    /// Engine epoch that runs it.
    pub epoch: u32,
}

impl MachineSpec {
    /// Stands for the directory, which is part of the host.
    pub const NATIVE: Digest = Digest([0; 32]);

    /// Whether its engine epoch has what is behind this gate.
    pub fn has(&self, gate: Gate) -> bool {
        gate.is_open_in(self.epoch)
    }

    /// This spec under a newer engine epoch.
    ///
    /// From epoch 2 on an instruction costs what it takes, so the same work costs more. A machine that
    /// enters it gets twice the fuel, lest it fail where it did not before.
    #[must_use]
    pub fn in_epoch(mut self, epoch: u32) -> Self {
        if !self.has(Gate::FairFuel) && Gate::FairFuel.is_open_in(epoch) {
            let limits = &mut self.limits;
            for fuel in [
                &mut limits.command_fuel,
                &mut limits.query_fuel,
                &mut limits.start_fuel,
                &mut limits.state_fuel_per_mib,
            ] {
                *fuel = fuel.saturating_mul(FAIR_FUEL);
            }
        }
        self.epoch = epoch;
        self
    }
}

/// How many times more the same work costs behind [`Gate::FairFuel`], rounded up.
const FAIR_FUEL: u64 = 2;

/// The machine's answer to one command or query.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Reply {
    /// Success.
    Ok(Bytes),
    /// The machine refused it, with a reason of its own.
    Refused(Bytes),
}

/// Where a snapshot goes.
pub trait Sink {
    /// Takes the next bytes.
    ///
    /// # Errors
    /// The host's fault; ends the snapshot.
    fn write(&mut self, chunk: &[u8]) -> Result<(), String>;
}

/// Where a restore comes from.
pub trait Source {
    /// At most `max` of the next bytes; empty at the end.
    ///
    /// # Errors
    /// The host's fault; ends the restore.
    fn read(&mut self, max: usize) -> Result<Vec<u8>, String>;

    /// The rows that belong to this state, if there are any.
    fn rows(&self) -> Option<&Rows> {
        None
    }

    /// What happens to the rows if they do not have the plugin's schema.
    fn conversion(&self) -> Conversion {
        Conversion::Complete
    }
}

/// One running instance. After a [`Fault`] other than a refusal it is poisoned: every later call is
/// a host fault, and it is only good for being dropped.
pub trait Machine: Send + fmt::Debug {
    /// Applies a frame of commands (see [`read_commands`](crate::read_commands)) and gives one reply
    /// for each.
    ///
    /// # Errors
    /// [`Fault::Failed`] or [`Fault::Host`]; a refusal is a [`Reply`].
    fn apply(&mut self, environment: &Environment, frame: &[u8]) -> Result<Vec<Reply>, Fault>;

    /// Its methods, if it has any. Then it is given commands by [`call`](Self::call), and never by `apply`.
    fn schema(&self) -> Option<Arc<Schema>> {
        None
    }

    /// Applies a frame of commands to a machine with methods, up to the first that needs to be undone.
    ///
    /// # Errors
    /// [`Fault::Failed`] or [`Fault::Host`].
    fn call(
        &mut self,
        environment: &Environment,
        frame: &[u8],
        origin: Origin,
    ) -> Result<Vec<Returned>, Fault> {
        let _ = (environment, frame, origin);
        Err(Fault::Host("this state machine has no methods".into()))
    }

    /// The rows of its tables, if it can have any. [`freeze`](Self::freeze) flushes them when that is due.
    fn rows(&self) -> Option<&Rows> {
        None
    }

    /// Replaces the rows between two calls. The new rows differ only in tables that the guest cannot see.
    ///
    /// # Errors
    /// Only this host's.
    fn replace_rows(&mut self, rows: Rows) -> Result<(), Fault> {
        drop(rows);
        Err(Fault::Host("this state machine has no tables".into()))
    }

    /// Its last call is to be undone, and it is only good for being dropped. The next fork may take its memory over.
    fn abandon(&mut self) {}

    /// Answers a query. Never on an instance that applies: a query may change its memory, and then
    /// its history would differ from those of the other replicas.
    ///
    /// # Errors
    /// [`Fault::Failed`] or [`Fault::Host`]; a refusal is a [`Reply`].
    fn query(&mut self, environment: &Environment, request: &[u8]) -> Result<Reply, Fault>;

    /// Has an imaged query instance become again what it was before the queries since its last command. Answers false if
    /// it cannot, and is then only good for being dropped.
    fn undo_queries(&mut self) -> bool {
        false
    }

    /// Whether what the guest writes in the next calls is kept out of the node's log, because they are repetitions.
    fn set_silent(&mut self, is_silent: bool) {
        let _ = is_silent;
    }

    /// Writes the whole state into the sink.
    ///
    /// # Errors
    /// Any [`Fault`]; a failing sink is the host's.
    fn snapshot(&mut self, environment: &Environment, sink: &mut dyn Sink) -> Result<(), Fault>;

    /// Whether the instance can be frozen. That follows from the plugin and the epoch in its spec, so all replicas agree on it.
    fn is_imaged(&self) -> bool {
        false
    }

    /// Takes an image, and goes on as if nothing had happened.
    ///
    /// # Errors
    /// Only this host's.
    fn freeze(&mut self) -> Result<Arc<dyn Image>, Fault> {
        Err(no_images())
    }

    /// About how many pages its commands have touched since it was frozen, without those that they touch all the time.
    /// Each makes the next freeze longer, and the way back after a failure. It differs between replicas.
    fn touched_pages(&self) -> u64 {
        0
    }

    /// Has it go on under other limits, for its next snapshot: one that lacks fuel is saved with more.
    fn set_limits(&mut self, limits: &Limits) {
        let _ = limits;
    }

    /// Whether the machine wants to know who gives a command. Unless it has methods, it then gets one in each call. All replicas
    /// agree on it.
    fn asks_caller(&self) -> bool {
        false
    }

    /// Who gives the command or query of the next call, if that is known.
    fn set_caller(&mut self, caller: Option<&[u8]>) {
        let _ = caller;
    }

    /// The random bytes that the commands of its last call have drawn.
    fn drawn(&self) -> Draws {
        Draws::default()
    }

    /// Has the commands of the next call draw these random bytes, and behind them the stream `spare`. Only for a replay
    /// beside an fsm.
    fn set_draws(&mut self, draws: Draws, spare: u32) {
        let _ = (draws, spare);
    }

    /// Fuel used by successful calls of `apply` and `query` since the start or fork. That of `apply` is the same on every
    /// replica.
    fn fuel_used(&self) -> u64;

    /// The least `state_fuel_per_mib` with which its last `snapshot` or `restore` would have succeeded; 0 where that is not
    /// known.
    fn state_fuel_needed(&self) -> u64 {
        0
    }

    /// Bytes of memory it holds; 0 where that is not known.
    fn memory_bytes(&self) -> u64 {
        0
    }
}

/// Makes instances.
pub trait Machines: Send + Sync + fmt::Debug {
    /// Whether this node has the plugin, compiled or ready to be.
    fn has(&self, plugin: &Digest) -> bool;

    /// Where its instances keep their rows; none: in memory.
    fn store(&self) -> Option<Arc<dyn Store>> {
        None
    }

    /// The methods of a plugin, if it has any: what [`Machine::schema`] says of its instances.
    ///
    /// # Errors
    /// Only this host's.
    fn schema(&self, spec: &MachineSpec) -> Result<Option<Arc<Schema>>, Fault> {
        let _ = spec;
        Ok(None)
    }

    /// A fresh instance after `init`, or after `restore` if a source is given. `slack` is for a
    /// query instance: its limits are wider, so that it never fails where the live instance did not.
    ///
    /// # Errors
    /// Any [`Fault`]; a refusal is the machine's own.
    fn start(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault>;

    /// Like `start`, for a start that repeats an earlier one: what the guest writes meanwhile is not shown.
    ///
    /// # Errors
    /// As for `start`.
    fn start_again(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        self.start(spec, environment, source, slack)
    }

    /// A fresh instance that is what an image of the same plugin is. No export of the guest is called. `slack`: as for
    /// `start`.
    ///
    /// # Errors
    /// [`Fault::Failed`] if the image does not fit the plugin or its limits; others are this host's.
    fn fork(
        &self,
        spec: &MachineSpec,
        image: &dyn Image,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        let _ = (spec, image, slack);
        Err(no_images())
    }

    /// An image that was saved: its [outline](Image::outline) and its pages.
    ///
    /// # Errors
    /// As for `fork`, and those of the pages.
    fn load(
        &self,
        spec: &MachineSpec,
        outline: &[u8],
        pages: &mut dyn Pages,
    ) -> Result<Arc<dyn Image>, Fault> {
        let _ = (spec, outline, pages);
        Err(no_images())
    }
}

fn no_images() -> Fault {
    Fault::Host("this state machine has no images".into())
}
