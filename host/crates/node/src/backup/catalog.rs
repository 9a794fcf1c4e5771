//! A repository as the driver's [`Catalog`] sees it, and the choice of a backup from it.
//!
//! A *repository* is the location that stores backups. A cluster that was restored from a backup is a *successor* of
//! the original cluster, its *ancestor*. A *drill* is a practice restore while the original still runs.

use std::time::{Duration, UNIX_EPOCH};

use coracle_backup::{
    Error, Hash, Inventory, LineageRecord, Manifest, PartingRecord, Repository, Scope, Survey,
    Surveyed, Trial,
};
use coracle_contract::printable;
use coracle_driver::backups::{
    Catalog, DivergedBackups, Identity, Listing, OwnedBackup, VerificationStatus,
};
use coracle_driver::directory::{self, Lineage, Parting};

use super::{BackupError, to_directory_scope};

/// The last microsecond that an id can name, in the year 9999.
const LAST_TIME: u64 = 253_402_300_799_000_000;

/// A point-in-time listing of a repository.
#[derive(Debug)]
pub struct Contents {
    pub repository: Repository,
    pub survey: Survey,
    pub catalog: Catalog,
}

/// The criteria for selecting a backup.
#[derive(Debug, Clone, Default)]
pub struct Wanted {
    pub id: Option<String>,
    /// A cluster's name, or its [`Contents::label`].
    pub cluster: Option<String>,
    pub scope: Option<Scope>,
}

impl Contents {
    pub async fn of(repository: &Repository) -> Result<Self, Error> {
        let survey = repository.survey().await?;
        Ok(Self {
            repository: repository.clone(),
            catalog: catalog_of(&survey),
            survey,
        })
    }

    /// Returns a cluster's name with a suffix that distinguishes clusters of the same name.
    pub fn label(owner: &Identity) -> String {
        let [a, b, c, ..] = Hash::of(&owner.born.to_le_bytes()).0;
        format!("{}/{a:02x}{b:02x}{c:02x}", printable(&owner.cluster))
    }

    /// Whether the `--cluster` value `word` matches `owner`.
    pub fn is_named(owner: &Identity, word: Option<&str>) -> bool {
        word.is_none_or(|name| name == owner.cluster || name == Self::label(owner))
    }

    /// Selects a backup by id, or else the newest match. Without a scope, whole-cluster backups take precedence.
    pub fn choose(&self, wanted: &Wanted) -> Result<&OwnedBackup, BackupError> {
        let unread = self.survey.unread.iter();
        let found = match &wanted.id {
            Some(id) => self
                .catalog
                .get(id)
                .filter(|backup| self.fits(backup, wanted, wanted.scope.as_ref())),
            None => self.newest(wanted, |_| true)?,
        };
        // An unreadable manifest can only be dated by its id.
        let may_be_meant = |id: &String| match &wanted.id {
            Some(named) => named == id,
            None => found.is_none_or(|backup| *id > backup.listing.id),
        };
        if let Some(candidate) = unread.rev().find(|backup| may_be_meant(&backup.id)) {
            let (id, reason) = (
                printable(&candidate.id).into_owned(),
                candidate.error.to_string(),
            );
            return Err(match wanted.id {
                Some(_) => BackupError::Unusable { id, reason },
                None => BackupError::NewestUnread {
                    id,
                    reason,
                    instead: self.instead(wanted),
                },
            });
        }
        found.ok_or_else(|| BackupError::NoBackup {
            location: self.repository.location().to_string(),
            wanted: wanted.describe(),
        })
    }

    /// Whether this backup is of a restored cluster, and was chosen without a flag.
    pub fn is_a_successors(&self, chosen: &OwnedBackup, wanted: &Wanted) -> bool {
        wanted.id.is_none()
            && wanted.cluster.is_none()
            && !self.catalog.ancestors(&chosen.owner).is_empty()
    }

