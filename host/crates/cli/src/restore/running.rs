//! Restores the fsms of a backup into a running cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use clap::Args;
use coracle_backup::{LinkRecord, Scope};
use coracle_client::Client;
use coracle_contract::printable;
use coracle_node::backup::saved::{Saved, SavedFsm};
use futures_util::{StreamExt as _, stream};

use super::cuts::CutRestorer;
use super::dependencies::Dependencies;
use super::plan::{Job, Planner, Step};
use super::tenant_identity::TenantIds;
use super::upload::Uploads;
use super::{fsm_identity, links, operation};
use crate::discards::Discards;
use crate::failure::Exit;
use crate::progress::{Progress, Unit};
use crate::{Failure, Global, availability, console, times};

/// The maximum number of fsms queried concurrently for the data that they would lose.
const MAX_CONCURRENT_LOOKUPS: usize = 8;

#[derive(Debug, Args)]
#[group(id = "running")]
#[command(next_help_heading = "Into a running cluster")]
pub(super) struct Options {
    /// Restore the fsm selected by --fsm under this name; the copy is paused until `coracle fsm resume`
    #[arg(long = "as", value_name = "NAME", requires = "fsm")]
    pub(super) name: Option<String>,
    /// Overwrite the state of selected fsms that already exist; they keep their plugin, config and limits
    #[arg(long)]
    pub(super) replace: bool,
    /// Restore only the fsms and plugins of the given --tenant or --fsm; use this for an untrusted backup
    #[arg(long, requires = "ScopeArgs")]
    data_only: bool,
}

impl Options {
    pub(super) async fn run(
        &self,
        global: &Global,
        saved: &Arc<Saved>,
        tenant_ids: TenantIds,
    ) -> Result<(), Failure> {
        // Discover all members, because only a node with a replica can report whether an fsm is unused.
        let client = &global.discovering_client().await?;
        let mut dependencies = Dependencies::new(client, saved, self.data_only).await?;
        let (new_name, replace) = (self.name.as_ref(), self.replace);
        let is_chosen =
            |fsm: &String| new_name.map_or(saved.fsms.contains_key(fsm), |name| name == fsm);
        operation::wait_for_earlier(client, is_chosen, replace).await?;
        let planner = Planner {
            global,
            client,
            saved,
            new_name,
            replace,
        };
        let (mut jobs, mut failures) = planner.plan().await?;
        // `--as` confirms that the present owner of the name may receive the data.
        if new_name.is_none() {
            fsm_identity::check(client, saved, &jobs).await?;
        }
        let is_done = jobs.iter().all(|job| job.result == Step::Kept)
            && self.links_to_resume(client, saved, &jobs).await?.is_empty();
        if is_done && !jobs.is_empty() {
            return Err(nothing_to_restore(saved, &jobs));
        }
        let uploads = verify_backup_data(saved, &jobs, &dependencies).await?;
        print_overwrite_notices(client, saved, &jobs).await;
        dependencies.tenants().await?;
        dependencies.rules().await?;
        dependencies.settings().await?;
        for (digest, tenant) in dependencies.unused_plugins() {
            if let Err(failure) = dependencies.plugin(digest, tenant).await {
                console::message(&format!(
                    "warning: cannot restore the unused plugin {digest}: {}",
                    failure.message()
                ));
            }
        }
        let mut restorer = CutRestorer {
            client,
            saved,
            dependencies,
            uploads: &uploads,
            tenant_ids,
            may_link: !self.data_only,
        };
        let restored = tokio::select! {
            restored = Box::pin(restorer.restore_all(&mut jobs, &mut failures)) => restored,
            never = uploads.keep_alive(client) => match never {},
        };
        match restored {
            Err(failure) if failure.is_outage() => {
                failures.push(failure.then("then run the restore again"));
                return report_failures(global, saved, failures);
            }
            restored => restored?,
        }
        if let Err(failure) = self.resume_links(client, saved, &jobs).await {
            failures.insert(0, failure);
        }
        for job in jobs
            .iter()
            .filter(|job| job.result == Step::Failed && job.existing.is_none())
        {
            // The hint creates a new fsm under the name, which gets the saved data only with `--as`.
            let choice = format!("--fsm {} --as {}", job.saved_as, job.fsm);
            let plugin = job.saved.plugin().to_string();
            for failure in &mut failures {
                failure.advise_creating(job.fsm, &plugin, &choice);
            }
        }
        print_results(global, saved, &jobs)?;
        let restored = jobs.iter().filter(|job| job.index.is_some());
        availability::report_pauses(client, &Vec::from_iter(restored.map(|job| job.fsm))).await;
        report_failures(global, saved, failures)
    }

