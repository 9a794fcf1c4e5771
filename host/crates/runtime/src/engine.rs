//! The process-wide engine and its deterministic configuration.
//!
//! An engine *epoch* is a numbered, immutable set of rules for running plugins, under which old logs replay
//! identically. To *stage* a plugin is to validate and compile it. The *depth counter* is code added to a plugin that
//! makes stack overflows deterministic. A *guest* is a running instance of a plugin.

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
use crate::compile::{self, CompileOptions, Compiled, compile};
use crate::costs::fair;
use crate::epoch::{EPOCHS, Epoch};
use crate::exports::Guest;
use crate::functions::{Functions, MIN_COMPONENT_BYTES, Store};
use crate::image::{Arena, MemoryAllocator, Paging};
use crate::process::Compiler;
use crate::stage::{Caps, Plugin, StageError};

/// The versions of the contract `coracle:fsm` that this crate serves, oldest first.
pub const CONTRACTS: &[&str] = &["0.1.0", coracle_contract::timer_values::CONTRACT];

/// The native stack for guest code. It is four times the depth counter's budget ([`Epoch::stack_bytes`]), because the
/// counter only estimates frames, plus the uncounted leaf frame that `frames.rs` allows.
pub(crate) const WASM_STACK_BYTES: usize = (64 + 2) << 20;

/// The stack size that a thread needs to call `Plugin::start`, `Instance::apply` or `Instance::query`. It covers the
/// guest's and the host's frames. Only the part that is used takes physical memory.
pub const STACK_BYTES: usize = WASM_STACK_BYTES + (8 << 20);

/// Innermost frames of a guest that are shown when it traps. The first ten may be those of a panic.
const BACKTRACE_FRAMES: NonZeroUsize = NonZeroUsize::new(32).unwrap();

/// The address space reserved per linear memory. It covers all 32-bit addresses, so that growth never moves the memory
/// or collides with another mapping.
pub(crate) const MEMORY_RESERVATION: u64 = 4 << 30;

/// The WebAssembly features allowed in every epoch. Staging rejects all others.
pub(crate) const FEATURES: WasmFeatures = WasmFeatures::MUTABLE_GLOBAL
    .union(WasmFeatures::SATURATING_FLOAT_TO_INT)
    .union(WasmFeatures::SIGN_EXTENSION)
    .union(WasmFeatures::REFERENCE_TYPES)
    .union(WasmFeatures::MULTI_VALUE)
    .union(WasmFeatures::BULK_MEMORY)
    .union(WasmFeatures::FLOATS)
    .union(WasmFeatures::EXTENDED_CONST)
    .union(WasmFeatures::COMPONENT_MODEL);