    /// Refuses a successor's backup as the default if an ancestor has backups here too, because the successor may have
    /// been a drill. It is the default only for the successor itself and its descendants. `target` is `None` for a new
    /// cluster.
    pub fn check_target(
        &self,
        chosen: &OwnedBackup,
        target: Option<&Inventory>,
    ) -> Result<(), BackupError> {
        let continues_chosen = target.is_some_and(|target| {
            let lineage = target.lineage.as_ref().map(lineage_of);
            let mut partings = lineage.iter().flat_map(|lineage| &lineage.ancestors);
            let Identity { cluster, born } = &chosen.owner;
            Catalog::identity_of(&target.cluster, lineage.as_ref(), target.index) == chosen.owner
                || partings.any(|parting| (&parting.cluster, &parting.born) == (cluster, born))
        });
        let ancestors = self.catalog.ancestors(&chosen.owner).into_iter();
        let mut rivals =
            Vec::from_iter(ancestors.filter_map(|(it, _)| self.catalog.of(&it).next()));
        if continues_chosen || rivals.is_empty() {
            return Ok(());
        }
        rivals.push(chosen);
        Err(self.refuse(&DivergedBackups(rivals)))
    }

    /// Returns a hint that suggests an alternative to an unusable backup.
    pub fn instead(&self, wanted: &Wanted) -> String {
        let is_sound = |listing: &Listing| {
            listing.soundness > VerificationStatus::Failed && listing.is_complete
        };
        match self.newest(wanted, is_sound) {
            Ok(Some(candidate)) => format!(
                "to use the newest complete backup that is not known to be damaged, pass --id {}",
                printable(&candidate.listing.id)
            ),
            _ => "`coracle backup verify --all` shows which backups are intact".to_owned(),
        }
    }

    fn newest(
        &self,
        wanted: &Wanted,
        counts: impl Fn(&Listing) -> bool,
    ) -> Result<Option<&OwnedBackup>, BackupError> {
        let newest = |scope| {
            let found = self
                .catalog
                .newest(|backup| counts(&backup.listing) && self.fits(backup, wanted, scope));
            found.map_err(|rivals| self.refuse(&rivals))
        };
        let found = newest(wanted.scope.as_ref())?;
        match wanted.scope {
            Some(_) => Ok(found),
            None => Ok(newest(Some(&Scope::Cluster))?.or(found)),
        }
    }

    fn fits(&self, backup: &OwnedBackup, wanted: &Wanted, scope: Option<&Scope>) -> bool {
        let holds_it = |scope| {
            self.survey
                .get(&backup.listing.id)
                .is_some_and(|backup| holds(&backup.manifest, scope))
        };
        Self::is_named(&backup.owner, wanted.cluster.as_deref()) && scope.is_none_or(holds_it)
    }

    fn refuse(&self, DivergedBackups(newest): &DivergedBackups<'_>) -> BackupError {
        let lines = newest.iter().map(|backup| {
            let ancestor = self.catalog.ancestors(&backup.owner).into_iter().next();
            let ancestor =
                ancestor.map(|ancestor| format!(", restored from {}", Self::label(&ancestor.0)));
            let (cluster, id) = (Self::label(&backup.owner), printable(&backup.listing.id));
            format!(
                "\n  {id} is the newest backup of {cluster}{}",
                ancestor.unwrap_or_default()
            )
        });
        BackupError::Rivals(lines.collect())
    }
}

impl Wanted {
    fn describe(&self) -> String {
        let words = [
            self.id.clone(),
            self.scope.as_ref().map(|scope| format!("of {scope}")),
            self.cluster
                .as_ref()
                .map(|cluster| format!("from {cluster}")),
        ];
        match Vec::from_iter(words.into_iter().flatten()).join(" ") {
            words if words.is_empty() => "yet".to_owned(),
            words => printable(&words).into_owned(),
        }
    }
}

