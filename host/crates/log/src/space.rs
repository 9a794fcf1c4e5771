//! Free space: a low-water mark, and a ballast file that is given up when the disk is full.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use coracle_driver::{Disk, LogError};

use crate::errors::io_error;
use crate::options::Options;

/// The ballast is written in blocks of this size.
const BLOCK_BYTES: u64 = 1024 * 1024;

/// With less than this, or than half of the low-water mark, only what is on its way already still fits.
const LAST_BYTES: u64 = 32 << 20;

/// This part of the ballast is kept for starts.
const REST: u64 = 8;

/// With less, a start may not get as far as serving.
const START_BYTES: u64 = 256 << 10;

/// How much room a disk has, from much to none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Ample,
    /// Less than twice the low-water mark.
    Tight,
    /// Less than the mark: no commands should be proposed.
    Low,
    /// Next to none: not even the commands of other leaders should be taken.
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
    /// The configured mark. Lowering `mark` does not let the ballast take the space.
    low_water_bytes: u64,
    pub(crate) mark: LowWaterMark,
    /// Makes the ballasts of two nodes on one disk differ.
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

    /// Not being able to tell counts as low.
    pub(crate) fn level(&self) -> Level {
        let mark = self.mark.get();
        match self.disk.free_bytes() {
            Ok(Some(free)) if free < LAST_BYTES.min(mark / 2) => Level::Exhausted,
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

    /// Free bytes; none if the disk fails to tell.
    pub(crate) fn free(&self) -> u64 {
        self.disk
            .free_bytes()
            .map_or(0, |free| free.unwrap_or(u64::MAX))
    }

    /// Writes the ballast if there is room for it beside the low-water mark. Its bytes look random: zeros keep no room on
    /// a file system that compresses, nor do equal blocks on one that deduplicates.
    pub(crate) fn take_ballast(&self) -> Result<(), LogError> {
        let wanted = self.low_water_bytes.saturating_add(self.ballast_bytes);
        if self.ballast_bytes == 0 || self.free() < wanted {
            return Ok(());
        }
        self.write_ballast()
            .map_err(io_error("writing the ballast"))
    }

    fn write_ballast(&self) -> io::Result<()> {
        let file = self.disk.open(&self.ballast, true)?;
        let (mut at, mut first) = (file.len()?, [0; 8]);
        // Earlier releases wrote zeros.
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
            for place in (at..at + len).step_by(8) {
                block.extend_from_slice(&noise(self.seed ^ place).to_le_bytes());
            }
            file.write_at(at, &block[..len as usize])?;
            at += len;
        }
        file.sync()
    }

    /// Gives the ballast up if hardly anything else is left, but for a rest: somebody else may take the room, and a start
    /// needs some.
    pub(crate) fn drop_ballast(&self) -> Result<(), LogError> {
        self.cut_ballast(|len, _| len.min(self.ballast_bytes / REST))
    }

    /// Frees ballast for a start, which takes half of the rest if that is all there is.
    pub(crate) fn drop_ballast_to_start(&self) -> Result<(), LogError> {
        self.cut_ballast(|len, free| match len.min(self.ballast_bytes / REST) {
            rest if free + len - rest >= rest => rest,
            rest if rest >= 2 * START_BYTES => rest / 2,
            _ => 0,
        })
    }

    /// `keep` is given the length of the ballast and the free bytes.
    fn cut_ballast(&self, keep: impl FnOnce(u64, u64) -> u64) -> Result<(), LogError> {
        let free = self.disk.free_bytes();
        let free = free.map_err(io_error("asking for room"))?;
        let Some(free) = free.filter(|free| *free < self.ballast_bytes) else {
            return Ok(());
        };
        let cut = self.disk.open(&self.ballast, false).and_then(|file| {
            let len = file.len()?;
            match keep(len, free) {
                0 => self.disk.remove(&self.ballast),
                kept if kept < len => file.set_len(kept),
                _ => Ok(()),
            }
        });
        match cut {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            cut => cut.map_err(io_error("giving up the ballast")),
        }
    }
}

/// SplitMix64 (Steele, Lea, Flood 2014).
fn noise(place: u64) -> u64 {
    let z = place.wrapping_add(1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    z ^ (z >> 31)
}
