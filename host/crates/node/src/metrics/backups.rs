//! How it is with the schedule of backups. Every node shows the same, and zeros without a schedule.

use coracle_driver::directory;
use prometheus_client::metrics::gauge::Gauge;

use super::catalogue::Catalogue;

#[derive(Debug)]
pub(crate) struct Backups {
    age: Gauge,
    interval: Gauge,
    failures: Gauge,
}

impl Backups {
    pub(super) fn new(c: &mut Catalogue) -> Self {
        Self {
            age: c.gauge(
                "backup_age_seconds",
                "Time since the last good scheduled backup, or since the schedule was set",
            ),
            interval: c.gauge(
                "backup_interval_seconds",
                "Time between scheduled backups; 0 without a schedule",
            ),
            failures: c.gauge(
                "backup_failures",
                "Scheduled backups that have failed in a row",
            ),
        }
    }

    /// `now`: seconds since 1970.
    pub(crate) fn show(&self, backups: Option<&directory::Backups>, now: u64) {
        let values = backups.map(|it| [it.age(now), it.schedule.every_seconds, it.failures.into()]);
        let gauges = [&self.age, &self.interval, &self.failures];
        for (gauge, value) in gauges.into_iter().zip(values.unwrap_or_default()) {
            gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
        }
    }
}
