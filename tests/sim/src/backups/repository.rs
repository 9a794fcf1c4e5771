//! A simulated backup repository that tracks the true state of each backup and checks every operation.

use std::collections::BTreeMap;

use coracle_driver::backups::{Catalog, Listing, Report, VerificationStatus};
use coracle_driver::directory::BackupStep;

use super::Outcome;

#[derive(Debug, Clone)]
pub(super) struct Stored {
    pub(super) listing: Listing,
    pub(super) cluster: usize,
    /// The backup's position in the true order of creation, starting at 1.
    pub(super) number: u64,
    /// Whether the file is damaged, even if no scheduler has detected that.
    pub(super) is_damaged: bool,
    /// The backup was wrong when it was written.
    is_wrong: bool,
}

#[derive(Debug, Default)]
pub(super) struct Repository {
    /// The backups, oldest first except for copies.
    pub(super) backups: Vec<Stored>,
    pub(super) taken: u64,
    /// The maximum number of backups that fit.
    pub(super) room: Option<usize>,
    /// Each backup that was ever test-restored, and whether the restore succeeded.
    trials: BTreeMap<String, (Stored, bool)>,
}

impl Stored {
    /// Returns true if the schedule of this cluster has written this file.
    pub(super) fn is_of(&self, cluster: usize) -> bool {
        self.cluster == cluster && self.listing.is_scheduled && !self.listing.is_copy
    }
}

impl Repository {
    pub(super) fn catalog(&self) -> Catalog {
        Catalog::new(
            self.backups
                .iter()
                .map(|backup| backup.listing.clone())
                .collect(),
        )
    }

    pub(super) fn get(&self, id: &str) -> Option<&Stored> {
        self.backups.iter().find(|backup| backup.listing.id == id)
    }

    /// Stores a backup. Returns false if the repository is full.
    pub(super) fn add(&mut self, cluster: usize, listing: Listing, is_wrong: bool) -> bool {
        if self
            .room
            .is_some_and(|capacity| self.backups.len() >= capacity)
        {
            return false;
        }
        self.taken += 1;
        let (number, is_damaged) = (self.taken, false);
        self.backups.push(Stored {
            listing,
            cluster,
            number,
            is_damaged,
            is_wrong,
        });
        true
    }

    pub(super) fn copy(&mut self, at: usize) {
        let mut copy = self.backups[at].clone();
        (copy.listing.id, copy.listing.is_copy) =
            (format!("~{}-{}", self.backups.len(), self.taken), true);
        if self.get(&copy.listing.id).is_none() {
            self.backups.push(copy);
        }
    }

    pub(super) fn verify(&mut self, id: &str) -> Report {
        let Some(it) = self
            .backups
            .iter_mut()
            .find(|backup| backup.listing.id == id)
        else {
            return Report::Failed("it has gone".into());
        };
        it.listing.soundness = match (it.is_damaged, it.is_wrong) {
            (true, _) => VerificationStatus::Hurt,
            (false, true) => VerificationStatus::Failed,
            (false, false) => VerificationStatus::Verified,
        };
        let has_worked = it.listing.soundness == VerificationStatus::Verified;
        self.trials
            .entry(id.to_owned())
            .or_insert((it.clone(), has_worked));
        match has_worked {
            true => Report::Done,
            false => Report::Failed("it does not restore".into()),
        }
    }

    /// Prunes backups for a cluster. Fails if the retention rules require any of them to be kept.
    pub(super) fn remove(
        &mut self,
        ids: Vec<String>,
        (cluster, keep): (usize, usize),
    ) -> Result<Report, String> {
        let (gone, kept): (Vec<_>, Vec<_>) = self
            .backups
            .drain(..)
            .partition(|backup| ids.contains(&backup.listing.id));
        for it in &gone {
            let alike = |other: &&Stored| {
                other.is_of(cluster) && other.listing.is_complete == it.listing.is_complete
            };
            let stay = Vec::from_iter(kept.iter().filter(alike));
            let newer = |wanted: &dyn Fn(VerificationStatus) -> bool| {
                stay.iter()
                    .filter(|other| other.number > it.number && wanted(other.listing.soundness))
                    .count()
            };
            let (is_verified, has_failed) = (
                |status| status == VerificationStatus::Verified,
                |status| status == VerificationStatus::Failed,
            );
            let was = it.listing.soundness;
            let rules = [
                (it.is_of(cluster), "it is not its own"),
                (
                    newer(&|it| it != VerificationStatus::Hurt) >= keep,
                    "too few newer ones stay",
                ),
                (
                    has_failed(was)
                        || stay
                            .iter()
                            .any(|backup| is_verified(backup.listing.soundness)),
                    "none that stays is known to restore",
                ),
                (
                    !is_verified(was) || newer(&is_verified) > 0,
                    "it is the newest that is known to restore",
                ),
                (
                    was != VerificationStatus::Untried
                        || newer(&has_failed) == 0
                        || newer(&is_verified) > 0,
                    "it may be the last sound one",
                ),
            ];
            if let Some((_, rule)) = rules.into_iter().find(|rule| !rule.0) {
                return Err(format!(
                    "cluster {cluster} prunes backup {}, though {rule}",
                    it.number
                ));
            }
        }
        self.backups = kept;
        Ok(Report::Pruned(ids, gone.len() as u64))
    }

    /// Checks that a recorded step does not report a bad backup as good.
    pub(super) fn check_record(&self, cluster: usize, step: &BackupStep) -> Outcome {
        let is_true = match step {
            BackupStep::End(_, outcome) if outcome.error.is_none() => {
                outcome.backup.as_ref().is_some_and(|id| {
                    self.get(id).is_none_or(|backup| backup.listing.is_complete)
                        && self.trials.get(id).is_none_or(|trial| trial.1)
                })
            }
            BackupStep::Verified(_, found) => found.time.is_none_or(|time| {
                let mut good = self
                    .trials
                    .values()
                    .filter(|trial| trial.1)
                    .map(|trial| &trial.0);
                good.any(|stored| {
                    stored.is_of(cluster)
                        && stored.listing.is_complete
                        && stored.listing.time / 1_000_000 == time
                })
            }),
            _ => true,
        };
        is_true
            .then_some(())
            .ok_or_else(|| format!("cluster {cluster} records what is not so: {step:?}"))
    }
}
