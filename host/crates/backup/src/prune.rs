//! Removes backups, their unshared chunks, and the leftovers of interrupted runs.
//!
//! A backup is a *manifest* file that lists content-addressed *chunks* of data, which backups share. Each backup also
//! has a *record*, a second list of its chunks, which protects them if the manifest goes missing. A *survey* is a
//! listing of all these files.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::{SystemTime, UNIX_EPOCH};

use futures_util::TryStreamExt as _;
use serde::Serialize;

use crate::findings::{FINDINGS, FindingsUpdate};
use crate::folder::temp_file_target;
use crate::lock::Lease;
use crate::manifest::{HEAD_BYTES, MAX_MANIFEST_BYTES, envelope};
use crate::marker::MARKER;
use crate::published::{COMPLETE, PUBLISHED, RECORD_EXTENSION, RecordChanges};
use crate::repository::{
    EXTENSION, chunk_path, manifest_path, parse_chunk_path, parse_renamed_chunk_path,
};
use crate::store::{BACKUPS, CHUNKS, FileMetadata};
use crate::{Error, Hash, Location, Manifest, Repository, Survey, lock};

/// The grace period for unreferenced files when a backup may be in progress.
const ORPHAN_SECONDS: i64 = 24 * 60 * 60;

/// The file extensions added by compression tools.
const COMPRESSED: [&str; 5] = [".bz2", ".gz", ".xz", ".zip", ".zst"];

/// The result of a prune.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Pruned {
    /// The ids of the removed backups, newest first.
    pub removed: Vec<String>,
    pub kept: u64,
    pub freed_bytes: u64,
}

/// How much a prune removes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pruning {
    /// Also removes recent leftovers of interrupted runs, if the directory appears idle.
    Real,
    /// Always keeps unreferenced chunks for a day, because a running backup is undetectable with 0.2.0 or NFS without
    /// locks.
    ///
    /// Also keeps them until a backup is removed. A schedule that cannot see its old manifests still writes a new one
    /// before each prune, and must not delete the old backups' chunks before they would have expired.
    Routine,
    /// Reports what would be removed, without removing anything.
    DryRun,
}

/// Selects the ids of the backups to remove.
type Selector<'a> = &'a (dyn Fn(&Survey) -> Vec<String> + Sync);

/// The planned deletions of a prune.
#[derive(Debug, Default)]
struct Plan {
    pruned: Pruned,
    /// The chunks of the backups to remove.
    released: BTreeSet<Hash>,
    /// The paths of the chunks and temporary files to delete.
    files: Vec<String>,
    notes: FindingsUpdate,
    /// The removed backups that have a record.
    recorded: Vec<String>,
    records: RecordChanges,
}

impl Plan {
    /// Plans the changes of the records, and returns the chunks that must stay for backups whose manifests are missing.
    fn add_records(&mut self, survey: &Survey) -> Result<BTreeSet<Hash>, Error> {
        let removed = &self.pruned.removed;
        self.records = survey.record_changes();
        self.recorded = removed
            .iter()
            .filter(|id| survey.published.ids.contains(*id))
            .cloned()
            .collect();
        let mut needed = BTreeSet::new();
        for (id, record) in &survey.published.missing {
            match (record, removed.contains(id)) {
                (Ok(record), true) => self.released.extend(&record.chunks),
                (Ok(record), false) => needed.extend(&record.chunks),
                (Err(_), true) => {}
                (Err(error), false) => {
                    let reason = format!("its manifest is missing, and {error}");
                    return Err(Error::Unknown {
                        id: id.clone(),
                        reason,
                    });
                }
            }
        }
        Ok(needed)
    }

    /// Fails if the repository has no manifest, unless the records show that none is missing.
    fn check_has_manifests(&self, survey: &Survey, location: &Location) -> Result<(), Error> {
        let has_none = survey.backups.is_empty() && survey.unread.is_empty();
        // Without records, a failed mount and half a copy look just like a first backup that was interrupted.
        let is_unexplained = !survey.published.is_complete && !self.files.is_empty();
        let are_missing =
            survey.missing().next().is_some() && self.recorded.is_empty() && !survey.has_renamed;
        match has_none && (is_unexplained || are_missing) {
            true => Err(Error::OnlyChunks(location.clone())),
            false => Ok(()),
        }
    }
}

