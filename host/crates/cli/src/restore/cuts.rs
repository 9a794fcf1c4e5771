//! Restores each cut, a set of linked fsms, as a unit. Linked fsms stay consistent only if all or none are restored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coracle_backup::{Inventory, LinkRecord};
use coracle_client::{
    BackupOf, Client, Code, FsmToCreate, FsmToRestore, LinkToRestore, OperationInfo, RestoreFsms,
};
use coracle_contract::printable;
use coracle_driver::directory::tenant_of;
use coracle_node::backup::links::linked_sets;
use coracle_node::backup::saved::Saved;

use super::dependencies::Dependencies;
use super::operation::{self, Attempt};
use super::plan::{Job, Step, creation_request};
use super::tenant_identity::TenantIds;
use super::upload::Uploads;
use super::{links, stepwise};
use crate::{Exit, Failure, console};

/// Groups the jobs by their links in the backup. Fsms that were linked since then belong together too, because they
/// may have exchanged messages.
async fn group_linked_jobs<'j, 'a>(
    client: &Client,
    saved: &Saved,
    jobs: &'j mut [Job<'a>],
) -> Result<Vec<Vec<&'j mut Job<'a>>>, Failure> {
    let mut links = saved.inventory.links.clone();
    let replaced = jobs
        .iter()
        .filter(|job| jobs.len() > 1 && job.result == Step::Replaced);
    for tenant in BTreeSet::from_iter(replaced.map(|job| tenant_of(job.fsm))) {
        let mut scope = BackupOf::default();
        scope.tenant = Some(tenant.to_owned());
        let current: Inventory = client.backup_inventory(&scope).await?;
        links.extend(current.links);
    }
    let mut jobs = BTreeMap::from_iter(jobs.iter_mut().map(|job| (job.saved_as, job)));
    // Pair each fsm with itself, so that an fsm without links forms its own set.
    let self_links = jobs.keys().map(|name| [*name, *name]);
    let sets = linked_sets(links.iter().filter_map(LinkRecord::ends).chain(self_links));
    let cuts = sets.iter().map(|set| {
        set.iter()
            .filter_map(|name| jobs.remove(name.as_str()))
            .collect()
    });
    Ok(cuts.collect())
}

/// Restores the cuts of one backup.
pub(super) struct CutRestorer<'a> {
    pub(super) client: &'a Client,
    pub(super) saved: &'a Arc<Saved>,
    pub(super) dependencies: Dependencies<'a>,
    pub(super) uploads: &'a Uploads<'a>,
    /// Whether to restore links. A link grants permission to send, so an untrusted backup must not create one.
    pub(super) may_link: bool,
    pub(super) tenant_ids: TenantIds,
}

