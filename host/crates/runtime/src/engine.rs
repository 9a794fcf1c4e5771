//! The engine: one per process, every knob set explicitly.

use std::fmt;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use coracle_contract::rows;
use coracle_contract::{Digest, Fault, MachineSpec};
use sha2::{Digest as _, Sha256};
use wasmparser::WasmFeatures;
use wasmtime::component::Component;
use wasmtime::{Config, Inlining, OperatorCost, OptLevel, RegallocAlgorithm, Strategy};

use crate::allowance::Compilers;
use crate::budget::{Budgets, Share};
use crate::cache::{Cache, CacheKey};
use crate::compile::{self, Compiled, Order, compile};
use crate::costs::fair;
use crate::epoch::{EPOCHS, Epoch};
use crate::exports::Guest;
use crate::functions::{Functions, MIN_COMPONENT_BYTES, Store};
use crate::image::{Arena, Creator, Paging};
use crate::process::Compiler;
use crate::stage::{Caps, Plugin, StageError};

/// The versions of the contract `coracle:fsm` that this crate serves, oldest first.
pub const CONTRACTS: &[&str] = &["0.1.0", coracle_contract::timer_values::CONTRACT];

/// Native stack that guest code may use: four times what the depth counter gives out before it trips
/// ([`Epoch::stack_bytes`]), because its unit is an estimate of a native frame; and what `frames.rs` lets the
/// last function of a recursion have, which is not counted.
pub(crate) const WASM_STACK_BYTES: usize = (64 + 2) << 20;

/// The stack that a thread must have before it calls `Plugin::start`, `Instance::apply`
/// or `Instance::query`: what guests may use and room for the host's own frames. It is address
/// space; only what a guest really uses becomes memory.
pub const STACK_BYTES: usize = WASM_STACK_BYTES + (8 << 20);

/// Innermost frames of a guest that are shown when it traps. The first ten may be those of a panic.
const BACKTRACE_FRAMES: NonZeroUsize = NonZeroUsize::new(32).unwrap();

/// Address space reserved per linear memory: all a 32-bit memory can ever need, so that growth
/// never moves it and never fails for want of a neighbour.
pub(crate) const MEMORY_RESERVATION: u64 = 4 << 30;

/// What a guest module may use in every epoch. Everything else is refused when it is staged.
pub(crate) const FEATURES: WasmFeatures = WasmFeatures::MUTABLE_GLOBAL
    .union(WasmFeatures::SATURATING_FLOAT_TO_INT)
    .union(WasmFeatures::SIGN_EXTENSION)
    .union(WasmFeatures::REFERENCE_TYPES)
    .union(WasmFeatures::MULTI_VALUE)
    .union(WasmFeatures::BULK_MEMORY)
    .union(WasmFeatures::FLOATS)
    .union(WasmFeatures::EXTENDED_CONST)
    .union(WasmFeatures::COMPONENT_MODEL);

/// How to make an [`Engine`].
#[derive(Clone)]
pub struct EngineOptions {
    /// Folder of compiled code; none: compile at every start.
    pub cache: Option<PathBuf>,
    /// Bytes of the disk that compiled code leaves free. What has no room is compiled at every start.
    pub cache_reserve_bytes: u64,
    /// Most bytes of whole plugins in that folder, for commands that can do without it: the least recently used go, and a
    /// file that fails is no error. None: [`Engine::forget`] and [`Engine::retain`] say what goes.
    pub cache_bytes: Option<u64>,
    /// Known to this node only; proves that compiled code is its own. Must not change while the
    /// folder is kept (the code would only be compiled again).
    pub node_secret: [u8; 32],
    /// Caps on what is compiled.
    pub caps: Caps,
    /// The program that compiles in a process of its own: it must call [`serve_compiler`](crate::serve_compiler)
    /// when it is told [`COMPILE`](crate::COMPILE). None: plugins are compiled in this process, which a hostile
    /// one can end.
    pub compiler: Option<PathBuf>,
    /// That process also runs where it cannot give up its system calls.
    pub unconfined: bool,
    /// Keep the code of each function and shared library in `cache` too. The next build of a plugin has most of them, and is ready sooner.
    pub remember: bool,
    /// The epochs that it runs, oldest first.
    pub epochs: &'static [Epoch],
    /// Memory for all guests together, with their code.
    pub guest_memory_bytes: u64,
    /// Memory for them and the processes that compile, together.
    pub memory_bytes: u64,
    /// The quickest that it may use. A slower one only to compare: it is what an older kernel has.
    pub paging: Paging,
    /// Off only to compare: outcomes are the same without it.
    pub optimiser: bool,
    /// Off only to measure what the depth counter costs: without it a recursion without end is a
    /// host fault. Never off where commands are replicated.
    pub depth_counter: bool,
}

