//! The sandbox, which runs plugins as WebAssembly components under wasmtime.
//!
//! An [`Engine`] (one per process) stages bytes into a [`Plugin`], which starts [`Instance`]s. Every call into an
//! instance has a budget, and ends in a result or a [`Fault`]. The crate is independent of Raft, and exposes no
//! wasmtime types.
//!
//! To *stage* a plugin is to validate and compile it.

mod allowance;
mod budget;
mod cache;
mod collection;
mod compile;
mod costs;
mod depth;
mod engine;
mod epoch;
mod eviction;
mod exchange;
mod exports;
mod fault;
mod flush;
mod frames;
mod functions;
#[cfg(feature = "fuzzing")]
#[path = "../../../../tests/fuzz/entries/runtime.rs"]
pub mod fuzzing;
mod image;
mod imports;
mod inspect;
mod instance;
mod libraries;
mod limiter;
mod lines;
mod log_limiter;
mod output;
mod process;
mod random;
mod rewrite;
mod secret;
mod sections;
mod sole;
mod stage;
mod store;
mod structure;
mod tables;
mod timer_log;
mod urgency;

pub use budget::Share;
pub use log_limiter::Speaker;
// Re-exported for compatibility with the first release.
#[doc(hidden)]
pub use coracle_contract::{
    Environment, FailureClass, Fault, Limits, Reply, Sink, Source, printable,
};
pub use engine::{CONTRACTS, Engine, EngineOptions, STACK_BYTES};
#[cfg(debug_assertions)]
pub use epoch::TEST_EPOCHS;
pub use epoch::{EPOCHS, Epoch};
pub use exchange::time_beside;
pub use image::{Obstacle, Paging};
pub use instance::Instance;
pub use process::{COMPILE, check_seccomp, serve_compiler};
pub use sole::SolePlugin;
pub use stage::{Caps, Plugin, StageError};
pub use urgency::Urgency;