impl Repository {
    /// Removes the backups that `choose` selects, and the chunks that no other backup needs.
    ///
    /// Removes nothing if a remaining manifest is from a newer release, has the wrong extension, or cannot be read or
    /// listed, or if a manifest directory appears unmounted. A [missing](Survey::missing) backup keeps its chunks until
    /// `choose` selects it.
    pub async fn remove(&self, mode: Pruning, choose: Selector<'_>) -> Result<Pruned, Error> {
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let (now, empty_plan) = (now.as_secs() as i64, Plan::default());
        if mode == Pruning::DryRun {
            return Ok(self.plan((mode, choose), &empty_plan, now).await?.pruned);
        }
        match lock::hold(self, |lease| {
            self.execute_prune((mode, choose), &empty_plan, lease)
        })
        .await
        {
            Err(Error::Full(_)) => {}
            pruned => return pruned,
        }
        // There is no space even for the lock. Only deleting chunks needs the lock, so delete the manifests first to
        // free space.
        let first = self.plan((mode, choose), &empty_plan, now).await?;
        self.remove_manifests(&first).await?;
        let mut pruned = lock::hold(self, |lease| {
            self.execute_prune((mode, &|_| Vec::new()), &first, lease)
        })
        .await?;
        pruned.removed = first.pruned.removed;
        Ok(pruned)
    }

    /// Removes the backups that `may_go` allows, except for the last `keep` of each series by id. Ignores whether the
    /// kept backups can be restored.
    #[deprecated(note = "use `remove`, with `coracle_driver::backups::Series::to_prune`")]
    pub async fn prune(
        &self,
        keep: NonZeroU32,
        may_go: impl Fn(&str, &Manifest) -> bool,
    ) -> Result<Pruned, Error> {
        let (mut counts, mut to_remove) = (BTreeMap::new(), Vec::new());
        for id in self.backups().await?.into_iter().rev() {
            let manifest = self.manifest(&id).await?;
            let series = (
                manifest.inventory.cluster.clone(),
                manifest.inventory.scope.clone(),
            );
            let (count, missing) = counts
                .entry((series, manifest.is_scheduled, manifest.is_complete()))
                .or_insert((0, BTreeSet::<String>::new()));
            *count += 1;
            let has_newest_copy = manifest.states.keys().any(|fsm| missing.contains(fsm));
            missing.retain(|fsm| !manifest.states.contains_key(fsm));
            if *count <= keep.get() {
                missing.extend(manifest.missing.keys().cloned());
            } else if !has_newest_copy && may_go(&id, &manifest) {
                to_remove.push(id);
            }
        }
        self.remove(Pruning::Routine, &|_| to_remove.clone()).await
    }

