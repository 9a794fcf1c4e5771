//! The arguments that select a backup, and the exit codes of backup errors.

use std::path::{Path, PathBuf};

use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser as _};
use coracle_backup::{Error, Repository, Scope};
use coracle_client::{BackupOf, Client};
use coracle_contract::printable;

use crate::failure::{Exit, Failure};
use crate::{console, times};
use coracle_node::backup::catalog::{Contents, Wanted};
use coracle_node::backup::saved::Saved;
use coracle_node::backup::{BackupError, read_key};
use coracle_node::text;

#[derive(Debug, Args)]
pub(crate) struct LocationArgs {
    /// The backup location: a local directory, or s3://BUCKET/PREFIX
    pub(super) location: String,
    /// The encryption key file, from `coracle backup key`
    #[arg(long, value_name = "FILE", value_parser = OsStringValueParser::new().map(text::path))]
    pub(super) key: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct ScopeArgs {
    /// Only this tenant, with its fsms and plugins
    #[arg(long, value_name = "NAME")]
    pub(super) tenant: Option<String>,
    /// Only this fsm, with its plugin
    #[arg(long, value_name = "NAME", conflicts_with = "tenant")]
    pub(super) fsm: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct BackupSelector {
    #[command(flatten)]
    pub(crate) place: LocationArgs,
    /// The backup's id, from `coracle backup list` [default: the newest backup that contains the requested data]
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Use the newest backup of this cluster, named as in `coracle backup list`
    #[arg(long, value_name = "NAME")]
    pub(super) cluster: Option<String>,
    #[command(flatten)]
    part: ScopeArgs,
}

impl LocationArgs {
    pub(crate) async fn contents(&self) -> Result<Contents, Failure> {
        let key = read_key(self.key.as_deref())?;
        let repository = Repository::open(&self.location.parse()?, key).await?;
        Ok(Contents::of(&repository).await?)
    }

    pub(super) async fn create(&self, no_encryption: bool) -> Result<Repository, Failure> {
        let text = &self.location;
        if text.starts_with("s3:") && !text.starts_with("s3://") && !Path::new(text).exists() {
            return Err(
                Failure::usage("invalid S3 location: expected s3://BUCKET/PREFIX")
                    .hint("for a local directory, start the path with ./"),
            );
        }
        let (key, location) = (read_key(self.key.as_deref())?, self.location.parse()?);
        Ok(match no_encryption {
            true => Repository::create_unencrypted(&location).await?,
            false => Repository::create(&location, key).await?,
        })
    }
}

impl BackupSelector {
    /// Opens the selected backup and prints its id. `target` is the destination cluster, if it is running.
    pub(crate) async fn open(&self, target: Option<&Client>) -> Result<Saved, Failure> {
        let (contents, wanted) = (self.place.contents().await?, self.wanted());
        let chosen = contents.choose(&wanted)?;
        if contents.is_a_successors(chosen, &wanted) {
            let inventory = match target {
                Some(client) => Some(client.backup_inventory(&BackupOf::default()).await?),
                None => None,
            };
            contents.check_target(chosen, inventory.as_ref())?;
        }
        Ok(self.among(&contents).await?)
    }

    pub(crate) fn wanted(&self) -> Wanted {
        let ScopeArgs { tenant, fsm } = &self.part;
        Wanted {
            id: self.id.clone(),
            cluster: self.cluster.clone(),
            scope: tenant
                .clone()
                .map(Scope::Tenant)
                .or_else(|| fsm.clone().map(Scope::Fsm)),
        }
    }

    pub(super) async fn among(&self, contents: &Contents) -> Result<Saved, BackupError> {
        let wanted = self.wanted();
        let chosen = contents.survey.get(&contents.choose(&wanted)?.listing.id);
        // Only warn, because the requested part of the backup may be intact.
        if let Some(why) = chosen.and_then(super::list::damage_reason) {
            let instead = contents.instead(&wanted);
            console::message(&format!(
                "warning: the backup is damaged: {}; {instead}",
                printable(why)
            ));
        }
        let saved = Saved::among(contents, &wanted).await?;
        let (id, inventory) = (printable(&saved.id), &saved.inventory);
        let (scope, cluster) = (&inventory.scope, printable(&inventory.cluster));
        let time = times::format_timestamp(inventory.time / 1_000_000);
        console::message(&format!(
            "backup {id} of {scope}, taken from {cluster} at {time}"
        ));
        for name in saved.uncut.keys() {
            console::message(&format!(
                "warning: {name} was backed up separately from its linked fsms, so messages may be lost or \
                 duplicated"
            ));
        }
        for (name, why) in &saved.missing {
            console::message(&format!(
                "warning: the backup lacks {name}: {}",
                printable(why)
            ));
        }
        Ok(saved)
    }
}

pub(super) fn warn_about_stray_files(contents: &Contents) {
    for id in contents.survey.missing().map(|id| printable(id)) {
        console::message(&format!(
            "warning: the manifest of backup {id} is missing, so its chunks are kept: restore the file \
             backups/{id}.backup, or remove the backup with `coracle backup prune LOCATION --id {id}`"
        ));
    }
    for name in &contents.survey.strays {
        console::message(&format!(
            "note: ignoring {}.backup, which is not a backup",
            printable(name)
        ));
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        let exit = match &error {
            BackupError::Repository(Error::Location) | BackupError::Key { .. } => Exit::Usage,
            BackupError::Repository(Error::NoRepository(_)) | BackupError::NoBackup { .. } => {
                Exit::NotFound
            }
            _ => Exit::Other,
        };
        let failure = Self::new(exit, error.to_string());
        match &error {
            BackupError::Repository(cause) if cause.is_of_a_file() => failure.hint(
                "run `coracle backup verify --all` to find an intact backup, and select it with --id",
            ),
            _ => failure,
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        BackupError::from(error).into()
    }
}
