//! `coracle backup schedule` and `coracle backup status`.

use std::num::NonZeroU32;
use std::time::Duration;

use clap::{ArgGroup, Args};
use coracle_client::{BackupSchedule, BackupStatus, Client, Expected};
use coracle_contract::printable;
use indicatif::HumanBytes;

use crate::times::{format_timestamp, lifetime, span};
use crate::{Failure, Global, conditional, console};

const DEFAULT_KEEP: u32 = 7;
const DEFAULT_EVERY_SECONDS: u64 = 24 * 60 * 60;

#[derive(Debug, Args)]
#[command(
    group(ArgGroup::new("what").required(true).args(["location", "now", "off"])),
    after_help = "\
The leader of the cluster directory takes the backup, so LOCATION and --key are resolved on the nodes. Every
node needs the key file, and either the same shared directory or the S3 environment variables. The first
backup starts immediately. A failed backup is retried shortly and is reported by `coracle health`. Existing
files are checked in rotation, and the newest backup is test-restored in memory at the interval set by
--verify-every.

Without --key, the schedule keeps its present key. A new location on S3 needs a key or --no-encryption.

Examples:
  coracle backup schedule s3://bucket/prod --every 1h --keep 48 --key /etc/coracle/backup.key
  coracle backup status"
)]
pub(super) struct Schedule {
    /// s3://BUCKET/PREFIX, or the absolute path of a directory that all nodes share
    location: Option<String>,
    /// The interval between backups [default: 1d, or the current setting if it is shorter]
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    #[arg(conflicts_with_all = ["now", "off"])]
    every: Option<Duration>,
    /// The number of scheduled backups to keep [default: 7, or the current setting if it is higher]
    #[arg(long, value_name = "N", conflicts_with_all = ["now", "off"])]
    keep: Option<NonZeroU32>,
    /// The absolute path of the encryption key file on every node [default: the schedule's present key]
    #[arg(long, value_name = "FILE", conflicts_with_all = ["now", "off"])]
    key: Option<String>,
    /// Do not encrypt, even if the location is new and on S3, or the schedule has a key
    #[arg(long, conflicts_with_all = ["key", "now", "off"])]
    no_encryption: bool,
    /// The interval between test restores [default: 1d]
    #[arg(long, value_name = "DURATION", value_parser = lifetime, conflicts_with_all = ["now", "off"])]
    verify_every: Option<Duration>,
    /// Run the scheduled backup now
    #[arg(long)]
    now: bool,
    /// Disable the schedule; existing backups are kept, and the next schedule inherits the key, --every and --keep
    #[arg(long)]
    off: bool,
}

impl Schedule {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let client = global.client()?;
        let status = match &self.location {
            Some(to) => self.set(&client, to).await?,
            None if self.now => client.run_backup_schedule().await?,
            None => client.end_backup_schedule().await?,
        };
        if global.json() {
            return console::json(&status);
        }
        console::message(match self.off {
            true => "scheduled backups are disabled",
            false => "a backup is starting: run `coracle backup status` to see the result",
        });
        Ok(())
    }

    async fn set(&self, client: &Client, to: &str) -> Result<BackupStatus, Failure> {
        let schedule = |present: Option<BackupSchedule>| {
            // An omitted flag must not weaken the present schedule. The first run starts immediately, and prunes.
            let (every, keep) = present.map_or((u64::MAX, 0), |it| (it.every_seconds, it.keep));
            let mut schedule = BackupSchedule::new(
                to,
                self.every
                    .map_or(every.min(DEFAULT_EVERY_SECONDS), |every| every.as_secs()),
                self.keep.map_or(keep.max(DEFAULT_KEEP), NonZeroU32::get),
            );
            schedule.key_file.clone_from(&self.key);
            schedule.no_encryption = self.no_encryption;
            schedule.verify_every_seconds = self.verify_every.map(|interval| interval.as_secs());
            schedule
        };
        if self.keep.is_some() && self.every.is_some() {
            return Ok(client.set_backup_schedule(&schedule(None)).await?);
        }
        conditional::retry(async || {
            let status = client.backup_status().await?;
            let expected = Expected::backup_schedule(&status);
            let present = status.schedule.or(status.ended_schedule);
            Ok(client
                .set_backup_schedule_if(&schedule(present), expected)
                .await)
        })
        .await
    }
}

/// Returns the command line that sets this schedule.
pub(crate) fn schedule_command(schedule: &BackupSchedule) -> String {
    let location = location_arguments(schedule);
    let verify = schedule.verify_every_seconds;
    let verify = verify.map_or_else(String::new, |seconds| format!(" --verify-every {seconds}s"));
    let (every, keep) = (schedule.every_seconds, schedule.keep);
    format!("coracle backup schedule {location} --every {every}s --keep {keep}{verify}")
}