impl Default for EngineOptions {
    fn default() -> Self {
        Self {
            cache: None,
            cache_reserve_bytes: 0,
            cache_bytes: None,
            node_secret: [0; 32],
            caps: Caps::default(),
            compiler: None,
            unconfined: false,
            remember: false,
            epochs: EPOCHS,
            guest_memory_bytes: u64::MAX,
            memory_bytes: u64::MAX,
            paging: Paging::Tracked,
            optimiser: true,
            depth_counter: true,
        }
    }
}

impl fmt::Debug for EngineOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EngineOptions")
            .field("cache", &self.cache)
            .field("caps", &self.caps)
            .field("depth_counter", &self.depth_counter)
            .finish_non_exhaustive()
    }
}

/// Compiles plugins and runs them. One per process.
pub struct Engine {
    /// By epoch, oldest first.
    epochs: Vec<(Epoch, wasmtime::Engine)>,
    cache: Option<Cache>,
    caps: Caps,
    compiler: Option<Compiler>,
    remember: bool,
    budgets: Budgets,
    optimiser: bool,
    depth_counter: bool,
}

impl Engine {
    /// Makes the engine.
    ///
    /// # Errors
    /// [`StageError::Engine`] if this machine cannot run it; [`StageError::Cache`] if the folder
    /// cannot be made.
    pub fn new(options: EngineOptions) -> Result<Self, StageError> {
        let epochs = options.epochs.iter().map(|epoch| {
            let engine = wasmtime::Engine::new(&deterministic_config(epoch));
            let engine = engine.map_err(|error| StageError::Engine(format!("{error:#}")))?;
            Ok((*epoch, engine))
        });
        let cache = match options.cache {
            // Code without the counter must never be taken for code with it.
            Some(folder) if options.depth_counter => {
                let reserve = options.cache_reserve_bytes;
                Some(Cache::open(
                    folder,
                    options.node_secret,
                    reserve,
                    options.cache_bytes,
                )?)
            }
            _ => None,
        };
        let arena = Arena::new(options.paging);
        let arena = arena.map_err(|error| StageError::Engine(format!("no images: {error}")))?;
        let budgets = Budgets::new(options.guest_memory_bytes, Some(arena));
        let compiler = options.compiler.map(|program| Compiler {
            program,
            memory: Compilers::new(Arc::clone(&budgets.memory), options.memory_bytes),
            unconfined: options.unconfined,
        });
        Ok(Self {
            epochs: epochs.collect::<Result<_, StageError>>()?,
            cache,
            caps: options.caps,
            compiler,
            remember: options.remember,
            budgets,
            optimiser: options.optimiser,
            depth_counter: options.depth_counter,
        })
    }

    /// Has the guests keep their rows in this store instead of in memory.
    #[must_use]
    pub fn with_store(mut self, store: Arc<dyn rows::Store>) -> Self {
        self.budgets.store = Some(store);
        self
    }

    pub fn store(&self) -> Option<Arc<dyn rows::Store>> {
        self.budgets.store.clone()
    }

    /// A share of the memory for guests, for what the node keeps because of one.
    pub fn share(&self) -> Share {
        self.budgets.memory.share()
    }

    /// How much of that memory is in use, and how much there is.
    pub fn memory(&self) -> (u64, u64) {
        self.budgets.memory.state()
    }

    /// How many memories of guests this process has addresses for.
    pub fn memories(&self) -> u64 {
        self.budgets.addresses.state().1 / MEMORY_RESERVATION
    }

    /// The paging that the kernel lets it use.
    pub fn paging(&self) -> Paging {
        let arena = self.budgets.arena.as_ref();
        arena.map_or(Paging::Copied, |arena| arena.paging())
    }

    /// The newest epoch that it runs.
    pub fn newest(&self) -> u32 {
        self.epochs.last().map_or(0, |(epoch, _)| epoch.number)
    }

