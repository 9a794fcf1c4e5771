//! A plugin that can be started, and why bytes are none.

use std::path::PathBuf;
use std::sync::Arc;

use coracle_contract::{Fault, Schema};
use serde::{Deserialize, Serialize};
use wasmparser::WasmFeatures;

use crate::chatter::Speaker;
use crate::exports::Guest;
use crate::image::Obstacle;
use crate::inspect::MACHINE;

/// Most bytes of a plugin's name or version.
pub(crate) const MAX_LABEL: usize = 256;

/// Caps on what is compiled, so that compilation ends in bounded time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caps {
    /// Bytes of a component. Interpreters have up to 20 MiB.
    pub component_bytes: u64,
    /// Core modules in a component.
    pub modules: u64,
    /// Instances of core modules in a component.
    pub instances: u64,
    /// Instances of components in a component.
    pub component_instances: u64,
    /// Memories over all instances. Each takes 4 GiB of addresses, even if it is empty.
    pub memories: u64,
    /// Bytes that a node needs for the globals and functions of all instances, beside their memories.
    pub instance_bytes: u64,
    /// Components within each other.
    pub nesting: u64,
    /// Functions over all modules.
    pub functions: u64,
    /// Bytes of one function's code.
    pub body_bytes: u64,
    /// Estimated bytes of one function's stack frame.
    pub frame_bytes: u64,
}

impl Default for Caps {
    fn default() -> Self {
        Self {
            component_bytes: 32 << 20,
            modules: 64,
            instances: 64,
            component_instances: 256,
            memories: 16,
            instance_bytes: 16 << 20,
            nesting: 8,
            functions: 200_000,
            body_bytes: 2 << 20,
            frame_bytes: 256 << 10,
        }
    }
}

impl Caps {
    pub(crate) fn check(&self, what: &str, found: u64, cap: u64) -> Result<(), StageError> {
        if found > cap {
            let what = what.to_owned();
            Err(StageError::Cap { what, found, cap })
        } else {
            Ok(())
        }
    }
}

/// Why bytes are no plugin for this engine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum StageError {
    /// Neither a module nor a component.
    #[error("not wasm: the file does not begin like a WebAssembly component")]
    NotWasm,
    /// A core module: the toolchain's last step is missing.
    #[error(
        "is a core module, not a component: build for wasm32-wasip2, or wrap it with `wasm-tools component new`"
    )]
    CoreModule,
    /// Not valid, or valid only with a proposal that is off here.
    #[error("not a valid component for this engine: {0}")]
    Invalid(String),
    /// Larger than a cap of this node.
    #[error("too large: {found} {what}, at most {cap} are allowed")]
    Cap {
        /// What was counted.
        what: String,
        /// How much of it there is.
        found: u64,
        /// The cap.
        cap: u64,
    },
    /// Imports that no state machine gets.
    #[error("imports what a state machine may not use: {}", .0.join(", "))]
    Imports(Vec<String>),
    /// The interface of the contract is missing.
    #[error("does not export {MACHINE}")]
    NoMachine,
    /// An import or export does not have the contract's type.
    #[error("does not fit the contract: {0}")]
    Contract(String),
    /// The engine refused to compile it.
    #[error("cannot be compiled: {0}")]
    Compile(String),
    /// The plugin is put together of components in a way that cannot be bounded: one is imported, or they pass strings to
    /// each other, or something so complex that the engine's own code between them calls itself.
    #[error(
        "is put together of components whose calls to each other cannot be bounded: none may be imported, and \
         instead of strings or large variants they must pass lists of bytes. If componentize-qjs has made it, \
         `coracle build FILE.wasm` makes a plugin of it"
    )]
    Composed,
    /// Its functions need more of the native stack than their locals and operands explain.
    #[error("a function needs a larger stack frame than its locals and operands explain")]
    Frames,
    /// Compiling it takes more than this node gives.
    #[error("compiling it needs more than {limit} of {what}")]
    TooDear {
        /// Memory or time.
        what: String,
        /// How much there is of it.
        limit: String,
    },
    /// The node has no memory for its code.
    #[error("{0}")]
    NoMemory(String),
    /// The process that compiles failed. That is this node's fault.
    #[error("the compiler failed: {0}")]
    Compiler(String),
    /// The plugin could not be instantiated within a default fsm's limits.
    #[error("cannot be instantiated: {0}")]
    Instantiate(String),
    /// `describe` failed.
    #[error("describe failed: {0}")]
    Describe(String),
    /// `describe` returned something that is no label.
    #[error("describe gave a {field} that is not printable text of 1 to {MAX_LABEL} bytes")]
    Label {
        /// Name or version.
        field: String,
    },
    /// This machine cannot run the engine.
    #[error("cannot make the engine: {0}")]
    Engine(String),
    /// The folder of compiled code failed.
    #[error("cannot {action} {}: {reason}", path.display())]
    Cache {
        /// What was being done.
        action: String,
        /// With which file.
        path: PathBuf,
        /// The operating system's answer.
        reason: String,
    },
    /// This node could not give the compiler what a plugin may take.
    #[error("this node {0}; the plugin may be sound")]
    Lacks(String),
}