/// Returns the arguments that name the schedule's location and key in a shell command.
pub(crate) fn location_arguments(schedule: &BackupSchedule) -> String {
    let location = shell_quote(&schedule.to);
    match &schedule.key_file {
        Some(file) => format!("{location} --key {}", shell_quote(file)),
        None => location,
    }
}

/// Quotes a path if a POSIX shell would otherwise split or expand it.
fn shell_quote(path: &str) -> String {
    let is_literal = |byte: u8| byte.is_ascii_alphanumeric() || b"/:._-".contains(&byte);
    if path.bytes().all(is_literal) {
        return path.to_owned();
    }
    format!("'{}'", printable(path).replace('\'', "'\\''"))
}

pub(super) fn show(global: &Global, status: &BackupStatus) -> Result<(), Failure> {
    if global.json() {
        return console::json(status);
    }
    let Some(schedule) = &status.schedule else {
        return console::data("no schedule: see `coracle backup schedule --help`");
    };
    let seconds = |seconds| span(Duration::from_secs(seconds));
    let (to, every, keep) = (&schedule.to, seconds(schedule.every_seconds), schedule.keep);
    let key = schedule.key_file.as_ref();
    let key = key.map_or_else(
        || "not encrypted".to_owned(),
        |file| format!("encrypted with the key in {file}"),
    );
    console::data(&printable(&format!(
        "to {to} every {every}, keeping {keep}, {key}"
    )))?;
    let last = status
        .age_seconds
        .map(|age| format!("the last good backup is {} old", seconds(age)));
    let next = match status.running_on {
        Some(node) => format!("n{node} is taking a backup now"),
        None => format!(
            "the next backup is due at {}",
            format_timestamp(status.next.unwrap_or_default())
        ),
    };
    console::data(&format!(
        "{}; {next}",
        last.as_deref().unwrap_or("there is no good backup yet")
    ))?;
    if let Some(every) = schedule.verify_every_seconds {
        let newest = status
            .verified_age_seconds
            .map(|age| format!("the newest verified backup is {} old", seconds(age)));
        let newest = newest
            .as_deref()
            .unwrap_or("no backup has been verified yet");
        console::data(&format!(
            "a backup is verified every {}; {newest}",
            seconds(every)
        ))?;
    }
    if status.hurt > 0 {
        console::data(&format!(
            "damaged backups: {}; `coracle backup verify --all` lists them",
            status.hurt
        ))?;
    }
    if status.pruning_suspended {
        console::data(&format!(
            "pruning is suspended because of a recovery or the removal of an unavailable fsm; once you need \
             nothing from older backups, run `{}`",
            schedule_command(schedule)
        ))?;
    }
    if status.may_not_delete {
        console::data("nothing is pruned, because the credentials lack permission to delete")?;
    }
    let Some(newest) = status.runs.first() else {
        return Ok(());
    };
    if let Some(error) = &newest.error {
        console::data(&format!(
            "the last run failed on n{}: {}",
            newest.node,
            printable(error)
        ))?;
    }
    let head = [
        "BEGAN", "TOOK", "NODE", "FSMS", "WRITTEN", "BACKUP", "ERROR",
    ];
    let rows = status.runs.iter().map(|run| {
        vec![
            format_timestamp(run.began),
            seconds(run.ended.saturating_sub(run.began)),
            format!("n{}", run.node),
            run.fsms.to_string(),
            HumanBytes(run.written_bytes).to_string(),
            run.backup.clone().unwrap_or_default(),
            run.error.clone().unwrap_or_default(),
        ]
    });
    let rows = Vec::from_iter([head.map(str::to_owned).to_vec()].into_iter().chain(rows));
    console::data(&format!("\n{}", console::table(&rows)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_suggested_command_quotes_paths_for_a_shell() {
        for (path, quoted) in [
            ("s3://bucket/prod-1", "s3://bucket/prod-1"),
            ("/mnt/my backups", "'/mnt/my backups'"),
            ("/mnt/it's/$HOME", r"'/mnt/it'\''s/$HOME'"),
        ] {
            let mut schedule = BackupSchedule::new(path, 60, 7);
            schedule.key_file = Some(path.to_owned());
            assert_eq!(
                schedule_command(&schedule),
                format!("coracle backup schedule {quoted} --key {quoted} --every 60s --keep 7")
            );
        }
    }
}