    /// Checks that the engine knows the rules that a state machine runs under. Replicas must not run an entry by
    /// other rules than those it was written under.
    ///
    /// # Errors
    /// [`Fault::Unsupported`] says what it runs instead.
    pub fn knows(&self, spec: &MachineSpec) -> Result<(), Fault> {
        let unknown = |what: &str, runs: String| {
            Fault::Unsupported(format!(
                "{what} is not known to this binary, which runs {runs}: upgrade the node"
            ))
        };
        if !CONTRACTS.contains(&spec.contract.as_str()) {
            let what = format!("contract {}", spec.contract);
            return Err(unknown(&what, CONTRACTS.join(", ")));
        }
        if self.epoch(spec.epoch).is_none() {
            let numbers = self
                .epochs
                .iter()
                .map(|(epoch, _)| epoch.number.to_string());
            let runs = numbers.collect::<Vec<_>>().join(", ");
            return Err(unknown(&format!("engine epoch {}", spec.epoch), runs));
        }
        Ok(())
    }

    /// Verifies a plugin, instruments and compiles it for the newest epoch, and asks it what it is. Takes
    /// from 10 ms (a Rust plugin) to many seconds (an interpreter).
    ///
    /// # Errors
    /// [`StageError`] says what is wrong with the bytes.
    pub fn stage(&self, bytes: &[u8]) -> Result<Plugin, StageError> {
        self.stage_for(bytes, self.newest())
    }

    /// Like [`stage`](Self::stage), for another epoch that the engine runs.
    ///
    /// # Errors
    /// [`StageError`] says what is wrong with the bytes.
    pub fn stage_for(&self, bytes: &[u8], epoch: u32) -> Result<Plugin, StageError> {
        self.stage_as(bytes, epoch, Some(""))
    }

    /// Stages a plugin with the functions that were compiled for a tenant before. A plugin for everybody has the empty name, and
    /// one whose tenant is unknown shares nothing.
    ///
    /// # Errors
    /// [`StageError`] says what is wrong with the bytes.
    pub fn stage_as(
        &self,
        bytes: &[u8],
        epoch: u32,
        tenant: Option<&str>,
    ) -> Result<Plugin, StageError> {
        let Some((epoch, engine)) = self.epoch(epoch) else {
            return Err(StageError::Engine(format!("epoch {epoch} is not run here")));
        };
        let digest: [u8; 32] = Sha256::digest(bytes).into();
        let key = CacheKey::new(digest, epoch.number, engine);
        if let Some(cache) = &self.cache
            && let Some(compiled) = cache.load(&key)?
        {
            // An honest file of another build of the engine is of no use. But to compile again makes no room.
            let loaded = load(*epoch, engine, &self.budgets, compiled);
            if matches!(loaded, Ok(_) | Err(StageError::NoMemory(_))) {
                return loaded;
            }
        }
        let order = Order {
            epoch: *epoch,
            caps: self.caps,
            optimiser: self.optimiser,
            depth_counter: self.depth_counter,
        };
        let tenant = tenant.filter(|_| self.remember && bytes.len() >= MIN_COMPONENT_BYTES);
        let packs = self.cache.as_ref().zip(tenant);
        let packs = packs.map(|(cache, tenant)| Arc::new(cache.packs(&key, tenant)));
        let store = packs.clone().map(|packs| packs as Arc<dyn Store>);
        let compiled = match &self.compiler {
            Some(compiler) => match compiler.compile(&order, bytes, store.as_deref()) {
                // Keeping functions takes time and memory too, for which no plugin may be refused.
                Err(StageError::TooDear { .. }) if store.is_some() => {
                    drop((store, packs));
                    return self.stage_as(bytes, epoch.number, None);
                }
                compiled => compiled?,
            },
            None => compile(
                &order,
                bytes,
                store.map(Functions::new),
                compile::STACK_BYTES,
            )?,
        };
        if let Some(Err(error)) = packs.map(|packs| packs.keep()) {
            tracing::warn!(%error, "compiled functions are not kept: the next plugin takes longer");
        }
        if let Some(cache) = &self.cache {
            cache.store(&key, &compiled)?;
        }
        load(*epoch, engine, &self.budgets, compiled)
    }

    /// Removes the code that was compiled for a plugin. It can be compiled again.
    ///
    /// # Errors
    /// [`StageError::Cache`] if a file cannot be removed.
    pub fn forget(&self, plugin: &Digest) -> Result<(), StageError> {
        let Some(cache) = &self.cache else {
            return Ok(());
        };
        self.keys(plugin).try_for_each(|key| cache.remove(&key))
    }