impl CutRestorer<'_> {
    /// Restores the cuts in turn, and collects the failures of single cuts. An error ends the whole restore.
    pub(super) async fn restore_all(
        &mut self,
        jobs: &mut [Job<'_>],
        failures: &mut Vec<Failure>,
    ) -> Result<(), Failure> {
        self.stage_all(jobs).await?;
        for mut cut in group_linked_jobs(self.client, self.saved, jobs).await? {
            match self.restore(&mut cut).await {
                Err(failure) if failure.is_outage() => return Err(failure),
                restored => failures.extend(restored.err()),
            }
            cut.iter().for_each(|job| self.uploads.release(job));
        }
        Ok(())
    }

    /// Stages all plugins and states before any fsm changes, so that a concurrent prune cannot leave the restore half
    /// done.
    async fn stage_all(&mut self, jobs: &[Job<'_>]) -> Result<(), Failure> {
        for job in jobs.iter().filter(|job| job.needs_state()) {
            let staged = async {
                self.dependencies
                    .stage_plugin_of(job.fsm, job.saved.plugin())
                    .await?;
                self.uploads.stage(self.client, self.saved, job).await
            };
            match staged.await {
                Err(failure) if failure.has_code(Code::DiskFull) => {
                    console::message(
                        "warning: the node lacks the disk space for all states at once: do not prune the backup \
                         until the restore has finished",
                    );
                    break;
                }
                Err(failure) if failure.is_outage() || !failure.is_answer() => {
                    return Err(failure.at(job.fsm));
                }
                // The same error recurs when this fsm is restored, and then fails only its cut.
                _ => {}
            }
        }
        Ok(())
    }

    /// Restores one cut, and records the result in its jobs.
    async fn restore(&mut self, cut: &mut [&mut Job<'_>]) -> Result<(), Failure> {
        let is_blocked = cut.iter().any(|job| job.result == Step::Failed);
        let mut restored = Ok(());
        if !is_blocked && cut.iter().any(|job| job.needs_state()) {
            restored = self.restore_states(cut).await;
        }
        let cause = cut
            .iter()
            .find(|job| job.result == Step::Failed)
            .map(|job| job.fsm);
        for job in cut.iter_mut().filter(|job| job.needs_state()) {
            (job.result, job.stopped_by) = (Step::Failed, cause);
        }
        restored.map_err(|failure| match cause {
            Some(fsm) => failure.at(fsm),
            None => failure.at(&Vec::from_iter(cut.iter().map(|job| job.fsm)).join(", ")),
        })?;
        for job in cut {
            self.finish(job)
                .await
                .map_err(|failure| failure.at(job.fsm))?;
        }
        Ok(())
    }

    async fn restore_states(&mut self, cut: &mut [&mut Job<'_>]) -> Result<(), Failure> {
        let (client, saved) = (self.client, self.saved);
        let (mut request, mut bytes) = (RestoreFsms::default(), 0_u64);
        let pending_jobs =
            Vec::from_iter(cut.iter().map(|job| &**job).filter(|job| job.needs_state()));
        for job in &pending_jobs {
            self.dependencies
                .upload_plugin_of(job.fsm, job.saved.plugin())
                .await?;
            request.tenant_id = self.tenant_ids.get(tenant_of(job.fsm)).copied();
            self.uploads.stage(client, saved, job).await?;
            request.fsms.push(self.build_target(job).await?);
            bytes = bytes.saturating_add(job.saved.chunks.bytes);
        }
        // The saved links are valid only if every fsm of the set is restored, under its original name.
        if self.may_link
            && cut
                .iter()
                .all(|job| job.needs_state() && job.fsm == job.saved_as)
        {
            request.links = open_links(saved, &pending_jobs);
        }
        match operation::restore(client, &request, bytes).await? {
            Attempt::Ended(operation) => record_outcome(cut, &operation)?,
            Attempt::Unsupported(reason) if cut.iter().any(|job| job.is_copy()) => {
                let message = format!(
                    "the cluster cannot start a copy paused: {}",
                    printable(&reason)
                );
                return Err(Failure::new(Exit::Conflict, message));
            }
            Attempt::Unsupported(reason) => {
                return stepwise::restore(client, saved, cut, self.uploads, &reason).await;
            }
        }
        for target in &request.fsms {
            warn_if_replica_count_unset(client, target).await;
        }
        links::wait_until_open(client, &request.links).await
    }

    async fn build_target(&self, job: &Job<'_>) -> Result<FsmToRestore, Failure> {
        let mut target = FsmToRestore::new(job.fsm, self.uploads.digest_of(job));
        target.fresh = job.result != Step::Replaced;
        target.group = job.existing.as_ref().map(|fsm| fsm.group);
        target.paused = job.is_copy();
        target.hooks = self.saved.hooks(job.saved_as);
        if job.result == Step::Created {
            let index = self.saved.index_above(job.saved.header.last.index)?;
            let mut create = FsmToCreate::new(creation_request(job.saved), index);
            create.replicas = self.saved.replicas(job.saved_as);
            create.placement = self.dependencies.placement(job.saved_as).await?;
            target.create = Some(create);
        }
        Ok(target)
    }

    /// Sets an fsm's placement unless the atomic restore has done so, and warns about properties that were not
    /// restored.
    async fn finish(&self, job: &mut Job<'_>) -> Result<(), Failure> {
        let (name, saved_index) = (job.fsm, job.saved.header.last.index);
        if let Some(index) = job.index.filter(|index| *index <= saved_index) {
            console::message(&format!(
                "warning: the log index of {name} is {index}, but was {saved_index} in the backup, so fencing \
                 tokens may repeat; to prevent that, {}",
                crate::snapshot::raise_index_advice(name, saved_index)
            ));
        }
        if matches!(job.result, Step::Created | Step::Filled | Step::Placed) {
            let is_placed = self.dependencies.place(job.saved_as, name).await?;
            if !is_placed && job.result == Step::Placed {
                job.result = Step::Kept;
            }
        }
        Ok(())
    }
}

fn open_links(saved: &Saved, cut: &[&Job<'_>]) -> Vec<LinkToRestore> {
    let names = BTreeSet::from_iter(cut.iter().map(|job| job.saved_as));
    let links = saved.open_links().filter_map(|record| {
        let [from, to] = record.ends().filter(|[from, _]| names.contains(from))?;
        let mut link = LinkToRestore::default();
        (link.from, link.to) = (from.to_owned(), to.to_owned());
        (link.name, link.queue_bytes) = (record.name.clone(), record.queue_bytes);
        Some(link)
    });
    links.collect()
}

fn record_outcome(cut: &mut [&mut Job<'_>], operation: &OperationInfo) -> Result<(), Failure> {
    for job in cut.iter_mut() {
        job.index = operation.indexes.get(job.fsm).copied();
    }
    let Some(error) = operation::error_of(operation) else {
        return Ok(());
    };
    let Some(job) = cut
        .iter_mut()
        .find(|job| operation.failed_fsm.as_deref() == Some(job.fsm))
    else {
        return Err(error.into());
    };
    job.result = Step::Failed;
    Err(job.refusal(error))
}

async fn warn_if_replica_count_unset(client: &Client, target: &FsmToRestore) {
    let name = &target.fsm;
    if let Some(count) = target.create.as_ref().and_then(|create| create.replicas)
        && client
            .replicas(name)
            .await
            .is_ok_and(|placed| placed.replicas.is_none())
    {
        console::message(&format!(
            "warning: cannot set the number of replicas of {name} to {count}; see `coracle fsm place`"
        ));
    }
}
