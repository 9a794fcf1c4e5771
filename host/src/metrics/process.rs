//! The process, as Linux sees it.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

use super::Scene;
use super::catalogue::{Catalogue, Fraction, set};
use super::labels::Build;

/// Linux counts CPU time in hundredths of a second, whatever its own clock.
const TICKS_PER_SECOND: f64 = 100.0;

/// Position of the CPU times in `/proc/self/stat`, behind the name in parentheses.
const USER_TIME: usize = 11;

/// The unit in which `stat` counts what a file takes.
const BLOCK_BYTES: u64 = 512;

/// The process.
#[derive(Debug)]
pub(crate) struct Process {
    build: Family<Build, Gauge>,
    cpu: Counter<f64, AtomicU64>,
    memory: Gauge,
    threads: Gauge,
    files: Gauge,
    started: Fraction,
    uptime: Fraction,
    waiting: Gauge,
    dropped: Counter,
    began: Instant,
}

impl Process {
    pub(super) fn new(c: &mut Catalogue) -> Self {
        Self {
            build: c.gauges("build_info", "1 for the version that runs"),
            cpu: c.seconds_counter("process_cpu_seconds", "CPU time of the process"),
            memory: c.gauge(
                "process_resident_memory_bytes",
                "Memory of the process, with the images of fsms",
            ),
            threads: c.gauge("process_threads", "Threads of the process"),
            files: c.gauge("process_open_fds", "Open files of the process"),
            started: c.fraction(
                "process_start_time_seconds",
                "When the node started, in seconds since 1970",
            ),
            uptime: c.fraction("process_uptime_seconds", "Time since the node started"),
            waiting: c.gauge("requests_waiting", "Requests that wait for the node's core"),
            dropped: c.counter(
                "log_lines_dropped",
                "Lines of the log that stderr did not take",
            ),
            began: Instant::now(),
        }
    }

    pub(super) fn show(&self, scene: &Scene) {
        let version = env!("CARGO_PKG_VERSION");
        set(&self.build, &Build { version }, 1);
        if let Some(seconds) = cpu_seconds() {
            self.cpu.inner().store(seconds.to_bits(), Ordering::Relaxed);
        }
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let bytes = |name| field(&status, name).unwrap_or(0) * 1024;
        let files: Vec<_> = fs::read_dir("/proc/self/fd")
            .into_iter()
            .flatten()
            .flatten()
            .collect();
        // Of files in memory, the kernel counts the pages that are mapped, and each as often as it is.
        let shared = i64::try_from(in_memory(&files)).unwrap_or(0);
        self.memory
            .set(bytes("VmRSS:") - bytes("RssShmem:") + shared);
        self.threads.set(field(&status, "Threads:").unwrap_or(0));
        self.files
            .set(i64::try_from(files.len()).unwrap_or(i64::MAX));
        let dropped = crate::output::detached().map_or(0, |lines| lines.dropped());
        self.dropped.inner().store(dropped, Ordering::Relaxed);
        let uptime = self.began.elapsed();
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let started = now.unwrap_or_default().saturating_sub(uptime);
        self.started.set(started.as_secs_f64());
        self.uptime.set(uptime.as_secs_f64());
        self.waiting
            .set(i64::try_from(scene.waiting).unwrap_or(i64::MAX));
    }
}

/// Bytes of those of the open files that are nowhere but in memory. The images of fsms are in one.
fn in_memory(files: &[fs::DirEntry]) -> u64 {
    let is_one = |path: &PathBuf| {
        fs::read_link(path).is_ok_and(|to| to.as_os_str().as_bytes().starts_with(b"/memfd:"))
    };
    let files = files.iter().map(fs::DirEntry::path).filter(is_one);
    let files = files.filter_map(|path| fs::metadata(path).ok());
    let blocks: BTreeMap<_, _> = files.map(|it| (it.ino(), it.blocks())).collect();
    blocks.values().sum::<u64>() * BLOCK_BYTES
}

fn cpu_seconds() -> Option<f64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // The name may hold anything, also spaces.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let ticks = |i: usize| fields.get(i)?.parse::<f64>().ok();
    Some((ticks(USER_TIME)? + ticks(USER_TIME + 1)?) / TICKS_PER_SECOND)
}

fn field(status: &str, name: &str) -> Option<i64> {
    let line = status.lines().find(|line| line.starts_with(name))?;
    line.split_whitespace().nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use rustix::fs::{MemfdFlags, memfd_create};

    use super::*;

    #[test]
    fn a_file_in_memory_counts_once_though_nothing_of_it_is_mapped() {
        let mut file = fs::File::from(memfd_create("images", MemfdFlags::CLOEXEC).unwrap());
        file.write_all(&vec![1; 2 << 20]).unwrap();
        file.set_len(1 << 40).unwrap();
        let twin = file.try_clone().unwrap();
        let numbers = [&file, &twin].map(|it| std::os::fd::AsRawFd::as_raw_fd(it).to_string());
        let open = fs::read_dir("/proc/self/fd").unwrap().flatten();
        let open: Vec<_> = open
            .filter(|it| numbers.iter().any(|number| it.file_name() == **number))
            .collect();
        assert_eq!((open.len(), in_memory(&open)), (2, 2 << 20));
    }
}
