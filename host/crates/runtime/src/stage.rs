//! Staged plugins, and the limits and errors of staging.
//!
//! To *stage* a plugin is to validate and compile it.

use std::path::PathBuf;
use std::sync::Arc;

use coracle_contract::{Fault, Schema};
use serde::{Deserialize, Serialize};
use wasmparser::WasmFeatures;

use crate::exports::Guest;
use crate::image::Obstacle;
use crate::inspect::MACHINE;
use crate::log_limiter::Speaker;

/// The maximum length of a plugin's name or version.
pub(crate) const MAX_LABEL: usize = 256;

/// The size limits for plugins, which bound the compilation time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caps {
    /// The maximum size of a component. Interpreters have up to 20 MiB.
    pub component_bytes: u64,
    /// The maximum number of core modules.
    pub modules: u64,
    /// The maximum number of core module instances.
    pub instances: u64,
    /// The maximum number of component instances.
    pub component_instances: u64,
    /// The maximum number of memories. Each reserves 4 GiB of address space, even if it is empty.
    pub memories: u64,
    /// The maximum memory for the globals and functions of all instances, excluding linear memories.
    pub instance_bytes: u64,
    /// The maximum nesting depth of components.
    pub nesting: u64,
    /// The maximum number of functions in all modules.
    pub functions: u64,
    /// The maximum size of one function's code.
    pub body_bytes: u64,
    /// The maximum estimated size of one function's stack frame.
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

/// An error from validating, compiling or loading a plugin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum StageError {
    /// Neither a module nor a component.
    #[error("not wasm: the file does not start with a WebAssembly header")]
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
        /// The measured amount.
        found: u64,
        /// The cap.
        cap: u64,
    },
    /// The plugin has imports that are not available to state machines.
    #[error("has imports that are not available to state machines: {}", .0.join(", "))]
    Imports(Vec<String>),
    /// The interface of the contract is missing.
    #[error("does not export {MACHINE}")]
    NoMachine,
    /// An import or export does not have the contract's type.
    #[error("does not fit the contract: {0}")]
    Contract(String),
    /// The engine could not compile the plugin.
    #[error("cannot be compiled: {0}")]
    Compile(String),
    /// The cost of calls between the plugin's components cannot be bounded: a component is imported, strings are
    /// passed, or the types are so complex that the engine's adapter functions call each other.
    #[error(
        "consists of nested components whose calls to each other cannot be bounded: components must not be \
         imported, and must exchange byte lists instead of strings or large variants. If the file was built with \
         componentize-qjs, convert it to a plugin with `coracle build FILE.wasm`"
    )]
    Composed,
    /// A function's native stack frame exceeds the estimate from its locals and operands.
    #[error(
        "a function's compiled stack frame exceeds the size estimated from its locals and operands"
    )]
    Frames,
    /// The compilation exceeded a resource limit.
    #[error("compiling it needs more than {limit} of {what}")]
    TooDear {
        /// The resource: memory or processor time.
        what: String,
        /// The limit, with its unit.
        limit: String,
    },
    /// The node has no memory for the compiled code.
    #[error("{0}")]
    NoMemory(String),
    /// The compiler process failed, which is a local fault.
    #[error("the compiler failed: {0}")]
    Compiler(String),
    /// The plugin could not be instantiated within a default fsm's limits.
    #[error("cannot be instantiated: {0}")]
    Instantiate(String),
    /// `describe` failed.
    #[error("describe failed: {0}")]
    Describe(String),
    /// `describe` returned an invalid name or version.
    #[error(
        "`describe` returned an invalid {field}: expected printable text of 1 to {MAX_LABEL} bytes"
    )]
    Label {
        /// The invalid field: `name` or `version`.
        field: String,
    },
    /// This machine cannot run the engine.
    #[error("cannot initialize the WebAssembly engine: {0}")]
    Engine(String),
    /// An I/O error in the cache of compiled code.
    #[error("cannot {action} {}: {reason}", path.display())]
    Cache {
        /// The operation that failed.
        action: String,
        /// The affected path.
        path: PathBuf,
        /// The operating system's error.
        reason: String,
    },
    /// This node could not give the compiler its full allowance.
    #[error("this node {0}; the plugin itself may be valid")]
    Lacks(String),
}

impl StageError {
    /// Converts the fault of a call during staging. `guest` wraps failures that the plugin caused.
    pub(crate) fn of(fault: Fault, guest: fn(String) -> Self) -> Self {
        match fault {
            Fault::NoRoom(reason) => Self::NoMemory(reason),
            Fault::Host(reason) | Fault::Unsupported(reason) => Self::Compiler(reason),
            fault => guest(fault.to_string()),
        }
    }

    /// Returns true for a local failure, after which the same plugin may succeed later or on another node.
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

/// The toolchain flags that disable each unsupported proposal.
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

    /// Returns a copy of the plugin whose new instances attribute their log lines to `speaker`.
    #[must_use]
    pub fn speaking_for(&self, speaker: Option<Arc<dyn Speaker>>) -> Self {
        Self {
            speaker,
            ..self.clone()
        }
    }

    /// Returns the plugin's declared name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the reason why the plugin cannot be imaged, if any.
    pub fn obstacle(&self) -> Option<Obstacle> {
        self.guest.globals.err()
    }

    /// Returns the schema, if the plugin has methods.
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

    /// Whether the plugin runs only in a cluster that has adopted version 0.5.
    pub fn imports_version5(&self) -> bool {
        self.guest.imports_version5
    }

    /// Returns the plugin's declared version.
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
