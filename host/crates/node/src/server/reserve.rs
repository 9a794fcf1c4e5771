//! A disk wrapper that reserves space and bandwidth for the log.
//!
//! The node stops if it cannot write its log, so other writes fail before the disk is completely full. A log sync also
//! waits for all earlier disk writes, so large files are written in small chunks, with pauses.
//!
//! Table files bypass this wrapper. Flushes, merges and large transfers check the free space themselves, and do not
//! pause.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Instant;

use coracle_driver::{Disk, File};
use coracle_log::{LowWaterMark, Volumes};
use coracle_store::Room;
use tokio::sync::watch;
use tracing::warn;

use crate::config::Config;

/// The divisor of `storage.low_water_bytes` that gives the space which snapshots, images and plugins leave to the log.
/// Checkpoints continue below the mark, because they allow log compaction.
const RESERVE_DIVISOR: u64 = 2;

/// A small file only has to leave its own size plus this many bytes free. Small snapshots therefore succeed on a nearly
/// full disk, and no such file takes more than half of the remaining space.
const MIN_RESERVE_BYTES: u64 = 4 << 20;

/// The chunk size for writes. During a large write, the p99 log sync latency was 112 ms with a single sync of the file,
/// 35 ms with chunks of this size, and 29 ms with pauses between them.
const STEP_BYTES: u64 = 1 << 20;

/// The low-water mark while `storage.use_reserve` is set. The log needs this much for votes and checkpoints.
const LOWERED_MARK_BYTES: u64 = 16 << 20;

/// Keeps the low-water mark in step with `storage.use_reserve`, for as long as the node runs.
pub(super) async fn follow_settings(
    mark: LowWaterMark,
    mut settings: watch::Receiver<Arc<Config>>,
) {
    loop {
        let storage = settings.borrow_and_update().storage;
        if storage.use_reserve {
            warn!(
                "commands may use the reserved disk space: unset storage.use_reserve once space has been freed"
            );
            mark.set(storage.low_water_bytes.min(LOWERED_MARK_BYTES));
        } else {
            mark.set(storage.low_water_bytes);
        }
        if settings.changed().await.is_err() {
            return;
        }
    }
}

/// A disk that reports being full while space remains for the log.
#[derive(Debug)]
pub(super) struct ReservingDisk {
    disk: Arc<dyn Disk>,
    mark: LowWaterMark,
    states: Option<Volumes>,
}

impl ReservingDisk {
    pub(super) fn wrap(disk: Arc<dyn Disk>, mark: LowWaterMark) -> Arc<dyn Disk> {
        let states = disk
            .real_path(Path::new(""))
            .map(|data| Volumes::of_states(&data));
        Arc::new(Self { disk, mark, states })
    }
}

/// Keeps the same reserve from flushes and merges, which write their files into `folder` without a [`Disk`].
pub(super) fn space_for_rows(disk: &Arc<dyn Disk>, folder: &Path, mark: LowWaterMark) -> Room {
    let volume = volume_of(&**disk, folder);
    // The engine outlives its node, and must not keep the data directory locked.
    let disk = Arc::downgrade(disk);
    Arc::new(move |bytes| match disk.upgrade() {
        Some(disk) => check_capacity(
            free_bytes(&*disk, volume.as_ref())?,
            bytes,
            mark.get() / RESERVE_DIVISOR,
        ),
        None => Ok(()),
    })
}

/// The file system of a path, unless the disk is simulated.
fn volume_of(disk: &dyn Disk, path: &Path) -> Option<Volumes> {
    disk.real_path(path).map(|path| Volumes::of([path]))
}

fn free_bytes(disk: &dyn Disk, volumes: Option<&Volumes>) -> io::Result<Option<u64>> {
    match volumes {
        Some(volumes) => volumes.fullest().map(|(free, _)| Some(free)),
        None => disk.free_bytes(),
    }
}

