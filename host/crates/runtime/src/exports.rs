//! Links a guest, finds its exports, and instantiates it.
//!
//! A value that is *part of the semantics* affects replicated results, so it must be the same on all nodes and in all
//! releases. An *image* is a memory snapshot of a plugin instance between two calls. A plugin or fsm is *imaged* if the
//! host can take memory images of it, and *logical* otherwise.

use std::sync::Arc;

use coracle_contract::{Environment, Fault, Limits, MAX_SCHEMA_BYTES, Schema};
use wasmtime::component::{
    Component, ComponentExportIndex, ComponentType, Func, Instance as Bound, InstancePre, Lift,
    Resource,
};
use wasmtime::{AsContextMut, Module, Store};

use crate::budget::{Budgets, Share};
use crate::engine::MEMORY_RESERVATION;
use crate::epoch::Epoch;
use crate::fault::classify;
use crate::image::{Body, Memory, Obstacle, Segments, with_memories};
use crate::imports::{SinkHandle, SourceHandle, linker};
use crate::inspect::{CALLER, MACHINE, METHODS, ROWS, STORE, VERSION5};
use crate::libraries::Loaded;
use crate::lines::Lines;
use crate::log_limiter::{LogHandle, LogLimiter, Speaker};
use crate::random::{CONSTANT, Call, Random};
use crate::stage::StageError;
use crate::store::{Data, Settings};
use crate::timer_log::TimerLog;

/// Bytes that `describe` may return, both labels together.
const DESCRIPTION_BYTES: usize = 4 << 10;

/// The maximum number of resource handles per instance. Part of the semantics.
pub(crate) const MAX_HANDLES: usize = 100_000;

/// Types of the functions as the engine checks them.
pub(crate) type DescribeResult = (Description,);
pub(crate) type StartResult = (Result<(), Vec<u8>>,);
pub(crate) type ApplyResult = (Vec<u8>,);
pub(crate) type QueryResult = (Result<Vec<u8>, Vec<u8>>,);

/// A plugin's name and version, as returned by `describe`.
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
    snapshot: Option<ComponentExportIndex>,
    restore: Option<ComponentExportIndex>,
}

