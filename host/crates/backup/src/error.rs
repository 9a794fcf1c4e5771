//! Repository errors.

use crate::manifest::LINKS_FORMAT;
use crate::{FORMAT, Location};

/// Why a repository cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The location is invalid. It is omitted from the message, because it may contain a password.
    #[error("want a folder or s3://BUCKET/PREFIX, without credentials or a query")]
    Location,
    #[error("there are no credentials for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")]
    NoCredentials,
    #[error(
        "no certificate to trust was found in {0}: install the package ca-certificates, or name a file in AWS_CA_BUNDLE"
    )]
    NoRoots(String),
    #[error("want a key of 64 hex digits, as `coracle backup key` writes it")]
    BadKey,
    #[error("the operating system has no random bytes to give")]
    NoRandom,
    #[error("{0} holds no backups: check the name")]
    NoRepository(Location),
    #[error(
        "this is a part of the backups in {0}: name that folder, and choose a backup with --id"
    )]
    Inside(Location),
    #[error("{0} is encrypted: give its key with --key")]
    KeyNeeded(Location),
    #[error("{0} was encrypted with another key: give that one")]
    WrongKey(Location),
    #[error("{0} is not encrypted: leave the key out, or choose another location")]
    NotEncrypted(Location),
    #[error(
        "{file} has format {format}, and this release reads up to {LINKS_FORMAT}: use a newer one"
    )]
    Newer { file: String, format: u32 },
    #[error("{file} is damaged or cut short ({reason})")]
    Damaged { file: String, reason: String },
    #[error("{file} is missing")]
    Missing { file: String },
    #[error("{file} has {bytes} bytes, and may have {most}")]
    TooLarge { file: String, bytes: u64, most: u64 },
    #[error("{file} was pruned while this backup was written: take the backup again")]
    Pruned { file: String },
    #[error("another backup or prune holds the lock of {0}: try again later")]
    Locked(Location),
    #[error("the lock of {0} could not be renewed in time: try again")]
    LockLost(Location),
    #[error("cannot use {location}: {reason}")]
    Store { location: Location, reason: String },
    #[error("{0} has to begin with https:// or http://")]
    Endpoint(&'static str),
    /// The file is archived, inaccessible to this user, or on a bad block.
    #[error("{file} cannot be read: {reason}")]
    Unreadable { file: String, reason: String },
    #[error("{0} is full: make room with `coracle backup prune`, or keep fewer backups")]
    Full(Location),
    #[error("the credentials for {0} may not delete: prune with a key that may")]
    MayNotDelete(Location),
    #[error(
        "nothing is removed, since nobody knows what backup {id} needs: {reason}; mend that, or if it is of no more use, remove it with `coracle backup prune LOCATION --id {id}`"
    )]
    Unknown { id: String, reason: String },
    #[error(
        "{file} says format {format}, and this release reads up to {FORMAT}: use a newer one. If none has written there, remove the file; the backups stay"
    )]
    NewerRepository { file: String, format: u32 },
    #[error(
        "{0} has chunks and no backup, so nothing is removed: mount or copy its folder backups/; or, if no backup is to be kept, delete its folder chunks/ to make room"
    )]
    OnlyChunks(Location),
    #[error(
        "nothing is removed, since {file} seems to be a backup's manifest: to keep that backup, give it back its contents and the ending .backup; or else delete the file"
    )]
    Misnamed { file: String },
    #[error(
        "nothing is removed, since a backup has gone without a prune and {folder} is empty: mount or copy what belongs there; or else remove that folder"
    )]
    EmptyFolder { folder: String },
}

impl Error {
    /// Returns whether the error means that a single file is unusable.
    pub fn is_of_a_file(&self) -> bool {
        matches!(
            self,
            Self::Damaged { .. }
                | Self::Missing { .. }
                | Self::TooLarge { .. }
                | Self::Unreadable { .. }
        )
    }
}