impl StageError {
    /// Why a call failed while a plugin was staged; `guest` names the call if the plugin itself is the reason.
    pub(crate) fn of(fault: Fault, guest: fn(String) -> Self) -> Self {
        match fault {
            Fault::NoRoom(reason) => Self::NoMemory(reason),
            Fault::Host(reason) | Fault::Unsupported(reason) => Self::Compiler(reason),
            fault => guest(fault.to_string()),
        }
    }

    /// Whether this node has failed, and not the plugin: elsewhere, or later, the same bytes may
    /// do.
    pub fn is_local(&self) -> bool {
        matches!(
            self,
            Self::TooDear { .. }
                | Self::NoMemory(_)
                | Self::Lacks(_)
                | Self::Compiler(_)
                | Self::Engine(_)
                | Self::Cache { .. }
        )
    }
}

impl From<wasmparser::BinaryReaderError> for StageError {
    fn from(error: wasmparser::BinaryReaderError) -> Self {
        let what = format!("{} (at offset {:#x})", error.message(), error.offset());
        let missing = error.missing_wasm_feature();
        let missing = missing.unwrap_or_else(WasmFeatures::empty);
        Self::Invalid(match FLAGS.iter().find(|(of, _)| of.intersects(missing)) {
            Some((_, flag)) => format!("{what}; build it {flag}, as `coracle build` does"),
            None => what,
        })
    }
}

/// How toolchains are told to do without a proposal that is off here.
const FLAGS: [(WasmFeatures, &str); 5] = [
    (
        WasmFeatures::CM_ASYNC,
        "without async functions (componentize-qjs: `--sync`)",
    ),
    (
        WasmFeatures::SIMD.union(WasmFeatures::RELAXED_SIMD),
        "without SIMD (clang: `-mno-simd128`; rustc: `-C target-feature=-simd128`)",
    ),
    (
        WasmFeatures::EXCEPTIONS.union(WasmFeatures::LEGACY_EXCEPTIONS),
        "without exceptions (clang: `-fno-exceptions`; rustc: `-C panic=abort`)",
    ),
    (
        WasmFeatures::THREADS,
        "without threads (clang: no `-pthread`; Zig: `-fsingle-threaded`)",
    ),
    (
        WasmFeatures::TAIL_CALL,
        "without tail calls (clang: `-mno-tail-call`)",
    ),
];

/// A plugin, compiled for one epoch. Cheap to clone; instances keep what they need of it.
#[derive(Clone)]
pub struct Plugin {
    name: String,
    version: String,
    pub(crate) guest: Arc<Guest>,
    pub(crate) speaker: Option<Arc<dyn Speaker>>,
}

impl Plugin {
    pub(crate) fn new(name: String, version: String, guest: Guest) -> Self {
        let guest = Arc::new(guest);
        Self {
            name,
            version,
            guest,
            speaker: None,
        }
    }

    /// A copy of the plugin whose new instances name this fsm in their lines of the log.
    #[must_use]
    pub fn speaking_for(&self, speaker: Option<Arc<dyn Speaker>>) -> Self {
        Self {
            speaker,
            ..self.clone()
        }
    }

    /// What it calls itself.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Why the host cannot take images of it; none if it can.
    pub fn obstacle(&self) -> Option<Obstacle> {
        self.guest.globals.err()
    }

    /// Its methods, if it has any.
    pub fn schema(&self) -> Option<&Arc<Schema>> {
        self.guest.schema.as_ref()
    }

    /// Whether the plugin runs only on nodes with the feature `methods`.
    pub fn imports_methods(&self) -> bool {
        self.guest.imports_methods
    }

    /// Whether the plugin runs only on nodes with the feature `store`.
    pub fn imports_store(&self) -> bool {
        self.guest.imports_store
    }

    /// Whether the plugin runs only on nodes with the feature `rows`.
    pub fn imports_rows(&self) -> bool {
        self.guest.imports_rows
    }

    /// The version it gives itself.
    pub fn version(&self) -> &str {
        &self.version
    }
}

impl std::fmt::Debug for Plugin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Plugin")
            .field("name", &self.name)
            .field("version", &self.version)
            .finish_non_exhaustive()
    }
}