fn check_capacity(free: Option<u64>, bytes: u64, reserve: u64) -> io::Result<()> {
    if free.is_some_and(|free| free < reserve.saturating_add(bytes)) {
        let reason = format!("the last {reserve} bytes of the disk are kept for the log");
        return Err(io::Error::new(io::ErrorKind::StorageFull, reason));
    }
    Ok(())
}

impl Disk for ReservingDisk {
    fn open(&self, path: &Path, create: bool) -> io::Result<Box<dyn File>> {
        let file = self.disk.open(path, create)?;
        Ok(Box::new(ReservingFile {
            file,
            disk: Arc::clone(&self.disk),
            volume: volume_of(&*self.disk, path),
            mark: self.mark.clone(),
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        self.disk.list(path)
    }

    fn real_path(&self, path: &Path) -> Option<PathBuf> {
        self.disk.real_path(path)
    }

    /// The space for snapshots and tables. A small volume for the log does not limit their size.
    fn free_bytes(&self) -> io::Result<Option<u64>> {
        free_bytes(&*self.disk, self.states.as_ref())
    }
}

#[derive(Debug)]
struct ReservingFile {
    file: Box<dyn File>,
    disk: Arc<dyn Disk>,
    volume: Option<Volumes>,
    mark: LowWaterMark,
}

impl File for ReservingFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let reserve =
            (self.mark.get() / RESERVE_DIVISOR).min(offset.saturating_add(MIN_RESERVE_BYTES));
        check_capacity(
            free_bytes(&*self.disk, self.volume.as_ref())?,
            data.len() as u64,
            reserve,
        )?;
        let (mut at, mut left) = (offset, data);
        while !left.is_empty() {
            let step = STEP_BYTES - at % STEP_BYTES;
            let (now, later) = left.split_at(left.len().min(step as usize));
            self.file.write_at(at, now)?;
            (at, left) = (at + now.len() as u64, later);
            if at.is_multiple_of(STEP_BYTES) {
                let began = Instant::now();
                self.file.sync()?;
                thread::sleep(began.elapsed());
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}

#[cfg(test)]
mod tests {
    use coracle_doubles::disk::MemoryDisk;

    use super::*;

    #[test]
    fn rows_leave_the_reserve_to_the_log() {
        let memory = MemoryDisk::new();
        memory.set_capacity(Some(1000));
        let disk: Arc<dyn Disk> = Arc::new(memory);
        let room = space_for_rows(&disk, Path::new("rows"), LowWaterMark::new(600));
        room(700).unwrap();
        assert_eq!(room(701).unwrap_err().kind(), io::ErrorKind::StorageFull);
    }

    #[test]
    fn a_small_file_finds_room_far_below_the_mark_and_a_large_one_leaves_half() {
        let memory = MemoryDisk::new();
        memory.set_capacity(Some(16 << 20));
        let others = ReservingDisk::wrap(Arc::new(memory), LowWaterMark::new(128 << 20));
        let snapshot = others.open("snapshot".as_ref(), true).unwrap();
        let fits = |at: &u64| snapshot.write_at(at << 20, &vec![0; 1 << 20]).is_ok();
        assert_eq!((0..16).take_while(fits).count(), 6);
    }

    #[test]
    fn the_log_finds_room_where_nothing_else_does() {
        let memory = MemoryDisk::new();
        memory.set_capacity(Some(1000));
        let disk: Arc<dyn Disk> = Arc::new(memory);
        let others = ReservingDisk::wrap(Arc::clone(&disk), LowWaterMark::new(600));
        let snapshot = others.open("snapshot".as_ref(), true).unwrap();
        snapshot.write_at(0, &[0; 700]).unwrap();
        let full = snapshot.write_at(700, &[0]).unwrap_err();
        assert_eq!(full.kind(), io::ErrorKind::StorageFull);
        let log = disk.open("log".as_ref(), true).unwrap();
        log.write_at(0, &[0; 300]).unwrap();
    }
}
