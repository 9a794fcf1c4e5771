//! The marker file, which identifies a repository and its key.
//!
//! If the marker is corrupt or missing, the key is checked against the manifests, and the next backup rewrites the
//! marker.
//!
//! A *manifest* is the file that describes one backup.

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::manifest::{MAX_MANIFEST_BYTES, envelope, is_flipped};
use crate::repository::manifest_path;
use crate::store::CHUNKS;
use crate::survey::is_id;
use crate::{Error, FORMAT, Location, Repository};

pub(crate) const MARKER: &str = "repository.json";
const MAX_MARKER_BYTES: usize = 4096;
const MARKER_FIELDS: usize = 2;

/// The maximum number of recent manifests checked when the marker is unusable.
const MAX_CHECKED_MANIFESTS: usize = 16;

#[derive(Debug, Serialize, Deserialize)]
struct Marker {
    format: u32,
    // The key's fingerprint. It may be null but not absent, so that a corrupt field name is not read as "no key".
    #[serde(deserialize_with = "Option::deserialize")]
    key_check: Option<String>,
}

/// The result of checking a repository's marker.
#[derive(Debug)]
pub(crate) enum MarkerStatus {
    Marked,
    /// The manifests match the key, but the marker must be rewritten.
    Unmarked,
    /// Only some manifests match the key. Reads are allowed, and writes fail with this error.
    Mixed(Error),
}

/// Checks the key against the marker. If that check fails, the newest manifests decide whether the key is wrong or the
/// marker is damaged.
pub(crate) async fn check(repository: &Repository) -> Result<MarkerStatus, Error> {
    let marker_error = match read(repository).await {
        Ok(()) => return Ok(MarkerStatus::Marked),
        Err(error @ (Error::WrongKey(_) | Error::KeyNeeded(_) | Error::NotEncrypted(_))) => error,
        Err(error) if error.is_of_a_file() => error,
        Err(error) => return Err(error),
    };
    let (mut any_key_matches, mut key_error, mut unreadable_error) = (false, None, None);
    let mut ids = repository.backups().await?;
    ids.retain(|id| is_id(id));
    for id in ids.iter().rev().take(MAX_CHECKED_MANIFESTS) {
        match check_manifest_key(repository, id).await {
            Ok(()) => any_key_matches = true,
            Err(Error::Damaged { .. } | Error::Missing { .. } | Error::TooLarge { .. }) => {}
            Err(error @ (Error::Unreadable { .. } | Error::Newer { .. })) => {
                unreadable_error = Some(error);
            }
            Err(error) => key_error = key_error.or(Some(error)),
        }
    }
    let has_chunks =
        matches!(repository.location(), Location::Folder(root) if root.join(CHUNKS).is_dir());
    match (
        any_key_matches,
        key_error.or(unreadable_error.filter(|_| !any_key_matches)),
        marker_error,
    ) {
        (true, None, _) => Ok(MarkerStatus::Unmarked),
        (true, Some(key_error), _) => Ok(MarkerStatus::Mixed(key_error)),
        // Report the marker's error, because restoring that one file from the archive lets backups resume.
        (false, Some(Error::Unreadable { .. }), marker_error @ Error::Unreadable { .. }) => {
            Err(marker_error)
        }
        (false, Some(key_error), marker_error) if marker_error.is_of_a_file() => Err(key_error),
        (false, _, Error::Missing { .. }) => {
            Err(Error::NoRepository(repository.location().clone()))
        }
        // Without chunks or manifests, the file may belong to another program, so do not treat it as a damaged marker.
        (false, _, Error::Damaged { .. } | Error::TooLarge { .. })
            if has_chunks || !ids.is_empty() =>
        {
            Ok(MarkerStatus::Unmarked)
        }
        (false, _, marker_error) => Err(marker_error),
    }
}

pub(crate) async fn write(repository: &Repository) -> Result<(), Error> {
    let marker = Marker {
        format: FORMAT,
        key_check: repository.key().map(|key| key.check().to_string()),
    };
    let json = serde_json::to_vec(&marker).expect("invariant: serializing to memory cannot fail");
    repository.store.put(MARKER, json).await
}

async fn read(repository: &Repository) -> Result<(), Error> {
    let (file, location) = (repository.store.name(MARKER), repository.location().clone());
    let bytes = repository.store.get(MARKER, MAX_MARKER_BYTES).await?;
    let json: Option<serde_json::Value> = serde_json::from_slice(&bytes).ok();
    let format = json.as_ref().and_then(|json| json["format"].as_u64());
    let fields = json
        .as_ref()
        .and_then(|json| json.as_object())
        .map(|object| object.len());
    if format.is_some_and(is_flipped) && fields == Some(MARKER_FIELDS) {
        let reason = "the format number has a flipped bit".to_owned();
        return Err(Error::Damaged { file, reason });
    }
    if let Some(format) = format.filter(|format| *format > FORMAT.into()) {
        let format = u32::try_from(format).unwrap_or(u32::MAX);
        return Err(Error::NewerRepository { file, format });
    }
    let Some(marker) = json.and_then(|json| Marker::deserialize(json).ok()) else {
        let reason = "the file does not contain the expected JSON".to_owned();
        return Err(Error::Damaged { file, reason });
    };
    match (
        marker.key_check,
        repository.key().map(|key| key.check().to_string()),
    ) {
        (stored, given) if stored == given => Ok(()),
        (Some(_), Some(_)) => Err(Error::WrongKey(location)),
        (Some(_), None) => Err(Error::KeyNeeded(location)),
        // Reject an unencrypted repository when a key is given. Otherwise anyone with write access could replace an
        // encrypted backup with a forged plaintext backup.
        (None, _) => Err(Error::NotEncrypted(location)),
    }
}

/// Checks that a manifest is encrypted with the repository's key, or is unencrypted if there is no key.
pub(crate) async fn check_manifest_key(repository: &Repository, id: &str) -> Result<(), Error> {
    let (path, location) = (manifest_path(id), repository.location().clone());
    let bytes = repository.store.get(&path, MAX_MANIFEST_BYTES).await?;
    let file = repository.store.name(&path);
    let (body, _) = envelope(None, id, &file).body(&bytes)?;
    let is_unencrypted = serde_json::from_slice::<IgnoredAny>(body).is_ok();
    match (repository.key(), is_unencrypted) {
        (None, true) => Ok(()),
        (None, false) => Err(Error::KeyNeeded(location)),
        (Some(_), true) => Err(Error::NotEncrypted(location)),
        (Some(key), false) => key
            .open(id.as_bytes(), body)
            .map(drop)
            .ok_or(Error::WrongKey(location)),
    }
}
