//! The arguments that say which backups are meant, and the exit codes of their errors.

use std::path::PathBuf;

use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser as _};
use coracle_backup::{Error, Repository, Scope};
use coracle_contract::printable;

use crate::failure::{Exit, Failure};
use crate::{console, times};
use coracle_node::backup::saved::Saved;
use coracle_node::backup::{BackupError, read_key};
use coracle_node::text;

#[derive(Debug, Args)]
pub(crate) struct Place {
    /// Where the backups are: a folder on this machine, or s3://BUCKET/PREFIX
    pub(super) location: String,
    /// The file with the key that encrypts them, from `coracle backup key`
    #[arg(long, value_name = "FILE", value_parser = OsStringValueParser::new().map(text::path))]
    pub(super) key: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Part {
    /// Only this tenant, with its fsms and plugins
    #[arg(long, value_name = "NAME")]
    pub(super) tenant: Option<String>,
    /// Only this fsm, with its plugin
    #[arg(long, value_name = "NAME", conflicts_with = "tenant")]
    pub(super) fsm: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Choice {
    #[command(flatten)]
    place: Place,
    /// The backup, see `coracle backup list` [default: the newest that holds what is asked for]
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    #[command(flatten)]
    part: Part,
}

impl Place {
    pub(super) async fn open(&self) -> Result<Repository, Failure> {
        let key = read_key(self.key.as_deref())?;
        Ok(Repository::open(&self.location.parse()?, key).await?)
    }

    pub(super) async fn create(&self) -> Result<Repository, Failure> {
        let key = read_key(self.key.as_deref())?;
        Ok(Repository::create(&self.location.parse()?, key).await?)
    }
}

impl Choice {
    /// Opens the backup, and says which it is.
    pub(crate) async fn open(&self) -> Result<Saved, Failure> {
        let Part { tenant, fsm } = &self.part;
        let wanted = tenant
            .clone()
            .map(Scope::Tenant)
            .or_else(|| fsm.clone().map(Scope::Fsm));
        let saved = Saved::open(self.place.open().await?, self.id.as_deref(), wanted).await?;
        let (id, inventory) = (&saved.id, &saved.inventory);
        let (scope, cluster) = (&inventory.scope, printable(&inventory.cluster));
        let time = times::moment(inventory.time / 1_000_000);
        console::say(&format!(
            "backup {id} of {scope}, taken from {cluster} at {time}"
        ));
        for (name, why) in &saved.missing {
            console::say(&format!("warning: it lacks {name}: {}", printable(why)));
        }
        Ok(saved)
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
        Self::new(exit, error.to_string())
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        BackupError::from(error).into()
    }
}
