//! Metrics for the backup schedule. All nodes report the same values, or zeros without a schedule.

use coracle_driver::directory::{DirectoryState, Verification};
use coracle_driver::features::Feature;
use prometheus_client::metrics::gauge::Gauge;

use super::catalogue::Catalogue;

#[derive(Debug)]
pub(crate) struct Backups {
    age: Gauge,
    interval: Gauge,
    failures: Gauge,
    verified_age: Gauge,
    verify_interval: Gauge,
    hurt: Gauge,
    needs_review: Gauge,
}

impl Backups {
    pub(super) fn new(c: &mut Catalogue) -> Self {
        Self {
            age: c.gauge(
                "backup_age_seconds",
                "Time since the last successful scheduled backup, or since the schedule was set",
            ),
            interval: c.gauge(
                "backup_interval_seconds",
                "Time between scheduled backups; 0 without a schedule",
            ),
            failures: c.gauge(
                "backup_failures",
                "Consecutive failures of scheduled backups",
            ),
            verified_age: c.gauge(
                "backup_verified_age_seconds",
                "Age of the newest backup that passed a test restore, or time since the schedule was set",
            ),
            verify_interval: c.gauge(
                "backup_verify_interval_seconds",
                "Interval between test restores; 0 if the cluster does not record them",
            ),
            hurt: c.gauge("backups_hurt", "Scheduled backups that are known to be damaged"),
            needs_review: c.gauge("backup_schedule_needs_review", "1 after a recovery or restore of the cluster, \
                 until the backup schedule is set again"),
        }
    }

    /// Updates the gauges. `now` is in seconds since the Unix epoch.
    pub(crate) fn update(&self, directory: &DirectoryState, now: u64) {
        self.needs_review
            .set(directory.needs_backup_review().into());
        let (backups, verification) = (directory.backups.as_ref(), Verification::of(directory));
        let runs = backups.map(|backups| {
            [
                backups.age(now),
                backups.schedule.every_seconds,
                backups.failures.into(),
            ]
        });
        let verified = backups.filter(|_| directory.uses(Feature::VerifiedBackups));
        let verified = verified.map(|backups| {
            [
                verification.age(directory, now),
                verification.interval(backups),
                verification.found.hurt.into(),
            ]
        });
        let values = runs
            .unwrap_or_default()
            .into_iter()
            .chain(verified.unwrap_or_default());
        let gauges = [
            &self.age,
            &self.interval,
            &self.failures,
            &self.verified_age,
            &self.verify_interval,
            &self.hurt,
        ];
        for (gauge, value) in gauges.into_iter().zip(values) {
            gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
        }
    }
}
