//! The guest's exports, and how an instance of them comes to be.

use std::sync::Arc;

use coracle_contract::{Fault, Limits};
use wasmtime::component::{
    Component, ComponentExportIndex, ComponentType, Func, Instance as Bound, InstancePre, Lift,
    Resource,
};
use wasmtime::{AsContextMut, Store};

use crate::budget::{Budgets, Share};
use crate::chatter::Chatter;
use crate::engine::MEMORY_RESERVATION;
use crate::epoch::Epoch;
use crate::fault::classify;
use crate::imports::{SinkHandle, SourceHandle, linker};
use crate::inspect::{CALLER, MACHINE};
use crate::lines::Lines;
use crate::stage::StageError;
use crate::store::{Data, Settings};

/// Bytes that `describe` may return, both labels together.
const DESCRIPTION_BYTES: usize = 4 << 10;

/// Handles of resources that an instance may have. Part of the semantics.
const MAX_HANDLES: usize = 100_000;

/// Types of the functions as the engine checks them.
pub(crate) type Described = (Description,);
pub(crate) type Started = (Result<(), Vec<u8>>,);
pub(crate) type Applied = (Vec<u8>,);
pub(crate) type Answered = (Result<Vec<u8>, Vec<u8>>,);

/// What a plugin says of itself.
#[derive(ComponentType, Lift)]
#[component(record)]
pub(crate) struct Description {
    pub(crate) name: Vec<u8>,
    pub(crate) version: Vec<u8>,
}

/// Where the contract's functions are in a component.
pub(crate) struct Exports {
    describe: ComponentExportIndex,
    init: ComponentExportIndex,
    apply: ComponentExportIndex,
    query: ComponentExportIndex,
    snapshot: ComponentExportIndex,
    restore: ComponentExportIndex,
}

impl Exports {
    pub(crate) fn find(component: &Component) -> Result<Self, StageError> {
        let machine = component
            .get_export_index(None, MACHINE)
            .ok_or(StageError::NoMachine)?;
        let find = |name: &str| {
            component
                .get_export_index(Some(&machine), name)
                .ok_or_else(|| StageError::Contract(format!("{MACHINE} has no {name}")))
        };
        Ok(Self {
            describe: find("describe")?,
            init: find("init")?,
            apply: find("apply")?,
            query: find("query")?,
            snapshot: find("snapshot")?,
            restore: find("restore")?,
        })
    }
}

/// The contract's functions of one instance, their types checked.
#[derive(Clone, Copy)]
pub(crate) struct Functions {
    pub(crate) describe: Func,
    pub(crate) init: Func,
    pub(crate) apply: Func,
    pub(crate) query: Func,
    pub(crate) snapshot: Func,
    pub(crate) restore: Func,
}

impl Functions {
    fn bind(exports: &Exports, bound: &Bound, store: &mut Store<Data>) -> Option<Self> {
        let mut get = |index| bound.get_func(&mut *store, index);
        Some(Self {
            describe: get(&exports.describe)?,
            init: get(&exports.init)?,
            apply: get(&exports.apply)?,
            query: get(&exports.query)?,
            snapshot: get(&exports.snapshot)?,
            restore: get(&exports.restore)?,
        })
    }

    fn check(&self, store: &Store<Data>) -> wasmtime::Result<()> {
        self.describe.typed::<(), Described>(store)?;
        self.init.typed::<(), Started>(store)?;
        self.apply.typed::<(&[u8],), Applied>(store)?;
        self.query.typed::<(&[u8],), Answered>(store)?;
        self.snapshot
            .typed::<(Resource<SinkHandle>,), Started>(store)?;
        self.restore
            .typed::<(Resource<SourceHandle>,), Started>(store)?;
        Ok(())
    }
}

/// A component compiled and linked for one epoch.
pub(crate) struct Guest {
    pub(crate) epoch: Epoch,
    /// Whether it wants to know who gives a command.
    pub(crate) asks_caller: bool,
    pre: InstancePre<Data>,
    exports: Exports,
    budgets: Budgets,
    /// Addresses that the memories of an instance take.
    addresses: u64,
    /// What an instance takes beside its memories and tables.
    instance_bytes: u64,
    chatter: Arc<Chatter>,
    lines: Arc<Lines>,
    /// For its machine code.
    _code: Share,
}