impl Exports {
    /// Looks up the contract's exports. `snapshot` and `restore` are optional for an imaged plugin.
    pub(crate) fn find(component: &Component, is_imaged: bool) -> Result<Self, StageError> {
        let machine = component
            .get_export_index(None, MACHINE)
            .ok_or(StageError::NoMachine)?;
        let find = |name: &str| {
            component
                .get_export_index(Some(&machine), name)
                .ok_or_else(|| StageError::Contract(format!("{MACHINE} has no {name}")))
        };
        let optional = |name| match find(name) {
            Err(_) if is_imaged => Ok(None),
            found => found.map(Some),
        };
        Ok(Self {
            describe: find("describe")?,
            init: find("init")?,
            apply: find("apply")?,
            query: find("query")?,
            snapshot: optional("snapshot")?,
            restore: optional("restore")?,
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
    pub(crate) snapshot: Option<Func>,
    pub(crate) restore: Option<Func>,
}

impl Functions {
    fn bind(exports: &Exports, bound: &Bound, store: &mut Store<Data>) -> Option<Self> {
        let mut get = |index| bound.get_func(&mut *store, index);
        Some(Self {
            describe: get(&exports.describe)?,
            init: get(&exports.init)?,
            apply: get(&exports.apply)?,
            query: get(&exports.query)?,
            snapshot: exports.snapshot.as_ref().and_then(&mut get),
            restore: exports.restore.as_ref().and_then(&mut get),
        })
    }

    fn check(&self, store: &Store<Data>) -> wasmtime::Result<()> {
        self.describe.typed::<(), DescribeResult>(store)?;
        self.init.typed::<(), StartResult>(store)?;
        self.apply.typed::<(&[u8],), ApplyResult>(store)?;
        self.query.typed::<(&[u8],), QueryResult>(store)?;
        if let Some(snapshot) = self.snapshot {
            snapshot.typed::<(Resource<SinkHandle>,), StartResult>(store)?;
        }
        if let Some(restore) = self.restore {
            restore.typed::<(Resource<SourceHandle>,), StartResult>(store)?;
        }
        Ok(())
    }
}

/// A component compiled and linked for one epoch.
pub(crate) struct Guest {
    pub(crate) epoch: Epoch,
    /// Whether the plugin imports the caller interface.
    pub(crate) asks_caller: bool,
    /// Whether the plugin's imports need the feature `methods`.
    pub(crate) imports_methods: bool,
    /// Whether the plugin's imports need the feature `store`.
    pub(crate) imports_store: bool,
    /// Whether the plugin's imports need the feature `rows`.
    pub(crate) imports_rows: bool,
    /// Whether the plugin has selected the rules of release 0.5.
    pub(crate) imports_version5: bool,
    /// The schema, if the plugin has declared methods.
    pub(crate) schema: Option<Arc<Schema>>,
    /// The number of globals in an image, or the reason why the plugin cannot be imaged.
    pub(crate) globals: Result<u32, Obstacle>,
    pre: InstancePre<Data>,
    exports: Exports,
    pub(crate) budgets: Budgets,
    /// The address space for one instance's memories.
    addresses: u64,
    /// The memory per instance, excluding linear memories and tables.
    instance_bytes: u64,
    log_limiter: Arc<LogLimiter>,
    pub(crate) timer_log: TimerLog,
    lines: Arc<Lines>,
    /// The initial contents of the memories, as far as they are not in the machine code.
    pub(crate) segments: Segments,
    /// The memory that the machine code and the segments take.
    code: Share,
}

/// What a new instance is created for.
pub(crate) enum Purpose {
    /// The guest will start from its initial memory, in the entry with this environment.
    Start(Environment),
    /// An image will replace its memories, which reuse these memories of a former instance.
    Fork(Vec<Memory>),
}

impl Guest {
    pub(crate) fn link(
        epoch: Epoch,
        component: &Component,
        libraries: &Loaded,
        budgets: &Budgets,
        instance_bytes: u64,
        lines: Lines,
        globals: Result<u32, Obstacle>,
    ) -> Result<Self, StageError> {
        let mut code = budgets.memory.share();
        let images = libraries.modules.iter().map(Module::image_range);
        let images = images.chain([component.image_range()]);
        let sizes = images.map(|image| image.end.addr() - image.start.addr());
        let bytes = sizes.sum::<usize>() + lines.bytes();
        let reserved = code.grow(bytes as u64);
        reserved.map_err(|none| StageError::NoMemory(none.to_string()))?;
        let parts = component.resources_required();
        let memories = parts.map_or(libraries.memories, |parts| u64::from(parts.num_memories));
        let linked = linker(component).and_then(|mut linker| {
            libraries.define(&mut linker)?;
            linker.instantiate_pre(component)
        });
        let ty = component.component_type();
        let imports = |interface| {
            let mut all = ty.imports(component.engine());
            all.any(|(name, _)| name.starts_with(interface))
        };
        Ok(Self {
            epoch,
            asks_caller: imports(CALLER),
            imports_methods: imports(METHODS),
            imports_store: imports(STORE) || imports(ROWS),
            imports_rows: imports(ROWS),
            imports_version5: imports(VERSION5),
            schema: None,
            pre: linked.map_err(|error| StageError::Contract(format!("{error:#}")))?,
            globals,
            exports: Exports::find(component, globals.is_ok())?,
            budgets: budgets.clone(),
            addresses: memories * MEMORY_RESERVATION,
            instance_bytes,
            log_limiter: Arc::default(),
            timer_log: TimerLog::default(),
            lines: Arc::new(lines),
            segments: Segments::default(),
            code,
        })
    }

    /// Adds the segments that were extracted from the component.
    pub(crate) fn with_segments(mut self, segments: Segments) -> Result<Self, StageError> {
        let reserved = self.code.grow(segments.bytes());
        reserved.map_err(|none| StageError::NoMemory(none.to_string()))?;
        self.segments = segments;
        Ok(self)
    }

    /// Creates an instance in its own store, using part of the start fuel. `is_frozen` reserves memory for images, if
    /// the plugin allows them.
    pub(crate) fn instantiate(
        &self,
        limits: &Limits,
        settings: Settings,
        is_frozen: bool,
        purpose: Purpose,
        (speaker, is_silent): (Option<Arc<dyn Speaker>>, bool),
    ) -> Result<(Store<Data>, Functions, Option<Body>), Fault> {
        let engine = self.pre.engine();
        let mut addresses = self.budgets.addresses.share();
        addresses
            .grow(self.addresses)
            .map_err(|none| Fault::NoRoom(none.to_string()))?;
        let mut instance_share = self.budgets.memory.share();
        instance_share
            .grow(self.instance_bytes)
            .map_err(|none| Fault::NoRoom(none.to_string()))?;
        let log_handle = LogHandle {
            log_limiter: Arc::clone(&self.log_limiter),
            speaker,
            is_silent,
        };
        let mut store = Store::new(
            engine,
            self.data(limits, settings, [addresses, instance_share], log_handle),
        );
        if is_frozen && self.globals.is_ok() {
            store.data_mut().limiter.count_images();
        }
        store.limiter(|data| &mut data.limiter);
        store.set_max_component_handles(MAX_HANDLES);
        store.set_hostcall_fuel(copied_bytes(limits.reply_bytes));
        store
            .set_fuel(limits.start_fuel.saturating_sub(self.segments.bytes()))
            .map_err(|error| Fault::Host(format!("{error:#}")))?;
        let (reusable_memories, segments) = match purpose {
            Purpose::Start(entry) => {
                // Start code seeds the generators of packages, which must differ between fsms and between upgrades.
                // Only an imaged plugin can have that, because all its replicas start in the same entry.
                if self.imports_version5 && self.globals.is_ok() {
                    let data = store.data_mut();
                    data.environment = with_distinct_time(entry);
                    data.random = Random::new(&entry, Call::Instantiate, 0);
                }
                (Vec::new(), Some(&self.segments))
            }
            Purpose::Fork(memories) => (memories, None),
        };
        let (bound, memories) =
            with_memories(reusable_memories, || self.pre.instantiate(&mut store))
                .map_err(|error| classify(&error, store.data_mut()))?;
        let functions = Functions::bind(&self.exports, &bound, &mut store).ok_or_else(|| {
            Fault::Host(
                "an exported function that was found when the plugin was compiled is missing"
                    .into(),
            )
        })?;
        let body = self.globals.map(|globals| {
            let mut body = Body::new(bound, memories, globals);
            if let Some(segments) = segments {
                body.initialise(segments);
            }
            body
        });
        Ok((store, functions, body.ok()))
    }

    fn data(
        &self,
        limits: &Limits,
        settings: Settings,
        reservations: [Share; 2],
        log_handle: LogHandle,
    ) -> Data {
        let (memory, lines) = (self.budgets.memory.share(), Arc::clone(&self.lines));
        Data::new(
            self.epoch,
            limits,
            settings,
            memory,
            reservations,
            log_handle,
            lines,
        )
    }

    /// Checks the exports' types, and calls `describe` to get the plugin's name, version and optional schema.
    pub(crate) fn describe(
        &self,
        limits: &Limits,
    ) -> Result<(Description, Option<Vec<u8>>), StageError> {
        let (mut store, functions, _) = self
            .instantiate(
                limits,
                Settings::default(),
                false,
                Purpose::Start(CONSTANT),
                (None, false),
            )
            .map_err(|fault| StageError::of(fault, StageError::Instantiate))?;
        functions
            .check(&store)
            .map_err(|error| StageError::Contract(format!("{error:#}")))?;
        // The arguments of imports also count toward the copy budget.
        let schema_bytes = usize::from(self.imports_methods) * 4 * MAX_SCHEMA_BYTES;
        store.set_hostcall_fuel(DESCRIPTION_BYTES + schema_bytes);
        store.data_mut().declared = Some(Vec::new());
        let described = functions
            .describe
            .typed::<(), DescribeResult>(&store)
            .and_then(|describe| describe.call(store.as_context_mut(), ()));
        match described {
            Ok((description,)) => {
                let schema = store.data_mut().declared.take();
                Ok((description, schema.filter(|schema| !schema.is_empty())))
            }
            Err(error) => {
                let fault = classify(&error, store.data_mut());
                Err(StageError::of(fault, StageError::Describe))
            }
        }
    }
}

/// Moves the time back by a random part of a millisecond. Generators are often seeded with the time, and many fsms can
/// start within one step of the log's clock. Part of the semantics.
fn with_distinct_time(entry: Environment) -> Environment {
    let [a, b, c, d, ..] = entry.seed;
    let nanoseconds = u32::from_le_bytes([a, b, c, d]) % 1_000_000;
    let time = entry.time.saturating_sub(nanoseconds.into());
    Environment { time, ..entry }
}

/// Converts a byte limit into the engine's copy budget for one call.
pub(crate) fn copied_bytes(limit: u64) -> usize {
    usize::try_from(limit).unwrap_or(usize::MAX)
}
