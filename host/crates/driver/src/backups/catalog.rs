//! The backups of one repository, grouped by cluster and ordered.
//!
//! A cluster's *lineage* identifies it in backups, and lists the clusters that it was restored from. The *directory* is
//! the cluster's replicated metadata, kept by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};

use coracle_proto::Index;

use crate::directory::{Lineage, MAX_ANCESTORS, Parting, Scope};

/// A directory index above this value identifies a restored cluster, because a restore raises the log index to the
/// current time in microseconds.
const RESTORED_INDEX_THRESHOLD: Index = 1 << 48;

/// The verification status of a backup, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum VerificationStatus {
    /// A required file is corrupt, missing or archived.
    Hurt,
    /// The files are intact, but the restore failed.
    Failed,
    Untried,
    /// All digests match, but there was not enough memory to start the plugins.
    Read,
    /// The backup was restored, and compared.
    Verified,
}

/// The metadata of a backup in a repository.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listing {
    pub id: String,
    pub cluster: String,
    /// The cluster's lineage, or `None` if it had none yet or release 0.2.0 wrote the backup.
    pub lineage: Option<Lineage>,
    pub scope: Scope,
    /// The id of the tenant that the scope belongs to, if the backup records it.
    pub tenant_id: Option<[u8; 32]>,
    /// When that tenant was created, in microseconds, if the backup records it.
    pub tenant_created: Option<u64>,
    /// The directory's index when the backup was taken.
    pub index: Index,
    /// The cluster's time, in microseconds.
    pub time: u64,
    /// The backup's position in the order (see [`Catalog::next_sequence`]), or 0 if release 0.2.0 wrote it.
    pub sequence: u64,
    /// The total size of the saved states.
    pub bytes: u64,
    pub is_scheduled: bool,
    pub is_complete: bool,
    /// The fsms whose states the backup contains.
    pub saved: BTreeSet<String>,
    /// The fsms that existed but could not be saved.
    pub missing: BTreeSet<String>,
    /// Whether the file was copied or renamed, which marks the backup as one to keep.
    pub is_copy: bool,
    pub soundness: VerificationStatus,
}

/// Distinguishes a cluster from others with the same name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Identity {
    pub cluster: String,
    /// The time of the cluster's lineage. Without a lineage, 1 for a restored cluster and 0 otherwise.
    pub born: u64,
}

/// A backup and the cluster that owns it. The sequence is always set, whichever release wrote the backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnedBackup {
    pub owner: Identity,
    pub listing: Listing,
}

/// The newest backups of clusters whose histories have diverged.
#[derive(Debug, PartialEq, Eq)]
pub struct DivergedBackups<'a>(pub Vec<&'a OwnedBackup>);

/// The backups of one repository, each with the cluster that owns it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Catalog {
    /// The backups, newest first.
    backups: Vec<OwnedBackup>,
    lineages: BTreeMap<Identity, Lineage>,
    /// The number of unreadable manifests, whose owner is unknown.
    pub unreadable: u32,
}

impl Catalog {
    pub fn new(mut listings: Vec<Listing>) -> Self {
        let mut catalog = Self::default();
        for backup_listing in &listings {
            if let Some(lineage) = &backup_listing.lineage {
                let owner = identity(&backup_listing.cluster, lineage.time);
                catalog.lineages.insert(owner, lineage.clone());
            }
        }
        // The directory's index orders backups without a sequence, even across a time rewind.
        listings.sort_by_key(|listing| (listing.index, listing.time, listing.is_copy));
        let mut highest = BTreeMap::<Identity, (Index, u64, u64)>::new();
        for mut listing in listings {
            let owner = catalog.owner_of(&listing);
            let (index, max_at_lower_index, max_sequence) =
                highest.entry(owner.clone()).or_default();
            if listing.index > *index {
                (*index, *max_at_lower_index) = (listing.index, *max_sequence);
            }
            if listing.sequence == 0 {
                listing.sequence = listing.time.max(max_at_lower_index.saturating_add(1));
            }
            *max_sequence = listing.sequence.max(*max_sequence);
            catalog.backups.push(OwnedBackup { owner, listing });
        }
        let sort_key = |listing: &Listing| {
            (
                listing.sequence,
                listing.index,
                listing.time,
                !listing.is_copy,
                listing.id.clone(),
            )
        };
        catalog
            .backups
            .sort_by_cached_key(|backup| sort_key(&backup.listing));
        catalog.backups.reverse();
        catalog
    }

    /// Returns all backups, newest first.
    pub fn backups(&self) -> &[OwnedBackup] {
        &self.backups
    }

    pub fn get(&self, id: &str) -> Option<&OwnedBackup> {
        self.backups.iter().find(|backup| backup.listing.id == id)
    }

    /// Returns the sequence for a new backup: `time`, or one more than the highest existing sequence if that is
    /// greater.
    pub fn next_sequence(&self, cluster: &str, time: u64) -> u64 {
        let same = self
            .backups
            .iter()
            .find(|backup| backup.owner.cluster == cluster);
        let highest = same.map_or(0, |backup| backup.listing.sequence);
        time.max(highest.saturating_add(1))
    }