impl Guest {
    pub(crate) fn link(
        epoch: Epoch,
        component: &Component,
        budgets: &Budgets,
        instance_bytes: u64,
        lines: Lines,
    ) -> Result<Self, StageError> {
        let mut code = budgets.memory.share();
        let image = component.image_range();
        let bytes = image.end.addr() - image.start.addr() + lines.bytes();
        let room = code.grow(bytes as u64);
        room.map_err(|none| StageError::NoMemory(none.to_string()))?;
        let parts = component.resources_required();
        let memories = parts.map_or(0, |parts| u64::from(parts.num_memories));
        let linked = linker(component).and_then(|linker| linker.instantiate_pre(component));
        let ty = component.component_type();
        let mut imports = ty.imports(component.engine());
        Ok(Self {
            epoch,
            asks_caller: imports.any(|(name, _)| name.starts_with(CALLER)),
            pre: linked.map_err(|error| StageError::Contract(format!("{error:#}")))?,
            exports: Exports::find(component)?,
            budgets: budgets.clone(),
            addresses: memories * MEMORY_RESERVATION,
            instance_bytes,
            chatter: Arc::default(),
            lines: Arc::new(lines),
            _code: code,
        })
    }

    /// A fresh instance in a store of its own, its start fuel partly used. Sees constants only.
    pub(crate) fn instantiate(
        &self,
        limits: &Limits,
        settings: Settings,
    ) -> Result<(Store<Data>, Functions), Fault> {
        let engine = self.pre.engine();
        let mut addresses = self.budgets.addresses.share();
        addresses
            .grow(self.addresses)
            .map_err(|none| Fault::NoRoom(none.to_string()))?;
        let mut own = self.budgets.memory.share();
        own.grow(self.instance_bytes)
            .map_err(|none| Fault::NoRoom(none.to_string()))?;
        let mut store = Store::new(engine, self.data(limits, settings, [addresses, own]));
        store.limiter(|data| &mut data.limiter);
        store.set_max_component_handles(MAX_HANDLES);
        store.set_hostcall_fuel(copied_bytes(limits.reply_bytes));
        store
            .set_fuel(limits.start_fuel)
            .map_err(|error| Fault::Host(format!("{error:#}")))?;
        let bound = self
            .pre
            .instantiate(&mut store)
            .map_err(|error| classify(&error, store.data_mut()))?;
        let functions = Functions::bind(&self.exports, &bound, &mut store)
            .ok_or_else(|| Fault::Host("a function found at stage is gone".into()))?;
        Ok((store, functions))
    }

    fn data(&self, limits: &Limits, settings: Settings, taken: [Share; 2]) -> Data {
        let (memory, chatter) = (self.budgets.memory.share(), Arc::clone(&self.chatter));
        let lines = Arc::clone(&self.lines);
        Data::new(self.epoch, limits, settings, memory, taken, chatter, lines)
    }

    /// Checks the types of the exports and asks the plugin what it is.
    pub(crate) fn describe(&self, limits: &Limits) -> Result<Description, StageError> {
        let (mut store, functions) = self
            .instantiate(limits, Settings::default())
            .map_err(|fault| StageError::of(fault, StageError::Instantiate))?;
        functions
            .check(&store)
            .map_err(|error| StageError::Contract(format!("{error:#}")))?;
        store.set_hostcall_fuel(DESCRIPTION_BYTES);
        let described = functions
            .describe
            .typed::<(), Described>(&store)
            .and_then(|describe| describe.call(store.as_context_mut(), ()));
        match described {
            Ok((description,)) => Ok(description),
            Err(error) => {
                let fault = classify(&error, store.data_mut());
                Err(StageError::of(fault, StageError::Describe))
            }
        }
    }
}

/// A limit in bytes as the engine's budget for what it copies in one call.
pub(crate) fn copied_bytes(limit: u64) -> usize {
    usize::try_from(limit).unwrap_or(usize::MAX)
}
