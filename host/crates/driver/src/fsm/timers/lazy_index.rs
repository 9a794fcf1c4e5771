//! Finds timers by the values of their arguments.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use coracle_contract::Schema;
use coracle_contract::timer_values::TimerIndex;

use crate::fsm::lock::locked;

/// An index that is built at its first use with a schema. It is derived data, and is neither saved nor compared.
#[derive(Debug, Default)]
pub(super) struct LazyIndex(Mutex<Option<TimerIndex>>);

impl LazyIndex {
    /// Calls `read` with the index of these commands.
    pub(super) fn with<'a>(
        &self,
        schema: &Arc<Schema>,
        commands: impl Iterator<Item = &'a Bytes>,
        read: impl FnOnce(&TimerIndex),
    ) {
        let mut cached = locked(&self.0);
        cached.take_if(|index| !index.is_for(schema));
        read(cached.get_or_insert_with(|| TimerIndex::new(schema, commands)));
    }

    pub(super) fn update(&mut self, change: impl FnOnce(&mut TimerIndex)) {
        if let Some(index) = &mut *locked(&self.0) {
            change(index);
        }
    }
}

impl Clone for LazyIndex {
    fn clone(&self) -> Self {
        Self(Mutex::new(locked(&self.0).clone()))
    }
}

impl PartialEq for LazyIndex {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for LazyIndex {}
