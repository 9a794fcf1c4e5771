//! Metrics for the node's process: CPU time, memory, threads and open files.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use rustix::time::{ClockId, clock_gettime};

use super::NodeSample;
use super::catalogue::{Catalogue, Fraction, set};
use super::labels::Build;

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
            build: c.gauges(
                "build_info",
                "Always 1; the labels identify the running version",
            ),
            cpu: c.seconds_counter("process_cpu_seconds", "CPU time of the process"),
            memory: c.gauge(
                "process_resident_memory_bytes",
                "Resident memory of the process, including the memory images of fsms",
            ),
            threads: c.gauge("process_threads", "Threads of the process"),
            files: c.gauge("process_open_fds", "Open files of the process"),
            started: c.fraction(
                "process_start_time_seconds",
                "Start time of the node, in seconds since the Unix epoch",
            ),
            uptime: c.fraction("process_uptime_seconds", "Time since the node started"),
            waiting: c.gauge(
                "requests_waiting",
                "Requests queued for the node's consensus thread",
            ),
            dropped: c.counter(
                "log_lines_dropped",
                "Log lines dropped because stderr was blocked or failed",
            ),
            began: Instant::now(),
        }
    }

    pub(super) fn update(&self, sample: &NodeSample) {
        let version = env!("CARGO_PKG_VERSION");
        set(&self.build, &Build { version }, 1);
        let used = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime));
        let seconds = used.unwrap_or_default().as_secs_f64();
        self.cpu.inner().store(seconds.to_bits(), Ordering::Relaxed);
        let usage = coracle_os::usage();
        self.memory.set(usage.memory_bytes.cast_signed());
        self.threads.set(usage.threads.cast_signed());
        self.files.set(usage.open_files.cast_signed());
        let dropped = crate::output::detached().map_or(0, |lines| lines.dropped());
        self.dropped.inner().store(dropped, Ordering::Relaxed);
        let uptime = self.began.elapsed();
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let started = now.unwrap_or_default().saturating_sub(uptime);
        self.started.set(started.as_secs_f64());
        self.uptime.set(uptime.as_secs_f64());
        self.waiting
            .set(i64::try_from(sample.waiting).unwrap_or(i64::MAX));
    }
}
