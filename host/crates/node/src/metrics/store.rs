//! Metrics for the Raft log and disk usage.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;

use super::NodeSample;
use super::catalogue::{Catalogue, Fraction, set};
use super::labels::{Fsm, Kind, Part};

/// The log and the disk.
#[derive(Debug)]
pub(crate) struct Store {
    entries: Family<Fsm, Gauge>,
    size: Family<Part, Gauge>,
    free: Gauge,
    used: Fraction,
    alarms: Family<Kind, Gauge>,
    /// The duration of one batched log commit, including its fsync.
    pub(crate) append: Histogram,
    /// The duration of one fsync of any file.
    pub(crate) fsync: Histogram,
    /// Commits of the log.
    pub(crate) commits: Counter,
    /// The number of group writes in all log commits.
    pub(crate) writes: Counter,
    /// Bytes of entries that the log has not written yet.
    pub(crate) waiting: Gauge,
    /// 1 while commands are refused for lack of space.
    pub(crate) low: Gauge,
}

impl Store {
    pub(super) fn new(c: &mut Catalogue) -> Self {
        Self {
            entries: c.gauges("log_entries", "Entries in this node's log"),
            size: c.gauges("store_size_bytes", "Disk usage, by kind of data"),
            free: c.gauge("store_free_bytes", "Free disk space"),
            used: c.fraction("disk_used_ratio", "Used fraction of the disk"),
            alarms: c.gauges(
                "alarms",
                "1 while a condition needs an operator's attention",
            ),
            append: c.seconds(
                "log_append_seconds",
                "Time to commit one batch of log writes for all groups, including fsync",
            ),
            fsync: c.seconds("log_fsync_seconds", "Duration of one fsync of the log"),
            commits: c.counter("log_commits", "Batches of log writes committed to disk"),
            writes: c.counter(
                "log_writes",
                "Individual log writes in the committed batches",
            ),
            waiting: c.gauge(
                "log_waiting_bytes",
                "Bytes of entries that wait to be written to the log",
            ),
            low: c.gauge(
                "store_low_space",
                "1 while commands are rejected because disk space is low",
            ),
        }
    }

    pub(super) fn update(&self, sample: &NodeSample) {
        self.entries.clear();
        for group in &sample.groups {
            let fsm = group.fsm.clone();
            let status = &group.status;
            let entries = status.raft.last.index.saturating_sub(status.floor.index);
            set(&self.entries, &Fsm { fsm }, entries);
        }
        let store = &sample.store;
        for (part, bytes) in [
            ("log", store.log),
            ("rows", store.rows),
            ("snapshots", store.snapshots),
            ("plugins", store.plugins),
        ] {
            set(&self.size, &Part { part }, bytes);
        }
        self.free.set(i64::try_from(store.free).unwrap_or(i64::MAX));
        if store.total > 0 {
            self.used.set(1.0 - store.free as f64 / store.total as f64);
        }
        for (kind, raised) in [
            ("disk_full", self.low.get() != 0),
            ("node_failed", sample.failed),
        ] {
            set(&self.alarms, &Kind { kind }, u64::from(raised));
        }
    }
}
