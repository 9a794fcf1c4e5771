//! What `coracle health` says of the schedule of backups. Where they go, and why they fail, is for admins only.

use std::time::Duration;

use coracle_client::{Condition, Finding};
use coracle_driver::directory::Backups;

/// A backup is overdue after two intervals and so long, since the next one takes its time too.
const GRACE_SECONDS: u64 = 600;

pub(super) fn finding(backups: &Backups, now: u64) -> Option<Finding> {
    let age = backups.age(now);
    let most = backups.schedule.every_seconds.saturating_mul(2);
    let problem = match backups.failures {
        0 if age <= most.saturating_add(GRACE_SECONDS) => return None,
        0 => "the scheduled backup is overdue".to_owned(),
        1 => "the last scheduled backup has failed".to_owned(),
        failures => format!("the last {failures} scheduled backups have failed"),
    };
    let age = humantime::format_duration(Duration::from_secs(age));
    let problem = match backups.last_good {
        Some(_) => format!("{problem}; the last good one is {age} old"),
        None => format!("{problem}; there is no good one yet"),
    };
    let remedy = "`coracle backup status` says why; once that is mended, run `coracle backup schedule --now`";
    Some(Finding::new(Condition::Degraded, problem, remedy))
}
