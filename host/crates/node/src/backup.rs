//! Backups as the command line and the schedule take them, and new clusters from them (docs/backups.md).
//!
//! `coracle_backup` stores chunks and knows nothing of snapshots. These modules go between the two.

pub mod catalog;
pub mod founding;
pub mod layout;
pub mod links;
pub(crate) mod pieces;
pub mod saved;
mod sets;
pub mod take;
pub mod verify;
pub(crate) mod whole;

use std::io;
use std::path::{Path, PathBuf};

use coracle_backup::{Key, Scope};
use coracle_driver::directory;

/// Sections of the settings that describe a machine, or say whom and what it trusts.
const OF_THE_MACHINE: [&str; 6] = ["access", "compiler", "listen", "peers", "store", "tls"];

/// Why a backup was not taken or not restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Repository(#[from] coracle_backup::Error),
    #[error("the key in {}: {reason}", path.display())]
    Key { path: PathBuf, reason: String },
    #[error(
        "{location} has no backup {wanted}: `coracle backup list -o json` shows what each holds"
    )]
    NoBackup { location: String, wanted: String },
    #[error(
        "backups {0} and {1} are of different clusters: choose one of `coracle backup list` with --id"
    )]
    /// Never given: see `Rivals`.
    Ambiguous(String, String),
    /// With a line for each.
    #[error("backups here are of different clusters; choose one with --cluster or --id:{0}")]
    Rivals(String),
    #[error("the newest backup may be {id}, but {reason}; {instead}")]
    NewestUnread {
        id: String,
        reason: String,
        instead: String,
    },
    #[error("backup {id} lacks {names}: take it all the same, or another one, with --id")]
    /// Never given: see `Lacks`.
    Incomplete { id: String, names: String },
    #[error("backup {id} lacks {names}: take it all the same with --id {id}; {instead}")]
    Lacks {
        id: String,
        names: String,
        instead: String,
    },
    #[error("backup {id} cannot be restored: {reason}")]
    Unusable { id: String, reason: String },
    #[error(
        "backup {id} is later than this machine's clock, so indexes might repeat: set the clock"
    )]
    Clock { id: String },
    #[error("cannot write {}: {reason}", path.display())]
    Write { path: PathBuf, reason: String },
}

/// The key in a file, if one is named.
pub fn read_key(path: Option<&Path>) -> Result<Option<Key>, BackupError> {
    let read = |path: &Path| {
        let key = crate::text::read(path).and_then(|it| it.parse().map_err(io::Error::other));
        key.map_err(|error| BackupError::Key {
            path: path.to_owned(),
            reason: error.to_string(),
        })
    };
    path.map(read).transpose()
}

/// Whether a setting goes into backups, and is taken from them. Other nodes may have no zones to wait for.
pub fn is_carried(setting: &str) -> bool {
    let section = setting.split_once('.').map(|(section, _)| section);
    section.is_some_and(|it| !OF_THE_MACHINE.contains(&it)) && setting != "raft.commit_zones"
}

/// A scope as the directory has it.
pub fn place_of(scope: &Scope) -> directory::Scope {
    match scope.clone() {
        Scope::Cluster => directory::Scope::Cluster,
        Scope::Tenant(name) => directory::Scope::Tenant(name),
        Scope::Fsm(name) => directory::Scope::Fsm(name),
    }
}

/// A scope as backups have it.
pub(crate) fn scope_of(place: &directory::Scope) -> Scope {
    match place.clone() {
        directory::Scope::Cluster => Scope::Cluster,
        directory::Scope::Tenant(name) => Scope::Tenant(name),
        directory::Scope::Fsm(name) => Scope::Fsm(name),
    }
}