    async fn links_to_resume<'a>(
        &self,
        client: &Client,
        saved: &'a Saved,
        jobs: &[Job<'_>],
    ) -> Result<Vec<&'a LinkRecord>, Failure> {
        // A link grants permission to send, so links are not restored for a copy or from an untrusted backup.
        let restored_jobs = jobs
            .iter()
            .filter(|job| !self.data_only && job.fsm == job.saved_as && job.result != Step::Failed);
        links::waiting(client, saved, &restored_jobs.map(|job| job.fsm).collect()).await
    }

    /// Resumes the links between fsms that were restored one at a time, and reports the links that stay held (paused).
    async fn resume_links(
        &self,
        client: &Client,
        saved: &Saved,
        jobs: &[Job<'_>],
    ) -> Result<(), Failure> {
        let with_retry_hint =
            |failure: Failure| failure.then("then run the restore again, without --replace");
        let (mut resume_result, mut held) = (Ok(()), Vec::new());
        for link in self
            .links_to_resume(client, saved, jobs)
            .await
            .map_err(with_retry_hint)?
        {
            match links::resume(client, link).await {
                Err(failure) if failure.is_outage() => return Err(with_retry_hint(failure)),
                resumed => resume_result = resume_result.and(resumed),
            }
        }
        let linked_fsms = BTreeSet::from_iter(saved.possibly_linked().map(String::as_str));
        for job in jobs.iter().filter(|job| job.result != Step::Failed) {
            if job.result == Step::Replaced || linked_fsms.contains(job.saved_as) {
                held.extend(links::held(client, job.fsm).await);
            }
        }
        links::warn(&held);
        resume_result
    }
}

