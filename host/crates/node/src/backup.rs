//! Takes manual and scheduled backups, and creates clusters from them (docs/operators/backups.md).
//!
//! `coracle_backup` only stores chunks. These modules convert between chunks and snapshots.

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

/// The configuration sections that are machine-specific or define trust. Backups exclude them.
const HOST_SPECIFIC_SECTIONS: [&str; 6] = ["access", "compiler", "listen", "peers", "store", "tls"];

/// Why a backup was not taken or not restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Repository(#[from] coracle_backup::Error),
    #[error("the key in {}: {reason}", path.display())]
    Key { path: PathBuf, reason: String },
    #[error(
        "{location} has no backup {wanted}: `coracle backup list -o json` shows what each backup contains"
    )]
    NoBackup { location: String, wanted: String },
    #[error(
        "backups {0} and {1} belong to different clusters: run `coracle backup list` and choose one with --id"
    )]
    /// No longer returned. See `Rivals`.
    Ambiguous(String, String),
    /// The backups belong to several clusters, listed one per line.
    #[error(
        "this location has backups of different clusters; choose one with --cluster or --id:{0}"
    )]
    Rivals(String),
    #[error("the newest backup may be {id}, but {reason}; {instead}")]
    NewestUnread {
        id: String,
        reason: String,
        instead: String,
    },
    #[error("backup {id} lacks {names}: use --id to restore it anyway or to choose another backup")]
    /// No longer returned. See `Lacks`.
    Incomplete { id: String, names: String },
    #[error("backup {id} lacks {names}: restore it anyway with --id {id}; {instead}")]
    Lacks {
        id: String,
        names: String,
        instead: String,
    },
    #[error("backup {id} cannot be restored: {reason}")]
    Unusable { id: String, reason: String },
    #[error(
        "backup {id} is dated later than this machine's clock, so log indexes could be reused: set the clock to \
         the correct time"
    )]
    Clock { id: String },
    #[error("cannot write {}: {reason}", path.display())]
    Write { path: PathBuf, reason: String },
}

/// Reads the encryption key from `path`, if given.
pub fn read_key(path: Option<&Path>) -> Result<Option<Key>, BackupError> {
    let read = |path: &Path| {
        let key = crate::text::read(path).and_then(|text| text.parse().map_err(io::Error::other));
        key.map_err(|error| BackupError::Key {
            path: path.to_owned(),
            reason: error.to_string(),
        })
    };
    path.map(read).transpose()
}

/// Whether a setting is backed up and restored. `raft.commit_zones` is not, because the new nodes may have no zones.
pub fn is_carried(setting: &str) -> bool {
    let section = setting.split_once('.').map(|(section, _)| section);
    section.is_some_and(|section| !HOST_SPECIFIC_SECTIONS.contains(&section))
        && setting != "raft.commit_zones"
}

/// Converts a backup scope to a directory scope.
pub fn to_directory_scope(scope: &Scope) -> directory::Scope {
    match scope.clone() {
        Scope::Cluster => directory::Scope::Cluster,
        Scope::Tenant(name) => directory::Scope::Tenant(name),
        Scope::Fsm(name) => directory::Scope::Fsm(name),
    }
}

/// The former name of `to_directory_scope`.
#[deprecated(note = "renamed to `to_directory_scope`")]
pub fn place_of(scope: &Scope) -> directory::Scope {
    to_directory_scope(scope)
}

/// Converts a directory scope to a backup scope.
pub(crate) fn scope_of(place: &directory::Scope) -> Scope {
    match place.clone() {
        directory::Scope::Cluster => Scope::Cluster,
        directory::Scope::Tenant(name) => Scope::Tenant(name),
        directory::Scope::Fsm(name) => Scope::Fsm(name),
    }
}
