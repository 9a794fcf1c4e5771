//! Machine code of single functions, kept for a tenant's next plugin, which has most of them, too.
//!
//! The engine finds a function by a hash of all that its code is made from, so the result is that of compiling afresh.

mod packs;
mod pipe;

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use wasmtime::CacheStore;

pub(crate) use packs::Packs;
pub(crate) use pipe::{Pipe, serve};

/// A smaller component is compiled within about a second, and does without.
pub(crate) const MIN_COMPONENT_BYTES: usize = 1 << 20;

/// A larger function is compiled each time.
const MAX_FUNCTION_BYTES: usize = 16 << 20;

/// The engine's hash of a function, of its own version and of its settings.
pub(crate) type Key = [u8; 32];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Function {
    /// The processor time that compiling it took.
    pub(crate) micros: u32,
    pub(crate) code: Vec<u8>,
}

/// Where one compilation finds and leaves functions. What fails there is only compiled again.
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
    /// The thread's processor time at its last miss. The engine compiles the function there, and then inserts it.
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
    pub(crate) fn time_afresh(&self) -> Duration {
        let saved = Duration::from_micros(self.saved_micros.load(Ordering::Relaxed));
        processor_time(ClockId::ProcessCPUTime) + saved
    }
}

impl CacheStore for Functions {
    fn get(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        let Some(function) = self.store.get(key.try_into().ok()?) else {
            MISSED_AT.set(processor_time(ClockId::ThreadCPUTime));
            return None;
        };
        self.saved_micros
            .fetch_add(function.micros.into(), Ordering::Relaxed);
        Some(Cow::Owned(function.code))
    }

    fn insert(&self, key: &[u8], code: Vec<u8>) -> bool {
        let (Ok(key), ..=MAX_FUNCTION_BYTES) = (key.try_into(), code.len()) else {
            return false;
        };
        let took = processor_time(ClockId::ThreadCPUTime).saturating_sub(MISSED_AT.get());
        let micros = u32::try_from(took.as_micros()).unwrap_or(u32::MAX);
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

#[cfg(test)]
mod tests;
