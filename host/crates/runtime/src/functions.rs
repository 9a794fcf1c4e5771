//! Machine code of single functions, kept for the next build of a plugin, which has most of them, too.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use wasmtime::CacheStore;

/// Most bytes that are kept. With one more it begins anew.
const MAX_BYTES: usize = 512 << 20;

#[derive(Default)]
pub(crate) struct Functions(Mutex<Kept>);

#[derive(Default)]
struct Kept {
    code: BTreeMap<Vec<u8>, Vec<u8>>,
    bytes: usize,
}

impl Functions {
    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CacheStore for Functions {
    fn get(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        self.kept().code.get(key).cloned().map(Cow::Owned)
    }

    fn insert(&self, key: &[u8], code: Vec<u8>) -> bool {
        let mut kept = self.kept();
        let more = key.len() + code.len();
        if kept.bytes + more > MAX_BYTES {
            *kept = Kept::default();
        }
        kept.bytes += more;
        kept.code.insert(key.to_owned(), code);
        true
    }
}

impl fmt::Debug for Functions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Functions").finish_non_exhaustive()
    }
}