    async fn execute_prune(
        &self,
        (mode, choose): (Pruning, Selector<'_>),
        earlier: &Plan,
        lease: Lease,
    ) -> Result<Pruned, Error> {
        let plan = self
            .plan((mode, choose), earlier, lease.acquired_at)
            .await?;
        self.remove_manifests(&plan).await?;
        self.store
            .delete_while(plan.files, move || lease.is_valid())
            .await?;
        // Ignore a failure, since the disk may still be full. The next backup or prune makes the same changes.
        let _postponed = self.update_records(&plan.records).await;
        // Ignore a failure: stale findings about deleted files are harmless.
        let _unsaved = self.update_findings(plan.notes).await;
        Ok(plan.pruned)
    }

    async fn remove_manifests(&self, plan: &Plan) -> Result<(), Error> {
        self.remove_records(&plan.recorded).await?;
        let paths = plan.pruned.removed.iter().map(|id| manifest_path(id));
        self.store.delete(paths.collect()).await
    }

    /// Decides which files to delete. `earlier` is the plan whose manifests were already deleted to make space for the
    /// lock, or an empty plan. `now` is in Unix seconds.
    async fn plan(
        &self,
        (mode, choose): (Pruning, Selector<'_>),
        earlier: &Plan,
        now: i64,
    ) -> Result<Plan, Error> {
        let (survey, temp_files) = (self.complete_survey().await?, self.temp_files().await?);
        // Check after listing, so that the listings contain no files of a backup that starts after the check.
        let is_idle = self.store.is_idle(MARKER).await;
        let is_old = |written: i64| now - written > ORPHAN_SECONDS;
        let mut plan = Plan::default();
        (plan.pruned.removed, plan.released) = (choose(&survey), earlier.released.clone());
        let has_removed = !earlier.pruned.removed.is_empty();
        if !has_removed {
            self.check_mounted(&survey).await?;
        }
        let removes_any = has_removed || !plan.pruned.removed.is_empty();
        let is_abandoned = |written| match mode {
            Pruning::Routine => removes_any && is_old(written),
            Pruning::Real | Pruning::DryRun => is_idle || is_old(written),
        };
        let mut knows_all_references = !survey.has_renamed;
        // Unreadable manifests may be removed individually, because that deletes no chunks.
        let (removed, is_readable) = (&plan.pruned.removed, |id: &String| {
            survey.get(id).is_some() || survey.missing().any(|missing| missing == id)
        });
        let removes_only_unreadable = !removed.is_empty() && !removed.iter().any(is_readable);
        for unread in survey
            .unread
            .iter()
            .filter(|unread| !plan.pruned.removed.contains(&unread.id))
        {
            knows_all_references = false;
            if !removes_only_unreadable
                && !matches!(unread.error, Error::Damaged { .. } | Error::TooLarge { .. })
            {
                let (id, reason) = (unread.id.clone(), unread.error.to_string());
                return Err(Error::Unknown { id, reason });
            }
        }
        let (mut needed, mut stale_trials) =
            (plan.add_records(&survey)?, survey.findings.trials.clone());
        for backup in &survey.backups {
            let manifest = self.manifest(&backup.id).await?;
            if plan.pruned.removed.contains(&backup.id) {
                plan.released.extend(manifest.chunks());
            } else {
                needed.extend(manifest.chunks());
                stale_trials.remove(&backup.checksum);
                plan.pruned.kept += 1;
            }
        }
        // Keep the chunks of renamed and corrupt manifests, which may yet be repaired.
        let undecoded_ids = survey
            .unread
            .iter()
            .map(|unread| &unread.id)
            .chain(&survey.strays);
        let undecoded_ids =
            Vec::from_iter(undecoded_ids.filter(|id| !plan.pruned.removed.contains(id)));
        for id in undecoded_ids {
            needed.extend(self.scan_chunk_ids(id).await?);
        }
        plan.notes.trials = stale_trials.into_keys().map(|id| (id, None)).collect();
        let mut deleted_damaged_chunks = survey.findings.hurt.clone();
        for (id, metadata) in &survey.listed {
            // Treat a chunk as an orphan only if all references are known. The unreadable part of a manifest may refer
            // to it.
            let is_orphan = knows_all_references && is_abandoned(metadata.written);
            if !needed.contains(id) && (plan.released.contains(id) || is_orphan) {
                plan.files.push(chunk_path(*id));
                plan.pruned.freed_bytes += metadata.bytes;
            } else {
                deleted_damaged_chunks.remove(id);
            }
        }
        if !has_removed {
            plan.check_has_manifests(&survey, self.location())?;
        }
        plan.notes.chunks = deleted_damaged_chunks
            .into_iter()
            .map(|id| (id, false))
            .collect();
        let is_only_copy = |file: &FileMetadata| {
            parse_renamed_chunk_path(&file.path)
                .is_some_and(|id| needed.contains(&id) && !survey.listed.contains_key(&id))
        };
        for temp_file in temp_files
            .into_iter()
            .filter(|temp_file| (is_idle || is_old(temp_file.written)) && !is_only_copy(temp_file))
        {
            plan.files.push(temp_file.path);
            plan.pruned.freed_bytes += temp_file.bytes;
        }
        Ok(plan)
    }

    /// Surveys the repository, but fails if any manifest may be hidden, because its chunks would look unreferenced.
    async fn complete_survey(&self) -> Result<Survey, Error> {
        let published = self.list_records().await?;
        let (ids, others) = self.backups_with(may_hold_manifests).await?;
        for other in others {
            if self.is_misnamed(&other).await? {
                let file = self.store.name(&other.path);
                return Err(Error::Misnamed { file });
            }
        }
        let survey = self.survey_of(ids, published).await?;
        if let Some(file) = &survey.vanished {
            let message = format!(
                "nothing was removed, because {file} is listed but cannot be found: try again, or remove special \
                 characters from its name"
            );
            return Err(self.store.failed(message));
        }
        Ok(survey)
    }

    /// Fails if a manifest directory is empty and a previously tested backup has disappeared.
    ///
    /// A prune removes the test result along with the backup, so a directory that it emptied does not trigger this
    /// check.
    async fn check_mounted(&self, survey: &Survey) -> Result<(), Error> {
        let mut unmatched_trials = survey.findings.trials.clone();
        for backup in &survey.backups {
            unmatched_trials.remove(&backup.checksum);
        }
        if unmatched_trials.is_empty() {
            return Ok(());
        }
        let empty = self.store.empty_folder(BACKUPS, may_hold_manifests).await?;
        let empty = empty.map(|path| self.store.name(&path));
        empty.map_or(Ok(()), |folder| Err(Error::EmptyFolder { folder }))
    }

    /// Returns whether a file with the wrong extension is a valid manifest, or is named after one and cannot be
    /// inspected.
    async fn is_misnamed(&self, file: &FileMetadata) -> Result<bool, Error> {
        let path = file.path.as_str();
        if file.bytes < HEAD_BYTES as u64
            || temp_file_target(path).is_some_and(|target| target.ends_with(EXTENSION))
        {
            return Ok(false);
        }
        let extra_suffix = path.rsplit_once(EXTENSION).map(|parts| parts.1);
        if extra_suffix.is_some_and(|suffix| COMPRESSED.contains(&suffix)) {
            return Ok(true);
        }
        match self.store.get(path, MAX_MANIFEST_BYTES).await {
            Ok(bytes) => {
                let body = envelope(None, path, path).body(&bytes);
                Ok(!matches!(body, Err(Error::Damaged { .. })))
            }
            Err(Error::Unreadable { .. }) => Ok(extra_suffix.is_some()),
            Err(error) if error.is_of_a_file() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Lists unfinished temporary files. S3 has none.
    async fn temp_files(&self) -> Result<Vec<FileMetadata>, Error> {
        let is_ours = |path: &str| {
            parse_chunk_path(path).is_some()
                || path.ends_with(EXTENSION)
                || path.ends_with(RECORD_EXTENSION)
                || [MARKER, FINDINGS, COMPLETE].contains(&path)
        };
        let is_temp_file = |file: &FileMetadata| temp_file_target(&file.path).is_some_and(is_ours);
        let mut temp_files = self.store.list_top().await?;
        temp_files.retain(is_temp_file);
        if let Location::Folder(_) = self.location() {
            for folder in [BACKUPS, CHUNKS, PUBLISHED] {
                let mut files = self.store.list(folder);
                while let Some(file) = files.try_next().await? {
                    temp_files.extend(Some(file).filter(is_temp_file));
                }
            }
        }
        Ok(temp_files)
    }
}

/// Returns `false` for hidden directories and `lost+found`, which belong to the file system.
fn may_hold_manifests(path: &str) -> bool {
    !path.contains("/.") && !path.ends_with("/lost+found")
}
