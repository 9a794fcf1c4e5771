//! The host's per-instance state, which imports access through the wasmtime store.
//!
//! *Fuel* is a deterministic measure of the instructions that a plugin executes. A *guest* is a running instance of a
//! plugin.

use std::collections::BTreeMap;
use std::sync::Arc;

use coracle_contract::{Environment, Limits, Origin};
use wasmtime::{Result, StoreContextMut, Trap};

use crate::budget::{NoMemory, Share};
use crate::collection::CollectionFuel;
use crate::epoch::Epoch;
use crate::exchange::{SinkPort, SourcePort};
use crate::image::Handles;
use crate::limiter::Limiter;
use crate::lines::Lines;
use crate::log_limiter::LogHandle;
use crate::output::Output;
use crate::random::{CONSTANT, Call, Random};
use crate::tables::Tables;

/// The settings of an fsm.
pub(crate) type Settings = Arc<BTreeMap<Vec<u8>, Vec<u8>>>;

/// The state behind the imports of one instance.
#[derive(Debug)]
pub(crate) struct Data {
    pub(crate) limits: Limits,
    pub(crate) limiter: Limiter,
    /// The log output. It is `None` only during a write.
    pub(crate) output: Option<Output>,
    pub(crate) lines: Arc<Lines>,
    pub(crate) settings: Settings,
    pub(crate) environment: Environment,
    /// The caller of the current command or query.
    pub(crate) caller: Option<Vec<u8>>,
    pub(crate) next_caller: Option<Vec<u8>>,
    /// Where the commands of this call come from, if the machine has methods.
    pub(crate) origin: Origin,
    /// Only during `describe`: the schema, empty until the guest gives one.
    pub(crate) declared: Option<Vec<u8>>,
    pub(crate) random: Random,
    /// The limit that gives this call its fuel.
    pub(crate) fuel_from: &'static str,
    pub(crate) state_fuel: StateFuel,
    pub(crate) collection_fuel: CollectionFuel,
    /// The snapshot sink, set only during `snapshot`.
    pub(crate) sink: Option<SinkPort>,
    /// The snapshot source, set only during `restore`.
    pub(crate) source: Option<SourcePort>,
    /// The rows, or `None` during instantiation or if the plugin cannot have tables.
    pub(crate) tables: Option<Box<Tables>>,
    pub(crate) epoch: Epoch,
    pub(crate) handles: Handles,
    /// The reservations for address space and for the engine's per-instance memory.
    _taken: [Share; 2],
}

impl Data {
    pub(crate) fn new(
        epoch: Epoch,
        limits: &Limits,
        settings: Settings,
        memory: Share,
        taken: [Share; 2],
        log_handle: LogHandle,
        lines: Arc<Lines>,
    ) -> Self {
        Self {
            limits: *limits,
            limiter: Limiter::new(limits, memory),
            output: Some(Output::new(log_handle, limits.log_bytes)),
            lines,
            settings,
            environment: CONSTANT,
            caller: None,
            next_caller: None,
            origin: Origin::default(),
            declared: None,
            random: Random::new(&CONSTANT, Call::Instantiate, 0),
            fuel_from: "start_fuel",
            state_fuel: StateFuel::default(),
            collection_fuel: CollectionFuel::default(),
            sink: None,
            source: None,
            tables: None,
            epoch,
            handles: Handles::default(),
            _taken: taken,
        }
    }

    pub(crate) fn set_limits(&mut self, limits: &Limits) {
        self.limits = *limits;
        self.limiter.set_limits(limits);
    }

    /// Updates the memory reservation after the rows have changed.
    pub(crate) fn count_rows(&mut self) -> Result<(), NoMemory> {
        self.tables.as_mut().map_or(Ok(()), |tables| tables.count())
    }

    /// Sets what the guest can see during a call.
    pub(crate) fn begin_call(
        &mut self,
        environment: &Environment,
        random: Random,
        fuel_from: &'static str,
    ) {
        self.limiter.begin_call();
        if let Some(output) = &mut self.output {
            output.begin_call(self.limits.log_bytes);
        }
        self.environment = *environment;
        self.caller = self.next_caller.take();
        self.origin = Origin::default();
        self.random = random;
        self.fuel_from = fuel_from;
        self.collection_fuel = CollectionFuel::default();
    }

    /// Ends a call: makes the tables read-only, and logs any unfinished line.
    pub(crate) fn end_call(&mut self) {
        if let Some(tables) = &mut self.tables {
            tables.is_writable = false;
        }
        if let Some(output) = &mut self.output {
            output.flush();
        }
    }
}

/// Measures the fuel that `snapshot` or `restore` needs. The guest cannot observe it.
#[derive(Debug, Default)]
pub(crate) struct StateFuel {
    per_mib: u64,
    granted: u64,
    /// The minimum `state_fuel_per_mib` with which the call would have reached this point.
    pub(crate) needed: u64,
}

impl StateFuel {
    pub(crate) fn new(per_mib: u64, granted: u64) -> Self {
        Self {
            per_mib,
            granted,
            needed: 0,
        }
    }

    /// Records that the call has `left` fuel, and is granted `more`.
    pub(crate) fn note(&mut self, left: u64, more: u64) {
        let used = u128::from(self.granted.saturating_sub(left));
        let needed = (used * u128::from(self.per_mib)).div_ceil(self.granted.max(1).into());
        self.needed = self.needed.max(u64::try_from(needed).unwrap_or(u64::MAX));
        self.granted = self.granted.saturating_add(more);
    }
}

/// A store as an import sees it.
pub(crate) type Context<'a> = StoreContextMut<'a, Data>;

/// Charges the guest for an import's call and `units` of work in it.
pub(crate) fn charge(store: &mut Context<'_>, units: u64) -> Result<()> {
    let price = store.data().epoch.import_fuel.saturating_add(units);
    match store.get_fuel()?.checked_sub(price) {
        Some(left) => store.set_fuel(left),
        None => {
            store.set_fuel(0)?;
            Err(Trap::OutOfFuel.into())
        }
    }
}
