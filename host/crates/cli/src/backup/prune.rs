//! `coracle backup prune`: removes old backups.

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use clap::{ArgGroup, Args};
use coracle_backup::{Pruned, Pruning, Survey};
use coracle_contract::printable;
use coracle_driver::backups::{Catalog, OwnedBackup, Series};
use indicatif::HumanBytes;

use super::selection::{LocationArgs, warn_about_stray_files};
use super::verify::with_local_verifier;
use crate::failure::Exit;
use crate::{Failure, Global, console, progress};
use coracle_node::backup::catalog::{Contents, catalog_of};

#[derive(Debug, Args)]
#[command(
    group(ArgGroup::new("what").required(true).args(["keep", "id", "all"])),
    after_help = "\
--keep applies separately to the backups of each cluster, tenant and fsm. Scheduled backups and backups that
lack an fsm are also counted separately. Damaged backups and copies are not counted. The newest backup is
verified before any is removed, and the newest restorable backup is always kept. Files left by interrupted
runs are removed too (in S3, after one day).

Examples:
  coracle backup prune backups --keep 7 --dry-run
  coracle backup prune backups --id 20260301T020000.000Z-1a2b
  coracle backup prune backups --cluster c-57508239 --all"
)]
pub(super) struct Prune {
    #[command(flatten)]
    place: LocationArgs,
    /// The number of most recent backups to keep
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroU32>,
    /// Remove this backup, even if it is the only one; may be repeated
    #[arg(long, value_name = "ID", conflicts_with = "cluster")]
    id: Vec<String>,
    /// Prune only the backups of this cluster, named as in `coracle backup list`
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// Remove all backups of the cluster given by --cluster
    #[arg(long, requires = "cluster")]
    all: bool,
    /// Allow --all even if another cluster was restored from these backups
    #[arg(long, requires = "all")]
    ancestor: bool,
    /// Show what would be removed, and change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Prune {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let contents = self.place.contents().await?;
        if self.dry_run {
            contents.repository.keep_notes_in_memory();
        }
        warn_about_stray_files(&contents);
        let named = self.named(&contents)?;
        let (repository, mut spared) = (contents.repository.clone(), Vec::new());
        if let Some(keep) = self.keep {
            spared = self.verify_retained_backups(contents, keep).await?;
        }
        let choose = |survey: &Survey| match self.keep {
            Some(keep) => {
                let catalog = catalog_of(survey);
                let expired = self
                    .series(&catalog)
                    .flat_map(|series| series.to_prune(keep));
                let may_go =
                    |id: &String| !spared.contains(id) && !survey.link_targets.contains(id);
                Vec::from_iter(expired.filter(may_go))
            }
            None => named.clone(),
        };
        let how = if self.dry_run {
            Pruning::DryRun
        } else {
            Pruning::Real
        };
        let pruned = progress::during("pruning", repository.remove(how, &choose)).await?;
        self.show(global, &pruned)?;
        spared.first().map_or(Ok(()), |id| {
            let message = format!(
                "neither {} nor any earlier backup in its series can be restored on this machine, so all of \
                 them were kept",
                printable(id)
            );
            Err(Failure::other(message)
                .hint("take a new backup, or remove unwanted backups with --id"))
        })
    }

    fn show(&self, global: &Global, pruned: &Pruned) -> Result<(), Failure> {
        if global.json() {
            return console::json(pruned);
        }
        let (removed, kept, freed) = (
            pruned.removed.len(),
            pruned.kept,
            HumanBytes(pruned.freed_bytes),
        );
        console::message(&match self.dry_run {
            true => format!("{removed} would be removed, {kept} kept, {freed} freed"),
            false => format!("{removed} removed, {kept} kept, {freed} freed"),
        });
        pruned
            .removed
            .iter()
            .try_for_each(|id| console::data(&printable(id)))
    }

    /// Returns the ids of the backups that `--id` or `--cluster` selects.
    fn named(&self, contents: &Contents) -> Result<Vec<String>, Failure> {
        let absent = |what: String| {
            let message = format!(
                "{} has no {}",
                contents.repository.location(),
                printable(&what)
            );
            Failure::new(Exit::NotFound, message).hint("see `coracle backup list`")
        };
        let survey = &contents.survey;
        let exists = |id: &&String| {
            survey.get(id).is_some()
                || survey.unread.iter().any(|backup| backup.id == **id)
                || survey.strays.contains(id)
                || survey.missing().any(|missing| missing == *id)
        };
        if let Some(id) = self.id.iter().find(|id| !exists(id)) {
            return Err(absent(format!("backup {id}")));
        }
        let Some(cluster) = &self.cluster else {
            let mut seen = BTreeSet::new();
            let distinct = self.id.iter().filter(|id| seen.insert(*id));
            return Ok(distinct.cloned().collect());
        };
        let all = contents.catalog.backups().iter();
        let cluster_backups =
            Vec::from_iter(all.filter(|backup| Contents::is_named(&backup.owner, Some(cluster))));
        let first = cluster_backups
            .first()
            .ok_or_else(|| absent(format!("backups of {cluster}")))?;
        if self.all
            && cluster_backups
                .iter()
                .any(|backup| backup.owner != first.owner)
        {
            let message = format!("several clusters are called {}", printable(cluster));
            return Err(Failure::usage(message)
                .hint("specify the cluster exactly as `coracle backup list` shows it"));
        }
        let is_successor = |backup: &&OwnedBackup| {
            let ancestors = contents.catalog.ancestors(&backup.owner);
            ancestors.iter().any(|ancestor| ancestor.0 == first.owner)
        };
        // The ancestor is the cluster from which another was restored. After a restore drill that is the production
        // cluster, so removing all of its backups requires `--ancestor`.
        if self.all
            && !self.ancestor
            && let Some(successor) = contents.catalog.backups().iter().find(is_successor)
        {
            let [named, successor] =
                [*first, successor].map(|backup| Contents::label(&backup.owner));
            let message = format!(
                "{named} is the cluster from which {successor} was restored; nothing was removed"
            );
            return Err(Failure::usage(message).hint(&format!(
                "to clean up after a restore drill, specify {successor}; if {named} no longer exists, add \
                 --ancestor"
            )));
        }
        Ok(cluster_backups
            .iter()
            .map(|backup| backup.listing.id.clone())
            .collect())
    }

    fn series<'a>(&'a self, catalog: &'a Catalog) -> impl Iterator<Item = Series<'a>> {
        let all = catalog.series().into_iter();
        all.filter(|series| Contents::is_named(&series.newest().owner, self.cluster.as_deref()))
    }

    /// Verifies each series that exceeds `keep`, from the newest backup backwards, until a backup restores. Earlier
    /// results are not trusted, because a backup may have been damaged since.
    ///
    /// Returns the backup ids of the series in which no backup restores.
    async fn verify_retained_backups(
        &self,
        contents: Contents,
        keep: NonZeroU32,
    ) -> Result<Vec<String>, Failure> {
        let too_long = self
            .series(&contents.catalog)
            .filter(|series| series.exceeds(keep));
        let all = Vec::from_iter(
            too_long.map(|series| Vec::from_iter(series.whole().map(|backup| backup.id.clone()))),
        );
        if all.is_empty() {
            return Ok(Vec::new());
        }
        with_local_verifier(contents, None, move |verifier| {
            let mut restores = |id: &String| {
                let error = verifier.verify(id, None).fsms.err();
                let warn = |error: &_| {
                    console::message(&format!(
                        "warning: cannot restore {}: {error}",
                        printable(id)
                    ))
                };
                error.inspect(warn).is_none()
            };
            Ok(all
                .into_iter()
                .filter(|ids| !ids.iter().any(&mut restores))
                .flatten()
                .collect())
        })
        .await
    }
}
