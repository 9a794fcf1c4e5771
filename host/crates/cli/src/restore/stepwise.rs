//! Restores a cut (a set of linked fsms) one fsm at a time. This is the fallback for a cluster that cannot enable the
//! feature `operations`, which provides atomic restores.

use std::sync::Arc;

use coracle_client::{Client, ClientError, Code, DigestHex, Restore};
use coracle_contract::printable;
use coracle_node::backup::saved::Saved;

use super::awaiting::{self, is_awaiting};
use super::plan::{Job, Step, creation_request};
use super::upload::Uploads;
use super::{single, trial};
use crate::{Failure, console};

/// Restores the fsms of a cut, whose states are all uploaded. `reason` explains why an atomic restore is impossible.
pub(super) async fn restore(
    client: &Client,
    saved: &Arc<Saved>,
    cut: &mut [&mut Job<'_>],
    uploads: &Uploads<'_>,
    reason: &str,
) -> Result<(), Failure> {
    let mut jobs = Vec::from_iter(cut.iter_mut().filter(|job| job.needs_state()));
    if jobs.len() > 1 {
        console::message(&format!(
            "warning: linked fsms are restored one at a time, so an interruption leaves them inconsistent: {}",
            printable(reason)
        ));
        for job in &mut jobs {
            let tried = trial::check_limits(saved, job).await;
            tried.inspect_err(|_| job.result = Step::Failed)?;
        }
    }
    // Restore the fsms that are most likely to fail first, before any state is overwritten.
    jobs.sort_by_key(|job| (!job.has_other_plugin(), job.result == Step::Replaced));
    let mut restored = Vec::new();
    for job in jobs {
        match restore_one(job, client, saved, uploads.digest_of(job)).await {
            Ok(index) => job.index = Some(index),
            Err(failure) => {
                job.result = Step::Failed;
                return Err(with_partial_restore_hint(failure, &restored));
            }
        }
        restored.push(job.fsm);
        for (hook, options) in saved.hooks(job.saved_as) {
            let order = if options.ordered { " --ordered" } else { "" };
            console::message(&format!(
                "warning: give `--queue-bytes {}{order}` when you link the webhook {hook} of {} again",
                options.queue_bytes, job.fsm
            ));
        }
    }
    Ok(())
}

fn with_partial_restore_hint(failure: Failure, restored: &[&str]) -> Failure {
    if restored.is_empty() {
        return failure;
    }
    failure.then(&format!(
        "the linked fsms now disagree, because only some of them were restored ({}): their links stay held \
         until you have fixed the cause and repeated this restore",
        restored.join(", ")
    ))
}

async fn restore_one(
    job: &Job<'_>,
    client: &Client,
    saved: &Saved,
    image: DigestHex,
) -> Result<u64, Failure> {
    let group = match &job.existing {
        Some(planned) => planned.group,
        None => create(job, client, saved).await?,
    };
    let fresh = job.result != Step::Replaced;
    let (restore, bytes) = (Restore { image, fresh }, job.saved.chunks.bytes);
    match single::restore(client, (job.fsm, group), restore, bytes).await? {
        Ok(restored) => Ok(restored.index),
        Err(error)
            if fresh && matches!(error.code(), Some(Code::RestoreFailed | Code::InitFailed)) =>
        {
            Err(clean_up_failed_restore(job, client, error).await?)
        }
        Err(error) => Err(job.refusal(error)),
    }
}

/// Creates an fsm that waits for its restore, or an fsm that serves immediately if the cluster cannot do that.
/// Returns its group id.
async fn create(job: &Job<'_>, client: &Client, saved: &Saved) -> Result<u64, Failure> {
    let (name, fsm) = (job.fsm, job.saved);
    let (spec, index) = (
        creation_request(fsm),
        saved.index_above(fsm.header.last.index)?,
    );
    let replicas = saved.replicas(job.saved_as);
    if replicas.is_some()
        && let Ok(created) = awaiting::create(client, name, &spec, index, replicas).await?
    {
        return Ok(created.group);
    }
    // The cluster may not support the replica count. Restoring the state matters more, so continue without it.
    let created = match awaiting::create(client, name, &spec, index, None).await? {
        Ok(created) => created,
        Err(warning) => {
            let created = client.create_fsm_above(name, &spec, index).await?;
            console::message(&warning);
            created
        }
    };
    if let Some(count) = replicas
        && let Err(error) = client.set_replicas(name, count).await
    {
        console::message(&format!(
            "warning: cannot set the number of replicas of {name} to {count}: {error}; see `coracle fsm place`"
        ));
    }
    Ok(created.group)
}

/// Removes the fsm that a failed restore created, unless that could lose data. Returns the failure to report.
async fn clean_up_failed_restore(
    job: &Job<'_>,
    client: &Client,
    error: ClientError,
) -> Result<Failure, Failure> {
    let (name, failure) = (job.fsm, Failure::from(error));
    if job.result == Step::Created && awaiting::remove_if_awaiting(client, name).await? {
        return Ok(failure);
    }
    let awaits = is_awaiting(&client.exact().get_fsm(name).await?);
    Ok(failure.hint(&match awaits {
            true => format!("the fsm still has no state; `coracle fsm remove {name}` frees its name"),
            false => format!(
                "the fsm keeps running, because a client may already have written to it: `{} --replace` \
                 discards those commands",
                job.choice()
            ),
        }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cut_that_is_restored_in_part_is_said_to_disagree() {
        let shown = |restored: &[&str]| {
            with_partial_restore_hint(Failure::other("no"), restored)
                .json()
                .to_string()
        };
        assert!(!shown(&[]).contains("disagree"));
        for part in ["now disagree", "(a, b)", "stay held", "repeated"] {
            assert!(shown(&["a", "b"]).contains(part), "{part}");
        }
    }
}
