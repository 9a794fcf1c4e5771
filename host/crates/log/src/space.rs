//! Disk space monitoring: a low-water mark, and a ballast file that is released when the disk is full.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use coracle_driver::{Disk, LogError};

use crate::errors::io_error;
use crate::options::Options;

/// The ballast is written in blocks of this size.
const BLOCK_BYTES: u64 = 1024 * 1024;

/// The free space below which only writes already in flight still fit. Capped at half of the low-water mark.
const EXHAUSTED_BYTES: u64 = 32 << 20;

/// The divisor for the fraction of the ballast that is reserved for startup.
const STARTUP_RESERVE_DIVISOR: u64 = 8;

/// The minimum free space that a node needs to start serving.
const START_BYTES: u64 = 256 << 10;

/// The level of free disk space, ordered from most to least.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Ample,
    /// Less than twice the low-water mark.
    Tight,
    /// Less than the low-water mark. No commands should be proposed.
    Low,
    /// Almost no space. Even entries from other leaders should be refused.
    Exhausted,
}

/// The free bytes below which a disk counts as full. Clones share the value, which can change while the node runs.
#[derive(Debug, Clone)]
pub struct LowWaterMark(Arc<AtomicU64>);

impl LowWaterMark {
    pub fn new(bytes: u64) -> Self {
        Self(Arc::new(AtomicU64::new(bytes)))
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub fn set(&self, bytes: u64) {
        self.0.store(bytes, Ordering::Relaxed);
    }
}

/// Watches the free space of the data folder.
#[derive(Debug, Clone)]
pub(crate) struct Space {
    disk: Arc<dyn Disk>,
    ballast: PathBuf,
    ballast_bytes: u64,
    /// The low-water mark at startup. The ballast is written only above this value, so that it does not consume the
    /// space that an operator makes available by lowering `mark`.
    low_water_bytes: u64,
    pub(crate) mark: LowWaterMark,
    /// Seeds the ballast's contents, so that a file system cannot deduplicate the ballasts of two nodes.
    seed: u64,
}

impl Space {
    pub(crate) fn new(disk: Arc<dyn Disk>, ballast: PathBuf, options: &Options) -> Self {
        Self {
            disk,
            ballast,
            ballast_bytes: options.ballast_bytes,
            low_water_bytes: options.low_water_bytes,
            mark: LowWaterMark::new(options.low_water_bytes),
            seed: u128::from_le_bytes(options.store) as u64,
        }
    }

    /// Returns the current level, or `Low` if free space cannot be measured.
    pub(crate) fn level(&self) -> Level {
        let mark = self.mark.get();
        match self.disk.free_bytes() {
            Ok(Some(free)) if free < EXHAUSTED_BYTES.min(mark / 2) => Level::Exhausted,
            Ok(Some(free)) if free < mark => Level::Low,
            Ok(Some(free)) if free < mark.saturating_mul(2) => Level::Tight,
            Ok(_) => Level::Ample,
            Err(_) => Level::Low,
        }
    }

    /// Whether proposals should be refused.
    pub(crate) fn low(&self) -> bool {
        self.level() >= Level::Low
    }

    /// Returns the free bytes, or 0 if the measurement fails.
    pub(crate) fn free(&self) -> u64 {
        self.disk
            .free_bytes()
            .map_or(0, |free| free.unwrap_or(u64::MAX))
    }

    /// Writes the ballast if it fits above the low-water mark. The content is pseudorandom, so that it also reserves
    /// space on file systems that compress or deduplicate.
    pub(crate) fn reserve_ballast(&self) -> Result<(), LogError> {
        let wanted = self.low_water_bytes.saturating_add(self.ballast_bytes);
        if self.ballast_bytes == 0 || self.free() < wanted {
            return Ok(());
        }
        self.write_ballast()
            .map_err(io_error("reserving disk space in the ballast file"))
    }

    fn write_ballast(&self) -> io::Result<()> {
        let file = self.disk.open(&self.ballast, true)?;
        let (mut at, mut first) = (file.len()?, [0; 8]);
        // Rewrite a ballast that an earlier release filled with zeros, which reserve no space if they are compressed.
        if at >= first.len() as u64 {
            file.read_at(0, &mut first)?;
            if first == [0; 8] {
                file.set_len(0)?;
                at = 0;
            }
        }
        if at >= self.ballast_bytes {
            return Ok(());
        }
        while at < self.ballast_bytes {
            let len = BLOCK_BYTES.min(self.ballast_bytes - at);
            let mut block = Vec::with_capacity(len as usize + 8);
            for position in (at..at + len).step_by(8) {
                block.extend_from_slice(&split_mix(self.seed ^ position).to_le_bytes());
            }
            file.write_at(at, &block[..len as usize])?;
            at += len;
        }
        file.sync()
    }

    /// Releases most of the ballast if the disk is almost full. Keeps a reserve for startup, because another process
    /// may use up the freed space.
    pub(crate) fn drop_ballast(&self) -> Result<(), LogError> {
        self.shrink_ballast(|len, _| len.min(self.ballast_bytes / STARTUP_RESERVE_DIVISOR))
    }

    /// Releases ballast at startup. Uses half of the reserve if no other space is left.
    pub(crate) fn drop_ballast_to_start(&self) -> Result<(), LogError> {
        self.shrink_ballast(|len, free| {
            match len.min(self.ballast_bytes / STARTUP_RESERVE_DIVISOR) {
                reserve if free + len - reserve >= reserve => reserve,
                reserve if reserve >= 2 * START_BYTES => reserve / 2,
                _ => 0,
            }
        })
    }

    /// Shrinks the ballast if the disk is almost full. `keep` maps its length and the free bytes to the new length.
    fn shrink_ballast(&self, keep: impl FnOnce(u64, u64) -> u64) -> Result<(), LogError> {
        let free = self.disk.free_bytes();
        let free = free.map_err(io_error("measuring free disk space"))?;
        let Some(free) = free.filter(|free| *free < self.ballast_bytes) else {
            return Ok(());
        };
        let shrunk = self.disk.open(&self.ballast, false).and_then(|file| {
            let len = file.len()?;
            match keep(len, free) {
                0 => self.disk.remove(&self.ballast),
                kept if kept < len => file.set_len(kept),
                _ => Ok(()),
            }
        });
        match shrunk {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            shrunk => shrunk.map_err(io_error(
                "releasing the disk space reserved in the ballast file",
            )),
        }
    }
}

/// SplitMix64 (Steele, Lea, Flood 2014).
fn split_mix(position: u64) -> u64 {
    let z = position.wrapping_add(1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    z ^ (z >> 31)
}
