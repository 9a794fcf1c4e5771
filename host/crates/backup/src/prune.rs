//! Removing old backups, and the chunks that only they need.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

use serde::Serialize;

use crate::repository::{chunk_path, manifest_path};
use crate::{Error, Manifest, Repository, lock};

/// A chunk that no backup names stays so long: its backup may be under way, or be resumed.
const ORPHAN_SECONDS: i64 = 24 * 60 * 60;

/// What a prune has done.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Pruned {
    /// Ids, the newest first.
    pub removed: Vec<String>,
    pub kept: u64,
    pub freed_bytes: u64,
}

impl Repository {
    /// Of the backups that `may_go`, keeps the newest so many of each series: those with the same cluster and scope,
    /// scheduled or not, and complete or not. So a backup never pushes out one that holds more.
    ///
    /// Nothing is removed while any manifest cannot be read, since nobody knows what that needs.
    pub async fn prune(
        &self,
        keep: NonZeroU32,
        may_go: impl Fn(&str, &Manifest) -> bool,
    ) -> Result<Pruned, Error> {
        lock::hold(self, |now| prune(self, keep.get(), &may_go, now)).await
    }
}

async fn prune(
    repository: &Repository,
    keep: u32,
    may_go: impl Fn(&str, &Manifest) -> bool,
    now: i64,
) -> Result<Pruned, Error> {
    let (mut pruned, mut counts) = (Pruned::default(), BTreeMap::new());
    let (mut needed, mut released) = (BTreeSet::new(), BTreeSet::new());
    for id in repository.backups().await?.into_iter().rev() {
        let manifest = repository.manifest(&id).await?;
        let of = (
            manifest.inventory.cluster.clone(),
            manifest.inventory.scope.clone(),
        );
        let series = (of, manifest.is_scheduled, manifest.missing.is_empty());
        let count = counts.entry(series).or_insert(0);
        *count += 1;
        if *count > keep && may_go(&id, &manifest) {
            released.extend(manifest.chunks());
            pruned.removed.push(id);
        } else {
            needed.extend(manifest.chunks());
            pruned.kept += 1;
        }
    }
    let manifests = pruned.removed.iter().map(|id| manifest_path(id)).collect();
    repository.delete(manifests).await?;
    let mut chunks = repository.listed().await?;
    chunks.retain(|id, it| {
        !needed.contains(id) && (released.contains(id) || now - it.written > ORPHAN_SECONDS)
    });
    pruned.freed_bytes = chunks.values().map(|it| it.bytes).sum();
    repository
        .delete(chunks.into_keys().map(chunk_path).collect())
        .await?;
    Ok(pruned)
}
