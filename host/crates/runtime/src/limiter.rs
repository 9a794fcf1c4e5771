//! Memory and tables of one instance, over all its modules.

use coracle_contract::Limits;
use wasmtime::{Error, ResourceLimiter, Result};

use crate::budget::Share;

/// Instances, memories and tables that one component may make. Interpreters linked from many
/// modules need some dozens.
const MAX_PARTS: usize = 256;

/// Memory that an element of a table takes.
const ELEMENT_BYTES: u64 = 16;

/// Grants growth up to the limits, which are the same on every replica. If this host cannot deliver what was
/// granted, the call ends, for the guest must not see it.
#[derive(Debug)]
pub(crate) struct Limiter {
    memory: u64,
    memory_limit: u64,
    tables: u64,
    tables_limit: u64,
    refused: bool,
    /// The limit that this call wanted more of than there is, and how much.
    hit: Option<(&'static str, u64)>,
    /// What it has of the node's memory.
    share: Share,
    /// How often each byte of its memories counts for that.
    times: u64,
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
            times: 1,
        }
    }

    /// Its images take as much again. That is asked for when a memory grows, because a freeze cannot be refused.
    pub(crate) fn count_images(&mut self) {
        self.times = 2;
    }

    /// What it has stays, also if that is more.
    pub(crate) fn set_limits(&mut self, limits: &Limits) {
        self.memory_limit = limits.memory_bytes;
        self.tables_limit = limits.table_elements;
    }

    /// Bytes of all memories.
    pub(crate) fn memory(&self) -> u64 {
        self.memory
    }

    /// Begins a call: what was refused in an earlier one explains nothing in this.
    pub(crate) fn begin_call(&mut self) {
        self.refused = false;
        self.hit = None;
    }

    /// Whether growth was refused in this call.
    pub(crate) fn refused(&self) -> bool {
        self.refused
    }

    /// Which limit growth was refused for, and what it would have taken.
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
        // A module's own maximum is checked here too: beyond it the engine reports a failure.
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
                .grow(self.times * desired.saturating_sub(current) as u64)?;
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
