//! State machines as the host calls them, sandboxed or native.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. To *freeze* an instance is to take a memory
//! image of it. A *fork* is a copy-on-write instance created from a memory image. A *portable snapshot* is the state as
//! serialized by the plugin itself.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::migration::Conversion;
use crate::rows::{Rows, Store};
use crate::{
    Digest, Draws, Environment, Fault, Gate, Image, Limits, Origin, Pages, Returned, Schema,
};

/// Everything other than commands that a state machine can observe or that affects a verdict.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MachineSpec {
    /// SHA-256 of the plugin's bytes; [`MachineSpec::NATIVE`] for the directory.
    pub plugin: Digest,
    /// The plugin's settings, sorted by key.
    pub config: Vec<(String, String)>,
    /// The resource limits.
    pub limits: Limits,
    /// Version of the contract the plugin was built against, e.g. `0.1.0`.
    pub contract: String,
    /// The engine epoch under which the machine runs.
    pub epoch: u32,
}

impl MachineSpec {
    /// The placeholder digest of the directory, which is built into the host.
    pub const NATIVE: Digest = Digest([0; 32]);

    /// Returns true if `gate` is open in this spec's engine epoch.
    pub fn has(&self, gate: Gate) -> bool {
        gate.is_open_in(self.epoch)
    }

    /// Returns this spec under a newer engine epoch.
    ///
    /// From epoch 2 on, instructions are weighted by cost, so the same work needs more fuel. A machine that enters that
    /// epoch gets twice the fuel, so that calls that used to succeed still do.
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

/// The factor by which [`Gate::FairFuel`] raises the cost of the same work, rounded up.
const FAIR_FUEL: u64 = 2;

/// The machine's answer to one command or query.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Reply {
    /// Success.
    Ok(Bytes),
    /// The machine refused the call, with this reason.
    Refused(Bytes),
}

/// The destination of a portable snapshot.
pub trait Sink {
    /// Writes the next chunk.
    ///
    /// # Errors
    /// An error is a host fault, and aborts the snapshot.
    fn write(&mut self, chunk: &[u8]) -> Result<(), String>;
}

/// The source of a portable snapshot.
pub trait Source {
    /// Reads at most `max` bytes. Returns an empty vector at the end.
    ///
    /// # Errors
    /// An error is a host fault, and aborts the restore.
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

/// A running instance. Any [`Fault`] other than a refusal poisons it: all later calls are host faults, and it must be
/// dropped.
pub trait Machine: Send + fmt::Debug {
    /// Applies a frame of commands (see [`read_commands`](crate::read_commands)) and gives one reply
    /// for each.
    ///
    /// # Errors
    /// [`Fault::Failed`] or [`Fault::Host`]; a refusal is a [`Reply`].
    fn apply(&mut self, environment: &Environment, frame: &[u8]) -> Result<Vec<Reply>, Fault>;

    /// Returns the schema, if the machine has methods. Such a machine takes commands only by [`call`](Self::call).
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
    /// Fails only on a host fault.
    fn replace_rows(&mut self, rows: Rows) -> Result<(), Fault> {
        drop(rows);
        Err(Fault::Host("this state machine has no tables".into()))
    }

    /// Marks the last call as undone. The instance must then be dropped, and the next fork may reuse its memory.
    fn abandon(&mut self) {}

    /// Runs a query, which draws its random numbers from the seed of `environment`. Never call this on the live
    /// instance: a query may change memory, so replicas would diverge.
    ///
    /// # Errors
    /// [`Fault::Failed`] or [`Fault::Host`]; a refusal is a [`Reply`].
    fn query(&mut self, environment: &Environment, request: &[u8]) -> Result<Reply, Fault>;

    /// Saves what [`undo`](Self::undo) needs to undo the next call, if the machine can.
    ///
    /// # Errors
    /// Fails only on a host fault.
    fn prepare_undo(&mut self) -> Result<(), Fault> {
        Ok(())
    }

    /// Undoes the last command call or query in place. The instance is then exactly as it was before that call, except
    /// for its count of fuel.
    ///
    /// Returns false if the call has failed, was not [prepared](Self::prepare_undo), or cannot be undone for a reason
    /// that may differ between replicas. The instance must then be dropped.
    fn undo(&mut self) -> bool {
        false
    }

