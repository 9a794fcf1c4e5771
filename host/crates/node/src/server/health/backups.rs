//! Health findings for scheduled backups. They omit the location and the errors, which only admins may see.

use std::time::Duration;

use coracle_client::{Condition, Finding, Health};
use coracle_driver::directory::{Backups, DirectoryState, Verification};
use coracle_driver::features::Feature;

/// A backup is overdue after two intervals plus this time, which allows the next run to finish.
const GRACE_SECONDS: u64 = 600;

/// Adds the backup findings. `now` is in seconds since the Unix epoch.
pub(super) fn add(health: &mut Health, directory: &DirectoryState, now: u64) {
    let Some(backups) = &directory.backups else {
        health.findings.extend(directory.needs_backup_review().then(|| {
            Finding::new(
                Condition::Healthy,
                "the cluster was restored from a scheduled backup, and takes no backups itself",
                "set a schedule with `coracle backup schedule LOCATION`, or dismiss this notice with `coracle \
                 backup schedule --off`",
            )
        }));
        return;
    };
    let (verification, feature) = (Verification::of(directory), Feature::VerifiedBackups);
    health.backup_verified_age_seconds =
        verification.found.time.map(|time| now.saturating_sub(time));
    let mut findings = Vec::from_iter(run_finding(backups, now));
    findings.extend(directory.needs_backup_review().then(|| {
        Finding::new(
            Condition::Degraded,
            "pruning is suspended after a recovery or the removal of an unavailable fsm, because older backups \
             may contain data that the cluster has lost",
            "restore what is missing; then `coracle backup status` shows the command that resumes pruning",
        )
        .with_lasting(true)
    }));
    match directory.uses(feature) {
        true => findings.extend(verification_findings(
            backups,
            verification,
            verification.age(directory, now),
        )),
        false => findings.push(Finding::new(
            Condition::Healthy,
            "the cluster does not record when a backup was last verified by a test restore",
            format!(
                "when you no longer need to downgrade any node, run `coracle feature use {feature}`"
            ),
        )),
    }
    for finding in findings {
        health.condition = health.condition.max(finding.condition);
        health.findings.push(finding);
    }
}

fn verification_findings(
    backups: &Backups,
    verification: Verification,
    age: u64,
) -> impl Iterator<Item = Finding> {
    let found = verification.found;
    let max_age = verification.interval(backups).saturating_mul(2);
    let overdue = (age > max_age.saturating_add(GRACE_SECONDS)).then(|| {
        let age = humantime::format_duration(Duration::from_secs(age));
        Finding::new(
            Condition::Degraded,
            format!("no backup from the last {age} has been verified by a test restore"),
            "see `coracle backup status`; if the nodes lack the memory to verify a backup, run `coracle backup \
             verify` on another host",
        )
    });
    let damaged = (found.hurt > 0).then(|| {
        let problem = match found.hurt {
            1 => "a backup is damaged and cannot be fully restored".to_owned(),
            count => format!("{count} backups are damaged and cannot be fully restored"),
        };
        let remedy = "`coracle backup verify --all` lists the damage; run `coracle backup schedule --now`, which \
             rewrites damaged files that are still in use. The intact fsms of a damaged backup can still be \
             restored, so remove it with `coracle backup prune LOCATION --id ID` only after a newer backup is \
             verified";
        Finding::new(Condition::Degraded, problem, remedy)
    });
    let unpruned = found.may_not_delete.then(|| {
        let problem = "the backup schedule prunes nothing, because its credentials may not delete files";
        Finding::new(
            Condition::Healthy,
            problem,
            "run `coracle backup prune` periodically with credentials that allow deletion; `--dry-run` lists what \
             would be removed",
        )
    });
    [overdue, damaged, unpruned]
        .into_iter()
        .flatten()
        .map(|finding| finding.with_lasting(true))
}

fn run_finding(backups: &Backups, now: u64) -> Option<Finding> {
    let age = backups.age(now);
    let max_age = backups.schedule.every_seconds.saturating_mul(2);
    let problem = match backups.failures {
        0 if age <= max_age.saturating_add(GRACE_SECONDS) => return None,
        0 => "the scheduled backup is overdue".to_owned(),
        1 => "the last scheduled backup has failed".to_owned(),
        failures => format!("the last {failures} scheduled backups have failed"),
    };
    let age = humantime::format_duration(Duration::from_secs(age));
    let problem = match backups.last_good {
        Some(_) => format!("{problem}; the last successful backup is {age} old"),
        None => format!("{problem}; no backup has succeeded yet"),
    };
    let remedy =
        "`coracle backup status` shows the cause; fix it, then run `coracle backup schedule --now`";
    Some(Finding::new(Condition::Degraded, problem, remedy))
}