/// The options for creating an [`Engine`].
#[derive(Clone)]
pub struct EngineOptions {
    /// The folder for compiled code, or `None` to compile at every start.
    pub cache: Option<PathBuf>,
    /// The disk space that the cache leaves free. Code that does not fit is compiled at every start.
    pub cache_reserve_bytes: u64,
    /// The maximum size of the cached plugins, for command-line tools. If set, the least recently used files are
    /// evicted and I/O errors are ignored. Otherwise, only [`Engine::forget`] and [`Engine::retain`] remove files.
    pub cache_bytes: Option<u64>,
    /// The node's private key for authenticating cached code. Changing it causes recompilation.
    pub node_secret: [u8; 32],
    /// The size limits for plugins.
    pub caps: Caps,
    /// The program that compiles in a separate process. Given the argument [`COMPILE`](crate::COMPILE), it must call
    /// [`serve_compiler`](crate::serve_compiler). With `None`, plugins compile in this process, which a hostile plugin
    /// can crash.
    pub compiler: Option<PathBuf>,
    /// Whether the compiler process may run where seccomp is unavailable.
    pub unconfined: bool,
    /// Whether to also cache individual functions and shared libraries, which speeds up a plugin's next build.
    pub remember: bool,
    /// The supported epochs, oldest first.
    pub epochs: &'static [Epoch],
    /// Memory for all guests together, with their code.
    pub guest_memory_bytes: u64,
    /// The total memory for guests and compiler processes.
    pub memory_bytes: u64,
    /// The fastest paging mode allowed. Lower it only to compare with the behaviour of older kernels.
    pub paging: Paging,
    /// Whether to optimise the code. Disable it only for comparisons; outcomes are the same.
    pub optimiser: bool,
    /// Whether to add the depth counter. Without it, infinite recursion is a host fault, so disable it only to measure
    /// its cost, and never for replicated commands.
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
    /// One wasmtime engine per epoch, oldest first.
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
    /// Creates the engine.
    ///
    /// # Errors
    /// [`StageError::Engine`] if this machine is unsupported, or [`StageError::Cache`] if the folder cannot be created.
    pub fn new(options: EngineOptions) -> Result<Self, StageError> {
        let epochs = options.epochs.iter().map(|epoch| {
            let engine = wasmtime::Engine::new(&deterministic_config(epoch));
            let engine = engine.map_err(|error| StageError::Engine(format!("{error:#}")))?;
            Ok((*epoch, engine))
        });
        let cache = match options.cache {
            // Never cache code without the depth counter, which could be mistaken for instrumented code.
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
        let arena = arena
            .map_err(|error| StageError::Engine(format!("cannot set up memory images: {error}")))?;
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

    /// Makes guests keep their rows in `store` instead of in memory.
    #[must_use]
    pub fn with_store(mut self, store: Arc<dyn rows::Store>) -> Self {
        self.budgets.store = Some(store);
        self
    }

    pub fn store(&self) -> Option<Arc<dyn rows::Store>> {
        self.budgets.store.clone()
    }

    /// Returns an empty reservation of guest memory, for data that the node keeps on a guest's behalf.
    pub fn share(&self) -> Share {
        self.budgets.memory.share()
    }

    /// Returns the guest memory in use and its limit.
    pub fn memory(&self) -> (u64, u64) {
        self.budgets.memory.state()
    }

    /// Returns the number of linear memories that fit in the guests' address space.
    pub fn memories(&self) -> u64 {
        self.budgets.addresses.state().1 / MEMORY_RESERVATION
    }

    /// Returns the paging mode in use.
    pub fn paging(&self) -> Paging {
        let arena = self.budgets.arena.as_ref();
        arena.map_or(Paging::Copied, |arena| arena.paging())
    }

    /// Returns the newest supported epoch.
    pub fn newest(&self) -> u32 {
        self.epochs.last().map_or(0, |(epoch, _)| epoch.number)
    }

    /// Checks that the engine supports a machine's contract and epoch. An entry must never run under other rules than
    /// it was written for.
    ///
    /// # Errors
    /// Returns [`Fault::Unsupported`], which lists the supported versions.
    pub fn knows(&self, spec: &MachineSpec) -> Result<(), Fault> {
        let unknown = |what: &str, runs: String| {
            Fault::Unsupported(format!(
                "{what} is not supported by this binary, which runs {runs}: upgrade the node"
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

    /// Validates, instruments and compiles a plugin for the newest epoch, and calls its `describe`. This takes from 10
    /// ms (a Rust plugin) to many seconds (an interpreter).
    ///
    /// # Errors
    /// Returns a [`StageError`] if the plugin is invalid or cannot be compiled.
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

    /// Stages a plugin, reusing the functions cached for `tenant`. Pass the empty name for a plugin that all tenants
    /// share, or `None` to use no function cache.
    ///
    /// # Errors
    /// Returns a [`StageError`] if the plugin is invalid or cannot be compiled.
    pub fn stage_as(
        &self,
        bytes: &[u8],
        epoch: u32,
        tenant: Option<&str>,
    ) -> Result<Plugin, StageError> {
        let Some((epoch, engine)) = self.epoch(epoch) else {
            return Err(StageError::Engine(format!(
                "this node does not support engine epoch {epoch}"
            )));
        };
        let digest: [u8; 32] = Sha256::digest(bytes).into();
        let key = CacheKey::new(digest, epoch.number, engine);
        if let Some(cache) = &self.cache
            && let Some(compiled) = cache.load(&key)?
        {
            // Recompile if an authentic file comes from another engine build. That does not help when memory is short.
            let loaded = load(*epoch, engine, &self.budgets, compiled);
            if matches!(loaded, Ok(_) | Err(StageError::NoMemory(_))) {
                return loaded;
            }
        }
        let compile_options = CompileOptions {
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
            Some(compiler) => match compiler.compile(&compile_options, bytes, store.as_deref()) {
                // Caching costs time and memory, which must not cause a plugin's rejection. Retry without it.
                Err(StageError::TooDear { .. }) if store.is_some() => {
                    drop((store, packs));
                    return self.stage_as(bytes, epoch.number, None);
                }
                compiled => compiled?,
            },
            None => compile(
                &compile_options,
                bytes,
                store.map(Functions::new),
                compile::STACK_BYTES,
            )?,
        };
        if let Some(Err(error)) = packs.map(|packs| packs.keep()) {
            tracing::warn!(%error, "cannot cache compiled functions; the next plugin will take longer to compile");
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

    /// Removes all cached code except this engine's code for `plugins`. Call this only before compiling anything.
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

    /// Returns a plugin's cache key for each epoch.
    fn keys(&self, plugin: &Digest) -> impl Iterator<Item = CacheKey> {
        let epochs = self.epochs.iter();
        epochs.map(|(epoch, engine)| CacheKey::new(plugin.0, epoch.number, engine))
    }

    fn epoch(&self, number: u32) -> Option<&(Epoch, wasmtime::Engine)> {
        self.epochs.iter().find(|(epoch, _)| epoch.number == number)
    }
}

/// Loads and links machine code that this node has compiled.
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
    let component = component.map_err(|error| {
        StageError::Compiler(format!("cannot load the compiled code: {error:#}"))
    })?;
    let schema = compiled.schema(&epoch)?;
    let mut guest = Guest::link(
        epoch,
        &component,
        &compiled.libraries.load(engine)?,
        budgets,
        compiled.instance_bytes,
        compiled.lines,
        compiled.globals,
    )?
    .with_segments(compiled.segments)?;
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

/// Returns all engine settings that affect a guest's results (docs/internals/design.md, "Determinism"). [`FEATURES`]
/// selects the proposals. Other settings are explicit even where they match the default, so that an engine update
/// cannot change them.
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
        // No guest runs asynchronously, but wasmtime requires this to be at least `max_wasm_stack`.
        .async_stack_size(STACK_BYTES)
        // Disable copy-on-write initialisation. It spends no fuel on data segments and is not available on every
        // system, so replicas would use different amounts of fuel.
        .memory_init_cow(false)
        .memory_reservation(MEMORY_RESERVATION)
        .memory_may_move(false)
        .signals_based_traps(true);
    if epoch.images {
        config.with_host_memory(Arc::new(MemoryAllocator));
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
