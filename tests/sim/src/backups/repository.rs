//! A repository that knows the truth about its backups, and judges what is done to them.

use std::collections::BTreeMap;

use coracle_driver::backups::{Catalog, Listing, Report, VerificationStatus};
use coracle_driver::directory::BackupStep;

use super::Outcome;

#[derive(Debug, Clone)]
pub(super) struct Stored {
    pub(super) listing: Listing,
    pub(super) cluster: usize,
    /// The backup's place in the order in which all were really taken, from 1.
    pub(super) number: u64,
    /// The file is damaged, whether anybody knows of that or not.
    pub(super) is_damaged: bool,
    /// The backup was wrong when it was written.
    is_wrong: bool,
}

#[derive(Debug, Default)]
pub(super) struct Repository {
    /// The oldest first, but for copies.
    pub(super) backups: Vec<Stored>,
    pub(super) taken: u64,
    /// Backups for which there is room.
    pub(super) room: Option<usize>,
    /// Each backup that was ever restored on trial, and whether that worked.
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
        Catalog::new(self.backups.iter().map(|it| it.listing.clone()).collect())
    }

    pub(super) fn get(&self, id: &str) -> Option<&Stored> {
        self.backups.iter().find(|it| it.listing.id == id)
    }

    /// Stores a backup, and returns false if there is no room.
    pub(super) fn add(&mut self, cluster: usize, listing: Listing, is_wrong: bool) -> bool {
        if self.room.is_some_and(|it| self.backups.len() >= it) {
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
        let Some(it) = self.backups.iter_mut().find(|it| it.listing.id == id) else {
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

    /// Prunes backups for a cluster that keeps so many, and fails if one of them had to stay.
    pub(super) fn remove(
        &mut self,
        ids: Vec<String>,
        (cluster, keep): (usize, usize),
    ) -> Result<Report, String> {
        let (gone, kept): (Vec<_>, Vec<_>) = self
            .backups
            .drain(..)
            .partition(|it| ids.contains(&it.listing.id));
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
                |it| it == VerificationStatus::Verified,
                |it| it == VerificationStatus::Failed,
            );
            let was = it.listing.soundness;
            let rules = [
                (it.is_of(cluster), "it is not its own"),
                (
                    newer(&|it| it != VerificationStatus::Hurt) >= keep,
                    "too few newer ones stay",
                ),
                (
                    has_failed(was) || stay.iter().any(|it| is_verified(it.listing.soundness)),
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
            if let Some((_, rule)) = rules.into_iter().find(|it| !it.0) {
                return Err(format!(
                    "cluster {cluster} prunes backup {}, though {rule}",
                    it.number
                ));
            }
        }
        self.backups = kept;
        Ok(Report::Pruned(ids, gone.len() as u64))
    }

    /// Nothing is called good that is not.
    pub(super) fn check_record(&self, cluster: usize, step: &BackupStep) -> Outcome {
        let is_true = match step {
            BackupStep::End(_, outcome) if outcome.error.is_none() => {
                outcome.backup.as_ref().is_some_and(|id| {
                    self.get(id).is_none_or(|it| it.listing.is_complete)
                        && self.trials.get(id).is_none_or(|it| it.1)
                })
            }
            BackupStep::Verified(_, found) => found.time.is_none_or(|time| {
                let mut good = self.trials.values().filter(|it| it.1).map(|it| &it.0);
                good.any(|it| {
                    it.is_of(cluster)
                        && it.listing.is_complete
                        && it.listing.time / 1_000_000 == time
                })
            }),
            _ => true,
        };
        is_true
            .then_some(())
            .ok_or_else(|| format!("cluster {cluster} records what is not so: {step:?}"))
    }
}
