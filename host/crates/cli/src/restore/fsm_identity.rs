//! Keeps a removed fsm's data away from a later fsm with the same name, whose tokens could then read it.

use coracle_client::Client;
use coracle_contract::printable;
use coracle_node::backup::saved::Saved;

use super::plan::{Job, Step};
use super::tenant_identity::fetch_inventory;
use crate::Failure;
use crate::discards::answer;

/// Fails if a job would overwrite an fsm that was created empty after the saved fsm had been removed.
pub(super) async fn check(client: &Client, saved: &Saved, jobs: &[Job<'_>]) -> Result<(), Failure> {
    for job in jobs.iter().filter(|job| job.result == Step::Replaced) {
        let header = &job.saved.header;
        if job
            .existing
            .as_ref()
            .is_none_or(|fsm| fsm.group == header.group.0)
        {
            continue;
        }
        // A restore also gives an fsm a new group, but starts its log at the time in microseconds.
        let barrier = answer(client.barrier(job.fsm)).await;
        if barrier.is_none_or(|barrier| barrier.index >= saved.inventory.time / 2) {
            continue;
        }
        // Groups can be compared only within one cluster.
        let target = fetch_inventory(client, None).await?;
        let source = &saved.inventory;
        if target.is_some_and(|it| it.cluster == source.cluster && it.lineage == source.lineage) {
            let name = printable(job.fsm);
            let text = format!(
                "nothing was restored: the backup has another fsm that was once called {name}"
            );
            return Err(Failure::other(text).hint(&format!(
                "remove the present {name} and repeat the restore; or, if its tokens may read the saved data, \
                 overwrite it with `--id {} --fsm {name} --as {name} --replace`",
                printable(&saved.id)
            )));
        }
    }
    Ok(())
}