fn nothing_to_restore(saved: &Saved, jobs: &[Job<'_>]) -> Failure {
    let message = match &saved.scope {
        Scope::Fsm(_) => "the fsm exists, so nothing was restored",
        _ => "all fsms of the backup exist, so nothing was restored",
    };
    let (flags, name) = match jobs {
        [job] => (job.choice(), job.saved_as),
        _ => ("--fsm NAME".to_owned(), "NAME"),
    };
    let hint = format!(
        "`--fsm {name} --as NEW` restores a copy; `{flags} --replace` overwrites that fsm's state with the backup"
    );
    Failure::new(Exit::Conflict, message).hint(&hint)
}

/// Returns the failure that decides the exit code, and prints the others.
fn report_failures(
    global: &Global,
    saved: &Saved,
    mut failures: Vec<Failure>,
) -> Result<(), Failure> {
    let decisive = take_decisive_failure(&mut failures);
    for failure in failures {
        failure.print(global.json());
    }
    decisive.map_or(Ok(()), |failure| {
        Err(with_backup_id_hint(failure, &saved.id))
    })
}

/// Removes the last failure that is not a conflict, or else the last conflict. Scripts often ignore a conflict, because
/// repeating a completed restore returns a conflict too.
fn take_decisive_failure(failures: &mut Vec<Failure>) -> Option<Failure> {
    match failures
        .iter()
        .rposition(|failure| failure.exit != Exit::Conflict)
    {
        Some(position) => Some(failures.remove(position)),
        None => failures.pop(),
    }
}

/// Adds a hint to retry with the same backup, because the schedule may take a newer backup in the meantime.
fn with_backup_id_hint(failure: Failure, id: &str) -> Failure {
    failure.then(&format!(
        "retry only with `--id {}`, because a newer backup may lack the data that you are restoring",
        printable(id)
    ))
}

/// Prints which states will be overwritten. There is no confirmation prompt, because scripts rely on its absence.
async fn print_overwrite_notices(client: &Client, saved: &Saved, jobs: &[Job<'_>]) {
    let backup_time = times::format_timestamp(saved.inventory.time / 1_000_000);
    let replaced = jobs.iter().filter(|job| job.result == Step::Replaced);
    let lookups = Vec::from_iter(
        replaced.map(|job| async move { (job, Discards::fetch(client, job.fsm).await) }),
    );
    let mut described = stream::iter(lookups).buffered(MAX_CONCURRENT_LOOKUPS);
    while let Some((job, discards)) = described.next().await {
        let (name, saved_index) = (job.fsm, job.saved.header.last.index);
        console::message(&format!(
            "overwriting the state of {name} with that of {} from {backup_time}",
            job.saved_as
        ));
        console::message(&format!(
            "  this discards {}; the backup ends at log index {saved_index}",
            discards.data
        ));
    }
}

/// Reads and checks all required plugins and states before anything changes.
async fn verify_backup_data<'a>(
    saved: &Saved,
    jobs: &[Job<'a>],
    dependencies: &Dependencies<'_>,
) -> Result<Uploads<'a>, Failure> {
    let wanted = jobs.iter().filter(|job| job.needs_state());
    let fsms = wanted.clone().map(|job| job.saved);
    let unused = dependencies
        .unused_plugins()
        .into_iter()
        .map(|(digest, _)| digest);
    for digest in BTreeSet::from_iter(fsms.clone().map(SavedFsm::plugin).chain(unused)) {
        saved.plugin(digest).await?;
    }
    let bytes = fsms
        .map(|fsm| fsm.chunks.bytes)
        .fold(0, u64::saturating_add);
    let progress = Progress::new("checking", Unit::Bytes, Some(bytes));
    let mut uploads = Uploads::default();
    for job in wanted {
        saved.index_above(job.saved.header.last.index)?;
        uploads.add(saved, job, &progress).await?;
    }
    progress.finish();
    Ok(uploads)
}

fn print_results(global: &Global, saved: &Saved, jobs: &[Job<'_>]) -> Result<(), Failure> {
    if global.json() {
        return console::json(&serde_json::json!({ "id": saved.id, "fsms": jobs }));
    }
    let rows = jobs.iter().map(|job| {
        let result = match job.result {
            Step::Created | Step::Filled => "restored",
            Step::Placed => "exists; placed as in the backup",
            Step::Replaced => "state replaced",
            Step::Kept => "already exists; not changed",
            Step::Failed => "failed",
        };
        let result = match job.stopped_by {
            Some(other) => format!("skipped, because the restore of the linked fsm {other} failed"),
            None => result.to_owned(),
        };
        let index = job.index.map(|index| index.to_string()).unwrap_or_default();
        vec![job.fsm.to_owned(), result, index]
    });
    let head = ["FSM", "RESULT", "INDEX"].map(str::to_owned).to_vec();
    console::data(&console::table(&Vec::from_iter(
        [head].into_iter().chain(rows),
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conflict_does_not_hide_the_exit_code_of_another_failure() {
        for (exits, expected) in [
            ([Exit::Refused, Exit::Conflict], Exit::Refused),
            ([Exit::Refused, Exit::Unavailable], Exit::Unavailable),
            ([Exit::Conflict, Exit::Conflict], Exit::Conflict),
        ] {
            let mut failures = Vec::from(exits.map(|exit| Failure::new(exit, "failed")));
            assert_eq!(take_decisive_failure(&mut failures).unwrap().exit, expected);
            assert_eq!(failures.len(), 1);
        }
    }

    #[test]
    fn a_failed_restore_keeps_its_hint_and_names_the_backup_to_repeat_it_from() {
        let failure = Failure::other("no leader").hint("see to it");
        let shown = with_backup_id_hint(failure, "2026-1a2b").json().to_string();
        let hint = "see to it; retry only with `--id 2026-1a2b`";
        assert!(shown.contains(hint), "{shown}");
    }
}
