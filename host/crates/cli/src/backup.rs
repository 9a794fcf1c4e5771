//! `coracle backup`: takes, lists, verifies, prunes and schedules backups.

mod list;
mod prune;
mod schedule;
pub(super) mod selection;
mod take;
mod verify;

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use coracle_backup::{Key, Manifest};
use serde_json::json;

pub(crate) use self::schedule::{location_arguments, schedule_command};
use self::selection::{LocationArgs, ScopeArgs};
use super::{Failure, Global, console};
use coracle_node::backup::layout::{failed, sync};
use coracle_node::files::private_file;

#[derive(Debug, Args)]
#[command(after_help = "\
`coracle backup LOCATION` backs up a running cluster and prints the backup's id. The backup covers the whole
scope of your access token. Only data that LOCATION does not already contain is written, so you can rerun an
interrupted backup.

For S3, set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION. For S3-compatible servers, also use
AWS_ENDPOINT_URL and AWS_CA_BUNDLE. The first backup to a location on S3 needs --key or --no-encryption.

Examples:
  coracle backup backups
  coracle backup s3://bucket/shop --tenant shop --key backup.key
  coracle backup verify backups
  coracle restore backups")]
pub(super) struct Backup {
    #[command(subcommand)]
    command: Option<Command>,
    /// The destination: a local directory, or s3://BUCKET/PREFIX
    location: Option<String>,
    /// The encryption key file, from `coracle backup key`
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Allow a new location on S3 to be unencrypted
    #[arg(long, conflicts_with = "key")]
    no_encryption: bool,
    #[command(flatten)]
    part: ScopeArgs,
    /// Check all existing data in LOCATION first, and rewrite damaged files; by default, each backup checks 64 MiB
    #[arg(long)]
    read_all: bool,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the backups at a location; needs no cluster
    List(LocationArgs),
    /// Verify one backup or all backups by restoring them on this machine; needs no cluster
    Verify(verify::Verify),
    /// Remove old backups and the data that no other backup uses
    Prune(prune::Prune),
    /// Schedule automatic backups and pruning
    Schedule(schedule::Schedule),
    /// Show the backup schedule and the results of recent runs
    Status,
    /// Generate a key for encrypting backups
    Key {
        /// The file to write; must not exist
        file: PathBuf,
    },
}

impl Backup {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let words = [&self.location, &self.part.tenant, &self.part.fsm];
        match (&self.command, &self.location) {
            (Some(_), _)
                if self.key.is_some()
                    || self.no_encryption
                    || self.read_all
                    || words.iter().any(|word| word.is_some()) =>
            {
                Err(Failure::usage(
                    "put the location and the options after the subcommand",
                ))
            }
            (Some(Command::List(place)), _) => list::run(global, place).await,
            (Some(Command::Verify(verify)), _) => verify.run(global).await,
            (Some(Command::Prune(prune)), _) => prune.run(global).await,
            (Some(Command::Schedule(schedule)), _) => schedule.run(global).await,
            (Some(Command::Status), _) => {
                schedule::show(global, &global.client()?.backup_status().await?)
            }
            (Some(Command::Key { file }), _) => make_key(file),
            (None, Some(word)) if looks_like_subcommand(word) => Err(Failure::usage(format!(
                "{word:?} is not a subcommand or an existing directory"
            ))
            .hint(&format!(
                "see `coracle backup --help`; to back up to a new directory, write ./{word}"
            ))),
            (None, Some(location)) => {
                let (location, key) = (location.clone(), self.key.clone());
                take::run(
                    global,
                    &LocationArgs { location, key },
                    self.no_encryption,
                    &self.part,
                    self.read_all,
                )
                .await
            }
            (None, None) => Err(Failure::usage(
                "specify a backup location: a directory, or s3://BUCKET/PREFIX",
            )),
        }
    }
}

/// Returns whether a location looks like a mistyped subcommand. A typo must not create an unencrypted copy of all data
/// in a directory of that name.
fn looks_like_subcommand(word: &str) -> bool {
    const SUBCOMMANDS: [&str; 6] = ["list", "verify", "prune", "schedule", "status", "restore"];
    let is_near = SUBCOMMANDS
        .iter()
        .any(|command| coracle_node::config::distance(word, command) <= 2);
    (is_near || (crate::guess::is_verb(word) && word != "new"))
        && !word.contains('/')
        && !Path::new(word).exists()
}

/// Returns the JSON description of a backup.
fn summary(id: &str, manifest: &Manifest) -> serde_json::Value {
    json!({
        "id": id,
        "cluster": manifest.inventory.cluster,
        "scope": manifest.inventory.scope,
        "time": manifest.inventory.time / 1_000_000,
        "scheduled": manifest.is_scheduled,
        "fsms": Vec::from_iter(manifest.states.keys()),
        "missing": manifest.missing,
        "uncut": manifest.uncut,
        "links": manifest.inventory.links,
        "bytes": manifest.bytes(),
    })
}

fn make_key(file: &Path) -> Result<(), Failure> {
    let key = Key::draw()?;
    let opened = private_file().create_new(true).open(file);
    opened
        .and_then(|mut file| writeln!(file, "{key}"))
        .map_err(failed(file))?;
    sync(file)?;
    sync(&file.with_file_name("."))?;
    console::message(
        "keep a copy of this key separate from the cluster and its backups: the backups cannot be read without it",
    );
    Ok(())
}

/// Describes each fsm and each consistent cut (linked fsms saved together) that is missing from a backup.
fn describe_missing(
    missing: &BTreeMap<String, String>,
    uncut: &BTreeMap<String, String>,
) -> impl Iterator<Item = String> {
    let cuts = uncut
        .keys()
        .map(|name| format!("a consistent cut of {name}"));
    missing.keys().cloned().chain(cuts)
}