    /// Sets whether the guest's log output is suppressed, as it is for replayed calls.
    fn set_silent(&mut self, is_silent: bool) {
        let _ = is_silent;
    }

    /// Writes the whole state to `sink`.
    ///
    /// # Errors
    /// Any [`Fault`]. An error from the sink is a host fault.
    fn snapshot(&mut self, environment: &Environment, sink: &mut dyn Sink) -> Result<(), Fault>;

    /// Returns true if the instance can be frozen. This depends only on the plugin and epoch, so all replicas agree.
    fn is_imaged(&self) -> bool {
        false
    }

    /// Takes an image without changing the instance's state.
    ///
    /// # Errors
    /// Fails only on a host fault.
    fn freeze(&mut self) -> Result<Arc<dyn Image>, Fault> {
        Err(no_images())
    }

    /// Estimates the pages touched since the last freeze, excluding those that commands touch constantly. Each page
    /// slows the next freeze and the recovery from a failure. The value differs between replicas.
    fn touched_pages(&self) -> u64 {
        0
    }

    /// Changes the limits for the next snapshot, so that a state that lacked fuel can be saved with more.
    fn set_limits(&mut self, limits: &Limits) {
        let _ = limits;
    }

    /// Returns true if the machine reads the caller. Without methods, it then gets one command per call. All replicas
    /// agree on this.
    fn asks_caller(&self) -> bool {
        false
    }

    /// Returns true if the machine has no methods, and the caller of [`apply`](Self::apply) must undo each command
    /// that it refuses. All replicas agree on this.
    fn undoes_refusals(&self) -> bool {
        false
    }

    /// Sets the caller of the next command or query, if known.
    fn set_caller(&mut self, caller: Option<&[u8]>) {
        let _ = caller;
    }

    /// Returns the range of random bytes that the last call drew.
    fn drawn(&self) -> Draws {
        Draws::default()
    }

    /// Makes the next call draw `draws` and then the stream `spare`. Otherwise `apply` draws from the
    /// stream whose number is the count of the entry's earlier calls.
    fn set_draws(&mut self, draws: Draws, spare: u32) {
        let _ = (draws, spare);
    }

    /// Returns the fuel used by successful `apply` and `query` calls since the start or fork. The fuel of `apply` is
    /// the same on every replica.
    fn fuel_used(&self) -> u64;

    /// Returns the minimum `state_fuel_per_mib` for the last `snapshot` or `restore` to succeed, or 0 if unknown.
    fn state_fuel_needed(&self) -> u64 {
        0
    }

    /// Returns the memory size in bytes, or 0 if unknown.
    fn memory_bytes(&self) -> u64 {
        0
    }
}

/// A factory for instances.
pub trait Machines: Send + Sync + fmt::Debug {
    /// Whether this node has the plugin, compiled or ready to be.
    fn has(&self, plugin: &Digest) -> bool;

    /// Returns the store for the instances' rows, or `None` if rows stay in memory.
    fn store(&self) -> Option<Arc<dyn Store>> {
        None
    }

    /// Returns a plugin's schema, if it has methods, as [`Machine::schema`] would.
    ///
    /// # Errors
    /// Fails only on a host fault.
    fn schema(&self, spec: &MachineSpec) -> Result<Option<Arc<Schema>>, Fault> {
        let _ = spec;
        Ok(None)
    }

    /// Starts an instance with `init`, or with `restore` if a source is given. `slack` relaxes the limits for a query
    /// instance, so that it never fails where the live instance did not.
    ///
    /// # Errors
    /// Any [`Fault`]. A refusal comes from the machine itself.
    fn start(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault>;

    /// Like `start`, but suppresses the guest's log output because it repeats an earlier start.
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

    /// Creates an instance from an image of the same plugin, without calling the guest. See `start` for `slack`.
    ///
    /// # Errors
    /// [`Fault::Failed`] if the image does not fit the plugin or its limits. Other errors are host faults.
    fn fork(
        &self,
        spec: &MachineSpec,
        image: &dyn Image,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        let _ = (spec, image, slack);
        Err(no_images())
    }

    /// Loads a saved image from its [outline](Image::outline) and its pages.
    ///
    /// # Errors
    /// As for `fork`, and any error from `pages`.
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
    Fault::Host("this state machine does not support memory images".into())
}
