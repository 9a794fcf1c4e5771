//! Selects the backups to prune, and those to verify first.

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use super::catalog::{Catalog, Listing, OwnedBackup, VerificationStatus};
use crate::directory::BackupSchedule;

/// The last verified backup is retained even beyond the retention count. If the newest backup is at most this large, it
/// is verified ahead of schedule so that the older one can be pruned.
const SMALL_BYTES: u64 = 64 << 20;

const MICROS_PER_SECOND: u64 = 1_000_000;

/// Backups that share a retention count, newest first. They have the same cluster, scope and tenant, and agree in
/// whether they are scheduled and complete.
#[derive(Debug)]
pub struct Series<'a>(Vec<&'a OwnedBackup>);

impl Catalog {
    /// Groups all backups except copies into series.
    pub fn series(&self) -> Vec<Series<'_>> {
        let mut all = Vec::<Series<'_>>::new();
        for backup in self
            .backups()
            .iter()
            .filter(|backup| !backup.listing.is_copy)
        {
            match all
                .iter_mut()
                .find(|series| is_same_series(series.newest(), backup))
            {
                Some(series) => series.0.push(backup),
                None => all.push(Series(vec![backup])),
            }
        }
        all
    }
}

fn is_same_series(newer: &OwnedBackup, older: &OwnedBackup) -> bool {
    let kind = |listing: &Listing| {
        (
            listing.scope.clone(),
            listing.is_scheduled,
            listing.is_complete,
        )
    };
    newer.owner == older.owner
        && kind(&newer.listing) == kind(&older.listing)
        && is_same_tenant(&newer.listing, &older.listing)
}

/// A tenant's name can be reused. A backup without an id belongs to the tenant that existed when it was taken.
fn is_same_tenant(newer: &Listing, older: &Listing) -> bool {
    match (older.tenant_id, older.tenant_created, newer.tenant_created) {
        (Some(id), _, _) => newer.tenant_id == Some(id),
        (None, _, None) => true,
        (None, Some(saved), Some(created)) => saved == created,
        (None, None, Some(created)) => created <= older.time,
    }
}

impl<'a> Series<'a> {
    pub fn newest(&self) -> &'a OwnedBackup {
        self.0[0]
    }

    /// Returns the newest backup whose status is at least `least`.
    pub fn newest_with(&self, least: VerificationStatus) -> Option<&'a Listing> {
        self.position(least).map(|at| &self.0[at].listing)
    }

    /// Returns the undamaged backups, newest first.
    pub fn whole(&self) -> impl Iterator<Item = &'a Listing> {
        let all = self.0.iter().map(|backup| &backup.listing);
        all.filter(|listing| listing.soundness != VerificationStatus::Hurt)
    }

    /// Returns true if the series has backups beyond the newest `keep`.
    pub fn exceeds(&self, keep: NonZeroU32) -> bool {
        self.retention_end(keep) < self.0.len()
    }

    /// Returns the ids of the backups to prune, newest first.
    ///
    /// The newest backup that is known to restore is kept. If there is none, or a later one has failed, untested
    /// candidates are kept too. So are the newest copies of every fsm that a remaining backup failed to save.
    pub fn to_prune(&self, keep: NonZeroU32) -> Vec<String> {
        let newest_readable = self.position(VerificationStatus::Read);
        let spared = [newest_readable, self.position(VerificationStatus::Verified)];
        let is_fallback =
            |at| self.has_failed_before(newest_readable) && Some(at) < newest_readable;
        let can_prune = |(at, backup): &(usize, &&OwnedBackup)| match backup.listing.soundness {
            VerificationStatus::Failed => true,
            VerificationStatus::Hurt => newest_readable.is_some(),
            VerificationStatus::Untried => newest_readable.is_some() && !is_fallback(*at),
            VerificationStatus::Read | VerificationStatus::Verified => !spared.contains(&Some(*at)),
        };
        let beyond = self.0.iter().enumerate().skip(self.retention_end(keep));
        let expired: BTreeSet<usize> = beyond.filter(can_prune).map(|(at, _)| at).collect();
        let remaining = (0..self.0.len()).filter(|at| !expired.contains(at));
        let missing: BTreeSet<&String> = remaining
            .flat_map(|at| &self.0[at].listing.missing)
            .collect();
        let needed: BTreeSet<usize> = missing
            .into_iter()
            .flat_map(|fsm| self.newest_copies(fsm))
            .collect();
        expired
            .difference(&needed)
            .map(|at| self.0[*at].listing.id.clone())
            .collect()
    }

    /// Returns the positions of an fsm's newest copy, its newest undamaged copy, and its newest checked copy.
    ///
    /// A damaged backup counts, because the damage may affect only other fsms.
    fn newest_copies(&self, fsm: &str) -> impl Iterator<Item = usize> {
        let levels = [
            VerificationStatus::Hurt,
            VerificationStatus::Untried,
            VerificationStatus::Read,
        ];
        levels.into_iter().filter_map(move |least| {
            let mut listings = self.0.iter().map(|backup| &backup.listing);
            listings.position(|listing| listing.soundness >= least && listing.saved.contains(fsm))
        })
    }

    /// Returns the backup to verify now, if any. `is_full` is true if the repository is full.
    pub(super) fn to_verify(
        &self,
        schedule: &BackupSchedule,
        interval_seconds: u64,
        is_full: bool,
    ) -> Option<&'a Listing> {
        let untried = |listing: &&Listing| listing.soundness == VerificationStatus::Untried;
        let newest = self.whole().next().filter(untried)?;
        let Some(at) = self.position(VerificationStatus::Read) else {
            return Some(newest);
        };
        // Start times vary slightly, so verify in the run nearest to the due time.
        let tolerance = (schedule.every_seconds / 2).min(interval_seconds);
        let age = newest.time.checked_sub(self.0[at].listing.time);
        let is_due = age.is_none_or(|age| age / MICROS_PER_SECOND >= interval_seconds - tolerance);
        let blocks_pruning =
            at >= self.retention_end(schedule.keep) && (is_full || newest.bytes <= SMALL_BYTES);
        (is_due || blocks_pruning || self.has_failed_before(Some(at))).then_some(newest)
    }

    /// Returns the backups that are damaged or failed to restore.
    pub(super) fn damaged(&self) -> impl Iterator<Item = &'a Listing> {
        let all = self.0.iter().map(|backup| &backup.listing);
        all.filter(|listing| listing.soundness <= VerificationStatus::Failed)
    }

    fn position(&self, least: VerificationStatus) -> Option<usize> {
        self.0
            .iter()
            .position(|backup| backup.listing.soundness >= least)
    }

    /// Returns true if a backup newer than the one at position `end` has failed to restore. `None` checks all backups.
    fn has_failed_before(&self, end: Option<usize>) -> bool {
        let mut newer = self.0.iter().take(end.unwrap_or(usize::MAX));
        newer.any(|backup| backup.listing.soundness == VerificationStatus::Failed)
    }

    /// Returns the position after the newest `keep` undamaged backups.
    fn retention_end(&self, keep: NonZeroU32) -> usize {
        let all = self.0.iter().enumerate();
        let mut counted =
            all.filter(|(_, backup)| backup.listing.soundness > VerificationStatus::Hurt);
        let last = counted.nth(keep.get() as usize - 1);
        last.map_or(self.0.len(), |(at, _)| at + 1)
    }
}
