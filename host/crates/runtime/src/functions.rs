//! Caches the machine code of individual functions, most of which recur in a tenant's next plugin.
//!
//! The engine keys a function by a hash of all its inputs, so the result equals a fresh compilation. A
//! [library](crate::libraries) is cached like one large function.

mod packs;
mod pipe;

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use sha2::{Digest as _, Sha256};
use wasmtime::CacheStore;

pub(crate) use packs::Packs;
pub(crate) use pipe::{Pipe, serve};

/// The minimum size of a component that uses the cache. Smaller ones compile in about a second.
pub(crate) const MIN_COMPONENT_BYTES: usize = 1 << 20;

/// The maximum size of a cached function or library. Python's interpreter has about 20 MiB.
const MAX_CODE_BYTES: usize = 64 << 20;

/// The engine's hash of a function, of its own version and of its settings.
pub(crate) type Key = [u8; 32];

/// The prefix of a library's key. The rest is a hash.
const LIBRARY: &[u8] = b"library:";

/// The key of an instrumented core module. A store serves one epoch and engine.
fn library_key(module: &[u8]) -> Key {
    let mut key: Key = Sha256::digest(module).into();
    key[..LIBRARY.len()].copy_from_slice(LIBRARY);
    key
}

pub(crate) fn is_library(key: &Key) -> bool {
    key.starts_with(LIBRARY)
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Function {
    /// The CPU time of the compilation, in microseconds.
    pub(crate) micros: u32,
    pub(crate) code: Vec<u8>,
}

/// The function cache of one compilation. A failure only causes recompilation.
pub(crate) trait Store: Send + Sync {
    fn get(&self, key: &Key) -> Option<Function>;
    fn put(&self, key: &Key, function: &Function);
}

/// A [`Store`] for the engine, which counts the processor time that it has saved.
pub(crate) struct Functions {
    store: Arc<dyn Store>,
    saved_micros: AtomicU64,
}

thread_local! {
    /// The thread's CPU time at its last cache miss. The engine compiles and inserts the function on the same thread,
    /// so the time until `insert` is the compile time.
    static MISSED_AT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

impl Functions {
    pub(crate) fn new(store: Arc<dyn Store>) -> Arc<Self> {
        Arc::new(Self {
            store,
            saved_micros: AtomicU64::new(0),
        })
    }

    /// The processor time that this process would have used by now with an empty store.
    pub(crate) fn uncached_cpu_time(&self) -> Duration {
        let saved = Duration::from_micros(self.saved_micros.load(Ordering::Relaxed));
        processor_time(ClockId::ProcessCPUTime) + saved
    }

    /// Returns a library's cached code, or calls `compile`, which may use several threads.
    pub(crate) fn library(
        &self,
        module: &[u8],
        compile: impl FnOnce() -> wasmtime::Result<Vec<u8>>,
    ) -> wasmtime::Result<Vec<u8>> {
        let key = library_key(module);
        if let Some(code) = self.reuse(&key) {
            return Ok(code);
        }
        let began = processor_time(ClockId::ProcessCPUTime);
        let code = compile()?;
        let micros = micros_since(ClockId::ProcessCPUTime, began);
        let library = Function { micros, code };
        if library.code.len() <= MAX_CODE_BYTES {
            self.store.put(&key, &library);
        }
        Ok(library.code)
    }

    fn reuse(&self, key: &Key) -> Option<Vec<u8>> {
        let Function { micros, code } = self.store.get(key)?;
        self.saved_micros
            .fetch_add(micros.into(), Ordering::Relaxed);
        Some(code)
    }
}

impl CacheStore for Functions {
    fn get(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        let Some(code) = self.reuse(key.try_into().ok()?) else {
            MISSED_AT.set(processor_time(ClockId::ThreadCPUTime));
            return None;
        };
        Some(Cow::Owned(code))
    }

    fn insert(&self, key: &[u8], code: Vec<u8>) -> bool {
        let (Ok(key), ..=MAX_CODE_BYTES) = (key.try_into(), code.len()) else {
            return false;
        };
        let micros = micros_since(ClockId::ThreadCPUTime, MISSED_AT.get());
        self.store.put(key, &Function { micros, code });
        true
    }
}

impl fmt::Debug for Functions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Functions").finish_non_exhaustive()
    }
}

fn processor_time(clock: ClockId) -> Duration {
    clock_gettime(clock).try_into().unwrap_or_default()
}

fn micros_since(clock: ClockId, began: Duration) -> u32 {
    let took = processor_time(clock).saturating_sub(began);
    u32::try_from(took.as_micros()).unwrap_or(u32::MAX)
}

#[cfg(feature = "fuzzing")]
#[path = "../../../../tests/fuzz/entries/functions.rs"]
pub(crate) mod fuzzing;

#[cfg(test)]
mod tests;