    /// The ancestors of a cluster that is restored from this backup now, the nearest first.
    pub fn ancestors_after(&self, restored: &OwnedBackup) -> Vec<Parting> {
        let parting = Parting {
            cluster: restored.owner.cluster.clone(),
            born: restored.owner.born,
            index: restored.listing.index,
            time: restored.listing.time,
            sequence: restored.listing.sequence,
        };
        let earlier = self.lineages.get(&restored.owner);
        let earlier = earlier
            .into_iter()
            .flat_map(|lineage| lineage.ancestors.clone());
        let all = [parting].into_iter().chain(earlier);
        all.take(MAX_ANCESTORS).collect()
    }

    /// Returns a cluster's ancestors, nearest first, each with the sequence of the backup that was restored.
    pub fn ancestors(&self, of: &Identity) -> Vec<(Identity, u64)> {
        let Some(lineage) = self
            .lineages
            .get(of)
            .filter(|lineage| !lineage.ancestors.is_empty())
        else {
            // Release 0.2.0 records no ancestor, but its directory index approximates the time of the restore.
            let index = self.of(of).map(|backup| backup.listing.index).min();
            let restored_at = index.filter(|index| *index > RESTORED_INDEX_THRESHOLD);
            return Vec::from_iter(restored_at.map(|at| (identity(&of.cluster, 0), at)));
        };
        let resolve = |parting: &Parting| match parting.born {
            0 | 1 => self.infer_owner(&parting.cluster, (parting.index, parting.time), false),
            born => identity(&parting.cluster, born),
        };
        let partings = lineage.ancestors.iter();
        partings
            .map(|parting| (resolve(parting), parting.sequence))
            .collect()
    }

    /// Returns the newest backup for which `fits` is true, if any.
    ///
    /// A restored cluster's backups follow its ancestor's. If the ancestor has written a backup since, the order is
    /// ambiguous and this fails.
    pub fn newest(
        &self,
        fits: impl Fn(&OwnedBackup) -> bool,
    ) -> Result<Option<&OwnedBackup>, DivergedBackups<'_>> {
        let mut heads = Vec::<&OwnedBackup>::new();
        // Ignore a damaged copy, because its manifest may have been copied without the data files.
        let is_eligible =
            |listing: &Listing| !listing.is_copy || listing.soundness != VerificationStatus::Hurt;
        for backup in self
            .backups
            .iter()
            .filter(|backup| is_eligible(&backup.listing))
        {
            if fits(backup) && heads.iter().all(|head| head.owner != backup.owner) {
                heads.push(backup);
            }
        }
        let follows = |head: &OwnedBackup, other: &Identity| {
            let (ancestors, last) = (self.ancestors(&head.owner), self.of(other).next());
            let last = last.map_or(0, |backup| backup.listing.sequence);
            head.owner == *other
                || ancestors
                    .iter()
                    .any(|(ancestor, at)| ancestor == other && last <= *at)
        };
        let follows_all =
            |head: &&OwnedBackup| heads.iter().all(|other| follows(head, &other.owner));
        match heads.iter().copied().find(follows_all) {
            None if !heads.is_empty() => Err(DivergedBackups(heads)),
            found => Ok(found),
        }
    }

    /// The backups of one cluster, the newest first.
    pub fn of<'a>(&'a self, owner: &Identity) -> impl Iterator<Item = &'a OwnedBackup> + use<'a> {
        let owner = owner.clone();
        self.backups
            .iter()
            .filter(move |backup| backup.owner == owner)
    }

    /// The identity of a cluster whose directory is at this index.
    pub fn identity_of(cluster: &str, lineage: Option<&Lineage>, index: Index) -> Identity {
        let born_without_lineage = u64::from(index > RESTORED_INDEX_THRESHOLD);
        identity(
            cluster,
            lineage.map_or(born_without_lineage, |lineage| lineage.time),
        )
    }

    fn owner_of(&self, backup: &Listing) -> Identity {
        match &backup.lineage {
            Some(lineage) => identity(&backup.cluster, lineage.time),
            None => self.infer_owner(
                &backup.cluster,
                (backup.index, backup.time),
                backup.is_scheduled,
            ),
        }
    }

    /// Returns the owner of a backup without a lineage, which predates the lineage or comes from the 0.2.0 command
    /// line.
    fn infer_owner(
        &self,
        cluster: &str,
        (index, time): (Index, u64),
        is_scheduled: bool,
    ) -> Identity {
        let is_restored = |index| index > RESTORED_INDEX_THRESHOLD;
        let could_own = |(owner, lineage): &(&Identity, &Lineage)| {
            let fits = match index < lineage.index {
                // A backup that predates the lineage belongs to it only if the cluster has no ancestors. A later backup
                // lacks a lineage only if it was taken manually, with the 0.2.0 command line.
                true => lineage.ancestors.is_empty() && time <= lineage.time,
                false => !is_scheduled && time >= lineage.time,
            };
            fits && owner.cluster == cluster && is_restored(index) == is_restored(lineage.index)
        };
        let nearest = self.lineages.iter().filter(could_own);
        let nearest = nearest.min_by_key(|(_, lineage)| lineage.time.abs_diff(time));
        nearest.map_or_else(
            || Self::identity_of(cluster, None, index),
            |entry| entry.0.clone(),
        )
    }
}

fn identity(cluster: &str, born: u64) -> Identity {
    let cluster = cluster.to_owned();
    Identity { cluster, born }
}
