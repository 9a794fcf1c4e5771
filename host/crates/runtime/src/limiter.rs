//! Limits the memories and tables of one instance, across all its modules.
//!
//! To *freeze* an instance is to take a memory image of it.

use coracle_contract::Limits;
use wasmtime::{Error, ResourceLimiter, Result};

use crate::budget::Share;

/// The maximum number of instances, memories and tables per component. Interpreters need a few dozen.
const MAX_PARTS: usize = 256;

/// Memory that an element of a table takes.
const ELEMENT_BYTES: u64 = 16;

/// Grants growth up to the replicated limits. If the host cannot supply granted memory, the call is aborted, because
/// the guest must not observe a local shortage.
#[derive(Debug)]
pub(crate) struct Limiter {
    memory: u64,
    memory_limit: u64,
    tables: u64,
    tables_limit: u64,
    refused: bool,
    /// The limit that the current call exceeded, and the amount requested.
    hit: Option<(&'static str, u64)>,
    /// The instance's reservation of the node's memory.
    share: Share,
    /// The bytes reserved per byte of linear memory: 2 if images are taken, and otherwise 1.
    reservation_factor: u64,
}

impl Limiter {
    pub(crate) fn new(limits: &Limits, share: Share) -> Self {
        Self {
            memory: 0,
            memory_limit: limits.memory_bytes,
            tables: 0,
            tables_limit: limits.table_elements,
            refused: false,
            hit: None,
            share,
            reservation_factor: 1,
        }
    }

    /// Doubles future reservations to cover images. They are reserved on growth, because a freeze cannot be refused.
    pub(crate) fn count_images(&mut self) {
        self.reservation_factor = 2;
    }

    /// Changes the limits. Existing allocations remain, even if they exceed the new limits.
    pub(crate) fn set_limits(&mut self, limits: &Limits) {
        self.memory_limit = limits.memory_bytes;
        self.tables_limit = limits.table_elements;
    }

    /// Bytes of all memories.
    pub(crate) fn memory(&self) -> u64 {
        self.memory
    }

    /// Takes back `bytes` of memory that an undone call was granted.
    pub(crate) fn release(&mut self, bytes: u64) {
        self.memory -= bytes;
        self.share.shrink(self.reservation_factor * bytes);
    }

    /// Clears the refusals of earlier calls, which must not affect this call's classification.
    pub(crate) fn begin_call(&mut self) {
        self.refused = false;
        self.hit = None;
    }

    /// Whether growth was refused in this call.
    pub(crate) fn refused(&self) -> bool {
        self.refused
    }

    /// Returns the name of the exceeded limit and the amount requested.
    pub(crate) fn hit(&self) -> Option<(&'static str, Option<u64>)> {
        self.hit.map(|(name, needed)| (name, Some(needed)))
    }

    fn grant(
        &mut self,
        name: &'static str,
        used: fn(&mut Self) -> (&mut u64, u64),
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> bool {
        let (total, limit) = used(self);
        let grown = total.saturating_add(desired.saturating_sub(current) as u64);
        // Check the module's own maximum too, because the engine would report exceeding it as an error.
        let granted = grown <= limit && maximum.is_none_or(|maximum| desired <= maximum);
        if granted {
            *total = grown;
        } else {
            self.refused = true;
            if grown > limit {
                self.hit = Some((name, grown));
            }
        }
        granted
    }
}

impl ResourceLimiter for Limiter {
    fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> Result<bool> {
        let granted = self.grant(
            "memory_bytes",
            |s| (&mut s.memory, s.memory_limit),
            current,
            desired,
            maximum,
        );
        if granted {
            self.share
                .grow(self.reservation_factor * desired.saturating_sub(current) as u64)?;
        }
        Ok(granted)
    }

    fn memory_grow_failed(&mut self, error: Error) -> Result<()> {
        Err(error)
    }

    fn table_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> Result<bool> {
        let granted = self.grant(
            "table_elements",
            |s| (&mut s.tables, s.tables_limit),
            current,
            desired,
            maximum,
        );
        if granted {
            let elements = desired.saturating_sub(current) as u64;
            self.share.grow(elements * ELEMENT_BYTES)?;
        }
        Ok(granted)
    }

    fn table_grow_failed(&mut self, error: Error) -> Result<()> {
        Err(error)
    }

    fn instances(&self) -> usize {
        MAX_PARTS
    }

    fn tables(&self) -> usize {
        MAX_PARTS
    }

    fn memories(&self) -> usize {
        MAX_PARTS
    }
}