pub fn catalog_of(survey: &Survey) -> Catalog {
    let mut catalog = Catalog::new(survey.backups.iter().map(listing).collect());
    catalog.unreadable = u32::try_from(survey.unread.len()).unwrap_or(u32::MAX);
    catalog
}

fn listing(backup: &Surveyed) -> Listing {
    let (manifest, inventory) = (&backup.manifest, &backup.manifest.inventory);
    let tenant = match &inventory.scope {
        Scope::Cluster => None,
        Scope::Tenant(name) => inventory.tenants.get(name),
        Scope::Fsm(name) => inventory.tenants.get(directory::tenant_of(name)),
    };
    Listing {
        id: backup.id.clone(),
        cluster: inventory.cluster.clone(),
        lineage: inventory.lineage.as_ref().map(lineage_of),
        scope: to_directory_scope(&inventory.scope),
        tenant_id: tenant.and_then(|tenant| tenant.id).map(|id| id.0),
        tenant_created: tenant.and_then(|tenant| tenant.created),
        index: inventory.index,
        time: inventory.time,
        sequence: manifest.sequence,
        bytes: manifest.bytes(),
        is_scheduled: manifest.is_scheduled,
        is_complete: manifest.is_complete(),
        saved: manifest.states.keys().cloned().collect(),
        missing: manifest.missing.keys().cloned().collect(),
        is_copy: backup.id != id_of(inventory),
        soundness: match &backup.trial {
            _ if backup.hurt.is_some() => VerificationStatus::Hurt,
            None => VerificationStatus::Untried,
            Some(Trial::Failed(_)) => VerificationStatus::Failed,
            Some(Trial::Read) => VerificationStatus::Read,
            Some(Trial::Verified) => VerificationStatus::Verified,
        },
    }
}

fn lineage_of(record: &LineageRecord) -> Lineage {
    let parting = |record: &PartingRecord| Parting {
        cluster: record.cluster.clone(),
        born: record.born,
        index: record.index,
        time: record.time,
        sequence: record.sequence,
    };
    Lineage {
        index: record.index,
        time: record.time,
        ancestors: record.ancestors.iter().map(parting).collect(),
    }
}

pub(crate) fn record_of(lineage: &Lineage) -> LineageRecord {
    let parting = |parting: &Parting| PartingRecord {
        cluster: parting.cluster.clone(),
        born: parting.born,
        index: parting.index,
        time: parting.time,
        sequence: parting.sequence,
    };
    LineageRecord {
        index: lineage.index,
        time: lineage.time,
        ancestors: lineage.ancestors.iter().map(parting).collect(),
    }
}

pub(super) fn has_fsm(scope: &Scope, name: &str) -> bool {
    to_directory_scope(scope).covers(&directory::Scope::Fsm(name.to_owned()))
}

fn holds(manifest: &Manifest, wanted: &Scope) -> bool {
    let mut fsms = manifest.states.keys().chain(manifest.missing.keys());
    let exists = match wanted {
        Scope::Cluster => true,
        Scope::Tenant(name) if manifest.inventory.tenants.contains_key(name) => true,
        _ => fsms.any(|name| has_fsm(wanted, name)),
    };
    exists && to_directory_scope(&manifest.inventory.scope).covers(&to_directory_scope(wanted))
}

/// Returns a backup's id. It is based on the cluster's time, which all writers of its backups share.
pub(super) fn id_of(inventory: &Inventory) -> String {
    let time = UNIX_EPOCH + Duration::from_micros(inventory.time.min(LAST_TIME));
    let time = humantime::format_rfc3339_millis(time).to_string();
    let whose = format!(
        "{} {} {}",
        inventory.cluster, inventory.scope, inventory.time
    );
    let [high, low, ..] = Hash::of(whose.as_bytes()).0;
    format!("{}-{high:02x}{low:02x}", time.replace(['-', ':'], ""))
}