    /// Removes all compiled code but that of these plugins: of them, what this engine cannot load. Only
    /// before anything is compiled.
    ///
    /// # Errors
    /// [`StageError::Cache`] if a file cannot be removed.
    pub fn retain(&self, plugins: &[Digest]) -> Result<(), StageError> {
        let Some(cache) = &self.cache else {
            return Ok(());
        };
        let keys = plugins.iter().flat_map(|plugin| self.keys(plugin));
        cache.retain(&keys.map(|key| key.file()).collect())
    }

    /// Under which the code of a plugin is kept, for each epoch.
    fn keys(&self, plugin: &Digest) -> impl Iterator<Item = CacheKey> {
        let epochs = self.epochs.iter();
        epochs.map(|(epoch, engine)| CacheKey::new(plugin.0, epoch.number, engine))
    }

    fn epoch(&self, number: u32) -> Option<&(Epoch, wasmtime::Engine)> {
        self.epochs.iter().find(|(epoch, _)| epoch.number == number)
    }
}

/// The plugin in machine code that this node has made.
fn load(
    epoch: Epoch,
    engine: &wasmtime::Engine,
    budgets: &Budgets,
    compiled: Compiled,
) -> Result<Plugin, StageError> {
    // SAFETY: the code comes from this node's own compiler, which made it with `Component::serialize`, or
    // from a file that carries a MAC over these very bytes under a secret of this node.
    #[allow(unsafe_code, reason = "the engine's only way to load compiled code")]
    let component = unsafe { Component::deserialize(engine, &compiled.code) };
    let component = component
        .map_err(|error| StageError::Compiler(format!("its code cannot be loaded: {error:#}")))?;
    let schema = compiled.schema(&epoch)?;
    let mut guest = Guest::link(
        epoch,
        &component,
        &compiled.libraries.load(engine)?,
        budgets,
        compiled.instance_bytes,
        compiled.lines,
        compiled.globals,
    )?;
    guest.schema = schema.map(Arc::new);
    Ok(Plugin::new(compiled.name, compiled.version, guest))
}

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine")
            .field("newest", &self.newest())
            .finish_non_exhaustive()
    }
}

/// All that decides what a guest computes, in one place (docs/design.md, "Determinism"). Every proposal is on or off
/// by [`FEATURES`]; the other knobs are set even where their default is what we want, so that an
/// update of the engine cannot change them.
pub(crate) fn deterministic_config(epoch: &Epoch) -> Config {
    let costs = match epoch.fair_costs {
        true => fair(),
        false => OperatorCost::new(),
    };
    let mut config = Config::new();
    config
        .wasm_features(WasmFeatures::all().difference(FEATURES), false)
        .wasm_features(FEATURES, true)
        .wasm_features(WasmFeatures::MULTI_MEMORY, epoch.many_memories)
        .shared_memory(false)
        .concurrency_support(false)
        .relaxed_simd_deterministic(true)
        .cranelift_nan_canonicalization(true)
        .consume_fuel(true)
        .operator_cost(costs)
        .epoch_interruption(false)
        .max_wasm_stack(WASM_STACK_BYTES)
        // Unused, but checked against the line above.
        .async_stack_size(STACK_BYTES)
        // A copy-on-write image spends no fuel on data segments, and not every system has it.
        .memory_init_cow(false)
        .memory_reservation(MEMORY_RESERVATION)
        .memory_may_move(false)
        .signals_based_traps(true);
    if epoch.images {
        config.with_host_memory(Arc::new(Creator));
    }
    config
        .strategy(Strategy::Cranelift)
        .cranelift_opt_level(OptLevel::Speed)
        .cranelift_regalloc_algorithm(RegallocAlgorithm::Backtracking)
        .cranelift_debug_verifier(false)
        .compiler_inlining(Inlining::No)
        .debug_info(false)
        .generate_address_map(false)
        .native_unwind_info(false)
        .wasm_backtrace_max_frames(Some(BACKTRACE_FRAMES));
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn engine_has_exactly_the_declared_features() {
        for epoch in EPOCHS {
            let engine = wasmtime::Engine::new(&deterministic_config(epoch)).unwrap();
            let actual = engine.get_wasm_features();
            let more = match epoch.many_memories {
                true => WasmFeatures::MULTI_MEMORY,
                false => WasmFeatures::empty(),
            };
            assert_eq!(format!("{actual:?}"), format!("{:?}", FEATURES.union(more)));
        }
    }
}
